/** Options of the peer transport, and its interface beyond `Peers`, which is the part that the replica uses. */

import type { Admit } from "../listen/port.js";
import type { MemberId } from "../raft/types.js";
import type { PeerListener, Peers } from "../replica/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { Admission } from "../tls/acceptor.js";
import type { TlsDialer } from "../tls/dialer.js";

/** TLS settings for accepting and dialing peer connections. */
export interface PeerTls {
  /** Required to listen on https and unixs URLs. */
  readonly admission: Admission | undefined;
  readonly dialer: TlsDialer;
}

/** Receives peer traffic events for metrics. Called on the hot path, so every method must return quickly. */
export interface PeerObserver {
  sent(to: MemberId, bytes: number): void;
  received(from: MemberId, bytes: number): void;
  /** Messages or a snapshot to this peer were dropped. */
  sendFailed(to: MemberId): void;
  /** The time from a ping to its receipt. */
  roundTrip(to: MemberId, seconds: number): void;
  /** The link to this peer went up or down. */
  linked(to: MemberId, state: "up" | "down"): void;
}

export interface PeerOptions {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
  /** URLs with the scheme `http`, `https`, `unix` or `unixs`. With port 0, the OS assigns a port. */
  readonly listenUrls: readonly string[];
  /** Whether other processes may listen on the same TCP ports. */
  readonly reusePort?: boolean;
  /** This member's advertised peer URLs. They are sent with every call, since the peer may not know about this member yet. */
  readonly ownUrls: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Election timeout. A link counts as disconnected after this long without traffic, and is closed after twice as long. */
  readonly electionMs: number;
  /** Whether `id` was removed from the cluster, according to the local state. */
  readonly isRemoved: (id: MemberId) => boolean;
  /** The origin of this member's data (raft-log/origin.ts). Callers with a different origin are refused. */
  readonly origin?: string | undefined;
  /** Members that `--force-new-cluster` removed. They count as removed and are never dialed, regardless of the state. */
  readonly forgotten?: ReadonlySet<MemberId>;
  /** Whether a caller that sends no origin is known not to be a member of this cluster. */
  readonly isNonMember?: (id: MemberId) => boolean;
  /** Can also be set later with `PeerNetwork.attach`. */
  readonly listener?: PeerListener;
  /** If undefined, no TLS URL is served, and peer certificates are verified against Node's built-in root CAs. */
  readonly tls?: PeerTls;
  /** Enforces the connection limit. By default, all connections are accepted. */
  readonly admit?: Admit;
  readonly observer?: PeerObserver;
  /** Maximum size of an incoming frame. It must fit the largest entry. Default: 64 MiB. */
  readonly frameBytesMax?: number;
}

export interface PeerNetwork extends Peers {
  /** The listen URLs, with port 0 replaced by the port that the OS assigned. */
  readonly urls: readonly string[];
  /** Sets the listener. Without one, messages are dropped, and snapshots and unary RPCs are refused. */
  attach(listener: PeerListener): void;
  /** Closes all links and stops listening. */
  close(): Promise<void>;
}
