/** The ages from which the metrics distinguish a stalled disk from a long apply. */
import { expect, it } from "vitest";
import { RaftDriver } from "../../../src/server/replica/raft-driver.js";

it("does not blame the disk for a write that waits behind an apply", () => {
  const world = { nowMs: 0, applyingMs: 0, isWritingLog: false };
  const effects = [{ append: {}, send: [], reads: [], rejected: [], needSnapshot: [] }];
  const driver = new RaftDriver({
    core: { appliedIndex: 0, committedOnceDurable: () => [], take: () => effects.pop() },
    clock: { monotonicMs: () => world.nowMs },
    log: { append: () => {} },
    state: { applyingMs: () => world.applyingMs, isWritingLog: () => world.isWritingLog },
    schedule: (run: () => void) => run(),
    onIteration: () => {},
    onFatal: (error: unknown) => expect.unreachable(String(error)),
  } as never);
  driver.schedule();
  world.nowMs = 5_000;
  expect(driver.pendingWork()).toEqual({ pendingWriteMs: 5_000, applyingMs: 0 });
  world.applyingMs = 4_000;
  expect(driver.pendingWork()).toEqual({ pendingWriteMs: 0, applyingMs: 4_000 });
  world.isWritingLog = true;
  expect(driver.pendingWork()).toEqual({ pendingWriteMs: 5_000, applyingMs: 4_000 });
});
