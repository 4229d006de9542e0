/**
 * How a member calls others with TLS: the certificate that it shows, and those that it accepts. Files are read again
 * for every call.
 */
import { isIP, type Socket } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import { decidedHere, serverProblem } from "../../certificates/handshake.js";
import type { NameRule } from "./files.js";
import { chainOf, ruleProblem } from "./names.js";
import type { Credentials } from "./open.js";
import type { RevocationList } from "./revocation.js";

export interface DialerOptions {
  /**
   * Called for every connection, and not before: Node's list of roots takes time to load, and most members do not need
   * it.
   */
  readonly credentials: () => Credentials;
  /** "nobody" for members that make their certificates themselves, and cannot know each other's. */
  readonly verify: "authority" | "nobody";
  readonly rule: NameRule;
  readonly revocation: RevocationList | undefined;
}

/** The protocol to offer by ALPN. */
export type PeerProtocol = "h2" | "http/1.1";

export class TlsDialer {
  private readonly options: DialerOptions;

  constructor(options: DialerOptions) {
    this.options = options;
  }

  /** Begins a handshake with a host (name or address) over a socket. What is written before its end waits for it. */
  secure(socket: Socket, host: string, protocol: PeerProtocol = "h2"): TLSSocket {
    const { credentials, verify } = this.options;
    const { context, ca } = credentials().current();
    const secured = connect({
      ...decidedHere,
      socket,
      host,
      // An address must not be asked for as a server name (RFC 6066), but it is verified.
      ...(isIP(host) === 0 ? { servername: host } : {}),
      secureContext: context,
      ALPNProtocols: [protocol],
    });
    if (verify === "nobody") return secured;
    // This listener is the first for the end of the handshake, so that nothing has been read or sent before it.
    return secured.once("secureConnect", () => {
      const problem = serverProblem(secured, { host, ca }) ?? this.problemOf(secured);
      if (problem !== undefined) secured.destroy(problem);
    });
  }

  /**
   * Names and revocation count for members that are called as for those that call: a certificate that happens to be for
   * a member's address does not make its owner a member.
   */
  private problemOf(secured: TLSSocket): Error | undefined {
    const { rule, revocation } = this.options;
    const certificate = secured.getPeerX509Certificate();
    if (certificate === undefined) return new Error("no certificate was shown");
    const problem = ruleProblem(certificate, rule) ?? revocation?.problem(chainOf(certificate));
    return problem === undefined ? undefined : new Error(problem);
  }
}
