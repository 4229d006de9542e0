/**
 * Verifies the peer's certificate after a TLS handshake. Node offers no way to override a single check of its built-in verification.
 * Sockets are therefore created with verification disabled, and are verified here before any data is sent or read.
 */

import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import { nodeTls } from "../base/lazy-builtins.js";
import { checkPurpose, type PresentedChain, type Purpose } from "./key-usage-check.js";

/** A certificate verification failure, with the OpenSSL or Node error code. */
export class VerificationError extends Error {
  override readonly name = "VerificationError";
  readonly code: string;

  constructor(code: string) {
    super(messagesByCode[code] ?? code.toLowerCase().replaceAll("_", " "));
    this.code = code;
  }
}

/** OpenSSL's messages for the most common codes. */
const messagesByCode: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: "certificate has expired",
  CERT_NOT_YET_VALID: "certificate is not yet valid",
  CERT_REJECTED: "certificate rejected",
  CERT_REVOKED: "certificate revoked",
  CERT_SIGNATURE_FAILURE: "certificate signature failure",
  CERT_UNTRUSTED: "certificate not trusted",
  DEPTH_ZERO_SELF_SIGNED_CERT: "self-signed certificate",
  ERR_TLS_CERT_ALTNAME_INVALID: "certificate has no alternative names",
  INVALID_CA: "invalid CA certificate",
  INVALID_PURPOSE: "unsuitable certificate purpose",
  PATH_LENGTH_EXCEEDED: "path length constraint exceeded",
  SELF_SIGNED_CERT_IN_CHAIN: "self-signed certificate in certificate chain",
  UNABLE_TO_GET_ISSUER_CERT: "unable to get issuer certificate",
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: "unable to get local issuer certificate",
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: "unable to verify the first certificate",
  // Node's fallback for errors that have no code. In practice this is a name constraint violation.
  UNSPECIFIED: "certificate violates a constraint of its issuers, such as a name constraint",
};

/** TLS client options that disable Node's certificate verification. The caller must then call {@link verifyServer}. */
export const manualVerification = { rejectUnauthorized: false, checkServerIdentity: () => undefined } as const;

export interface ExpectedServer {
  /** Host name or IP address that the certificate must be valid for. */
  readonly host: string;
  /** The CA certificates of the socket's TLS context, in PEM. Undefined means Node's default roots. */
  readonly ca: string | Uint8Array | undefined;
}

/**
 * Verifies the server's certificate. Returns the error, or undefined if the certificate is trusted. The socket must have been created with
 * {@link manualVerification}.
 */
export function verifyServer(socket: TLSSocket, { host, ca }: ExpectedServer): Error | undefined {
  const certificate = socket.getPeerCertificate(true);
  const verdict = socket.authorized ? undefined : String(socket.authorizationError ?? "UNSPECIFIED");
  const problem = verifyChain(verdict, "server", { chain: [...certificateChain(certificate)], ca });
  if (problem !== undefined) return problem;
  // Go requires a subject alternative name (SAN), whereas Node also accepts the common name. If the chain passed only under Go's key usage
  // rules, require a SAN as Go does.
  const isNamed = verdict === undefined || certificate.subjectaltname !== undefined;
  return isNamed
    ? nodeTls().checkServerIdentity(host, certificate)
    : new VerificationError("ERR_TLS_CERT_ALTNAME_INVALID");
}

/**
 * Converts OpenSSL's result for a chain to an error, or returns undefined if the chain is accepted. `verdict` is OpenSSL's error code, or
 * undefined on success. An INVALID_PURPOSE error is ignored if Go would accept the chain.
 */
export function verifyChain(
  verdict: string | undefined,
  purpose: Purpose,
  presented: PresentedChain,
): VerificationError | undefined {
  if (verdict === undefined) return undefined;
  if (verdict !== "INVALID_PURPOSE") return new VerificationError(verdict);
  switch (checkPurpose(purpose, presented)) {
    case "fit":
      return undefined;
    case "unfit":
      return new VerificationError(verdict);
    case "unknown":
      // The issuer is not trusted. OpenSSL detected that too, but reported only its last error, INVALID_PURPOSE.
      return new VerificationError("UNABLE_TO_GET_ISSUER_CERT_LOCALLY");
  }
}

/** Yields the certificate and its known issuers, in DER. */
function* certificateChain(certificate: DetailedPeerCertificate): Generator<Buffer> {
  const seen = new Set<string>();
  // Node represents a missing certificate as an empty object.
  for (let at: Partial<DetailedPeerCertificate> | undefined = certificate; at?.raw !== undefined; ) {
    if (seen.has(at.fingerprint256 ?? "")) return;
    seen.add(at.fingerprint256 ?? "");
    yield at.raw;
    at = at.issuerCertificate;
  }
}
