/** Many slow reads that are released at once do not run in one event-loop iteration. */

import { afterEach, expect, it, vi } from "vitest";
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { systemClock } from "../../../src/runtime/clock.js";
import type { Services } from "../../../src/server/api/types.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { type ApiFixture, useFixtures } from "./fixture.js";
import { all, op, put, range, text, txn } from "./wire.js";

const openFixture = useFixtures(afterEach);

/** Each read of the state takes `readMs`. `slices` has the number of reads that took time, between two yields to the event loop. */
async function openMember(readMs: number | ((request: RangeRequest) => number), otherKeys = 0) {
  let nowMs = 0;
  const slices = [0];
  // As in an event loop, all timers that are due run in one iteration.
  const due: (() => void)[] = [];
  const runDue = (): void => {
    slices.push(0);
    for (const callback of due.splice(0)) callback();
  };
  const after = (delayMs: number, callback: () => void) => {
    if (delayMs > 0) return systemClock.after(delayMs, callback);
    if (due.push(callback) === 1) systemClock.after(0, runDue);
    return () => undefined;
  };
  const fixture = openFixture({ clock: { ...systemClock, monotonicMs: () => nowMs, after } });
  await fixture.services.kv.put(put("k"), fixture.context());
  for (let n = 0; n < otherKeys; n++) await fixture.services.kv.put(put(`k-${n}`), fixture.context());
  const { state } = fixture.replica;
  for (const name of ["range", "rangeChunk", "readTxn"] as const) {
    const read = state[name].bind(state) as (...request: unknown[]) => never;
    vi.spyOn(state, name).mockImplementation((...request: unknown[]) => {
      const tookMs = typeof readMs === "number" ? readMs : readMs(request[0] as RangeRequest);
      nowMs += tookMs;
      if (tookMs > 0) slices.push((slices.pop() ?? 0) + 1);
      return read(...request);
    });
  }
  return { fixture, slices };
}

it.each<[string, (services: Services, key: string, context: CallContext) => Promise<unknown>]>([
  ["gets", ({ kv }, key, context) => kv.range(range(key), context)],
  ["gets at a revision", ({ kv }, key, context) => kv.range(range(key, "", { revision: 2n }), context)],
  ["counts", ({ kv }, key, context) => kv.range(range(key, "", { countOnly: true }), context)],
  ["streamed ranges", ({ kv }, key, context) => all(kv.rangeStream(range(key), context))],
  ["read-only transactions", ({ kv }, key, context) => kv.txn(txn({ success: [op.range(key)] }), context)],
])("simultaneous slow %s run in time slices", async (_what, call) => {
  const { fixture, slices } = await openMember(1);
  await Promise.all(Array.from({ length: 100 }, (_, n) => call(fixture.services, `k${n}`, fixture.context())));
  expect(slices.reduce((sum, count) => sum + count)).toBe(100);
  expect(Math.max(...slices)).toBeLessThanOrEqual(5);
});

it.each<[string, (services: Services, limit: bigint, context: CallContext) => Promise<unknown>]>([
  ["lists", ({ kv }, limit, context) => kv.range(range("k", "l", { limit }), context)],
  ["streamed lists", ({ kv }, limit, context) => all(kv.rangeStream(range("k", "l", { limit }), context))],
])("the later chunks of simultaneous %s run in time slices", async (_what, call) => {
  const { fixture, slices } = await openMember((request) => (request.key.length > 1 ? 5 : 0), 150);
  await Promise.all(Array.from({ length: 40 }, (_, n) => call(fixture.services, BigInt(200 + n), fixture.context())));
  expect(slices.reduce((sum, count) => sum + count)).toBeGreaterThanOrEqual(40);
  expect(Math.max(...slices)).toBeLessThanOrEqual(2);
});

it("a get does not wait for all lists that have already started", async () => {
  const { fixture, slices } = await openMember((request) => (request.key.length > 1 ? 5 : 0), 150);
  const { kv } = fixture.services;
  const lists = Array.from({ length: 40 }, (_, n) =>
    kv.range(range("k", "l", { limit: BigInt(200 + n) }), fixture.context()),
  );
  await new Promise<void>((resolve) => systemClock.after(0, resolve));
  await kv.range(range("k", "", { serializable: true }), fixture.context());
  expect(slices.reduce((sum, count) => sum + count)).toBeLessThan(10);
  await Promise.all(lists);
});

/** Adds `count` keys after `prefix`. */
async function fill(fixture: ApiFixture, prefix: string, count: number): Promise<void> {
  for (let from = 0; from < count; from += 100) {
    const success = Array.from({ length: 100 }, (_, n) => op.put(`${prefix}${from + n}`, "v"));
    await fixture.services.kv.txn(txn({ success }), fixture.context());
  }
}

it("a short list overtakes long ones, however slow its chunks are", async () => {
  let chunks = 0;
  let startShortList: (() => void) | undefined;
  const { fixture } = await openMember(({ limit }) => {
    chunks += 1;
    if (limit === 800n) startShortList?.();
    return 6;
  });
  await fill(fixture, "long", 2500);
  await fill(fixture, "short", 500);
  const list = (from: string, to: string) =>
    fixture.services.kv.range(range(from, to, { serializable: true }), fixture.context());
  const started = new Promise<void>((resolve) => {
    startShortList = resolve;
  });
  const longLists = Array.from({ length: 30 }, (_, n) => list("long", `m${n}`));
  await started;
  const before = chunks;
  expect((await list("short", "t")).kvs).toHaveLength(500);
  expect(chunks - before).toBeLessThan(20);
  for (const { kvs } of await Promise.all(longLists)) expect(kvs).toHaveLength(2500);
});

it("a long list finishes although short ones keep arriving", async () => {
  const { fixture } = await openMember(({ limit }) => (limit > 100n ? 6 : 0));
  await fill(fixture, "long", 2500);
  await fill(fixture, "short", 400);
  const list = (from: string, to: string) =>
    fixture.services.kv.range(range(from, to, { serializable: true }), fixture.context());
  const shortListsMax = 300;
  let shortLists = 0;
  const done = new AbortController();
  const clients = Array.from({ length: 8 }, async () => {
    while (!done.signal.aborted && shortLists < shortListsMax) await list("short10", `t${shortLists++}`);
  });
  await list("long", "m");
  done.abort();
  expect(shortLists).toBeLessThan(shortListsMax);
  await Promise.all(clients);
});

const keyOf = (n: number): string => `l${String(n).padStart(4, "0")}`;

it.each([
  ["3 000 keys", 12_000, 1, 3100],
  ["1 MiB", 400, 40_000, 27],
])("lists beyond %s continue one at a time", async (_what, keys, valueBytes, firstLongKey) => {
  const longReads: string[] = [];
  const { fixture } = await openMember(({ key, rangeEnd }) => {
    if (Buffer.from(key).toString() >= keyOf(firstLongKey - 1)) longReads.push(Buffer.from(rangeEnd).toString());
    return 6;
  });
  for (let from = 0; from < keys; from += 50) {
    const success = Array.from({ length: 50 }, (_, n) => op.put(keyOf(from + n), "v".repeat(valueBytes)));
    await fixture.services.kv.txn(txn({ success }), fixture.context());
  }
  await Promise.all(["m", "n"].map((to) => fixture.services.kv.range(range("l", to), fixture.context())));
  expect(longReads.join("")).toMatch(/^(m{2,}n{2,}|n{2,}m{2,})$/);
});

it("a list that is cancelled while its next chunk waits reads no further", async () => {
  const abort = new AbortController();
  const { fixture, slices } = await openMember(() => {
    abort.abort();
    return 10;
  }, 150);
  await expect(fixture.services.kv.range(range("k", "l"), fixture.context(abort.signal))).rejects.toThrow();
  expect(slices).toEqual([1, 0]);
});

it("slow gets in different event-loop iterations never wait", async () => {
  const { fixture, slices } = await openMember(6);
  for (let n = 0; n < 5; n++) {
    const get = fixture.services.kv.range(range(`k${n}`, "", { serializable: true }), fixture.context());
    const before = slices.length;
    await get;
    expect(slices).toHaveLength(before);
    await new Promise<void>((resolve) => systemClock.after(0, resolve));
  }
});

it("quick gets never wait", async () => {
  const { fixture, slices } = await openMember(0.05);
  await Promise.all(
    Array.from({ length: 500 }, (_, n) => fixture.services.kv.range(range(`k${n}`), fixture.context())),
  );
  expect(slices).toEqual([500]);
});

it("a get that is cancelled while it waits is not read", async () => {
  const { fixture, slices } = await openMember(10);
  await fixture.services.kv.range(range("a"), fixture.context());
  const abort = new AbortController();
  const waiting = fixture.services.kv.range(range("b", "", { serializable: true }), fixture.context(abort.signal));
  abort.abort();
  await expect(waiting).rejects.toThrow();
  expect(slices).toEqual([1, 0]);
});

it("a client's long list overtakes another client's backlog of them", async () => {
  const { services, context } = (await openMember(6)).fixture;
  for (let from = 0; from < 400; from += 50) {
    const success = Array.from({ length: 50 }, (_, n) => op.put(keyOf(from + n), "v".repeat(40_000)));
    await services.kv.txn(txn({ success }), context());
  }
  let order = "";
  const list = (remote: string, n: number) =>
    services.kv.range(range("l", `m${n}`), { ...context(), remote }).then(() => (order += remote));
  await Promise.all("aaaab".split("").map(list));
  expect(order).toBe("abaaa");
});

it.each<[string, (services: Services, request: RangeRequest, context: CallContext) => Promise<unknown>]>([
  ["list", ({ kv }, request, context) => kv.range(request, context)],
  ["streamed list", ({ kv }, request, context) => all(kv.rangeStream(request, context))],
])("a quiet %s waits for at most two of a program with 20 connections on the same host", async (_what, list) => {
  const { fixture } = await openMember(({ key }) => (text(key).startsWith("large") ? 6 : 0.1));
  const { services, context } = fixture;
  for (let at = 0; at < 120; at += 40) {
    const success = Array.from({ length: 40 }, (_, n) => op.put(`large${at + n}`, "v".repeat(30_000)));
    await services.kv.txn(txn({ success }), context());
  }
  // It has more keys than a large list, so it does not go first for being short.
  await fill(fixture, "quiet", 6500);
  const from = (port: number) => ({ ...context(), remote: `10.0.0.1:${port}` });
  let finished = 0;
  const round = (depth: number) =>
    Array.from({ length: 20 * depth }, (_, n) =>
      list(services, range("large", "m"), from(n % 20)).then(() => (finished += 1)),
    );
  await Promise.all(round(1));
  const noisy = round(2);
  await Promise.race(noisy);
  const before = finished;
  await list(services, range("quiet", "r"), from(99));
  expect([finished - before <= 2, finished < 50]).toEqual([true, true]);
  await Promise.all(noisy);
});
