/**
 * Client-side TLS: certificate loading, the handshake, and diagnostics for failed handshakes. Certificate files are checked for changes on
 * each new connection, so rotated certificates take effect without a restart. If the files are inconsistent, as in the middle of a
 * rotation, the previous certificates remain in use.
 */

import type { KeyObject, X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { isIP, type Socket } from "node:net";
import type { ConnectionOptions, DetailedPeerCertificate, SecureContext, TLSSocket } from "node:tls";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { nodeCrypto, nodeTls } from "../../base/lazy-builtins.js";
import { decodePem } from "../../base/text/text-encoding.js";
import { manualVerification, verifyServer } from "../../certificates/verification.js";
import type { LogEntry, Pem, TlsOptions } from "./transport.js";

/** The loaded certificates and key for a handshake. */
interface TlsMaterial {
  readonly context: SecureContext;
  /** The CA certificates of `context`, in PEM. Undefined means Node's default roots. */
  readonly ca: Buffer | undefined;
  /** The client certificate, if any. */
  readonly clientCert: X509Certificate | undefined;
  /** The PEM data from which `context` was built. */
  readonly pems: PemBytes;
}

/**
 * If the TLS options have this property, all connections share the `TlsIdentity` that it holds. Otherwise each connection loads the files
 * itself.
 */
export const sharedIdentity: unique symbol = Symbol("sharedIdentity");
export type SharedTlsOptions = TlsOptions & { readonly [sharedIdentity]?: TlsIdentity };

/** The certificates and key of one client. They are not loaded until the first handshake. */
export class TlsIdentity {
  private readonly tls: TlsOptions;
  private readonly log: (entry: LogEntry) => void;
  private readonly validate: (clientCert: X509Certificate) => void;
  private lastValid: (TlsMaterial & { readonly stamp: string }) | undefined;
  private checkedMs = 0;
  private loading: Promise<TlsMaterial> | undefined;
  private lastWarning: string | undefined;

  /** `validate` throws if a client certificate must not be used. */
  constructor(
    tls: TlsOptions,
    log: (entry: LogEntry) => void,
    validate: (clientCert: X509Certificate) => void = () => {},
  ) {
    this.tls = tls;
    this.validate = validate;
    this.log = log;
  }

  /**
   * Returns the certificates and key for the next handshake. If loading fails and no earlier load succeeded, rejects with an error that
   * names the invalid option.
   */
  material(): Promise<TlsMaterial> {
    this.loading ??= this.load().finally(() => {
      this.loading = undefined;
    });
    return this.loading;
  }

  private async load(): Promise<TlsMaterial> {
    const nowMs = performance.now();
    const { lastValid } = this;
    if (lastValid !== undefined && nowMs - this.checkedMs < (this.tls.reloadIntervalMs ?? 0)) return lastValid;
    try {
      // Stat the files before reading them. If a file changes between the two steps, the next load detects the change.
      const stamp = await fileStamp(this.tls);
      const current =
        lastValid?.stamp === stamp ? lastValid : { ...buildMaterial(this.tls, await readAll(this.tls)), stamp };
      if (current !== lastValid && current.clientCert !== undefined) this.validate(current.clientCert);
      this.lastValid = current;
      this.checkedMs = nowMs;
      this.lastWarning = undefined;
      return current;
    } catch (error) {
      if (lastValid === undefined) throw error;
      this.warn(error);
      return lastValid;
    }
  }

  /**
   * Logs a warning, unless the previous warning had the same reason. Invalid files are reloaded for every connection, which would otherwise
   * repeat the warning.
   */
  private warn(error: unknown): void {
    const why = errorMessage(error);
    if (why === this.lastWarning) return;
    this.lastWarning = why;
    this.log({
      level: "warn",
      message: `TLS: failed to reload certificates, keeping the current ones: ${why}`,
      cause: error,
    });
  }
}

/** The TLS options whose values are PEM data. */
type PemName = "ca" | "cert" | "key";
type PemBytes = Partial<Readonly<Record<PemName, Buffer>>>;
const pemNames: readonly PemName[] = ["ca", "cert", "key"];

/** Returns a string that changes whenever one of the files changes. */
async function fileStamp(tls: TlsOptions): Promise<string> {
  const stamps = pemNames.map(async (name) => {
    const pem = tls[name];
    if (typeof pem !== "object" || !("file" in pem)) return "";
    const { mtimeNs, size, ino } = await stat(pem.file, { bigint: true }).catch((error: unknown) =>
      throwUnreadable(tls, name, error),
    );
    return `${mtimeNs}/${size}/${ino}`;
  });
  return (await Promise.all(stamps)).join(" ");
}

async function readAll(tls: TlsOptions): Promise<PemBytes> {
  const read = pemNames.map(async (name): Promise<[PemName, Buffer][]> => {
    const pem = tls[name];
    if (pem === undefined) return [];
    return [[name, await pemBytes(pem).catch((error: unknown) => throwUnreadable(tls, name, error))]];
  });
  return Object.fromEntries((await Promise.all(read)).flat());
}

async function pemBytes(pem: Pem): Promise<Buffer> {
  if (typeof pem === "string") return Buffer.from(pem);
  // Convert the text to plain UTF-8, because OpenSSL cannot parse PEM that has a byte order mark or is UTF-16.
  return Buffer.from(decodePem(pem instanceof Uint8Array ? pem : await readFile(pem.file)));
}

/** Formats an option's name for messages: `tls.ca (/etc/ca.pem)`. */
function pemLabel(tls: TlsOptions, name: PemName): string {
  const pem = tls[name];
  return typeof pem === "object" && "file" in pem ? `tls.${name} (${pem.file})` : `tls.${name}`;
}

function throwUnreadable(tls: TlsOptions, name: PemName, cause: unknown): never {
  const why = errorMessage(cause);
  throw new Error(`${pemLabel(tls, name)} cannot be read: ${why}`, { cause });
}

/**
 * Builds the TLS context. If an option is missing or invalid, throws an error that names the option. `ca` is validated here, because Node
 * would silently trust its default roots if `ca` were unusable.
 */
function buildMaterial(tls: TlsOptions, pems: PemBytes): TlsMaterial {
  const { ca, cert, key } = pems;
  if ((cert === undefined) !== (key === undefined)) {
    throw new Error(
      `tls.${cert === undefined ? "cert" : "key"} is missing: client authentication needs both a certificate and a key`,
    );
  }
  if (ca !== undefined) parseCertificates(tls, "ca", ca);
  const clientCert = cert !== undefined && key !== undefined ? checkKeyPair(tls, cert, key) : undefined;
  const context = nodeTls().createSecureContext({
    ...(ca === undefined ? {} : { ca }),
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    // As in Go, trust every certificate in `ca`, even an intermediate CA or the server's own certificate.
    allowPartialTrustChain: true,
  });
  return { context, ca, clientCert, pems };
}

/** Returns the client certificate. Throws if the key does not match it. */
function checkKeyPair(tls: TlsOptions, cert: Buffer, key: Buffer): X509Certificate {
  const [clientCert] = parseCertificates(tls, "cert", cert);
  const label = pemLabel(tls, "key");
  let privateKey: KeyObject;
  try {
    privateKey = nodeCrypto().createPrivateKey(key);
  } catch (cause) {
    // The cause is safe to include: OpenSSL's error contains no key material.
    throw new Error(`${label} holds no private key in a supported format (encrypted keys are not supported)`, {
      cause,
    });
  }
  if (clientCert?.checkPrivateKey(privateKey) !== true) {
    throw new Error(`${label} is not the key of the certificate in ${pemLabel(tls, "cert")}`);
  }
  return clientCert;
}

const certificatePattern = /-----BEGIN (?:TRUSTED )?CERTIFICATE-----[^-]*-----END (?:TRUSTED )?CERTIFICATE-----/g;

/** Matches complete PEM blocks of any type. A file may also contain the key or a revocation list. */
const blockPattern = /-----BEGIN ([^-\n]+)-----[\s\S]*?-----END \1-----/g;

/** Parses the certificates in a PEM. Throws if there are none, or if a block is incomplete, as in a file that is still being written. */
function parseCertificates(tls: TlsOptions, name: PemName, pem: Buffer): X509Certificate[] {
  const text = pem.toString("latin1");
  const blocks = text.match(certificatePattern) ?? [];
  const hasIncompleteBlock = text.replaceAll(blockPattern, "").includes("-----BEGIN ");
  if (blocks.length === 0) throw new Error(`${pemLabel(tls, name)} holds no certificate in PEM format`);
  if (hasIncompleteBlock) throw new Error(`${pemLabel(tls, name)} contains an incomplete PEM block`);
  return blocks.map((block, index) => {
    try {
      return new (nodeCrypto().X509Certificate)(block);
    } catch (cause) {
      throw new Error(`${pemLabel(tls, name)}: certificate ${index + 1} cannot be read`, { cause });
    }
  });
}

/** A failed handshake, with the server's certificate if it was received. */
export class HandshakeError extends Error {
  override readonly name = "HandshakeError";
  readonly certificate: DetailedPeerCertificate | undefined;

  constructor(cause: Error, certificate: DetailedPeerCertificate | undefined) {
    super(cause.message, { cause });
    this.certificate = certificate;
  }
}

/**
 * Performs a TLS handshake with `host` over the socket. Rejects with a HandshakeError if the handshake fails or, unless
 * `insecureSkipVerify` is set, if the server's certificate cannot be verified.
 */
export function startTls(
  socket: Socket,
  host: string,
  { tls, material }: { readonly tls: TlsOptions; readonly material: TlsMaterial },
): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    let certificate: DetailedPeerCertificate | undefined;
    const refused = (error: Error): void => reject(new HandshakeError(error, certificate));
    const secured = nodeTls().connect({ ...handshakeOptions(tls, material.context, host), socket }, () => {
      // Bun runs this callback before the "secure" listener below.
      certificate ??= secured.getPeerCertificate(true);
      const expected = { host: tls.serverName ?? host, ca: material.ca };
      const problem = tls.insecureSkipVerify === true ? undefined : verifyServer(secured, expected);
      if (problem !== undefined) return void secured.destroy(problem);
      secured.off("error", refused);
      resolve(secured);
    });
    secured.on("error", refused);
    // Save the certificate here, because it is unavailable once the socket has failed.
    secured.prependOnceListener("secure", () => {
      certificate ??= secured.getPeerCertificate(true);
    });
  });
}

/**
 * Returns the options for `tls.connect`. The host is sent as SNI unless it is an IP address, which RFC 6066 forbids in SNI. The certificate
 * is checked against the host in both cases. TLS sessions are never resumed, because a resumed session would skip verification and could
 * accept an expired certificate.
 */
function handshakeOptions(tls: TlsOptions, context: SecureContext, host: string): ConnectionOptions {
  const servername = [tls.serverName ?? host].find((name) => isIP(name) === 0);
  return {
    ...manualVerification,
    secureContext: context,
    host,
    ALPNProtocols: ["h2"],
    ...(servername === undefined ? {} : { servername }),
  };
}

/** The context of a failed handshake. */
interface Handshake {
  readonly tls: TlsOptions;
  /** The endpoint's host name or IP address. */
  readonly host: string;
  /** The server's certificate, if it was received. */
  readonly certificate: DetailedPeerCertificate | undefined;
  /** The client certificate, if one is configured. */
  readonly clientCert: X509Certificate | undefined;
}

export interface Explanation {
  readonly message: string;
  /** False if a retry may succeed. */
  readonly lasting: boolean;
}

/** Node and OpenSSL error codes for a chain that does not end at a trusted CA. */
const unknownIssuer: ReadonlySet<string> = new Set([
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
]);

/** Error codes for all other certificate problems. */
const verificationErrorCodes =
  /^(?:CERT_|ERROR_IN_CERT_|INVALID_|PATH_LENGTH_|UNABLE_TO_DECODE_|UNABLE_TO_DECRYPT_|HOSTNAME_MISMATCH|UNSPECIFIED$)/;

/** Error codes for data that is not TLS. */
const notTls = /(?:WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|HTTP_REQUEST|RECORD_LAYER_FAILURE|RECORD_TYPE)$/;

/** Explains a failed handshake: the certificate, the reason, and the option to check. `error` is Node's error, including its code. */
export function explainHandshake(error: Error, handshake: Handshake): Explanation {
  const code = "code" in error && typeof error.code === "string" ? error.code : "";
  const alert = /ALERT_([A-Z_]+)$/.exec(code)?.[1] ?? (code.endsWith("UNRECOGNIZED_NAME") ? "UNRECOGNIZED_NAME" : "");
  const explanation =
    explainServerCertificate(code, handshake) ??
    (alert === "" ? undefined : explainAlert(alert, handshake)) ??
    (notTls.test(code) ? "the server does not use TLS: use http:// (or unix:)" : undefined);
  if (explanation !== undefined) return { message: `TLS: ${explanation} [${code}]`, lasting: true };
  if (verificationErrorCodes.test(code))
    return { message: `TLS: ${serverCertificate(handshake)}: ${error.message} [${code}]`, lasting: true };
  if (isReset(error)) {
    const { tls, clientCert } = handshake;
    const rejection =
      clientCert === undefined
        ? ""
        : `, or a rejection of the client certificate ${describeClientCert(tls, clientCert)}`;
    const causes = `Possible causes are a restart of the server${rejection === "" ? " or" : ","} a plaintext (http://) port${rejection}`;
    return {
      message: `TLS: the server closed the connection during the handshake [${code}]. ${causes}`,
      lasting: false,
    };
  }
  // OpenSSL's full message also contains a thread ID, a source location and a line break.
  const reason = "reason" in error && typeof error.reason === "string" ? error.reason : error.message.trim();
  return { message: `TLS: ${reason}${code === "" ? "" : ` [${code}]`}`, lasting: false };
}

/** Whether the server closed the connection without sending an alert. */
export function isReset(error: Error): boolean {
  const code = errorCode(error);
  return code === "ECONNRESET" || code === "EPIPE";
}

/**
 * Explains why a server may have closed the connection after the handshake without sending an alert. Some servers, including litecd, verify
 * the client certificate only after the handshake. A server that is shutting down closes the connection in the same way.
 */
export function explainCloseAfterHandshake(tls: TlsOptions, clientCert: X509Certificate | undefined): Explanation {
  const closed = "TLS: the server closed the connection after the handshake";
  if (clientCert === undefined)
    return { message: `${closed}: it may require a client certificate (tls.cert, tls.key)`, lasting: false };
  const certificate = `the client certificate ${describeClientCert(tls, clientCert)}`;
  if (Date.parse(clientCert.validTo) < Date.now())
    return { message: `${closed}: ${certificate} has expired`, lasting: true };
  const why =
    Date.parse(clientCert.validFrom) > Date.now() ? "is not valid yet" : "may be revoked, or from an untrusted CA";
  return { message: `${closed}: ${certificate} ${why}`, lasting: false };
}

function explainServerCertificate(code: string, handshake: Handshake): string | undefined {
  const { tls, host, certificate } = handshake;
  switch (code) {
    case "CERT_HAS_EXPIRED":
      return `${describeInvalidDates(certificate)} has expired`;
    case "CERT_NOT_YET_VALID":
      return `${describeInvalidDates(certificate)} is not valid yet: check the clocks of both machines`;
    case "CERT_REVOKED":
      return `${serverCertificate(handshake)} was revoked`;
    case "INVALID_PURPOSE":
      return `${serverCertificate(handshake)} is not a server certificate: its extended key usage lacks serverAuth`;
    case "CERT_SIGNATURE_FAILURE":
      return `${serverCertificate(handshake)} was not signed with the key of ${trustStoreLabel(tls)}: was the CA regenerated?`;
    case "ERR_TLS_CERT_ALTNAME_INVALID": {
      const names = certificate?.subjectaltname ?? "no names";
      const wanted = tls.serverName ?? host;
      return `the server's certificate is not valid for ${wanted}, only for ${names}: see tls.serverName`;
    }
  }
  if (!unknownIssuer.has(code)) return undefined;
  return `${serverCertificate(handshake)} was not issued by a CA in ${trustStoreLabel(tls)}`;
}

function serverCertificate({ certificate }: Handshake): string {
  return `the server's certificate${describeCert(certificate)}`;
}

function trustStoreLabel(tls: TlsOptions): string {
  return tls.ca === undefined ? "Node's root certificates (tls.ca is not set)" : pemLabel(tls, "ca");
}

/** Explains the server's rejection based on its TLS alert. */
function explainAlert(alert: string, { tls, host, clientCert: certificate }: Handshake): string | undefined {
  const clientCert = describeClientCert(tls, certificate);
  const certificateRequired = "the server requires a client certificate: set tls.cert and tls.key";
  // Without a client certificate, the server cannot have rejected one.
  const rejected = (why: string): string => (tls.cert === undefined ? certificateRequired : why);
  switch (alert) {
    case "CERTIFICATE_REQUIRED":
      return certificateRequired;
    case "BAD_CERTIFICATE":
    case "HANDSHAKE_FAILURE":
    case "CERTIFICATE_UNKNOWN":
    case "UNSUPPORTED_CERTIFICATE":
    case "ACCESS_DENIED":
    case "DECRYPT_ERROR":
      return rejected(`the server does not accept the client certificate ${clientCert}`);
    case "UNKNOWN_CA":
      return rejected(`the server does not trust the issuer of the client certificate ${clientCert}`);
    case "CERTIFICATE_EXPIRED":
      // Servers also send this alert for a certificate that is not valid yet.
      return rejected(`the client certificate ${clientCert} has expired, or is not valid yet`);
    case "CERTIFICATE_REVOKED":
      return rejected(`the client certificate ${clientCert} was revoked`);
    case "PROTOCOL_VERSION":
    case "INSUFFICIENT_SECURITY":
      return "server and client have no TLS version or cipher in common";
    case "NO_APPLICATION_PROTOCOL":
      return "the server does not support HTTP/2, so this is not an etcd client port";
    case "UNRECOGNIZED_NAME":
      return `the server does not serve ${tls.serverName ?? host}: see tls.serverName`;
  }
  return undefined;
}

/** Describes the client certificate: its file or option, subject, issuer and validity period. */
function describeClientCert(tls: TlsOptions, clientCert: X509Certificate | undefined): string {
  const label = typeof tls.cert === "object" && "file" in tls.cert ? tls.cert.file : "tls.cert";
  if (clientCert === undefined) return label;
  const { subject, issuer, validFrom: from, validTo: to } = clientCert;
  const names = `${inOneLine(subject) || "unnamed"}, issued by ${inOneLine(issuer) || "an unnamed CA"}`;
  return `${label} (${names}, valid from ${from} to ${to})`;
}

/** Joins the lines of a distinguished name. Node returns undefined for an empty name, despite its type declarations. */
function inOneLine(name: string | undefined): string {
  return (name ?? "")
    .split("\n")
    .filter((part) => part !== "")
    .join(", ");
}

/** Describes the first certificate in the chain that is outside its validity period. */
function describeInvalidDates(leaf: DetailedPeerCertificate | undefined): string {
  const nowMs = Date.now();
  for (const certificate of issuerChain(leaf)) {
    const inTime = Date.parse(certificate.valid_from) <= nowMs && nowMs <= Date.parse(certificate.valid_to);
    if (!inTime)
      return `${certificate === leaf ? "the server's certificate" : "its issuer's certificate"}${describeCert(certificate)}`;
  }
  return `the server's certificate${describeCert(leaf)}, or one of its issuers,`;
}

function issuerChain(leaf: DetailedPeerCertificate | undefined): DetailedPeerCertificate[] {
  const chain: DetailedPeerCertificate[] = [];
  let certificate: DetailedPeerCertificate | undefined = leaf;
  // A root certificate is its own issuer, so stop when a certificate repeats.
  while (certificate?.valid_to !== undefined && !chain.includes(certificate)) {
    chain.push(certificate);
    certificate = certificate.issuerCertificate;
  }
  return chain;
}

/** Returns a suffix such as ` (CN=etcd, issued by CN=our CA, valid from … to …)`, or "" if the runtime did not provide the certificate. */
function describeCert(certificate: DetailedPeerCertificate | undefined): string {
  if (certificate?.valid_to === undefined) return "";
  const { subject, issuer, valid_from: from, valid_to: to } = certificate;
  return ` (${formatName(subject)}, issued by ${formatName(issuer)}, valid from ${from} to ${to})`;
}

function formatName(subject: DetailedPeerCertificate["subject"]): string {
  const parts = Object.entries(subject).map(([key, value]) => `${key}=${[value].flat().join("+")}`);
  return parts.length === 0 ? "unnamed" : parts.join(", ");
}
