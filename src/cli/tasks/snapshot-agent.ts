/**
 * `snapshot agent`: takes snapshots on schedule, tries again while servers are away, and removes old snapshots once there is a good new
 * one.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { statfs } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { freeBytesIn } from "../../base/free-space.js";
import { humanSize } from "../../base/shown-numbers.js";
import { dieOf, interruption } from "../../base/signals.js";
import { isSystemError, systemText } from "../../base/system-errors.js";
import { after } from "../../base/timers.js";
import { lacksPassword } from "../../explore/connection/endpoints.js";
import { deadlineCause, errorText } from "../../explore/error-text.js";
import { badArguments, ExitCode, Failure, quietFailure } from "../../explore/failure.js";
import type { EventFacts, SnapshotFacts } from "../output/results.js";
import { Session, type SessionFacts } from "../session/session.js";
import { writeOut } from "../terminal/streams.js";
import { offline } from "./offline-files.js";
import { firstToAnswer, interrupted, type Source, saveSnapshot, staleSource } from "./save-snapshot.js";
import { outdated, type Retention, SnapshotDirectory } from "./snapshot-retention.js";

/** What the flags of `snapshot agent` ask for. */
interface AgentPlan {
  readonly directory: string;
  readonly intervalMs: number;
  readonly retention: Retention;
  readonly span: "one snapshot" | "until interrupted";
  /** Runs for each new snapshot; undefined for nothing. */
  readonly afterSave: AfterSave | undefined;
}

/** Resolves after a signal, or when the one snapshot is saved. Throws Failure. */
export async function startAgent(facts: SessionFacts, plan: AgentPlan): Promise<void> {
  if (lacksPassword(facts.values) && facts.context?.passwordCommand === undefined) {
    throw badArguments(
      "snapshot agent does not prompt for a password: use --user, --password, ETCDCTL_PASSWORD or a context with --password-command",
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
  const signal = interruption();
  if (plan.span === "until interrupted") return agent.run(signal);
  await agent.once(signal).catch((error: unknown) => {
    if (signal.aborted) dieOf(signal);
    throw quietFailure(ExitCode.Interrupted, error instanceof Error ? error.message : "");
  });
}

async function openDirectory(directory: string): Promise<SnapshotDirectory> {
  try {
    return await SnapshotDirectory.open(directory);
  } catch (error) {
    throw new Failure(ExitCode.Error, `cannot write into ${directory}: ${systemText(error)}`, { cause: error });
  }
}

interface AgentOptions {
  readonly directory: SnapshotDirectory;
  readonly intervalMs: number;
  readonly retention: Retention;
  readonly afterSave: AfterSave | undefined;
  /** Opens a new session for each snapshot, as certificates may have been renewed. The agent closes it. */
  readonly connect: () => Promise<Session>;
  readonly report: (level: "info" | "warn", message: string, facts: EventFacts) => Promise<void>;
}

/** The wait after a failure. It doubles each time, up to `retryMsMax` or the interval. */
const retryMsMin = 10_000;
const retryMsMax = 5 * 60 * 1000;
/** The longest time between two looks at the clock: it may be set, and the machine may sleep. */
const lookMsMax = 60_000;

class SnapshotAgent {
  readonly #options: AgentOptions;
  /** Snapshots for which the command is still to succeed, oldest first. */
  #waiting: string[] = [];

  constructor(options: AgentOptions) {
    this.#options = options;
  }

  /** Takes one snapshot at once. A failure is reported, and then thrown. */
  async once(signal: AbortSignal): Promise<void> {
    const failure = (await this.#attempt(signal)) ?? (await this.#follow(signal));
    if (failure === undefined) return;
    const isSaved = this.#waiting.length > 0;
    if (!signal.aborted && !isSaved)
      await this.#options.report("warn", "snapshot failed", { error: reasonOf(failure) });
    throw failure;
  }

  /** Takes snapshots until the signal aborts. The interval also holds across restarts of the agent. */
  async run(signal: AbortSignal): Promise<void> {
    const { intervalMs, report } = this.#options;
    let dueMs = await this.#firstDue();
    if (dueMs > Date.now()) await report("info", "waiting", { next: new Date(dueMs).toISOString() });
    for (let failures = 0; await passes(dueMs, signal); ) {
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
      const facts = { error: reasonOf(failure), next: new Date(dueMs).toISOString() };
      await report("warn", "snapshot failed", facts);
    }
  }

  /** Tries the command again and again, until it has succeeded for all snapshots, or the next one is due. */
  async #followUntil(dueMs: number, signal: AbortSignal): Promise<void> {
    for (let failures = 0; (await this.#follow(signal)) !== undefined; failures++) {
      const nextMs = Date.now() + Math.min(retryMsMin * 2 ** failures, retryMsMax);
      if (nextMs >= dueMs || !(await passes(nextMs, signal))) return;
    }
  }

  /** Runs the command for what has been saved. Returns why it failed, after that was reported. A snapshot that is gone is passed over. */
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
        if (!signal.aborted) await report("warn", "after-save failed", { file, error: reasonOf(error) });
        return error instanceof Error ? error : new Error(String(error));
      }
    }
    return undefined;
  }

  async #firstDue(): Promise<number> {
    const { directory, intervalMs } = this.#options;
    const [newest] = await directory.snapshots();
    const nowMs = Date.now();
    // A snapshot from the future was taken before the clock was set back.
    return newest === undefined ? nowMs : Math.min(newest.takenMs, nowMs) + intervalMs;
  }

  /** Returns what went wrong, if anything did. */
  async #attempt(signal: AbortSignal): Promise<Error | undefined> {
    const { directory, connect, report } = this.#options;
    try {
      await directory.removeStrayParts(Date.now());
      await using session = await connect();
      const path = directory.pathAt(Date.now());
      const { file, endpoint, revision, keys, sizeBytes, tookMs } = await takeSnapshot(session, path, signal);
      const seconds = Math.round(tookMs) / 1000;
      await report("info", "snapshot saved", { file, endpoint, revision, keys, bytes: sizeBytes, seconds });
      if (this.#options.afterSave !== undefined) this.#waiting.push(path);
      await this.#tidy();
      return undefined;
    } catch (error) {
      // Servers are away, the disk is full, or the snapshot fails verification. The caller reports it; nothing was pruned for it.
      return error instanceof Error ? error : new Error(String(error));
    }
  }

  async #tidy(): Promise<void> {
    const { directory, retention, report } = this.#options;
    await directory.sync();
    for (const old of outdated(await directory.snapshots(), retention, Date.now())) {
      await directory.remove(old);
      await report("info", "snapshot removed", { file: old.name, reason: old.reason });
    }
  }
}

/** Resolves at that time, or with false when the signal aborts. */
async function passes(timeMs: number, signal: AbortSignal): Promise<boolean> {
  while (!signal.aborted) {
    const leftMs = timeMs - Date.now();
    if (leftMs <= 0) return true;
    // The delay rejects only when the signal aborts, which ends the loop.
    await delay(Math.min(leftMs, lookMsMax), undefined, { signal }).catch(() => undefined);
  }
  return false;
}

/** For a deadline, the reason why there was no answer. */
function reasonOf(error: unknown): string {
  const cause = error instanceof Failure ? error.cause : error;
  return deadlineCause(cause) ?? errorText(error);
}

/** A snapshot that was saved. */
interface Taken extends SnapshotFacts {
  readonly file: string;
  readonly endpoint: string;
  readonly tookMs: number;
}

/** A stream that brings nothing for this time is given up. It is long because a member copies its whole state before the first byte. */
const idleMsMax = 10 * 60 * 1000;
/** Left free for other programs that write to the disk. */
const reservedBytes = 64 * 1024 * 1024;

/** Saves and verifies a snapshot; the file has its name only if it is good. Throws Failure. */
async function takeSnapshot(session: Session, path: string, signal: AbortSignal): Promise<Taken> {
  const startedMs = performance.now();
  const { endpoint, status } = await firstToAnswer(session, signal);
  await assertCurrent(session, { endpoint, status }, signal);
  await assertRoom(path, status);
  const idle = new IdleLimit(signal);
  let facts: SnapshotFacts | undefined;
  try {
    await saveSnapshot(session, {
      path,
      call: session.at(endpoint, { timeoutMs: Number.POSITIVE_INFINITY, signal: idle.signal }),
      onProgress: () => idle.renew(),
      examine: async (part) => {
        idle.stop();
        facts = await offline((face) => face.verifySnapshot(part, signal));
      },
    });
  } finally {
    idle.stop();
  }
  if (facts === undefined) throw interrupted("the snapshot was not verified");
  return { ...facts, file: basename(path), endpoint, tookMs: performance.now() - startedMs };
}

/** Stale snapshots would replace the current ones, and `snapshot verify --max-age` would not notice. Throws Failure. */
async function assertCurrent(session: Session, { endpoint, status }: Source, signal: AbortSignal): Promise<void> {
  const remedy = "'litectl snapshot save' saves it anyway";
  if (status.leader === 0n) throw interrupted(`${staleSource(endpoint)}; ${remedy}`);
  // A learner serves no linearizable reads.
  if (status.isLearner) return;
  try {
    await session.raw.cluster.memberList(
      { linearizable: true },
      session.at(endpoint, { ...session.deadline(), signal }),
    );
  } catch (error) {
    signal.throwIfAborted();
    const problem = `a linearizable read at ${endpoint} failed (${reasonOf(error)}), so its data may lack the latest writes`;
    throw interrupted(`${problem}; ${remedy}`);
  }
}

/** A snapshot is never larger than the database. Throws Failure. */
async function assertRoom(path: string, { dbSize }: StatusResponse): Promise<void> {
  const free = BigInt(freeBytesIn(await statfs(dirname(path))));
  const needed = dbSize + BigInt(reservedBytes);
  if (free >= needed) return;
  throw interrupted(`no room: the snapshot may take ${humanSize(dbSize)}, and ${humanSize(free)} are free`);
}

/** Aborts when the agent ends, or when nothing has arrived for too long. */
class IdleLimit {
  readonly signal: AbortSignal;
  readonly #idle = new AbortController();
  readonly #timer: NodeJS.Timeout;

  constructor(ending: AbortSignal) {
    this.signal = AbortSignal.any([ending, this.#idle.signal]);
    this.#timer = setTimeout(() => this.#idle.abort(interrupted("the server sends nothing any more")), idleMsMax);
  }

  renew(): void {
    this.#timer.refresh();
  }

  stop(): void {
    clearTimeout(this.#timer);
  }
}

/** The command that runs for each new snapshot, such as an upload. It has a time to end, and ends with the agent. */
export interface AfterSave {
  /** For the shell, which gets the file as $1. */
  readonly command: string;
  readonly timeoutMs: number;
}

/** Between the wish that a command may end and its end. */
const graceMs = 5_000;

/**
 * Resolves with how long it took. Rejects with Failure (5) if it fails, or has not ended in time. What it prints goes to stderr, so that
 * the events on stdout stay whole.
 */
async function runAfterSave(file: string, plan: AfterSave, signal: AbortSignal): Promise<number> {
  const startedMs = performance.now();
  const child = spawn("/bin/sh", ["-c", plan.command, "sh", file], {
    stdio: ["ignore", 2, 2],
    detached: true, // a group of its own, so that all that it has started ends with it
  });
  let isLate = false;
  const end = (name: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, name);
    } catch (error) {
      if (!isSystemError(error) || error.code !== "ESRCH") throw error; // all of them have ended
    }
  };
  const stop = (): void => {
    end("SIGTERM");
    kill ??= setTimeout(() => end("SIGKILL"), graceMs);
  };
  let kill: NodeJS.Timeout | undefined;
  const timer = after(plan.timeoutMs, () => {
    isLate = true;
    stop();
  });
  signal.addEventListener("abort", stop, { once: true });
  try {
    const [code, endedBy] = (await once(child, "close")) as [number | null, NodeJS.Signals | null];
    if (isLate) throw interrupted(`the command has not ended within ${plan.timeoutMs / 1000} s`);
    if (code !== 0) throw interrupted(`the command has ended with ${code === null ? endedBy : `exit code ${code}`}`);
    return performance.now() - startedMs;
  } catch (error) {
    throw error instanceof Error && "syscall" in error ? interrupted(`no shell: ${systemText(error)}`, error) : error;
  } finally {
    timer.cancel();
    clearTimeout(kill);
    if (kill !== undefined) end("SIGKILL"); // the shell may have gone before what it has started
    signal.removeEventListener("abort", stop);
  }
}
