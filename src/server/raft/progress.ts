/** The leader's replication progress and flow control for one peer. */
import { invariant } from "../../base/invariant.js";
import type { RaftLimits } from "./types.js";

/**
 * The replication states of a peer:
 * - `probe`: the leader does not know where the peer's log matches its own, so it sends one append at a time.
 * - `replicate`: appends are pipelined, so `next` runs ahead of the acks.
 * - `snapshot`: the entries that the peer needs are compacted. No appends are sent until the peer acknowledges an entry that is still in
 *   the leader's log.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

/** The in-flight appends to one peer: a ring buffer of last indexes and sizes, bounded by count and by bytes. */
class InflightWindow {
  readonly #lastIndexes: Float64Array;
  readonly #sizes: Float64Array;
  readonly #bytesMax: number;
  #start = 0;
  #count = 0;
  #bytes = 0;

  constructor(limits: RaftLimits) {
    this.#lastIndexes = new Float64Array(limits.inflightMessagesMax);
    this.#sizes = new Float64Array(limits.inflightMessagesMax);
    this.#bytesMax = limits.inflightBytesMax;
  }

  get full(): boolean {
    return this.#count === this.#lastIndexes.length || this.#bytes >= this.#bytesMax;
  }

  get count(): number {
    return this.#count;
  }

  add(lastIndex: number, bytes: number): void {
    const newest = this.#lastIndexes[this.#slot(this.#count - 1)];
    invariant(!this.full, "an append must not be sent while the in-flight window is full", {
      lastIndex,
      count: this.#count,
    });
    invariant(this.#count === 0 || lastIndex > (newest ?? 0), "in-flight indexes must increase", { lastIndex, newest });
    const slot = this.#slot(this.#count);
    this.#lastIndexes[slot] = lastIndex;
    this.#sizes[slot] = bytes;
    this.#count += 1;
    this.#bytes += bytes;
  }

  freeTo(index: number): void {
    while (this.#count > 0 && (this.#lastIndexes[this.#start] ?? 0) <= index) {
      this.#bytes -= this.#sizes[this.#start] ?? 0;
      this.#start = this.#slot(1);
      this.#count -= 1;
    }
  }

  clear(): void {
    this.#start = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #slot(offset: number): number {
    const size = this.#lastIndexes.length;
    return (this.#start + offset + size) % size;
  }
}

export class Progress {
  state: ProgressState = "probe";
  /** Highest index the peer acknowledged in this term. */
  match = 0;
  /** Index of the next entry to send. */
  next: number;
  /** Whether the peer has responded since the last CheckQuorum. */
  active = false;
  /** In the `probe` state: whether the probe is in flight. */
  probing = false;
  /**
   * Whether the next heartbeat reply may trigger a retransmission. The flag is set once per heartbeat interval, so that the extra
   * heartbeats for ReadIndex do not cause extra retransmissions.
   */
  repairDue = false;
  /** Set when a lagging peer replies to a heartbeat. The leader then sends an append, which reveals any lost entries. */
  nudged = false;
  /** Highest commit index sent to the peer. */
  sentCommit = 0;
  /** Highest heartbeat round (see read-index.ts) that the peer has acknowledged. */
  readRound = 0;
  /** The leader's tick count at the peer's last response. */
  lastResponseTick = 0;
  /** While a member's removal is pending: the first heartbeat round in which this peer was sent a commit index that covers the removal. */
  removalSentRound: number | undefined;
  /** Disk state from the peer's last heartbeat reply. The leader sends only heartbeats to a `paused` peer. */
  disk: "unknown" | "enough" | "low" | "paused" = "unknown";
  /** Whether the peer needed a snapshot and has not returned to `replicate` since. */
  behindLog = false;
  /** Whether the Raft driver was asked to send a snapshot and has not reported the result yet. This flag is independent of `state`. */
  sending = false;
  /** In the `snapshot` state: whether the snapshot was delivered. `#awaitedTicks` counts the ticks spent waiting for its ack. */
  #delivered = false;
  #awaitedTicks = 0;
  readonly window: InflightWindow;

  constructor(next: number, limits: RaftLimits) {
    this.next = next;
    this.window = new InflightWindow(limits);
  }

  /** Whether entries may be sent now. An empty append may be sent even if the window is full. */
  get open(): boolean {
    switch (this.state) {
      case "probe":
        return !this.probing;
      case "replicate":
        return !this.window.full;
      case "snapshot":
        return false;
    }
  }

  /** Handles a heartbeat reply. `lastIndex` is the leader's last index. */
  heartbeatAcked(lastIndex: number): void {
    if (!this.repairDue) return;
    this.repairDue = false;
    this.probing = false;
    this.nudged = this.match < lastIndex;
  }

  /** Records a response from the peer at the leader's tick count `tick`. */
  markActive(tick: number): void {
    this.active = true;
    this.lastResponseTick = tick;
  }

  /** Whether the driver should be asked to send a snapshot. */
  get needsSnapshot(): boolean {
    return this.state === "snapshot" && !this.sending && !this.#delivered;
  }

  /**
   * Handles the result of a snapshot transfer. After a failure, probing resumes when the next heartbeat reply arrives. `firstIndex` is the
   * leader's first index, and the probe never starts before it.
   */
  snapshotSent(outcome: "delivered" | "failed", firstIndex: number): void {
    this.sending = false;
    if (this.state !== "snapshot") return;
    if (outcome === "delivered") {
      this.#delivered = true;
      this.#awaitedTicks = 0;
    } else {
      this.probe(Math.max(this.match + 1, firstIndex));
      this.probing = true;
    }
  }

  /**
   * Probes a peer that has not acknowledged a delivered snapshot within an election timeout. The peer may have lost the snapshot in a
   * crash.
   */
  tick(electionTicks: number): void {
    if (this.state !== "snapshot" || !this.#delivered) return;
    this.#awaitedTicks += 1;
    if (this.#awaitedTicks >= electionTicks) this.probe(this.match + 1);
  }

  sent(lastIndex: number, bytes: number): void {
    this.nudged = false;
    if (this.state === "probe") this.probing = true;
    else if (lastIndex >= this.next) {
      this.window.add(lastIndex, bytes);
      this.next = lastIndex + 1;
    }
  }

  /** Handles an ack through `index`. `firstIndex` is the leader's first index. */
  accepted(index: number, firstIndex: number): void {
    const isStale = index < this.match;
    const hasAdvanced = index > this.match;
    this.match = Math.max(this.match, index);
    this.next = Math.max(this.next, index + 1);
    this.window.freeTo(index);
    if (isStale) return;
    if (this.state === "probe" || (this.state === "snapshot" && this.match >= firstIndex - 1)) {
      this.#enter("replicate", this.match + 1);
    } else if (this.#delivered && hasAdvanced) {
      // The peer has installed the snapshot, but the leader has already compacted the entries that follow it. The probe leads to a new
      // snapshot.
      this.probe(this.match + 1);
    }
  }

  /**
   * Handles the rejection of an append whose previous index was `index`. `retry` is the last index at which the two logs may match. If the
   * leader has compacted the entry after `retry`, the peer needs a snapshot. Stale rejections are ignored.
   */
  rejected(index: number, retry: number, firstIndex: number): void {
    if (this.state === "snapshot" || index <= this.match) return;
    if (this.state === "replicate") {
      this.probe(this.match + 1);
      return;
    }
    if (index !== this.next - 1) return;
    const next = Math.max(Math.min(index, retry + 1), this.match + 1);
    if (next < firstIndex) this.#enter("snapshot", this.match + 1);
    else this.probe(next);
  }

  /** Enters the `probe` state, starting at `next`. */
  probe(next: number): void {
    this.#enter("probe", next);
    this.sentCommit = Math.min(this.sentCommit, this.match);
  }

  #enter(state: ProgressState, next: number): void {
    this.state = state;
    if (state !== "probe") this.behindLog = state === "snapshot";
    this.next = next;
    this.probing = false;
    this.nudged = false;
    this.#delivered = false;
    this.window.clear();
  }
}
