/**
 * `snapshot agent`: takes snapshots on a schedule, retries while servers are unreachable, and removes old snapshots after a new one is
 * verified.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { statfs } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { lacksPassword } from "../../admin/connection/endpoints.js";
import { deadlineCause, errorText } from "../../admin/error-text.js";
import { OperationError } from "../../admin/operation-error.js";
import { toError } from "../../base/error-values.js";
import { humanSize } from "../../base/format-numbers.js";
import { freeBytesIn } from "../../base/free-space.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { isSystemError, systemErrorMessage } from "../../base/system-errors.js";
import { after } from "../../base/timers.js";
import { badArguments, ExitCode, Failure, quietFailure } from "../failure.js";
import type { EventFields, SnapshotSummary } from "../output/results.js";
import { Session, type SessionConfig } from "../session/session.js";
import { writeOut } from "../terminal/streams.js";
import { withOfflineTools } from "./offline-tools.js";
import { type Source, saveSnapshot, selectSource, snapshotFailure, staleSource } from "./save-snapshot.js";
import { type Retention, SnapshotDirectory, selectExpired } from "./snapshot-retention.js";

/** The options of `snapshot agent`. */
interface AgentPlan {
  readonly directory: string;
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
  const agent = new SnapshotAgent({
    directory: await openDirectory(plan.directory),
    intervalMs: plan.intervalMs,
    retention: plan.retention,
    afterSave: plan.afterSave,
    connect: () => Session.open(facts),
    report: (level, message, details) =>
      writeOut(facts.printer.print({ kind: "event", level, message, time: new Date(), facts: details })),
  });
  const signal = abortOnInterrupt();
  if (plan.span === "until interrupted") return agent.run(signal);
  await agent.once(signal).catch((error: unknown) => {
    if (signal.aborted) reraiseSignal(signal);
    throw quietFailure(ExitCode.Interrupted, error instanceof Error ? error.message : "");
  });
}

async function openDirectory(directory: string): Promise<SnapshotDirectory> {
  try {
    return await SnapshotDirectory.open(directory);
  } catch (error) {
    throw new Failure(ExitCode.Error, `cannot write to ${directory}: ${systemErrorMessage(error)}`, { cause: error });
  }
}

interface AgentOptions {
  readonly directory: SnapshotDirectory;
  readonly intervalMs: number;
  readonly retention: Retention;
  readonly afterSave: AfterSave | undefined;
  /** Opens a session, which the agent closes. Each snapshot uses a new session, so that renewed certificates are picked up. */
  readonly connect: () => Promise<Session>;
  readonly report: (level: "info" | "warn", message: string, facts: EventFields) => Promise<void>;
}

/** Initial retry delay. The delay doubles after each failure, up to `retryMsMax` or the snapshot interval, whichever is shorter. */
const retryMsMin = 10_000;
const retryMsMax = 5 * 60 * 1000;
/** Maximum time to sleep before checking the clock again. A single long sleep would miss a clock adjustment or a system suspend. */
const sleepMsMax = 60_000;

class SnapshotAgent {
  readonly #options: AgentOptions;
  /** Snapshots for which the after-save command has not succeeded yet, oldest first. */
  #waiting: string[] = [];

  constructor(options: AgentOptions) {
    this.#options = options;
  }

  /** Takes one snapshot immediately. On failure, reports the error and then throws it. */
  async once(signal: AbortSignal): Promise<void> {
    const failure = (await this.#attempt(signal)) ?? (await this.#follow(signal));
    if (failure === undefined) return;
    const isSaved = this.#waiting.length > 0;
    if (!signal.aborted && !isSaved)
      await this.#options.report("warn", "snapshot failed", { error: failureReason(failure) });
    throw failure;
  }

  /**
   * Takes snapshots until the signal aborts. After a restart, the first snapshot is due one interval after the newest existing snapshot.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { intervalMs, report } = this.#options;
    let dueMs = await this.#firstDue();
    if (dueMs > Date.now()) await report("info", "waiting", { next: new Date(dueMs).toISOString() });
    for (let failures = 0; await sleepUntil(dueMs, signal); ) {
      const startedMs = Date.now();
      const failure = await this.#attempt(signal);
      if (signal.aborted) return;
      if (failure === undefined) {
        [failures, dueMs] = [0, startedMs + intervalMs];
        await this.#followUntil(dueMs, signal);
        continue;
      }
      const retryMs = Math.min(retryMsMin * 2 ** failures, retryMsMax, intervalMs);
      [failures, dueMs] = [failures + 1, Date.now() + retryMs];
      const facts = { error: failureReason(failure), next: new Date(dueMs).toISOString() };
      await report("warn", "snapshot failed", facts);
    }
  }

  /** Retries the after-save command until it has succeeded for all snapshots or the next snapshot is due. */
  async #followUntil(dueMs: number, signal: AbortSignal): Promise<void> {
    for (let failures = 0; (await this.#follow(signal)) !== undefined; failures++) {
      const nextMs = Date.now() + Math.min(retryMsMin * 2 ** failures, retryMsMax);
      if (nextMs >= dueMs || !(await sleepUntil(nextMs, signal))) return;
    }
  }

  /** Runs the after-save command for each pending snapshot that still exists. Reports and returns the first error. */
  async #follow(signal: AbortSignal): Promise<Error | undefined> {
    const { afterSave, directory, report } = this.#options;
    if (afterSave === undefined) return undefined;
    for (let [path] = this.#waiting; path !== undefined && !signal.aborted; [path] = this.#waiting) {
      const file = basename(path);
      try {
        if ((await directory.snapshots()).some(({ name }) => name === file)) {
          const tookMs = await runAfterSave(path, afterSave, signal);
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

  async #firstDue(): Promise<number> {
    const { directory, intervalMs } = this.#options;
    const [newest] = await directory.snapshots();
    const nowMs = Date.now();
    // If the clock was set back, the newest snapshot's timestamp is in the future. Count the interval from now in that case.
    return newest === undefined ? nowMs : Math.min(newest.takenMs, nowMs) + intervalMs;
  }

  /** Takes one snapshot and removes old ones. Returns the error, if any. */
  async #attempt(signal: AbortSignal): Promise<Error | undefined> {
    const { directory, connect, report } = this.#options;
    try {
      await directory.removePartialFiles(Date.now());
      await using session = await connect();
      const path = directory.pathAt(Date.now());
      const { file, endpoint, revision, keys, sizeBytes, tookMs } = await takeSnapshot(session, path, signal);
      const seconds = Math.round(tookMs) / 1000;
      await report("info", "snapshot saved", { file, endpoint, revision, keys, bytes: sizeBytes, seconds });
      if (this.#options.afterSave !== undefined) this.#waiting.push(path);
      await this.#tidy();
      return undefined;
    } catch (error) {
      // Possible causes are unreachable servers, a full disk or a failed verification. Old snapshots are kept, and the caller reports the
      // error.
      return toError(error);
    }
  }

  async #tidy(): Promise<void> {
    const { directory, retention, report } = this.#options;
    await directory.sync();
    for (const old of selectExpired(await directory.snapshots(), retention, Date.now())) {
      await directory.remove(old);
      await report("info", "snapshot removed", { file: old.name, reason: old.reason });
    }
  }
}

/** Sleeps until `timeMs` and returns true, or returns false if the signal aborts. */
async function sleepUntil(timeMs: number, signal: AbortSignal): Promise<boolean> {
  while (!signal.aborted) {
    const leftMs = timeMs - Date.now();
    if (leftMs <= 0) return true;
    // The delay rejects only when the signal aborts, which ends the loop.
    await delay(Math.min(leftMs, sleepMsMax), undefined, { signal }).catch(() => undefined);
  }
  return false;
}

/** Returns an error's message or, for a timeout, its underlying cause. */
function failureReason(error: unknown): string {
  const cause = error instanceof OperationError ? error.cause : error;
  return deadlineCause(cause) ?? errorText(error);
}

/** A snapshot that was saved. */
interface SavedSnapshot extends SnapshotSummary {
  readonly file: string;
  readonly endpoint: string;
  readonly tookMs: number;
}

/** Idle timeout of the snapshot stream. The timeout is long because a member copies its whole state before sending the first byte. */
const idleMsMax = 10 * 60 * 1000;
/** Disk space to leave free for other programs. */
const reservedBytes = 64 * 1024 * 1024;

/** Saves and verifies a snapshot. The file gets its final name only if it is valid. Throws Failure. */
async function takeSnapshot(session: Session, path: string, signal: AbortSignal): Promise<SavedSnapshot> {
  const startedMs = performance.now();
  const { endpoint, status } = await selectSource(session, signal);
  await assertCurrent(session, { endpoint, status }, signal);
  await assertDiskSpace(path, status);
  const idle = new IdleTimeout(signal);
  let facts: SnapshotSummary | undefined;
  try {
    await saveSnapshot(session, {
      path,
      call: session.at(endpoint, { timeoutMs: Number.POSITIVE_INFINITY, signal: idle.signal }),
      onProgress: () => idle.renew(),
      examine: async (part) => {
        idle.stop();
        facts = await withOfflineTools((tools) => tools.verifySnapshot(part, signal));
      },
    });
  } finally {
    idle.stop();
  }
  if (facts === undefined) throw snapshotFailure("the snapshot was not verified");
  return { ...facts, file: basename(path), endpoint, tookMs: performance.now() - startedMs };
}

/**
 * Throws Failure if the member's data may be stale. Stale snapshots would look recent, so retention would remove good snapshots in their
 * favour and `snapshot verify --max-age` would still pass.
 */
async function assertCurrent(session: Session, { endpoint, status }: Source, signal: AbortSignal): Promise<void> {
  const remedy = "use 'litectl snapshot save' to take a snapshot anyway";
  if (status.leader === 0n) throw snapshotFailure(`${staleSource(endpoint)}; ${remedy}`);
  // Skip the check on a learner, because a learner serves no linearizable reads.
  if (status.isLearner) return;
  try {
    await session.raw.cluster.memberList(
      { linearizable: true },
      session.at(endpoint, { ...session.deadline(), signal }),
    );
  } catch (error) {
    signal.throwIfAborted();
    const problem = `a linearizable read at ${endpoint} failed (${failureReason(error)}), so its data may lack the latest writes`;
    throw snapshotFailure(`${problem}; ${remedy}`);
  }
}

/** Throws Failure if the disk may lack space for the snapshot, which is never larger than the database. */
async function assertDiskSpace(path: string, { dbSize }: StatusResponse): Promise<void> {
  const free = BigInt(freeBytesIn(await statfs(dirname(path))));
  const needed = dbSize + BigInt(reservedBytes);
  if (free >= needed) return;
  throw snapshotFailure(
    `not enough disk space: the snapshot may need ${humanSize(dbSize)}, and ${humanSize(free)} is free`,
  );
}

/** An idle timeout for the snapshot stream. `signal` aborts when the agent stops or the stream is idle for too long. */
class IdleTimeout {
  readonly signal: AbortSignal;
  readonly #idle = new AbortController();
  readonly #timer: NodeJS.Timeout;

  constructor(ending: AbortSignal) {
    this.signal = AbortSignal.any([ending, this.#idle.signal]);
    this.#timer = setTimeout(
      () => this.#idle.abort(snapshotFailure("the server stopped sending snapshot data")),
      idleMsMax,
    );
  }

  renew(): void {
    this.#timer.refresh();
  }

  stop(): void {
    clearTimeout(this.#timer);
  }
}

/** The command to run for each new snapshot, such as an upload. It is killed on timeout or when the agent stops. */
export interface AfterSave {
  /** A shell command, which gets the file as $1. */
  readonly command: string;
  readonly timeoutMs: number;
}

/** Grace period between SIGTERM and SIGKILL. */
const graceMs = 5_000;

/**
 * Runs the after-save command and returns its duration in ms. Rejects with Failure (exit code 5) if the command fails or times out. The
 * command's output goes to stderr, so that it does not mix with the events on stdout.
 */
async function runAfterSave(file: string, plan: AfterSave, signal: AbortSignal): Promise<number> {
  const startedMs = performance.now();
  const child = spawn("/bin/sh", ["-c", plan.command, "sh", file], {
    stdio: ["ignore", 2, 2],
    detached: true, // start a process group, so that the command's children can be killed too
  });
  let isTimedOut = false;
  const end = (name: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, name);
    } catch (error) {
      if (!isSystemError(error) || error.code !== "ESRCH") throw error; // ESRCH: the whole group has exited
    }
  };
  const stop = (): void => {
    end("SIGTERM");
    kill ??= setTimeout(() => end("SIGKILL"), graceMs);
  };
  let kill: NodeJS.Timeout | undefined;
  const timer = after(plan.timeoutMs, () => {
    isTimedOut = true;
    stop();
  });
  signal.addEventListener("abort", stop, { once: true });
  try {
    const [code, endedBy] = (await once(child, "close")) as [number | null, NodeJS.Signals | null];
    if (isTimedOut) throw snapshotFailure(`the after-save command timed out after ${plan.timeoutMs / 1000} s`);
    if (code !== 0)
      throw snapshotFailure(`the after-save command failed with ${code === null ? endedBy : `exit code ${code}`}`);
    return performance.now() - startedMs;
  } catch (error) {
    throw error instanceof Error && "syscall" in error
      ? snapshotFailure(`failed to start the shell: ${systemErrorMessage(error)}`, error)
      : error;
  } finally {
    timer.cancel();
    clearTimeout(kill);
    if (kill !== undefined) end("SIGKILL"); // the shell's children may have outlived it
    signal.removeEventListener("abort", stop);
  }
}
