/** One member of a test cluster: its core while running, its disk, and a state machine that is a list of applied entries. */
import { RaftCore } from "../../../src/server/raft/core.js";
import { decodeChange, nextMembership } from "../../../src/server/raft/membership.js";
import type {
  Append,
  Apply,
  Entry,
  HardState,
  MemberId,
  Membership,
  RaftConfig,
  SnapshotMeta,
} from "../../../src/server/raft/types.js";

/** The durable contents of a disk. */
export interface DiskImage {
  hardState: HardState;
  firstIndex: number;
  previousTerm: number;
  entries: readonly Entry[];
  /** The configuration as of the entry before `firstIndex`. */
  membership: Membership;
}

/** State shared by all members: the initial configuration, and state files by name, each a list of applied entries. */
export interface SharedState {
  readonly initialMembers: Membership;
  readonly files: Map<string, readonly Entry[]>;
}

/** Represents the cluster bootstrap, which every initial member has applied first. */
const bootstrapEntry: Entry = { index: 1, term: 1, kind: "noop", data: new Uint8Array(0) };

/** Returns the disk after a write. This is a minimal version of the log store. */
export function perform(image: DiskImage, append: Append): DiskImage {
  const hardState = append.hardState ?? image.hardState;
  const { install, compact } = append;
  if (install !== undefined) {
    const { index, term, membership } = install;
    return { hardState, firstIndex: index + 1, previousTerm: term, entries: [], membership };
  }
  let { firstIndex, previousTerm, membership } = image;
  let entries = [...image.entries];
  if (append.truncateFrom !== undefined) entries = entries.slice(0, append.truncateFrom - firstIndex);
  for (const entry of append.entries) {
    if (entry.index !== firstIndex + entries.length) throw new Error(`the disk would have a gap before ${entry.index}`);
    entries.push(entry);
  }
  if (compact !== undefined && compact.to >= firstIndex) {
    previousTerm = entries[compact.to - firstIndex]?.term ?? 0;
    entries = entries.slice(compact.to - firstIndex + 1);
    firstIndex = compact.to + 1;
    membership = compact.membership;
  }
  return { hardState, firstIndex, previousTerm, entries, membership };
}

export function termOnDisk(image: DiskImage, index: number): number | undefined {
  if (index === image.firstIndex - 1) return image.previousTerm;
  return image.entries[index - image.firstIndex]?.term;
}

/** Returns the configuration after the membership changes among `entries`. Throws if a change is invalid. */
export function membershipAfterAll(membership: Membership, entries: readonly Entry[]): Membership {
  return entries.reduce((before, entry) => {
    const next = entry.kind === "change" ? nextMembership(before, decodeChange(entry.data).change) : before;
    if (next === undefined) throw new Error(`the membership change at ${entry.index} is invalid`);
    return next;
  }, membership);
}

export class TestMember {
  readonly config: RaftConfig;
  readonly #shared: SharedState;
  core: RaftCore | undefined;
  disk: DiskImage;
  writes: Append[] = [];
  applying: Apply | undefined;
  /** Applied entries. The first `stateDurable` of them are durable in the state file. */
  applied: Entry[] = [];
  stateDurable = 0;
  bootCount = 0;

  /** An initial member starts with the initial configuration, and a joining member with an empty one. */
  constructor(config: RaftConfig, membership: Membership, shared: SharedState) {
    this.config = config;
    this.#shared = shared;
    const hardState = { term: 0, vote: undefined, commit: 0 };
    this.disk = { hardState, firstIndex: 1, previousTerm: 0, entries: [], membership };
  }

  get id(): MemberId {
    return this.config.id;
  }

  /** Bootstraps an initial member: the bootstrap is entry 1, and is already compacted. */
  bootstrap(): void {
    this.disk = { ...this.disk, hardState: { term: 1, vote: undefined, commit: 1 }, firstIndex: 2, previousTerm: 1 };
    this.applied = [bootstrapEntry];
    this.stateDurable = 1;
  }

  /** Starts the core from the disk and the surviving applied state. */
  start(seed: number): RaftCore {
    this.bootCount += 1;
    const { disk, applied, bootCount } = this;
    this.core = new RaftCore(this.config, { ...disk, applied: applied.length, seed, bootCount });
    return this.core;
  }

  perform(append: Append): void {
    this.disk = perform(this.disk, append);
    if (append.install === undefined) return;
    const state = this.#shared.files.get(append.install.file);
    if (state === undefined) throw new Error(`unknown state file ${append.install.file}`);
    this.applied = [...state];
    this.stateDurable = state.length;
  }

  /** Saves the current state under a new file name, and returns it as a snapshot. */
  exportState(): SnapshotMeta {
    const last = this.applied.at(-1);
    if (last === undefined) throw new Error("cannot take a snapshot of an empty state");
    const file = `state-${this.#shared.files.size + 1}`;
    this.#shared.files.set(file, [...this.applied]);
    const membership = membershipAfterAll(this.#shared.initialMembers, this.applied);
    return { index: last.index, term: last.term, membership, file };
  }

  /**
   * Loses everything that is not durable, except the first `surviving.writes` writes in flight and the first `surviving.applied` applied
   * entries.
   */
  crash(surviving: { readonly writes: number; readonly applied: number }): void {
    this.applied = this.applied.slice(0, Math.max(this.stateDurable, surviving.applied));
    for (const append of this.writes.slice(0, surviving.writes)) this.perform(append);
    this.writes = [];
    this.applying = undefined;
    this.core = undefined;
  }
}
