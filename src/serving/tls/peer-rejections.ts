/**
 * Tracks the certificate problems that currently keep peers from connecting. A peer retries at least once a second, so a problem counts
 * only while it repeats. A single attempt, such as a probe by `litectl doctor`, is ignored.
 */
import type { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { errorCode } from "../../base/error-values.js";
import type { RejectionDirection, RejectionReason } from "../../base/net/certificate-rejections.js";

export interface Rejection {
  readonly direction: RejectionDirection;
  readonly reason: RejectionReason;
  /**
   * The peer's "host:port". A rejected caller cannot send its member id, so it is recognized by the certificate that its own peer port
   * presents. Undefined if the caller uses another certificate.
   */
  readonly peer: string | undefined;
}

const repeatsMin = 3;
/** A problem ends when it has not occurred for this long. */
const quietMs = 5_000;
/** Bounds the memory that unauthenticated callers can occupy. */
const entriesMax = 256;

/** Matches the error codes of a dial, and the texts that the acceptor logs. */
const reasonPatterns: readonly (readonly [RegExp, RejectionReason])[] = [
  [/^CERT_HAS_EXPIRED$|^client certificate: expired/, "expired"],
  [/^CERT_NOT_YET_VALID$|^client certificate: not yet valid/, "not-yet-valid"],
  [/^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|^(?:DEPTH_ZERO_)?SELF_SIGNED_CERT|^CERT_SIGNATURE_FAILURE$/, "unknown-ca"],
  [/^client certificate: (?:signed by unknown authority|invalid signature)/, "unknown-ca"],
  [/^ERR_TLS_CERT_ALTNAME_INVALID$/, "host"],
  [/^the certificate is valid for /, "address"],
  [/^INVALID_PURPOSE$|^client certificate: not valid for client authentication/, "usage"],
  [/^client certificate authentication failed/, "name"],
  [/^certificate serial \w+ revoked/, "revoked"],
];

function classify(problem: string): RejectionReason | undefined {
  return reasonPatterns.find(([pattern]) => pattern.test(problem))?.[1];
}

interface Entry {
  readonly direction: RejectionDirection;
  readonly reason: RejectionReason;
  /** The "host:port" that was dialed, or the fingerprint of the caller's certificate. */
  readonly source: string;
  readonly repeats: number;
  readonly lastMs: number;
}

export class PeerRejections {
  private readonly nowMs: () => number;
  private readonly entries = new Map<string, Entry>();
  /** The fingerprint of the certificate that each "host:port" presented last. */
  private readonly presented = new Map<string, string>();

  constructor(nowMs: () => number = () => performance.now()) {
    this.nowMs = nowMs;
  }

  /** Observes an outgoing connection from the start of its handshake. */
  watchDial(socket: TLSSocket, host: string): void {
    socket.prependOnceListener("secureConnect", () => {
      const peer = `${host}:${socket.remotePort}`;
      setBounded(this.presented, peer, socket.getPeerCertificate().fingerprint256);
      let isDecided = false;
      const decide = (reason: RejectionReason | undefined): void => {
        // A member sends its HTTP/2 settings as soon as it has accepted a connection.
        if (!isDecided && reason !== undefined && socket.bytesRead === 0) this.record("dial", reason, peer);
        isDecided = true;
      };
      socket.prependOnceListener("end", () => decide("by-peer"));
      socket.prependOnceListener("error", (error: Error) => decide(classifyDialError(error)));
    });
  }

  /** Records that a caller's certificate was rejected. `problem` is the text that the acceptor logs. */
  callerRejected(certificate: X509Certificate, problem: string): void {
    this.record("accept", classify(problem) ?? "invalid", certificate.fingerprint256);
  }

  current(): readonly Rejection[] {
    const nowMs = this.nowMs();
    return [...this.entries.values()]
      .filter(({ repeats, lastMs }) => repeats >= repeatsMin && nowMs - lastMs < quietMs)
      .map(({ direction, reason, source }) => {
        return { direction, reason, peer: direction === "dial" ? source : this.findOwner(source) };
      });
  }

  /** Returns the peer that presents a certificate, unless several peers share the certificate. */
  private findOwner(fingerprint: string): string | undefined {
    const owners = [...this.presented].filter(([, presented]) => presented === fingerprint);
    return owners.length === 1 ? owners[0]?.[0] : undefined;
  }

  private record(direction: RejectionDirection, reason: RejectionReason, source: string): void {
    const lastMs = this.nowMs();
    const key = `${direction} ${source}`;
    const last = this.entries.get(key);
    const repeats = last?.reason === reason && lastMs - last.lastMs < quietMs ? last.repeats + 1 : 1;
    setBounded(this.entries, key, { direction, reason, source, repeats, lastMs });
  }
}

function classifyDialError(error: Error): RejectionReason | undefined {
  const code = errorCode(error);
  if (code === "ECONNRESET" || code === "EPIPE") return "by-peer";
  return classify(code) ?? classify(error.message) ?? (error.name === "VerificationError" ? "invalid" : undefined);
}

/** Sets an entry. If the map is full, evicts the entry that was set least recently. */
function setBounded<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > entriesMax) map.delete(map.keys().next().value ?? key);
}
