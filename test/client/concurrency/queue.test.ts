/** The work queue, and `runWhileLeading`. */
import { expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { mapConcurrently } from "../../../src/base/async/map-concurrently.js";
import { aborted } from "../../../src/base/signals.js";
import {
  campaign,
  createQueue,
  type Job,
  leader,
  lock,
  observeLeader,
  type Queue,
  readLock,
  runWhileLeading,
  semaphore,
  tryLock,
} from "../../../src/client/concurrency/index.js";
import { bytes, cmp, createClient, op, utf8 } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { type Fixture, onTargets } from "./on-targets.js";
import { counts, drained, numbers, soon, start } from "./queue-workers.js";

const fail = (message: string): never => {
  throw new Error(message);
};

const block = ({ attempt }: Job<unknown>) =>
  attempt === 1 && Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);

async function behindProxy({ server }: Fixture) {
  const proxy = await startTcpProxy(server.endpoint);
  const client = createClient({ endpoints: proxy.endpoint });
  onTestFinished(() => client.close().then(() => proxy.stop()));
  return { proxy, client };
}

async function revokeClaims({ client }: Fixture, name: string) {
  for (const { lease } of (await client.list({ prefix: `${name}/_queue/` })).kvs)
    if (lease) await client.leases.revoke(lease);
}

onTargets("queue", (fixture) => {
  it("delivers in order of arrival, across producers and calls that are not awaited", async () => {
    const name = fixture.name();
    const [one, other] = [createQueue(fixture.client, name), createQueue(fixture.client, name)];
    for (const at of numbers(10)) await (at % 2 === 0 ? one : other).add(at, { id: `${9 - at}/job/\n` });
    await Promise.all(numbers(30).map((at) => one.add(10 + at)));
    const seen: unknown[] = [];
    start(other, ({ data }) => seen.push(data));
    await drained(one);
    await one.add(40);
    await expect.poll(() => seen, soon).toEqual(numbers(41));
  });

  it("gives each job of a long queue to one of many workers", async () => {
    const queue = createQueue<number>(fixture.client.namespace(`${fixture.name()}/`), "q");
    await mapConcurrently(numbers(2_099), (at) => queue.add(at));
    const seen: number[] = [];
    const all = new AbortController();
    // The last job is added while the workers compete for the backlog.
    const handler = ({ data }: Job<number>) =>
      seen.push(data) === 1_000 ? queue.add(2_099) : seen.length === 2_100 && all.abort();
    const workers = numbers(3).map(() => start(queue, handler, { concurrency: 20 }));
    await aborted(all.signal);
    await drained(queue);
    expect([seen.toSorted((a, b) => a - b), workers.flatMap(({ errors }) => errors)]).toEqual([numbers(2_100), []]);
  });

  it("adds an ID once, also after its job was completed, and only if its conditions hold", async () => {
    const queue = createQueue(fixture.client, fixture.name(), { codec: utf8 });
    expect([await queue.add("first", { id: "a" }), await queue.add("second", { id: "a" })]).toEqual(
      [false, true].map((isDuplicate) => ({ id: "a", isDuplicate })),
    );
    const seen: string[] = [];
    start(queue, ({ data }) => seen.push(data));
    await drained(queue);
    expect(await queue.add("third", { id: "a" })).toMatchObject({ isDuplicate: true });
    await expect(queue.add("fourth", { if: [cmp.exists("missing")] })).rejects.toMatchObject({ code: "Conflict" });
    expect([seen, await queue.size()]).toEqual([["first"], counts()]);
  });

  it("retries after a delay without blocking other jobs, and lists, retries and discards dead jobs", async () => {
    const queue = createQueue(fixture.client, fixture.name(), { maxAttempts: 2, retryDelaySeconds: 2 });
    for (const id of ["a", "b", "fine"]) await queue.add(id, { id });
    const seen: [string, number][] = [];
    const worker = start(
      queue,
      ({ id, attempt }) => seen.push([`${id} ${attempt}`, performance.now()]) && (id === "fine" || fail(`no ${id}`)),
    );
    await drained(queue, 2);
    await worker.stop();
    expect(seen.slice(0, 3).map(([text]) => text)).toEqual(["a 1", "b 1", "fine 1"]);
    expect((seen[3]?.[1] ?? 0) - (seen[0]?.[1] ?? 0)).toBeGreaterThan(1_900);
    const dead = [];
    for await (const job of queue.dead()) dead.push({ ...job });
    expect(dead).toEqual(["a", "b"].map((id) => ({ id, data: id, attempts: 2, error: `no ${id}` })));
    expect([
      await queue.retry("a"),
      await queue.retry("a"),
      await queue.discard("b"),
      await queue.discard("a"),
    ]).toEqual([true, false, true, false]);
    start(queue, ({ id, attempt }) => seen.push([`${id} ${attempt}`, 0]));
    await drained(queue);
    expect(seen.slice(5)).toEqual([["a 1", 0]]);
  });

  it("delivers a job again if its worker's lease ends, and refuses the first worker's completion", async () => {
    const name = fixture.name();
    const queue = createQueue(fixture.client, name);
    await queue.add(1);
    let resume: (() => void) | undefined;
    const slow = start(queue, async (job) => {
      await new Promise<void>((resolve) => (resume = resolve));
      await job.complete({ then: [op.put(`${name} slow`, "")] });
    });
    await expect.poll(() => resume, soon).toBeDefined();
    await revokeClaims(fixture, name);
    start(queue, (job) => job.complete({ then: [op.put(`${name} attempt ${job.attempt}`, "")] }));
    await drained(queue);
    resume?.();
    await expect.poll(() => slow.errors[0]?.cause, soon).toMatchObject({ code: "LockLost" });
    expect((await fixture.client.list({ prefix: `${name} ` })).kvs.map(({ key }) => key)).toEqual([
      `${name} attempt 2`,
    ]);
  });

  it("keeps working after a handler throws a value that has no text", async () => {
    const queue = createQueue(fixture.client, fixture.name(), { maxAttempts: 1 });
    for (const data of [{ toString: 1 }, null]) await queue.add(data);
    const { errors } = start(queue, ({ data }) => data === null || Promise.reject(data));
    await drained(queue, 1);
    expect(errors).toMatchObject([{ cause: { toString: 1 } }]);
  });

  it("keeps a queue apart from those below its name", async () => {
    const name = fixture.name();
    for (const part of ["dead", "data", "queue"]) await createQueue(fixture.client, `${name}/${part}`).add(1);
    expect(await createQueue(fixture.client, name).size()).toEqual(counts());
    expect(() => createQueue(fixture.client, `${name}/_dead`)).toThrow("cannot have the part");
  });

  it("lets a running job finish when it is stopped, takes no other, and gives one back after the grace period", async () => {
    const queue = createQueue(fixture.client, fixture.name(), { maxAttempts: 1 });
    for (const data of [1, 2]) await queue.add(data);
    const seen: unknown[] = [];
    const finish = async (job: Job<unknown>) => {
      void first.stop();
      await queue.size();
      seen.push([job.data, { ...job }.signal.aborted]);
    };
    const first = start(queue, finish, { graceSeconds: 600 });
    await first.running;
    expect(await queue.size()).toEqual(counts({ waiting: 1 }));
    for (const _ of numbers(2)) {
      const cancelled = start(
        queue,
        ({ signal, data, attempt }) => (seen.push([data, attempt]), void cancelled.stop(), aborted(signal)),
        { graceSeconds: 0.05 },
      );
      await cancelled.running;
    }
    expect([seen, await queue.size(), first.errors]).toEqual([
      [
        [1, false],
        [2, 1],
        [2, 1],
      ],
      counts({ waiting: 1 }),
      [],
    ]);
  });

  it("declares a job dead only after it has lost a claim alone, across the queues of a process", async () => {
    const name = fixture.name();
    const [one, other] = [name, `${name} other`].map((each) =>
      createQueue(fixture.client, each, { maxAttempts: 1 }),
    ) as [Queue<unknown>, Queue<unknown>];
    await Promise.all([one.add("guilty"), one.add("fine"), other.add("fine too")]);
    const [running, company] = [new Set<unknown>(), [] as number[]];
    const handler = async ({ data, attempt, signal }: Job<unknown>) => {
      running.add(data);
      await (attempt === 1 || data === "guilty" ? aborted(signal) : one.size());
      if (attempt > 1) company.push(running.size);
      running.delete(data);
    };
    for (const queue of [one, other]) start(queue, handler, { concurrency: 2, ttl: 4 });
    await expect.poll(() => running.size, soon).toBe(3);
    await Promise.all([revokeClaims(fixture, name), revokeClaims(fixture, `${name} other`)]);
    await expect
      .poll(
        () =>
          company.length < 3 &&
          running.has("guilty") &&
          fixture.client
            .list({ prefix: `${name}/_queue/` })
            .then(({ kvs }) => kvs.find(({ value }) => value.includes("alone"))),
        soon,
      )
      .toBeTruthy();
    const { kvs } = await fixture.client.list({ prefix: `${name}/_queue/` });
    await fixture.client.leases.revoke(kvs[0]?.lease ?? 0n);
    await Promise.all([drained(one, 1), drained(other)]);
    expect(company).toEqual([1, 1, 1]);
  });

  it("names `ttl` and the blocked event loop if that loses the claim", async () => {
    const queue = createQueue(fixture.client, fixture.name(), { maxAttempts: 3 });
    await queue.add(1);
    const { errors } = start(queue, block, { ttl: 2 });
    await drained(queue);
    expect(errors.map(String)).toEqual([
      expect.stringMatching(/event loop was blocked.* for \d+\.\d s: raise `ttl`, which is 2 s/),
    ]);
  });

  it("combines concurrent adds, in their order, whatever their IDs, sizes, conditions and signals", async () => {
    const queue = createQueue(fixture.client, fixture.name());
    const seen: unknown[] = [];
    start(queue, ({ id }) => seen.push(id));
    const gone = AbortSignal.abort();
    await expect(queue.add("", { id: "\ud800" })).rejects.toThrow("a job's ID has half of a surrogate pair");
    const add = (id: string, data = "", options = {}) =>
      queue.add(data, { id, ...options }).then(
        ({ isDuplicate }) => isDuplicate,
        ({ code }) => code,
      );
    const large = "x".repeat(1_000_000);
    const results = await Promise.all([
      add("a"),
      add("a"),
      add("b", large),
      add("c", large),
      add("too large", large + large),
      add("d", "", { if: [cmp.exists("missing")] }),
      add("e", "", { signal: gone }),
      ...numbers(200).map((at) => add(String(at))),
    ]);
    expect(results.slice(0, 8)).toEqual([false, true, false, false, "RequestTooLarge", "Conflict", "Aborted", false]);
    await drained(queue);
    expect(seen).toEqual(["a", "b", "c", ...numbers(200).map(String)]);
  });

  it("runs a job that 0c53fa8d has given back and delayed", async () => {
    const name = fixture.name();
    const position = `${name}/_queue/${"0".repeat(32)}`;
    for (const value of ["", "", "2", "2"]) await fixture.client.put(`${position}/job/old`, value);
    await fixture.client.put(`${position}/claim/old`, "", { ttl: 2 });
    await fixture.client.put(`${name}/_data/old`, "7");
    const seen: unknown[] = [];
    const queue = createQueue(fixture.client, name);
    start(queue, ({ data, attempt }) => seen.push([data, attempt]));
    await drained(queue);
    expect(seen).toEqual([[7, 2]]);
  });

  it.for(["", "/below"])("blocks no lock or election of the name that precedes '%s'", async (suffix) => {
    const { client } = fixture;
    const name = fixture.name();
    const queue = createQueue(client, name + suffix);
    await createQueue(client, name + suffix, { codec: bytes }).add(Uint8Array.of(0xff), { id: "0 no text" });
    await Promise.all([queue.add(1), queue.add(2, { delaySeconds: 600 })]);
    for (const take of [lock, readLock, tryLock, (kv: typeof client, key: string) => semaphore(kv, key, 2)]) {
      const held = (await take(client, name)) ?? expect.unreachable();
      await queue.add(3);
      expect(await tryLock(client, name)).toBeUndefined();
      const waiting = lock(client, name, { timeoutMs: 300 });
      await expect(waiting).rejects.toMatchObject({ code: "TimedOut" });
      await held.release();
    }
    const observed = observeLeader(client, name);
    expect([(await observed.next()).value, await leader(client, name)]).toEqual([undefined, undefined]);
    await createQueue(client, name + suffix, { codec: bytes }).add(Uint8Array.of(0xff));
    await using _ = await campaign(client, name, "me");
    expect([(await observed.next()).value?.value, (await leader(client, name))?.value]).toEqual(["me", "me"]);
    await observed.return(undefined);
  });

  it("runWhileLeading reports a wait behind a key that is no claim", async () => {
    const name = fixture.name();
    await fixture.client.put(`${name}/17`, "ordinary");
    const [log, stop] = [[] as string[], new AbortController()];
    const running = runWhileLeading(fixture.client, name, () => stop.abort(), {
      signal: stop.signal,
      onError: ({ message }) => log.push(message),
    });
    await expect
      .poll(() => log, soon)
      .toEqual([expect.stringContaining(`waiting until the key "${name}/17" is deleted`)]);
    await fixture.client.delete(`${name}/17`);
    await running;
  });

  it("does not complete a job whose handler ignores a false condition, or whose data is invalid", async () => {
    const name = fixture.name();
    const queue = createQueue(fixture.client, name, { schema: z.object({ n: z.number().default(7) }), maxAttempts: 1 });
    await expect(queue.add({ n: "x" } as never)).rejects.toThrow("does not match the schema");
    await createQueue(fixture.client, name).add({ n: "x" });
    await queue.add({});
    const seen: number[] = [];
    const { errors } = start(
      queue,
      (job) => seen.push(job.data.n) && job.complete({ if: [cmp.exists("missing")], then: [] }).catch(() => {}),
    );
    await drained(queue, 2);
    expect([seen, errors.map(String)]).toEqual([
      [7],
      [expect.stringContaining("does not match"), expect.stringContaining("is false")],
    ]);
  });

  it("completes once if the response is lost", async () => {
    const name = fixture.name();
    const { proxy, client } = await behindProxy(fixture);
    const [queue, direct] = [createQueue(client, name), createQueue(fixture.client, name)];
    const losingResponse = async <T>(call: () => Promise<T>, isApplied: () => Promise<unknown>) => {
      proxy.flow({ replies: "hold" });
      const result = call();
      await expect.poll(isApplied, soon).toBeTruthy();
      proxy.cut();
      proxy.flow({ replies: "pass" });
      return await result;
    };
    const results: unknown[] = [];
    const { errors } = start(queue, async (job) => {
      const complete = () => job.complete({ then: [op.put(`${name} ${String(job.data)}`, "")] });
      results.push(
        await (job.data === "first"
          ? complete()
          : losingResponse(complete, () => fixture.client.get(`${name} second`))),
      );
    });
    for (const data of ["first", "second"]) await direct.add(data);
    await expect.poll(() => results.length, soon).toBe(2);
    expect([errors, (await fixture.client.get(`${name} second`))?.version]).toEqual([[], 1]);
  });

  it("stops when its client closes, and refuses wrong options", async () => {
    const { client } = await behindProxy(fixture);
    const queue = createQueue(client, fixture.name());
    const running = queue.work(() => {});
    await queue.add(1);
    await drained(queue);
    await expect(queue.work(() => {}, { concurrency: 0 })).rejects.toThrow("concurrency must be");
    expect(() => createQueue(client, "q", { retryDelaySeconds: -1 })).toThrow("number of seconds");
    await expect(queue.add(1, { id: "" })).rejects.toThrow("not empty");
    await client.close();
    await running;
  });

  it("runWhileLeading hands over only after the work has ended, and campaigns again after a loss or an error", async () => {
    const name = fixture.name();
    const [log, stops]: [string[], AbortController[]] = [[], []];
    const run = (value: string, work: Parameters<typeof runWhileLeading>[2]) => {
      const stop = new AbortController();
      stops.push(stop);
      return runWhileLeading(fixture.client, name, work, {
        value,
        signal: stop.signal,
        onError: ({ message }) => log.push(message),
      });
    };
    const first = run("a", async (_, signal) => {
      log.push("a leads");
      await aborted(signal);
      log.push(`a ends under ${(await leader(fixture.client, name))?.value}`);
    });
    await expect.poll(() => log, soon).toEqual(["a leads"]);
    const tokens: bigint[] = [];
    const second = run("b", ({ fencingToken }) => tokens.push(fencingToken) === 1 && fail("b failed"));
    stops[0]?.abort();
    await first;
    await expect.poll(() => tokens.length, soon).toBe(2);
    expect(await leader(fixture.client, name)).toMatchObject({ value: "b", createRevision: tokens[1] });
    await fixture.client.delete({ prefix: `${name}/` });
    await expect.poll(() => tokens.length, soon).toBe(3);
    stops[1]?.abort();
    await second;
    expect([log, await leader(fixture.client, name)]).toEqual([["a leads", "a ends under a", "b failed"], undefined]);
  });

  it("runWhileLeading aborts the work before a cut-off leader's lease expires", async () => {
    const name = fixture.name();
    const { proxy, client } = await behindProxy(fixture);
    const [log, stop] = [[] as string[], new AbortController()];
    const work = (who: string) => async (_: unknown, signal: AbortSignal) => {
      log.push(`${who} leads`);
      await aborted(signal);
      log.push(`${who} ends`);
    };
    const running = [runWhileLeading(client, name, work("a"), { ttl: 3, signal: stop.signal })];
    await expect.poll(() => log.length, soon).toBe(1);
    running.push(runWhileLeading(fixture.client, name, work("b"), { signal: stop.signal }));
    proxy.flow({ requests: "hold", replies: "hold" });
    await expect.poll(() => log, soon).toEqual(["a leads", "a ends", "b leads"]);
    proxy.flow({ requests: "pass", replies: "pass" });
    await expect.poll(() => fixture.client.count({ prefix: `${name}/` }), soon).toBe(2);
    stop.abort();
    await Promise.all(running);
  });
});
