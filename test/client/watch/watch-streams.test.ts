/** Multiplexing of watchers onto streams, tested with a scripted server. */
import { afterEach, describe, expect, it } from "vitest";
import { Code } from "../../../proto/status.js";
import { type ClientOptions, createClient, type EtcdClient, type Watch } from "../../../src/client/index.js";
import { WatchTransport } from "../../support/clients/watch-transport.js";
import { eventRevision, take } from "./watch-events.js";

const clients: EtcdClient[] = [];

function createFixture(options: Partial<ClientOptions> = {}): { service: WatchTransport; client: EtcdClient } {
  const service = new WatchTransport();
  const client = createClient({ endpoints: "one:1", transport: service, ...options });
  clients.push(client);
  return { service, client };
}

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
});

const started = (watches: readonly Watch<string>[]): Promise<bigint[]> =>
  Promise.all(watches.map((watch) => watch.started));
const denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const badToken = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";

describe("watchers of one client", () => {
  it("share a stream and one revision read, and use more streams above 128 watchers", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    await started(Array.from({ length: 300 }, (_, index) => client.watch(`k${index}`)));
    expect(service.reads).toBe(1);
    expect(service.streams.map(({ creates }) => creates.length)).toEqual([128, 128, 44]);
  });

  it("are created concurrently if the server accepts client-chosen IDs", async () => {
    const { service, client } = createFixture();
    const watches = Array.from({ length: 5 }, () => client.watch("k", { from: 3 }));
    await expect.poll(() => service.streams[0]?.creates.length).toBe(1);
    const [stream] = service.streams;
    stream?.confirm(0);
    await expect.poll(() => stream?.creates.length).toBe(5);
    const ids = [1, 2, 3, 4].map((index) => stream?.confirm(index));
    await started(watches);
    expect(new Set(ids).size).toBe(4);
    expect(ids.every((id) => id !== undefined && id > 2n ** 32n)).toBe(true);
  });

  it("are created sequentially if the server assigns its own IDs", async () => {
    const { service, client } = createFixture();
    const watches = [0, 1, 2].map((index) => client.watch(`k${index}`, { from: 3 }));
    const [, second] = watches;
    if (second === undefined) throw new Error("expected three watches");
    await expect.poll(() => service.streams[0]?.creates.length).toBe(1);
    const [stream] = service.streams;
    for (let index = 0; index < 3; index++) {
      expect(stream?.creates).toHaveLength(index + 1);
      stream?.confirm(index, BigInt(index));
      await watches[index]?.started;
      await expect.poll(() => stream?.creates.length).toBe(Math.min(3, index + 2));
    }
    stream?.event(1n, 11n);
    const [event] = await take(second.events(), 1);
    expect(event && eventRevision(event)).toBe(11n);
    expect(stream?.creates.slice(1).map(({ watchId }) => watchId)).toEqual([0n, 0n]);
  });

  it("are unaffected if another watcher is rejected, compacted or closed", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, create, index) => {
      if (create.startRevision === 4n)
        stream.send({ watchId: -1n, created: true, canceled: true, cancelReason: denied });
      else stream.confirm(index);
    };
    const [stays, refused, compacted, closed] = [3, 4, 5, 6].map((from) => client.watch("k", { from }));
    if (!stays || !refused || !compacted || !closed) throw new Error("expected four watches");
    await started([stays, compacted, closed]);
    await expect(take(refused, 1)).rejects.toMatchObject({ code: "PermissionDenied" });
    const [stream] = service.streams;
    const watchIdFor = (from: bigint) =>
      stream?.creates.find(({ startRevision }) => startRevision === from)?.watchId ?? 0n;
    stream?.send({ watchId: watchIdFor(5n), canceled: true, compactRevision: 8n, header: { revision: 0n } });
    await expect(take(compacted, 1)).rejects.toMatchObject({ compactRevision: 8n, resumeRevision: 5n });
    await closed.close();
    expect(stream?.cancels).toEqual([watchIdFor(6n)]);
    stream?.event(watchIdFor(6n), 11n);
    stream?.event(watchIdFor(3n), 12n);
    expect(await take(stays.events(), 1)).toMatchObject([{ kv: { modRevision: 12n } }]);
    expect(service.open).toHaveLength(1);
    await stays.close();
    expect(service.open).toHaveLength(0);
  });

  it("that are closed before their confirmation are cancelled once it arrives", async () => {
    const { service, client } = createFixture();
    const [stays, leaves] = [client.watch("a", { from: 3 }), client.watch("b", { from: 3 })];
    await expect.poll(() => service.streams[0]?.creates.length).toBe(1);
    const [stream] = service.streams;
    stream?.confirm(0);
    await expect.poll(() => stream?.creates.length).toBe(2);
    await leaves.close();
    expect(stream?.cancels).toEqual([]);
    const id = stream?.confirm(1);
    await expect.poll(() => stream?.cancels).toEqual([id]);
    expect(stays.state).toBe("catching-up");
  });

  it("resume from their own positions on another endpoint when their stream breaks, and drop duplicates", async () => {
    const { service, client } = createFixture({ endpoints: ["one:1", "two:2"] });
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const [first, second] = [client.watch("a", { from: 3 }), client.watch("b", { from: 3 })];
    await started([first, second]);
    const [stream] = service.streams;
    stream?.event(stream.creates[0]?.watchId ?? 0n, 7n);
    await expect.poll(() => first.resumeRevision).toBe(7n);
    stream?.break();
    await expect.poll(() => service.streams[1]?.creates.length).toBe(2);
    const [, next] = service.streams;
    expect(next?.endpoint).not.toBe(stream?.endpoint);
    expect(next?.creates.map(({ startRevision }) => startRevision)).toEqual([8n, 3n]);
    next?.event(next.creates[0]?.watchId ?? 0n, 7n);
    next?.event(next.creates[0]?.watchId ?? 0n, 9n);
    expect((await take(first.events(), 2)).map(eventRevision)).toEqual([7n, 9n]);
  });

  it("resume on a lagging member if a linearizable read confirms the revision that they have seen", async () => {
    const { service, client } = createFixture({ endpoints: ["one:1", "two:2"] });
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const watch = client.watch("a", { from: 3 });
    await watch.started;
    service.streams[0]?.event(service.streams[0].creates[0]?.watchId ?? 0n, 20n);
    await expect.poll(() => watch.resumeRevision).toBe(20n);
    expect((await take(watch, 1))[0]?.revision).toBe(20n);
    service.onCreate = (stream, { watchId }) => stream.send({ watchId, created: true, header: { revision: 12n } });
    service.streams[0]?.break();
    await expect.poll(() => service.streams[1]?.creates.length).toBe(1);
    service.streams[1]?.event(service.streams[1].creates[0]?.watchId ?? 0n, 21n);
    expect((await take(watch, 1))[0]?.revision).toBe(21n);
  });

  it("reassemble fragments that are interleaved with messages for other watchers", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const [one, other] = [client.watch("a", { from: 3 }), client.watch("b", { from: 3 })];
    await started([one, other]);
    const [stream] = service.streams;
    const [a = 0n, b = 0n] = stream?.creates.map(({ watchId }) => watchId) ?? [];
    stream?.event(a, 11n, { fragment: true });
    stream?.event(b, 12n);
    stream?.event(a, 11n);
    const [batch] = await take(one, 1);
    expect(batch?.events.map(eventRevision)).toEqual([11n, 11n]);
    expect((await take(other.events(), 1)).map(eventRevision)).toEqual([12n]);
  });

  it("request fragments only after an oversized message, and only for one stream", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const watch = client.watch("a", { from: 3 });
    await watch.started;
    service.streams[0]?.break("grpc: received message larger than max", Code.RESOURCE_EXHAUSTED);
    await expect.poll(() => service.streams[1]?.creates.length).toBe(1);
    service.streams[1]?.break();
    await expect.poll(() => service.streams[2]?.creates.length).toBe(1);
    expect(service.streams.map(({ creates }) => creates[0]?.fragment)).toEqual([false, true, false]);
    service.streams[2]?.event(service.streams[2].creates[0]?.watchId ?? 0n, 11n);
    expect((await take(watch.events(), 1)).map(eventRevision)).toEqual([11n]);
  });

  it("in namespaces share a stream too, and see only their own keys", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const [outside, inside] = [client.watch("k", { from: 3 }), client.namespace("k").watch({ all: true }, { from: 3 })];
    await started([outside, inside]);
    expect(service.streams).toHaveLength(1);
    const [stream] = service.streams;
    const create = stream?.creates[1];
    expect(new TextDecoder().decode(create?.key)).toBe("k\0");
    stream?.send({
      watchId: create?.watchId ?? 0n,
      events: [{ type: 0, kv: { key: new TextEncoder().encode("kin"), modRevision: 11n } }],
    });
    expect(await take(inside.events(), 1)).toMatchObject([{ kv: { key: "in" } }]);
  });
});

describe("a slow consumer", () => {
  it("moves to a dedicated stream at its current position, while the other watchers stay", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const [slow, quick] = [client.watch("a", { from: 3, highWaterMark: 3 }), client.watch("b", { from: 3 })];
    await started([slow, quick]);
    const [stream] = service.streams;
    const [a = 0n, b = 0n] = stream?.creates.map(({ watchId }) => watchId) ?? [];
    for (let revision = 11n; revision < 15n; revision++) stream?.event(a, revision);
    await expect.poll(() => service.streams.length).toBe(2);
    expect(stream?.cancels).toEqual([a]);
    const [, own] = service.streams;
    expect(own?.creates.map(({ startRevision }) => startRevision)).toEqual([15n]);
    own?.event(0n, 15n);
    own?.event(0n, 16n);
    stream?.event(b, 16n);
    expect((await take(quick.events(), 1)).map(eventRevision)).toEqual([16n]);
    expect((await take(slow.events(), 6)).map(eventRevision)).toEqual([11n, 12n, 13n, 14n, 15n, 16n]);
  });

  it("keeps the stream if it is the only watcher, and applies backpressure", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const slow = client.watch("a", { from: 3, highWaterMark: 3 });
    await slow.started;
    const [stream] = service.streams;
    const id = stream?.creates[0]?.watchId ?? 0n;
    for (let revision = 11n; revision < 31n; revision++) stream?.event(id, revision);
    await expect.poll(() => stream?.waiting).toBeGreaterThan(10);
    expect(service.streams).toHaveLength(1);
    expect((await take(slow.events(), 20)).map(eventRevision)).toHaveLength(20);
  });
});

describe("an expired token", () => {
  const auth = { username: "u", password: "p" };

  it("is replaced once on a new stream, while established watchers stay on the old one", async () => {
    const { service, client } = createFixture({ auth });
    service.onCreate = (stream, create, index) => {
      const old = stream.token === "token-1" && create.startRevision === 4n;
      if (old) stream.send({ watchId: -1n, created: true, canceled: true, cancelReason: badToken });
      else stream.confirm(index);
    };
    const stays = client.watch("a", { from: 3 });
    await stays.started;
    const late = client.watch("b", { from: 4 });
    await late.started;
    expect(service.streams.map(({ token }) => token)).toEqual(["token-1", "token-2"]);
    expect(service.open).toHaveLength(2);
    await client.watch("c", { from: 5 }).started;
    expect(service.streams.map(({ creates }) => creates.length)).toEqual([2, 2]);
  });

  it("fails the watch if the new token is rejected too", async () => {
    const { service, client } = createFixture({ auth });
    service.onCreate = (stream) => stream.send({ watchId: -1n, created: true, canceled: true, cancelReason: badToken });
    await expect(take(client.watch("b", { from: 4 }), 1)).rejects.toMatchObject({ code: "InvalidAuthToken" });
    expect(service.logins).toBe(2);
  });

  it("is replaced if an old etcd reports it as a missing permission", async () => {
    const { service, client } = createFixture({ auth });
    service.onCreate = (stream, { watchId }, index) => {
      if (stream.token === "token-1") stream.send({ watchId, created: true, canceled: true, cancelReason: denied });
      else stream.confirm(index);
    };
    await client.watch("b", { from: 4 }).started;
    expect(service.logins).toBe(2);
  });

  it.each([
    ["an old etcd, after one more login", 0n, 2],
    ["any other server, at once", -1n, 1],
  ])("is distinguished from a missing permission on %s", async (_, watchId, logins) => {
    const { service, client } = createFixture({ auth });
    service.onCreate = (stream) => stream.send({ watchId, created: true, canceled: true, cancelReason: denied });
    await expect(take(client.watch("b", { from: 4 }), 1)).rejects.toMatchObject({ code: "PermissionDenied" });
    expect(service.logins).toBe(logins);
  });
});

describe("a progress response", () => {
  it("does not advance a watcher that joined after the response was produced", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const early = client.watch("a", { from: 3 });
    await early.started;
    const [stream] = service.streams;
    // The client requests progress automatically while catching up. Those responses are in flight when the next watcher joins.
    await expect.poll(() => stream?.progressRequests).toBeGreaterThan(1);
    const late = client.watch("b", { from: 4 });
    await late.started;
    stream?.send({ watchId: -1n });
    stream?.send({ watchId: -1n });
    await expect.poll(() => early.resumeRevision).toBe(11n);
    expect([late.resumeRevision, late.state]).toEqual([4n, "catching-up"]);
    service.revision = 20n;
    stream?.send({ watchId: -1n });
    await expect.poll(() => late.state).toBe("live");
    expect(late.resumeRevision).toBe(4n);
    stream?.send({ watchId: -1n });
    await expect.poll(() => late.resumeRevision).toBe(21n);
  });

  it("is requested on a dedicated stream if another watcher blocks progress responses", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const requester = client.watch("a", { from: 3 });
    await requester.started;
    // This watcher starts after the current revision, so the server ignores progress requests until the next write.
    await client.watch("b").started;
    service.onProgress = (stream) => {
      if (stream !== service.streams[0]) stream.send({ watchId: -1n });
    };
    expect(await requester.requestProgress()).toBe(10n);
    expect(service.streams[1]?.creates.map(({ startRevision }) => startRevision)).toEqual([3n]);
  });
});

describe("a watch from a future revision", () => {
  it("gets a dedicated stream, so that it does not block the progress of other watchers", async () => {
    const { service, client } = createFixture();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    await client.watch("a", { from: 3 }).started;
    await client.watch("b", { from: 1_000 }).started;
    await expect.poll(() => service.streams.length).toBe(2);
    expect(service.streams[1]?.creates.map(({ startRevision }) => startRevision)).toEqual([1_000n]);
  });
});
