/** Checks that the crash test's ledger detects every kind of anomaly. */
import { describe, expect, it } from "vitest";
import { type Change, compareKeys, Ledger, type Revision, replay, type Write } from "./history.js";
import { planCycle, SeededRandom, Writer } from "./plan.js";

const put = (key: string, value: string): Change => ({ kind: "put", key, value });
const write = (id: string, ...changes: Change[]): Write => ({ id, changes });
const at = (revision: number, { changes }: Write): Revision => ({ revision, changes });

const one = write("w-1", put("a", "1"));
const two = write("w-2", put("a", "2"), put("b", "2"));
const three = write("w-3", put("a", "3"), { kind: "delete", key: "b" });

/** Returns the first random choices of a run as JSON. */
function choices(seed: number): string {
  const dice = new SeededRandom(seed);
  const writer = new Writer("w", dice);
  return JSON.stringify(Array.from({ length: 50 }, () => [planCycle(dice), writer.next(() => true)]));
}

/** Returns a ledger in which revisions 2 and 3 were acknowledged and the outcome of the third write is unknown. */
function ledger(): Ledger {
  const result = new Ledger();
  result.acknowledged(2, one);
  result.acknowledged(3, two);
  result.indeterminate(three);
  return result;
}

describe("the ledger", () => {
  it("accepts that an indeterminate write was applied once", () => {
    const book = ledger();
    expect(book.settle(2, [at(2, one), at(3, two), at(4, three)])).toEqual([]);
    expect(book.highestSeenRevision).toBe(4);
    expect(book.settle(2, [at(2, one), at(3, two), at(4, three)])).toEqual([]);
  });

  it("accepts that an indeterminate write was not applied, and rejects it if it appears later", () => {
    const book = ledger();
    expect(book.settle(2, [at(2, one), at(3, two)])).toEqual([]);
    expect(book.settle(2, [at(2, one), at(3, two), at(4, three)])).toEqual([expect.stringMatching(/^invented/)]);
  });

  it("detects a lost acknowledged write", () => {
    expect(ledger().settle(2, [at(2, one)])).toEqual([expect.stringMatching(/^lost: write w-2/)]);
  });

  it("detects the loss of all writes", () => {
    expect(ledger().settle(2, [])).toHaveLength(2);
  });

  it("detects an acknowledged write at a different revision", () => {
    expect(ledger().settle(2, [at(2, two), at(3, one)])).toHaveLength(2);
  });

  it("detects a partially applied transaction", () => {
    const half = at(3, write("w-2", put("a", "2")));
    expect(ledger().settle(2, [at(2, one), half])).toEqual([expect.stringMatching(/^changed/)]);
  });

  it("detects a write that was applied twice", () => {
    const twice = [at(2, one), at(3, two), at(4, three), at(5, three)];
    expect(ledger().settle(2, twice)).toEqual([expect.stringMatching(/^repeated/)]);
  });

  it("detects a revision that no client wrote", () => {
    const stray = at(4, write("x", put("z", "1")));
    expect(ledger().settle(2, [at(2, one), at(3, two), stray])).toEqual([expect.stringMatching(/^invented/)]);
  });

  it("detects a gap, a duplicate and a late start in the watch events", () => {
    const book = new Ledger();
    for (const [position, done] of [one, two, three].entries()) book.acknowledged(position + 2, done);
    expect(book.settle(2, [at(2, one), at(4, three)])).toContainEqual(expect.stringMatching(/^out of order/));
    expect(book.settle(2, [at(2, one), at(2, one), at(3, two), at(4, three)])).toContainEqual(
      expect.stringMatching(/^out of order/),
    );
    expect(book.settle(2, [at(3, two), at(4, three)])).toContainEqual(expect.stringMatching(/^out of order/));
  });

  it("detects the loss of a revision that only a watch had observed", () => {
    const book = ledger();
    book.watched(at(4, three));
    expect(book.highestSeenRevision).toBe(4);
    expect(book.settle(2, [at(2, one), at(3, two)])).toEqual([expect.stringMatching(/^lost: a watch had seen/)]);
  });

  it("detects a revision that differs from the one that a watch had observed", () => {
    const book = ledger();
    book.watched(at(3, one));
    expect(book.settle(2, [at(2, one), at(3, two)])).toEqual([expect.stringMatching(/^changed: a watch/)]);
  });

  it("starts at a later revision if the earlier ones are compacted", () => {
    expect(ledger().settle(3, [at(3, two)])).toEqual([]);
  });
});

describe("replaying a history", () => {
  const keys = replay([at(2, one), at(3, two), at(4, three), at(5, write("w-4", put("b", "4")))]);

  it("counts versions and removes deleted keys", () => {
    expect(Object.fromEntries(keys)).toEqual({
      a: { value: "3", createRevision: 2, modRevision: 4, version: 3 },
      b: { value: "4", createRevision: 5, modRevision: 5, version: 1 },
    });
  });

  it("reports missing, unexpected and different keys when compared with a range", () => {
    expect(compareKeys(keys, keys)).toEqual([]);
    const found = new Map(keys);
    found.delete("a");
    found.set("b", { value: "4", createRevision: 3, modRevision: 5, version: 2 });
    found.set("c", { value: "", createRevision: 2, modRevision: 2, version: 1 });
    expect(compareKeys(keys, found).map((line) => line.slice(0, 6))).toEqual(["key a:", "key b:", "key c:"]);
  });
});

describe("the plan", () => {
  it("is the same for the same seed and differs for another", () => {
    expect(choices(7)).toBe(choices(7));
    expect(choices(7)).not.toBe(choices(8));
  });

  it("generates every kind of write and cycle", () => {
    const dice = new SeededRandom(1);
    const writer = new Writer("w", dice);
    const writes = Array.from({ length: 200 }, () => writer.next(() => true));
    expect(new Set(writes.map(({ changes }) => changes.map(({ kind }) => kind).join("+")))).toEqual(
      new Set(["put", "put+put", "put+delete"]),
    );
    expect(new Set(writes.map(({ id }) => id)).size).toBe(200);
    const cycles = Array.from({ length: 200 }, () => planCycle(dice));
    for (const chosen of ["compact", "defragment", "grantLease"] as const) {
      expect(new Set(cycles.map((cycle) => cycle[chosen]))).toEqual(new Set([true, false]));
    }
    expect(cycles.some(({ killAgainAfterMs }) => killAgainAfterMs !== undefined)).toBe(true);
  });
});
