/** Locks: mutual exclusion, FIFO order, timely notification of loss, and cleanup of keys and leases. */
import { hostname } from "node:os";
import { expect, it } from "vitest";
import { type Held, LockLostError, lock, session, tryLock, withLock } from "../../../src/client/concurrency/index.js";
import { createClient, formatId, op, utf8 } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { collectWarnings, type Fixture, onTargets } from "./on-targets.js";

/** Waits until the lock's queue has `count` keys. */
async function waitForQueueLength({ client }: Fixture, name: string, count: number): Promise<void> {
  await expect.poll(() => client.count({ prefix: `${name}/` }), { timeout: 10_000, interval: 10 }).toBe(count);
}

async function isPending(promise: Promise<unknown>): Promise<boolean> {
  const pending = Symbol("pending");
  // Wait one event-loop iteration, so that a promise that needs no further I/O has settled.
  return (await Promise.race([promise, new Promise((resolve) => setImmediate(resolve, pending))])) === pending;
}

function waitForLoss(held: Held): Promise<unknown> {
  return new Promise((resolve) =>
    held.signal.addEventListener("abort", () => resolve(held.signal.reason), { once: true }),
  );
}

const waitForAbort = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => {
    signal.addEventListener("abort", () => resolve(signal.reason));
  });

onTargets("lock", (fixture) => {
  it("uses the key layout of etcd's Go client, with the create revision as guard and fencing token", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const first = await lock(client, name);
    const kv = await client.get(first.key);
    expect(first.key).toBe(`${name}/${formatId(first.lease.id)}`);
    expect(kv).toMatchObject({
      value: expect.stringMatching(`^\\S+ on ${hostname()}, pid ${process.pid}$`),
      createRevision: first.fencingToken,
      lease: first.lease.id,
    });
    const guarded = () => client.txn({ if: [first.guard()], then: [op.put(`${name} guarded`, "1")] });
    expect((await guarded()).succeeded).toBe(true);
    await first.release();
    expect((await guarded()).succeeded).toBe(false);
    expect(first.signal.reason).toMatchObject({
      code: "LockLost",
      reason: "released",
      fencingToken: first.fencingToken,
    });
    expect(await client.leases.timeToLive(first.lease.id)).toBeUndefined();
    await using second = await lock(client, name);
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
  });

  it("is granted to one holder at a time, in request order", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const order: number[] = [];
    let holders = 0;
    const begun = new AbortController();
    const allQueued = new Promise((resolve) => begun.signal.addEventListener("abort", resolve, { once: true }));
    const tasks: Promise<void>[] = [];
    for (let number = 1; number <= 6; number++) {
      tasks.push(
        withLock(client, name, async (held) => {
          expect(++holders).toBe(1);
          order.push(number);
          await allQueued;
          await client.txn({ if: [held.guard()], then: [op.put(`${name} by`, String(number))] });
          holders--;
        }),
      );
      await waitForQueueLength(fixture, name, number);
    }
    begun.abort();
    await Promise.all(tasks);
    expect(order).toEqual([1, 2, 3, 4, 5, 6]);
    expect(await client.count({ prefix: `${name}/` })).toBe(0);
  });

  it("waits for all earlier contenders, not only the immediate predecessor", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const first = await lock(client, name);
    const middle = new AbortController();
    const second = lock(client, name, { signal: middle.signal });
    await waitForQueueLength(fixture, name, 2);
    const third = lock(client, name);
    await waitForQueueLength(fixture, name, 3);
    middle.abort(new Error("enough"));
    await expect(second).rejects.toMatchObject({ code: "Aborted", outcome: "not-applied", cause: new Error("enough") });
    await waitForQueueLength(fixture, name, 2);
    // If the third contender watched only the second, it would hold the lock by the time the fourth is queued.
    const fourth = lock(client, name);
    await waitForQueueLength(fixture, name, 3);
    expect(await isPending(third)).toBe(true);
    await first.release();
    await (await third).release();
    await (await fourth).release();
  });

  it("times out after timeoutMs and leaves no key or lease behind", async () => {
    const { client } = fixture;
    const name = fixture.name();
    await using held = await lock(client, name);
    const leases = (await client.leases.list()).length;
    await expect(lock(client, name, { timeoutMs: 200 })).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "not-applied",
    });
    expect((await client.list({ prefix: `${name}/` })).kvs.map((kv) => kv.key)).toEqual([held.key]);
    expect((await client.leases.list()).length).toBe(leases);
  });

  it("does not queue in tryLock", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const held = await tryLock(client, name);
    expect(held?.fencingToken).toBeGreaterThan(0n);
    const leases = (await client.leases.list()).length;
    const { header } = await client.list(name);
    expect(await tryLock(client, name)).toBeUndefined();
    await using lease = await session(client);
    expect(await tryLock(client, name, { lease })).toBeUndefined();
    expect((await client.list({ prefix: `${name}/` })).header.revision).toBe(header.revision);
    expect((await client.leases.list()).length).toBe(leases + 1);
    await held?.release();
    const mine = await tryLock(client, name, { lease });
    expect(mine?.key).toBe(`${name}/${formatId(lease.id)}`);
    expect(await tryLock(client, name, { lease })).toBeUndefined();
    await mine?.release();
    expect(lease.signal.aborted).toBe(false);
  });

  it("serializes contenders that share a session", async () => {
    const { client } = fixture;
    const name = fixture.name();
    await using lease = await session(client, { ttl: 30 });
    const other = await lock(client, `${name} other`, { lease });
    let holders = 0;
    const tokens = await Promise.all(
      Array.from({ length: 5 }, () =>
        withLock(
          client,
          name,
          async (held) => {
            expect(++holders).toBe(1);
            await client.get(held.key);
            holders--;
            return held.fencingToken;
          },
          { lease },
        ),
      ),
    );
    expect(tokens).toEqual(tokens.toSorted((a, b) => Number(a - b)));
    expect(new Set(tokens).size).toBe(5);
    expect(other.signal.aborted).toBe(false);
    expect(lease.signal.aborted).toBe(false);
    const controller = new AbortController();
    await using held = await lock(client, name, { lease });
    const waiting = lock(client, name, { lease, signal: controller.signal });
    controller.abort();
    await expect(waiting).rejects.toMatchObject({ code: "Aborted" });
    expect(held.signal.aborted).toBe(false);
  });

  it("causes no listener leak warning when many locks share a session and a signal", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const { signal } = new AbortController();
    const work = async () => {
      await using lease = await session(client, { ttl: 30 });
      const all = Array.from({ length: 15 }, (_, index) => lock(client, `${name} ${index}`, { lease, signal }));
      const held = await Promise.all(all);
      await lease.revoke();
      expect(held.filter((each) => !each.signal.aborted)).toEqual([]);
    };
    expect(await collectWarnings(work)).toEqual([]);
  });

  it("notifies the holder when its key is deleted or its lease is revoked", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const deleted = await lock(client, name);
    const lockLost = waitForLoss(deleted);
    await client.delete(deleted.key);
    expect(await lockLost).toMatchObject({ code: "LockLost", reason: "deleted", key: deleted.key });
    await deleted.release();
    expect(await client.leases.timeToLive(deleted.lease.id)).toBeUndefined();

    const revoked = await lock(client, name, { ttl: 3 });
    const revokedLockLost = waitForLoss(revoked);
    await client.leases.revoke(revoked.lease.id);
    // Revoking the lease deletes the key, and the holder sees the delete before its next renewal.
    expect(await revokedLockLost).toMatchObject({ code: "LockLost", reason: "deleted" });
    await revoked.release();
  });

  it("notifies a partitioned holder before the next contender acquires the lock", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using proxy = await startTcpProxy(server.endpoint);
    await using faulty = createClient({ endpoints: proxy.endpoint });
    const held = await lock(faulty, name, { ttl: 2 });
    const waiting = lock(client, name);
    await waitForQueueLength(fixture, name, 2);
    proxy.flow({ requests: "swallow", replies: "swallow" });
    const lockLost = waitForLoss(held).then((reason) => ({ reason, atMs: performance.now() }));
    const next = await waiting;
    const takenAtMs = performance.now();
    const { reason, atMs } = await lockLost;
    expect(reason).toMatchObject({ reason: "lease", cause: { code: "LeaseLost", reason: "unreachable" } });
    expect(atMs).toBeLessThanOrEqual(takenAtMs);
    expect(next.fencingToken).toBeGreaterThan(held.fencingToken);
    await next.release();
  });

  it("fails a waiter whose lease is revoked or whose key is deleted", async () => {
    const { client } = fixture;
    const name = fixture.name();
    await using held = await lock(client, name);
    const lease = await session(client, { ttl: 60 });
    const dead = lock(client, name, { lease });
    await waitForQueueLength(fixture, name, 2);
    await lease.revoke();
    // The code depends on which is detected first: the lost lease or the deleted key.
    await expect(dead).rejects.toMatchObject({ code: expect.stringMatching(/^(LeaseLost|LockLost)$/) });
    const keyDeleted = lock(client, name);
    await waitForQueueLength(fixture, name, 2);
    const { kvs } = await client.list({ prefix: `${name}/` });
    await client.delete(kvs.find(({ key }) => key !== held.key)?.key ?? "");
    await expect(keyDeleted).rejects.toMatchObject({ code: "LockLost", reason: "deleted" });
    expect(held.signal.aborted).toBe(false);
    await waitForQueueLength(fixture, name, 1);
  });

  it("aborts the signal of the withLock callback, and releases the lock one TTL later if the callback keeps running", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const workController = new AbortController();
    const late = await withLock(client, name, (_, signal) => waitForAbort(signal), { workTimeoutMs: 50 });
    expect(late).toMatchObject({ code: "TimedOut" });
    const left = withLock(
      client,
      name,
      (_, signal) => {
        setImmediate(() => workController.abort("enough"));
        return waitForAbort(signal);
      },
      { signal: workController.signal },
    );
    expect(await left).toMatchObject({ code: "Aborted", cause: "enough" });
    const lost = withLock(client, name, async (held, signal) => {
      const reason = waitForAbort(signal);
      await client.delete(held.key);
      expect(await reason).toBeInstanceOf(LockLostError);
    });
    await expect(lost).rejects.toBeInstanceOf(LockLostError);
    const stuck = withLock(client, name, () => new Promise(() => {}), { workTimeoutMs: 50, ttl: 2 });
    await expect(stuck).rejects.toMatchObject({ code: "TimedOut" });
    expect(await withLock(client, name, async () => "free", { timeoutMs: 5_000 })).toBe("free");
  });

  it("rejects withLock if the lock was lost during the callback, and preserves the callback's error", async () => {
    const { client } = fixture;
    const name = fixture.name();
    expect(await withLock(client, name, async () => "done")).toBe("done");
    await expect(withLock(client, name, () => Promise.reject(new Error("own")))).rejects.toThrow("own");
    const keyDeleted = withLock(client, name, async (held) => {
      await client.delete(held.key);
      return "done, so it thinks";
    });
    await expect(keyDeleted).rejects.toBeInstanceOf(LockLostError);
    await expect(keyDeleted).rejects.toMatchObject({ reason: "deleted" });
    const failing = withLock(client, name, async (held) => {
      const lockLost = waitForLoss(held);
      await client.delete(held.key);
      await lockLost;
      throw new Error("stopped in the middle");
    });
    await expect(failing).rejects.toMatchObject({ code: "LockLost", cause: new Error("stopped in the middle") });
    expect(await client.count({ prefix: `${name}/` })).toBe(0);
  });

  it("is acquired only once if the response to its put is lost", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using proxy = await startTcpProxy(server.endpoint);
    await using faulty = createClient({ endpoints: proxy.endpoint });
    await using lease = await session(faulty, { ttl: 20 });
    proxy.flow({ replies: "swallow" });
    const locking = lock(faulty, name, { lease });
    await waitForQueueLength(fixture, name, 1);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    await using held = await locking;
    expect(await client.get(held.key)).toMatchObject({ createRevision: held.fencingToken, version: 1 });
    expect(await client.count({ prefix: `${name}/` })).toBe(1);
  });

  it("removes its key from the queue if it is aborted while responses are being lost", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using proxy = await startTcpProxy(server.endpoint);
    await using faulty = createClient({ endpoints: proxy.endpoint });
    for (const shared of [await session(faulty, { ttl: 20 }), undefined]) {
      await faulty.get(name);
      const controller = new AbortController();
      proxy.flow({ replies: "pass" });
      const options = { signal: controller.signal, ...(shared === undefined ? {} : { lease: shared }) };
      await using blocker = await lock(client, name);
      const locking = lock(faulty, name, options);
      await waitForQueueLength(fixture, name, 2);
      proxy.flow({ replies: "swallow" });
      controller.abort();
      const settled = expect(locking).rejects.toMatchObject({ code: "Aborted", outcome: "not-applied" });
      proxy.flow({ replies: "pass" });
      proxy.cut();
      await settled;
      expect(await client.count({ prefix: `${name}/` })).toBe(1);
      expect(blocker.signal.aborted).toBe(false);
    }
  });

  it("survives disconnects and compactions, both while waiting and while held", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using proxy = await startTcpProxy(server.endpoint);
    await using faulty = createClient({ endpoints: proxy.endpoint });
    const first = await lock(client, name);
    const waiting = lock(faulty, name, { ttl: 20 });
    await waitForQueueLength(fixture, name, 2);
    proxy.admit("refuse");
    proxy.cut();
    await first.release();
    for (let round = 0; round < 5; round++) await client.put(`${name} noise`, String(round));
    const { header } = await client.list(name);
    await client.compact(header.revision);
    proxy.admit("all");
    const second = await waiting;
    proxy.admit("refuse");
    proxy.cut();
    await client.compact((await client.put(`${name} noise`, "more")).header.revision);
    const lockLost = waitForLoss(second);
    await client.delete(second.key);
    await client.compact((await client.put(`${name} noise`, "again")).header.revision);
    proxy.admit("all");
    expect(await lockLost).toMatchObject({ reason: "deleted" });
    await second.release();
  });

  it("shares one queue with the server's Lock service", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const first = await lock(client, name);
    await using lease = await session(client, { ttl: 30 });
    const theirs = client.raw.lock.lock({ name: utf8.encode(name), lease: lease.id });
    await waitForQueueLength(fixture, name, 2);
    const third = lock(client, name);
    await waitForQueueLength(fixture, name, 3);
    await first.release();
    const { key } = await theirs;
    expect(utf8.decode(key)).toBe(`${name}/${formatId(lease.id)}`);
    expect(await isPending(third)).toBe(true);
    expect(await tryLock(client, name)).toBeUndefined();
    await client.raw.lock.unlock({ key });
    await (await third).release();
  });

  it("distinguishes binary names, and a name that is a prefix of another", async () => {
    const { client } = fixture;
    const name = fixture.name();
    await using short = await lock(client, name);
    await using long = await lock(client, `${name}x`);
    await using raw = await lock(client, Uint8Array.of(0xff, 0x00, 0xfe));
    await using other = await lock(client, Uint8Array.of(0xff, 0x00, 0xfd));
    expect([short, long, raw, other].filter((held) => held.signal.aborted)).toEqual([]);
    expect(raw.keyBytes.slice(0, 4)).toEqual(Uint8Array.of(0xff, 0x00, 0xfe, 0x2f));
    expect((await client.get(raw.keyBytes))?.lease).toBe(raw.lease.id);
  });
});
