/** How requests to truncate the WAL are scheduled. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { Checkpoints } from "../../../src/server/workers/wal-checkpoints.js";

/** `started` holds the last step of each checkpoint, which the test completes. */
function setUp() {
  const dir = mkdtempSync(join(tmpdir(), "litecd-wal-truncation-"));
  const path = join(dir, "state.db");
  for (const file of [path, `${path}-wal`]) writeFileSync(file, "");
  const started: { part: string; complete: () => void }[] = [];
  const checkpoints = new Checkpoints({
    path,
    syncs: false,
    checkpointMost: (done) => done(),
    checkpointRest: (part, complete) => started.push({ part, complete }),
    onFailure: vi.fn(),
  });
  onTestFinished(() => {
    checkpoints.releaseFiles();
    rmSync(dir, { recursive: true });
  });
  return { checkpoints, started };
}

it("runs a separate checkpoint for a truncation that is requested during another checkpoint", () => {
  const { checkpoints, started } = setUp();
  const done = vi.fn();
  checkpoints.changed({ entries: 1000 });
  checkpoints.truncate(done);
  started[0]?.complete();
  expect(started.map(({ part }) => part)).toEqual(["rest", "truncate"]);
  expect(done).not.toHaveBeenCalled();
  started[1]?.complete();
  expect(done).toHaveBeenCalledOnce();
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
