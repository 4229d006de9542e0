/** Conformance: responses that are large enough for litecd to encode them on a worker thread. */

import { expect } from "vitest";
import { status } from "../../proto/status.js";
import { conformance } from "./harness.js";
import { deleteOp, getHeader, getOpResponse, putOp, rangeOp, text, txnOp } from "./message-builders.js";

const names = Array.from({ length: 1200 }, (_, n) => `k${String(n).padStart(4, "0")}`);

conformance("Long responses", (test) => {
  test("contain every key-value pair, the counts and a complete header", async (t) => {
    const lease = await t.grant();
    const fill = async (): Promise<void> => {
      for (let at = 0; at < names.length; at += 120) {
        await t.client.txn({ success: names.slice(at, at + 120).map((name) => putOp(t.key(name), name, { lease })) });
      }
    };
    await fill();
    const [key, rangeEnd] = [t.key("k"), t.key("l")];
    const header = getHeader(await t.client.range({ key }));

    const read = await t.client.txn({ success: [rangeOp(key, { rangeEnd, sortOrder: 2 })] });
    expect([read.header, read.succeeded]).toEqual([header, true]);
    expect(t.names(getOpResponse(read.responses[0], "responseRange").kvs)).toEqual(names.toReversed());
    const future = t.client.txn({ success: [rangeOp(key, { rangeEnd }), rangeOp(key, { revision: 2n ** 62n })] });
    await expect(future).rejects.toMatchObject({ code: status.FutureRev.code });

    const { keys, ID } = await t.client.leaseTimeToLive({ ID: lease, keys: true });
    expect([ID, keys.map(text).toSorted()]).toEqual([lease, names.map((name) => text(t.key(name)))]);

    const nested = await t.client.txn({ success: [txnOp({ success: [deleteOp(key, { rangeEnd, prevKv: true })] })] });
    expect([nested.header, nested.succeeded]).toEqual([{ ...header, revision: header.revision + 1n }, true]);
    const [inner] = getOpResponse(nested.responses[0], "responseTxn").responses;
    expect(t.names(getOpResponse(inner, "responseDeleteRange").prevKvs)).toEqual(names);

    await fill();
    const deleted = await t.client.deleteRange({ key, rangeEnd, prevKv: true });
    expect([deleted.header, deleted.deleted]).toEqual([{ ...header, revision: header.revision + 12n }, 1200n]);
    expect(t.names(deleted.prevKvs)).toEqual(names);
  });
});
