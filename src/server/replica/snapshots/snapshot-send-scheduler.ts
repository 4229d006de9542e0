/**
 * Schedules and retries snapshot transfers to peers that need entries that the leader has already compacted. Also "pins" the Raft log: it
 * prevents compaction of the entries that those peers need after the snapshot. The snapshot data itself is chunked and sent by
 * peer/snapshot-chunk-transfer.ts.
 */

import { pause } from "../../../base/async/cancellation.js";
import { backoffMs } from "../../../base/async/timers.js";
import { errorMessage } from "../../../base/error-values.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { Scrubber } from "../../maintenance/scrubber.js";
import type { RaftCore } from "../../raft/core.js";
import type { MemberId, RaftEvent } from "../../raft/types.js";
import { describesDamage } from "../../state/file/inspect-state-file.js";
import type { Peers } from "../types.js";
import { SnapshotCancelled, type SnapshotSource } from "./snapshot-source.js";

/** Maximum time for which the log stays pinned after a transfer, in ms. The pin is released earlier if the receiver catches up. */
const pinnedAfterMs = 30_000;
/** The backoff doubles with each consecutive failure, up to this multiple of `retryMs`. */
const backoffFactorMax = 8;

interface SnapshotSenderOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "role" | "term" | "appliedIndex" | "peer">;
  readonly source: Pick<SnapshotSource, "open">;
  readonly scrubber: Pick<Scrubber, "scrubNow">;
  readonly peers: Pick<Peers, "sendSnapshot">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Delay after the first failure before the Raft core may request another snapshot, in ms. */
  readonly retryMs: number;
  readonly step: (event: RaftEvent) => void;
}

/** Prevents compaction of the entries after `index`, which a peer needs. */
interface Pin {
  readonly index: number;
  /** The time at which the transfer finished. Undefined during the transfer. */
  readonly sentMs?: number;
}

export class SnapshotSender {
  private readonly options: SnapshotSenderOptions;
  private readonly inFlight = new Set<MemberId>();
  private readonly pins = new Map<MemberId, Pin>();
  private readonly failures = new Map<MemberId, number>();

  constructor(options: SnapshotSenderOptions) {
    this.options = options;
  }

  /** Sends each of these peers a snapshot, and reports the result to the core. */
  send(peers: readonly MemberId[]): void {
    for (const peer of peers) {
      if (this.inFlight.has(peer)) continue;
      this.inFlight.add(peer);
      void this.serve(peer);
    }
  }

  /** Returns the lowest pinned index, or undefined if nothing is pinned. The entries after that index must be retained. */
  pinned(): number | undefined {
    return this.pins.size === 0 ? undefined : Math.min(...[...this.pins.values()].map(({ index }) => index));
  }

  /** Releases the pins that are no longer needed. */
  tick(nowMs: number): void {
    const { core } = this.options;
    for (const [peer, { sentMs }] of this.pins) {
      if (sentMs === undefined) continue;
      const isBehind = (core.peer(peer)?.match ?? Infinity) < core.appliedIndex;
      if (!isBehind || nowMs - sentMs >= pinnedAfterMs) this.pins.delete(peer);
    }
  }

  private async serve(peer: MemberId): Promise<void> {
    const { clock, logger, retryMs, scrubber, step } = this.options;
    let ok = true;
    try {
      const index = await this.deliver(peer);
      this.pins.set(peer, { index, sentMs: clock.monotonicMs() });
      this.failures.delete(peer);
      logger.info("sent a snapshot", { "remote-peer-id": peer, "snapshot-index": index });
    } catch (error) {
      // The peer may be down, out of space or already caught up. The core requests another snapshot if one is still needed.
      ok = false;
      this.pins.delete(peer);
      const failures = error instanceof SnapshotCancelled ? Infinity : (this.failures.get(peer) ?? 0);
      this.failures.set(peer, failures + 1);
      logger.warn("failed to send a snapshot", { "remote-peer-id": peer, error });
      // If the damage is in this member's state, every snapshot has it. The scrubber then stops this member, and another leader takes over.
      if (describesDamage(errorMessage(error))) scrubber.scrubNow();
      await pause(clock, backoffMs({ baseMs: retryMs, maxMs: backoffFactorMax * retryMs }, failures));
    }
    this.inFlight.delete(peer);
    step({ kind: "snapshotSent", peer, ok });
  }

  /** Sends a snapshot and resolves to its last index. */
  private async deliver(peer: MemberId): Promise<number> {
    const { core, memberId, peers, source } = this.options;
    this.pins.set(peer, { index: core.appliedIndex });
    const content = await source.open({}, "peer");
    try {
      const { index, term, sizeBytes } = content;
      if (core.role !== "leader") throw new Error("this member is no longer the leader");
      this.pins.set(peer, { index });
      await peers.sendSnapshot(peer, { from: memberId, senderTerm: core.term, index, term, sizeBytes, content });
      return index;
    } finally {
      content.close();
    }
  }
}
