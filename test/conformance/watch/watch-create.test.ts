/** Conformance: watch creation, watch IDs, key ranges, filters and cancellation. */

import { expect } from "vitest";
import { WatchCreateRequest_FilterType as Filter } from "../../../proto/gen/etcd/rpc.js";
import { Code, status, watchCancelReason } from "../../../proto/status.js";
import { isProxied } from "../../support/settings.js";
import { conformance } from "../harness.js";
import { bytes, FROM_KEY, getHeader } from "../message-builders.js";

const NO_KEY = new Uint8Array(0);

conformance("Watch create", (test) => {
  test("the response has only created, ID 0 and the current revision", async (t) => {
    await t.put("a");
    const reply = await t.watchStream().create(t.everything);
    expect({ ...reply, header: undefined }).toEqual({
      header: undefined,
      watchId: 0n,
      created: true,
      canceled: false,
      compactRevision: 0n,
      cancelReason: "",
      fragment: false,
      events: [],
    });
    expect(t.since(getHeader(reply).revision)).toBe(1);
  });

  test("ids count up from 0 on each stream", async (t) => {
    const [first, second] = [t.watchStream(), t.watchStream()];
    expect((await first.create(t.everything)).watchId).toBe(0n);
    expect((await first.create(t.everything)).watchId).toBe(1n);
    expect((await second.create(t.everything)).watchId).toBe(0n);
  });

  test("responds to create requests in order", async (t) => {
    const watch = t.watchStream();
    for (let index = 0; index < 10; index += 1) watch.send({ key: t.key(`k${index}`) });
    const replies = await watch.take(10);
    expect(replies.map((reply) => [reply.created, reply.watchId])).toEqual(
      Array.from({ length: 10 }, (_, index) => [true, BigInt(index)]),
    );
  });

  test("uses a client-supplied watch_id", async (t) => {
    const watch = t.watchStream();
    expect((await watch.create({ ...t.everything, watchId: 77 })).watchId).toBe(77n);
    await t.put("a", "v");
    expect((await watch.next()).watchId).toBe(77n);
  });

  test("server-assigned IDs skip those in use", async (t) => {
    const watch = t.watchStream();
    await watch.create({ ...t.everything, watchId: 1 });
    expect((await watch.create(t.everything)).watchId).toBe(0n);
    expect((await watch.create(t.everything)).watchId).toBe(2n);
  });

  test("server-assigned IDs are not reused after a cancel", async (t) => {
    const watch = t.watchStream();
    await watch.create(t.everything);
    await watch.create(t.everything);
    watch.cancel(0n);
    await watch.next();
    expect((await watch.create(t.everything)).watchId).toBe(2n);
  });

  test("rejects a duplicate ID with ID -1 and keeps the existing watcher", async (t) => {
    const watch = t.watchStream();
    await watch.create({ ...t.everything, watchId: 5 });
    const rejection = await watch.create({ ...t.everything, watchId: 5 });
    expect(rejection).toMatchObject({
      watchId: -1n,
      created: true,
      canceled: true,
      compactRevision: 0n,
      cancelReason: watchCancelReason.duplicateId,
    });
    await t.put("a", "v");
    expect((await watch.next()).watchId).toBe(5n);
  });

  test("an id may be used again after its watcher was canceled", async (t) => {
    const watch = t.watchStream();
    await watch.create({ ...t.everything, watchId: 5 });
    watch.cancel(5n);
    await watch.next();
    expect(await watch.create({ ...t.everything, watchId: 5 })).toMatchObject({ watchId: 5n, canceled: false });
  });

  test("one id may be used on two streams", async (t) => {
    const [first, second] = [t.watchStream(), t.watchStream()];
    await first.create({ ...t.everything, watchId: 9 });
    expect(await second.create({ ...t.everything, watchId: 9 })).toMatchObject({ watchId: 9n, canceled: false });
  });

  test("a negative id other than -1 is used as given", async (t) => {
    expect(await t.watchStream().create({ ...t.everything, watchId: -7 })).toMatchObject({
      watchId: -7n,
      canceled: false,
    });
  });

  test("rejects ID -1, which denotes the whole stream, except on etcd 3.5", async (t) => {
    const reply = await t.watchStream().create({ ...t.everything, watchId: -1 });
    const why = "3.5 accepts the ID that it reserves for stream-wide progress; litecd rejects it";
    expect(reply.watchId).toBe(-1n);
    // litecd's proxy also rejects it, since the proxy assigns the IDs itself.
    expect(reply.canceled).toBe(isProxied || t.differs({ etcd35: false, ours: true, why }));
  });

  test("rejects range_end at or below key with ID -1", async (t) => {
    const watch = t.watchStream();
    for (const rangeEnd of [t.key("b"), t.key("a")]) {
      const rejection = await watch.create({ key: t.key("b"), rangeEnd });
      expect(rejection).toMatchObject({
        watchId: -1n,
        created: true,
        canceled: true,
        cancelReason: watchCancelReason.emptyRange,
      });
    }
    expect((await watch.create(t.everything)).watchId).toBe(0n);
  });

  test("a rejection has the current revision", async (t) => {
    await t.put("a");
    const rejection = await t.watchStream().create({ key: t.key("b"), rangeEnd: t.key("a") });
    expect(t.since(getHeader(rejection).revision)).toBe(1);
  });

  test("rejects a negative start_revision as compacted, without a compact_revision", async (t) => {
    const rejection = await t.watchStream().create({ ...t.everything, startRevision: -1 });
    expect(rejection).toMatchObject({
      watchId: -1n,
      created: true,
      canceled: true,
      compactRevision: 0n,
      cancelReason: status.Compacted.message,
    });
  });

  test("ignores an empty request and keeps the stream open", async (t) => {
    const watch = t.watchStream();
    watch.sendEmpty();
    expect((await watch.create(t.everything)).watchId).toBe(0n);
  });

  test("a watch outlives the half-close of its stream", async (t) => {
    const watch = await t.watch();
    watch.halfClose();
    await t.put("a", "v");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=v @1"]);
    expect(watch.isOpen).toBe(true);
  });

  test("canceling the call ends the stream with CANCELLED", async (t) => {
    const watch = await t.watch();
    watch.cancelStream();
    expect((await watch.ended()).code).toBe(Code.CANCELLED);
  });

  test("hasleader=true succeeds while there is a leader", async (t) => {
    const watch = t.watchStream({ hasleader: "true" });
    expect((await watch.create(t.everything)).created).toBe(true);
  });

  test("a hundred watchers on one stream each get the event", async (t) => {
    const watch = t.watchStream();
    for (let index = 0; index < 100; index += 1) await watch.create({ key: t.key("k") });
    await t.put("k", "v");
    const messages = await watch.take(100);
    expect(new Set(messages.map(({ watchId }) => watchId)).size).toBe(100);
    expect(messages.every(({ events }) => events.length === 1)).toBe(true);
  });
});

conformance("Watch keys", (test) => {
  test("a single-key watch ignores adjacent keys and keys that extend it", async (t) => {
    const watch = await t.watch({ key: t.key("b"), rangeEnd: NO_KEY });
    await t.putAll("a", "bb", "c", "b");
    expect(t.formatEvents((await watch.next()).events)).toEqual(["put b=b @4"]);
  });

  test("an interval excludes its end", async (t) => {
    const watch = await t.watch({ key: t.key("b"), rangeEnd: t.key("d") });
    await t.putAll("a", "d", "b", "c");
    expect(t.formatEvents(await watch.events(2))).toEqual(["put b=b @3", "put c=c @4"]);
  });

  test("range_end of one zero byte watches every key at or after key", async (t) => {
    const watch = await t.watch({ key: t.key("b"), rangeEnd: FROM_KEY });
    await t.putAll("a", "b");
    await t.client.put({ key: bytes("zz"), value: bytes("v") });
    expect(t.formatEvents(await watch.events(2))).toEqual(["put b=b @2", "put zz=v @3"]);
    await t.client.deleteRange({ key: bytes("zz") });
  });

  test("an empty key with range_end of one zero byte watches everything", async (t) => {
    const watch = await t.watch({ key: NO_KEY, rangeEnd: FROM_KEY });
    await t.client.put({ key: Buffer.from([0]), value: bytes("low") });
    await t.put("a", "v");
    const events = await watch.events(2);
    expect(events.map(({ kv }) => Buffer.from(kv?.value ?? []).toString())).toEqual(["low", "v"]);
    await t.client.deleteRange({ key: Buffer.from([0]) });
  });

  test("an empty key without range_end watches the key of one zero byte", async (t) => {
    const watch = await t.watch({ key: NO_KEY, rangeEnd: NO_KEY });
    await t.put("a", "other");
    await t.client.put({ key: Buffer.from([0]), value: bytes("low") });
    const [event] = (await watch.next()).events;
    expect(Buffer.from(event?.kv?.key ?? [])).toEqual(Buffer.from([0]));
    await t.client.deleteRange({ key: Buffer.from([0]) });
  });

  test("NOPUT delivers only deletes", async (t) => {
    const watch = await t.watch({ filters: [Filter.NOPUT] });
    await t.put("a", "v");
    await t.del("a");
    expect(t.formatEvents((await watch.next()).events)).toEqual(["delete a @2"]);
  });

  test("NODELETE delivers only puts", async (t) => {
    const watch = await t.watch({ filters: [Filter.NODELETE] });
    await t.put("a", "v");
    await t.del("a");
    await t.put("a", "w");
    expect(t.formatEvents(await watch.events(2))).toEqual(["put a=v @1", "put a=w @3"]);
  });

  test("a watcher with both filters receives no events", async (t) => {
    const watch = t.watchStream();
    await watch.create({ ...t.everything, filters: [Filter.NOPUT, Filter.NODELETE] });
    await watch.create(t.everything);
    await t.put("a", "v");
    await t.del("a");
    expect((await watch.take(2)).map(({ watchId }) => watchId)).toEqual([1n, 1n]);
  });

  test("filters also apply to historical events", async (t) => {
    await t.put("a", "v");
    await t.del("a");
    const watch = await t.watch({ startRevision: t.base + 1n, filters: [Filter.NOPUT] });
    expect(t.formatEvents((await watch.next()).events)).toEqual(["delete a @2"]);
  });

  test("an unknown filter is ignored", async (t) => {
    const watch = await t.watch({ filters: [9 as never] });
    await t.put("a", "v");
    expect(t.formatEvents((await watch.next()).events)).toEqual(["put a=v @1"]);
  });
});

conformance("Watch cancel", (test) => {
  test("the response has canceled, the ID and no reason", async (t) => {
    const watch = await t.watch();
    await t.put("other");
    await watch.next();
    watch.cancel(0n);
    const reply = await watch.next();
    expect(reply).toMatchObject({ watchId: 0n, created: false, canceled: true, cancelReason: "", compactRevision: 0n });
    expect(t.since(getHeader(reply).revision)).toBe(1);
  });

  test("a canceled watcher receives no more events", async (t) => {
    const watch = t.watchStream();
    await watch.create(t.everything);
    await watch.create(t.everything);
    watch.cancel(0n);
    expect((await watch.next()).canceled).toBe(true);
    await t.putAll("a", "b");
    expect((await watch.take(2)).map(({ watchId }) => watchId)).toEqual([1n, 1n]);
  });

  test("sends no response for an unknown ID", async (t) => {
    const watch = await t.watch();
    watch.cancel(99n);
    watch.cancel(0n);
    expect(await watch.next()).toMatchObject({ watchId: 0n, canceled: true });
  });

  test("sends no response to a second cancel of the same ID", async (t) => {
    const watch = t.watchStream();
    await watch.create(t.everything);
    await watch.create(t.everything);
    watch.cancel(0n);
    watch.cancel(0n);
    watch.cancel(1n);
    expect((await watch.take(2)).map(({ watchId }) => watchId)).toEqual([0n, 1n]);
  });

  test("canceling one watcher does not affect the others on the stream", async (t) => {
    const watch = t.watchStream();
    for (let index = 0; index < 3; index += 1) await watch.create(t.everything);
    watch.cancel(1n);
    await watch.next();
    await t.put("a");
    const ids = (await watch.take(2)).map(({ watchId }) => watchId);
    expect(new Set(ids)).toEqual(new Set([0n, 2n]));
  });

  test("a watcher with a future start revision can be canceled", async (t) => {
    const watch = await t.watch({ startRevision: t.base + 1000n });
    watch.cancel(0n);
    expect(await watch.next()).toMatchObject({ watchId: 0n, canceled: true });
  });
});
