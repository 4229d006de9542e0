/** Checks client certificates against the trust document, after TLS has verified their signatures. */
import { X509Certificate } from "node:crypto";
import { truncateForLog } from "../../runtime/client-logging.js";
import { getCommonName } from "../../serving/tls/certificate-names.js";
import type { StateReader } from "../state/types.js";
import { adoptedUsers, fingerprintOf, normalizeSerial, type TrustDocument } from "./trust-document.js";

/** Returns why a certificate is refused, or undefined if it is accepted. */
export type ClientCheck = (certificate: X509Certificate) => string | undefined;

export const caReplaced = "the certificate's CA was replaced";
const reissue = "get a certificate with 'litectl cert issue'";

/**
 * Refuses revoked certificates. During a CA rotation, also refuses certificates of the previous CA that the cluster has no record of.
 * Otherwise a leaked key of that CA would give root access until the rotation is finished, and with that access the new keys. Other certificates
 * without a record must have the id of their user's account, if it has one.
 *
 * The adopted CA may sign for anyone, so its certificates must have a name that the operator has listed. One without a
 * name gives no more than no certificate, and is accepted if `allowsPasswords`.
 */
export function createClientCheck(document: TrustDocument, allowsPasswords = false): ClientCheck {
  const { authorities, certificates, accounts = [] } = document;
  const [isAdopted, names] = [issuedBy([authorities.adopted?.cert]), new Set(adoptedUsers(document))];
  if (allowsPasswords) names.add("");
  const revoked = new Set(certificates.filter((record) => record.revoked).map(({ serial }) => serial));
  const recorded = new Set(certificates.map(({ fingerprint }) => fingerprint));
  const currentCa = new X509Certificate(authorities.current.client).publicKey;
  const ids = new Map(accounts.map(({ user, id }) => [user, id]));
  return (certificate) => {
    const serial = normalizeSerial(certificate.serialNumber);
    if (revoked.has(serial)) return `certificate serial ${serial} revoked`;
    if (recorded.has(fingerprintOf(certificate))) return undefined;
    const name = getCommonName(certificate) ?? "";
    if (isAdopted(certificate))
      return names.has(name)
        ? undefined
        : `the adopted CA is not trusted for ${JSON.stringify(truncateForLog(name))}; ${reissue}`;
    if (!certificate.verify(currentCa))
      return authorities.adopted === undefined || authorities.previous !== undefined
        ? caReplaced
        : `the certificate is from a parent or child of the adopted CA; ${reissue}`;
    const id = ids.get(name);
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
