/** Tests that the batcher keeps the order of its items and learns a server's limits. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Batcher } from "../../src/admin/batcher.js";
import { op } from "../../src/client/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";

let server: TestServer;
beforeAll(async () => {
  server = await startTestServer({ config: { maxTxnOps: 10, maxRequestBytes: 10_000 } });
});
afterAll(() => server[Symbol.asyncDispose]());

function open(valueBytes: number) {
  const client = server.client();
  const attempts: number[] = [];
  const send = async (batch: readonly number[]) => {
    attempts.push(batch.length);
    await client.txn({ then: batch.map((item) => op.put(`k${item}`, "x".repeat(valueBytes))) });
    return batch;
  };
  return { batcher: new Batcher<number>(() => valueBytes), attempts, send };
}

const items = Array.from({ length: 32 }, (_, item) => item);

it.each([
  { limit: "operations", valueBytes: 1, accepted: 8 },
  { limit: "bytes", valueBytes: 2000, accepted: 4 },
])("sends every item once and in order, and remembers the limit on $limit", async ({ valueBytes, accepted }) => {
  const { batcher, attempts, send } = open(valueBytes);
  expect((await batcher.all(items, send)).flat()).toEqual(items);
  attempts.length = 0;
  await batcher.all(items, send);
  expect(new Set(attempts)).toEqual(new Set([accepted]));
});

it("keeps items together if the server accepts them, although they exceed the learned limit", async () => {
  const { batcher, send } = open(1);
  expect(await batcher.all(items, send, "together")).toHaveLength(4);
  expect(await batcher.all(items.slice(0, 10), send, "together")).toHaveLength(1);
});

it("fails on an item that is too large by itself, and sends nothing after it", async () => {
  const { batcher, attempts, send } = open(20_000);
  await expect(batcher.all([1, 2], send)).rejects.toMatchObject({ code: "RequestTooLarge" });
  expect(attempts).toEqual([2, 1]);
});
