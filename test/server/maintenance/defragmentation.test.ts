/** Tests online defragmentation: the contents of the new file, when applying is paused, and the failure cases. */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { Code, status } from "../../../proto/status.js";
import { Mutex } from "../../../src/base/async/mutex.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { Defragmentation, type DefragmentationOptions } from "../../../src/server/maintenance/defragmentation.js";
import type { Entry } from "../../../src/server/raft/types.js";
import type { LogBatch } from "../../../src/server/raft-log/types.js";
import { RetainedLog } from "../../../src/server/replica/retained-log.js";
import { RunnerCallbacks } from "../../../src/server/replica/runner-callbacks.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import type { StateRunner } from "../../../src/server/workers/runner-interfaces.js";
import type { Durable } from "../../../src/server/workers/threaded-runners.js";
import { close, modes, newDirectory, openDurable, puts, report } from "../workers/runner-fixture.js";

let directory: ReturnType<typeof newDirectory>;
let fatal: unknown[];
let open: Durable | undefined;
/** The applied entries, as the Raft log would still contain them. */
let log: Entry[];
let firstIndex: number;
let pauses: number;
let retainedLog: RetainedLog;

beforeEach(() => {
  directory = newDirectory();
  [fatal, log, firstIndex, pauses] = [[], [], 2, 0];
});

afterEach(async () => {
  if (open !== undefined) await close(open);
  open = undefined;
  directory.remove();
});

async function start(mode: (typeof modes)[number], retainedBytesMax = 1e9): Promise<Durable> {
  open = await openDurable({ mode, dir: directory.dir, onFatal: (error) => fatal.push(error) });
  retainedLog = new RetainedLog(open.log, { firstIndex: 1, lastIndex: 0, logBytes: 0 }, retainedBytesMax / 4);
  return open;
}

/** Puts `count` more keys. */
async function write(durable: Durable, count: number): Promise<void> {
  const entries = puts(log.length + 2, count);
  await append({ entries });
  await report((done) => durable.state.apply(entries, done));
  log.push(...entries);
}

function append(batch: Partial<LogBatch>): Promise<void> {
  const empty = { hardState: undefined, truncateFrom: undefined, entries: [], compact: undefined, install: undefined };
  return report((done) => retainedLog.append({ ...empty, ...batch }, () => done()));
}

/** Drops the entries up to `to` from memory, as the Raft core does. */
function compact(to: number): Promise<void> {
  firstIndex = to + 1;
  return append({ compact: { to, membership: { voters: [1n], learners: [] } } });
}

function createDefragmentation(durable: Durable, more: Partial<DefragmentationOptions> = {}): Defragmentation {
  return new Defragmentation({
    ...durable,
    retainedLog,
    core: {
      get appliedIndex() {
        return log.length + 1;
      },
      get firstIndex() {
        return firstIndex;
      },
      entries: ({ from, to }) => {
        expect(from).toBeGreaterThanOrEqual(firstIndex);
        return log.slice(from - 2, to - 1);
      },
    },
    clock: systemClock,
    logger: silentLogger,
    dataDir: directory.dir,
    files: snapshotFilesIn(directory.dir, silentLogger),
    lock: new Mutex(),
    callbacks: new RunnerCallbacks(),
    pauseApplying: async () => {
      pauses += 1;
      return () => undefined;
    },
    observer: undefined,
    ...more,
  });
}

/** Wraps the state runner so that `happens` runs after the copy is written but before its completion is reported. */
function withExportHook({ state }: Durable, happens: () => Promise<void>): StateRunner {
  return new Proxy(state, {
    get: (target, name) => {
      const value: unknown = Reflect.get(target, name, target);
      if (name === "exportTo") {
        const finish = async (notify: () => void): Promise<void> => {
          await happens();
          notify();
        };
        const exportTo: StateRunner["exportTo"] = (path, done, use) =>
          target.exportTo(path, (result) => void finish(() => done(result)), use);
        return exportTo;
      }
      return typeof value === "function" ? (value.bind(target) as unknown) : value;
    },
  });
}

describe.each(modes)("defragmentation of a state %s", (mode) => {
  it("includes entries applied during the copy in the new file", async () => {
    const durable = await start(mode);
    await write(durable, 10);
    const exportTo = vi.spyOn(durable.state, "exportTo");
    const defragmentation = createDefragmentation(durable, {
      state: withExportHook(durable, () => write(durable, 2500)),
    });
    await defragmentation.run();
    expect(exportTo.mock.calls.map(([, , use]) => use)).toEqual(["replacement"]);
    expect(pauses).toBe(1);
    expect(durable.state.file).toBe("state-2.db");
    expect(durable.state.reader.revision()).toBe(2511);
    expect(durable.state.reader.changesSince(0, 10_000)).toHaveLength(2510);
    await write(durable, 1);
    expect(readdirSync(directory.dir).filter((name) => name.startsWith("state-1"))).toEqual([]);
    expect(fatal).toEqual([]);
  });

  it("reports the sizes that its files will reach, only while it writes the copy", async () => {
    const durable = await start(mode);
    await write(durable, 10);
    const state = withExportHook(durable, async () => {
      await write(durable, 500);
      [during, size] = [defragmentation.expectedFiles(), durable.state.reader.size()];
    });
    const defragmentation = createDefragmentation(durable, { state });
    let [during, size] = [defragmentation.expectedFiles(), durable.state.reader.size()];
    expect(during).toEqual([]);
    await defragmentation.run();
    expect(during).toEqual([
      { path: join(directory.dir, "state-2.db"), bytes: size.inUseBytes },
      { path: join(directory.dir, "state-1.db"), bytes: size.allocatedBytes },
    ]);
    expect(defragmentation.expectedFiles()).toEqual([]);
  });

  it("pins the log entries that the copy needs, and releases them afterwards", async () => {
    const durable = await start(mode);
    await write(durable, 10);
    const pinned: (number | undefined)[] = [];
    const state = withExportHook(durable, async () => {
      pinned.push(retainedLog.neededAfter);
      await write(durable, 5);
    });
    const defragmentation = createDefragmentation(durable, { state });
    await defragmentation.run();
    expect([...pinned, retainedLog.neededAfter]).toEqual([11, undefined]);
  });

  it("reads entries from raft.db that are no longer in memory", async () => {
    const durable = await start(mode);
    await write(durable, 10);
    const state = withExportHook(durable, async () => {
      await write(durable, 2500);
      await compact(1500);
    });
    await createDefragmentation(durable, { state }).run();
    expect(durable.state.file).toBe("state-2.db");
    expect(durable.state.reader.changesSince(0, 10_000)).toHaveLength(2510);
    expect(fatal).toEqual([]);
  });

  it("fails with an explanation when the log entries that the copy needs are compacted", async () => {
    const durable = await start(mode, 100);
    await write(durable, 10);
    const state = withExportHook(durable, async () => {
      await write(durable, 100);
      await compact(49);
      await write(durable, 100);
    });
    const message = expect.stringContaining("retry under a lower write load") as string;
    await expect(createDefragmentation(durable, { state }).run()).rejects.toMatchObject({
      code: Code.UNAVAILABLE,
      message,
    });
    expect(durable.state.file).toBe("state-1.db");
    expect(readdirSync(directory.dir)).not.toContain("state-2.db");
    await createDefragmentation(durable).run();
    expect(durable.state.file).toBe("state-2.db");
  });

  it("deletes the copy when it runs out of disk space", async () => {
    const durable = await start(mode);
    await write(durable, 10);
    const state = withExportHook(durable, () => write(durable, 10));
    const full: StateRunner["applyToCopy"] = (step, done) =>
      durable.state.applyToCopy(step, () => done(new ExportFailed("no space for state-2.db")));
    const failing = new Proxy(state, {
      get: (target, name) => (name === "applyToCopy" ? full : (Reflect.get(target, name, target) as unknown)),
    });
    await expect(createDefragmentation(durable, { state: failing }).run()).rejects.toMatchObject({
      code: Code.UNAVAILABLE,
    });
    expect(readdirSync(directory.dir).filter((name) => name.startsWith("state-2"))).toEqual([]);
    await write(durable, 1);
    expect(fatal).toEqual([]);
  });
});

describe("defragmentation", () => {
  it("resumes applying and retries when the copy cannot catch up within a short pause", async () => {
    const durable = await start("inline");
    await write(durable, 10);
    let nowMs = 0;
    const slow: StateRunner["applyToCopy"] = (step, done) => {
      // The disk is slow during the first pause.
      if (step.pace === "paused" && pauses === 1) nowMs += 30;
      durable.state.applyToCopy(step, done);
    };
    const state = new Proxy(durable.state, {
      get: (target, name) => (name === "applyToCopy" ? slow : (Reflect.get(target, name, target) as unknown)),
    });
    let resumed = 0;
    const defragmentation = createDefragmentation(durable, {
      state,
      clock: { after: vi.fn(), monotonicMs: () => nowMs },
      pauseApplying: async () => {
        pauses += 1;
        // Entries that were in flight when the pause began.
        await write(durable, 300);
        return () => {
          resumed += 1;
        };
      },
    });
    await defragmentation.run();
    expect([pauses, resumed]).toEqual([2, 2]);
    expect(durable.state.reader.revision()).toBe(611);
  });

  it("merges in rounds while the backlog halves, does not merge during the pause, and unpins what the copy has", async () => {
    const durable = await start("inline");
    await write(durable, 10);
    const arrivals = [10_000, 3000, 2000, 1500];
    const syncs: unknown[] = [];
    const syncCopy: StateRunner["syncCopy"] = (pace, done) => {
      syncs.push([pace, retainedLog.neededAfter]);
      const arriving = pace !== "paused" ? write(durable, arrivals.shift() ?? 1) : Promise.resolve();
      void arriving.then(() => durable.state.syncCopy(pace, done));
    };
    const state = new Proxy(durable.state, {
      get: (target, name) => (name === "syncCopy" ? syncCopy : (Reflect.get(target, name, target) as unknown)),
    });
    const defragmentation = createDefragmentation(durable, { state });
    await defragmentation.run();
    expect(syncs).toEqual([
      ["throttled", 11],
      ["throttled", 10_011],
      ["throttled", 13_011],
      ["unthrottled", 15_011],
      ["paused", 16_511],
    ]);
    expect(durable.state.reader.revision()).toBe(16_511);
  });

  it("does not start without disk space for a second file plus a margin", async () => {
    const durable = await start("inline");
    await write(durable, 100);
    const { inUseBytes } = durable.state.reader.size();
    const mebibyte = 1024 * 1024;
    // For a small store, the margin is its size again plus an eighth of 5% of the disk.
    let freeBytes = 2 * inUseBytes + mebibyte / 8 - 1;
    const defragmentation = createDefragmentation(durable, {
      diskSpace: async () => ({ freeBytes, totalBytes: 20 * mebibyte }),
    });
    const message =
      "not enough disk space to defragment: the new file needs 1 MiB in addition to the old file, but only 0 MiB are free";
    await expect(defragmentation.run()).rejects.toMatchObject({ code: Code.UNAVAILABLE, message });
    freeBytes += 1;
    await defragmentation.run();
    expect(durable.state.file).toBe("state-2.db");
  });

  it("waits while the space of the previous file is being freed, and logs each outcome", async () => {
    const durable = await start("inline");
    await write(durable, 100);
    const freeMebibytes = [100, 0, 2, 4, 100, 0, 2, 2];
    const logged: string[] = [];
    const record = (message: string): void => void logged.push(message);
    vi.spyOn(durable.state.reader, "size").mockReturnValue({ allocatedBytes: 1e7, inUseBytes: 1e7 });
    const defragmentation = createDefragmentation(durable, {
      clock: { monotonicMs: () => 0, after: (_ms, work) => systemClock.after(0, work) },
      logger: { ...silentLogger, info: record, warn: record },
      diskSpace: async () => ({ freeBytes: (freeMebibytes.shift() ?? 0) * 2 ** 20, totalBytes: 2e8 }),
    });
    await Promise.all([defragmentation.run(), defragmentation.run()]);
    await expect(defragmentation.run()).rejects.toThrow("only 2 MiB are free");
    expect([durable.state.file, freeMebibytes]).toEqual(["state-3.db", []]);
    const success = ["starting to defragment", "finished defragmenting"];
    expect(logged).toEqual([...success, ...success, "failed to defragment"]);
  });

  it("is cramped on a scarce disk from the start of its copy until the old file should be free", async () => {
    const durable = await start("inline");
    await write(durable, 10);
    let nowMs = 0;
    const cramped: boolean[] = [];
    const recordAt = (atMs: number): void => {
      nowMs = atMs;
      cramped.push(defragmentation.isCramped);
    };
    const state = withExportHook(durable, async () => recordAt(60_000));
    const defragmentation = createDefragmentation(durable, {
      state,
      clock: { ...systemClock, monotonicMs: () => nowMs },
    });
    defragmentation.isSpaceScarce = true;
    recordAt(0);
    await defragmentation.run();
    for (const atMs of [62_000, 63_000]) recordAt(atMs);
    expect(cramped).toEqual([false, true, true, false]);
  });

  it("waits for the state file lock, and fails if the member stops in the meantime", async () => {
    const durable = await start("inline");
    const [lock, callbacks] = [new Mutex(), new RunnerCallbacks()];
    const release = lock.tryTake();
    const running = createDefragmentation(durable, { lock, callbacks }).run();
    callbacks.close();
    release?.();
    await expect(running).rejects.toMatchObject(status.Stopped);
    expect(lock.tryTake()).toBeDefined();
    expect(readdirSync(directory.dir)).not.toContain("state-2.db");
  });
});
