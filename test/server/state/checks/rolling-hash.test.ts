/** Tests of the rolling state hash: it is equal on all members that applied the same log, and differs for any other history. */
import { join } from "node:path";
import { afterEach, describe, expect, it } from "vitest";
import type { Entry } from "../../../../src/server/raft/types.js";
import type { CommandBody, StateMark } from "../../../../src/server/state/types.js";
import { fc } from "../../../support/fast-check.js";
import { checkpoint, command } from "../command-arbitraries.js";
import { memberId, put, StateFixture } from "../state-fixture.js";

const markIntervalEntries = 16;
const fixtures: StateFixture[] = [];
afterEach(() => {
  for (const fixture of fixtures.splice(0)) fixture.close();
});

function member(): StateFixture {
  const fixture = new StateFixture({ markIntervalEntries });
  fixtures.push(fixture);
  return fixture;
}

/** Returns a random log with many kinds of state changes. */
function history(seed: number, length: number): readonly Entry[] {
  const source = member();
  const others: readonly CommandBody[] = [
    { $case: "alarm", value: { action: 1, memberID: memberId, alarm: 1 } },
    { $case: "alarm", value: { action: 2, memberID: memberId, alarm: 1 } },
    { $case: "memberPublish", value: { id: memberId, name: "one", clientUrls: ["http://one:2379"] } },
    { $case: "clusterVersionSet", value: { version: "3.7.0" } },
    { $case: "downgrade", value: { action: 1, version: "3.6.0" } },
    { $case: "downgrade", value: { action: 2, version: "" } },
  ];
  const bodies = fc.sample(
    fc.oneof(
      { weight: 8, arbitrary: command },
      { weight: 1, arbitrary: checkpoint },
      { weight: 1, arbitrary: fc.constantFrom(...others) },
    ),
    { seed, numRuns: length },
  );
  return bodies.map((body, at) => {
    const entry = source.entry(body, at + 1);
    if (at % 11 === 3) return { ...entry, kind: "noop", data: new Uint8Array(0) };
    if (at % 17 !== 5) return entry;
    const add: CommandBody = { $case: "memberAdd", value: { id: BigInt(at), peerUrls: [], learner: true } };
    return source.changeEntry({ op: "addLearner", member: BigInt(at) }, add, at + 1);
  });
}

/** Applies entries in batches, cycling through `sizes`. Calls `between` after each batch. */
function replay(
  fixture: StateFixture,
  entries: readonly Entry[],
  sizes: readonly number[],
  between = (): void => {},
): void {
  let at = 0;
  for (let batch = 0; at < entries.length; batch += 1) {
    const size = sizes[batch % sizes.length] ?? 1;
    fixture.state.apply(entries.slice(at, at + size));
    at += size;
    between();
  }
}

function noopAt(index: number): Entry {
  return { index, term: 1, kind: "noop", data: new Uint8Array(0) };
}

/** Returns the marks of a member that applied `entries` with the entry at `at` replaced by `body`. */
function marksWith(entries: readonly Entry[], at: number, body: CommandBody): readonly StateMark[] {
  const fixture = member();
  const replaced = entries.map((entry, position) => (position === at ? fixture.entry(body, at + 1) : entry));
  replay(fixture, replaced, [20]);
  return fixture.reader.stateMarks();
}

function storedHash(fixture: StateFixture): unknown {
  return fixture.rows("SELECT v FROM meta WHERE k = 'state_hash'");
}

describe("marks", () => {
  it("do not depend on batch sizes, compaction progress or restarts", () => {
    const entries = history(1, 300);
    const [single, batched, restarted] = [member(), member(), member()];
    replay(single, entries, [1], () => single.state.compactStep(1));
    replay(batched, entries, [3, 40, 1, 7, 64]);
    replay(restarted, entries, [29], () => restarted.reopen({ markIntervalEntries }));
    expect(single.reader.stateMarks()).toHaveLength(8);
    expect(batched.reader.stateMarks()).toEqual(single.reader.stateMarks());
    expect(restarted.reader.stateMarks()).toEqual(single.reader.stateMarks());
    expect([storedHash(batched), storedHash(restarted)]).toEqual([storedHash(single), storedHash(single)]);
    expect(batched.reader.hashAll()).toBe(single.reader.hashAll());
  });

  it("are recorded at every interval, and the last eight are retained", () => {
    const fixture = member();
    replay(fixture, history(2, 200), [50]);
    expect(fixture.reader.stateMarks().map(({ index }) => index)).toEqual([80, 96, 112, 128, 144, 160, 176, 192]);
  });

  it("are 1024 entries apart by default", () => {
    const fixture = new StateFixture();
    fixtures.push(fixture);
    fixture.state.apply(Array.from({ length: 2100 }, (_, at) => noopAt(at + 2)));
    expect(fixture.reader.stateMarks()).toEqual([
      { index: 1024, hash: 0 },
      { index: 2048, hash: 0 },
    ]);
  });

  it("are included in a copy of the file, and continue from there", () => {
    const entries = history(3, 120);
    const [sender, receiver] = [member(), member()];
    replay(sender, entries.slice(0, 70), [9]);
    sender.state.exportTo(join(receiver.dir, "state-2.db"));
    receiver.state.switchFile("state-2.db", () => undefined);
    expect(receiver.reader.stateMarks()).toEqual(sender.reader.stateMarks());
    replay(sender, entries.slice(70), [50]);
    replay(receiver, entries.slice(70), [1]);
    expect(receiver.reader.stateMarks()).toEqual(sender.reader.stateMarks());
    expect(receiver.reader.stateMarks()).toHaveLength(7);
  });
});

describe("a member that diverges", () => {
  const base: CommandBody[] = [
    { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } },
    { $case: "put", value: put("a", "1") },
    { $case: "put", value: put("b", "1") },
    { $case: "compact", value: { revision: 2n, physical: false } },
  ];

  it.each<[string, number, CommandBody]>([
    ["a different lease TTL", 0, { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 61n } }],
    ["a different value", 1, { $case: "put", value: put("a", "2") }],
    ["a different key", 1, { $case: "put", value: put("c", "1") }],
    ["an attached lease", 1, { $case: "put", value: put("a", "1", { lease: 7n }) }],
    [
      "a no-op deletion instead of a put",
      2,
      { $case: "deleteRange", value: { key: Buffer.from("z"), rangeEnd: Buffer.alloc(0), prevKv: false } },
    ],
    ["a different compact revision", 3, { $case: "compact", value: { revision: 3n, physical: false } }],
    [
      "a lease checkpoint",
      3,
      { $case: "leaseCheckpoint", value: { leases: [{ id: 7n, remainingSeconds: 9n }], onlyInTerm: 0n } },
    ],
    ["an alarm", 3, { $case: "alarm", value: { action: 1, memberID: 1n, alarm: 2 } }],
    ["a different member name", 3, { $case: "memberPublish", value: { id: memberId, name: "two", clientUrls: [] } }],
    ["a cluster version", 3, { $case: "clusterVersionSet", value: { version: "3.7.0" } }],
    ["a lease revocation", 3, { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }],
  ])("has a different hash: %s", (_what, at, body) => {
    const source = member();
    const entries = base.map((one, position) => source.entry(one, position + 1));
    const filler = Array.from({ length: 20 }, (_, position) => noopAt(6 + position));
    const original = base[at];
    if (original === undefined) throw new Error("no such entry");
    const expected = marksWith([...entries, ...filler], at, original);
    expect(expected).toHaveLength(1);
    expect(marksWith([...entries, ...filler], at, body)).not.toEqual(expected);
  });

  it("has a different hash for the same change at a different index", () => {
    const [early, late] = [member(), member()];
    early.put("a", "1");
    early.state.apply([noopAt(3)]);
    late.state.apply([noopAt(2)]);
    late.put("a", "1");
    expect(early.reader.appliedIndex()).toBe(late.reader.appliedIndex());
    expect(storedHash(early)).not.toEqual(storedHash(late));
  });

  it("keeps its hash after a failed or no-op command", () => {
    const fixture = member();
    fixture.put("a", "1");
    const before = storedHash(fixture);
    fixture.apply({ $case: "put", value: put("a", "2", { lease: 9n }) });
    fixture.del("missing");
    fixture.apply({ $case: "leaseRevoke", value: { id: 9n, onlyInTerm: 0n } });
    expect(storedHash(fixture)).toEqual(before);
  });
});
