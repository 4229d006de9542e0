/** Watches under outages, compaction and large volumes, through a proxy that breaks connections. */
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { beforeEach, expect, it } from "vitest";
import { CompactedError, createClient, type EtcdClient, type WatchEvent } from "../../../src/client/index.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";
import { eventRevision, follow, putMany, revisions, take, watcherCount } from "../watch/watch-events.js";

onTargets("a watch under stress", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  let proxy: TcpProxy;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));
  withProxy(
    () => server,
    (started) => ({ proxy, client } = started),
  );
  beforeEach(async () => {
    await direct.delete({ all: true });
  });

  /** Puts `count` keys in one transaction and returns its revision. */
  const putAtOnce = async (prefix: string, count: number, value: string, by = direct): Promise<bigint> => {
    const then = Array.from(
      { length: count },
      (_, index) => ({ kind: "put", key: `${prefix}${index}`, value, options: {} }) as const,
    );
    return (await by.txn({ then })).header.revision;
  };

  it("neither loses nor duplicates any of 5000 pending events when the connection drops partway", async () => {
    const first = await putMany(direct, "many/", 5000);
    const cut = proxy.cutAfterReplies(150_000);
    await using watch = client.watch({ prefix: "many/" }, { from: first });
    const events = await take(watch.events(), 5000);
    await cut;
    expect(events.map(eventRevision)).toEqual(revisions(first, 5000));
    expect(watch.resumeRevision).toBe(first + 5000n);
  });

  it("delivers a put made during an outage, and nothing from before its start", async () => {
    await direct.put("cut/old", "before");
    await using watch = client.watch({ prefix: "cut/" });
    const started = await watch.started;
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => watch.state).toBe("disconnected");
    await direct.put("cut/new", "during");
    proxy.admit("all");
    const [event] = await take(watch.events(), 1);
    expect(event).toMatchObject({ type: "put", kv: { key: "cut/new", modRevision: started } });
  });

  it("throws CompactedError when its resume revision is compacted, while follow reloads one snapshot", async () => {
    await direct.put("gone/kept", "1");
    await using watch = client.watch({ prefix: "gone/" });
    const following = follow(client, { prefix: "gone/" });
    const refusing = follow(client, { prefix: "gone/" }, { onCompacted: "throw" });
    const started = await watch.started;
    const before = await following.next();
    await refusing.next();
    expect(before).toMatchObject({ kind: "snapshot", resync: false, revision: started - 1n });
    proxy.admit("refuse");
    proxy.cut();
    const first = await putMany(direct, "gone/", 5);
    await direct.delete("gone/kept");
    await direct.compact(first + 3n);
    proxy.admit("all");
    const failure: unknown = await take(watch.events(), 1).catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(CompactedError);
    expect(failure).toMatchObject({ code: "Compacted", compactRevision: first + 3n, resumeRevision: started });
    await expect(refusing.next()).rejects.toMatchObject({ code: "Compacted", compactRevision: first + 3n });
    const after = await following.next();
    const list = await direct.list({ prefix: "gone/" });
    expect(after).toMatchObject({ kind: "snapshot", resync: true, revision: list.header.revision });
    expect(after.kind === "snapshot" && [...after.kvs.values()]).toEqual(list.kvs);
    const { header } = await direct.put("gone/more", "1");
    expect(await following.next()).toMatchObject({ kind: "delta", revision: header.revision });
    await following.return();
  });

  it("delivers a transaction of 100 puts of 100 KiB as one batch", async () => {
    await using largeLimitServer = await target.start({ flags: ["--max-request-bytes=20000000"] });
    await using own = createClient({ endpoints: largeLimitServer.endpoint, requestBytesMax: 20_000_000 });
    await using watch = own.watch({ prefix: "big/" });
    await watch.started;
    const revision = await putAtOnce("big/", 100, "v".repeat(100 * 1024), own);
    const [batch] = await take(watch, 1);
    expect(batch?.revision).toBe(revision);
    expect(batch?.events).toHaveLength(100);
    expect(batch?.events.every((event) => eventRevision(event) === revision)).toBe(true);
  });

  it("advances with progress notifications while idle, and so survives a compaction", async () => {
    await using watch = client.watch("quiet", { progress: true });
    const started = await watch.started;
    const reading = take(watch, Number.POSITIVE_INFINITY);
    const busy = await putMany(direct, "busy/", 20);
    await expect.poll(() => watch.resumeRevision).toBeGreaterThan(busy + 10n);
    expect(watch.resumeRevision).toBeGreaterThan(started);
    proxy.admit("refuse");
    proxy.cut();
    await direct.compact(busy + 10n);
    proxy.admit("all");
    const { header } = await direct.put("quiet", "still here");
    await expect.poll(() => watch.resumeRevision).toBeGreaterThan(header.revision);
    await watch.close();
    const events = (await reading).flatMap((batch) => batch.events);
    expect(events).toMatchObject([{ type: "put", kv: { value: "still here" } }]);
  });

  it("bounds its buffer for a stalled reader, loses nothing, and does not block another watch", async () => {
    // With its default limits, the server sends missed events in messages of up to 4 MiB.
    await using stalled = client.watch({ prefix: "flood/" });
    await using active = client.watch({ prefix: "flood/" });
    const first = await stalled.started;
    const reading = take(active.events(), 200 * 100);
    await active.started;
    const floodBytes = 200 * 100 * 1024;
    const value = "v".repeat(1024);
    for (let count = 0; count < 20; count++) {
      await Promise.all(Array.from({ length: 10 }, () => putAtOnce("flood/", 100, value)));
    }
    expect((await reading).at(-1)).toMatchObject({ kv: { modRevision: first + 199n } });
    const before = proxy.repliedBytes;
    const events: WatchEvent<string>[] = await take(stalled.events(), 200 * 100);
    expect(events.map(eventRevision)).toEqual(revisions(first, 200).flatMap((each) => Array<bigint>(100).fill(each)));
    // The stalled watch can hold 4 MiB in its buffer, the message that overflowed the buffer, and a flow-control window of 1 MiB. The
    // server had not sent the rest yet.
    const heldBytes = floodBytes - (proxy.repliedBytes - before);
    expect(heldBytes).toBeLessThan((floodBytes * 2) / 3);
  });

  it("cancels 999 of 1000 watchers on the server, and lets the process exit after close", async () => {
    const directory = await mkdtemp(join(tmpdir(), "litecd-watchers-"));
    try {
      const entry = fileURLToPath(new URL("../../../src/client/index.ts", import.meta.url));
      const outfile = join(directory, "client.cjs");
      const node = { platform: "node", target: "node20", format: "cjs" } as const;
      await build({ ...node, entryPoints: [entry], bundle: true, outfile, logLevel: "error" });
      const script = join(directory, "main.cjs");
      await writeFile(script, thousandWatchers);
      const running = promisify(execFile)(process.execPath, [script, server.endpoint], { timeout: 50_000 });
      // The extra watcher waits for the signal to continue.
      await expect.poll(() => watcherCount(server)).toBe(1001);
      await direct.put("thousand/go", "");
      await expect.poll(() => watcherCount(server)).toBe(1);
      await direct.put("thousand/end", "");
      expect((await running).stdout).toBe("999 1\n");
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  });
});

/** Closes all but one of its 1000 watchers, then prints how many ended without an event and whether the remaining one got its event. */
const thousandWatchers = `
const { createClient } = require("./client.cjs");
const main = async () => {
  const client = createClient({ endpoints: process.argv[2] });
  const watches = Array.from({ length: 1000 }, (_, index) => client.watch("thousand/" + (index === 0 ? "end" : index)));
  const count = async (watch) => {
    for await (const _ of watch) return 1;
    return 0;
  };
  const readings = watches.map(count);
  await Promise.all(watches.map((watch) => watch.started));
  const go = client.watch("thousand/go");
  for await (const _ of go) break;
  await go.close();
  await Promise.all(watches.slice(1).map((watch) => watch.close()));
  const counts = await Promise.all(readings);
  await client.close();
  console.log(counts.slice(1).filter((count) => count === 0).length, counts[0]);
};
main();
`;
