/** Checks client certificates against the trust document, after TLS has verified their signatures. */
import { X509Certificate } from "node:crypto";
import { getCommonName } from "../../serving/tls/certificate-names.js";
import type { StateReader } from "../state/types.js";
import { fingerprintOf, normalizeSerial, type TrustDocument } from "./trust-document.js";

/** Returns why a certificate is refused, or undefined if it is accepted. */
export type ClientCheck = (certificate: X509Certificate) => string | undefined;

export const caReplaced = "the certificate's CA was replaced";

/**
 * Refuses revoked certificates. During a CA rotation, also refuses certificates of the previous CA that the cluster has no record of.
 * Otherwise a leaked key of that CA would give root access until the rotation is finished, and with that access the new keys. Other certificates
 * without a record must have the id of their user's account, if it has one.
 */
export function createClientCheck({ authorities, certificates, accounts = [] }: TrustDocument): ClientCheck {
  const revoked = new Set(certificates.filter((record) => record.revoked).map(({ serial }) => serial));
  const recorded = new Set(certificates.map(({ fingerprint }) => fingerprint));
  const currentCa = new X509Certificate(authorities.current.client).publicKey;
  const ids = new Map(accounts.map(({ user, id }) => [user, id]));
  return (certificate) => {
    const serial = normalizeSerial(certificate.serialNumber);
    if (revoked.has(serial)) return `certificate serial ${serial} revoked`;
    if (recorded.has(fingerprintOf(certificate))) return undefined;
    if (!certificate.verify(currentCa)) return caReplaced;
    const id = ids.get(getCommonName(certificate) ?? "");
    if (id === undefined || certificate.subject.split("\n").includes(`OU=${id}`)) return undefined;
    return `certificate serial ${serial} was signed before its user was added; issue a new one`;
  };
}

/** Whether a certificate is useless because its user does not exist. Without authentication, it works nevertheless. */
export function isDeletedUser(auth: ReturnType<StateReader["auth"]>, user: string): boolean {
  return auth.enabled && user !== "" && auth.user(user) === undefined;
}

/** Returns a test for whether one of these CAs has signed a certificate. */
export function issuedBy(cas: readonly (string | undefined)[]): (certificate: X509Certificate) => boolean {
  const issuers = cas.flatMap((ca) => (ca === undefined ? [] : [new X509Certificate(ca).publicKey]));
  return (certificate) => issuers.some((key) => certificate.verify(key));
}
