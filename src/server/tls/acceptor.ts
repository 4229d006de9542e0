/**
 * TLS on connections that another part accepted: does the handshake within a time limit, checks the client, and passes on the
 * connections that are let in. All others are cut, and the log says why.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { remoteOf } from "../../base/sockets.js";
import { chainProblem } from "../../certificates/handshake.js";
import type { Logger } from "../runtime/logger.js";
import { AddressCheck, type NameService } from "./address-check.js";
import { type NameRule, reasonOf } from "./files.js";
import { chainOf, commonNameOf, ruleProblem } from "./names.js";
import type { Credentials, LoadedCredentials } from "./open.js";
import type { RevocationList } from "./revocation.js";

/** From the first byte to the end of the checks. etcd has the same limit. */
const handshakeTimeoutMsDefault = 10_000;

/** Which clients are let in. */
export interface Admission {
  readonly credentials: Credentials;
  readonly requireCertificate: boolean;
  readonly rule: NameRule;
  readonly revocation: RevocationList | undefined;
  /** Used to compare a client's address with its certificate; undefined if they are not compared. */
  readonly names: NameService | undefined;
}

/** A connection that was let in. */
export interface Secured {
  readonly socket: TLSSocket;
  /** The connection under the TLS. */
  readonly plain: Socket;
  /** Common name in the verified certificate; undefined if none was required, or if it has no common name. */
  readonly commonName: string | undefined;
}

export interface AcceptorOptions {
  readonly admission: Admission;
  /** Protocols offered by ALPN. A client that does not use ALPN may speak anything. */
  readonly protocols: readonly string[];
  /** The port's name in the log: "client" or "peer". */
  readonly endpoint: string;
  readonly complaints: RefusalLog;
  readonly onSecured: (secured: Secured) => void;
  readonly handshakeTimeoutMs?: number;
}

/** A connection during its handshake and the checks after it. */
interface Handshake {
  readonly plain: Socket;
  readonly remote: string;
  readonly cancelTimeout: () => void;
  /** Those of its beginning. */
  readonly loaded: LoadedCredentials;
  /** The connection was let in or refused. */
  over: boolean;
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

  /** Takes over a connection of which nothing has been read yet. */
  accept(plain: Socket): void {
    const { admission, protocols } = this.options;
    const loaded = admission.credentials.current();
    const socket = new TLSSocket(plain, {
      isServer: true,
      secureContext: loaded.context,
      ALPNProtocols: [...protocols],
      requestCert: admission.requireCertificate,
      // In Node it only makes a handshake without a certificate fail, for a socket like this one. Bun would judge the others, too.
      rejectUnauthorized: admission.requireCertificate && process.versions["bun"] === undefined,
    });
    const handshake = this.begin(plain, loaded);
    plain.once("close", handshake.cancelTimeout);
    // The TLS socket reports the error.
    plain.on("error", () => plain.destroy());
    socket.on("error", (error) => {
      this.complain(handshake, failureOf(error));
      socket.destroy();
    });
    socket.once("close", () => this.complain(handshake, undefined));
    socket.once("secure", () => {
      releaseControl(socket);
      void this.examine(socket, handshake);
    });
  }

  private begin(plain: Socket, loaded: LoadedCredentials): Handshake {
    const timeout = setTimeout(() => this.refuse(handshake, "TLS handshake timed out"), this.timeoutMs);
    const handshake: Handshake = {
      plain,
      remote: remoteOf(plain),
      cancelTimeout: () => clearTimeout(timeout),
      loaded,
      over: false,
    };
    return handshake;
  }

  /** Checks the client after the handshake, which has proven that it holds the key of its certificate. */
  private async examine(socket: TLSSocket, handshake: Handshake): Promise<void> {
    const { credentials, requireCertificate } = this.options.admission;
    const chain = requireCertificate ? shownOn(socket, handshake.loaded) : [];
    const problem = requireCertificate ? await this.problemOf(socket, chain, handshake) : undefined;
    if (problem !== undefined) return this.refuse(handshake, problem);
    if (handshake.over || socket.destroyed) return;
    handshake.over = true;
    handshake.cancelTimeout();
    credentials.remember(handshake.loaded, chain);
    const [certificate] = chain;
    this.options.onSecured({
      socket,
      plain: handshake.plain,
      commonName: certificate === undefined ? undefined : commonNameOf(certificate),
    });
  }

  private async problemOf(
    socket: TLSSocket,
    chain: readonly X509Certificate[],
    { plain, loaded }: Handshake,
  ): Promise<string | undefined> {
    const { rule, revocation } = this.options.admission;
    const [certificate] = chain;
    if (certificate === undefined) return "no certificate was shown";
    try {
      const verdict = verdictOn(socket) ?? (socket.isSessionReused() ? expiryOf(chain) : undefined);
      const doubt = chainProblem(verdict, "client", { chain: chain.map(({ raw }) => raw), ca: loaded.ca });
      if (doubt !== undefined) return `client certificate: ${verdicts[doubt.code] ?? doubt.code}`;
      const problem = ruleProblem(certificate, rule) ?? revocation?.problem(chain);
      // A socket in the file system has no address: the file system decides who may open it.
      if (problem !== undefined || plain.remoteAddress === undefined) return problem;
      return await this.addressCheck?.problem(certificate, plain.remoteAddress);
    } catch (error) {
      return `the certificate cannot be checked: ${reasonOf(error)}`;
    }
  }

  private refuse(handshake: Handshake, reason: string): void {
    this.complain(handshake, reason);
    handshake.plain.destroy();
  }

  private complain(handshake: Handshake, error: string | undefined): void {
    if (handshake.over) return;
    handshake.over = true;
    handshake.cancelTimeout();
    const { complaints, endpoint } = this.options;
    const message = `rejected connection on ${endpoint} endpoint`;
    if (error === undefined) complaints.mention(message, handshake.remote, "the caller hung up");
    else complaints.say(message, handshake.remote, error);
  }
}

/**
 * The certificates that the client has shown, now or when its session began. There are none in a session of somebody
 * who was not let in then.
 */
function shownOn(socket: TLSSocket, { shown }: LoadedCredentials): readonly X509Certificate[] {
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) return [];
  return socket.isSessionReused() ? (shown.get(certificate.fingerprint256) ?? []) : [...chainOf(certificate)];
}

/** OpenSSL's code if one of the certificates has expired. For a session that goes on, OpenSSL does not look again. */
function expiryOf(chain: readonly X509Certificate[]): string | undefined {
  return chain.some(({ validTo }) => Date.parse(validTo) < Date.now()) ? "CERT_HAS_EXPIRED" : undefined;
}

/** Why a handshake failed; undefined if the client just hung up. */
function failureOf(error: Error): string | undefined {
  const { code } = error as { code?: unknown };
  return code === "ECONNRESET" ? undefined : `TLS handshake: ${reasonOf(error)}`;
}

const unknownAuthority = "signed by unknown authority";

/** The common ones of OpenSSL's codes, in words. */
const verdicts: Readonly<Record<string, string>> = {
  UNABLE_TO_GET_ISSUER_CERT: unknownAuthority,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: unknownAuthority,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: unknownAuthority,
  SELF_SIGNED_CERT_IN_CHAIN: unknownAuthority,
  DEPTH_ZERO_SELF_SIGNED_CERT: unknownAuthority,
  CERT_SIGNATURE_FAILURE: "its signature is wrong",
  CERT_HAS_EXPIRED: "it has expired",
  CERT_NOT_YET_VALID: "it is not yet valid",
  INVALID_PURPOSE: "it is not for clients",
};

const windowMs = 10_000;
const linesPerWindowMax = 10;

/**
 * Logs refused connections, within a limit so that no client can flood the log: in each window one line for each host
 * and reason, and so many lines in all. The next line says how many were left out.
 */
export class RefusalLog {
  private readonly logger: Logger;
  private readonly nowMs: () => number;
  private windowBeganMs = Number.NEGATIVE_INFINITY;
  private readonly said = new Set<string>();
  private unsaid = 0;

  constructor(logger: Logger, nowMs: () => number = () => performance.now()) {
    this.logger = logger;
    this.nowMs = nowMs;
  }

  /** `remote` is `address:port`. */
  say(message: string, remote: string, error: string): void {
    const nowMs = this.nowMs();
    if (nowMs - this.windowBeganMs >= windowMs) {
      this.windowBeganMs = nowMs;
      this.said.clear();
    }
    const complaint = `${remote.replace(/:\d+$/, "")} ${error}`;
    if (this.said.has(complaint) || this.said.size >= linesPerWindowMax) {
      this.unsaid += 1;
      return;
    }
    this.said.add(complaint);
    const fields = { "remote-addr": remote, error };
    this.logger.warn(message, this.unsaid === 0 ? fields : { ...fields, "lines-left-out-before": this.unsaid });
    this.unsaid = 0;
  }

  /** Logs at debug level what is no cause for concern, such as a port scan. */
  mention(message: string, remote: string, error: string): void {
    this.logger.debug(message, { "remote-addr": remote, error });
  }
}

/**
 * OpenSSL's code for what is wrong with the certificate of a client; undefined for a valid one. Node asks for it in its
 * own TLS servers only, by this internal method. The acceptor's tests fail with a version of Node that does not have
 * it.
 */
export function verdictOn(secured: TLSSocket): string | undefined {
  const ssl = Reflect.get(secured, "ssl") as { verifyError(): (Error & { readonly code: string }) | undefined };
  return ssl.verifyError()?.code;
}

/**
 * To be called after the handshake: from here on the socket reports errors as every socket does, and counts as
 * connected. Node does this in its own TLS servers only, in the same way. The acceptor's tests fail with a version of
 * Node where it does not work.
 */
export function releaseControl(secured: TLSSocket): void {
  Reflect.set(secured, "secureConnecting", false);
  (Reflect.get(secured, "_releaseControl") as () => boolean).call(secured);
}
