/** Large revisions pass through the proxy in bounded memory, and a client that does not read delays others only for a limited time. */
import { PassThrough } from "node:stream";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { type DeepPartial, WatchRequest, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import { Code } from "../../proto/status.js";
import { TransportError, type WireCall } from "../../src/client/transport/transport.js";
import { decodeUpstreamResponse } from "../../src/proxy/encoded-events.js";
import type { Members } from "../../src/proxy/member-selection.js";
import { Feeds } from "../../src/proxy/watch-coalescing.js";
import { createWatch } from "../../src/proxy/watch-service.js";
import { silentLogger } from "../../src/runtime/logger.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import type { CallContext, Encoded } from "../../src/serving/grpc/handler-types.js";
import { Counter } from "../../src/serving/metrics/instruments.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { bytes, startProxyFixture, text, watching } from "./fixture.js";

const mebibyte = 1 << 20;

/** A proxy's watch service in front of a fake member, which announces large messages without having to send them. */
function openProxy() {
  vi.useFakeTimers({ toFake: ["setInterval", "setTimeout", "clearTimeout", "performance"] });
  const upstreams: { responses: PassThrough; mayReceive: WireCall["mayReceive"] }[] = [];
  const header = { revision: 1n };
  const wire = (response: DeepPartial<WatchResponse>) =>
    decodeUpstreamResponse(WatchResponse.encode(WatchResponse.create({ header, ...response })).finish());
  const members = {
    watch: async ({ mayReceive }: WireCall) => {
      const responses = new PassThrough({ objectMode: true });
      responses.write(wire({ created: true }));
      upstreams.push({ responses, mayReceive });
      return { write: () => undefined, [Symbol.asyncIterator]: () => responses[Symbol.asyncIterator]() };
    },
    unary: async () => ({ header, kvs: [], count: 0n }),
    onStalled: () => () => undefined,
    hadOutageSince: () => false,
  };
  const feeds = new Feeds(members as unknown as Members, Buffer.of());
  const serve = createWatch({
    feeds,
    logger: silentLogger,
    sharedEvents: new Counter(),
    memoryByConnection: new Map(),
  });
  onTestFinished(() => void vi.useRealTimers());
  const watch = async (key: string) => {
    const requests = new PassThrough({ objectMode: true });
    requests.write(WatchRequest.create({ requestUnion: { $case: "createRequest", value: { key: bytes(key) } } }));
    const [resetIfUnread, resume] = [vi.fn((_unreadMsMax: number) => false), vi.fn()];
    const context = { metadata: new Map(), signal: new AbortController().signal, remote: key, resetIfUnread };
    const client = serve(requests, context as unknown as CallContext)[Symbol.asyncIterator]();
    await client.next();
    const upstream = upstreams.at(-1);
    const events = [{ kv: { key: bytes(key), modRevision: 2n } }];
    return {
      client,
      resetIfUnread,
      resume,
      announce: (mebibytes: number) => upstream?.mayReceive?.(mebibytes * mebibyte, resume),
      send: () => upstream?.responses.write(wire({ events })),
      sendValue: (modRevision: bigint, mebibytes: number) => {
        upstream?.mayReceive?.(mebibytes * mebibyte, resume);
        upstream?.responses.write(
          wire({ events: [{ kv: { key: bytes(key), modRevision, value: Buffer.alloc(mebibytes * mebibyte) } }] }),
        );
        return vi.advanceTimersByTimeAsync(0);
      },
      fail: (error: Error) => upstream?.responses.destroy(error),
    };
  };
  return { feeds, upstreams, watch };
}

describe("a large batch", () => {
  it("waits until the one before it is read, while smaller batches pass", async () => {
    const { watch } = openProxy();
    const [a, b, c, d] = [await watch("a"), await watch("b"), await watch("c"), await watch("d")];
    expect([a.announce(200), b.announce(200), c.announce(63), d.announce(4), d.announce(5)]).toEqual([
      true,
      false,
      true,
      true,
      false,
    ]);
    a.send();
    const message = (await a.client.next()).value as Encoded;
    await vi.advanceTimersByTimeAsync(5000);
    expect(b.resume).not.toHaveBeenCalled();
    expect(a.resetIfUnread).toHaveBeenLastCalledWith(1000);
    void a.client.next();
    await vi.advanceTimersByTimeAsync(0);
    expect([b.resume.mock.calls.length, d.resume.mock.calls.length, message.chunks]).toEqual([1, 0, []]);
  });

  it("can grow without waiting once it has the overflow slot", async () => {
    const { watch } = openProxy();
    const [a, b] = [await watch("a"), await watch("b")];
    expect([a.announce(30), b.announce(30), a.announce(40), b.announce(70), a.announce(500)]).toEqual([
      true,
      true,
      true,
      false,
      true,
    ]);
  });

  it("may stay unread while it blocks nothing, and is freed when its client disconnects", async () => {
    const { watch, feeds } = openProxy();
    const a = await watch("a");
    a.announce(200);
    a.send();
    await a.client.next();
    await vi.advanceTimersByTimeAsync(120_000);
    expect([Math.min(...a.resetIfUnread.mock.calls.flat()), feeds.bufferedBytes]).toEqual([Infinity, 200 * mebibyte]);
    await a.client.return?.();
    expect(feeds.bufferedBytes).toBe(0);
  });

  it("waits 5 s for the first client that has stopped, and 1 s for each further one", async () => {
    const { watch } = openProxy();
    const stopped = [await watch("a"), await watch("b"), await watch("c")];
    const last = await watch("d");
    for (const each of stopped) {
      each.resume.mockImplementation(each.send);
      if (each.announce(200)) each.send();
    }
    last.announce(200);
    await vi.advanceTimersByTimeAsync(6500);
    expect(last.resume).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1000);
    expect(last.resume).toHaveBeenCalled();
  });

  it("is never cancelled for slow readers, which are reset after time slices of growing length", async () => {
    const { watch } = openProxy();
    const slow = [await watch("a"), await watch("b"), await watch("c")];
    const last = await watch("d");
    for (const each of [...slow, last]) each.announce(200);
    const seconds: number[] = [];
    for (const { send, client, resetIfUnread } of slow) {
      const startMs = performance.now();
      send();
      await client.next();
      while (resetIfUnread.mock.lastCall?.[0] !== 0) await vi.advanceTimersByTimeAsync(250);
      seconds.push(Math.floor((performance.now() - startMs) / 1000));
      await client.return?.();
    }
    expect(seconds).toEqual([10, 15, 23]);
    expect(last.resume).toHaveBeenCalled();
    last.send();
    expect((await last.client.next()).value).toHaveProperty("chunks");
  });

  it("does not end the upstream watch of a client that is still reading the batch before it", async () => {
    const { watch, upstreams } = openProxy();
    const a = await watch("a");
    for (const [at, mebibytes] of [5, 5, 0].entries()) await a.sendValue(BigInt(2 + at), mebibytes);
    const received = vi.fn();
    for (let count = 0; count < 3; count += 1) void a.client.next().then(received);
    await vi.advanceTimersByTimeAsync(500);
    expect([received.mock.calls.length, upstreams.length]).toEqual([3, 1]);
  });

  it("is not buffered for a client that has already missed one", async () => {
    const { watch, feeds } = openProxy();
    const [a, b] = [await watch("a"), await watch("b")];
    for (const each of [a, b]) each.announce(200);
    a.send();
    await vi.advanceTimersByTimeAsync(6000);
    await a.sendValue(3n, 5);
    expect(feeds.bufferedBytes).toBe(200 * mebibyte);
  });

  it("gets the memory of a batch that the member does not finish", async () => {
    const { watch } = openProxy();
    const [a, b] = [await watch("a"), await watch("b")];
    for (const each of [a, b]) each.announce(200);
    await vi.advanceTimersByTimeAsync(11_000);
    expect(b.resume).toHaveBeenCalled();
  });

  it("is requested again after a reset by the member only if it had to wait", async () => {
    const { watch, upstreams, feeds } = openProxy();
    const watches = [await watch("a"), await watch("b")];
    const settled = vi.fn();
    for (const { announce, client, fail } of watches) {
      announce(200);
      client.next().then(settled, settled);
      fail(new TransportError("reset", { grpcStatus: Code.INTERNAL, sent: true }));
    }
    await vi.advanceTimersByTimeAsync(500);
    expect([settled.mock.calls, upstreams.length, feeds.bufferedBytes]).toMatchObject([
      [[{ code: Code.INTERNAL }]],
      3,
      0,
    ]);
  });
});

onClusterTargets("a large delete behind the proxy", (target) => {
  it("reaches every watcher, one after another, and a client that does not read is reset", async () => {
    await using fixture = await startProxyFixture(target, ["--namespace=ns/"]);
    await using link = await startTcpProxy(`http://${fixture.proxy.endpoint}`);
    const keys = Array.from({ length: 66 }, (_, at) => `a/b/${100 + at}`);
    for (const key of keys) await fixture.put(`ns/${key}`, key.padEnd(mebibyte));
    const kept = async () => Math.floor((await fixture.proxyMetric("litecd_grpc_proxy_kept_event_bytes")) / mebibyte);
    await watching(fixture.connect(link.endpoint.replace("http://", "")), "a/", { prevKv: true });
    link.flow({ replies: "hold" });
    const { header } = await fixture.client.deleteRange({ key: bytes("a/"), rangeEnd: bytes("a0") });
    await expect.poll(kept).toBe(66);
    const options = { prevKv: true, startRevision: header?.revision ?? 0n };
    const whole = await watching(fixture.client, "a/b/", options);
    const small = await watching(fixture.client, "small/");
    await fixture.client.put({ key: bytes("small/k") });
    await small.next();
    // The put has passed the waiting batch. With larger batches, it passes only because it has another connection to the member.
    expect(fixture.link.connectionCount, "probes, calls and watches").toBe(3);
    const { events } = await whole.next(60_000);
    expect(fixture.proxy.log).toContain("reset a watch stream");
    expect(
      events.map(({ kv, prevKv }) => [kv?.key, prevKv?.key, prevKv?.value].map((each) => text(each).trim())),
    ).toEqual(keys.map((key) => [key, key, key]));
    await expect.poll(kept).toBe(0);
  });
});
