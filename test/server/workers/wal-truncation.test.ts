/** How truncations of the WAL are scheduled, and how checkpoints are postponed. */
import { mkdtempSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type CheckpointOptions, Checkpoints } from "../../../src/server/workers/wal-checkpoints.js";

/** `started` holds the last step of each checkpoint, which the test completes. */
function setUp(checkpointMost: CheckpointOptions["checkpointMost"] = (done) => done()) {
  const dir = mkdtempSync(join(tmpdir(), "litecd-wal-truncation-"));
  const path = join(dir, "state.db");
  for (const file of [path, `${path}-wal`]) writeFileSync(file, "");
  const started: { part: string; complete: () => void }[] = [];
  const checkpoints = new Checkpoints({
    path,
    syncs: false,
    checkpointMost,
    closing: AbortSignal.abort(),
    checkpointRest: (part, complete) => started.push({ part, complete }),
    onFailure: vi.fn(),
  });
  onTestFinished(() => {
    checkpoints.releaseFiles();
    rmSync(dir, { recursive: true });
  });
  return { checkpoints, started, wal: `${path}-wal` };
}

it("runs a separate checkpoint for a truncation that is requested during another checkpoint", () => {
  const { checkpoints, started } = setUp();
  const done = vi.fn();
  checkpoints.changed(16_000);
  checkpoints.truncate(done);
  started[0]?.complete();
  expect(started.map(({ part }) => part)).toEqual(["rest", "truncate"]);
  expect(done).not.toHaveBeenCalled();
  started[1]?.complete();
  expect(done).toHaveBeenCalledOnce();
});

it("shrinks a large WAL file step by step before it truncates the file", async () => {
  const { checkpoints, started, wal } = setUp();
  const step = 8 * 1024 * 1024;
  truncateSync(wal, 3 * step);
  checkpoints.truncateSoon();
  for (let at = 0; at < 4; at += 1) {
    // The last step finds nothing left to free.
    if (started[at]?.part === "shrink") truncateSync(wal, Math.max(step, statSync(wal).size - step));
    started[at]?.complete();
    await vi.waitFor(() => expect(started).toHaveLength(at + 2));
  }
  expect(started.map(({ part }) => part)).toEqual(["restart", "shrink", "shrink", "shrink", "truncate"]);
});

it.each([
  ["few pages are left", [90_000, 20_000, 4000, 999]],
  ["the number of pages stops falling", [90_000, 20_000, 20_000]],
])("checkpoints in the background before a truncation until %s", (_, pagesPerPass) => {
  const passes: (() => void)[] = [];
  const { checkpoints, started } = setUp((done) => passes.push(done));
  checkpoints.truncateSoon();
  for (const pages of pagesPerPass) {
    expect(started).toEqual([]);
    checkpoints.changed(pages);
    passes.shift()?.();
  }
  expect([passes, started.map(({ part }) => part)]).toEqual([[], ["truncate"]]);
});

it("ignores truncateSoon while a truncation is pending", () => {
  const { checkpoints, started } = setUp();
  checkpoints.truncateSoon();
  checkpoints.truncateSoon();
  started[0]?.complete();
  expect(started.map(({ part }) => part)).toEqual(["truncate"]);
});

it("calls back pending and later requests once it is stopped", () => {
  const { checkpoints } = setUp();
  const done = vi.fn();
  checkpoints.truncate(done);
  checkpoints.stop();
  checkpoints.truncate(done);
  expect(done).toHaveBeenCalledTimes(2);
});

describe("around a copy", () => {
  it("truncates the WAL afterwards", () => {
    const { checkpoints, started } = setUp();
    checkpoints.copied();
    expect(started.map(({ part }) => part)).toEqual(["truncate"]);
  });

  it("postpones all checkpoints until the WAL has doubled after the copy", () => {
    const most = vi.fn((done: () => void) => done());
    const { checkpoints, started } = setUp(most);
    checkpoints.postpone();
    checkpoints.changed(100_000);
    checkpoints.copied();
    checkpoints.changed(100_000);
    checkpoints.begin();
    expect(most).not.toHaveBeenCalled();
    checkpoints.changed(20_000);
    expect(started.map(({ part }) => part)).toEqual(["truncate"]);
  });

  it.each([1, 2])("ends a checkpoint that is postponed during pass %i", (passesRun) => {
    const passes: (() => void)[] = [];
    const { checkpoints, started } = setUp((done) => passes.push(done));
    checkpoints.changed(1000);
    if (passesRun === 2) passes.shift()?.();
    checkpoints.postpone();
    passes.shift()?.();
    expect([passes, started]).toEqual([[], []]);
    checkpoints.truncateSoon();
    expect(passes).toHaveLength(1);
  });

  it("resumes regular checkpoints after a truncation", () => {
    const { checkpoints, started } = setUp();
    checkpoints.postpone();
    checkpoints.truncateSoon();
    started[0]?.complete();
    checkpoints.changed(20_000);
    expect(started.map(({ part }) => part)).toEqual(["truncate", "rest"]);
  });

  it("does not postpone during a truncation, which turns the automatic checkpoints back on", () => {
    const { checkpoints, started } = setUp();
    checkpoints.truncateSoon();
    checkpoints.postpone();
    started[0]?.complete();
    checkpoints.copied();
    expect(started.map(({ part }) => part)).toEqual(["truncate", "truncate"]);
  });
});

it("checkpoints a smaller, random number of pages if they take more than a second to accumulate", () => {
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  const random = vi.spyOn(Math, "random").mockReturnValueOnce(0).mockReturnValueOnce(0.99).mockReturnValue(0.5);
  onTestFinished(() => [clock, random].forEach((spy) => spy.mockRestore()));
  const { checkpoints, started } = setUp();
  const countAfter = (pages: number, atMs: number): number => {
    clock.mockReturnValue(atMs);
    checkpoints.changed(pages);
    return started.length;
  };
  expect([countAfter(5999, 0), countAfter(1, 0)]).toEqual([0, 1]);
  started[0]?.complete();
  expect([countAfter(9959, 1000), countAfter(1, 1000)]).toEqual([1, 2]);
  started[1]?.complete();
  expect([countAfter(15_999, 1999), countAfter(0, 2000)]).toEqual([2, 3]);
});
