/** When the replica commits the state, and when and in which steps it merges the key index. */
import { describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { StateUpkeep } from "../../../src/server/maintenance/state-upkeep.js";
import { RunnerCallbacks } from "../../../src/server/replica/runner-callbacks.js";
import type { Applied } from "../../../src/server/state/types.js";
import type { MergeProgress } from "../../../src/server/workers/runner-interfaces.js";

const writeOf = (puts: number) => [{ changes: { counts: { puts, deletes: 0 } } }] as unknown as Applied[];
const write = writeOf(1);
const noChange = [{ changes: undefined }] as unknown as Applied[];
const minute = 60_000;

/** `commits`, `steps` and `pauses` hold the requests in flight, which the test completes. */
function setUp() {
  const commits: (() => void)[] = [];
  const steps: { readonly keys: number; readonly done: (progress: MergeProgress) => void }[] = [];
  const callbacks = new RunnerCallbacks();
  const pauses: (() => void)[] = [];
  const scanLoad = { isHigh: false };
  const upkeep = new StateUpkeep({
    state: {
      commit: (done) => void commits.push(done),
      mergeStep: (keys, done) => void steps.push({ keys, done }),
      reader: { isScanLoadHigh: () => scanLoad.isHigh },
    },
    callbacks,
    clock: {
      after: (_delayMs, done) => {
        pauses.push(done);
        return () => undefined;
      },
    },
  });
  /** Completes the only step in flight, and returns its size. */
  const finishStep = (keysLeft: number, durationMs = 5): number => {
    expect(steps).toHaveLength(1);
    const step = steps.pop();
    step?.done({ keysLeft, durationMs });
    return step?.keys ?? 0;
  };
  const idleFrom = (nowMs: number): void => {
    upkeep.tick(nowMs);
    upkeep.tick(nowMs + minute);
  };
  return { upkeep, commits, steps, pauses, scanLoad, callbacks, finishStep, idleFrom };
}

describe("the group commit", () => {
  it("runs 400 ms after the last batch, and not while nothing is applied", () => {
    const { upkeep, commits } = setUp();
    upkeep.tick(0);
    expect(commits).toHaveLength(0);
    upkeep.applied(noChange);
    upkeep.tick(100);
    upkeep.tick(499);
    expect(commits).toHaveLength(0);
    upkeep.tick(500);
    expect(commits).toHaveLength(1);
    commits.pop()?.();
    upkeep.tick(minute);
    expect(commits).toHaveLength(0);
  });

  it.each([
    [100, [5000, 10_100]],
    [10, [5000, 10_010]],
  ])("after one write in each tick of %i ms runs at %j ms", (tickMs, expected) => {
    const { upkeep, commits } = setUp();
    const timesMs: number[] = [];
    for (let nowMs = 0; nowMs < 12_000; nowMs += tickMs) {
      upkeep.applied(write);
      upkeep.tick(nowMs);
      if (commits.length > 0) timesMs.push(nowMs);
      commits.pop()?.();
    }
    expect(timesMs).toEqual(expected);
  });

  it("waits for the commit in flight, and then covers the batches that were applied meanwhile", () => {
    const { upkeep, commits } = setUp();
    for (const nowMs of [0, 1000]) {
      upkeep.applied(write);
      upkeep.tick(nowMs);
      upkeep.tick(nowMs + 500);
    }
    expect(commits).toHaveLength(1);
    commits.pop()?.();
    upkeep.tick(2000);
    expect(commits).toHaveLength(1);
  });
});

describe("the idle merge", () => {
  it("runs once after a start, because the index may lag after a crash", () => {
    const { steps, finishStep, idleFrom } = setUp();
    idleFrom(0);
    finishStep(1000);
    finishStep(0);
    idleFrom(2 * minute);
    expect(steps).toHaveLength(0);
  });

  it("is postponed by changes of keys, but not by other entries", () => {
    const { upkeep, steps } = setUp();
    for (const [batch, fromMs, expected] of [
      [write, 0, 0],
      [noChange, minute, 1],
    ] as const) {
      for (let nowMs = fromMs; nowMs < fromMs + minute; nowMs += 1000) {
        upkeep.applied(batch);
        upkeep.tick(nowMs);
      }
      expect(steps).toHaveLength(expected);
    }
  });

  it("stops at a write, and resumes in the next quiet period", () => {
    const { upkeep, steps, finishStep, idleFrom } = setUp();
    idleFrom(0);
    upkeep.applied(write);
    finishStep(1000);
    expect(steps).toHaveLength(0);
    idleFrom(2 * minute);
    expect(steps).toHaveLength(1);
  });

  it("neither waits for a quiet period nor stops at a write if the disk is nearly full", () => {
    const { upkeep, steps, finishStep } = setUp();
    upkeep.isDiskTight = true;
    upkeep.tick(0);
    upkeep.applied(write);
    upkeep.tick(100);
    finishStep(1000);
    expect(steps).toHaveLength(1);
  });

  it("ends when the member stops", () => {
    const { steps, callbacks, finishStep, idleFrom } = setUp();
    idleFrom(0);
    callbacks.close();
    finishStep(1000);
    expect(steps).toHaveLength(0);
  });

  it("grows fast steps up to a limit, and shrinks slow steps down to their first size", () => {
    const { finishStep, idleFrom } = setUp();
    idleFrom(0);
    const fast = Array.from({ length: 20 }, () => finishStep(1e6, 0));
    expect(fast.at(-1)).toBeGreaterThan(4 * (fast[0] ?? 0));
    expect(fast.at(-1)).toBe(fast.at(-2));
    finishStep(1e6, minute);
    expect(finishStep(1e6)).toBe(fast[0]);
  });
});

describe("the merge for scans", () => {
  it("starts at a tick in spite of writes, and runs one step at a time until the scan load is low", () => {
    const { upkeep, steps, pauses, scanLoad, finishStep } = setUp();
    upkeep.applied(write);
    upkeep.tick(0);
    expect(steps).toHaveLength(0);
    scanLoad.isHigh = true;
    upkeep.tick(100);
    upkeep.tick(200);
    finishStep(2000);
    scanLoad.isHigh = false;
    finishStep(1000);
    upkeep.tick(300);
    expect([steps, pauses]).toEqual([[], []]);
  });

  it("pauses after a step during which keys were written", () => {
    const { upkeep, steps, pauses, scanLoad, finishStep } = setUp();
    scanLoad.isHigh = true;
    upkeep.tick(0);
    upkeep.applied(write);
    finishStep(1000);
    upkeep.tick(100);
    expect(steps).toHaveLength(0);
    pauses.pop()?.();
    expect(steps).toHaveLength(1);
  });

  it("ends when the member stops", () => {
    const { upkeep, steps, callbacks, scanLoad, finishStep } = setUp();
    scanLoad.isHigh = true;
    upkeep.tick(0);
    callbacks.close();
    finishStep(1000);
    expect(steps).toHaveLength(0);
  });
});

/** Runs `mergeMost`, and counts the merged keys and the pauses. Each step also adds `arriving` keys. */
async function mergeMost(unmerged: number, arriving: (keys: number) => number) {
  const counts = { merged: 0, steps: 0, pauses: 0 };
  let keysLeft = unmerged;
  const mergeStep = (keys: number, done: (progress: MergeProgress) => void): void => {
    counts.merged += keys;
    counts.steps += 1;
    keysLeft = Math.max(keysLeft - keys, 0) + arriving(keys);
    upkeep.applied(writeOf(arriving(keys)));
    expect(counts.merged).toBeLessThan(20 * unmerged);
    done({ keysLeft, durationMs: 5 });
  };
  const after = (_delayMs: number, done: () => void) => {
    counts.pauses += 1;
    queueMicrotask(done);
    return () => undefined;
  };
  const upkeep = new StateUpkeep({
    state: { commit: (done) => done(), mergeStep, reader: { isScanLoadHigh: () => false } },
    callbacks: new RunnerCallbacks(),
    clock: { after },
  });
  await upkeep.mergeMost();
  return counts;
}

describe("the merge before a snapshot", () => {
  it("leaves only a small part of the keys, without pauses if nothing is written", async () => {
    const { merged, pauses } = await mergeMost(100_000, () => 0);
    expect([merged > 90_000, pauses]).toEqual([true, 0]);
  });

  it("pauses between its steps under a light load", async () => {
    const { merged, steps, pauses } = await mergeMost(100_000, () => 3);
    expect([merged > 90_000, pauses]).toEqual([true, steps - 1]);
  });

  it("does not pause, and gives up, if changes arrive faster than they are merged", async () => {
    const { merged, pauses } = await mergeMost(100_000, (keys) => 2 * keys);
    expect([merged > 100_000, pauses]).toEqual([true, 0]);
  });

  it("rejects when the member stops, and so does a requested commit", async () => {
    const { upkeep, callbacks } = setUp();
    const waits = [upkeep.mergeMost(), upkeep.commit()];
    callbacks.close();
    await Promise.all(waits.map((wait) => expect(wait).rejects.toMatchObject(status.Stopped)));
  });
});
