/** Tests that the chaos run's checks detect injected violations, and that a seed always produces the same plan. */
import { describe, expect, it } from "vitest";
import type { WatchedEvent, WatchSpec } from "../checkers/watch-validators.js";
import type { Operation } from "../checkers/wing-gong-model.js";
import { SeededRandom } from "../crash/plan.js";
import type { SerializableRead } from "./clients.js";
import type { HeldLease } from "./lease-holders.js";
import { Plan } from "./plan.js";
import { StoreHistory } from "./store-history.js";
import { type Evidence, verify } from "./verify.js";
import type { WatchSession } from "./watchers.js";

const everything: WatchSpec = {
  key: "\0",
  rangeEnd: "\0",
  startRevision: 1,
  puts: true,
  deletes: true,
  previousKv: false,
};
const x = "chaos/x";

function put(revision: number, key: string, value: string, more: Partial<WatchedEvent> = {}): WatchedEvent {
  const facts = { createRevision: revision, version: 1, lease: 0n, previous: undefined };
  return { kind: "put", key, revision, value, ...facts, ...more };
}

function deletion(revision: number, key: string): WatchedEvent {
  const facts = { createRevision: 0, version: 0, value: "", lease: 0n, previous: undefined };
  return { kind: "delete", key, revision, ...facts };
}

/** Returns a session that received each message at a time, in seconds, equal to its first revision. */
function session(...messages: WatchedEvent[][]): WatchSession {
  return {
    member: "m1",
    wish: everything,
    createdRevision: 1,
    messages: messages.map((events) => ({ kind: "events", events, atMs: (events[0]?.revision ?? 0) * 1000 })),
  };
}

function write(at: number, value: string, revision?: number): Operation {
  const request = { steps: [{ kind: "put" as const, key: x, value }] };
  if (revision === undefined) return { client: "c", calledAt: at, returnedAt: Infinity, request };
  const response = { revision, succeeded: true, results: [{ kind: "put" as const }] };
  return { client: "c", calledAt: at, returnedAt: at + 1, request, response };
}

const truth = session([put(2, x, "1")], [put(3, x, "2", { createRevision: 2, version: 2 })]);
const operations = [write(0, "1", 2), write(2, "2", 3)];

interface Case extends Partial<Evidence> {
  readonly recorded?: readonly WatchSession[];
  readonly through?: number;
}

function findViolations({ recorded = [truth], through = 3, ...given }: Case): string[] {
  const history = new StoreHistory(recorded, { through, compactRevision: 0 });
  const nothing = { notApplied: [], serializableReads: [], leases: [], stopped: true };
  return verify({ operations, sessions: recorded, ...nothing, ...given }, history);
}

const watchedAs = (...messages: WatchedEvent[][]) => ({ sessions: [session(...messages)] });

describe("verification", () => {
  it("reports nothing for a correct history", () => {
    const read: SerializableRead = {
      member: "m2",
      key: x,
      revision: 2,
      found: { value: "1", createRevision: 2, modRevision: 2, version: 1 },
    };
    expect(findViolations({ serializableReads: [read] })).toEqual([]);
  });

  it("detects a revision that no recorder received, and recorders that disagree", () => {
    expect(findViolations({ through: 4 })).toContainEqual(expect.stringMatching(/no recorder received revision 4/));
    expect(findViolations({ through: 2 })).toContainEqual(expect.stringMatching(/the store is at 2/));
    const other = session([put(2, x, "other")]);
    expect(findViolations({ recorded: [truth, other] })).toContainEqual(expect.stringMatching(/reports revision 2 as/));
  });

  it("detects a lost write, an invented write, a stale read and a wrong version", () => {
    const more = [...operations, write(4, "3", 4)];
    expect(findViolations({ operations: more })).toContainEqual(expect.stringMatching(/^lost/));
    expect(findViolations({ operations: operations.slice(0, 1) })).toContainEqual(expect.stringMatching(/^invented/));
    const stale: Operation = {
      client: "d",
      calledAt: 9,
      returnedAt: 10,
      request: { steps: [{ kind: "get", key: x }] },
      response: { revision: 3, succeeded: true, results: [{ kind: "get", found: undefined }] },
    };
    expect(findViolations({ operations: [...operations, stale] })).toContainEqual(expect.stringMatching(/^violation/));
    const miscounted = session([put(2, x, "1")], [put(3, x, "2", { createRevision: 2, version: 3 })]);
    expect(findViolations({ recorded: [miscounted] })).toContainEqual(
      expect.stringMatching(/the history implies "2 2 3 2 0"/),
    );
  });

  it("detects an applied write that was reported as not applied", () => {
    const { request } = write(2, "2");
    const unsure = [write(0, "1", 2), write(2, "2")];
    expect(findViolations({ operations: unsure })).toEqual([]);
    expect(findViolations({ operations: unsure, notApplied: [request] })).toContainEqual(
      expect.stringMatching(/^wrong outcome/),
    );
  });

  it("detects a wrong result of a historical read", () => {
    const read: SerializableRead = { member: "m2", key: x, revision: 2, found: undefined };
    expect(findViolations({ serializableReads: [read] })).toContainEqual(
      expect.stringMatching(/^m2 returned chaos\/x at 2/),
    );
  });

  it("detects a watch that skips, repeats or reorders events", () => {
    const [first = [], second = []] = truth.messages.map((one) => (one.kind === "events" ? [...one.events] : []));
    expect(findViolations(watchedAs(second))).toContainEqual(expect.stringMatching(/resumable: missing/));
    expect(findViolations(watchedAs(first, second, second))).toContainEqual(expect.stringMatching(/atomic|unique/));
    expect(findViolations(watchedAs(second, first))).toContainEqual(expect.stringMatching(/ordered/));
  });
});

/** The keys of lease 7. */
const key = (number: number): string => `lease/7/${number}`;
const both = (revision: number): WatchedEvent[] => [deletion(revision, key(0)), deletion(revision, key(1))];
/** Returns puts of other keys, which advance the time. */
const filler = (...revisions: number[]): WatchedEvent[][] =>
  revisions.map((revision) => [put(revision, `lease/other/${revision}`, "")]);

describe("verification of leases", () => {
  const leased = { lease: 7n };
  const held: HeldLease = { id: 7n, ttlSeconds: 3, grantedMs: 1_000, renewals: [], revokedMs: undefined };
  const attached = [put(2, key(0), "a", leased), put(2, key(1), "b", leased)];
  const evidence = (end: WatchedEvent[][], lease: HeldLease): Case => {
    const recorded = [session(attached, ...end)];
    return { recorded, leases: [lease], operations: [], through: end.at(-1)?.[0]?.revision ?? 2 };
  };

  it("reports nothing if a lease lasts for its full TTL", () => {
    expect(findViolations(evidence([...filler(3), both(4)], held))).toEqual([]);
  });

  it("detects a lease that expires too soon after its grant or its renewal", () => {
    expect(findViolations(evidence([both(3)], held))).toContainEqual(expect.stringMatching(/^lease: early/));
    const renewed = { ...held, renewals: [{ sentMs: 3_900, ttlSeconds: 3 }] };
    expect(findViolations(evidence([...filler(3, 4, 5), both(6)], renewed))).toContainEqual(
      expect.stringMatching(/^lease: early/),
    );
    expect(findViolations(evidence([...filler(3, 4, 5, 6), both(7)], renewed))).toEqual([]);
  });

  it("allows the holder to revoke a lease early", () => {
    expect(findViolations(evidence([both(3)], { ...held, revokedMs: 2_500 }))).toEqual([]);
  });

  it("detects a renewal of an expired lease, and keys that are not deleted together", () => {
    const undead = { ...held, renewals: [{ sentMs: 6_000, ttlSeconds: 3 }] };
    expect(findViolations(evidence([...filler(3), both(4)], undead))).toContainEqual(
      expect.stringMatching(/^lease: undead/),
    );
    const apart = [...filler(3), [deletion(4, key(0))], [deletion(5, key(1))]];
    expect(findViolations(evidence(apart, held))).toContainEqual(
      expect.stringMatching(/its keys were deleted at revisions 4 and 5/),
    );
  });
});

const steps = (seed: number, count: number) => {
  const plan = new Plan(new SeededRandom(seed), { size: 5, slowDisk: true });
  return Array.from({ length: count }, () => plan.next());
};

describe("the plan", () => {
  it("is the same for the same seed and differs between seeds", () => {
    expect(steps(3, 50)).toEqual(steps(3, 50));
    expect(steps(3, 50)).not.toEqual(steps(4, 50));
  });

  it("covers every fault kind in the first 13 steps", () => {
    const kinds = new Set(steps(1, 13).flatMap(({ faults }) => faults.map(({ kind }) => kind)));
    expect(kinds.size).toBe(12);
  });
});
