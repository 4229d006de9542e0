/**
 * The steps that all commands share which read a backup: parse the point, open the store, choose a timeline, show progress and convert
 * errors. This module loads the store's client, so commands import it dynamically. The flags are in command-line/backup-flags.ts.
 */
import { setMaxListeners } from "node:events";
import { tmpdir } from "node:os";
import { readIdentities } from "../../backup/age-keys.js";
import { BackupRefused, DamagedObject, describeTime, type RestorePoint } from "../../backup/format/errors.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import type { Target } from "../../backup/format/plan.js";
import { openStore } from "../../backup/store/open.js";
import { type ObjectStore, StoreError } from "../../backup/store/types.js";
import { errorMessage } from "../../base/error-values.js";
import { parseList } from "../../base/go/pflag.js";
import { reraiseSignal, signalSource, terminationSignals } from "../../base/signals.js";
import type { BackupProgress, BackupRequest, ReachedPoint } from "../../server/offline/index.js";
import { identityVariable } from "../command-line/flags.js";
import { parseTime } from "../command-line/parse-time.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { type OfflineTools, withOfflineTools } from "../snapshot/offline-tools.js";
import { byteMeter, ProgressLine, ProgressMeter } from "../terminal/progress-line.js";
import { writeError } from "../terminal/streams.js";
import { chooseTimeline, printable, suggestTimelines } from "./backup-timelines.js";

/** Returns the point that `--at` and `--rev` name. `given` holds the flags on the command line. Throws Failure (exit code 128). */
export function parseTarget(
  { at, rev }: { readonly at: string; readonly rev: bigint },
  given?: ReadonlyMap<string, unknown>,
): Target {
  if (at !== "" && rev !== 0n) throw badArguments("`--at` and `--rev` cannot be set at the same time, choose one");
  if (rev < 0n || rev > Number.MAX_SAFE_INTEGER) throw badArguments(`invalid revision ${rev} for --rev`);
  if (rev !== 0n) return { kind: "revision", revision: Number(rev) };
  // An unset shell variable must not select the latest state.
  if (at === "" && given?.has("at") === true) throw badArguments("--at is empty: give a time, or omit the flag");
  if (at === "") return { kind: "latest" };
  const { time, isWholeSecond } = parseTime(at, new Date());
  return { kind: "time", fromMs: time.getTime(), toMs: time.getTime() + (isWholeSecond ? 999 : 0) };
}

/** Opens the store for `work`, and converts the errors of a backup to a Failure. An unreachable store gets exit code 2. */
export async function withBackupStore<T>(url: string, work: (store: ObjectStore) => Promise<T>): Promise<T> {
  let hasWarned = false;
  const onRetry = ({ message }: StoreError): void => {
    if (!hasWarned) void writeError(`Warning: ${printable(message)}; retrying`);
    hasWarned = true;
  };
  const store = await openStore(url, { env: process.env, onRetry, onStaleCredentials }).catch((error: unknown) => {
    throw error instanceof StoreError ? toFailure(error) : badArguments(errorMessage(error));
  });
  try {
    return await work(store);
  } catch (error) {
    throw toFailure(error);
  } finally {
    store.close();
  }
}

function onStaleCredentials(problem: string | undefined): void {
  if (problem !== undefined) void writeError(`Warning: ${printable(problem)}`);
}

function toFailure(error: unknown): unknown {
  if (error instanceof StoreError) return new Failure(ExitCode.BadConnection, printable(error.message));
  const isRefusal = error instanceof BackupRefused || error instanceof DamagedObject;
  return isRefusal ? new Failure(ExitCode.Error, printable(error.message)) : error;
}

/** Reads the files of `--identity`, or else those of the environment variable. Rejects with Failure (exit code 3). */
export async function loadIdentities(paths: readonly string[]): Promise<readonly string[]> {
  try {
    const files = paths.length > 0 ? paths : parseList(process.env[identityVariable] ?? "");
    return files.length === 0 ? [] : await readIdentities(files);
  } catch (error) {
    throw new Failure(ExitCode.InvalidInput, errorMessage(error));
  }
}

type Controls = Pick<BackupRequest, "signal" | "onProgress">;

/** Runs `work` with a progress line. Ctrl-C aborts the signal, and ends the command once `work` has cleaned up. */
export async function withBackupProgress<T>(
  work: (tools: OfflineTools, controls: Controls) => Promise<T>,
  operation = "write",
): Promise<T> {
  const controller = new AbortController();
  const { signal } = controller;
  setMaxListeners(0, signal);
  const abort = (name: NodeJS.Signals): void => controller.abort(name);
  const progress = new ProgressText();
  const controls: Controls = { signal, onProgress: (current) => progress.set(current) };
  for (const name of terminationSignals) signalSource().on(name, abort);
  try {
    await withOfflineTools((tools) => tools.pruneCopies(tmpdir()), "delete");
    const run = (): Promise<T> => withOfflineTools((tools) => work(tools, controls), operation);
    return await ProgressLine.during(() => progress.text(), run, "ends-itself");
  } finally {
    for (const name of terminationSignals) signalSource().off(name, abort);
    if (signal.aborted) reraiseSignal(signal);
  }
}

const stepTexts: Readonly<Record<BackupProgress["step"], string>> = {
  list: "listing the backup",
  copy: "reading the snapshot",
  download: "downloading the snapshot",
  check: "checking the snapshot",
  replay: "replaying log entries",
  checksums: "checking the other objects",
  finish: "writing the result",
};

class ProgressText {
  #progress: BackupProgress = { step: "list" };
  #meter = byteMeter();

  set(progress: BackupProgress): void {
    if (progress.step !== this.#progress.step)
      this.#meter = progress.step === "replay" ? new ProgressMeter(String) : byteMeter();
    this.#progress = progress;
  }

  text(): string {
    const progress = this.#progress;
    return stepTexts[progress.step] + ("done" in progress ? `: ${this.#meter.text(progress)}` : "");
  }
}

/** Throws Failure (exit code 1) if the state may not be the requested one. */
export function checkCertain({ doubts }: Pick<ReachedPoint, "doubts">, advice: string): void {
  if (doubts.length > 0) throw new Failure(ExitCode.Error, `${printable(doubts.join("; "))}. ${advice}`);
}

export async function printWarnings({ warnings }: Pick<ReachedPoint, "warnings">): Promise<void> {
  for (const warning of warnings) await writeError(`Warning: ${printable(warning)}`);
}

/** A point of a backup, as given on the command line. */
export interface BackupSource extends Pick<BackupRequest, "revivesCredentials"> {
  readonly url: string;
  /** The values of `--identity` and `--timeline`. */
  readonly identity: readonly string[];
  readonly timeline: string;
  readonly target: Target;
  /** The command's flag for a revision, if it is not `--rev`. */
  readonly revisionFlag?: string;
}

/** Opens the store, reads the identities and chooses the timeline, with a prompt if necessary. */
export async function withBackupSource<T>(
  { url, identity, timeline: prefix, target, revisionFlag = "--rev", revivesCredentials }: BackupSource,
  work: (request: Omit<BackupRequest, keyof Controls>) => Promise<T>,
): Promise<T> {
  return await withBackupStore(url, async (store) => {
    const identities = await loadIdentities(identity);
    const timeline = await chooseTimeline(store, prefix);
    try {
      return await work({ store, identities, target, timeline, revivesCredentials });
    } catch (error) {
      if (!(error instanceof BackupRefused)) throw error;
      const advice = await suggestTimelines(store, timeline, target);
      // The point's time is refused if a lost object may have more writes with that time. An agent's revisions can repeat.
      const select = ({ revision, timeMs }: RestorePoint): string =>
        isAgentTimeline(timeline) ? `--at ${describeTime(timeMs)}` : `${revisionFlag} ${revision}`;
      const flag = error.lastPoint === undefined ? "" : ` (${select(error.lastPoint)})`;
      throw new BackupRefused(`${error.message}${flag}${advice === undefined ? "" : `; ${advice}`}`);
    }
  });
}
