/**
 * Makes a connected socket ready for HTTP/2, with TLS or without. If that fails, it says why: which certificate, which reason,
 * which option to look at. Through gRPC only a line of text would reach the caller.
 */
import type { X509Certificate } from "node:crypto";
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { Code } from "../../../proto/status.js";
import { withoutZone } from "../../base/zones.js";
import { silent } from "../options.js";
import type { EndpointUrl } from "./endpoint-forms.js";
import {
  type Explanation,
  explainHandshake,
  explainHangUp,
  HandshakeError,
  type SharedTlsOptions,
  secure,
  sharedIdentity,
  TlsIdentity,
} from "./tls.js";
import { type ConnectionSettings, type TlsOptions, TransportError } from "./transport.js";

/** How long a server may take to answer the question which protocol it speaks. */
const probeMs = 1_000;

/** The attempts to connect to one address of an endpoint, one after the other. */
interface Attempt {
  /** Comes before each socket. Rejects if no connection could be made with it. */
  begin(): Promise<void>;
  /** Takes the connected socket. Rejects with the caller's error. */
  open(socket: Socket): Promise<Socket>;
  /** The address is not tried any more. */
  end(): void;
}

/** Belongs to one connection. */
export interface SocketConnector {
  readonly secure: boolean;
  attempt(): Attempt;
  /** HTTP/2 works: what ends the connection from here on is no failed attempt. */
  connected(): void;
  /** Why the last attempt failed, if that is known better than gRPC knows it. */
  trouble(): Promise<TransportError | undefined>;
}

/** Warns if the options leave the server's certificate unverified. */
export function connectorFor(url: EndpointUrl, settings: ConnectionSettings): SocketConnector {
  if (!url.secure) return new PlainConnector();
  const tls = settings.tls ?? {};
  if (tls.insecureSkipVerify === true) warnOfTrust(tls, settings);
  return new TlsConnector(tls, withoutZone(url.host), settings);
}

/** The options of clients that were warned of, each once. */
const warnedOf = new WeakSet<TlsOptions>();

function warnOfTrust(tls: TlsOptions, { log }: ConnectionSettings): void {
  if (warnedOf.has(tls)) return;
  warnedOf.add(tls);
  const message =
    "TLS: the server's certificate is not verified (tls.insecureSkipVerify): anyone on the way can read and change everything";
  if (log === silent) process.emitWarning(message, { type: "SecurityWarning", code: "LITECD_TLS_NOT_VERIFIED" });
  else log({ level: "warn", message });
}

interface AttemptState {
  trouble: TransportError | undefined;
  connected: boolean;
}

class TlsConnector implements SocketConnector {
  readonly secure = true;
  private readonly tls: TlsOptions;
  private readonly host: string;
  private readonly identity: TlsIdentity;
  private readonly attempts = new Set<AttemptState>();

  constructor(tls: SharedTlsOptions, host: string, settings: ConnectionSettings) {
    this.tls = tls;
    this.host = host;
    this.identity = tls[sharedIdentity] ?? new TlsIdentity(tls, settings.log);
  }

  attempt(): Attempt {
    const state: AttemptState = { trouble: undefined, connected: false };
    this.attempts.add(state);
    return {
      begin: async () => {
        state.trouble = undefined;
        state.connected = false;
        await this.identity.material().catch((error: unknown) => {
          const message = `TLS: ${error instanceof Error ? error.message : String(error)}`;
          state.trouble = refusal({ message, lasting: true }, error);
          throw state.trouble;
        });
      },
      open: (socket) => this.open(socket, state),
      end: () => this.attempts.delete(state),
    };
  }

  trouble(): Promise<TransportError | undefined> {
    const [first] = [...this.attempts].flatMap(({ trouble }) => (trouble === undefined ? [] : [trouble]));
    return Promise.resolve(first);
  }

  connected(): void {
    for (const state of this.attempts) {
      state.connected = true;
      state.trouble = undefined;
    }
  }

  private async open(socket: Socket, state: AttemptState): Promise<Socket> {
    // An error without a listener ends the process, and the handshake listens only once it has begun.
    let broken: Error | undefined;
    socket.once("error", (error) => {
      broken = error;
    });
    const material = await this.identity.material();
    const { own } = material;
    const address = addressOf(socket);
    try {
      if (broken !== undefined) throw broken;
      const secured = await secure(socket, this.host, { tls: this.tls, material });
      // With TLS 1.3 the server checks the client's certificate after the handshake has ended for the client.
      secured.on("error", (error) => {
        if (!state.connected) state.trouble ??= this.explained(error, own);
      });
      secured.once("close", () => {
        if (!state.connected) state.trouble ??= refusal(explainHangUp(this.tls, own), undefined);
      });
      return secured;
    } catch (error) {
      state.trouble = (await this.plainTextTrouble(error, address)) ?? this.explained(error, own);
      throw state.trouble;
    }
  }

  /**
   * The error for a server that speaks plain text; undefined for any other. Some, among them etcd, hang up on a TLS hello, so they
   * are asked in plain text what they speak.
   */
  private async plainTextTrouble(error: unknown, address: Address | undefined): Promise<TransportError | undefined> {
    const code = error instanceof HandshakeError && error.certificate === undefined ? codeOf(error.cause) : "";
    if (code !== "ECONNRESET" || address === undefined || !(await speaksPlain(address))) return undefined;
    const message = "TLS: the server does not speak TLS: use http:// for it";
    return refusal({ message, lasting: true }, error);
  }

  private explained(error: unknown, own: X509Certificate | undefined): TransportError {
    const cause = error instanceof HandshakeError ? error.cause : error;
    const certificate = error instanceof HandshakeError ? error.certificate : undefined;
    const reason = cause instanceof Error ? cause : new Error(String(cause));
    return refusal(explainHandshake(reason, { tls: this.tls, host: this.host, certificate, own }), reason);
  }
}

class PlainConnector implements SocketConnector {
  readonly secure = false;
  /** The address that accepted a connection and then did not speak HTTP/2. */
  private silent: Address | undefined;

  attempt(): Attempt {
    return {
      begin: async () => {
        this.silent = undefined;
      },
      open: async (socket) => {
        const address = addressOf(socket);
        socket.once("close", () => {
          // Where HTTP/2 was spoken, at least the server's settings were read.
          if (socket.bytesRead === 0 || looksLikeAlert(socket)) this.silent = address;
        });
        return socket;
      },
      end: () => {},
    };
  }

  connected(): void {
    this.silent = undefined;
  }

  /** Asks whether a server that hung up would have spoken TLS. */
  async trouble(): Promise<TransportError | undefined> {
    const { silent: address } = this;
    if (address === undefined || !(await speaksTls(address))) return undefined;
    const message = "the server speaks TLS: use https:// for it, or give tls options";
    return refusal({ message: `TLS: ${message}`, lasting: true }, undefined);
  }
}

function refusal({ message, lasting }: Explanation, cause: unknown): TransportError {
  return new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: false, lasting, cause });
}

interface Address {
  readonly host: string;
  readonly port: number;
}

/** Undefined for a socket in the file system, and for one that is closed. */
function addressOf({ remoteAddress: host, remotePort: port }: Socket): Address | undefined {
  return host === undefined || port === undefined ? undefined : { host, port };
}

function codeOf(error: unknown): string {
  return error instanceof Error && "code" in error ? String(error.code) : "";
}

/** A TLS server answers plain text with an alert of 7 bytes; the settings of an HTTP/2 server are at least 9. */
function looksLikeAlert(socket: Socket): boolean {
  return socket.bytesRead === 7;
}

/** Whether the server speaks TLS, even if it refuses this client. Nothing is sent after the handshake. */
function speaksTls(address: Address): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectTls({ ...address, ALPNProtocols: ["h2"], rejectUnauthorized: false });
    const settle = (answer: boolean): void => {
      resolve(answer);
      socket.destroy();
    };
    socket.once("secureConnect", () => settle(true));
    socket.once("error", (error) => settle("code" in error && /ALERT/.test(String(error.code))));
    socket.setTimeout(probeMs, () => settle(false));
  });
}

/** The start of HTTP/2 without TLS: the preface, and empty settings. */
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/** Whether the server answers HTTP/2 without TLS, which begins with its settings: a frame of type 4. */
function speaksPlain(address: Address): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectTcp(address, () => void socket.write(preface, "latin1"));
    const settle = (answer: boolean): void => {
      resolve(answer);
      socket.destroy();
    };
    socket.once("data", (bytes) => settle(bytes[3] === 4));
    socket.once("error", () => settle(false));
    socket.once("close", () => settle(false));
    socket.setTimeout(probeMs, () => settle(false));
  });
}
