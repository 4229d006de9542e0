/** Schedules a leader's audits, holds the last result, and requests a snapshot if objects cannot be read. */
import { type Audit, auditTimeline } from "./audit.js";
import type { OpenChain } from "./open-chain.js";
import type { ShipperOptions } from "./types.js";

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
    const { clock } = this.#options;
    const { schedule, readBack } = this.#chain;
    const [number, startedMs, newest] = [++this.counts.started, clock.monotonicMs(), schedule.newest];
    let audit: Audit;
    try {
      // A new leader can need minutes to read the newest chain. The losses that a listing shows must not wait for that.
      if (this.result === undefined) await this.#audit(false, signal);
      audit = await this.#audit(true, signal);
    } finally {
      this.counts.finished = number;
    }
    // A snapshot has finished meanwhile, so the next audit is due at once.
    if (schedule.newest !== newest) return;
    const nowMs = clock.monotonicMs();
    const tookMs = nowMs - startedMs;
    this.dueAtMs = nowMs + Math.max(auditPause.msMin, audit.objects * auditPause.msPerObject);
    if (tookMs > auditWaitMs && audit.objects > reuse.objectsMin) this.reusedUntilMs = nowMs + tookMs * reuse.factor;
    // Only a manifest passes a loss on to the next leader, which could otherwise need days to read that object.
    const isUnrecorded = [...readBack.unreadable].some(
      (name) => audit.loss?.includes(name) && !readBack.recorded.has(name),
    );
    if (audit.newestDamage === undefined && !isUnrecorded) this.#nextRepairMs = 0;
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
