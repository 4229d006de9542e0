/** When and how a copy of the state is throttled. Needs `dist`. */
import { existsSync, statSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import { readStateSummary } from "../../../src/server/state/file/inspect-state-file.js";
import { openCopy } from "../../../src/server/state/file/open-state.js";
import { CopyPolicy, CopyThrottle } from "../../../src/server/workers/copy-throttle.js";
import type { StateSummary } from "../../../src/server/workers/runner-interfaces.js";
import { Checkpoints } from "../../../src/server/workers/wal-checkpoints.js";
import { appendAndApply, close, newDirectory, openDurable, puts, report } from "./runner-fixture.js";

afterEach(() => void vi.restoreAllMocks());

/** Returns a policy after writes at a steady rate during the first minute. */
function afterWrites(bytesPerSecond: number): CopyPolicy {
  const policy = new CopyPolicy();
  for (let nowMs = 0; nowMs <= 60_000; nowMs += 100) policy.applied(bytesPerSecond / 10, nowMs);
  return policy;
}

describe("the policy", () => {
  const gigabyte = 1e9;

  it("throttles only shortly after a write", () => {
    expect(new CopyPolicy().startCopy(gigabyte, 0)).toBe(false);
    expect(afterWrites(1000).startCopy(gigabyte, 69_000)).toBe(true);
    expect(afterWrites(1000).startCopy(gigabyte, 71_000)).toBe(false);
  });

  it("does not throttle if the Raft log could not retain the writes that arrive meanwhile", () => {
    expect(afterWrites(500_000).startCopy(12 * gigabyte, 60_000)).toBe(true);
    expect(afterWrites(1_000_000).startCopy(12 * gigabyte, 60_000)).toBe(false);
    expect(afterWrites(5_000_000).startCopy(gigabyte, 60_000)).toBe(true);
  });
});

function mockedThrottle(policy = new CopyPolicy()) {
  const now = vi.spyOn(performance, "now").mockReturnValue(0);
  const wait = vi.spyOn(Atomics, "wait").mockReturnValue("timed-out");
  const throttle = new CopyThrottle(policy.signals);
  const pauseAt = (nowMs: number, flush?: () => number): void => {
    now.mockReturnValue(nowMs);
    throttle.pause(flush);
  };
  return { now, wait, pauseAt };
}

/** Starts the copy of 6 GB, which should take 90 s. Returns for each period whether the copy is throttled at its end. */
function throttledAfter(periods: readonly (readonly [seconds: number, bytesPerSecond: number])[]): boolean[] {
  const policy = afterWrites(500_000);
  let nowMs = 60_000;
  expect(policy.startCopy(6e9, nowMs)).toBe(true);
  const { pauseAt } = mockedThrottle(policy);
  return periods.map(([seconds, bytesPerSecond]) => {
    for (let second = 0; second < seconds; second += 1) policy.applied(bytesPerSecond, (nowMs += 1000));
    const flush = vi.fn(() => 0);
    pauseAt(nowMs, flush);
    return flush.mock.calls.length > 0;
  });
}

describe("the throttle", () => {
  it("flushes after every 2 ms of work, not counting the flush", () => {
    const { now, wait, pauseAt } = mockedThrottle();
    const flushedMs: number[] = [];
    const flush = (): number => {
      flushedMs.push(performance.now());
      now.mockReturnValue(performance.now() + 10);
      return 100_000;
    };
    for (const nowMs of [1, 2, 13, 14]) pauseAt(nowMs, flush);
    expect(flushedMs).toEqual([2, 14]);
    expect(wait).not.toHaveBeenCalled();
  });

  it("sleeps after a flush if the copy is faster than 64 MiB/s", () => {
    const { wait, pauseAt } = mockedThrottle();
    pauseAt(2, () => 2 ** 20);
    expect(wait.mock.calls.map((call) => call[3])).toEqual([expect.closeTo(1000 / 64 - 2)]);
  });

  it("sleeps as long as the work took if there is nothing to flush, up to a limit", () => {
    const { wait, pauseAt } = mockedThrottle();
    for (const nowMs of [1, 7, 5000]) pauseAt(nowMs);
    expect(wait.mock.calls.map((call) => call[3])).toEqual([7, 50]);
  });

  it("collects garbage on Bun, because a copy never returns to the event loop", () => {
    const gc = vi.fn();
    vi.stubGlobal("Bun", { gc });
    onTestFinished(() => void vi.unstubAllGlobals());
    mockedThrottle().pauseAt(1e9);
    expect(gc).toHaveBeenCalledOnce();
  });

  it("is suspended during a burst of writes", () => {
    const quiet = [30, 500_000] as const;
    expect(throttledAfter([quiet, [5, 10e6], quiet])).toEqual([true, false, true]);
  });

  it("is suspended if the copy is so slow that the retained writes reach their limit", () => {
    const longer = [250, 500_000] as const;
    expect(throttledAfter([longer, longer])).toEqual([true, false]);
  });

  it("stays suspended after that, so that the copy catches up at full speed", () => {
    expect(
      throttledAfter([
        [500, 500_000],
        [100, 1000],
      ]),
    ).toEqual([false, false]);
  });
});

async function prepareCopy(isThrottled: boolean) {
  const directory = newDirectory();
  onTestFinished(() => directory.remove());
  const onFatal = vi.fn();
  const durable = await openDurable({ mode: "threaded", dir: directory.dir, onFatal });
  const applied = vi.spyOn(CopyPolicy.prototype, "applied");
  vi.spyOn(CopyPolicy.prototype, "startCopy").mockReturnValue(isThrottled);
  for (let n = 0; n < 20; n += 1) await appendAndApply(durable, puts(2 + n * 100, 100, 10_000));
  expect(applied.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBeGreaterThan(20e6);
  const path = join(directory.dir, "copy.db");
  const startCopy = () => report<StateSummary | ExportFailed>((done) => durable.state.exportTo(path, done));
  return { durable, path, startCopy, onFatal };
}

describe("a member's copy", () => {
  it("is intact if it was throttled", async () => {
    const { durable, path, startCopy } = await prepareCopy(true);
    const facts = await startCopy();
    const received = await report((done) => durable.state.receive(path, done));
    await close(durable);
    expect(facts).toMatchObject({ appliedIndex: 2001 });
    expect(received).toEqual({ kind: "intact", facts });
  });

  it.each([
    { isSuspended: false, applySteps: 12 },
    { isSuspended: true, applySteps: 1 },
  ])("catches up and merges in steps, but only at the throttled pace: %o", async ({ isSuspended, applySteps }) => {
    const { durable, path, startCopy } = await prepareCopy(false);
    await startCopy();
    await close(durable);
    const pause = vi.fn();
    const copy = openCopy({ dir: dirname(path), file: basename(path) }, { pause, isSuspended });
    try {
      copy.apply(puts(2002, 650), "paused");
      copy.makeDurable("paused");
      expect(pause).not.toHaveBeenCalled();
      const walBytes = statSync(`${path}-wal`).size;
      copy.apply(puts(2652, 600, 3000), "throttled");
      expect(pause).toHaveBeenCalledTimes(applySteps);
      // Frequent checkpoints let SQLite reuse the WAL.
      expect(statSync(`${path}-wal`).size > walBytes + 1e6).toBe(isSuspended);
      copy.makeDurable("throttled");
      expect(pause).toHaveBeenCalledTimes(applySteps + 12);
      copy.apply(puts(3252, 600), "unthrottled");
      copy.makeDurable("unthrottled");
      expect(pause).toHaveBeenCalledTimes(applySteps + 12);
    } finally {
      copy.close();
    }
    expect(readStateSummary(path)).toMatchObject({ appliedIndex: 3851 });
  });

  it("leaves the WAL of the file that it replaces alone, until the copy is abandoned", async () => {
    const { durable, path } = await prepareCopy(true);
    const truncate = vi.spyOn(Checkpoints.prototype, "truncate");
    const { state } = durable;
    await report((done) => state.exportTo(path, done, "replacement"));
    const entries = puts(2002, 10, 1000);
    await appendAndApply(durable, entries);
    await report((done) => state.applyToCopy({ file: basename(path), entries, pace: "throttled" }, done));
    expect(truncate).not.toHaveBeenCalled();
    await report<void>((done) => state.leaveCopy(done));
    await vi.waitFor(() => expect(state.walBytes()).toBe(0), { timeout: 20_000 });
    await close(durable);
  });

  it.each([true, false])("is aborted by a shutdown only if it is throttled (%s)", async (isThrottled) => {
    const { durable, path, startCopy, onFatal } = await prepareCopy(isThrottled);
    // Close in the same tick, before the request is sent, so that the copy cannot finish first.
    const exported = startCopy();
    await report<void>((done) => durable.state.close(done));
    expect((await exported) instanceof ExportFailed).toBe(isThrottled);
    expect(existsSync(path)).toBe(!isThrottled);
    expect(onFatal).not.toHaveBeenCalled();
  });
});
