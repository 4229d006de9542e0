/**
 * The workload of the bit rot test: commands that fill a member before its files are corrupted, and the reads and commands that run
 * afterwards.
 */
import { PutRequest, RangeRequest, type TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import { memberVersion } from "../../../src/base/versions.js";
import type { Applied, CommandBody, StateReader } from "../../../src/server/state/types.js";
import { compressible } from "../../support/compressible.js";
import { SeededRandom } from "../plan.js";
import { memberId } from "./member.js";

const none = new Uint8Array(0);
const toEnd = Uint8Array.of(0);
const keyCount = 150;
const leaseCount = 12;

function keyAt(n: number): Uint8Array {
  return Buffer.from(`/registry/${["pods", "nodes", "leases"][n % 3]}/default/object-${n}`);
}

function put(n: number, value: string, lease = 0n): PutRequest {
  return { ...PutRequest.create(), key: keyAt(n), value: Buffer.from(value), lease };
}

function range(key: Uint8Array, rangeEnd: Uint8Array, more: Partial<RangeRequest> = {}): RangeRequest {
  return { ...RangeRequest.create(), key, rangeEnd, ...more };
}

function randomCommand(rng: SeededRandom, at: number): CommandBody {
  const n = rng.below(keyCount);
  const value = at % 4 === 0 ? compressible(at) : `${at} ${".".repeat(rng.below(200))}`;
  const draw = rng.below(10);
  if (draw === 0) {
    return { $case: "deleteRange", value: { key: keyAt(n), rangeEnd: none, prevKv: false } };
  }
  if (draw === 1) {
    const success: TxnRequest["success"] = [n, (n + 1) % keyCount].map((one) => ({
      request: { $case: "requestPut", value: put(one, value) },
    }));
    return { $case: "txn", value: { compare: [], success, failure: [] } };
  }
  return { $case: "put", value: put(n, value, draw === 2 ? BigInt(1 + rng.below(leaseCount)) : 0n) };
}

/** Returns the commands that populate a store, including `count` key changes. */
export function initialCommands(seed: number, count: number): readonly CommandBody[] {
  const rng = new SeededRandom(seed);
  const leases = Array.from({ length: leaseCount }, (_, n): CommandBody => {
    return { $case: "leaseGrant", value: { id: BigInt(n + 1), ttlSeconds: 600n } };
  });
  const auth: CommandBody[] = [
    { $case: "auth", value: { op: { $case: "roleAdd", value: { name: "reader" } } } },
    {
      $case: "auth",
      value: {
        op: {
          $case: "roleGrantPermission",
          value: { name: "reader", perm: { permType: 0, key: keyAt(0), rangeEnd: none } },
        },
      },
    },
    {
      $case: "auth",
      value: { op: { $case: "userAdd", value: { name: "alice", passwordHash: "h", noPassword: false } } },
    },
    { $case: "auth", value: { op: { $case: "userGrantRole", value: { user: "alice", role: "reader" } } } },
  ];
  return [
    { $case: "memberPublish", value: { id: memberId, name: "m1", clientUrls: ["http://localhost:2379"] } },
    { $case: "clusterVersionSet", value: { version: memberVersion } },
    ...leases,
    ...auth,
    ...Array.from({ length: count }, (_, at) => randomCommand(rng, at)),
  ];
}

function replacement(n: number): CommandBody {
  return { $case: "put", value: { ...put(n, "later"), prevKv: true } };
}

/** Returns ordinary commands to run against a corrupted store. */
export function followUpCommands(seed: number): readonly CommandBody[] {
  const rng = new SeededRandom(seed);
  return [
    ...Array.from({ length: 30 }, () => replacement(rng.below(keyCount + 10))),
    ...Array.from({ length: 10 }, (_, at) => randomCommand(rng, at)),
    { $case: "leaseRevoke", value: { id: 3n, onlyInTerm: 0n } },
    { $case: "deleteRange", value: { key: keyAt(20), rangeEnd: keyAt(23), prevKv: true } },
    { $case: "leaseCheckpoint", value: { leases: [{ id: 4n, remainingSeconds: 7n }], onlyInTerm: 0n } },
  ];
}

/** Serialized results by query name. */
export type QueryResults = ReadonlyMap<string, string>;

function asText(value: unknown): string {
  return JSON.stringify(value, (_key, one: unknown) => {
    if (typeof one === "bigint") return `${one}n`;
    return one instanceof Uint8Array ? Buffer.from(one).toString("latin1") : one;
  });
}

/** Serializes the result of each applied command. */
export function commandResults(applied: readonly Applied[]): QueryResults {
  return new Map(
    applied.map(({ index, result, changes, leases }) => [
      `entry ${index}`,
      asText([
        result,
        leases,
        Array.from(changes?.changes ?? [], (change) => [change.kind, change.kv, change.previous()]),
      ]),
    ]),
  );
}

/** Runs queries that cover all state visible to a client. */
export function queryAll(state: StateReader): QueryResults {
  const results = new Map<string, string>();
  const add = (name: string, query: () => unknown): void => {
    results.set(name, asText(attempt(query)));
  };
  add("counters", () => [state.revision(), state.compactRevision(), state.appliedIndex(), state.appliedTerm()]);
  // Point reads come first, because a range detects more kinds of corruption.
  for (let n = 0; n < keyCount + 5; n += 4) add(`get ${n}`, () => state.range(range(keyAt(n), none)));
  add("count", () => state.range(range(toEnd, toEnd, { countOnly: true })));
  add("count of a subrange", () => state.range(range(keyAt(30), keyAt(60), { countOnly: true })));
  add("keys", () => state.range(range(toEnd, toEnd, { keysOnly: true })));
  add("one page", () => state.range(range(keyAt(30), keyAt(60), { limit: 5n })));
  add("leases", () => state.leases());
  for (let id = 1n; id <= BigInt(leaseCount); id += 1n)
    add(`lease ${id}`, () => [state.lease(id), state.leaseKeys(id)]);
  add("members", () => [state.members(), state.removedMembers(), state.alarms()]);
  add("versions", () => [state.clusterVersion(), state.downgradeTarget()]);
  add("auth", () => [state.auth().enabled, state.auth().revision, state.auth().users(), state.auth().roles()]);
  const middle = BigInt(Math.floor((state.revision() + Math.max(state.compactRevision(), 0)) / 2));
  add("range at an old revision", () => state.range(range(toEnd, toEnd, { revision: middle })));
  add("history", () =>
    state
      .changesSince(Math.max(state.compactRevision(), 0), 1_000_000)
      .map(({ revision, changes }) => [revision, changes.map((one) => [one.kind, one.kv, one.previous()])]),
  );
  add("sorted", () => state.range(range(toEnd, toEnd, { sortOrder: 2, sortTarget: 2 })));
  add("everything", () => state.range(range(toEnd, toEnd)));
  add("marks", () => state.stateMarks());
  return results;
}

function attempt(query: () => unknown): unknown {
  try {
    return query();
  } catch (error) {
    if (error instanceof WireError) return error.message;
    throw error;
  }
}

/** Returns the names of the queries whose results differ. */
export function differences(expected: QueryResults, found: QueryResults): readonly string[] {
  return [...expected.keys()].filter((name) => expected.get(name) !== found.get(name));
}
