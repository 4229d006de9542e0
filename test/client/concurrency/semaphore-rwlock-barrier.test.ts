/** Semaphores, read-write locks and barriers admit several holders at once, but never too many. */
import { expect, it } from "vitest";
import { barrier, lock, readLock, semaphore, session, writeLock } from "../../../src/client/concurrency/index.js";
import { type Fixture, onTargets } from "./on-targets.js";

async function count({ client }: Fixture, prefix: string, expected: number): Promise<void> {
  await expect.poll(() => client.count({ prefix }), { timeout: 10_000, interval: 10 }).toBe(expected);
}

/** Returns a live set of the indexes of the promises that have resolved. */
function trackResolved(promises: readonly Promise<unknown>[]): Set<number> {
  const settled = new Set<number>();
  for (const [position, promise] of promises.entries()) {
    promise.then(
      () => settled.add(position),
      () => undefined,
    );
  }
  return settled;
}

onTargets("semaphore", (fixture) => {
  it("grants no more than its number of permits, in request order, even within one session", async () => {
    const { client } = fixture;
    const name = fixture.name();
    await using lease = await session(client, { ttl: 30 });
    let out = 0;
    let most = 0;
    const order: number[] = [];
    const leave: (() => void)[] = [];
    const tasks = [];
    for (let number = 1; number <= 7; number++) {
      const shared = number % 2 === 0 ? { lease } : {};
      const leaving = new Promise<void>((resolve) => {
        leave[number] = resolve;
      });
      tasks.push(
        semaphore(client, name, 3, shared).then(async (held) => {
          order.push(number);
          most = Math.max(most, ++out);
          await leaving;
          // Hold the permit for a round trip, so that a wrongly granted fourth permit would overlap with it.
          await client.get(held.key);
          out--;
          await held.release();
        }),
      );
      await count(fixture, `${name}/`, number);
    }
    await expect.poll(() => order.length).toBe(3);
    expect(new Set(order)).toEqual(new Set([1, 2, 3]));
    // Permits are released one at a time, so exactly one waiter proceeds each time.
    for (const [position, number] of [2, 3, 1, 4, 5, 6, 7].entries()) {
      leave[number]?.();
      await expect.poll(() => order.length).toBe(Math.min(4 + position, 7));
    }
    await Promise.all(tasks);
    expect(most).toBe(3);
    expect(order.slice(3)).toEqual([4, 5, 6, 7]);
    expect(await client.count({ prefix: `${name}/` })).toBe(0);
  });

  it("grants a permit when holders release out of order and earlier waiters abort", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const [first, second] = await Promise.all([semaphore(client, name, 2), semaphore(client, name, 2)]);
    const controller = new AbortController();
    const third = semaphore(client, name, 2, { signal: controller.signal });
    await count(fixture, `${name}/`, 3);
    const fourth = semaphore(client, name, 2);
    await count(fixture, `${name}/`, 4);
    controller.abort();
    await expect(third).rejects.toMatchObject({ code: "Aborted" });
    const settled = trackResolved([fourth]);
    await expect(semaphore(client, name, 2, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    expect(settled.size).toBe(0);
    await second.release();
    const held = await fourth;
    await first.release();
    await held.release();
    await expect(semaphore(client, name, 0)).rejects.toThrow(RangeError);
  });
});

onTargets("read-write lock", (fixture) => {
  it("admits readers concurrently and a writer exclusively, in request order", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const readers = await Promise.all([readLock(client, name), readLock(client, name)]);
    const writer = writeLock(client, name);
    await count(fixture, `${name}/`, 3);
    const late = readLock(client, name);
    await count(fixture, `${name}/`, 4);
    const settled = trackResolved([writer, late]);
    await readers[0].release();
    await expect(writeLock(client, name, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    expect(settled.size).toBe(0);
    await readers[1].release();
    const writing = await writer;
    await expect(readLock(client, name, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    expect(settled.has(1)).toBe(false);
    await writing.release();
    await (await late).release();
    expect(await client.count({ prefix: `${name}/` })).toBe(0);
  });

  it("excludes readers and a plain lock of the same name from each other", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const held = await lock(client, name);
    await expect(readLock(client, name, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    const waiting = readLock(client, name);
    await count(fixture, `${name}/`, 2);
    await held.release();
    const reader = await waiting;
    await expect(lock(client, name, { timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    await reader.release();
  });
});

onTargets("barrier", (fixture) => {
  it("opens when enough participants have entered, and completes leave() when all have left", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const entering = [barrier(client, name, 3), barrier(client, name, 3)];
    await count(fixture, `${name}/waiters/`, 2);
    const settled = trackResolved(entering);
    await expect(barrier(client, name, 3, { timeoutMs: 0 })).rejects.toMatchObject({ code: "TimedOut" });
    expect(settled.size).toBe(0);
    const [one, two, three] = await Promise.all([...entering, barrier(client, name, 3)]);
    const leaving = [one?.leave(), two?.leave()].map((each) => Promise.resolve(each));
    await count(fixture, `${name}/waiters/`, 1);
    const left = trackResolved(leaving);
    await expect(two?.leave({ timeoutMs: 100 })).rejects.toMatchObject({ code: "TimedOut" });
    expect(left.size).toBe(0);
    await three?.leave();
    await Promise.all(leaving);
  });

  it("admits full groups in arrival order, and does not count participants whose lease has ended", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const dead = await session(client, { ttl: 60 });
    const lost = barrier(client, name, 2, { lease: dead });
    await count(fixture, `${name}/waiters/`, 1);
    const failed = expect(lost).rejects.toMatchObject({ code: expect.stringMatching(/^(LeaseLost|LockLost)$/) });
    await dead.revoke();
    await failed;
    const entering: ReturnType<typeof barrier>[] = [];
    for (let number = 1; number <= 5; number++) {
      entering.push(barrier(client, name, 2));
      await expect.poll(() => client.count({ prefix: `${name}/waiters/` }), { interval: 10 }).toBe(number);
    }
    const settled = trackResolved(entering);
    const inside = await Promise.all(entering.slice(0, 4));
    expect([...settled].toSorted((a, b) => a - b)).toEqual([0, 1, 2, 3]);
    for (const entered of inside) await entered[Symbol.asyncDispose]();
    const rest = await Promise.all([...entering.slice(4), barrier(client, name, 2)]);
    await Promise.all(rest.map((entered) => entered.leave()));
    expect(await client.count({ prefix: `${name}/waiters/` })).toBe(0);
  });
});
