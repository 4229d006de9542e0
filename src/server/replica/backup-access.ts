/** What continuous backup (server/backup/) needs from the replica: committed entries, their retention, and a peer RPC. */
import type { BackupQuestion } from "../../../proto/gen/internal/peer.js";
import { BackupState } from "../../../proto/gen/litecd/backup.js";
import type { RaftCore } from "../raft/core.js";
import type { Entry } from "../raft/types.js";
import type { LogRead } from "../raft-log/types.js";
import type { RetainedLog, Retention } from "./retained-log.js";
import type { RunnerCallbacks } from "./runner-callbacks.js";

interface BackupAccessOptions {
  readonly core: Pick<
    RaftCore,
    "role" | "firstIndex" | "lastIndex" | "appliedIndex" | "logBytes" | "entries" | "termAt"
  >;
  readonly retainedLog: RetainedLog;
  readonly callbacks: RunnerCallbacks;
  readonly logBytesMax: number;
}

/** The leader keeps at most this many unshipped entries in memory. Older ones are read from disk, which delays writes. */
const pinnedEntriesMax = 200_000;

export class BackupAccess {
  /** Returns this member's view of the backup. A member with --backup-url replaces it. */
  state: (request: BackupQuestion) => Promise<BackupState> = () => Promise.resolve(BackupState.create());
  /** Whether this member has yet to store a snapshot of the current cluster version. */
  awaitsSnapshot: () => boolean = () => false;
  readonly #options: BackupAccessOptions;

  constructor(options: BackupAccessOptions) {
    this.#options = options;
  }

  retain(retention: Retention): void {
    this.#options.retainedLog.backup = retention;
  }

  /** How many bytes have been appended to the log since the start, and how many can be retained. */
  get usage(): { readonly appendedBytes: number; readonly bytesMax: number } {
    const { appendedWeight, backup } = this.#options.retainedLog;
    return { appendedBytes: appendedWeight, bytesMax: backup?.bytesMax ?? 0 };
  }

  /** The first entry that {@link BackupAccess.read} can return. */
  get firstIndex(): number {
    return this.#options.retainedLog.firstIndex;
  }

  /** Returns the index after which entries should stay in memory. */
  pinned(): number | undefined {
    const { core, retainedLog, logBytesMax } = this.#options;
    if (retainedLog.backup === undefined || core.role !== "leader") return undefined;
    const { after, bytesMax } = retainedLog.backup;
    const isSmall =
      core.logBytes <= Math.min(logBytesMax / 2, bytesMax) && core.appliedIndex - after <= pinnedEntriesMax;
    return isSmall ? after : undefined;
  }

  /** Reads entries that the state has applied. Resolves to undefined if the log does not have the first one. Rejects with Stopped. */
  async read({ from, to, bytesMax }: LogRead): Promise<readonly Entry[] | undefined> {
    const { core, retainedLog, callbacks } = this.#options;
    if (to > core.lastIndex) return undefined;
    if (from >= core.firstIndex) return core.entries({ from, to }, bytesMax);
    const range = { from, to: Math.min(to, core.firstIndex - 1), bytesMax };
    return await callbacks.wait<readonly Entry[] | undefined>((done) => retainedLog.read(range, done));
  }

  /** Resolves to the term of an entry that the state has applied, or to undefined if the log does not have it. */
  async termAt(index: number): Promise<number | undefined> {
    return this.#options.core.termAt(index) ?? (await this.read({ from: index, to: index, bytesMax: 1 }))?.[0]?.term;
  }
}
