/** Opens a member's state file and builds the `State` object, which combines the state machine, the reader and file maintenance. */

import { join } from "node:path";
import type { Entry } from "../../raft/types.js";
import type { InitialState, LogStore } from "../../raft-log/types.js";
import type { Throttle } from "../../sqlite/copy-rows.js";
import { createDirectory, nextStateFile, removeDatabase } from "../../sqlite/data-directory-files.js";
import { isDiskFull, noSpaceForCopy, StorageRefused } from "../../sqlite/storage-errors.js";
import { Alarms } from "../alarms.js";
import { Auth } from "../auth/auth-store.js";
import { repair } from "../checks/derived-figures.js";
import { StateHash } from "../checks/hash.js";
import { checkSmallState, SelfCheck, type StateCheckStep } from "../checks/self-check.js";
import { Counters } from "../counters.js";
import { privateRecentMemory } from "../index/memory.js";
import { compactStep } from "../kv/compaction-step.js";
import type { Responder } from "../kv/response-budget.js";
import { previousReader } from "../kv/watch-history.js";
import { LocalReader } from "../reader.js";
import { CommandMachine } from "../state-machine.js";
import { TimestampRecorder } from "../time/timestamp-recorder.js";
import type {
  Applied,
  CheckpointPart,
  CopyPace,
  HeldReadPoint,
  Member,
  Repairs,
  State,
  StateCopy,
  StateProbe,
} from "../types.js";
import { StateStore, type StateStoreOptions } from "./state-file-connection.js";

export interface StateOptions extends Omit<StateStoreOptions, "mode"> {
  readonly clusterId: bigint;
  /**
   * The initial state, used if the file is missing or empty. The rest of the state is then rebuilt by replaying the log, so set this option
   * only if the log has never been compacted. See {@link stateBootstrapFromLog}.
   */
  readonly bootstrap?: StateBootstrap | undefined;
  /** The rolling state hash is stored once per this many applied entries. Defaults to 1024, and must be the same on all members. */
  readonly markIntervalEntries?: number | undefined;
  /** Whether `apply` may leave its transaction open. The owner must then call {@link State.commit} regularly. */
  readonly groupCommit?: boolean | undefined;
  /**
   * Whose commands get a response with key-value pairs. Use "none" for a replay. By default all commands do, without a size limit. The
   * option has no effect on the state.
   */
  readonly responder?: Responder | "none" | undefined;
}

/**
 * The state before any entry is applied. An initial member starts with applied index 1, term 1 and the list of initial members. A joining
 * member starts with an empty state.
 */
export type StateBootstrap =
  | { readonly kind: "initial"; readonly members: readonly Member[] }
  | { readonly kind: "join" };

/** Returns the initial state for rebuilding the state file, or undefined if the log does not reach back to this member's first entry. */
export function stateBootstrapFromLog({
  firstIndex,
  previousTerm,
  initialMembers = [],
}: InitialState): StateBootstrap | undefined {
  if (firstIndex === 1) return { kind: "join" };
  const startsAtBootstrap = firstIndex === 2 && previousTerm === 1 && initialMembers.length > 0;
  return startsAtBootstrap ? { kind: "initial", members: initialMembers } : undefined;
}

/** Rows examined per step of physical compaction: about a millisecond of work. */
const compactRowsMax = 1000;
/** At most this many steps share a commit, which bounds its duration. */
const sharedCompactSteps = 8;

/** Throws StorageRefused (`notInitialized`, `wrongCluster`, `unsupportedVersion`) and StorageFailure. */
export function openState(options: StateOptions): State & Pick<StateStore, "abandon"> {
  const { dir, bootstrap } = options;
  if (bootstrap !== undefined) createDirectory(dir);
  const mode = bootstrap === undefined ? "existing" : "create";
  const store = new StateStore({ ...options, mode, recent: options.recent ?? privateRecentMemory() });
  try {
    initialize(store, options);
    checkSmallState(store);
    return new SqliteState(store, options);
  } catch (error) {
    // Do not merge into a file that may be damaged or belong to another cluster.
    store.abandon();
    throw error;
  }
}

export type CopyOptions = Pick<StateOptions, "dir" | "file" | "markIntervalEntries" | "recent" | "unsafeNoFsync">;

/** Opens a copy that {@link State.exportTo} wrote. Storage failures in the copy are thrown, but are not reported to `onFailure`. */
export function openCopy(options: CopyOptions, throttle?: Throttle): StateCopy {
  const { dir, file, markIntervalEntries, recent, unsafeNoFsync } = options;
  const store = new StateStore({
    dir,
    file,
    unsafeNoFsync,
    mode: "copy",
    recent: privateRecentMemory(recent?.limits),
  });
  return new FollowingCopy(store, new SqliteState(store, { markIntervalEntries, responder: "none" }), throttle);
}

/** Writes the cluster ID and initial members to a new file, or verifies that an existing file belongs to the cluster. */
function initialize(store: StateStore, { clusterId, bootstrap }: StateOptions): void {
  const found = store.read(() => store.tables.meta.clusterId());
  const path = join(store.dir, store.file);
  if (found === undefined) {
    if (bootstrap === undefined) throw new StorageRefused("notInitialized", `${path} is empty; replace this member`);
    store.writeDurably(() => writeInitialState(store, clusterId, bootstrap));
    return;
  }
  if (found === clusterId) return;
  const ids = `it belongs to cluster ${found.toString(16)}, but this member belongs to cluster ${clusterId.toString(16)}`;
  throw new StorageRefused("wrongCluster", `${path}: ${ids}`);
}

function writeInitialState(
  { tables: { meta, members } }: StateStore,
  clusterId: bigint,
  bootstrap: StateBootstrap,
): void {
  meta.putClusterId(clusterId);
  if (bootstrap.kind === "join") return;
  meta.putNumber("applied_index", 1);
  meta.putNumber("applied_term", 1);
  for (const member of bootstrap.members) members.put(member);
}

/** The `State` implementation. It owns the store and closes it. */
class SqliteState implements State {
  readonly reader: LocalReader;
  readonly #store: StateStore;
  readonly #markIntervalEntries: number | undefined;
  readonly #groupCommit: boolean;
  #compactSteps = 0;
  readonly #counters = new Counters();
  readonly #machine: CommandMachine;
  readonly #selfCheck: SelfCheck;

  constructor(store: StateStore, options: Pick<StateOptions, "markIntervalEntries" | "groupCommit" | "responder">) {
    const { markIntervalEntries, groupCommit = false, responder } = options;
    this.#store = store;
    this.#groupCommit = groupCommit;
    this.#selfCheck = new SelfCheck(store);
    this.#markIntervalEntries = markIntervalEntries;
    const counters = this.#counters;
    const alarms = new Alarms(store);
    const auth = new Auth(store);
    const previous = previousReader(store, () => this.#counters.compactRevision, true);
    this.#machine = new CommandMachine({
      store,
      counters,
      alarms,
      auth,
      previous,
      hash: new StateHash(markIntervalEntries),
      times: new TimestampRecorder(),
      groupCommit,
      responder,
    });
    // This reader shares the connection that applies entries, so its auth store is always current.
    const source = { known: () => auth, current: () => auth };
    const committed = (): Counters => {
      this.commit();
      return counters;
    };
    this.reader = new LocalReader({ store, counters, committed, alarms, auth: source });
    this.#machine.load();
  }

  get file(): string {
    return this.#store.file;
  }

  apply(entries: readonly Entry[], probe?: StateProbe): readonly Applied[] {
    return this.#machine.apply(entries, probe);
  }

  commit(): void {
    this.#store.writer.commit();
  }

  mergeStep(keysMax: number): number {
    return this.#store.writer.mergeStep(keysMax);
  }

  walFrames(): number | undefined {
    return this.#store.walFrames();
  }

  makeDurable(): number {
    const { appliedIndex } = this.#counters;
    // SQLite syncs a commit only if it changes something, so write `durable_index` to force a sync. The sync also covers all earlier
    // commits.
    this.#store.writeDurably(() => this.#store.tables.meta.putNumber("durable_index", appliedIndex));
    return appliedIndex;
  }

  compactStep(rowsMax = compactRowsMax, probe?: StateProbe, upTo = Infinity): boolean {
    const { compactRevision } = this.#counters;
    const { deleted, more } = compactStep(this.#store, Math.min(upTo, compactRevision), rowsMax, {
      isLatest: upTo >= compactRevision,
      defersCommit: this.#groupCommit && ++this.#compactSteps % sharedCompactSteps !== 0,
    });
    if (deleted > 0) probe?.deleted(deleted);
    return more;
  }

  check(rowsMax: number): StateCheckStep {
    this.commit();
    const step = this.#store.read(() => this.#selfCheck.step(rowsMax));
    if (step.repairs !== undefined) this.repair(step.repairs);
    return step;
  }

  repair(repairs: Repairs): void {
    repair(this.#store, repairs);
  }

  checkpoint(part: CheckpointPart): void {
    this.#store.checkpoint(part);
  }

  exportTo(path: string): void {
    this.#store.exportTo(path);
  }

  holdReadPoint(): HeldReadPoint | undefined {
    return this.#store.holdReadPoint();
  }

  openCopy(file: string): StateCopy {
    const { dir, options } = this.#store;
    return openCopy({ ...options, dir, file, markIntervalEntries: this.#markIntervalEntries });
  }

  switchFile(file: string, commit: () => void): void {
    this.#store.switchTo(file, commit);
    this.#selfCheck.restart();
    this.#machine.load();
  }

  close(): void {
    this.#store.close();
  }

  abandon(): void {
    this.#store.abandon();
  }
}

/**
 * Defragments the state: copies it to a new file without free pages, and switches to that file. No entries may be applied during the call.
 * The state's reader stays valid. If there is no space for the copy, throws ExportFailed and changes nothing.
 *
 * The switch is crash-safe, because a restart uses whichever file name is recorded in the Raft log's database.
 */
export function defragState(state: State, log: LogStore, dir: string): void {
  const next = nextStateFile(state.file);
  // Remove the leftovers of an earlier attempt. This is safe, because the log does not point to that file.
  removeDatabase(join(dir, next));
  state.exportTo(join(dir, next));
  state.switchFile(next, () => log.switchStateFile(next));
}

/** Entries per transaction on a throttled copy: a few milliseconds of work. */
const throttledEntriesMax = 50;

/**
 * A copy of the state that catches up by applying the same entries as the original. It can then replace the original without a long pause.
 * The copy owns its store.
 */
export class FollowingCopy implements StateCopy {
  readonly #store: StateStore;
  readonly #machine: Pick<State, "apply" | "makeDurable">;
  readonly #throttle: Throttle | undefined;

  constructor(store: StateStore, machine: Pick<State, "apply" | "makeDurable">, throttle?: Throttle) {
    this.#throttle = throttle;
    this.#store = store;
    this.#machine = machine;
  }

  get file(): string {
    return this.#store.file;
  }

  apply(entries: readonly Entry[], pace: CopyPace): void {
    this.#write(() => {
      if (pace === "paused") return void this.#machine.apply(entries);
      const throttle = this.#throttleAt(pace);
      const size = throttle?.isSuspended === false ? throttledEntriesMax : entries.length;
      for (let from = 0; from < entries.length; from += size) {
        this.#machine.apply(entries.slice(from, from + size));
        this.#store.endStep(throttle);
      }
    });
  }

  makeDurable(pace: CopyPace): void {
    this.#write(() => {
      // The member rebuilds the unmerged changes in memory while it switches to the copy. Merging leaves few of them, but takes several
      // times as long per change, so the last ones stay unmerged.
      if (pace !== "paused") this.#store.mergeInSteps(this.#throttleAt(pace));
      this.#machine.makeDurable();
    });
  }

  #throttleAt(pace: CopyPace): Throttle | undefined {
    return pace === "throttled" ? this.#throttle : undefined;
  }

  #write(work: () => void): void {
    try {
      work();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      throw noSpaceForCopy(join(this.#store.dir, this.#store.file), error);
    }
  }

  close(): void {
    this.#store.abandon();
  }
}
