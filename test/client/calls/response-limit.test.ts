/** Requests that exceed `--max-txn-response-bytes` or the scan limit, as the SDK and the batch tools see them. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { Code } from "../../../proto/status.js";
import { isRequestTooLarge } from "../../../src/admin/batcher.js";
import { cmp, type EtcdClient, op } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";

const keys = ["k/1", "k/2", "k/3", "k/4"];
const readAll = keys.map((key) => op.get(key));
const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);
let server: TestServer;
let client: EtcdClient;

beforeAll(async () => {
  server = await startTestServer({ config: { maxTxnResponseBytes: 2 ** 20 } });
  client = server.client();
  for (const key of keys) await client.put(key, "v".repeat(400_000));
});
afterAll(() => server[Symbol.asyncDispose]());

it("reports a write whose response is too large as applied, and neither repeats nor splits it", async () => {
  const error = await errorOf(client.txn({ then: [op.put("once", "1"), ...readAll] }, { retry: "idempotent" }));
  expect(error).toMatchObject({
    code: "AppliedWithoutResponse",
    grpcStatus: Code.UNKNOWN,
    outcome: "applied",
    retryable: false,
    attempts: 1,
  });
  expect(isRequestTooLarge(error)).toBe(false);
  expect((await client.raw.kv.range({ key: Buffer.from("once") })).kvs).toMatchObject([{ version: 1n }]);
});

it("reports a transaction that only read too much as not applied", async () => {
  const failedCompare = { if: [cmp.modRevision("k/1").equal(0n)], then: [op.put("never", "1")], else: readAll };
  for (const error of [await errorOf(client.txn({ then: readAll })), await errorOf(client.txn(failedCompare))]) {
    expect(error).toMatchObject({ code: "ResponseTooLarge", outcome: "not-applied", attempts: 1 });
    expect(isRequestTooLarge(error)).toBe(true);
  }
});

it("splits the transactions of getMany to stay within the limit", async () => {
  await expect(client.getMany(keys)).resolves.toBeDefined();
});

it("refuses a transaction that compares gigabytes of values, before it is proposed", async () => {
  const condition = { key: Buffer.from("k/"), rangeEnd: Buffer.from("k0"), target: 3 } as const;
  const nested = (count: number) => ({
    success: Array.from({ length: count }, () => ({
      request: { $case: "requestTxn", value: { compare: Array.from({ length: 60 }, () => condition) } } as const,
    })),
  });
  expect(await errorOf(client.raw.kv.txn(nested(60)))).toMatchObject({
    code: "TxnScansTooMuch",
    outcome: "not-applied",
  });
  expect(await client.raw.kv.txn(nested(1))).toMatchObject({ succeeded: true });
});

it("cancels a watch whose events of one revision are too large, and reports why", async () => {
  for (let n = 0; n < 7; n += 1) await client.put(`big/${n}`, "v".repeat(1_000_000));
  const range = { key: Buffer.from("big/"), rangeEnd: Buffer.from("big0") };
  const revision = (await client.raw.kv.deleteRange(range)).header?.revision ?? 0n;
  await using watch = client.watch({ prefix: "big/" }, { from: revision, previous: true });
  expect(await errorOf(watch[Symbol.asyncIterator]().next())).toMatchObject({
    name: "CompactedError",
    compactRevision: revision + 1n,
    serverMessage: expect.stringContaining(`the events of revision ${revision} exceed --max-txn-response-bytes`),
  });
});
