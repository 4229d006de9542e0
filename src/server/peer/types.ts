/** What the members' transport is built from, and what it offers beside `Peers`, the interface that the replica uses. */

import type { Admit } from "../listen/port.js";
import type { MemberId } from "../raft/types.js";
import type { PeerListener, Peers } from "../replica/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { Admission } from "../tls/acceptor.js";
import type { TlsDialer } from "../tls/dialer.js";

/** Which members are let in over TLS, and how others are called with it. */
export interface PeerTls {
  /** Needed to listen on https and unixs. */
  readonly admission: Admission | undefined;
  readonly dialer: TlsDialer;
}

/** Counts what passes, for metrics. It is called on the hot path, so it must return at once. */
export interface PeerObserver {
  sent(to: MemberId, bytes: number): void;
  received(from: MemberId, bytes: number): void;
  /** Messages or a snapshot to this peer were dropped. */
  sendFailed(to: MemberId): void;
  /** The time from a ping to its receipt. */
  roundTrip(to: MemberId, seconds: number): void;
  /** The link to this peer has come up, or has broken. */
  linked(to: MemberId, state: "up" | "down"): void;
}

export interface PeerOptions {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
  /** `http`, `https`, `unix` and `unixs`. Port 0 lets the system choose. */
  readonly listenUrls: readonly string[];
  /** Other processes may listen on the same TCP ports. */
  readonly reusePort?: boolean;
  /**
   * Where the others can call this member. Every call says it, since the called member may not have heard of this one
   * yet.
   */
  readonly ownUrls: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Election timeout. A link that is silent for so long does not count as connected; after twice the time it is cut. */
  readonly electionMs: number;
  /** Whether this member has been removed from the cluster, as far as is known here. */
  readonly isRemoved: (id: MemberId) => boolean;
  /** The history that this member's data belongs to (raft-log/origin.ts). Callers with another origin are refused. */
  readonly origin?: string | undefined;
  /** Members that `--force-new-cluster` removed. They count as removed and are never dialled, whatever the state says. */
  readonly forgotten?: ReadonlySet<MemberId>;
  /** Whether a caller that sends no origin is certainly not a member of this cluster. */
  readonly isStranger?: (id: MemberId) => boolean;
  /** May be given later (`PeerNetwork.attach`). */
  readonly listener?: PeerListener;
  /** Undefined: nothing is served with TLS, and other members' certificates are checked against Node's own list of roots. */
  readonly tls?: PeerTls;
  /** Which connections there is room for; by default for all. */
  readonly admit?: Admit;
  readonly observer?: PeerObserver;
  /** Longest frame that is accepted; the largest entry has to fit. 64 MiB by default. */
  readonly frameBytesMax?: number;
}

export interface PeerNetwork extends Peers {
  /** The listen URLs, with the ports that the system chose where 0 was asked for. */
  readonly urls: readonly string[];
  /** Sets the listener. Without one, messages are dropped, and snapshots and questions are refused. */
  attach(listener: PeerListener): void;
  /** Cuts all links and stops listening. */
  close(): Promise<void>;
}
