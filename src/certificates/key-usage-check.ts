/**
 * Applies Go's rules to certificate chains that OpenSSL rejects with INVALID_PURPOSE. Go is more lenient: it accepts an extended key usage
 * of "any" for every purpose, and ignores the basic key usage. OpenSSL reports only its last error, so INVALID_PURPOSE may hide other
 * errors. This module therefore repeats all other chain checks, and rejects any chain that it cannot verify.
 */

import type { X509Certificate } from "node:crypto";
import { nodeCrypto, nodeTls } from "../base/lazy-builtins.js";
import { type CertificateFields, parseCertificateFields } from "./der-parser.js";

/** Whether a certificate authenticates a server or a client. */
export type Purpose = "server" | "client";

/** OIDs as hex-encoded DER: 1.3.6.1.5.5.7.3.1, 1.3.6.1.5.5.7.3.2 and 2.5.29.37.0. */
const usageFor = { server: "2b06010505070301", client: "2b06010505070302" } as const;
const anyUsage = "551d2500";

/**
 * OIDs of the signature algorithms that Go accepts, as hex-encoded DER. They are ECDSA and RSA (each with SHA-256, SHA-384 or SHA-512) and
 * Ed25519.
 */
const acceptedSignatures: ReadonlySet<string> = new Set([
  "2a8648ce3d040302",
  "2a8648ce3d040303",
  "2a8648ce3d040304",
  "2a864886f70d01010b",
  "2a864886f70d01010c",
  "2a864886f70d01010d",
  "2b6570",
]);

/** Maximum chain length: longer than any real chain, but short enough to bound the CPU time spent on a malicious one. */
const chainLengthMax = 10;
const stepsMax = 100;

interface ChainCertificate {
  readonly certificate: X509Certificate;
  readonly facts: CertificateFields;
}

export interface PresentedChain {
  /** The leaf certificate, followed by possible intermediates in any order, in DER. */
  readonly chain: readonly Uint8Array[];
  /** Trusted CA certificates in PEM. Undefined means Node's default roots. */
  readonly ca: string | Uint8Array | undefined;
}

/**
 * Checks whether a certificate is currently valid for `purpose`. Returns "unknown" if no trusted CA issued the certificate. Returns
 * "unfit" if the issuer is trusted, but the certificate has expired or does not allow the purpose.
 */
export function checkPurpose(purpose: Purpose, { chain, ca }: PresentedChain): "fit" | "unknown" | "unfit" {
  const [first = [], ...rest] = chain.slice(0, chainLengthMax).map(tryParseCertificate);
  // The handshake proves that the peer owns only the first certificate, so no other may take its place.
  const [leaf] = first;
  if (leaf === undefined) return "unknown";
  const paths = [...pathsFrom(leaf, { anchors: parseTrustedCas(ca), others: rest.flat() })];
  if (paths.length === 0) return "unknown";
  return paths.some((path) => isValidPath(path, purpose, Date.now())) ? "fit" : "unfit";
}

/** Yields every signature path from a certificate to a trusted CA. */
function* pathsFrom(
  leaf: ChainCertificate,
  { anchors, others }: { readonly anchors: readonly ChainCertificate[]; readonly others: readonly ChainCertificate[] },
): Generator<readonly ChainCertificate[]> {
  const open: (readonly [...ChainCertificate[], ChainCertificate])[] = [[leaf]];
  for (let steps = 0; steps < stepsMax; steps += 1) {
    const path = open.pop();
    const last = path?.at(-1);
    if (path === undefined || last === undefined) return;
    if (anchors.some((anchor) => isSame(anchor, last))) yield path;
    else if (path.length < chainLengthMax) {
      const issuers = [...others, ...anchors].filter((link) => !path.some((one) => isSame(one, link)));
      open.push(...issuers.filter((issuer) => isIssuedBy(last, issuer)).map((issuer) => [...path, issuer] as const));
    }
  }
}

/**
 * Whether every certificate on the path is within its validity period, allows `purpose` and has only supported extensions. Also checks each
 * CA's path length constraint.
 */
function isValidPath(path: readonly ChainCertificate[], purpose: Purpose, nowMs: number): boolean {
  return path.every(({ certificate, facts }, index) => {
    const { hasUnsupportedExtensions, intermediatesMax } = facts;
    const allows = allowsPurpose(facts, purpose);
    return (
      allows && !hasUnsupportedExtensions && isInValidityPeriod(certificate, nowMs) && index - 1 <= intermediatesMax
    );
  });
}

/** Whether a certificate's extended key usages allow `purpose`. A certificate without that extension allows every purpose. */
export function allowsPurpose(fields: CertificateFields | undefined, purpose: Purpose): boolean {
  return fields?.usages?.some((id) => id === anyUsage || id === usageFor[purpose]) ?? true;
}

function isIssuedBy({ certificate, facts }: ChainCertificate, { certificate: issuer }: ChainCertificate): boolean {
  return (
    issuer.ca &&
    acceptedSignatures.has(facts.signatureAlgorithm) &&
    certificate.checkIssued(issuer) &&
    certificate.verify(issuer.publicKey)
  );
}

function isInValidityPeriod({ validFrom, validTo }: X509Certificate, nowMs: number): boolean {
  return Date.parse(validFrom) <= nowMs && nowMs <= Date.parse(validTo);
}

function isSame(one: ChainCertificate, other: ChainCertificate): boolean {
  return one.certificate.raw.equals(other.certificate.raw);
}

/** Parses the trusted CAs. Skips "TRUSTED CERTIFICATE" blocks, because they may mark a CA as untrusted for some purposes. */
function parseTrustedCas(ca: string | Uint8Array | undefined): readonly ChainCertificate[] {
  if (ca === undefined) return nodeRoots().flatMap(tryParseCertificate);
  const text = typeof ca === "string" ? ca : Buffer.from(ca).toString("latin1");
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.flatMap(tryParseCertificate);
}

/** Returns Node's default root CAs. Includes CAs added through environment variables, if this version of Node can list them. */
function nodeRoots(): readonly string[] {
  const { getCACertificates } = nodeTls() as { getCACertificates?: (type: "default") => readonly string[] };
  return getCACertificates?.("default") ?? nodeTls().rootCertificates;
}

/** Returns the parsed certificate as a one-element array, or an empty array if it cannot be parsed. */
function tryParseCertificate(pemOrDer: string | Uint8Array): readonly ChainCertificate[] {
  try {
    const certificate = new (nodeCrypto().X509Certificate)(pemOrDer);
    return [{ certificate, facts: parseCertificateFields(certificate.raw) }];
  } catch {
    return [];
  }
}
