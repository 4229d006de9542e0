/** Revisions that a restore or recovery has skipped: reads, history, compaction, checks, a crash and a downgrade. */
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import {
  mayHaveReached,
  raisedRevision,
  raiseMax,
  revisionMargin,
} from "../../../../src/base/revisions/revision-bump.js";
import { countBack } from "../../../../src/base/revisions/skips.js";
import { findDamage } from "../../../../src/server/state/file/inspect-state-file.js";
import { restoreState } from "../../../../src/server/state/file/restore.js";
import { clusterId, failure, op, range, StateFixture, toEnd } from "../state-fixture.js";

const [first, second] = [5_000_000_000, 20_000_000_000];
let fixture: StateFixture;
const skip = (next: number) =>
  fixture.ok({ $case: "skipRevisions", value: { shared: BigInt(fixture.reader.revision()), next: BigInt(next) } });
const readAt = (revision: number) => fixture.list("a", toEnd, { revision: BigInt(revision) });
const changesFrom = (from: number, { reader } = fixture) =>
  reader.changesSince(from, 100).map(({ revision }) => revision);

function scrub({ state }: StateFixture): void {
  while (!state.check(2).done);
}

beforeEach(() => {
  fixture = new StateFixture();
  fixture.put("a", "1");
  fixture.put("a", "2");
  skip(first);
  fixture.put("a", "3");
  skip(second);
});
afterEach(() => fixture.close());

it("refuses to read a skipped revision, also in a transaction, and reads all others", () => {
  expect([2, 3, first, first + 1, second].map(readAt)).toEqual([["a=1"], ["a=2"], ["a=2"], ["a=3"], ["a=3"]]);
  for (const revision of [4, first - 1, first + 2, second - 1]) {
    expect(() => readAt(revision)).toThrow(status.Compacted.message);
    const read = {
      request: { $case: "requestRange", value: range("a", toEnd, { revision: BigInt(revision) }) },
    } as const;
    expect(failure(fixture.txn({ success: [op.put("b", "1"), read] }))).toBe(status.Compacted.message);
  }
});

it("replays the history across skips, and ends at one", () => {
  expect([changesFrom(2), changesFrom(4), changesFrom(first + 2)]).toEqual([[2, 3, first + 1], [first + 1], []]);
  expect(fixture.put("a", "4")).toBe(second + 1);
  expect(changesFrom(first + 2)).toEqual([second + 1]);
});

it("ignores a skip that would not raise the revision", () => {
  skip(first);
  expect([fixture.reader.revision(), fixture.reader.skips().length]).toEqual([second, 2]);
});

it("compacts to the end of a skip if the target is inside it", () => {
  fixture.compact(1000);
  fixture.sweep();
  expect([fixture.reader.compactRevision(), readAt(first), changesFrom(first)]).toEqual([first, ["a=2"], [first + 1]]);
  scrub(fixture);
});

it.for([0, 1])("rebuilds the key index after a crash, and passes both checks, with %i writes after a skip", (count) => {
  if (count > 0) fixture.put("b", "1");
  fixture.state.commit();
  const crashed = new StateFixture({}, fixture);
  try {
    expect(crashed.list("a", toEnd)).toEqual(["a=3", "b=1"].slice(0, count + 1));
    scrub(crashed);
    crashed.state.exportTo(join(crashed.dir, "copy.db"));
    expect(findDamage(join(crashed.dir, "copy.db"))).toBeUndefined();
  } finally {
    crashed.close();
  }
});

it("compacts through the skips when the cluster version falls to one without them", () => {
  fixture.ok({ $case: "clusterVersionSet", value: { version: "3.10.0" } });
  expect(fixture.reader.compactRevision()).toBe(-1);
  const { compaction } = fixture.apply({ $case: "clusterVersionSet", value: { version: "3.9.0" } });
  expect(compaction).toEqual({ revision: second, previous: -1 });
  fixture.state.exportTo(join(fixture.dir, "state-2.db"));
  fixture.reopen({ file: "state-2.db" });
  expect([fixture.reader.skips(), readAt(second)]).toEqual([[], ["a=3"]]);
  scrub(fixture);
});

it("plans a skip in a restore, keeps the highest known revision through a second one, and drops the plan on request", () => {
  fixture.state.exportTo(join(fixture.dir, "state-2.db"));
  const restore = (bumpRevision: bigint | { known: number }) => {
    restoreState({ dir: fixture.dir, file: "state-2.db", clusterId, members: [], bumpRevision });
    fixture.reopen({ file: "state-2.db" });
    const planned = fixture.reader.plannedSkip();
    fixture.reopen({ file: "state-1.db" });
    return planned;
  };
  const planned = { shared: second, known: second + 70 };
  expect([restore({ known: second + 70 }), restore({ known: 0 }), restore(0n)]).toEqual([planned, planned, undefined]);
});

it("plans a skip beyond the writes that a busy cluster may have made since its last one", () => {
  for (let count = 0; count < 20; count += 1) fixture.put("a", "busy");
  fixture.state.exportTo(join(fixture.dir, "state-2.db"));
  restoreState({ dir: fixture.dir, file: "state-2.db", clusterId, members: [], bumpRevision: { known: 0 } });
  fixture.reopen({ file: "state-2.db" });
  expect(fixture.reader.plannedSkip()).toEqual({ shared: second + 20, known: second + 220 });
});

describe("arithmetic", () => {
  it("counts only the revisions that exist", () => {
    const back = (count: number) => countBack(fixture.reader.skips(), second + 2, count);
    expect([1, 2, 3, 4, 5].map(back)).toEqual([second + 1, second, first, 2, 1]);
  });

  const nowMs = Date.UTC(2027, 0, 9);

  it("raises above earlier recoveries, whichever copy it starts from", () => {
    const restored = raisedRevision(120, nowMs);
    const forced = raisedRevision(restored + 5000, nowMs + 1000);
    expect([forced - restored, raisedRevision(120, nowMs + 2000) - forced]).toEqual([10_000, 10_000]);
  });

  it.for([1000, 9999, 50_000])("raises by the margin after a minute of %i writes a second", (rate) => {
    const next = raisedRevision(120, nowMs);
    const revision = next + 60 * rate;
    const raised = raisedRevision(mayHaveReached([{ shared: 120, last: 120, next }], revision), nowMs + 60_000);
    expect(raised - revision).toBeGreaterThanOrEqual(revisionMargin);
  });

  it.for([
    ["the revision is ahead of the clock", 7_777_777_777_777, nowMs],
    ["the clock was reset", 120, Date.UTC(2026, 0, 1, 0, 0, 1)],
    ["the clock is far ahead", 120, Date.UTC(2090, 0)],
  ] as const)("raises by the margin if %s, and further in a later attempt", ([, known, atMs]) => {
    const raised = raisedRevision(known, atMs);
    expect(raised - known).toBeGreaterThanOrEqual(revisionMargin);
    expect(raised - known).toBeLessThanOrEqual(raiseMax);
    expect(raisedRevision(known, atMs + 60_000) - raised).toBe(600_000);
  });
});
