/** Schedules a leader's audits, holds the last result, and requests a snapshot if the latest state cannot be read. */
import { StoreError } from "../../backup/store/types.js";
import { type Audit, auditTimeline } from "./audit.js";
import type { OpenChain } from "./open-chain.js";
import { unreadableMax } from "./read-back.js";
import type { ShipperOptions } from "./types.js";
import { listUnreadable, markUnreadable } from "./unreadable-markers.js";

/** Listings are billed, so the pause after an audit grows with the number of objects. */
export const auditPause = { msMin: 300_000, msPerObject: 12 } as const;
/** How long a check waits for an audit. */
export const auditWaitMs = 2000;
/** After a slower audit of more than `objectsMin` objects, checks use its result for `factor` times its duration. */
const reuse = { objectsMin: 1000, factor: 10 } as const;
/** The minimum time between two snapshots that replace unreadable objects, in case the store damages every upload. */
const repairIntervalMs = 600_000;

export class Auditor {
  result: Audit | undefined;
  readonly counts = { started: 0, finished: 0 };
  /** Both times are monotonic. */
  dueAtMs = 0;
  reusedUntilMs = 0;
  readonly #options: ShipperOptions;
  readonly #chain: OpenChain;
  #nextRepairMs = 0;

  constructor(options: ShipperOptions, chain: OpenChain) {
    this.#options = options;
    this.#chain = chain;
  }

  /** Call when a new chain begins. */
  reset(): void {
    this.result = undefined;
    this.dueAtMs = 0;
    this.reusedUntilMs = 0;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock, store, progress } = this.#options;
    const { schedule, readBack, timeline } = this.#chain;
    const access = { store, timeline, signal };
    const [number, startedMs, newest] = [++this.counts.started, clock.monotonicMs(), schedule.newest];
    let audit: Audit;
    try {
      if (this.result === undefined) {
        for (const name of (await listUnreadable(access)).slice(-unreadableMax)) readBack.unreadable.add(name);
        // A new leader can need minutes to read the newest chain. Marked losses, and those that a listing shows, must not wait for that.
        await this.#audit(false, signal);
      }
      audit = await this.#audit(true, signal);
      await markUnreadable(readBack.unreadable, access).catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        progress.report({
          message: `cannot update the markers of unreadable objects: ${error.message}`,
          resolved: true,
        });
      });
    } finally {
      this.counts.finished = number;
    }
    // A snapshot has finished meanwhile, so the next audit is due at once.
    if (schedule.newest !== newest) return;
    const nowMs = clock.monotonicMs();
    const tookMs = nowMs - startedMs;
    this.dueAtMs = nowMs + Math.max(auditPause.msMin, audit.objects * auditPause.msPerObject);
    if (tookMs > auditWaitMs && audit.objects > reuse.objectsMin) this.reusedUntilMs = nowMs + tookMs * reuse.factor;
    if (audit.newestDamage === undefined) this.#nextRepairMs = 0;
    else if (nowMs >= this.#nextRepairMs) {
      this.#nextRepairMs = nowMs + repairIntervalMs;
      schedule.isDue = true;
    }
  }

  async #audit(reads: boolean, signal: AbortSignal): Promise<Audit> {
    const audit = await auditTimeline(this.#options, this.#chain, { reads, signal });
    signal.throwIfAborted();
    for (const field of ["newestDamage", "loss"] as const) {
      const problem = audit[field];
      if (problem !== undefined && problem !== this.result?.[field])
        this.#options.logger.warn("backup problem", { problem });
    }
    this.result = audit;
    return audit;
  }
}
