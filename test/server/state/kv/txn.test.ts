/** Tests of transactions: branch selection, validation before the first change, response headers and compares. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Compare, TxnResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import { compare, failure, none, op, StateFixture, text, toEnd, txn } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

const is = { EQUAL: 0, GREATER: 1, LESS: 2, NOT_EQUAL: 3 } as const;
const target = { VERSION: 0, CREATE: 1, MOD: 2, VALUE: 3, LEASE: 4 } as const;

function run(request: Parameters<typeof txn>[0]): TxnResponse {
  return fixture.ok<"txn">({ $case: "txn", value: txn(request) }).response;
}

/** Returns the revision in the header of each operation's response. */
function headers({ responses }: TxnResponse): (bigint | undefined)[] {
  return responses.map(({ response }) => response?.value.header?.revision);
}

function succeeds(...conditions: Compare[]): boolean {
  return run({ compare: conditions }).succeeded;
}

function compareVersion(key: string, result: Compare["result"], value: bigint): Compare {
  return compare(key, { target: target.VERSION, result, targetUnion: { $case: "version", value } });
}

describe("a transaction", () => {
  it("succeeds without compares and operations, and changes nothing", () => {
    expect(run({})).toEqual({ header: undefined, succeeded: true, responses: [] });
    expect(fixture.reader.revision()).toBe(1);
  });

  it("uses one revision for all its changes", () => {
    const applied = fixture.txn({ success: [op.put("a", "1"), op.put("b", "2"), op.del("a", "c")] });
    expect(applied.result.revision).toBe(2);
    expect(Array.from(applied.changes?.changes ?? [], ({ kind, kv }) => `${kind} ${text(kv.key)}`)).toEqual([
      "put a",
      "put b",
      "delete a",
      "delete b",
    ]);
  });

  it("does not increment the revision if it changes nothing", () => {
    fixture.put("a", "1");
    const applied = fixture.txn({ success: [op.range("a"), op.del("x")] });
    expect(applied.result.revision).toBe(2);
    expect(applied.changes).toBeUndefined();
  });

  it("lets each operation see the changes of the earlier ones", () => {
    const { responses } = run({
      success: [op.put("a", "1"), op.range("a"), op.put("a", "2", { prevKv: true }), op.del("a", none, true)],
    });
    const [, read, put, deleted] = responses.map(({ response }) => response);
    expect(read?.$case === "responseRange" && text(read.value.kvs[0]?.value ?? none)).toBe("1");
    expect(put?.$case === "responsePut" && text(put.value.prevKv?.value ?? none)).toBe("1");
    expect(deleted?.$case === "responseDeleteRange" && text(deleted.value.prevKvs[0]?.value ?? none)).toBe("2");
  });

  it("sets only the revision in each operation's header, as of that operation", () => {
    fixture.put("a", "1");
    const response = run({ success: [op.range("a"), op.del("x"), op.put("a", "2"), op.range("a"), op.del("x")] });
    expect(headers(response)).toEqual([2n, 2n, 3n, 3n, 3n]);
    expect(response.responses[0]?.response?.value.header).toEqual({
      clusterId: 0n,
      memberId: 0n,
      revision: 2n,
      raftTerm: 0n,
    });
  });

  it("gives a nested transaction an empty header", () => {
    const { responses } = run({ success: [op.txn({ success: [op.put("a", "1")] })] });
    const inner = responses[0]?.response;
    expect(inner?.$case === "responseTxn" && inner.value.header).toEqual({
      clusterId: 0n,
      memberId: 0n,
      revision: 0n,
      raftTerm: 0n,
    });
    expect(inner?.$case === "responseTxn" && headers(inner.value)).toEqual([2n]);
  });

  it("reads history at an explicit revision, and sees its own changes only without a revision", () => {
    fixture.put("a", "1");
    fixture.put("a", "2");
    const { responses } = run({
      success: [
        op.put("a", "3"),
        op.range("a", none, { revision: 3n }),
        op.range("a", none, { revision: 2n }),
        op.range("a"),
      ],
    });
    const values = responses.map(({ response }) =>
      response?.$case === "responseRange" ? text(response.value.kvs[0]?.value ?? none) : "put",
    );
    expect(values).toEqual(["put", "2", "1", "3"]);
  });
});

describe("checks before the first change", () => {
  beforeEach(() => {
    fixture.put("a", "1");
  });

  it.each([
    ["a lease that does not exist", op.put("b", "1", { lease: 7n }), status.LeaseNotFound],
    ["ignore_value on a missing key", op.put("b", "", { ignoreValue: true }), status.KeyNotFound],
    ["ignore_lease on a missing key", op.put("b", "1", { ignoreLease: true }), status.KeyNotFound],
    ["a future revision", op.range("a", none, { revision: 9n }), status.FutureRev],
    ["the transaction's own revision", op.range("a", none, { revision: 3n }), status.FutureRev],
    ["an operation without a request", { request: undefined }, status.KeyNotFound],
  ])("reject %s, and nothing is written", (_what, step, expected) => {
    const applied = fixture.txn({ success: [op.put("a", "2"), op.txn({ success: [step] })] });
    expect(failure(applied)).toBe(expected.message);
    expect(applied.result.revision).toBe(2);
    expect(fixture.list("\0", toEnd)).toEqual(["a=1"]);
  });

  it("ignore the branch that is not taken", () => {
    const applied = fixture.txn({ success: [op.put("a", "2")], failure: [op.put("b", "1", { lease: 7n })] });
    expect(failure(applied)).toBeUndefined();
  });

  it("use the state before the transaction, without the keys that it puts", () => {
    const applied = fixture.txn({
      success: [op.put("b", "1"), op.txn({ success: [op.put("b", "", { ignoreValue: true })] })],
    });
    expect(failure(applied)).toBe(status.KeyNotFound.message);
  });

  it("reject the request that crashes etcd 3.5.30: ignore_value on a key that an earlier operation deletes", () => {
    const applied = fixture.txn({ success: [op.del("a", toEnd), op.put("a", "", { ignoreValue: true })] });
    expect(failure(applied)).toBe(status.KeyNotFound.message);
    expect(fixture.list("a")).toEqual(["a=1"]);
    expect(fixture.put("a", "2")).toBe(3);
  });

  it("reject a compacted revision", () => {
    fixture.put("a", "2");
    fixture.compact(3);
    const applied = fixture.txn({ success: [op.range("a", none, { revision: 2n }), op.put("a", "3")] });
    expect(failure(applied)).toBe(status.Compacted.message);
  });
});

describe("branches", () => {
  it("are selected before any operation runs, including those of nested transactions", () => {
    const inner = op.txn({
      compare: [compare("a", { target: target.VERSION, result: is.GREATER })],
      success: [op.put("won", "1")],
      failure: [op.put("lost", "1")],
    });
    run({ success: [op.put("a", "1"), inner] });
    expect(fixture.list("lost")).toEqual(["lost=1"]);
    expect(fixture.list("won")).toEqual([]);
  });

  it("select failure if any compare is false", () => {
    const response = run({
      compare: [compare("a", { result: is.EQUAL }), compare("a", { result: is.NOT_EQUAL })],
      success: [op.put("won", "1")],
      failure: [op.put("lost", "1")],
    });
    expect(response.succeeded).toBe(false);
    expect(fixture.list("\0", toEnd)).toEqual(["lost=1"]);
  });
});

describe("compares", () => {
  beforeEach(() => {
    fixture.grant(7n);
    fixture.put("a", "x"); // 2
    fixture.put("a", "y", { lease: 7n }); // 3: create 2, mod 3, version 2
    fixture.put("b", "z"); // 4
  });

  it.each([
    ["version", { target: target.VERSION, targetUnion: { $case: "version", value: 2n } }],
    ["create revision", { target: target.CREATE, targetUnion: { $case: "createRevision", value: 2n } }],
    ["mod revision", { target: target.MOD, targetUnion: { $case: "modRevision", value: 3n } }],
    ["value", { target: target.VALUE, targetUnion: { $case: "value", value: Buffer.from("y") } }],
    ["lease", { target: target.LEASE, targetUnion: { $case: "lease", value: 7n } }],
  ] as const)("can target the %s", (_what, condition) => {
    const holds = (result: Compare["result"]): boolean => succeeds(compare("a", { ...condition, result }));
    expect([is.EQUAL, is.NOT_EQUAL, is.GREATER, is.LESS].map(holds)).toEqual([true, false, false, false]);
  });

  it("test whether the stored value is greater or less than the operand", () => {
    expect(succeeds(compareVersion("a", is.GREATER, 1n))).toBe(true);
    expect(succeeds(compareVersion("a", is.LESS, 3n))).toBe(true);
    expect(succeeds(compareVersion("a", is.LESS, 1n))).toBe(false);
  });

  it("are always false for the value of a missing key, even NOT_EQUAL", () => {
    for (const result of Object.values(is)) {
      expect(succeeds(compare("x", { target: target.VALUE, result }))).toBe(false);
    }
  });

  it("treat every other target of a missing key as 0", () => {
    for (const one of [target.VERSION, target.CREATE, target.MOD, target.LEASE]) {
      expect(succeeds(compare("x", { target: one, result: is.EQUAL }))).toBe(true);
    }
  });

  it("treat an operand that does not match the target as 0 or empty", () => {
    const targetUnion = { $case: "lease" as const, value: 2n };
    expect(succeeds(compare("a", { target: target.VERSION, result: is.EQUAL, targetUnion }))).toBe(false);
    expect(succeeds(compare("a", { target: target.VERSION, result: is.GREATER, targetUnion }))).toBe(true);
    expect(succeeds(compare("a", { target: target.VALUE, result: is.GREATER, targetUnion }))).toBe(true);
  });

  it("over a range must hold for every key in the range", () => {
    expect(succeeds({ ...compareVersion("a", is.LESS, 3n), rangeEnd: toEnd })).toBe(true);
    expect(succeeds({ ...compareVersion("a", is.LESS, 2n), rangeEnd: toEnd })).toBe(false);
  });

  it("over an empty range behave as for a missing key", () => {
    expect(succeeds(compare("x", { rangeEnd: toEnd, result: is.EQUAL }))).toBe(true);
    expect(succeeds(compare("x", { rangeEnd: toEnd, target: target.VALUE, result: is.NOT_EQUAL }))).toBe(false);
  });

  it("do not see a deleted key", () => {
    fixture.del("a");
    expect(succeeds(compare("a", { target: target.MOD, result: is.EQUAL }))).toBe(true);
  });
});

describe("a read-only transaction that bypasses the log", () => {
  it("serves its ranges at one revision", () => {
    fixture.put("a", "1");
    const { response, revision } = fixture.reader.readTxn(
      txn({ compare: [compare("a", { result: is.GREATER })], success: [op.range("a")] }),
    );
    expect([response.succeeded, revision, headers(response)]).toEqual([true, 2, [2n]]);
  });

  it("fails for a future revision", () => {
    expect(() => fixture.reader.readTxn(txn({ success: [op.range("a", none, { revision: 9n })] }))).toThrow(
      status.FutureRev.message,
    );
  });

  it("must not write", () => {
    expect(() => fixture.reader.readTxn(txn({ failure: [op.put("a", "1")] }))).toThrow("must go through the Raft log");
    expect(() => fixture.reader.readTxn(txn({ success: [op.txn({})] }))).toThrow("must go through the Raft log");
  });
});
