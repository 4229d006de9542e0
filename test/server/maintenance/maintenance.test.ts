/** Tests maintenance of the state file (compaction, hashing, snapshots and defragmentation) while entries are being applied. */

import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { Code, status, WireError } from "../../../proto/status.js";
import { Mutex } from "../../../src/base/async/mutex.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { Defragmentation, type DefragmentationOptions } from "../../../src/server/maintenance/defragmentation.js";
import { Maintenance, type MaintenanceOptions } from "../../../src/server/maintenance/maintenance.js";
import { StateUpkeep } from "../../../src/server/maintenance/state-upkeep.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { RetainedLog } from "../../../src/server/replica/retained-log.js";
import { RunnerCallbacks } from "../../../src/server/replica/runner-callbacks.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import { SnapshotSource, type SnapshotSourceOptions } from "../../../src/server/replica/snapshots/snapshot-source.js";
import type { Compaction, HashResult } from "../../../src/server/state/types.js";
import type { StateRunner } from "../../../src/server/workers/runner-interfaces.js";
import type { Durable } from "../../../src/server/workers/threaded-runners.js";
import { inspectStateFile } from "../state/state-fixture.js";
import { appendAndApply, close, command, modes, newDirectory, openDurable, puts } from "../workers/runner-fixture.js";

let directory: ReturnType<typeof newDirectory>;
let fatal: unknown[];
let pauses: string[];
const open: Durable[] = [];

beforeEach(() => {
  directory = newDirectory();
  fatal = [];
  pauses = [];
});

afterEach(async () => {
  for (const durable of open.splice(0)) await close(durable);
  directory.remove();
  expect(fatal).toEqual([]);
});

async function start(mode: (typeof modes)[number]): Promise<Durable> {
  const durable = await openDurable({ mode, dir: directory.dir, onFatal: (error) => fatal.push(error) });
  open.push(durable);
  return durable;
}

type Options = MaintenanceOptions & DefragmentationOptions & SnapshotSourceOptions;

const neverAborted = { signal: new AbortController().signal };

/** Creates a `Maintenance`; `more` overrides its options. These tests bypass the core, so its log is empty. */
function createMaintenance(durable: Durable, more: Partial<Options> = {}): Maintenance {
  const appliedIndex = () => durable.state.reader.appliedIndex();
  const callbacks = new RunnerCallbacks();
  const shared = {
    ...durable,
    core: {
      get appliedIndex() {
        return appliedIndex();
      },
      leader: 1n,
      firstIndex: 1,
      entries: () => [],
    },
    clock: systemClock,
    logger: silentLogger,
    dataDir: directory.dir,
    files: snapshotFilesIn(directory.dir, silentLogger),
    limits: { compactionRowsMax: 1000, compactionSleepMs: 1 },
    lock: new Mutex(),
    callbacks,
    upkeep: new StateUpkeep({ state: durable.state, callbacks, clock: systemClock }),
    pauseApplying: async () => {
      pauses.push("pause");
      return () => pauses.push("resume");
    },
    linearizableRead: async () => undefined,
    observer: undefined,
    dueHashesMax: () => Infinity,
    needsHistory: () => false,
    ...more,
  };
  return new Maintenance({
    source: new SnapshotSource(shared),
    defragmentation: new Defragmentation({
      ...shared,
      retainedLog: new RetainedLog(durable.log, { firstIndex: 1, lastIndex: 0, logBytes: 0 }, 0),
    }),
    ...shared,
  });
}

/** Applies `count` writes of one key, and a compaction that keeps only the last of them. */
async function overwrite(durable: Durable, first: number, count: number): Promise<Compaction> {
  const revision = durable.state.reader.revision() + count;
  const same = puts(first, count, 500).map((entry) => ({ ...entry, data: puts(first, 1, 500)[0]?.data ?? entry.data }));
  const compaction = command(first + count, {
    $case: "compact",
    value: { revision: BigInt(revision), physical: true },
  });
  const applied = await appendAndApply(durable, [...same, compaction]);
  const reported = applied.at(-1)?.compaction;
  expect(reported).toMatchObject({ revision });
  return reported ?? { revision, previous: -1 };
}

function changesLeft({ state }: Durable): number {
  return state.reader.revision() - state.reader.sweptRevision() + 1;
}

describe.each(modes)("maintenance of a state %s", (mode) => {
  it("stops waiting for a compaction when the call is cancelled, but finishes the compaction", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    maintenance.compactionStarted(await overwrite(durable, 2, 2500));
    await expect(maintenance.compactionFinished({ signal: AbortSignal.abort() })).rejects.toMatchObject(
      status.Canceled,
    );
    await maintenance.compactionFinished();
    expect(changesLeft(durable)).toBe(1);
    maintenance.close();
  });

  it("lets a defragmentation wait for the compaction that makes its copy fit", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable, {
      diskSpace: async () => ({ freeBytes: 1024 * 1024, totalBytes: 20 * 1024 * 1024 }),
    });
    const compaction = await overwrite(durable, 2, 2500);
    await expect(maintenance.defragment()).rejects.toThrow("not enough disk space");
    maintenance.compactionStarted(compaction);
    await maintenance.defragment();
    expect(changesLeft(durable)).toBe(1);
    maintenance.close();
  });

  it("leaves the history of a running compaction out of a defragmented file", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    maintenance.compactionStarted(await overwrite(durable, 2, 2500));
    await maintenance.defragment();
    expect(durable.state.reader.size().allocatedBytes).toBeLessThan(200_000);
    maintenance.close();
  });

  it("deletes compacted revisions in steps, and reports when it has finished", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await maintenance.compactionFinished();
    maintenance.compactionStarted(await overwrite(durable, 2, 2500));
    await maintenance.compactionFinished();
    expect(changesLeft(durable)).toBe(1);
    const before = durable.state.reader.size().inUseBytes;
    maintenance.compactionStarted(await overwrite(durable, 2503, 2500));
    await maintenance.compactionFinished();
    expect(durable.state.reader.size().inUseBytes).toBeLessThan(before * 2);
    maintenance.close();
  });

  it("deletes rows and ends waits although compactions arrive faster than they are hashed", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await maintenance.compactionFinished();
    const { state } = durable;
    const expected = new Map<number, number | undefined>();
    const compactMore = async () => {
      const compaction = await overwrite(durable, state.reader.appliedIndex() + 1, 5);
      expected.set(compaction.revision, state.reader.hashCompaction(compaction)?.hash);
      maintenance.compactionStarted(compaction);
    };
    const hashCompaction = state.hashCompaction.bind(state);
    const lags: number[] = [];
    vi.spyOn(state, "hashCompaction").mockImplementation((compaction, done) => {
      lags.push(changesLeft(durable));
      const arrivals = lags.length < 20 ? compactMore().then(compactMore).then(compactMore) : Promise.resolve();
      void arrivals.then(() => hashCompaction(compaction, done));
    });
    await compactMore();
    await maintenance.compactionFinished();
    expect(lags.length).toBeLessThan(5);
    await expect.poll(() => maintenance.isCompacting).toBe(false);
    // Ten compactions wait for their hash, and three arrive during one.
    expect(Math.max(...lags)).toBeLessThanOrEqual(14 * 5);
    const tenthLast = state.reader.revision() - 9 * 5;
    expect(await maintenance.hashKv(tenthLast)).toMatchObject({
      compactRevision: tenthLast - 5,
      hash: expected.get(tenthLast),
    });
    maintenance.close();
  });

  it("serves HashKV at a compaction revision from the hash taken before that compaction, until the member stops", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await appendAndApply(durable, puts(2, 20));
    const { reader } = durable.state;
    const before: HashResult[] = [];
    for (const [at, index] of [22, 1023, 2024].entries()) {
      // Start the next compaction without waiting for the deletions of the previous one.
      const compaction = await overwrite(durable, index, 1000);
      const previous = before.at(-1)?.hashRevision ?? -1;
      expect(compaction).toEqual({ revision: 1021 + at * 1000, previous });
      maintenance.compactionStarted(compaction);
      before.push(await maintenance.hashKv(compaction.revision));
      expect(before.at(-1)).toMatchObject({ compactRevision: previous, hashRevision: compaction.revision });
    }
    await maintenance.compactionFinished();
    for (const taken of before) {
      expect(await maintenance.hashKv(taken.hashRevision)).toEqual({ ...taken, revision: reader.revision() });
    }
    await expect(maintenance.hashKv(1020)).rejects.toMatchObject(status.Compacted);
    const stored = await maintenance.hashStored(3021);
    expect(stored).toMatchObject({ compactRevision: 3021 });
    expect(stored.hash).not.toBe(before.at(-1)?.hash);
    maintenance.close();
    const next = createMaintenance(durable);
    expect(await next.hashKv(3021)).toEqual(stored);
    await expect(next.hashKv(2021)).rejects.toMatchObject(status.Compacted);
    next.close();
  });

  it("compacts a state of more than 2 GiB without reading all of it for a hash", async () => {
    const durable = await start(mode);
    const large = vi
      .spyOn(durable.state.reader, "size")
      .mockReturnValue({ allocatedBytes: 2 ** 32, inUseBytes: 2 ** 32 });
    const hashing = vi.spyOn(durable.state, "hashCompaction");
    const maintenance = createMaintenance(durable);
    const { revision } = await overwrite(durable, 2, 1000);
    maintenance.compactionStarted({ revision, previous: -1 });
    expect(await maintenance.hashKv(revision)).toMatchObject({ compactRevision: revision, hashRevision: revision });
    await maintenance.compactionFinished();
    expect(changesLeft(durable)).toBe(1);
    expect(hashing).not.toHaveBeenCalled();
    large.mockRestore();
    maintenance.close();
  });

  it("resumes a compaction that the previous process did not finish", async () => {
    const first = await start(mode);
    await overwrite(first, 2, 3000);
    const size = first.state.reader.size().inUseBytes;
    await close(first);
    open.length = 0;
    const second = await start(mode);
    const maintenance = createMaintenance(second);
    await maintenance.compactionFinished();
    expect(second.state.reader.size().inUseBytes).toBeLessThan(size / 2);
    maintenance.close();
  });

  it("takes a snapshot only after applying what a quorum has acknowledged", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable, {
      linearizableRead: async () => void (await appendAndApply(durable, puts(2, 100))),
    });
    const snapshot = await maintenance.openSnapshot(neverAborted);
    expect(snapshot).toMatchObject({ index: 101, term: 1 });
    snapshot.close();
    maintenance.close();
  });

  it("takes a snapshot without a quorum, and warns", async () => {
    const durable = await start(mode);
    const warn = vi.fn();
    const linearizableRead = vi.fn<() => Promise<void>>().mockRejectedValue(new WireError(status.Timeout));
    const maintenance = createMaintenance(durable, { linearizableRead, logger: { ...silentLogger, warn } });
    (await maintenance.openSnapshot(neverAborted)).close();
    expect(warn).toHaveBeenCalledWith(expect.stringContaining("the latest writes may be missing"), { revision: 1 });
    maintenance.close();
  });

  it("finishes a snapshot whose state file a defragmentation has replaced", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await appendAndApply(durable, puts(2, 100, 5000));
    const snapshot = await maintenance.openSnapshot(neverAborted);
    await appendAndApply(durable, puts(102, 100, 5000));
    await maintenance.defragment();
    await appendAndApply(durable, puts(202, 100, 5000));
    const bytes = new Uint8Array(snapshot.sizeBytes);
    expect(await snapshot.read(bytes)).toBe(bytes.length);
    const path = join(directory.dir, "saved.db");
    writeFileSync(path, bytes);
    expect(inspectStateFile(path)).toMatchObject({ appliedIndex: 101, revision: 101 });
    maintenance.close();
  });

  it("syncs the entries replayed into the defragmented copy before the log switches to it", async () => {
    const durable = await start(mode);
    const late = puts(2, 10);
    let durableIndex: unknown;
    const maintenance = createMaintenance(durable, {
      core: {
        get appliedIndex() {
          return durable.state.reader.appliedIndex();
        },
        leader: 1n,
        firstIndex: 1,
        entries: () => late,
      },
      pauseApplying: async () => {
        if (durable.state.reader.appliedIndex() === 1) await appendAndApply(durable, late);
        return () => undefined;
      },
      log: {
        switchStateFile: (file, done) => {
          // Only a synced commit writes this row.
          const copy = new BetterSqlite3(join(directory.dir, file), { readonly: true });
          durableIndex = copy.prepare("SELECT v FROM meta WHERE k = 'durable_index'").pluck().get();
          copy.close();
          durable.log.switchStateFile(file, done);
        },
      },
    });
    await maintenance.defragment();
    expect(durableIndex).toBe(11);
    maintenance.close();
  });

  it("rewrites the state file without its free pages, and pauses applying only at the end", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    maintenance.compactionStarted(await overwrite(durable, 2, 2000));
    await maintenance.compactionFinished();
    const before = durable.state.reader.size().allocatedBytes;
    writeFileSync(join(directory.dir, "state-2.db"), "what an earlier attempt left");
    await maintenance.defragment();
    expect(pauses).toEqual(["pause", "resume"]);
    expect(durable.state.reader.size().allocatedBytes).toBeLessThan(before / 2);
    expect(existsSync(join(directory.dir, "state-1.db"))).toBe(false);
    expect(await appendAndApply(durable, puts(2003, 1))).toHaveLength(1);
    maintenance.close();
    await close(durable);
    open.length = 0;
    expect((await start(mode)).state).toMatchObject({ file: "state-2.db" });
  });

  it("serializes two concurrent defragmentations", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await appendAndApply(durable, puts(2, 10));
    await Promise.all([maintenance.defragment(), maintenance.defragment()]);
    expect(pauses).toEqual(["pause", "resume", "pause", "resume"]);
    expect(durable.state.file).toBe("state-3.db");
    expect(durable.state.reader.revision()).toBe(11);
    maintenance.close();
  });

  it("finishes a compaction in the new file if a defragmentation interrupts it", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable);
    await maintenance.compactionFinished();
    const compaction = await overwrite(durable, 2, 5000);
    const defragmenting = maintenance.defragment();
    maintenance.compactionStarted(compaction);
    await defragmenting;
    await maintenance.compactionFinished();
    await maintenance.defragment();
    expect(durable.state.reader.size().inUseBytes).toBeLessThan(200_000);
    maintenance.close();
  });

  it("keeps the old file and does not pause if the new file cannot be created", async () => {
    const durable = await start(mode);
    const maintenance = createMaintenance(durable, {
      files: { ...snapshotFilesIn(directory.dir, silentLogger), remove: never },
    });
    await appendAndApply(durable, puts(2, 10));
    writeFileSync(join(directory.dir, "state-2.db"), "in the way");
    await expect(maintenance.defragment()).rejects.toMatchObject({ code: Code.UNAVAILABLE });
    expect(pauses).toEqual([]);
    expect(durable.state.file).toBe("state-1.db");
    expect(await appendAndApply(durable, puts(12, 1))).toHaveLength(1);
    rmSync(join(directory.dir, "state-2.db"));
    await maintenance.defragment();
    expect(durable.state.file).toBe("state-2.db");
    maintenance.close();
  });
});

function never(): void {}

describe("maintenance", () => {
  it("deletes temporary copies left by an earlier process, and nothing else", async () => {
    const durable = await start("inline");
    const leftovers = ["snapshot-1.db.tmp", "snapshot-12.db.tmp-journal", "outgoing-3.db.tmp"];
    for (const name of [...leftovers, "snapshot-mine.db"]) writeFileSync(join(directory.dir, name), "");
    createMaintenance(durable).close();
    const names = readdirSync(directory.dir);
    expect(names).toContain("snapshot-mine.db");
    for (const name of leftovers) expect(names).not.toContain(name);
  });

  it("records the new state file in the log before the state machine opens it", async () => {
    const durable = await start("inline");
    const maintenance = createMaintenance(durable, {
      state: {
        ...durable.state,
        file: durable.state.file,
        open: () => {
          pauses.push("open");
        },
      },
    });
    const rewriting = maintenance.defragment();
    await expect.poll(() => pauses).toEqual(["pause", "open"]);
    maintenance.close();
    await expect(rewriting).rejects.toMatchObject(status.Stopped);
    await close(durable);
    open.length = 0;
    const log = openLogStore({ dir: directory.dir });
    expect(log.initial.stateFile).toBe("state-2.db");
    log.close();
  });

  it("adapts the size of compaction steps to their measured duration", async () => {
    const durable = await start("inline");
    const requested: number[] = [];
    const msPerRow = 0.05;
    const compactStep: StateRunner["compactStep"] = ({ rowsMax }, done) => {
      requested.push(rowsMax);
      done({ more: requested.length < 6, durationMs: rowsMax * (requested.length < 4 ? msPerRow : msPerRow / 10) });
    };
    const maintenance = createMaintenance(durable, { state: { ...durable.state, file: "state-1.db", compactStep } });
    await maintenance.compactionFinished();
    expect(requested).toEqual([1000, 100, 100, 100, 200, 400]);
    maintenance.close();
  });

  it.each(["compaction", "copy"])("rejects pending and later calls when the member stops during a %s", async (work) => {
    const durable = await start("inline");
    const requested: string[] = [];
    const exportTo = (path: string): void => void requested.push(path);
    const silent = {
      ...durable.state,
      file: "state-1.db",
      exportTo,
      ...(work === "compaction" && { compactStep: never }),
    };
    const maintenance = createMaintenance(durable, { state: silent });
    const waiting = [
      ...(work === "compaction" ? [maintenance.compactionFinished()] : []),
      maintenance.openSnapshot(neverAborted),
      maintenance.defragment(),
    ];
    // The defragmentation starts its copy only after the compaction.
    await expect.poll(() => requested).toHaveLength(work === "compaction" ? 1 : 2);
    maintenance.close();
    for (const call of waiting) await expect(call).rejects.toMatchObject(status.Stopped);
    expect(pauses).toEqual([]);
    await expect(maintenance.compactionFinished()).rejects.toMatchObject(status.Stopped);
    await expect(maintenance.openSnapshot(neverAborted)).rejects.toMatchObject(status.Stopped);
    await expect(maintenance.defragment()).rejects.toMatchObject(status.Stopped);
  });
});

it("leaves compacted changes readable for delayed watchers for 20 s, and then deletes them before it defragments", async () => {
  const durable = await start("inline");
  const { reader } = durable.state;
  const keys = puts(reader.appliedIndex() + 1, 5);
  await appendAndApply(durable, keys);
  const readable: number[] = [];
  const read = () =>
    reader.changesSince(2, 9, Infinity, { position: 0, changesMax: 9, bytesMax: 999, readsUnswept: true });
  const after = (ms: number, run: () => void) => {
    if (ms === 100) readable.push(read().length);
    return systemClock.after(ms === 100 ? 0 : ms, run);
  };
  const maintenance = createMaintenance(durable, {
    needsHistory: (at) => reader.sweptRevision() < at,
    clock: { ...systemClock, after },
  });
  await appendAndApply(durable, [
    command(reader.appliedIndex() + 1, { $case: "compact", value: { revision: 6n, physical: false } }),
  ]);
  maintenance.compactionStarted({ revision: 6, previous: -1 });
  await maintenance.defragment();
  expect(readable).toEqual(Array(200).fill(5));
  expect(read).toThrow(status.Compacted.message);
});

it("deletes no compacted rows while a copy cramps the disk", async () => {
  const durable = await start("inline");
  let polls = 0;
  const after = (ms: number, run: () => void) => {
    if (ms === 100) polls += 1;
    return systemClock.after(0, run);
  };
  const defragmentation = { run: async () => undefined, isRunning: false, isCramped: true };
  const maintenance = createMaintenance(durable, { defragmentation, clock: { ...systemClock, after } });
  await maintenance.compactionFinished();
  defragmentation.isRunning = true;
  maintenance.compactionStarted(await overwrite(durable, 2, 5));
  // The wait for watchers would have ended after 200 polls.
  await expect.poll(() => polls, { timeout: 10_000 }).toBeGreaterThan(250);
  expect(changesLeft(durable)).toBeGreaterThan(4);
  defragmentation.isRunning = false;
  await maintenance.compactionFinished();
  expect(changesLeft(durable)).toBe(1);
});

it("gives the watchers of each compaction their own time, even if the compactions overlap", async () => {
  const durable = await start("inline");
  let polls = 0;
  const after = (ms: number, run: () => void) => {
    if (ms === 100) polls += 1;
    return systemClock.after(0, run);
  };
  const needsHistory = (at: number) => durable.state.reader.sweptRevision() < at;
  const maintenance = createMaintenance(durable, { needsHistory, clock: { ...systemClock, after } });
  await maintenance.compactionFinished();
  const compactions = [await overwrite(durable, 2, 5), await overwrite(durable, 8, 5)];
  for (const compaction of compactions) maintenance.compactionStarted(compaction);
  await maintenance.compactionFinished();
  expect([polls, changesLeft(durable)]).toEqual([400, 1]);
});

it.each([
  { dueMax: Infinity, hashed: [0, 1, 2, 3] },
  { dueMax: 1, hashed: [0, 3] },
  { dueMax: 0, hashed: [] },
])("hashes the compactions $hashed if $dueMax may wait for their hash", async ({ dueMax, hashed }) => {
  const durable = await start("threaded");
  const maintenance = createMaintenance(durable, { dueHashesMax: () => dueMax });
  await maintenance.compactionFinished();
  const compactions: Compaction[] = [];
  for (const first of [2, 8, 14, 20]) compactions.push(await overwrite(durable, first, 5));
  using hash = vi.spyOn(durable.state, "hashCompaction");
  for (const compaction of compactions) maintenance.compactionStarted(compaction);
  await maintenance.compactionFinished();
  expect(hash.mock.calls.map(([compaction]) => compactions.indexOf(compaction))).toEqual(hashed);
  expect(changesLeft(durable)).toBe(1);
});
