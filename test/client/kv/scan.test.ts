/** Scans return every key exactly once and at one revision, even if their streams fail. */

import { describe, expect, it } from "vitest";
import {
  bytes,
  createClient,
  type EtcdClient,
  isEtcdError,
  type KeyValue,
  type ScanOptions,
} from "../../../src/client/index.js";
import { StoreTransport, type StreamScript } from "../../support/clients/store-transport.js";
import { fc } from "../../support/fast-check.js";

const name = (index: number): string => `k/${String(index).padStart(4, "0")}`;

async function createFilledClient(count: number, transport: StoreTransport, value = "v"): Promise<EtcdClient> {
  const client = createClient({ endpoints: "store", transport });
  for (let index = 0; index < count; index++) await client.put(name(index), `${value}${index}`);
  transport.requests.length = 0;
  return client;
}

async function scanKeys(client: EtcdClient, options: ScanOptions = {}): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of client.scan({ prefix: "k/" }, options)) keys.push(key);
  return keys;
}

const names = (count: number): string[] => Array.from({ length: count }, (_, index) => name(index));
const requestNames = (transport: StoreTransport): string[] => transport.requests.map((request) => request.name);

/** Returns the number of keys that the store counts during a paginated scan, if it reports each key as `countedAs` keys. */
async function keysCounted(countedAs: bigint): Promise<number> {
  const transport = new StoreTransport({ always: "unimplemented" });
  await using client = await createFilledClient(600, transport);
  [transport.countedAs, transport.keysCounted] = [countedAs, 0];
  await expect(scanKeys(client, { pageSize: 3 })).resolves.toHaveLength(600);
  return transport.keysCounted;
}

describe("a scan", () => {
  it("returns the same keys as list, however its streams fail", async () => {
    const fate = fc.oneof<fc.Arbitrary<StreamScript>[]>(
      fc.constantFrom("whole", "unimplemented"),
      fc.nat(4).map((breakAfter) => ({ breakAfter })),
      fc.nat(4).map((endAfter) => ({ endAfter })),
    );
    const plan = fc.record({
      count: fc.nat(40),
      first: fc.array(fate, { maxLength: 6 }),
      pageSize: fc.integer({ min: 1, max: 20 }),
      partKeys: fc.integer({ min: 1, max: 5 }),
      keysOnly: fc.boolean(),
    });
    await fc.assert(
      fc.asyncProperty(plan, async ({ count, first, pageSize, partKeys, keysOnly }) => {
        const transport = new StoreTransport({ first });
        transport.partKeys = partKeys;
        await using client = await createFilledClient(count, transport);
        await client.put("l", "outside");
        const listed = await client.list({ prefix: "k/" }, { keysOnly });
        const scanned: KeyValue<string>[] = [];
        for await (const kv of client.scan({ prefix: "k/" }, { keysOnly, pageSize })) scanned.push(kv);
        expect(scanned).toEqual(listed.kvs);
      }),
      { numRuns: 150 },
    );
  });

  it("returns the same keys as list if the range is too large to count for every page", async () => {
    const key = fc
      .uint8Array({ minLength: 1, maxLength: 6 })
      .map((some) => some.map((byte) => [0, 1, 0x61, 0xfe, 0xff][byte % 5] ?? 0));
    const plan = fc.record({
      keys: fc.array(key, { maxLength: 60 }),
      pageSize: fc.integer({ min: 1, max: 9 }),
      prefix: key,
    });
    await fc.assert(
      fc.asyncProperty(plan, async ({ keys, pageSize, prefix }) => {
        const transport = new StoreTransport({ always: "unimplemented" });
        transport.countedAs = 1_000_000n;
        await using client = createClient({ endpoints: "store", transport });
        for (const one of keys) await client.put(one, "v");
        for (const range of [{ all: true }, { prefix }, { from: prefix, to: Uint8Array.of(0xfe) }] as const) {
          const scanned: KeyValue<string>[] = [];
          for await (const kv of client.scan(range, { pageSize })) scanned.push(kv);
          expect(scanned).toEqual((await client.list(range)).kvs);
        }
      }),
    );
  });

  it("narrows its page ranges in a large range, so that the server counts fewer keys", async () => {
    expect(await keysCounted(1n)).toBeGreaterThan(50_000);
    expect(await keysCounted(1_000n)).toBeLessThan(10_000);
  });

  it("stays at its initial revision during concurrent writes", async () => {
    for (const always of ["whole", "unimplemented"] as const) {
      await using client = await createFilledClient(30, new StoreTransport({ always }));
      const revision = (await client.last({ prefix: "k/" }))?.modRevision;
      const seen: string[] = [];
      for await (const page of client.scan({ prefix: "k/" }, { pageSize: 4 }).pages()) {
        expect(page.revision).toBe(revision);
        seen.push(...page.kvs.map((kv) => `${kv.key}=${kv.value}`));
        await client.put(name(29), "changed");
        await client.delete(name(28));
        await client.put(name(30), "new");
      }
      expect(seen).toEqual(names(30).map((key, index) => `${key}=v${index}`));
    }
  });

  it("tries RangeStream once on a cluster that does not support it, then paginates", async () => {
    const transport = new StoreTransport({ always: "unimplemented" });
    await using client = await createFilledClient(40, transport);
    expect(await scanKeys(client)).toEqual(names(40));
    expect(requestNames(transport).filter((each) => each === "RangeStream")).toHaveLength(1);
    transport.requests.length = 0;
    expect(await scanKeys(client)).toEqual(names(40));
    for await (const page of client.as(bytes).scan({ all: true }).pages()) expect(page.kvs).not.toEqual([]);
    expect(requestNames(transport)).not.toContain("RangeStream");
  });

  it("tries RangeStream again for another client", async () => {
    const transport = new StoreTransport({ always: "unimplemented" });
    await using client = await createFilledClient(20, transport);
    await using other = createClient({ endpoints: "store", transport });
    const countStreamRequests = async (by: EtcdClient): Promise<number> => {
      transport.requests.length = 0;
      await scanKeys(by);
      return requestNames(transport).filter((each) => each === "RangeStream").length;
    };
    expect([
      await countStreamRequests(client),
      await countStreamRequests(client),
      await countStreamRequests(other),
    ]).toEqual([1, 0, 1]);
  });

  it("takes one request if the range fits in a page", async () => {
    const transport = new StoreTransport();
    await using client = await createFilledClient(16, transport);
    expect(await scanKeys(client)).toHaveLength(16);
    expect(requestNames(transport)).toEqual(["Range"]);
  });

  it("uses RangeStream after the first page if the server supports it", async () => {
    const transport = new StoreTransport();
    await using client = await createFilledClient(40, transport);
    await scanKeys(client);
    expect(requestNames(transport)).toEqual(["Range", "RangeStream"]);
  });

  it("yields at most pageSize keys at a time, even if the server streams larger chunks", async () => {
    const transport = new StoreTransport();
    transport.partKeys = 30;
    await using client = await createFilledClient(60, transport);
    const sizes: number[] = [];
    for await (const { kvs } of client.scan({ prefix: "k/" }, { pageSize: 8 }).pages()) sizes.push(kvs.length);
    expect(requestNames(transport)).toEqual(["Range", "RangeStream"]);
    expect(sizes).toEqual([8, 8, 8, 8, 6, 8, 8, 6]);
  });

  it("resumes after the last key if a stream breaks, ends early or stalls", async () => {
    for (const fate of [{ breakAfter: 2 }, { endAfter: 2 }, { hangAfter: 2 }]) {
      const transport = new StoreTransport({ first: [fate] });
      await using client = await createFilledClient(40, transport);
      expect(await scanKeys(client, { timeoutMs: 200 })).toEqual(names(40));
      expect(requestNames(transport)).toEqual(
        ["Range", "RangeStream", "Range", "RangeStream"].slice(0, transport.requests.length),
      );
      expect(transport.requests.length).toBeGreaterThan(2);
    }
  });

  it("falls back to pagination after a stream times out", async () => {
    const transport = new StoreTransport({ always: { hangAfter: 1 } });
    transport.partKeys = 5;
    await using client = await createFilledClient(40, transport);
    expect(await scanKeys(client, { timeoutMs: 200, pageSize: 5 })).toEqual(names(40));
    expect(requestNames(transport).filter((request) => request === "RangeStream")).toHaveLength(1);
  });

  it("requests smaller pages for large values and larger pages for small values", async () => {
    const small = new StoreTransport({ always: "unimplemented" });
    await using tiny = await createFilledClient(700, small);
    await scanKeys(tiny);
    const limits = small.requests.flatMap((request) => (request.name === "Range" ? [request.limit] : []));
    expect(limits).toEqual([16, 128, 512, 512].slice(0, limits.length));

    const large = new StoreTransport({ always: "unimplemented" });
    await using heavy = createClient({ endpoints: "store", transport: large, requestBytesMax: 4 * 1024 * 1024 });
    const value = "x".repeat(400 * 1024);
    for (let index = 0; index < 24; index++) await heavy.put(name(index), value);
    large.requests.length = 0;
    await scanKeys(heavy);
    expect(large.requests.filter((each) => each.name === "Range").map((each) => each.limit)).toEqual([16, 2, 2, 2, 2]);
  });

  it("fails with Aborted if its signal is aborted while the stream is stalled", async () => {
    const transport = new StoreTransport({ always: { hangAfter: 1 } });
    await using client = await createFilledClient(40, transport);
    const controller = new AbortController();
    const seen: string[] = [];
    const failure = await (async () => {
      for await (const { key } of client.scan({ prefix: "k/" }, { signal: controller.signal })) {
        if (seen.push(key) === 19) setImmediate(() => controller.abort(new Error("enough")));
      }
      return undefined;
    })().catch((error: unknown) => error);
    expect(isEtcdError(failure, "Aborted")).toBe(true);
    expect(seen).toEqual(names(19));
  });

  it("closes its stream when the consumer stops early", async () => {
    const transport = new StoreTransport();
    await using client = await createFilledClient(60, transport);
    let count = 0;
    for await (const kv of client.scan({ prefix: "k/" })) if (kv.key && ++count === 25) break;
    expect(transport.streamsOpen).toBe(0);
    expect(requestNames(transport)).toEqual(["Range", "RangeStream"]);
  });

  it("reports the revision of an empty range", async () => {
    await using client = await createFilledClient(1, new StoreTransport());
    const pages: unknown[] = [];
    for await (const page of client.scan({ prefix: "none/" }).pages()) pages.push(page);
    expect(pages).toEqual([{ revision: 2n, kvs: [] }]);
  });

  it("starts a new scan each time it is iterated", async () => {
    await using client = await createFilledClient(3, new StoreTransport());
    const scan = client.scan({ prefix: "k/" }, { keysOnly: true });
    const read = async (): Promise<number> => {
      let count = 0;
      for await (const kv of scan) count += kv.value === "" ? 1 : 0;
      return count;
    };
    expect(await read()).toBe(3);
    await client.put(name(3), "");
    expect(await read()).toBe(4);
  });
});
