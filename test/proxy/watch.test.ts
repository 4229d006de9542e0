/** Watches through the gRPC proxy share upstream watches, yet each client sees exactly what it would see without the proxy. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { connectionBytesMax } from "../../src/proxy/watch-memory.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { revisionOf, take } from "../client/watching.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { Front } from "../support/front.js";
import { bytes, create, revisionsThrough, type Stage, span, startStage, text, watching } from "./stage.js";

const watchers = "etcd_debugging_mvcc_watcher_total";

onClusterTargets("watches through the proxy", (target) => {
  let stage: Stage;
  beforeAll(async () => {
    stage = await startStage(target);
  });
  afterAll(() => stage[Symbol.asyncDispose]());

  const putMany = async (prefix: string, count: number, value = "v"): Promise<bigint> => {
    let last = 0n;
    for (let at = 0; at < count; at += 1) last = await stage.put(`${prefix}${at % 7}`, value);
    return last;
  };

  it("share one upstream watch regardless of their start revision, even behind a second proxy", async () => {
    await using second = await Front.start("grpc-proxy", [`--endpoints=${stage.proxy.endpoint}`]);
    const first = await stage.put("shared/0");
    const before = await putMany("shared/", 9);
    const clients = [stage.client, stage.connect(), stage.connect(second.endpoint)];
    const starts = Array.from({ length: 60 }, (_, at) => (at % 4 === 0 ? 0n : first + BigInt(at % 10)));
    const streams = await Promise.all(
      starts.map((startRevision, at) => watching(clients[at % 3] ?? stage.client, "shared/", { startRevision })),
    );
    await expect.poll(() => stage.atMember(watchers)).toBe(1);
    const last = await putMany("shared/", 5);
    const seen = await Promise.all(streams.map((stream) => revisionsThrough(stream, last)));
    expect(seen).toEqual(starts.map((start) => span(start === 0n ? before + 1n : start, last)));
    // 40 watchers and the second proxy share one watch.
    await expect.poll(() => stage.atProxy("etcd_grpc_proxy_watchers_coalescing_total")).toBe(40);
    expect(await stage.atProxy("etcd_grpc_proxy_events_coalescing_total")).toBeGreaterThanOrEqual(5 * 40);
    for (const stream of streams) stream.cancel();
    await expect.poll(() => stage.atProxy("litecd_grpc_proxy_member_watches")).toBe(0);
    expect(await stage.atProxy("litecd_grpc_proxy_kept_event_bytes")).toBe(0);
  });

  it("each have their own filters, prevKv, future start revision and progress notifications", async () => {
    const now = await stage.put("own/k", "1");
    const [plain, deletes, previous, later, told] = await Promise.all([
      watching(stage.client, "own/"),
      watching(stage.client, "own/", { filters: [0] }),
      watching(stage.client, "own/", { prevKv: true }),
      watching(stage.client, "own/", { startRevision: now + 2n }),
      watching(stage.client, "own/", { progressNotify: true }),
    ]);
    expect(await told.next()).toMatchObject({ events: [], header: { revision: now } });
    await stage.put("own/k", "2");
    await stage.direct.deleteRange({ key: bytes("own/k") });
    expect((await plain.next()).events).toMatchObject([{ type: 0, prevKv: undefined }]);
    expect(text((await previous.next()).events[0]?.prevKv?.value)).toBe("1");
    for (const stream of [deletes, later]) expect((await stream.next()).events).toMatchObject([{ type: 1 }]);
  });

  it("continue transparently across broken connections to the member and a restart of the member", async () => {
    const stream = await watching(stage.client, "breaks/");
    const first = await stage.put("breaks/0");
    // Until the proxy has seen a put or sampled the range, it cannot rule out a restore, and ends the stream after a break.
    expect(await revisionsThrough(stream, first)).toEqual([first]);
    for (let round = 0; round < 3; round += 1) {
      stage.link.cut();
      await putMany("breaks/", 20);
    }
    await stage.member.end("SIGKILL");
    await stage.member.start();
    await expect.poll(() => stage.direct.status().then(Boolean, () => false)).toBe(true);
    const last = await putMany("breaks/", 5);
    expect(await revisionsThrough(stream, last)).toEqual(span(first + 1n, last));
  });

  it("lose no events for the SDK when the proxy is killed", async () => {
    await using client = createClient({ endpoints: stage.proxy.endpoint });
    const first = await stage.put("killed/0");
    await using watch = client.watch({ prefix: "killed/" }, { from: first });
    const taken = take(watch.events(), 41);
    await putMany("killed/", 20);
    await stage.proxy.end("SIGKILL");
    const last = await putMany("killed/", 20);
    await stage.proxy.start();
    expect((await taken).map(revisionOf)).toEqual(span(first, last));
    stage.client = stage.connect();
  });

  it("end as compacted, whether the proxy still has the events or missed some", async () => {
    const live = await watching(stage.client, "compact/");
    const first = await stage.put("compact/0");
    const revision = await putMany("compact/", 3);
    await revisionsThrough(live, revision);
    await stage.direct.compact({ revision });
    const late = await watching(stage.client, "compact/", { startRevision: first });
    expect(await late.next()).toMatchObject({ canceled: true, compactRevision: revision, events: [] });
    stage.link.admit("refuse");
    stage.link.cut();
    const missed = await putMany("compact/", 3);
    await stage.direct.compact({ revision: missed });
    stage.link.admit("all");
    expect(await live.next()).toMatchObject({ canceled: true, compactRevision: missed, events: [] });
  });

  it("never report progress that is behind a delivered event or ahead of an undelivered one", async () => {
    const stream = stage.client.watch();
    await create(stream, "one/");
    await create(stream, "two/");
    const ask = (): void => stream.send({ requestUnion: { $case: "progressRequest", value: {} } });
    const writing = Promise.all([putMany("one/", 150), putMany("two/", 150)]);
    let [events, highest, progress, answers] = [0, 0n, 0n, 0];
    const asking = setInterval(ask, 10);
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
        answers += 1;
      }
    } finally {
      clearInterval(asking);
      stream.cancel();
      await writing;
    }
    expect(answers).toBeGreaterThan(1);
  });

  it("are not blocked by a client that does not read, which gets a bounded buffer and loses no events", async () => {
    await using slowLine = await startTcpProxy(`http://${stage.proxy.endpoint}`);
    const slow = await watching(stage.connect(slowLine.endpoint.replace("http://", "")), "slow/");
    const quick = await watching(stage.client, "slow/");
    slowLine.flow({ replies: "hold" });
    const first = await stage.put("slow/0");
    await quick.next();
    let last = first;
    for (let count = 0; count < 120; count += 1) {
      last = await stage.put("slow/0", "x".repeat(200_000));
      expect(await revisionsThrough(quick, last)).toEqual([last]);
    }
    expect(await stage.atProxy("litecd_grpc_proxy_kept_event_bytes")).toBeLessThan(12 << 20);
    slowLine.flow({ replies: "pass" });
    expect(await revisionsThrough(slow, last)).toEqual(span(first, last));
  });

  it("are rejected on a connection that has too many, but not on other connections", async () => {
    const key = Buffer.alloc(1 << 20, "k");
    const stream = stage.connect().watch();
    const answers = [];
    for (let at = 0; at <= connectionBytesMax / (2 * key.length); at += 1) {
      answers.push(await create(stream, "many/", { key, rangeEnd: bytes("") }));
    }
    expect(answers[0]).toMatchObject({ canceled: false });
    expect(answers.at(-1)).toMatchObject({ canceled: true, cancelReason: expect.stringContaining("too many watches") });
    expect(await create(stage.client.watch(), "many/", { key, rangeEnd: bytes("") })).toMatchObject({
      canceled: false,
    });
    stream.send({ requestUnion: { $case: "cancelRequest", value: { watchId: 0n } } });
    await stream.next();
    expect(await create(stream, "many/", { key, rangeEnd: bytes("") })).toMatchObject({ canceled: false });
  });
});
