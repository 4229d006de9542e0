/** Watches through the gRPC proxy share upstream watches, yet each client sees exactly what it would see without the proxy. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { connectionBytesMax } from "../../src/proxy/watch-memory.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { eventRevision, take } from "../client/watch/watch-events.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { ProxyProcess } from "../support/proxy-process.js";
import {
  bytes,
  create,
  type ProxyFixture,
  revisionsThrough,
  span,
  startProxyFixture,
  text,
  watching,
} from "./fixture.js";

const watchers = "etcd_debugging_mvcc_watcher_total";

onClusterTargets("watches through the proxy", (target) => {
  let fixture: ProxyFixture;
  beforeAll(async () => {
    fixture = await startProxyFixture(target);
  });
  afterAll(() => fixture[Symbol.asyncDispose]());

  const putMany = async (prefix: string, count: number, value = "v"): Promise<bigint> => {
    let last = 0n;
    for (let at = 0; at < count; at += 1) last = await fixture.put(`${prefix}${at % 7}`, value);
    return last;
  };

  it("share one upstream watch regardless of their start revision, even behind a second proxy", async () => {
    await using second = await ProxyProcess.start("grpc-proxy", [`--endpoints=${fixture.proxy.endpoint}`]);
    const first = await fixture.put("shared/0");
    const before = await putMany("shared/", 9);
    const clients = [fixture.client, fixture.connect(), fixture.connect(second.endpoint)];
    const starts = Array.from({ length: 60 }, (_, at) => (at % 4 === 0 ? 0n : first + BigInt(at % 10)));
    const streams = await Promise.all(
      starts.map((startRevision, at) => watching(clients[at % 3] ?? fixture.client, "shared/", { startRevision })),
    );
    await expect.poll(() => fixture.memberMetric(watchers)).toBe(1);
    const last = await putMany("shared/", 5);
    const seen = await Promise.all(streams.map((stream) => revisionsThrough(stream, last)));
    expect(seen).toEqual(starts.map((start) => span(start === 0n ? before + 1n : start, last)));
    // 40 watchers and the second proxy share one watch.
    await expect.poll(() => fixture.proxyMetric("etcd_grpc_proxy_watchers_coalescing_total")).toBe(40);
    expect(await fixture.proxyMetric("etcd_grpc_proxy_events_coalescing_total")).toBeGreaterThanOrEqual(5 * 40);
    for (const stream of streams) stream.cancel();
    await expect.poll(() => fixture.proxyMetric("litecd_grpc_proxy_member_watches")).toBe(0);
    expect(await fixture.proxyMetric("litecd_grpc_proxy_kept_event_bytes")).toBe(0);
  });

  it("each have their own filters, prevKv, future start revision and progress notifications", async () => {
    const now = await fixture.put("own/k", "1");
    const [plain, deletes, previous, later, withProgress] = await Promise.all([
      watching(fixture.client, "own/"),
      watching(fixture.client, "own/", { filters: [0] }),
      watching(fixture.client, "own/", { prevKv: true }),
      watching(fixture.client, "own/", { startRevision: now + 2n }),
      watching(fixture.client, "own/", { progressNotify: true }),
    ]);
    expect(await withProgress.next()).toMatchObject({ events: [], header: { revision: now } });
    await fixture.put("own/k", "2");
    await fixture.direct.deleteRange({ key: bytes("own/k") });
    expect((await plain.next()).events).toMatchObject([{ type: 0, prevKv: undefined }]);
    expect(text((await previous.next()).events[0]?.prevKv?.value)).toBe("1");
    for (const stream of [deletes, later]) expect((await stream.next()).events).toMatchObject([{ type: 1 }]);
  });

  it("continue transparently across broken connections to the member and a restart of the member", async () => {
    const stream = await watching(fixture.client, "breaks/");
    const first = await fixture.put("breaks/0");
    // Until the proxy has seen a put or sampled the range, it cannot rule out a restore, and ends the stream after a break.
    expect(await revisionsThrough(stream, first)).toEqual([first]);
    for (let round = 0; round < 3; round += 1) {
      fixture.link.cut();
      await putMany("breaks/", 20);
    }
    await fixture.member.end("SIGKILL");
    await fixture.member.start();
    await expect.poll(() => fixture.direct.status().then(Boolean, () => false)).toBe(true);
    const last = await putMany("breaks/", 5);
    expect(await revisionsThrough(stream, last)).toEqual(span(first + 1n, last));
  });

  it("lose no events for the SDK when the proxy is killed", async () => {
    await using client = createClient({ endpoints: fixture.proxy.endpoint });
    const first = await fixture.put("killed/0");
    await using watch = client.watch({ prefix: "killed/" }, { from: first });
    const taken = take(watch.events(), 41);
    await putMany("killed/", 20);
    await fixture.proxy.end("SIGKILL");
    const last = await putMany("killed/", 20);
    await fixture.proxy.start();
    expect((await taken).map(eventRevision)).toEqual(span(first, last));
    fixture.client = fixture.connect();
  });

  it("end as compacted, whether the proxy still has the events or missed some", async () => {
    const live = await watching(fixture.client, "compact/");
    const first = await fixture.put("compact/0");
    const revision = await putMany("compact/", 3);
    await revisionsThrough(live, revision);
    await fixture.direct.compact({ revision });
    const late = await watching(fixture.client, "compact/", { startRevision: first });
    expect(await late.next()).toMatchObject({ canceled: true, compactRevision: revision, events: [] });
    fixture.link.admit("refuse");
    fixture.link.cut();
    const missed = await putMany("compact/", 3);
    await fixture.direct.compact({ revision: missed });
    fixture.link.admit("all");
    expect(await live.next()).toMatchObject({ canceled: true, compactRevision: missed, events: [] });
  });

  it("never report progress that is behind a delivered event or ahead of an undelivered one", async () => {
    const stream = fixture.client.watch();
    await create(stream, "one/");
    await create(stream, "two/");
    const requestProgress = (): void => stream.send({ requestUnion: { $case: "progressRequest", value: {} } });
    const writing = Promise.all([putMany("one/", 150), putMany("two/", 150)]);
    let [events, highest, progress, responses] = [0, 0n, 0n, 0];
    const progressTimer = setInterval(requestProgress, 10);
    try {
      while (events < 300 || progress < highest) {
        const response = await stream.next();
        for (const { kv } of response.events) {
          expect(kv?.modRevision).toBeGreaterThan(progress);
          if ((kv?.modRevision ?? 0n) > highest) highest = kv?.modRevision ?? 0n;
          events += 1;
        }
        if (response.watchId !== -1n) continue;
        progress = response.header?.revision ?? 0n;
        expect(progress).toBeGreaterThanOrEqual(highest);
        responses += 1;
      }
    } finally {
      clearInterval(progressTimer);
      stream.cancel();
      await writing;
    }
    expect(responses).toBeGreaterThan(1);
  });

  it("are not blocked by a client that does not read, which gets a bounded buffer and loses no events", async () => {
    await using slowLink = await startTcpProxy(`http://${fixture.proxy.endpoint}`);
    const slow = await watching(fixture.connect(slowLink.endpoint.replace("http://", "")), "slow/");
    const quick = await watching(fixture.client, "slow/");
    slowLink.flow({ replies: "hold" });
    const first = await fixture.put("slow/0");
    await quick.next();
    let last = first;
    for (let count = 0; count < 120; count += 1) {
      last = await fixture.put("slow/0", "x".repeat(200_000));
      expect(await revisionsThrough(quick, last)).toEqual([last]);
    }
    expect(await fixture.proxyMetric("litecd_grpc_proxy_kept_event_bytes")).toBeLessThan(12 << 20);
    slowLink.flow({ replies: "pass" });
    expect(await revisionsThrough(slow, last)).toEqual(span(first, last));
  });

  it("are rejected on a connection that has too many, but not on other connections", async () => {
    const key = Buffer.alloc(1 << 20, "k");
    const stream = fixture.connect().watch();
    const responses = [];
    for (let at = 0; at <= connectionBytesMax / (2 * key.length); at += 1) {
      responses.push(await create(stream, "many/", { key, rangeEnd: bytes("") }));
    }
    expect(responses[0]).toMatchObject({ canceled: false });
    expect(responses.at(-1)).toMatchObject({
      canceled: true,
      cancelReason: expect.stringContaining("too many watches"),
    });
    expect(await create(fixture.client.watch(), "many/", { key, rangeEnd: bytes("") })).toMatchObject({
      canceled: false,
    });
    stream.send({ requestUnion: { $case: "cancelRequest", value: { watchId: 0n } } });
    await stream.next();
    expect(await create(stream, "many/", { key, rangeEnd: bytes("") })).toMatchObject({ canceled: false });
  });
});
