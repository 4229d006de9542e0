/** The size of the steps in which the Raft log is compacted. */
import { expect, it } from "vitest";
import { LogCompactor } from "../../../src/server/replica/log-compaction.js";

it("discards the entries of a long pin in several steps", () => {
  const core = { appliedIndex: 60_000, firstIndex: 1, logBytes: 0 };
  const compacted: number[] = [];
  const compactor = new LogCompactor({
    core,
    state: { makeDurable: (done) => done(core.appliedIndex) },
    limits: { catchUpEntries: 5000, logSlackEntries: 10_000, logBytesMax: 1 },
    pinned: () => undefined,
    step: (event) => {
      if (event.kind !== "compact") return;
      compacted.push(event.index);
      core.firstIndex = event.index + 1;
    },
    clock: { monotonicMs: () => 0 },
    observer: undefined,
  });
  for (let batch = 0; batch < 10; batch += 1) compactor.applied();
  expect(compacted).toEqual([15_001, 30_002, 45_003]);
});
