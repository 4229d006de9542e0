/** Tracks the certificates that a member's clients use, for the expiry metrics. */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { formatRemoteAddress } from "../../base/net/sockets.js";
import {
  assessExpiry,
  getLifetime,
  type IssuedCertificate,
  type Lifetime,
  sortByUrgency,
  withoutReplaced,
} from "../../certificates/lifetime.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { getCommonName } from "../../serving/tls/certificate-names.js";

/** The records of a managed cluster. */
export interface ClientIssuer {
  /** Returns the certificates that are not revoked. */
  issued(): readonly IssuedCertificate[];
  isCaReplaced(certificate: X509Certificate): boolean;
  /** Whether the CAs have ever been rotated. */
  wasRotated(): boolean;
  isDeleted(user: string): boolean;
}

export interface ClientCertificateOptions {
  readonly clock: Pick<Clock, "wallMs" | "monotonicMs">;
  readonly logger: Logger;
  readonly issuer: ClientIssuer | undefined;
  readonly isRevoked: (certificate: X509Certificate) => boolean;
}

interface Used extends Lifetime {
  readonly certificate: X509Certificate;
  readonly user: string;
  /** The address of the last connection. */
  remote: string;
  connections: number;
  /** Monotonic time of the last use. */
  usedMs: number;
  /** Monotonic time of the last handshake that failed because the certificate had expired. */
  expiredUseMs: number;
  isCutOff: boolean;
  isLogged: boolean;
}

/** A certificate counts for this long after its last connection, so that scrapes also see clients that connect only briefly. */
const retainedMs = 60 * 60_000;
/** A gRPC client retries at least every 144 s, so a failed handshake counts for a little longer. */
const retryMs = 3 * 60_000;
/** Further certificates are not tracked, which bounds the memory. */
const trackedMax = 10_000;

export class ClientCertificates {
  readonly #options: ClientCertificateOptions;
  /** By fingerprint. */
  readonly #used = new Map<string, Used>();
  #distrustedMs = -Infinity;

  constructor(options: ClientCertificateOptions) {
    this.#options = options;
  }

  admitted(socket: Socket, certificate: X509Certificate): void {
    const { clock, issuer } = this.#options;
    const used = this.#used.get(certificate.fingerprint256) ?? this.#track(certificate);
    if (used === undefined) return;
    used.remote = formatRemoteAddress(socket);
    used.usedMs = clock.monotonicMs();
    used.connections++;
    socket.once("close", () => {
      used.usedMs = clock.monotonicMs();
      if (--used.connections === 0) used.isCutOff = issuer?.isCaReplaced(certificate) === true;
    });
  }

  /** A rejected certificate still counts as used. Unknown certificates are ignored: anyone can send one. */
  rejected({ fingerprint256 }: X509Certificate): void {
    const used = this.#used.get(fingerprint256);
    if (used !== undefined) used.usedMs = this.#options.clock.monotonicMs();
  }

  /** Records that a client was locked out by the expiry of its certificate. A trusted CA must have signed the certificate. */
  expired(certificate: X509Certificate, remote: string): void {
    const used = this.#used.get(certificate.fingerprint256) ?? this.#track(certificate);
    const nowMs = this.#options.clock.monotonicMs();
    if (used !== undefined) Object.assign(used, { remote, usedMs: nowMs, expiredUseMs: nowMs });
  }

  /** Records that a client has rejected the member's certificate. It sends none of its own, so it cannot be identified. */
  distrusted(): void {
    if (this.#options.issuer?.wasRotated() === true) this.#distrustedMs = this.#options.clock.monotonicMs();
  }

  /** Returns the most urgent certificate by the value of the label `source`. Logs the holder, because labels must not name it. */
  mostUrgent(): Readonly<Record<"issued" | "connection", Lifetime | undefined>> {
    const { clock, logger, issuer, isRevoked } = this.#options;
    const nowMs = clock.wallMs();
    const hasUser = ({ user }: { readonly user: string }): boolean => issuer?.isDeleted(user) !== true;
    const issued = withoutReplaced(issuer?.issued() ?? []).filter(hasUser);
    const tracked = this.#current().filter(hasUser);
    // A certificate counts as replaced once its user has one that expires later, unless a client is connected or retries with it.
    const lastExpiry = new Map<string, number>();
    for (const { user, untilMs } of [...issued, ...tracked])
      lastExpiry.set(user, Math.max(untilMs, lastExpiry.get(user) ?? 0));
    const inUse = tracked.filter(
      ({ user, untilMs, connections, expiredUseMs }) =>
        connections > 0 || clock.monotonicMs() - expiredUseMs < retryMs || untilMs === lastExpiry.get(user),
    );
    const connection = sortByUrgency(inUse, nowMs).find(({ certificate }) => !isRevoked(certificate));
    if (connection !== undefined && !connection.isLogged && assessExpiry(connection, nowMs) !== undefined) {
      connection.isLogged = true;
      logger.warn("a client certificate expires soon", {
        "certificate-name": connection.user,
        serial: connection.certificate.serialNumber.toLowerCase(),
        "remote-addr": connection.remote,
        "valid-to": new Date(connection.untilMs).toISOString(),
      });
    }
    return { issued: sortByUrgency(issued, nowMs).find(({ untilMs }) => untilMs > nowMs), connection };
  }

  /**
   * Counts the certificates that a CA rotation has disconnected, and whose users have not connected with another one since. Clients that
   * still have the old CA file count as one more.
   */
  countCutOff(): number {
    const tracked = this.#current();
    const lastUse = new Map<string, number>();
    const working = tracked.filter(({ isCutOff, expiredUseMs }) => !isCutOff && expiredUseMs === -Infinity);
    for (const { user, connections, usedMs } of working)
      lastUse.set(user, Math.max(connections > 0 ? Infinity : usedMs, lastUse.get(user) ?? 0));
    const cutOff = tracked.filter(({ isCutOff, user, usedMs }) => isCutOff && (lastUse.get(user) ?? 0) <= usedMs);
    return cutOff.length + (this.#options.clock.monotonicMs() - this.#distrustedMs < retryMs ? 1 : 0);
  }

  #track(certificate: X509Certificate): Used | undefined {
    if (this.#used.size >= trackedMax && this.#current().length >= trackedMax) return undefined;
    const state = { remote: "", connections: 0, usedMs: 0, expiredUseMs: -Infinity, isCutOff: false, isLogged: false };
    const used = { ...getLifetime(certificate), certificate, user: getCommonName(certificate) ?? "", ...state };
    this.#used.set(certificate.fingerprint256, used);
    return used;
  }

  /** Drops the certificates that are no longer used, and returns the others. */
  #current(): readonly Used[] {
    const oldestMs = this.#options.clock.monotonicMs() - retainedMs;
    for (const [fingerprint, { connections, usedMs }] of this.#used)
      if (connections === 0 && usedMs < oldestMs) this.#used.delete(fingerprint);
    return [...this.#used.values()];
  }
}
