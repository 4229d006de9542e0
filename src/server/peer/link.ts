/** All that goes to one other member: messages in two lanes, questions, and one snapshot at a time. */
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { Code } from "../../../proto/status.js";
import type { MemberId, Message } from "../raft/types.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener } from "../replica/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { TlsDialer } from "../tls/dialer.js";
import {
  askOnce,
  openConnection,
  type PeerEndpoint,
  PeerUrlError,
  parsePeerUrl,
  peerUnreachable,
} from "./connection.js";
import { type Gate, helloHeaders, type Refusal } from "./handshake.js";
import { SnapshotSendError, sendSnapshotFile } from "./snapshot.js";
import { Lane, type LaneEvents } from "./stream.js";
import type { PeerObserver } from "./types.js";

/** What all links of a member have in common. */
export interface LinkContext {
  readonly gate: Gate;
  /** Where this member can be called. */
  readonly ownUrls: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly electionMs: number;
  readonly dialer: TlsDialer;
  readonly observer: PeerObserver | undefined;
  /** Undefined until a listener is attached. */
  readonly listener: () => PeerListener | undefined;
  /** Called with messages that have surely not left this member. */
  readonly unsent: (messages: readonly Message[]) => void;
}

/** Appends and proposals, which may be large, go in "bulk"; all that must never wait behind them goes in "urgent". */
type LaneName = "urgent" | "bulk";

/** Heartbeats, votes, reads and answers are small: a queue that is full of them belongs to a peer that takes nothing. */
const urgentLimits = { messagesMax: 4_096, bytesMax: 1024 * 1024 };
/** Bounded by bytes above all: thousands of small proposals may be forwarded at a time. */
const bulkLimits = { messagesMax: 65_536, bytesMax: 16 * 1024 * 1024 };
/** A slow line must not be cut because a ping waits behind a full queue: at 1 MiB/s, 16 MiB pass in this time. */
const bulkUnansweredMs = 20_000;
const connectTimeoutMs = 1_000;
/** A member that stands still for no longer has not been away, as in etcd, whose connections to peers break after this time. */
const standstillMs = 5_000;
/** Drops are reported at most so many times in an election timeout: about once a heartbeat. */
const reportsPerElection = 10;

export class Link {
  readonly id: MemberId;
  private urls: readonly string[];
  private readonly context: LinkContext;
  private endpoints: readonly PeerEndpoint[];
  private readonly urgent: Lane;
  private readonly bulk: Lane;
  /** The lanes that have a stream, and since when. */
  private readonly upSinceMs = new Map<LaneName, number>();
  /** When the other member was heard: receipts of this member's pings, and frames of its own. */
  private readonly heard: Readonly<Record<"receipts" | "frames", Pulse>>;
  /** Receipts alone, with more patience. A lane that this side has cut for its silence does not end it. */
  private readonly active = new Pulse(standstillMs);
  private readonly end = new AbortController();
  private sending: Promise<void> | undefined;
  private lastReportMs = -Infinity;
  private lastFailure: string | undefined;

  constructor(address: PeerAddress, context: LinkContext) {
    this.id = address.id;
    this.urls = address.peerUrls;
    this.context = context;
    this.endpoints = address.peerUrls.flatMap((url) => this.endpointOf(url));
    this.heard = { receipts: new Pulse(context.electionMs), frames: new Pulse(context.electionMs) };
    this.urgent = this.openLane("urgent");
    this.bulk = this.openLane("bulk");
  }

  get peerUrls(): readonly string[] {
    return this.urls;
  }

  /**
   * The member has moved. Open streams are kept until they break: they lead to the right member, which has said who it
   * is.
   */
  moveTo(peerUrls: readonly string[]): void {
    this.urls = peerUrls;
    this.endpoints = peerUrls.flatMap((url) => this.endpointOf(url));
    this.dialNow();
  }

  push(message: Message): "queued" | "dropped" {
    const lane = message.kind === "append" || message.kind === "proposeForward" ? this.bulk : this.urgent;
    const outcome = lane.push(message);
    if (outcome === "dropped") this.reportDrop();
    return outcome;
  }

  flush(): void {
    this.urgent.flush();
    this.bulk.flush();
  }

  ping(nowMs: number): void {
    this.urgent.ping(nowMs);
    this.bulk.ping(nowMs);
  }

  /** This process stood still, so that unanswered pings prove nothing. */
  restartPingTimers(nowMs: number): void {
    this.urgent.restartPingTimer(nowMs);
    this.bulk.restartPingTimer(nowMs);
  }

  /** A frame of the other member has arrived. */
  frameArrived(nowMs: number): void {
    this.heard.frames.beat(nowMs);
  }

  /** The other member has called this one, so it is there: lanes that are down dial now. */
  dialNow(): void {
    this.urgent.dialNow();
    this.bulk.dialNow();
  }

  /** Whether both lanes have a stream. */
  get isUp(): boolean {
    return this.upSinceMs.size === 2;
  }

  connectedSinceMs(nowMs: number): number | undefined {
    if (!this.isUp) return undefined;
    const receiptsMs = this.heard.receipts.sinceMs(nowMs);
    const framesMs = this.heard.frames.sinceMs(nowMs);
    if (receiptsMs === undefined || framesMs === undefined) return undefined;
    return Math.max(receiptsMs, framesMs, ...this.upSinceMs.values());
  }

  activeSinceMs(nowMs: number): number | undefined {
    return this.active.sinceMs(nowMs);
  }

  ask(question: Question, timeoutMs: number): Promise<Answer> {
    const { connection } = this.urgent;
    if (connection === undefined) return Promise.reject(peerUnreachable());
    return askOnce(question, { connection, headers: this.headers(), clock: this.context.clock, timeoutMs });
  }

  async sendSnapshot(snapshot: OutgoingSnapshot): Promise<void> {
    if (this.sending !== undefined) throw new SnapshotSendError("another snapshot is on its way to this member");
    this.sending = this.transfer(snapshot);
    try {
      await this.sending;
    } catch (error) {
      this.context.observer?.sendFailed(this.id);
      throw error;
    } finally {
      this.sending = undefined;
    }
  }

  async close(): Promise<void> {
    this.end.abort();
    // The abort fails the transfer, and the caller of `sendSnapshot` gets that error.
    const snapshot = this.sending?.catch(() => undefined);
    await Promise.all([this.urgent.close(), this.bulk.close(), snapshot]);
  }

  /** Over a connection of its own, so that messages do not wait behind it. */
  private async transfer(snapshot: OutgoingSnapshot): Promise<void> {
    const endpoint = this.bulk.endpoint ?? this.urgent.endpoint;
    if (endpoint === undefined) throw new SnapshotSendError("the member cannot be reached");
    await sendSnapshotFile(snapshot, {
      connection: openConnection(endpoint, this.context.dialer),
      headers: this.headers(),
      signal: this.end.signal,
      clock: this.context.clock,
      openTimeoutMs: connectTimeoutMs * 5,
      onSent: (bytes) => this.context.observer?.sent(this.id, bytes),
    });
  }

  /** None for an invalid URL, which is logged: a mistake in another member's URLs must not stop this one. */
  private endpointOf(url: string): readonly PeerEndpoint[] {
    try {
      return [parsePeerUrl(url)];
    } catch (error) {
      if (!(error instanceof PeerUrlError)) throw error;
      this.logFailure(error.message);
    }
    return [];
  }

  private headers() {
    const { gate, ownUrls } = this.context;
    const { clusterId, memberId: from, origin } = gate;
    return helloHeaders({ clusterId, from, to: this.id, peerUrls: ownUrls(), origin });
  }

  private openLane(name: LaneName): Lane {
    const { clock, random, dialer, electionMs } = this.context;
    return new Lane({
      to: this.id,
      endpoints: () => this.endpoints,
      headers: () => this.headers(),
      dialer,
      limits: name === "urgent" ? urgentLimits : bulkLimits,
      unansweredMsMax: name === "urgent" ? electionMs * 2 : Math.max(bulkUnansweredMs, electionMs * 2),
      connectTimeoutMs,
      clock,
      random,
      events: this.laneEvents(name),
    });
  }

  private laneEvents(name: LaneName): LaneEvents {
    const { clock, logger, observer } = this.context;
    const isUrgent = name === "urgent";
    return {
      up: () => {
        this.upSinceMs.set(name, clock.monotonicMs());
        if (!isUrgent) return;
        this.lastFailure = undefined;
        logger.info("the link to a member stands", { member: this.id, urls: this.peerUrls });
        observer?.linked(this.id, "up");
      },
      down: ({ code, message: reason }, unsent) => {
        this.upSinceMs.delete(name);
        this.reportDrop();
        this.context.unsent(unsent);
        if (!isUrgent) return;
        this.heard.receipts.stop();
        if (code !== Code.CANCELLED) this.active.stop();
        // A member that does not answer in this lane does not answer in the other either, which would wait longer.
        this.bulk.cut(reason);
        if (!this.end.signal.aborted) logger.warn("the link to a member broke", { member: this.id, reason });
        observer?.linked(this.id, "down");
      },
      failed: (reason) => {
        if (isUrgent) this.logFailure(reason);
      },
      refused: () => {
        if (!isUrgent) return;
        this.active.stop();
        this.context.listener()?.refused(this.id);
      },
      turnedAway: (refusal) => {
        if (isUrgent) this.turnedAway(refusal);
      },
      sent: (bytes) => observer?.sent(this.id, bytes),
      receipt: (roundTripMs) => {
        if (!isUrgent) return;
        const nowMs = clock.monotonicMs();
        this.heard.receipts.beat(nowMs);
        this.active.beat(nowMs);
        observer?.roundTrip(this.id, roundTripMs / 1000);
      },
    };
  }

  private turnedAway(refusal: Refusal): void {
    this.logFailure(refusal.reason);
    if (refusal.kind === "removed") this.context.listener()?.removed();
  }

  /** Logs each reason once, and not at every attempt. */
  private logFailure(reason: string): void {
    if (reason === this.lastFailure) return;
    this.lastFailure = reason;
    this.context.logger.warn("no link to a member", { member: this.id, urls: this.peerUrls, reason });
  }

  /** The listener hears of it in a microtask, because it may be the one that is sending. */
  private reportDrop(): void {
    const { clock, electionMs, listener, observer } = this.context;
    observer?.sendFailed(this.id);
    const nowMs = clock.monotonicMs();
    if (this.end.signal.aborted || nowMs - this.lastReportMs < electionMs / reportsPerElection) return;
    this.lastReportMs = nowMs;
    queueMicrotask(() => {
      if (!this.end.signal.aborted) listener()?.unreachable(this.id);
    });
  }
}

/** Tells since when something has been heard without a break. */
export class Pulse {
  private readonly windowMs: number;
  private firstMs = 0;
  private lastMs: number | undefined;

  /** More than `windowMs` without a beat is a break. */
  constructor(windowMs: number) {
    this.windowMs = windowMs;
  }

  beat(nowMs: number): void {
    if (this.sinceMs(nowMs) === undefined) this.firstMs = nowMs;
    this.lastMs = nowMs;
  }

  stop(): void {
    this.lastMs = undefined;
  }

  /** The first beat after the last break; undefined during one. */
  sinceMs(nowMs: number): number | undefined {
    return this.lastMs !== undefined && nowMs - this.lastMs <= this.windowMs ? this.firstMs : undefined;
  }
}
