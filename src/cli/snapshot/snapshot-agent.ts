/**
 * `snapshot agent`: takes snapshots on a schedule, retries while the servers or the object store are unreachable, and removes old snapshots
 * after a new one is stored.
 */

import { lacksPassword } from "../../admin/connection/endpoints.js";
import { backoffMs } from "../../base/async/timers.js";
import { toError } from "../../base/error-values.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { badArguments, ExitCode, quietFailure } from "../failure.js";
import type { EventFields } from "../output/results.js";
import { Session, type SessionConfig } from "../session/session.js";
import { writeOut } from "../terminal/streams.js";
import { type AfterSave, runAfterSave } from "./agent/after-save.js";
import type { Destination, SavedSnapshot } from "./agent/destination.js";
import { DirectoryDestination } from "./agent/directory-destination.js";
import { DueTime } from "./agent/due-time.js";
import type { StorePlan } from "./agent/store-destination.js";
import { failureReason } from "./agent/take-snapshot.js";
import type { Retention } from "./snapshot-retention.js";

/** The options of `snapshot agent`. */
interface AgentPlan {
  /** A directory, or an object store. */
  readonly destination: string | StorePlan;
  readonly intervalMs: number;
  readonly retention: Retention;
  readonly span: "one snapshot" | "until interrupted";
  /** The command to run for each new snapshot, if any. */
  readonly afterSave: AfterSave | undefined;
}

/** Runs the agent until a signal arrives or, with `--once`, until one snapshot is saved. Throws Failure. */
export async function startAgent(facts: SessionConfig, plan: AgentPlan): Promise<void> {
  if (lacksPassword(facts.values) && facts.context?.passwordCommand === undefined) {
    throw badArguments(
      "'snapshot agent' cannot prompt for a password: use --user NAME:PASSWORD, --password, ETCDCTL_PASSWORD " +
        "or a context with --password-command",
    );
  }
  const report: AgentOptions["report"] = (level, message, details) =>
    writeOut(facts.printer.print({ kind: "event", level, message, time: new Date(), facts: details }));
  const destination = await openDestination(plan.destination, () => Session.open(facts), report);
  using _ = { [Symbol.dispose]: () => destination.close?.() };
  const agent = new SnapshotAgent({ ...plan, destination, report });
  const signal = abortOnInterrupt();
  if (plan.span === "until interrupted") return await agent.run(signal);
  await agent.once(signal).catch((error: unknown) => {
    if (signal.aborted) reraiseSignal(signal);
    throw quietFailure(ExitCode.Interrupted, error instanceof Error ? error.message : "");
  });
}

/** Each snapshot uses a new session, so that renewed certificates are picked up. */
async function openDestination(
  plan: string | StorePlan,
  connect: () => Promise<Session>,
  report: AgentOptions["report"],
): Promise<Destination> {
  if (typeof plan === "string") return DirectoryDestination.open(plan, connect);
  const { StoreDestination } = await import("./agent/store-destination.js");
  return StoreDestination.open(plan, connect, (problem) => {
    // If stdout is broken, the report of the current snapshot fails too, and ends the agent.
    if (problem !== undefined) report("warn", "credentials not refreshed", { error: problem }).catch(() => {});
  });
}

interface AgentOptions extends Omit<AgentPlan, "destination"> {
  readonly destination: Destination;
  readonly report: (level: "info" | "warn", message: string, facts: EventFields) => Promise<void>;
}

/** The result of an attempt to take a snapshot and to remove old ones. */
type Attempt =
  /** The snapshot is due again. The error has not been reported. */
  | { readonly kind: "failed"; readonly error: Error }
  /** The cleanup error has been reported. */
  | { readonly kind: "saved"; readonly cleanupError: Error | undefined };

const backoff = { baseMs: 10_000, maxMs: 5 * 60_000 };

class SnapshotAgent {
  readonly #options: AgentOptions;
  /** Snapshots for which the after-save command has not succeeded yet, oldest first. */
  #waiting: SavedSnapshot[] = [];

  constructor(options: AgentOptions) {
    this.#options = options;
  }

  /** Takes one snapshot immediately. On failure, reports the error and then throws it. */
  async once(signal: AbortSignal): Promise<void> {
    const attempt = await this.#attempt(signal);
    if (attempt.kind === "failed") {
      if (!signal.aborted)
        await this.#options.report("warn", "snapshot failed", { error: failureReason(attempt.error) });
      throw attempt.error;
    }
    const failure = (await this.#follow(signal)) ?? attempt.cleanupError;
    if (failure !== undefined) throw failure;
  }

  /**
   * Takes snapshots until the signal aborts. After a restart, the first snapshot is due one interval after the newest existing snapshot.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { intervalMs, report } = this.#options;
    let due = await this.#firstDue(signal);
    if (due.leftMs > 0) await report("info", "waiting", { next: due.toISOString() });
    for (let failures = 0; await due.wait(signal); ) {
      due = new DueTime(intervalMs);
      const attempt = await this.#attempt(signal);
      if (signal.aborted) return;
      if (attempt.kind === "failed") {
        due = await this.#scheduleRetry(attempt.error, failures++);
        continue;
      }
      failures = 0;
      await this.#followUntil(due, signal);
    }
  }

  /** Reports a failure, and returns the time of the next attempt. */
  async #scheduleRetry(error: unknown, earlierFailures: number): Promise<DueTime> {
    const { intervalMs, report } = this.#options;
    const due = new DueTime(Math.min(backoffMs(backoff, earlierFailures), intervalMs));
    await report("warn", "snapshot failed", { error: failureReason(error), next: due.toISOString() });
    return due;
  }

  /** Retries the after-save command until it has succeeded for all snapshots or the next snapshot is due. */
  async #followUntil(due: DueTime, signal: AbortSignal): Promise<void> {
    for (let failures = 0; (await this.#follow(signal)) !== undefined; failures++) {
      const delayMs = backoffMs(backoff, failures);
      if (delayMs >= due.leftMs || !(await new DueTime(delayMs).wait(signal))) return;
    }
  }

  /** Runs the after-save command for each pending snapshot that still exists. Reports and returns the first error. */
  async #follow(signal: AbortSignal): Promise<Error | undefined> {
    const { afterSave, report } = this.#options;
    if (afterSave === undefined) return undefined;
    for (let [saved] = this.#waiting; saved !== undefined && !signal.aborted; [saved] = this.#waiting) {
      const { file, location } = saved;
      try {
        if (await saved.exists(signal)) {
          const tookMs = await runAfterSave(location, afterSave, signal);
          await report("info", "after-save done", { file, seconds: Math.round(tookMs) / 1000 });
        }
        this.#waiting.shift();
      } catch (error) {
        if (!signal.aborted) await report("warn", "after-save failed", { file, error: failureReason(error) });
        return toError(error);
      }
    }
    return undefined;
  }

  /** For an object store, retries until the cluster and the store have responded, or the signal aborts. */
  async #firstDue(signal: AbortSignal): Promise<DueTime> {
    const { destination, intervalMs } = this.#options;
    for (let failures = 0; !signal.aborted; failures++) {
      try {
        const timesMs = await destination.timesMs(signal);
        const nowMs = Date.now();
        // If the clock was set back, some snapshots are in the future. Their age is unknown.
        const newestMs = timesMs.find((timeMs) => timeMs <= nowMs);
        return new DueTime(newestMs === undefined ? 0 : newestMs + intervalMs - nowMs);
      } catch (error) {
        if (destination.kind === "directory") throw error;
        if (!signal.aborted) await (await this.#scheduleRetry(error, failures)).wait(signal);
      }
    }
    return new DueTime(0);
  }

  /** Takes one snapshot and removes old ones. */
  async #attempt(signal: AbortSignal): Promise<Attempt> {
    const { destination, report } = this.#options;
    try {
      const saved = await destination.save(signal);
      const { file, endpoint, revision, keys, sizeBytes, tookMs, details } = saved;
      const seconds = Math.round(tookMs) / 1000;
      await report("info", "snapshot saved", { file, endpoint, revision, keys, bytes: sizeBytes, seconds, ...details });
      for (const { message, fields } of saved.warnings) await report("warn", message, fields);
      if (this.#options.afterSave !== undefined) this.#waiting.push(saved);
      return { kind: "saved", cleanupError: await this.#cleanUp(saved, signal) };
    } catch (error) {
      // Possible causes are unreachable servers, a full disk, a failed verification or a failed upload. Old snapshots are kept.
      return { kind: "failed", error: toError(error) };
    }
  }

  /** Removes old snapshots. Reports and returns an error, or throws it if the snapshot must be taken again. */
  async #cleanUp(saved: SavedSnapshot, signal: AbortSignal): Promise<Error | undefined> {
    const { destination, retention, report } = this.#options;
    try {
      for await (const event of saved.removeExpired(retention, signal))
        if ("message" in event) await report("warn", event.message, event.fields);
        else await report("info", "snapshot removed", { file: event.name, reason: event.reason });
      return undefined;
    } catch (error) {
      // In a directory, the new snapshot is durable only after the cleanup has begun. A bucket may refuse all deletions, and retrying would
      // then add a snapshot every few minutes.
      if (destination.kind === "directory" || signal.aborted) throw error;
      await report("warn", "cleanup failed", { error: failureReason(error) });
      return toError(error);
    }
  }
}
