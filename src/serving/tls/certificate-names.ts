/** Extracts names from certificates and checks them against the allowed names. */
import type { X509Certificate } from "node:crypto";
import { isIP, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { nodeTls } from "../../base/lazy-builtins.js";
import type { NameRule } from "./config.js";

/** Returns the Common Name, or undefined if there is none. If there are several Common Names, returns the last, as Go does. */
export function getCommonName(certificate: X509Certificate): string | undefined {
  // On Node 20, calling `toLegacyObject` before node:tls is loaded leaves that module without `createSecureContext`.
  nodeTls();
  const { CN } = certificate.toLegacyObject().subject as { readonly CN?: string | readonly string[] };
  const last = typeof CN === "string" ? CN : CN?.at(-1);
  return last === "" ? undefined : last;
}

/** Returns the Common Name of the client certificate, or undefined if there is none or the connection is plaintext. */
export function getClientCommonName(socket: Socket): string | undefined {
  const certificate = "getPeerX509Certificate" in socket ? (socket as TLSSocket).getPeerX509Certificate() : undefined;
  return certificate === undefined ? undefined : getCommonName(certificate);
}

/** Yields a certificate and its known issuers, up to the root. */
export function* walkChain(leaf: X509Certificate): Generator<X509Certificate> {
  const seen = new Set<string>();
  for (let current: X509Certificate | undefined = leaf; current !== undefined; current = current.issuerCertificate) {
    if (seen.has(current.fingerprint256)) return;
    seen.add(current.fingerprint256);
    yield current;
  }
}

/** Returns etcd's error message if the rule rejects the certificate, otherwise undefined. */
export function checkNameRule(certificate: X509Certificate, rule: NameRule): string | undefined {
  return isAllowed(certificate, rule) ? undefined : "client certificate authentication failed";
}

function isAllowed(certificate: X509Certificate, rule: NameRule): boolean {
  switch (rule.kind) {
    case "any":
      return true;
    case "commonNames": {
      const name = getCommonName(certificate);
      return name !== undefined && rule.names.includes(name);
    }
    case "hostnames":
      return rule.names.some((name) => isValidForHost(certificate, name));
  }
}

/** Whether a certificate is valid for a host, based only on its subject alternative names. */
export function isValidForHost(certificate: X509Certificate, host: string): boolean {
  if (isIP(host) !== 0) return certificate.checkIP(host) !== undefined;
  return certificate.checkHost(host, { subject: "never", partialWildcards: false }) !== undefined;
}

export interface AlternativeNames {
  readonly dnsNames: readonly string[];
  readonly addresses: readonly string[];
}

/** Returns the subject alternative names. Node quotes any name that contains a comma, so such a name cannot be mistaken for two names. */
export function getAlternativeNames({ subjectAltName = "" }: X509Certificate): AlternativeNames {
  const found = subjectAltName.matchAll(/(?:^|, )([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,]*)/g);
  const names = Array.from(found, ([, kind = "", name = ""]) => ({ kind, name: unquoted(name) }));
  const namesOfKind = (wanted: string): readonly string[] =>
    names.filter(({ kind }) => kind === wanted).map(({ name }) => name);
  return { dnsNames: namesOfKind("DNS"), addresses: namesOfKind("IP Address") };
}

function unquoted(name: string): string {
  return name.startsWith('"') ? (JSON.parse(name) as string) : name;
}
