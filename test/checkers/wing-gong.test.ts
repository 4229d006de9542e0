/** Tests that the linearizability checker accepts correct histories in reasonable time and detects every injected fault. */
import { describe, expect, it } from "vitest";
import { SeededRandom } from "../crash/plan.js";
import { seeds } from "../support/settings.js";
import { randomHistory } from "./random-history.js";
import { checkLinearizable, checkRevisions } from "./wing-gong.js";
import { settle } from "./wing-gong-history.js";
import type { Operation, Result, Step } from "./wing-gong-model.js";

const state = (value: string, [createRevision, modRevision, version]: [number, number, number]) => ({
  value,
  createRevision,
  modRevision,
  version,
});

interface ResponseFields {
  readonly revision: number;
  readonly results?: readonly Result[];
  readonly succeeded?: boolean;
}

/** Builds a single-step operation. */
function call(client: string, [calledAt, returnedAt]: [number, number], one: Step, fields: ResponseFields): Operation {
  const { revision, results = [{ kind: "put" }], succeeded = true } = fields;
  return { client, calledAt, returnedAt, request: { steps: [one] }, response: { revision, succeeded, results } };
}

function lost(client: string, calledAt: number, ...steps: Step[]): Operation {
  return { client, calledAt, returnedAt: Infinity, request: { steps } };
}

const put = (value: string): Step => ({ kind: "put", key: "x", value });
const get: Step = { kind: "get", key: "x" };
const found = (value: string, at: [number, number, number]): Result[] => [{ kind: "get", found: state(value, at) }];
const absent: Result[] = [{ kind: "get", found: undefined }];

const a2 = call("a", [0, 1], put("1"), { revision: 2 });
const a3 = call("a", [2, 3], put("2"), { revision: 3 });

/** A compare-and-swap that writes if the key's mod revision is 2. */
const cas = (client: string, value: string, revision: number): Operation => ({
  client,
  calledAt: 4,
  returnedAt: 6,
  request: { guards: [{ key: "x", modRevision: 2 }], steps: [put(value)] },
  response: { revision, succeeded: true, results: [{ kind: "put" }] },
});

/** Builds a revision in which the key was set to `value`. */
const putRevision = (revision: number, value: string) => ({
  revision,
  changes: [{ kind: "put" as const, key: "x", value }],
});

describe("the checker accepts", () => {
  it("an empty history, and a read of a missing key", () => {
    expect(checkLinearizable([])).toEqual({ kind: "linearizable" });
    expect(checkLinearizable([call("a", [0, 1], get, { revision: 1, results: absent })]).kind).toBe("linearizable");
  });

  it("a read concurrent with a write that returns either the old or the new value", () => {
    const before = call("b", [1.5, 4], get, { revision: 2, results: found("1", [2, 2, 1]) });
    const after = call("b", [1.5, 4], get, { revision: 3, results: found("2", [2, 3, 2]) });
    expect(checkLinearizable([a2, a3, before]).kind).toBe("linearizable");
    expect(checkLinearizable([a2, a3, after]).kind).toBe("linearizable");
  });

  it("a write with an unknown outcome, whether or not a later read sees it", () => {
    const unknown = lost("b", 1.5, put("b"));
    const read = call("a", [5, 6], get, { revision: 3, results: found("b", [2, 3, 2]) });
    const old = call("a", [5, 6], get, { revision: 2, results: found("1", [2, 2, 1]) });
    expect(checkLinearizable([a2, unknown, read]).kind).toBe("linearizable");
    expect(checkLinearizable([a2, unknown, old]).kind).toBe("linearizable");
  });

  it("a delete with an unknown outcome that explains a missing key", () => {
    const gone = call("a", [5, 6], get, { revision: 3, results: absent });
    expect(checkLinearizable([a2, lost("b", 2, { kind: "delete", key: "x" }), gone]).kind).toBe("linearizable");
    expect(checkLinearizable([a2, gone]).kind).toBe("violation");
  });

  it("a compare that failed because the key had changed", () => {
    const failed: Operation = {
      client: "b",
      calledAt: 4,
      returnedAt: 5,
      request: { guards: [{ key: "x", modRevision: 2 }], steps: [put("b")], otherwise: [get] },
      response: { revision: 3, succeeded: false, results: found("2", [2, 3, 2]) },
    };
    expect(checkLinearizable([a2, a3, failed]).kind).toBe("linearizable");
    expect(checkLinearizable([a2, failed]).kind).toBe("violation");
  });

  it.each(seeds(16))("random correct histories with txns, lists and unknown outcomes, seed %i", (seed) => {
    const { operations, history } = randomHistory({ seed, operations: 400, keys: 6, clients: 6, unknownPercent: 5 });
    const settled = settle(operations, history);
    expect(settled.wrong).toEqual([]);
    expect(checkLinearizable(settled.operations)).toEqual({ kind: "linearizable" });
  });
});

describe("the checker rejects", () => {
  it("a stale read", () => {
    const stale = call("b", [4, 5], get, { revision: 2, results: found("1", [2, 2, 1]) });
    expect(checkRevisions([a2, a3, stale])).toEqual([expect.stringMatching(/^went back/)]);
    // If the header revision is also falsified, the checker must detect the stale value alone.
    const falsifiedHeader = call("b", [4, 5], get, { revision: 3, results: found("1", [2, 2, 1]) });
    const verdict = checkLinearizable([a2, a3, falsifiedHeader]);
    expect(verdict).toMatchObject({
      kind: "violation",
      report: expect.stringContaining("none of these can come next"),
    });
  });

  it("a stale read of a missing key, and a stale list", () => {
    const missing = call("b", [4, 5], get, { revision: 3, results: absent });
    const list = call(
      "b",
      [4, 5],
      { kind: "list", prefix: "" },
      { revision: 3, results: [{ kind: "list", found: [] }] },
    );
    expect(checkLinearizable([a2, a3, missing]).kind).toBe("violation");
    expect(checkLinearizable([a2, a3, list]).kind).toBe("violation");
  });

  it("a lost update: two compare-and-swaps that both succeeded", () => {
    expect(checkLinearizable([a2, cas("b", "b", 3)]).kind).toBe("linearizable");
    expect(checkLinearizable([a2, cas("b", "b", 3), cas("c", "c", 4)]).kind).toBe("violation");
  });

  it("a write that was applied twice, detected by both the version and the history", () => {
    const twice = call("b", [4, 5], get, { revision: 4, results: found("2", [2, 4, 3]) });
    expect(checkLinearizable([a2, a3, twice]).kind).toBe("violation");
    const history = [2, 3, 4].map((revision) => putRevision(revision, revision === 2 ? "1" : "2"));
    expect(settle([a2, a3], history).wrong).toContainEqual(expect.stringMatching(/^repeated/));
  });

  it("two writes at the same revision, and a write that does not exceed an acknowledged revision", () => {
    const other = call("b", [0, 1], { kind: "put", key: "y", value: "y" }, { revision: 2 });
    expect(checkLinearizable([a2, other]).kind).toBe("violation");
    const late = call("b", [4, 5], { kind: "put", key: "y", value: "y" }, { revision: 3 });
    expect(checkLinearizable([a2, a3, late]).kind).toBe("violation");
  });

  it("an order of writes that contradicts real time", () => {
    const first = call("a", [0, 1], put("1"), { revision: 3 });
    const second = call("a", [2, 3], put("2"), { revision: 2 });
    expect(checkLinearizable([first, second]).kind).toBe("violation");
  });

  it("a read of a value that a write with an unknown outcome is known to have overwritten", () => {
    const unknown = { ...lost("b", 1.5, put("b")), settledRevision: 4 };
    const read = call("a", [9, 10], get, { revision: 5, results: found("2", [2, 3, 2]) });
    expect(checkLinearizable([a2, a3, unknown, read]).kind).toBe("violation");
  });

  it.each(seeds(16))("one falsified response in a random history, seed %i", (seed) => {
    const { operations, history } = randomHistory({ seed, operations: 400, keys: 4, clients: 6, unknownPercent: 3 });
    const settled = settle(operations, history).operations;
    const falsified = withStaleResponse(settled, new SeededRandom(seed));
    expect(checkLinearizable(falsified).kind).toBe("violation");
  });
});

/** Falsifies one get response by decrementing the version of its key. */
function withStaleResponse(operations: readonly Operation[], dice: SeededRandom): Operation[] {
  const gets = operations.filter(({ response }) => {
    const [result] = response?.results ?? [];
    return result?.kind === "get" && result.found !== undefined && result.found.version > 1;
  });
  const victim = gets[dice.below(gets.length)];
  return operations.map((operation) => {
    const [result] = operation.response?.results ?? [];
    if (operation !== victim || operation.response === undefined || result?.kind !== "get") return operation;
    if (result.found === undefined) return operation;
    const older = { ...result.found, version: result.found.version - 1 };
    return { ...operation, response: { ...operation.response, results: [{ kind: "get", found: older }] } };
  });
}

describe("matching operations against the history", () => {
  it("resolves writes with unknown outcomes by value and drops those that never took effect", () => {
    const [seen, unseen] = [lost("b", 1, put("b")), lost("c", 1, put("c"))];
    const settled = settle([a2, seen, unseen], [putRevision(2, "1"), putRevision(3, "b")]);
    expect(settled.wrong).toEqual([]);
    expect(settled.operations).toEqual([a2, { ...seen, settledRevision: 3 }]);
  });

  it("assigns an unexplained delete to the earliest delete with an unknown outcome", () => {
    const [late, early] = [lost("b", 2, { kind: "delete", key: "x" }), lost("c", 1, { kind: "delete", key: "x" })];
    const gone = { revision: 3, changes: [{ kind: "delete" as const, key: "x" }] };
    const settled = settle([a2, late, early], [putRevision(2, "1"), gone]);
    expect(settled.wrong).toEqual([]);
    expect(settled.operations).toEqual([a2, { ...early, settledRevision: 3 }]);
  });

  it("reports lost, changed and invented writes", () => {
    expect(settle([a2, a3], [putRevision(2, "1")]).wrong).toEqual([expect.stringMatching(/^lost/)]);
    expect(settle([a2], [putRevision(2, "other")]).wrong).toContainEqual(expect.stringMatching(/^changed/));
    expect(settle([a2], [putRevision(2, "1"), putRevision(3, "?")]).wrong).toEqual([
      expect.stringMatching(/^invented/),
    ]);
    const stray = { revision: 3, changes: [{ kind: "delete" as const, key: "x" }] };
    expect(settle([a2], [putRevision(2, "1"), stray]).wrong).toEqual([expect.stringMatching(/^invented/)]);
    const maybe = lost("b", 1, { kind: "delete", key: "x" });
    expect(settle([a2, maybe], [putRevision(2, "1"), stray]).wrong).toEqual([]);
  });

  it("ignores keys that the operations do not own", () => {
    const leased = { revision: 3, changes: [{ kind: "delete" as const, key: "lease/x" }] };
    expect(settle([a2], [putRevision(2, "1"), leased], (key) => key === "x").wrong).toEqual([]);
  });
});

describe("the search", () => {
  it("takes at most 100 000 steps for 10 000 operations on 10 keys", () => {
    const { operations } = randomHistory({ seed: 5, operations: 10_000, keys: 10, clients: 8, unknownPercent: 0 });
    expect(operations).toHaveLength(10_000);
    expect(checkLinearizable(operations, { stepsMax: 100_000 })).toEqual({ kind: "linearizable" });
  });

  it("handles 3 000 operations on one key after their unknown outcomes are resolved from the history", () => {
    const { operations, history } = randomHistory({
      seed: 6,
      operations: 3_000,
      keys: 1,
      clients: 8,
      unknownPercent: 2,
    });
    const settled = settle(operations, history);
    expect(settled.wrong).toEqual([]);
    expect(checkLinearizable(settled.operations)).toEqual({ kind: "linearizable" });
  });

  it("handles a long history in a single partition in which half of the responses were lost", () => {
    const { operations, history } = randomHistory({
      seed: 8,
      operations: 5_000,
      keys: 6,
      clients: 8,
      unknownPercent: 50,
    });
    const settled = settle(operations, history);
    expect(settled.wrong).toEqual([]);
    expect(checkLinearizable(settled.operations)).toEqual({ kind: "linearizable" });
  });

  it("returns undecided when it reaches the step limit", () => {
    const { operations } = randomHistory({ seed: 7, operations: 100, keys: 1, clients: 4, unknownPercent: 0 });
    expect(checkLinearizable(operations, { stepsMax: 10 }).kind).toBe("undecided");
  });
});
