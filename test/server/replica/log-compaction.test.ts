/** When the Raft log is compacted, and how far. */
import { expect, it } from "vitest";
import type { Membership } from "../../../src/server/raft/types.js";
import { LogCompactor } from "../../../src/server/replica/log-compaction.js";

const withLearner = { voters: [1n], learners: [2n] };
const alone = { voters: [1n], learners: [] };

/** Returns the indexes up to which the log is compacted after one batch. */
function compactions(log: { appliedIndex: number; logBytes?: number; membership: Membership }, pinned?: number) {
  const core = { firstIndex: 1, logBytes: 0, ...log };
  const compacted: number[] = [];
  const compactor = new LogCompactor({
    core,
    state: { makeDurable: (done) => done(core.appliedIndex) },
    limits: { catchUpEntries: 5000, logSlackEntries: 10_000, logBytesMax: 1000 },
    pinned: () => pinned,
    step: (event) => {
      if (event.kind !== "compact") return;
      compacted.push(event.index);
      core.firstIndex = event.index + 1;
      core.logBytes = 0;
    },
    clock: { monotonicMs: () => 0 },
    observer: undefined,
  });
  compactor.applied();
  return compacted;
}

it("discards the entries of a long pin in several steps, even if no more batches follow", () => {
  expect(compactions({ appliedIndex: 60_000, membership: withLearner })).toEqual([15_001, 30_002, 45_003]);
});

it.each([
  [14_999, 250, [], []],
  [15_000, 0, [10_000], [15_000]],
  [100, 251, [], [100]],
  [100, 1001, [51], [100]],
])("keeps entries only for other members: %i entries, %i bytes", (appliedIndex, logBytes, shared, single) => {
  expect(compactions({ appliedIndex, logBytes, membership: withLearner })).toEqual(shared);
  expect(compactions({ appliedIndex, logBytes, membership: alone })).toEqual(single);
});

it("keeps pinned entries on a single member", () => {
  expect(compactions({ appliedIndex: 15_000, membership: alone }, 700)).toEqual([700]);
});

it("syncs the state again only to discard entries that the last sync did not cover", () => {
  const core = { firstIndex: 1, logBytes: 0, appliedIndex: 0, membership: alone };
  const events: string[] = [];
  let pinned = 0;
  const compactor = new LogCompactor({
    core,
    state: {
      makeDurable: (done) => {
        events.push("sync");
        done(core.appliedIndex);
      },
    },
    limits: { catchUpEntries: 5, logSlackEntries: 10, logBytesMax: 1000 },
    pinned: () => pinned,
    step: (event) => {
      if (event.kind !== "compact") return;
      events.push(`compact ${event.index}`);
      core.firstIndex = event.index + 1;
    },
    clock: { monotonicMs: () => 0 },
    observer: undefined,
  });
  for ([core.appliedIndex, pinned] of [
    [20, 3],
    [40, 20],
    [60, 21],
  ] as const)
    compactor.applied();
  expect(events).toEqual(["sync", "compact 3", "compact 20", "sync", "compact 21"]);
});
