/** Options and interfaces of the peer transport. The replica uses the transport through the `Peers` interface in replica/types.ts. */

import type { X509Certificate } from "node:crypto";
import type { Clock, Random } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Admit } from "../../serving/listen/multiplexed-port.js";
import type { Admission } from "../../serving/tls/acceptor.js";
import type { TlsDialer } from "../../serving/tls/dialer.js";
import type { MemberId } from "../raft/types.js";
import type { PeerListener, Peers } from "../replica/types.js";
import type { AddressProblem, MoveStore } from "./address-book.js";

/** TLS settings for accepting and dialing peer connections. */
export interface PeerTls {
  /** Required to listen on https and unixs URLs. */
  readonly admission: Admission | undefined;
  readonly dialer: TlsDialer;
  /** Returns the only member id that a certificate's holder may use. If undefined, ids are not bound to certificates. */
  readonly provenId?: (certificate: X509Certificate) => MemberId;
}

/** Receives peer traffic events for metrics. Called on the hot path, so every method must return quickly. */
export interface PeerObserver {
  sent(to: MemberId, bytes: number): void;
  received(from: MemberId, bytes: number): void;
  /** Messages or a snapshot to this peer were dropped. */
  sendFailed(to: MemberId): void;
  /** Reports the round-trip time of a ping. */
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
  /** This member's peer URLs in the membership. They are sent with every call, since the peer may not know about this member yet. */
  readonly ownUrls: () => readonly string[];
  /** The peer URLs in this member's flags, if any. Peers dial them if the member has moved. */
  readonly configuredUrls?: readonly string[] | undefined;
  /** The other members' peer URLs in this member's flags. They are tried while a peer is disconnected. */
  readonly seedUrls?: readonly string[];
  /** Keeps the addresses of peers that have moved across a restart. */
  readonly moves?: MoveStore;
  /** Called once if a peer reports that another process is running as this member. */
  readonly onDuplicate?: (reason: string) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Election timeout, in ms. A link counts as disconnected after one election timeout without traffic, and is closed after two. */
  readonly electionMs: number;
  /** Whether `id` was removed from the cluster, according to the local state. */
  readonly isRemoved: (id: MemberId) => boolean;
  /** The origin of this member's data (origin.ts). Callers with a different origin are refused. */
  readonly origin?: string | undefined;
  /** Returns when the cluster was created, if known. Callers with a different time are refused. */
  readonly createdMs?: () => number | undefined;
  /** Members that `--force-new-cluster` removed. They count as removed and are never dialed, even if the local state still lists them. */
  readonly forgotten?: ReadonlySet<MemberId>;
  /** Returns true if `id` is known not to be a member of this cluster. Consulted only for a caller that sends no origin. */
  readonly isNonMember?: (id: MemberId) => boolean;
  /** Receives incoming peer traffic. It can also be set later with `PeerNetwork.attach`. */
  readonly listener?: PeerListener;
  /** If undefined, this member cannot listen on TLS URLs, and it verifies peer certificates against Node's built-in root CAs. */
  readonly tls?: PeerTls;
  /** Enforces the connection limit. By default, all connections are accepted. */
  readonly admit?: Admit;
  readonly observer?: PeerObserver;
  /** Maximum size of an incoming frame (a batch of Raft messages). The largest log entry must fit in it. Default: 64 MiB. */
  readonly frameBytesMax?: number;
}

export interface PeerNetwork extends Peers {
  /** The listen URLs, with port 0 replaced by the port that the OS assigned. */
  readonly urls: readonly string[];
  /** Sets the listener. While there is no listener, all calls are refused. */
  attach(listener: PeerListener): void;
  addressProblems(): readonly AddressProblem[];
  /** Whether a peer that this member reaches has no connection back, for example because its DNS cache has an old address. */
  awaitsCaller(): boolean;
  /** Closes all links and stops listening. */
  close(): Promise<void>;
}
