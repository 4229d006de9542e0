/**
 * Server-side TLS for accepted connections. Performs the handshake with a timeout, verifies the client, and passes the connection to
 * `onSecured`. If either step fails, closes the connection and logs the reason.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { formatRemoteAddress } from "../../base/net/sockets.js";
import { verifyChain } from "../../certificates/verification.js";
import type { Logger } from "../../runtime/logger.js";
import type { SecuredConnection } from "../listen/multiplexed-port.js";
import { AddressCheck, type NameService } from "./address-check.js";
import { checkNameRule, getCommonName, walkChain } from "./certificate-names.js";
import type { Credentials, LoadedCredentials } from "./certificate-reload.js";
import type { NameRule } from "./config.js";
import { errorReason } from "./pem-files.js";
import type { RevocationList } from "./revocation.js";

/** Timeout for the handshake and the verification of the client, counted from the first byte. etcd uses the same limit. */
const handshakeTimeoutMsDefault = 10_000;

/** The policy for admitting clients. */
export interface Admission {
  readonly credentials: Credentials;
  readonly requireCertificate: boolean;
  readonly rule: NameRule;
  /** With `requireCertificate`, also admits clients that present none. A certificate that is presented must still be valid. */
  readonly allowsAnonymous?: boolean;
  readonly revocation: (Pick<RevocationList, "problem"> & Partial<Pick<RevocationList, "isUsable">>) | undefined;
  /** Resolver for checking a client's address against its certificate. If undefined, the check is skipped. */
  readonly names: NameService | undefined;
  /** Called for each client that is admitted with a certificate. The member's metrics wrap it. */
  onAdmitted?: (socket: TLSSocket, certificate: X509Certificate) => void;
  /** An ALPN protocol that clients may select without a certificate. `serve` takes ownership of their connections. */
  readonly withoutCertificate?: { readonly protocol: string; readonly serve: (socket: TLSSocket) => void };
  /** Set by the member's metrics. Called with each rejected certificate and the reason that is logged. */
  onRejected?: (certificate: X509Certificate, problem: string) => void;
  /** Set by the member's metrics. Called if a rejected certificate has expired, and a trusted CA has signed it. */
  onExpired?: (certificate: X509Certificate, remote: string) => void;
  /** Set by the member's metrics. Called when a client ends the handshake because it does not trust the server's certificate. */
  onDistrusted?: () => void;
}

export interface AcceptorOptions {
  readonly admission: Admission;
  /** Protocols offered through ALPN. A client that does not use ALPN may use any protocol. */
  readonly protocols: readonly string[];
  /** The endpoint's name in log messages: "client" or "peer". */
  readonly endpoint: string;
  readonly refusalLog: RefusalLog;
  readonly onSecured: (secured: SecuredConnection) => void;
  readonly handshakeTimeoutMs?: number;
}

/** The state of a connection during its handshake and verification. */
interface Handshake {
  readonly plain: Socket;
  readonly remote: string;
  readonly cancelTimeout: () => void;
  /** The credentials in use when the handshake started. */
  readonly loaded: LoadedCredentials;
  /** Whether the connection has been admitted or rejected. */
  isDecided: boolean;
}

export class TlsAcceptor {
  private readonly options: AcceptorOptions;
  private readonly timeoutMs: number;
  private readonly addressCheck: AddressCheck | undefined;

  constructor(options: AcceptorOptions) {
    this.options = options;
    this.timeoutMs = options.handshakeTimeoutMs ?? handshakeTimeoutMsDefault;
    const { names } = options.admission;
    this.addressCheck = names && new AddressCheck(names);
  }

  /** Starts TLS on a new connection. Nothing may have been read from the socket yet. */
  accept(plain: Socket): void {
    const { admission, protocols } = this.options;
    const { requireCertificate, withoutCertificate, allowsAnonymous = false } = admission;
    const loaded = admission.credentials.current();
    const socket = new TLSSocket(plain, {
      isServer: true,
      secureContext: loaded.context,
      ALPNProtocols: [...protocols, ...(withoutCertificate === undefined ? [] : [withoutCertificate.protocol])],
      requestCert: requireCertificate,
      // For a directly created TLSSocket, this option makes Node reject only clients that present no certificate. `verifyClient` validates
      // the certificates that are presented. Under Bun the option would also trigger Bun's own validation, so it is turned off there.
      rejectUnauthorized:
        requireCertificate &&
        !allowsAnonymous &&
        withoutCertificate === undefined &&
        process.versions["bun"] === undefined,
    });
    const handshake = this.begin(plain, loaded);
    plain.once("close", handshake.cancelTimeout);
    // Only close the socket here. The error listener of the TLS socket logs the error.
    plain.on("error", () => plain.destroy());
    socket.on("error", (error) => {
      const reason = describeHandshakeError(error);
      if (/alert.(?:bad.certificate|unknown.ca)/i.test(reason ?? "")) admission.onDistrusted?.();
      this.logRefusal(handshake, reason);
      socket.destroy();
    });
    socket.once("close", () => this.logRefusal(handshake, undefined));
    socket.once("secure", () => {
      releaseControl(socket);
      if (withoutCertificate !== undefined && socket.alpnProtocol === withoutCertificate.protocol) {
        handshake.isDecided = true;
        handshake.cancelTimeout();
        withoutCertificate.serve(socket);
      } else void this.verifyClient(socket, handshake);
    });
  }

  private begin(plain: Socket, loaded: LoadedCredentials): Handshake {
    const timeout = setTimeout(() => this.refuse(handshake, "TLS handshake timed out"), this.timeoutMs);
    const handshake: Handshake = {
      plain,
      remote: formatRemoteAddress(plain),
      cancelTimeout: () => clearTimeout(timeout),
      loaded,
      isDecided: false,
    };
    return handshake;
  }

  /** Verifies the client's certificate. The handshake has already proven that the client holds the certificate's private key. */
  private async verifyClient(socket: TLSSocket, handshake: Handshake): Promise<void> {
    const { credentials, requireCertificate, allowsAnonymous, onAdmitted, onRejected, onExpired } =
      this.options.admission;
    const presented = requireCertificate ? socket.getPeerX509Certificate() : undefined;
    const chain = presented === undefined ? [] : getChain(presented, socket, handshake.loaded);
    const isChecked = presented !== undefined || (requireCertificate && allowsAnonymous !== true);
    const problem = isChecked ? await this.checkClient(socket, chain, handshake) : undefined;
    const [certificate] = chain;
    if (problem !== undefined && certificate !== undefined) {
      onRejected?.(certificate, problem);
      if (onExpired && checkExpiry([certificate]) && isSignedByTrustedCa(chain, handshake.loaded))
        onExpired(certificate, handshake.remote);
    }
    if (problem !== undefined) return this.refuse(handshake, problem);
    if (handshake.isDecided || socket.destroyed) return;
    handshake.isDecided = true;
    handshake.cancelTimeout();
    credentials.remember(handshake.loaded, chain);
    if (certificate !== undefined) onAdmitted?.(socket, certificate);
    this.options.onSecured({
      socket,
      plain: handshake.plain,
      commonName: certificate === undefined ? undefined : getCommonName(certificate),
    });
  }

  private async checkClient(
    socket: TLSSocket,
    chain: readonly X509Certificate[],
    { plain, loaded }: Handshake,
  ): Promise<string | undefined> {
    const { rule, revocation } = this.options.admission;
    const [certificate] = chain;
    if (certificate === undefined) return "no certificate was presented";
    try {
      const verifyError = getVerifyError(socket) ?? (socket.isSessionReused() ? checkExpiry(chain) : undefined);
      const chainError = verifyChain(verifyError, "client", { chain: chain.map(({ raw }) => raw), ca: loaded.ca });
      if (chainError !== undefined)
        return `client certificate: ${verifyErrorTexts[chainError.code] ?? chainError.code}`;
      const problem = checkNameRule(certificate, rule) ?? revocation?.problem(chain);
      // A Unix socket has no remote address to check. File permissions control access instead.
      if (problem !== undefined || plain.remoteAddress === undefined) return problem;
      return await this.addressCheck?.problem(certificate, plain.remoteAddress);
    } catch (error) {
      return `failed to verify the certificate: ${errorReason(error)}`;
    }
  }

  private refuse(handshake: Handshake, reason: string): void {
    this.logRefusal(handshake, reason);
    handshake.plain.destroy();
  }

  private logRefusal(handshake: Handshake, error: string | undefined): void {
    if (handshake.isDecided) return;
    handshake.isDecided = true;
    handshake.cancelTimeout();
    const { refusalLog, endpoint } = this.options;
    const message = `rejected connection on ${endpoint} endpoint`;
    if (error === undefined) refusalLog.debug(message, handshake.remote, "the client closed the connection");
    else refusalLog.warn(message, handshake.remote, error);
  }
}

/**
 * Returns the certificate chain that the client presented. For a resumed session, returns the chain from the original handshake, or an
 * empty chain if the original handshake was rejected.
 */
function getChain(
  certificate: X509Certificate,
  socket: TLSSocket,
  { presentedChains }: LoadedCredentials,
): readonly X509Certificate[] {
  return socket.isSessionReused()
    ? (presentedChains.get(certificate.fingerprint256) ?? [])
    : [...walkChain(certificate)];
}

/** Returns OpenSSL's error code if a certificate has expired. OpenSSL does not recheck expiry for resumed sessions. */
function checkExpiry(chain: readonly X509Certificate[]): string | undefined {
  return chain.some(({ validTo }) => Date.parse(validTo) < Date.now()) ? "CERT_HAS_EXPIRED" : undefined;
}

/** Checks only the signatures. OpenSSL reports just its last error, so CERT_HAS_EXPIRED can hide an unknown issuer. */
function isSignedByTrustedCa(chain: readonly X509Certificate[], { trusted }: LoadedCredentials): boolean {
  try {
    for (const [at, certificate] of chain.entries()) {
      if (trusted.some(({ publicKey }) => certificate.verify(publicKey))) return true;
      const issuer = chain[at + 1];
      if (issuer?.ca !== true || !certificate.verify(issuer.publicKey)) break;
    }
  } catch {
    // The client chooses the chain, which may have a key that cannot be parsed.
  }
  return false;
}

/** Returns the reason for a handshake failure, or undefined if the client simply disconnected. */
function describeHandshakeError(error: Error): string | undefined {
  const { code } = error as { code?: unknown };
  return code === "ECONNRESET" ? undefined : `TLS handshake: ${errorReason(error)}`;
}

const unknownCa = "signed by unknown authority";

/** Descriptions of common OpenSSL verification errors. */
const verifyErrorTexts: Readonly<Record<string, string>> = {
  UNABLE_TO_GET_ISSUER_CERT: unknownCa,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: unknownCa,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: unknownCa,
  SELF_SIGNED_CERT_IN_CHAIN: unknownCa,
  DEPTH_ZERO_SELF_SIGNED_CERT: unknownCa,
  CERT_SIGNATURE_FAILURE: "invalid signature",
  CERT_HAS_EXPIRED: "expired",
  CERT_NOT_YET_VALID: "not yet valid",
  INVALID_PURPOSE: "not valid for client authentication",
};

const windowMs = 10_000;
const linesPerWindowMax = 10;

/**
 * Logs rejected connections, with a rate limit so that clients cannot flood the log. Each 10-second window allows one line per host and
 * reason, up to `linesPerWindowMax` lines in total. The next line that is logged includes the number of suppressed lines.
 */
export class RefusalLog {
  private readonly logger: Logger;
  private readonly nowMs: () => number;
  private windowBeganMs = Number.NEGATIVE_INFINITY;
  private readonly logged = new Set<string>();
  private suppressed = 0;

  constructor(logger: Logger, nowMs: () => number = () => performance.now()) {
    this.logger = logger;
    this.nowMs = nowMs;
  }

  /** Logs a rate-limited warning. `remote` is `address:port`. */
  warn(message: string, remote: string, error: string): void {
    const nowMs = this.nowMs();
    if (nowMs - this.windowBeganMs >= windowMs) {
      this.windowBeganMs = nowMs;
      this.logged.clear();
    }
    const key = `${remote.replace(/:\d+$/, "")} ${error}`;
    if (this.logged.has(key) || this.logged.size >= linesPerWindowMax) {
      this.suppressed += 1;
      return;
    }
    this.logged.add(key);
    const fields = { "remote-addr": remote, error };
    this.logger.warn(message, this.suppressed === 0 ? fields : { ...fields, "lines-left-out-before": this.suppressed });
    this.suppressed = 0;
  }

  /** Logs a harmless event, such as a port scan, at debug level. */
  debug(message: string, remote: string, error: string): void {
    this.logger.debug(message, { "remote-addr": remote, error });
  }
}

/**
 * Returns OpenSSL's verification error code for the client certificate, or undefined if the certificate is valid. Node performs this check
 * only in its own TLS server, so this function calls an internal Node method. If a Node version removes that method, this file's tests
 * fail.
 */
export function getVerifyError(secured: TLSSocket): string | undefined {
  const ssl = Reflect.get(secured, "ssl") as { verifyError(): (Error & { readonly code: string }) | undefined };
  return ssl.verifyError()?.code;
}

/**
 * Marks the socket as connected and makes it emit errors normally. Must be called after the handshake. Uses the same Node internals as
 * Node's own TLS server. If a Node version changes those internals, this file's tests fail.
 */
export function releaseControl(secured: TLSSocket): void {
  Reflect.set(secured, "secureConnecting", false);
  (Reflect.get(secured, "_releaseControl") as () => boolean).call(secured);
}
