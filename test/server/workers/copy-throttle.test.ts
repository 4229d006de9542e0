/** When and how a copy of the state is throttled. Needs `dist`. */
import { existsSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import { openCopy } from "../../../src/server/state/open-state.js";
import { CopyPolicy, CopyThrottle, newStopFlag } from "../../../src/server/workers/copy-throttle.js";
import type { StateSummary } from "../../../src/server/workers/runner-interfaces.js";
import { apply, close, newDirectory, openDurable, puts, report } from "./runner-fixture.js";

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
    expect(new CopyPolicy().shouldThrottle(gigabyte, 0)).toBe(false);
    expect(afterWrites(1000).shouldThrottle(gigabyte, 69_000)).toBe(true);
    expect(afterWrites(1000).shouldThrottle(gigabyte, 71_000)).toBe(false);
  });

  it("does not throttle if the Raft log could not retain the writes that arrive meanwhile", () => {
    expect(afterWrites(500_000).shouldThrottle(12 * gigabyte, 60_000)).toBe(true);
    expect(afterWrites(1_000_000).shouldThrottle(12 * gigabyte, 60_000)).toBe(false);
    expect(afterWrites(5_000_000).shouldThrottle(gigabyte, 60_000)).toBe(true);
  });
});

function mockedThrottle() {
  const now = vi.spyOn(performance, "now").mockReturnValue(0);
  const wait = vi.spyOn(Atomics, "wait").mockReturnValue("timed-out");
  const throttle = new CopyThrottle(newStopFlag());
  const pauseAt = (nowMs: number, flush?: () => void): void => {
    now.mockReturnValue(nowMs);
    throttle.pause(flush);
  };
  return { now, wait, pauseAt };
}

describe("the throttle", () => {
  it("flushes after every 2 ms of work, not counting the flush", () => {
    const { now, wait, pauseAt } = mockedThrottle();
    const flushedMs: number[] = [];
    const flush = (): void => {
      flushedMs.push(performance.now());
      now.mockReturnValue(performance.now() + 10);
    };
    for (const nowMs of [1, 2, 13, 14]) pauseAt(nowMs, flush);
    expect(flushedMs).toEqual([2, 14]);
    expect(wait).not.toHaveBeenCalled();
  });

  it("sleeps as long as the work took if there is nothing to flush, up to a limit", () => {
    const { wait, pauseAt } = mockedThrottle();
    for (const nowMs of [1, 7, 5000]) pauseAt(nowMs);
    expect(wait.mock.calls.map((call) => call[3])).toEqual([7, 50]);
  });
});

async function prepareCopy(isThrottled: boolean) {
  const directory = newDirectory();
  onTestFinished(() => directory.remove());
  const onFatal = vi.fn();
  const durable = await openDurable({ mode: "threaded", dir: directory.dir, onFatal });
  const applied = vi.spyOn(CopyPolicy.prototype, "applied");
  vi.spyOn(CopyPolicy.prototype, "shouldThrottle").mockReturnValue(isThrottled);
  for (let n = 0; n < 20; n += 1) await apply(durable, puts(2 + n * 100, 100, 10_000));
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

  it("is throttled while it catches up and merges, but never while the member is paused", async () => {
    const { durable, path, startCopy } = await prepareCopy(false);
    await startCopy();
    await close(durable);
    const pause = vi.fn();
    const copy = openCopy({ dir: dirname(path), file: basename(path) }, { pause });
    try {
      copy.apply(puts(2002, 600), "paused");
      copy.makeDurable("paused");
      expect(pause).not.toHaveBeenCalled();
      copy.apply(puts(2602, 600), "running");
      expect(pause).toHaveBeenCalledOnce();
      copy.makeDurable("running");
      expect(pause.mock.calls.length).toBeGreaterThan(1);
    } finally {
      copy.close();
    }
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
