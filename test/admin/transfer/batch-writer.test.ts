/** Tests that batches stay within the server's limits and never overwrite a concurrent write unless requested. */

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import type { ClusterCalls } from "../../../src/admin/connected-cluster.js";
import { BatchWriter, type Entry, type Existing } from "../../../src/admin/transfer/batch-writer.js";
import { Preview } from "../../../src/admin/transfer/preview.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { litectl } from "../../cli/captured.js";

const limits = { maxTxnOps: 4, maxRequestBytes: 10_000 };
let server: TestServer;
let client: EtcdClient;

beforeAll(async () => {
  server = await startTestServer({ config: limits });
  client = server.client();
});
afterAll(() => server[Symbol.asyncDispose]());
beforeEach(() => client.delete({ all: true }));

/** Returns a writer that calls `before` once, just before its first transaction. */
function writer(existing: Existing, before?: () => Promise<unknown>, rules = {}): BatchWriter {
  let meanwhile = before;
  const txn: EtcdClient["raw"]["kv"]["txn"] = async (request, options) => {
    const first = meanwhile;
    meanwhile = undefined;
    await first?.();
    return client.raw.kv.txn(request, options);
  };
  const raw = { ...client.raw, kv: { ...client.raw.kv, txn } };
  return new BatchWriter({ client: { raw }, longDeadline: () => ({ timeoutMs: 10_000 }) } as unknown as ClusterCalls, {
    existing,
    ...rules,
  });
}

const entry = (key: string, value = "new"): Entry => ({ key: Buffer.from(key), value: Buffer.from(value), lease: 0n });
const storedPairs = async (): Promise<string[]> => {
  return (await client.list({ all: true })).kvs.map(({ key, value }) => `${key}=${value}`);
};

function importValues(values: readonly string[], ...flags: string[]) {
  const dir = mkdtempSync(join(tmpdir(), "litecd-import-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const file = join(dir, "keys.jsonl");
  writeFileSync(file, values.map((value, at) => `${JSON.stringify({ key: `k${at}`, value })}\n`).join(""));
  return litectl(["import", file, `--endpoints=${server.endpoint}`, ...flags]);
}

describe("a batch", () => {
  it.each([
    ["created", () => client.put("b", "theirs"), ["a=old", "b=theirs"]],
    ["modified", () => client.put("a", "theirs"), ["a=theirs"]],
    ["deleted", () => client.delete("a"), []],
  ])("is not written if a key was %s after its preview", async (_, interfere, expected) => {
    await client.put("a", "old");
    const [rules, entries] = [{ preview: new Preview() }, [entry("a"), entry("b")]];
    await writer("overwrite", undefined, rules).preview(entries);
    await expect(writer("overwrite", interfere, rules).write(entries)).rejects.toThrow("changed after the preview");
    expect(await storedPairs()).toEqual(expected);
  });

  it("of a configuration keeps the lease of an overwritten key", async () => {
    await using lease = await client.leases.grant(600);
    await client.put("a", "old", { lease });
    const dir = mkdtempSync(join(tmpdir(), "litecd-import-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    writeFileSync(join(dir, "c.yaml"), "a: new");
    await litectl(["import", join(dir, "c.yaml"), "--existing=overwrite", `--endpoints=${server.endpoint}`]);
    expect(await client.get("a")).toMatchObject({ value: "new", lease: lease.id });
  });

  it("is split until the server accepts each transaction", async () => {
    const names = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    expect((await importValues(names.map((name) => name.repeat(4_000)))).stdout).toContain("Imported 9 keys");
    await expect(client.count({ all: true })).resolves.toBe(names.length);
  });

  it("is split in a dry run too", async () => {
    await client.put("k4", "e");
    expect((await importValues(["a", "b", "c", "d", "e"], "--dry-run")).stdout).toContain("5 keys (unchanged: 1)");
  });

  it("counts the parts that were written before a failure", async () => {
    expect((await importValues(["a", "b", "c", "d".repeat(20_000)])).stderr).toContain("3 keys had been written");
    await expect(client.count({ all: true })).resolves.toBe(3);
  });

  it.each(["--dry-run", "--dry-run=false"])("is not sent if a value exceeds --max-request-bytes: %s", async (flag) => {
    const { stderr } = await importValues(["a", "b".repeat(20_000)], "--max-request-bytes=10000", flag);
    expect(stderr).toContain('line 2 sets "k1" to 20000 bytes');
    await expect(client.count({ all: true })).resolves.toBe(0);
  });

  it("accepts the largest value that fits in a put", async () => {
    const key = "k".repeat(500);
    const largest = await largestValue(key);
    await client.delete({ all: true });
    await expect(writer("refuse").write([entry(key, largest)])).resolves.toEqual(["written"]);
    await expect(writer("refuse").write([entry(key, largest)])).resolves.toEqual(["unchanged"]);
    await expect(writer("overwrite").write([entry(key, `${largest}x`)])).rejects.toMatchObject({
      code: "RequestTooLarge",
    });
  });

  it("handles a concurrent write according to the policy for existing keys", async () => {
    const entries = [entry("a"), entry("b"), entry("c")];
    await expect(writer("refuse", () => client.put("b", "theirs")).write(entries)).resolves.toEqual([
      undefined,
      "conflict",
      undefined,
    ]);
    await expect(storedPairs()).resolves.toEqual(["b=theirs"]);
    await expect(writer("skip").write(entries)).resolves.toEqual(["written", "kept", "written"]);
    await expect(storedPairs()).resolves.toEqual(["a=new", "b=theirs", "c=new"]);
    await expect(writer("overwrite", () => client.put("a", "theirs")).write(entries)).resolves.toEqual([
      "replaced",
      "replaced",
      "unchanged",
    ]);
    await expect(storedPairs()).resolves.toEqual(["a=new", "b=new", "c=new"]);
  });
});

/** Returns the largest value that a put of `key` accepts, found by binary search. */
async function largestValue(key: string): Promise<string> {
  let [fits, fails] = [0, limits.maxRequestBytes + 1];
  while (fails - fits > 1) {
    const length = Math.floor((fits + fails) / 2);
    const isTaken = await client.put(key, "x".repeat(length)).then(
      () => true,
      () => false,
    );
    if (isTaken) fits = length;
    else fails = length;
  }
  return "x".repeat(fits);
}
