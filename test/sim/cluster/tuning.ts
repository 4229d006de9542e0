/**
 * Limits and timings of a run, drawn from its seed. Small batches, short windows and early compaction make events that are rare in
 * production common in the simulator.
 */
import type { RaftLimits } from "../../../src/server/raft/types.js";
import type { ReplicaLimits } from "../../../src/server/replica/options.js";
import type { RecentLimits } from "../../../src/server/state/index/memory.js";
import type { WatchLimits } from "../../../src/server/watch/watcher.js";
import type { RandomStream } from "../world/random.js";

export interface Tuning {
  readonly memberCount: number;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly raft: RaftLimits;
  readonly replica: Pick<
    ReplicaLimits,
    "catchUpEntries" | "logSlackEntries" | "logBytesMax" | "compactionRowsMax" | "compactionSleepMs"
  >;
  readonly recent: RecentLimits;
  /** Upper limit on the keys of a merge step, so that merging a few keys takes several steps. */
  readonly mergeKeysMax: number;
  readonly watch: Partial<WatchLimits>;
  readonly watchProgressMs: number;
  readonly markIntervalEntries: number;
  readonly leaseCheckpoint: boolean;
  /** Whether the members run with auto-maintenance. Set by the run. */
  readonly hasAutoMaintenance?: boolean;
  /** Whether the cluster version changes, and some values are compressed. Set by the run. */
  readonly hasDowngrades?: boolean;
  /** Mean duration of a durable write (`syncMs`) and of applying a batch (`applyMs`), in ms. */
  readonly syncMs: number;
  readonly applyMs: number;
  readonly clientCount: number;
  readonly watcherCount: number;
  readonly leaseClientCount: number;
  readonly lockClientCount: number;
  readonly keyCount: number;
  /** Mean time between two requests of one client. */
  readonly thinkMs: number;
}

const mebibyte = 1024 * 1024;
/** Limits so small that a revision with a few changes takes several time slices. */
const tinyWatchLimits = { catchUpMessageBytesMax: 256, sliceCostMax: 6, backlogBytesMax: 200 };

/** `opsPerSecond` is the combined request rate of all clients. */
export function tune(random: RandomStream, opsPerSecond: number): Tuning {
  const clientCount = random.between(3, 8);
  const [heartbeatMs, electionMs] = random.pick([
    [100, 1000],
    [100, 1000],
    [100, 500],
    [200, 2000],
  ] as const);
  const tiny = random.chance(0.5);
  return {
    memberCount: random.pick([1, 3, 3, 3, 3, 3, 5, 5]),
    heartbeatMs,
    electionMs,
    raft: raftLimits(random, tiny),
    replica: {
      catchUpEntries: random.pick([5, 50, 200, 1000]),
      logSlackEntries: random.pick([5, 20, 100]),
      logBytesMax: random.pick([8 * 1024, mebibyte]),
      compactionRowsMax: tiny ? 10 : 1000,
      compactionSleepMs: random.pick([1, 10, 100]),
    },
    watch: tiny
      ? { queueMessagesMax: random.between(1, 4), blockRevisionsMax: random.between(1, 8), ...tinyWatchLimits }
      : {},
    watchProgressMs: random.pick([500, 5000, 60_000]),
    markIntervalEntries: random.pick([16, 64]),
    leaseCheckpoint: random.chance(0.3),
    syncMs: random.pick([0.2, 1, 1, 10]),
    applyMs: random.pick([0.1, 0.5, 5]),
    clientCount,
    watcherCount: random.between(2, 5),
    leaseClientCount: random.between(1, 2),
    keyCount: random.between(3, 20),
    thinkMs: (clientCount / opsPerSecond) * 1000,
    lockClientCount: random.pick([0, 2, 3]),
    recent: {
      changesMax: random.pick([4, 16, 40, 40, 200]),
      pairBytesMax: random.pick([1024, mebibyte, mebibyte]),
      tableBytes: random.pick([1024, 4096, 16_384]),
      pendingBytes: random.pick([256, 16_384, 16_384]),
    },
    mergeKeysMax: random.pick([1, 3, 1000]),
  };
}

function raftLimits(random: RandomStream, tiny: boolean): RaftLimits {
  return {
    messageBytesMax: tiny ? random.pick([64, 256, 1024]) : mebibyte / 2,
    inflightMessagesMax: tiny ? random.between(1, 4) : 256,
    inflightBytesMax: tiny ? 2048 : 16 * mebibyte,
    uncommittedBytesMax: tiny ? 8192 : 64 * mebibyte,
    appliedLagEntriesMax: tiny ? 100 : 5000,
    appliedLagBytesMax: 32 * mebibyte,
    appendsInflightMax: random.between(1, 3),
    applyEntriesMax: tiny ? random.between(1, 4) : 1000,
    applyBytesMax: 4 * mebibyte,
  };
}
