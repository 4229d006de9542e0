/** Conformance: transaction execution, responses, atomicity and nesting. */

import { expect } from "vitest";
import { status } from "../../../proto/status.js";
import { conformance } from "../harness.js";
import { bytes, compare, deleteOp, getHeader, getOpResponse, putOp, rangeOp, txnOp } from "../message-builders.js";

conformance("Txn execution", (test) => {
  test("an empty txn succeeds with no responses and does not increment the revision", async (t) => {
    const response = await t.client.txn();
    expect({ succeeded: response.succeeded, responses: response.responses }).toEqual({
      succeeded: true,
      responses: [],
    });
    expect(getHeader(response).revision).toBe(t.base);
  });

  test("success runs when the compares hold, failure when they do not", async (t) => {
    const txn = (version: bigint) => ({
      compare: [compare(t.key("k")).version("=", version)],
      success: [putOp(t.key("k"), "yes")],
      failure: [putOp(t.key("k"), "no")],
    });
    expect((await t.client.txn(txn(0n))).succeeded).toBe(true);
    expect(t.summarize((await t.get("k")).kvs[0])?.value).toBe("yes");
    expect((await t.client.txn(txn(0n))).succeeded).toBe(false);
    expect(t.summarize((await t.get("k")).kvs[0])?.value).toBe("no");
  });

  test("a failed compare without failure ops writes nothing and returns no responses", async (t) => {
    const response = await t.client.txn({
      compare: [compare(t.key("k")).version("=", 7n)],
      success: [putOp(t.key("k"))],
    });
    expect({ succeeded: response.succeeded, responses: response.responses }).toEqual({
      succeeded: false,
      responses: [],
    });
    expect(getHeader(response).revision).toBe(t.base);
  });

  test("all changes of a txn share one revision", async (t) => {
    const response = await t.client.txn({ success: [putOp(t.key("a")), putOp(t.key("b")), putOp(t.key("c"))] });
    expect(t.since(getHeader(response).revision)).toBe(1);
    expect((await t.list()).kvs.map((kv) => t.since(kv.modRevision))).toEqual([1, 1, 1]);
    expect(await t.revision()).toBe(t.base + 1n);
  });

  test("a read-only txn does not increment the revision", async (t) => {
    await t.put("a", "v");
    const response = await t.client.txn({ success: [rangeOp(t.key("a")), rangeOp(t.key("b"))] });
    expect(t.since(getHeader(response).revision)).toBe(1);
    expect(t.names(getOpResponse(response.responses[0], "responseRange").kvs)).toEqual(["a"]);
    expect(getOpResponse(response.responses[1], "responseRange").count).toBe(0n);
    expect(await t.revision()).toBe(t.base + 1n);
  });

  test("a txn whose deletes match nothing does not increment the revision", async (t) => {
    const response = await t.client.txn({ success: [deleteOp(t.key("a")), deleteOp(t.key("b"))] });
    expect(getHeader(response).revision).toBe(t.base);
    expect(getOpResponse(response.responses[0], "responseDeleteRange").deleted).toBe(0n);
  });

  test("returns one response of the matching kind per op, in order", async (t) => {
    await t.put("old", "v");
    const { responses } = await t.client.txn({
      success: [putOp(t.key("a"), "1"), rangeOp(t.key("a")), deleteOp(t.key("old")), txnOp({})],
    });
    expect(responses.map(({ response }) => response?.$case)).toEqual([
      "responsePut",
      "responseRange",
      "responseDeleteRange",
      "responseTxn",
    ]);
  });

  test("a range sees the earlier puts and deletes of its txn", async (t) => {
    await t.putAll("a", "b");
    const { responses } = await t.client.txn({
      success: [putOp(t.key("c"), "3"), deleteOp(t.key("a")), rangeOp(t.everything.key, t.everything)],
    });
    const range = getOpResponse(responses[2], "responseRange");
    expect(t.names(range.kvs)).toEqual(["b", "c"]);
    expect(range.count).toBe(2n);
    expect(range.kvs.map((kv) => t.since(kv.modRevision))).toEqual([2, 3]);
  });

  test("a range before the first change sees the old state", async (t) => {
    await t.put("a", "old");
    const { responses } = await t.client.txn({ success: [rangeOp(t.key("a")), putOp(t.key("a"), "new")] });
    expect(t.summarize(getOpResponse(responses[0], "responseRange").kvs[0])?.value).toBe("old");
  });

  test("a range at an older revision reads history inside a txn", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    const { responses } = await t.client.txn({
      success: [putOp(t.key("a"), "three"), rangeOp(t.key("a"), { revision: t.base + 1n })],
    });
    expect(t.summarize(getOpResponse(responses[1], "responseRange").kvs[0])?.value).toBe("one");
  });

  test("a range at the revision that the txn would create fails as a future revision", async (t) => {
    const call = t.client.txn({ success: [putOp(t.key("a")), rangeOp(t.key("a"), { revision: t.base + 1n })] });
    await t.rejects(call, status.FutureRev);
    expect((await t.get("a")).count).toBe(0n);
  });

  test("range options work inside a txn", async (t) => {
    await t.putAll("c", "a", "b");
    const options = { ...t.everything, sortOrder: 2, sortTarget: 3, limit: 2, keysOnly: true } as const;
    const { responses } = await t.client.txn({ success: [rangeOp(t.key("x"), options)] });
    const range = getOpResponse(responses[0], "responseRange");
    expect({ names: t.names(range.kvs), more: range.more, count: range.count }).toEqual({
      names: ["b", "a"],
      more: true,
      count: 3n,
    });
    expect(range.kvs.every((kv) => kv.value.length === 0)).toBe(true);
  });

  test("returns prev_kv for a put and a delete inside a txn", async (t) => {
    await t.putAll("a", "b");
    const { responses } = await t.client.txn({
      success: [putOp(t.key("a"), "new", { prevKv: true }), deleteOp(t.key("b"), { prevKv: true })],
    });
    expect(t.summarize(getOpResponse(responses[0], "responsePut").prevKv)).toMatchObject({ value: "a", modified: 1 });
    expect(getOpResponse(responses[1], "responseDeleteRange").prevKvs.map((kv) => t.summarize(kv)?.value)).toEqual([
      "b",
    ]);
  });

  test("prev_kv sees an earlier change of the same txn", async (t) => {
    const key = t.key("a");
    const { responses } = await t.client.txn({
      success: [txnOp({ success: [putOp(key, "inner")] }), txnOp({ success: [deleteOp(key, { prevKv: true })] })],
    });
    const inner = getOpResponse(responses[1], "responseTxn");
    const { prevKvs } = getOpResponse(inner.responses[0], "responseDeleteRange");
    expect(prevKvs.map((kv) => t.summarize(kv))).toEqual([
      { key: "a", value: "inner", created: 1, modified: 1, version: 1, lease: 0n },
    ]);
  });

  test("put with a lease inside a txn attaches it", async (t) => {
    const lease = await t.grant();
    await t.client.txn({ success: [putOp(t.key("a"), "v", { lease })] });
    const { keys } = await t.client.leaseTimeToLive({ ID: lease, keys: true });
    expect(keys.map((key) => t.name(key))).toEqual(["a"]);
  });

  test("ignore_value and ignore_lease work inside a txn", async (t) => {
    const lease = await t.grant();
    await t.put("a", "kept", { lease });
    await t.client.txn({ success: [putOp(t.key("a"), "", { ignoreValue: true, ignoreLease: true })] });
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ value: "kept", lease, version: 2 });
  });
});

conformance("Txn headers", (test) => {
  test("the headers of op responses contain only the revision", async (t) => {
    await t.put("old");
    const { responses } = await t.client.txn({
      success: [putOp(t.key("a")), rangeOp(t.key("a")), deleteOp(t.key("old"))],
    });
    const own = { clusterId: 0n, memberId: 0n, raftTerm: 0n, revision: t.base + 2n };
    expect(getOpResponse(responses[0], "responsePut").header).toEqual(own);
    expect(getOpResponse(responses[1], "responseRange").header).toEqual(own);
    expect(getOpResponse(responses[2], "responseDeleteRange").header).toEqual(own);
  });

  test("a nested txn has an empty header", async (t) => {
    const { responses } = await t.client.txn({ success: [txnOp({ success: [putOp(t.key("a"))] })] });
    const nested = getOpResponse(responses[0], "responseTxn");
    expect(nested.header).toEqual({ clusterId: 0n, memberId: 0n, raftTerm: 0n, revision: 0n });
    expect(getHeader(getOpResponse(nested.responses[0], "responsePut")).revision).toBe(t.base + 1n);
  });

  test("the header of each op response has the revision at the time of that op", async (t) => {
    const { responses } = await t.client.txn({
      success: [rangeOp(t.key("a")), deleteOp(t.key("none")), putOp(t.key("a")), rangeOp(t.key("a"))],
    });
    const revisions = [
      getOpResponse(responses[0], "responseRange"),
      getOpResponse(responses[1], "responseDeleteRange"),
      getOpResponse(responses[2], "responsePut"),
      getOpResponse(responses[3], "responseRange"),
    ].map((response) => t.since(getHeader(response).revision));
    expect(revisions).toEqual([0, 0, 1, 1]);
  });

  test("a delete that matches nothing after a put shows the new revision", async (t) => {
    const { responses } = await t.client.txn({ success: [putOp(t.key("a")), deleteOp(t.key("none"))] });
    expect(t.since(getHeader(getOpResponse(responses[1], "responseDeleteRange")).revision)).toBe(1);
  });

  test("the outer header of a writing txn has all four fields", async (t) => {
    const header = getHeader(await t.client.txn({ success: [putOp(t.key("a"))] }));
    expect(header.clusterId).not.toBe(0n);
    expect(header.memberId).not.toBe(0n);
    expect(header.raftTerm).toBeGreaterThan(0n);
    expect(t.since(header.revision)).toBe(1);
  });

  test("the op responses of a read-only txn have the current revision", async (t) => {
    await t.put("a");
    const { responses } = await t.client.txn({ success: [rangeOp(t.key("a"))] });
    expect(getOpResponse(responses[0], "responseRange").header).toEqual({
      clusterId: 0n,
      memberId: 0n,
      raftTerm: 0n,
      revision: t.base + 1n,
    });
  });
});

conformance("Txn atomicity", (test) => {
  test("an unknown lease rolls back the whole txn", async (t) => {
    const success = [putOp(t.key("a")), deleteOp(t.key("b")), putOp(t.key("c"), "", { lease: 4242 })];
    await t.put("b");
    await t.rejects(t.client.txn({ success }), status.LeaseNotFound);
    expect(t.names((await t.list()).kvs)).toEqual(["b"]);
    expect(await t.revision()).toBe(t.base + 1n);
  });

  test("a future revision in a range rolls back the whole txn", async (t) => {
    const success = [putOp(t.key("a")), rangeOp(t.key("a"), { revision: t.base + 100n })];
    await t.rejects(t.client.txn({ success }), status.FutureRev);
    expect((await t.list()).count).toBe(0n);
  });

  test("ignore_value on a missing key rolls back the whole txn", async (t) => {
    const success = [putOp(t.key("a")), putOp(t.key("b"), "", { ignoreValue: true })];
    await t.rejects(t.client.txn({ success }), status.KeyNotFound);
    expect((await t.list()).count).toBe(0n);
  });

  test("ignore_lease on a missing key in a nested txn rolls back the whole txn", async (t) => {
    await t.put("a");
    const success = [
      txnOp({ success: [putOp(t.key("b"))] }),
      txnOp({ success: [putOp(t.key("c"), "", { ignoreLease: true })] }),
    ];
    await t.rejects(t.client.txn({ success }), status.KeyNotFound);
    expect(t.names((await t.list()).kvs)).toEqual(["a"]);
  });

  test("ignores an error in the branch not taken", async (t) => {
    const response = await t.client.txn({
      success: [putOp(t.key("a"))],
      failure: [putOp(t.key("b"), "", { lease: 4242 }), rangeOp(t.key("b"), { revision: t.base + 100n })],
    });
    expect(response.succeeded).toBe(true);
  });

  test("an error in a nested txn rolls back the outer txn", async (t) => {
    const success = [putOp(t.key("a")), txnOp({ success: [putOp(t.key("b"), "", { lease: 4242 })] })];
    await t.rejects(t.client.txn({ success }), status.LeaseNotFound);
    expect((await t.list()).count).toBe(0n);
  });

  test("ignores an error in the branch not taken of a nested txn", async (t) => {
    const nested = txnOp({ failure: [putOp(t.key("b"), "", { lease: 4242 })] });
    expect((await t.client.txn({ success: [putOp(t.key("a")), nested] })).succeeded).toBe(true);
    expect(t.names((await t.list()).kvs)).toEqual(["a"]);
  });

  test("rejects a future revision in a read-only txn", async (t) => {
    const success = [rangeOp(t.key("a"), { revision: t.base + 100n })];
    await t.rejects(t.client.txn({ success }), status.FutureRev);
  });

  test("concurrent compare-and-swap increments lose no updates", async (t) => {
    await t.put("n", "0");
    const increment = async (): Promise<void> => {
      for (;;) {
        const kv = (await t.get("n")).kvs[0];
        const next = String(Number(t.summarize(kv)?.value) + 1);
        const swap = {
          compare: [compare(t.key("n")).mod("=", kv?.modRevision ?? 0n)],
          success: [putOp(t.key("n"), next)],
        };
        if ((await t.client.txn(swap)).succeeded) return;
      }
    };
    await Promise.all(
      Array.from({ length: 8 }, async () => {
        for (let index = 0; index < 5; index += 1) await increment();
      }),
    );
    expect(t.summarize((await t.get("n")).kvs[0])).toMatchObject({ value: "40", version: 41 });
  });

  test("a reader never sees a partially applied txn", async (t) => {
    const write = (value: string) => t.client.txn({ success: [putOp(t.key("x"), value), putOp(t.key("y"), value)] });
    await write("0");
    const writing = (async () => {
      for (let index = 1; index <= 40; index += 1) await write(String(index));
    })();
    for (let index = 0; index < 40; index += 1) {
      const [x, y] = (await t.list()).kvs;
      expect(t.summarize(x)?.value).toBe(t.summarize(y)?.value);
    }
    await writing;
  });
});

conformance("Txn nesting", (test) => {
  test("a nested compare sees the state before the outer txn", async (t) => {
    const nested = txnOp({
      compare: [compare(t.key("a")).version("=", 0n)],
      success: [putOp(t.key("saw"), "before")],
      failure: [putOp(t.key("saw"), "after")],
    });
    await t.client.txn({ success: [putOp(t.key("a")), nested] });
    expect(t.summarize((await t.get("saw")).kvs[0])?.value).toBe("before");
  });

  test("a nested compare does not see a sibling's put", async (t) => {
    const first = txnOp({ success: [putOp(t.key("a"))] });
    const second = txnOp({ compare: [compare(t.key("a")).create(">", 0n)] });
    const { responses } = await t.client.txn({ success: [first, second] });
    expect(getOpResponse(responses[1], "responseTxn").succeeded).toBe(false);
  });

  test("a nested range sees the outer put", async (t) => {
    const nested = txnOp({ success: [rangeOp(t.key("a"))] });
    const { responses } = await t.client.txn({ success: [putOp(t.key("a"), "v"), nested] });
    const range = getOpResponse(getOpResponse(responses[1], "responseTxn").responses[0], "responseRange");
    expect(t.summarize(range.kvs[0])?.value).toBe("v");
  });

  test("a nested failure does not fail the outer txn", async (t) => {
    const nested = txnOp({ compare: [compare(t.key("a")).version("=", 9n)], failure: [putOp(t.key("b"))] });
    const response = await t.client.txn({ success: [nested] });
    expect(response.succeeded).toBe(true);
    expect(getOpResponse(response.responses[0], "responseTxn").succeeded).toBe(false);
    expect(t.names((await t.list()).kvs)).toEqual(["b"]);
  });

  test("outer and nested changes share one revision", async (t) => {
    const deep = txnOp({ success: [putOp(t.key("b")), txnOp({ success: [putOp(t.key("c"))] })] });
    await t.client.txn({ success: [putOp(t.key("a")), deep] });
    expect((await t.list()).kvs.map((kv) => t.since(kv.modRevision))).toEqual([1, 1, 1]);
  });

  test("a txn with only nested reads does not increment the revision", async (t) => {
    const response = await t.client.txn({ success: [txnOp({ success: [rangeOp(t.key("a"))] })] });
    expect(getHeader(response).revision).toBe(t.base);
  });

  test("put and delete of one key in one txn leave a tombstone at that revision", async (t) => {
    await t.put("a", "old");
    const key = t.key("a");
    await t.client.txn({ success: [txnOp({ success: [putOp(key, "new")] }), txnOp({ success: [deleteOp(key)] })] });
    expect((await t.get("a")).count).toBe(0n);
    expect((await t.get("a", { revision: t.base + 1n })).count).toBe(1n);
    await t.put("a", "again");
    expect(t.summarize((await t.get("a")).kvs[0])).toMatchObject({ version: 1, created: 3 });
  });

  test("the second delete of the same key in a txn deletes nothing", async (t) => {
    await t.put("a");
    const { responses } = await t.client.txn({ success: [deleteOp(t.key("a")), deleteOp(t.key("a"))] });
    const deleted = responses.map((op) => getOpResponse(op, "responseDeleteRange").deleted);
    expect(deleted).toEqual([1n, 0n]);
  });

  test("a rejected txn leaves existing values unchanged", async (t) => {
    await t.client.put({ key: t.key("a"), value: bytes("v") });
    await t.rejects(t.client.txn({ success: [deleteOp(t.key("a")), {}] }), status.KeyNotFound);
    expect(t.summarize((await t.get("a")).kvs[0])?.value).toBe("v");
  });
});
