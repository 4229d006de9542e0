/**
 * Client-side TLS for peer connections: presents this member's certificate and verifies the peer's certificate. The certificate, key and CA
 * files are reloaded for every connection.
 */
import type { X509Certificate } from "node:crypto";
import { isIP, type Socket } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import { manualVerification, verifyServer } from "../../certificates/verification.js";
import { checkNameRule, walkChain } from "./certificate-names.js";
import type { Credentials } from "./certificate-reload.js";
import type { NameRule } from "./config.js";
import type { RevocationList } from "./revocation.js";

export interface DialerOptions {
  /**
   * Returns the credentials. This is a function so that loading can wait until the first connection. Node's root certificates are slow to
   * load, and most members never need them.
   */
  readonly credentials: () => Credentials;
  /** "ca" verifies the peer against the CA. "none" skips verification, for members with self-signed certificates. */
  readonly verify: "ca" | "none";
  readonly rule: NameRule;
  readonly revocation: RevocationList | undefined;
  /** An additional check of the peer's certificate. Returns the problem, if any. */
  readonly check?: (certificate: X509Certificate) => string | undefined;
}

/** The protocol to offer through ALPN. */
export type PeerProtocol = "h2" | "http/1.1";

export class TlsDialer {
  /** Set by the member's metrics. Called for each connection before its handshake. */
  onDial: ((socket: TLSSocket, host: string) => void) | undefined;
  private used: Credentials | undefined;
  private readonly options: DialerOptions;

  constructor(options: DialerOptions) {
    this.options = options;
  }

  withCheck(check: NonNullable<DialerOptions["check"]>): TlsDialer {
    const dialer = new TlsDialer({ ...this.options, check });
    dialer.onDial = (socket, host) => this.onDial?.(socket, host);
    return dialer;
  }

  /** Returns the credentials of outgoing connections, or undefined before the first connection. */
  credentialsInUse(): Credentials | undefined {
    return this.used;
  }

  /** Starts a handshake with `host` (a name or address) over `socket`. Writes are buffered until the handshake completes. */
  secure(socket: Socket, host: string, protocol: PeerProtocol = "h2"): TLSSocket {
    const { credentials, verify } = this.options;
    const { context, ca } = credentials().current();
    const secured = connect({
      ...manualVerification,
      socket,
      host,
      // An IP address must not be sent as SNI (RFC 6066). The certificate is still verified against the address.
      ...(isIP(host) === 0 ? { servername: host } : {}),
      secureContext: context,
      ALPNProtocols: [protocol],
    });
    this.used = credentials();
    this.onDial?.(secured, host);
    if (verify === "none") return secured;
    // This "secureConnect" listener precedes those of the caller, so verification runs before any data is read or sent.
    return secured.once("secureConnect", () => {
      const problem = verifyServer(secured, { host, ca }) ?? this.checkPeer(secured);
      if (problem !== undefined) secured.destroy(problem);
    });
  }

  /**
   * Checks the peer's certificate against the allowed names and the revocation list, as for incoming connections. A certificate that merely
   * covers a member's address does not prove that its holder is a member.
   */
  private checkPeer(secured: TLSSocket): Error | undefined {
    const { rule, revocation, check } = this.options;
    const certificate = secured.getPeerX509Certificate();
    if (certificate === undefined) return new Error("no certificate was presented");
    const problem =
      checkNameRule(certificate, rule) ?? revocation?.problem(walkChain(certificate)) ?? check?.(certificate);
    return problem === undefined ? undefined : new Error(problem);
  }
}
