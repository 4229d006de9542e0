/**
 * The outgoing link to one peer. The link carries Raft messages, unary RPCs and one snapshot at a time. Raft messages travel in two lanes.
 * Each lane is a gRPC stream on its own connection (see lane.ts). Both lanes send pings. The peer's reply to a ping is called a receipt.
 */
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { Code } from "../../../proto/status.js";
import type { Clock, Random } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { TlsDialer } from "../../serving/tls/dialer.js";
import type { MemberId, Message } from "../raft/types.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener } from "../replica/types.js";
import type { AddressBook } from "./address-book.js";
import {
  openConnection,
  type PeerEndpoint,
  PeerUrlError,
  parsePeerUrl,
  peerUnreachable,
  sendPeerRequest,
} from "./client-connection.js";
import type { Refusal } from "./handshake.js";
import { Lane, type LaneEvents } from "./lane.js";
import { SnapshotSendError, sendSnapshotFile } from "./snapshot-chunk-transfer.js";
import type { PeerObserver } from "./types.js";

/** Dependencies shared by all links of a member. */
export interface LinkContext {
  /** Returns the handshake headers for a call to a member. */
  readonly headers: (to: MemberId) => Readonly<Record<string, string>>;
  readonly addressBook: Pick<AddressBook, "refusal" | "connected" | "responded" | "disconnected">;
  /** Called when a peer reports that another process is running as this member. */
  readonly onDuplicate: (reason: string) => void;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly electionMs: number;
  readonly dialerFor: (id: MemberId) => TlsDialer;
  readonly observer: PeerObserver | undefined;
  /** Undefined until a listener is attached. */
  readonly listener: () => PeerListener | undefined;
  /** Called with messages that were definitely not sent. */
  readonly unsent: (messages: readonly Message[]) => void;
}

/**
 * Appends and proposals, which can be large, use the "bulk" lane. All other messages use the "urgent" lane, so that they never wait behind
 * large messages.
 */
type LaneName = "urgent" | "bulk";

/**
 * Queue limits of the urgent lane. Its messages (heartbeats, votes, reads and replies) are small, so the queue fills up only if the peer
 * has stopped reading.
 */
const urgentLimits = { messagesMax: 4_096, bytesMax: 1024 * 1024 };
/** Queue limits of the bulk lane. The message limit is high because thousands of small proposals can be forwarded at once. */
const bulkLimits = { messagesMax: 65_536, bytesMax: 16 * 1024 * 1024 };
/**
 * Ping timeout of the bulk lane. A ping can wait behind a full 16 MiB queue. This timeout is long enough to drain that queue at 1 MiB/s.
 */
const bulkPingTimeoutMs = 20_000;
const connectTimeoutMs = 1_000;
/** A peer that is silent for up to this long still counts as active. The value matches the 5 s timeout of etcd's peer connections. */
const activeWindowMs = 5_000;
/** Limits how often dropped messages are reported to the listener: 10 times per election timeout, or about once per heartbeat. */
const reportsPerElection = 10;

export class Link {
  readonly id: MemberId;
  private urls: readonly string[];
  private readonly context: LinkContext;
  private endpoints: readonly PeerEndpoint[];
  private readonly urgent: Lane;
  private readonly bulk: Lane;
  /** The time at which each connected lane came up. */
  private readonly upSinceMs = new Map<LaneName, number>();
  /** Tracks liveness in each direction. `receipts` tracks replies to this member's pings, and `frames` tracks messages sent by the peer. */
  private readonly liveness: Readonly<Record<"receipts" | "frames", LivenessTracker>>;
  /**
   * Tracks whether the peer is active. Unlike `liveness`, this tracker counts only ping receipts and uses `activeWindowMs`. It is not reset
   * when this member closes a lane after a ping timeout.
   */
  private readonly active = new LivenessTracker(activeWindowMs);
  private readonly end = new AbortController();
  private sending: Promise<void> | undefined;
  private lastReportMs = -Infinity;
  private lastFailure: string | undefined;

  constructor(address: PeerAddress, context: LinkContext) {
    this.id = address.id;
    this.urls = address.peerUrls;
    this.context = context;
    this.endpoints = address.peerUrls.flatMap((url) => this.parseEndpoint(url));
    this.liveness = {
      receipts: new LivenessTracker(context.electionMs),
      frames: new LivenessTracker(context.electionMs),
    };
    this.urgent = this.openLane("urgent");
    this.bulk = this.openLane("bulk");
  }

  get peerUrls(): readonly string[] {
    return this.urls;
  }

  /**
   * Updates the peer's URLs. Streams to the old URLs are kept, because the handshake has already verified the member.
   */
  updateUrls(peerUrls: readonly string[]): void {
    this.urls = peerUrls;
    this.endpoints = peerUrls.flatMap((url) => this.parseEndpoint(url));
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

  /**
   * Restarts the ping timeouts. Called after this process resumes from a pause. Receipts may be waiting unread, and must not count as
   * timeouts.
   */
  restartPingTimers(nowMs: number): void {
    this.urgent.restartPingTimer(nowMs);
    this.bulk.restartPingTimer(nowMs);
  }

  /** Records that a frame arrived from the peer. */
  frameArrived(nowMs: number): void {
    this.liveness.frames.beat(nowMs);
  }

  /** Makes disconnected lanes dial without waiting for their backoff. Called when the peer has connected to this member. */
  dialNow(): void {
    this.urgent.dialNow();
    this.bulk.dialNow();
  }

  /** Closes the streams to a process that no longer counts as the peer. */
  disconnectIfRefused(): void {
    this.urgent.disconnectIfRefused();
    this.bulk.disconnectIfRefused();
  }

  /** Whether both lanes have a stream. */
  get isUp(): boolean {
    return this.upSinceMs.size === 2;
  }

  connectedSinceMs(nowMs: number): number | undefined {
    if (!this.isUp) return undefined;
    const receiptsMs = this.liveness.receipts.sinceMs(nowMs);
    const framesMs = this.liveness.frames.sinceMs(nowMs);
    if (receiptsMs === undefined || framesMs === undefined) return undefined;
    return Math.max(receiptsMs, framesMs, ...this.upSinceMs.values());
  }

  activeSinceMs(nowMs: number): number | undefined {
    return this.active.sinceMs(nowMs);
  }

  ask(request: Question, timeoutMs: number): Promise<Answer> {
    const { connection } = this.urgent;
    if (connection === undefined) return Promise.reject(peerUnreachable());
    return sendPeerRequest(request, { connection, headers: this.headers(), clock: this.context.clock, timeoutMs });
  }

  async sendSnapshot(snapshot: OutgoingSnapshot): Promise<void> {
    if (this.sending !== undefined) throw new SnapshotSendError("another snapshot is already being sent to this peer");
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

  /** Sends a snapshot over a dedicated connection, so that it does not delay Raft messages. */
  private async transfer(snapshot: OutgoingSnapshot): Promise<void> {
    const endpoint = this.bulk.endpoint ?? this.urgent.endpoint;
    if (endpoint === undefined) throw new SnapshotSendError("the peer is unreachable");
    await sendSnapshotFile(snapshot, {
      connection: openConnection(endpoint, this.context.dialerFor(this.id)),
      headers: this.headers(),
      signal: this.end.signal,
      clock: this.context.clock,
      openTimeoutMs: connectTimeoutMs * 5,
      onSent: (bytes) => this.context.observer?.sent(this.id, bytes),
    });
  }

  /**
   * Parses one peer URL. If the URL is invalid, logs the error and returns an empty list, so that a peer's bad URL cannot stop this member.
   */
  private parseEndpoint(url: string): readonly PeerEndpoint[] {
    try {
      return [parsePeerUrl(url)];
    } catch (error) {
      if (!(error instanceof PeerUrlError)) throw error;
      this.logFailure(error.message);
    }
    return [];
  }

  private headers() {
    return this.context.headers(this.id);
  }

  private openLane(name: LaneName): Lane {
    const { clock, random, dialerFor, electionMs } = this.context;
    return new Lane({
      to: this.id,
      endpoints: () => this.endpoints,
      headers: () => this.headers(),
      dialer: dialerFor(this.id),
      limits: name === "urgent" ? urgentLimits : bulkLimits,
      pingTimeoutMs: name === "urgent" ? electionMs * 2 : Math.max(bulkPingTimeoutMs, electionMs * 2),
      connectTimeoutMs,
      clock,
      random,
      events: this.laneEvents(name),
    });
  }

  private laneEvents(name: LaneName): LaneEvents {
    const { addressBook, clock, logger, observer } = this.context;
    const isUrgent = name === "urgent";
    return {
      refusal: (process, url) => addressBook.refusal(process, url),
      up: (process, url) => {
        this.upSinceMs.set(name, clock.monotonicMs());
        if (this.upSinceMs.size === 1) addressBook.connected(process, url);
        if (!isUrgent) return;
        this.lastFailure = undefined;
        logger.info("connected to peer", { member: this.id, urls: this.peerUrls });
        observer?.linked(this.id, "up");
      },
      remembered: () => this.context.listener()?.rememberedBy(this.id),
      down: ({ code, message: reason }, unsent) => {
        this.upSinceMs.delete(name);
        if (this.upSinceMs.size === 0) addressBook.disconnected(this.id);
        this.reportDrop();
        this.context.unsent(unsent);
        if (!isUrgent) return;
        this.liveness.receipts.stop();
        if (code !== Code.CANCELLED) this.active.stop();
        // Assume that the bulk lane is down too, and close it now instead of waiting for its longer ping timeout.
        this.bulk.disconnect(reason);
        if (!this.end.signal.aborted) logger.warn("lost connection to peer", { member: this.id, reason });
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
      handshakeRejected: (refusal) => {
        if (isUrgent) this.handshakeRejected(refusal);
      },
      sent: (bytes) => observer?.sent(this.id, bytes),
      receipt: (roundTripMs) => {
        if (!isUrgent) return;
        const nowMs = clock.monotonicMs();
        this.liveness.receipts.beat(nowMs);
        this.active.beat(nowMs);
        addressBook.responded(this.id, nowMs - roundTripMs);
        observer?.roundTrip(this.id, roundTripMs / 1000);
      },
    };
  }

  private handshakeRejected(refusal: Refusal): void {
    this.logFailure(refusal.reason);
    if (refusal.kind === "removed") this.context.listener()?.removed();
    if (refusal.kind === "duplicate") this.context.onDuplicate(refusal.reason.replace(/^refused: /, ""));
  }

  /** Logs a connection failure, unless the previous attempt failed for the same reason. */
  private logFailure(reason: string): void {
    if (reason === this.lastFailure) return;
    this.lastFailure = reason;
    this.context.logger.warn("failed to connect to peer", { member: this.id, urls: this.peerUrls, reason });
  }

  /**
   * Reports dropped messages. The listener is notified in a microtask to avoid reentrancy, because the listener may be in the middle of
   * sending.
   */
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

/** Tracks how long a periodic event, such as a ping receipt, has been recurring without interruption. */
export class LivenessTracker {
  private readonly windowMs: number;
  private firstMs = 0;
  private lastMs: number | undefined;

  /** `beat` records each occurrence of the event. A gap of more than `windowMs` between two beats is an interruption. */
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

  /** Returns the time of the first beat after the last interruption, or undefined during an interruption. */
  sinceMs(nowMs: number): number | undefined {
    return this.lastMs !== undefined && nowMs - this.lastMs <= this.windowMs ? this.firstMs : undefined;
  }
}
