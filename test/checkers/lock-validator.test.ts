/** Tests that the lock validator accepts correct histories and detects violations. */
import { describe, expect, it } from "vitest";
import { type LockHistory, LockValidator } from "./lock-validator.js";

interface KeyLifetime {
  readonly key: string;
  readonly createRevision: number;
  /** The revision at which the key is deleted. */
  readonly deleteRevision: number;
}

/** Returns the history of a store that contained these keys. */
function createHistory(lifetimes: readonly KeyLifetime[]): LockHistory {
  const alive = (from: string, rangeEnd: string, revision: number): readonly KeyLifetime[] =>
    lifetimes.filter(
      ({ key, createRevision, deleteRevision }) =>
        key >= from && key < rangeEnd && createRevision <= revision && revision < deleteRevision,
    );
  return { alive, at: (key, revision) => alive(key, `${key}\0`, revision)[0] };
}

const first = { key: "lock/a", createRevision: 5, deleteRevision: 9 };
const second = { key: "lock/b", createRevision: 6, deleteRevision: 20 };

function validator(...lifetimes: readonly KeyLifetime[]): LockValidator {
  return new LockValidator(createHistory(lifetimes), "lock/");
}

describe("LockValidator", () => {
  it("accepts consecutive holders", () => {
    const locks = validator(first, second);
    locks.claimed({ ...first, revision: 5 });
    locks.claimed({ ...second, revision: 9 });
    locks.fenced({ ...first, revision: 5 }, 7);
    locks.fenced({ ...second, revision: 9 }, 12);
    expect(locks.findings).toEqual([]);
  });

  it("detects a holder whose key was deleted", () => {
    const locks = validator(first, second);
    locks.claimed({ ...first, revision: 9 });
    expect(locks.findings.map(({ problem }) => problem)).toEqual(["lost"]);
  });

  it("detects a holder whose key was deleted and created again", () => {
    const locks = validator({ ...first, createRevision: 7 });
    locks.claimed({ key: first.key, createRevision: 5, revision: 8 });
    expect(locks.findings.map(({ problem }) => problem)).toEqual(["lost"]);
  });

  it("detects a client that skipped the wait queue, and the resulting two holders", () => {
    const locks = validator(first, second);
    locks.claimed({ ...first, revision: 5 });
    locks.claimed({ ...second, revision: 8 });
    expect(locks.findings.map(({ problem }) => problem)).toEqual(["queue", "two holders"]);
  });

  it("detects two holders regardless of the order in which the claims are reported", () => {
    const locks = validator(first, { ...second, createRevision: 4 });
    locks.claimed({ ...second, createRevision: 4, revision: 8 });
    locks.claimed({ ...first, revision: 5 });
    expect(locks.findings.map(({ problem }) => problem)).toContain("two holders");
  });

  it("detects a former holder writing after a later holder", () => {
    const locks = validator(first, second);
    locks.fenced({ ...second, revision: 9 }, 12);
    locks.fenced({ ...first, revision: 5 }, 13);
    expect(locks.findings.map(({ problem }) => problem)).toEqual(["fencing"]);
  });

  it("detects a former holder's write when the writes are reported out of order", () => {
    const locks = validator(first, second);
    locks.fenced({ ...first, revision: 5 }, 13);
    locks.fenced({ ...second, revision: 9 }, 12);
    expect(locks.findings.map(({ problem }) => problem)).toEqual(["fencing"]);
  });
});

it.each([
  [6, []],
  [9, ["queue", "two holders"]],
])("judges a lock claim that arrives after the next holder's, if its key is deleted at %i", (deletedAt, problems) => {
  const [older, newer] = [
    { key: "l/a", createRevision: 2 },
    { key: "l/b", createRevision: 3 },
  ];
  const keysAt = (revision: number) => (revision < deletedAt ? [older, newer] : [newer]);
  const checker = new LockValidator(
    {
      at: (key, revision) => keysAt(revision).find((one) => one.key === key),
      alive: (_from, _end, revision) => keysAt(revision),
    },
    "l/",
  );
  checker.claimed({ ...newer, revision: 7 });
  checker.claimed({ ...older, revision: 5 });
  expect(checker.findings.map(({ problem }) => problem)).toEqual(problems);
});
