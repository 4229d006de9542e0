/** Scans, namespaces and lease ids, end to end. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { InterceptingCall, type Interceptor } from "@grpc/grpc-js";
import { expect, it } from "vitest";
import {
  type ClientOptions,
  CompactedError,
  type ConflictError,
  cmp,
  createClient,
  type EtcdClient,
  formatId,
  jsonReplacer,
  op,
} from "../../../src/client/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs } from "../../support/timing.js";
import { onTargets, withServer } from "../on-targets.js";

onTargets("keys and values", (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  const another = (options: Partial<ClientOptions> = {}) => createClient({ endpoints: server.endpoint, ...options });
  withServer(target, (started) => ({ server, client } = started));

  it("scans 20,000 keys of 1 KiB at one revision in bounded memory while another client writes", async () => {
    await fill(client, 20_000);
    const before = (await client.get(keyAt(0)))?.createRevision ?? 0n;
    await using writer = another();
    const writing = new AbortController();
    const writes = (async () => {
      for (let round = 0; !writing.signal.aborted; round++) {
        await writer.put(keyAt((round * 7) % 20_000), "changed");
        await writer.delete(keyAt((round * 13) % 20_000));
        await writer.put(`2/k/${round}-new`, "new");
      }
      return true;
    })();
    const revisions = new Set<bigint>();
    const pages: number[] = [];
    const heldBefore = heldBytes();
    let next = 0;
    for await (const { revision, kvs } of client
      .scan({ prefix: "2/k/" }, { revision: await filledAt(client) })
      .pages()) {
      revisions.add(revision);
      pages.push(kvs.reduce((sum, kv) => sum + kv.value.length, 0));
      for (const kv of kvs) {
        if (kv.key !== keyAt(next) || kv.value !== valueAt(next)) throw new Error(`key ${next} is ${kv.key}`);
        next++;
      }
      // All keys have been yielded, nothing is in flight, and the scan has not ended. A scan that retained its pages would hold 20 MiB.
      if (next === 20_000) await expect.poll(() => heldBytes() - heldBefore).toBeLessThan(10 * 1024 * 1024);
    }
    writing.abort();
    expect(await writes).toBe(true);
    expect(next).toBe(20_000);
    expect(revisions.size).toBe(1);
    expect([...revisions][0]).toBeGreaterThanOrEqual(before);
    expect(Math.max(...pages)).toBeLessThan(8 * 1024 * 1024);
  });

  it("scans the same keys with and without RangeStream, and tries it only once if it is unsupported", async () => {
    await fill(client, 1_500, "3/k/");
    const paths: string[] = [];
    await using counting = another({ interceptors: [recorder(paths)] });
    const listed = (await counting.list({ prefix: "3/k/" })).kvs;
    for (let round = 0; round < 3; round++) {
      const scanned: unknown[] = [];
      for await (const kv of counting.scan({ prefix: "3/k/" })) scanned.push(kv);
      expect(scanned).toEqual(listed);
    }
    const streams = paths.filter((path) => path.endsWith("/RangeStream")).length;
    const pages = paths.filter((path) => path.endsWith("/Range")).length;
    if (target.name === "litecd") expect([streams, pages]).toEqual([3, 4]);
    else expect([streams, pages > 10]).toEqual([1, true]);
  });

  it("reads of compacted and future revisions throw typed errors, also in the middle of a scan", async () => {
    const revisions: bigint[] = [];
    for (const value of ["one", "two", "three"]) revisions.push((await client.put("4", value)).header.revision);
    const [first = 0n, second = 0n] = revisions;
    await fill(client, 600, "4/k/");
    const pinned = (await client.get("4"))?.modRevision ?? 0n;
    const scan = client.scan({ prefix: "4/" }, { revision: pinned + 6n, pageSize: 20 }).pages();
    const reading = scan[Symbol.asyncIterator]();
    expect((await reading.next()).value).toMatchObject({ revision: pinned + 6n });
    // This also compacts the history of the 20,000 keys above.
    await client.compact(second, { physical: true, timeoutMs: hourMs });
    expect((await client.get("4", { revision: second }))?.value).toBe("two");
    const failure: unknown = await client.get("4", { revision: first }).catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(CompactedError);
    expect(failure).toMatchObject({ code: "Compacted", compactRevision: second, resumeRevision: first });
    const future = client.get("4", { revision: pinned + 1_000_000n });
    await expect(future).rejects.toMatchObject({ code: "FutureRev", outcome: "not-applied" });

    const late = await client.put("4", "four");
    await client.compact(late.header.revision);
    const rest = (async () => {
      for (let step = await reading.next(); step.done !== true; step = await reading.next()) continue;
      return "whole";
    })().catch((error: unknown) => error);
    expect(await rest).toMatchObject({ code: "Compacted", resumeRevision: pinned + 6n });
  });

  it("a namespace never exposes its prefix in a response and does not touch neighbouring keys", async () => {
    const prefix = "7/secret-prefix/";
    const neighbours = ["7/secret-prefix", "7/secret-prefix.", prefix, "7/secret-prefix0", "7/sibling/a"];
    for (const key of neighbours) await client.put(key, "neighbour");
    await using inside = another({ namespace: prefix });
    const nested = client.namespace("7/").namespace("secret-prefix/");
    const lease = await inside.leases.grant(60, { keepAlive: false });
    await client.put("7/sibling/leased", "neighbour", { lease });
    const watch = inside.watch({ all: true }, { previous: true });
    await watch.started;
    const seen: unknown[] = [
      await inside.put("a", "1"),
      await nested.put("a", "2", { previous: true, lease }),
      await nested.get("a"),
      await inside.list({ from: "a" }),
      await inside.count({ all: true }),
      await nested.put("a", "x", { ifAbsent: true }).catch((error: ConflictError) => error.current),
      await inside.txn({
        if: [cmp.version({ all: true }).greater(0), cmp.lease("a").equal(lease)],
        then: [op.get({ prefix: "" }), op.txn({ then: [op.put("b", "3", { previous: true }), op.get("a")] })],
      }),
      await inside.leases.timeToLive(lease.id, { keys: true }),
      await inside.raw.kv.range({ key: Uint8Array.of(97) }),
      await inside.delete({ all: true }, { previous: true }),
    ];
    await inside.put("last", "4");
    for await (const batch of watch) {
      seen.push(batch);
      if (batch.events.some((event) => event.type === "put" && event.kv.key === "last")) break;
    }
    await watch.close();
    for await (const kv of nested.scan({ all: true })) seen.push(kv);
    for await (const change of inside.follow({ all: true })) {
      seen.push(change.kind === "snapshot" ? [...change.kvs] : change);
      break;
    }
    expect(JSON.stringify(seen, bytesAsText)).not.toContain("secret");
    expect(seen[2]).toMatchObject({ key: "a", keyBytes: encodeText("a"), value: "2", lease: lease.id });
    expect(seen[5]).toMatchObject({ key: "a", value: encodeText("2") });
    expect(seen[7]).toMatchObject({ keys: [encodeText("a")] });
    expect(seen[9]).toMatchObject({ deleted: 2, previous: [{ key: "a" }, { key: "b" }] });
    expect(seen.at(-1)).toMatchObject([["last", { key: "last", value: "4" }]]);
    const left = (await client.list({ prefix: "7/" })).kvs.map((kv) => `${kv.key}=${kv.value}`);
    const untouched = [...neighbours, "7/sibling/leased"].map((key) => `${key}=neighbour`);
    expect(new Set(left)).toEqual(new Set([...untouched, `${prefix}last=4`]));
    await lease.revoke();
  });

  it("a lease id above 2^53 keeps every digit, and is formatted as etcdctl formats it", async () => {
    const id = 2n ** 62n + 2n ** 53n + 1n;
    const lease = await client.leases.grant(120, { id, keepAlive: false });
    await client.put("8/leased", "x", { lease });
    await client.put("8/by-id", "x", { lease: id });
    expect(lease.id).toBe(id);
    expect((await client.get("8/leased"))?.lease).toBe(id);
    expect(await client.leases.list()).toContain(id);
    expect((await client.leases.timeToLive(id, { keys: true }))?.keys).toHaveLength(2);
    expect(await client.leases.timeToLive(id - 1n)).toBeUndefined();
    const printed = await server.etcdctl(["lease", "timetolive", formatId(id), "--keys"]);
    expect(printed.stdout).toContain(`lease ${formatId(id)} granted with TTL(120s)`);
    expect(printed.stdout).toContain("8/by-id");
    expect(JSON.stringify({ id }, jsonReplacer)).toBe(`{"id":"${id}"}`);
    await client.bind("8/by-id", "none");
    await client.leases.revoke(id);
    expect((await client.list({ prefix: "8/" })).kvs.map((kv) => kv.key)).toEqual(["8/by-id"]);
  });
});

const keyAt = (index: number, prefix = "2/k/"): string => `${prefix}${String(index).padStart(6, "0")}`;
const valueAt = (index: number): string => String(index).padEnd(1_024, "v");
const encodeText = (text: string | number): Uint8Array => new TextEncoder().encode(String(text));

async function fill(client: EtcdClient, count: number, prefix = "2/k/"): Promise<void> {
  const batches = Array.from({ length: count / 100 }, (_, batch) => batch * 100);
  for (const start of batches) {
    const puts = Array.from({ length: 100 }, (_, index) =>
      op.put(keyAt(start + index, prefix), valueAt(start + index)),
    );
    await client.txn({ then: puts });
  }
}

/** Returns the revision of the last key that `fill` put. */
async function filledAt(client: EtcdClient): Promise<bigint> {
  return (await client.get(keyAt(19_999)))?.createRevision ?? 0n;
}

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;

/**
 * Returns the reachable bytes on the heap and in buffers. Collects twice, because buffers are freed one GC after they become unreachable.
 */
function heldBytes(): number {
  collect();
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

function recorder(paths: string[]): Interceptor {
  return (options, nextCall) => {
    paths.push(options.method_definition.path);
    return new InterceptingCall(nextCall(options));
  };
}

/** A JSON replacer that renders bytes as text, so that a prefix inside them is visible. */
function bytesAsText(name: string, value: unknown): unknown {
  return value instanceof Uint8Array ? Buffer.from(value).toString("latin1") : jsonReplacer(name, value);
}
