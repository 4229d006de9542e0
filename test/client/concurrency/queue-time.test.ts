/** Delayed jobs, schedules and the counts of a work queue. */
import { expect, it, onTestFinished, vi } from "vitest";
import {
  createQueue,
  NonRetryableError,
  type Queue,
  type ScheduleOptions,
} from "../../../src/client/concurrency/index.js";
import { createClient } from "../../../src/client/index.js";
import { onTargets } from "./on-targets.js";
import { counts, drained, numbers, soon, start } from "./queue-workers.js";

const day = 86_400_000;

/** Sets the wall clock, which then stands still. Timers are not affected. */
function setClock(time: string | number): void {
  vi.setSystemTime(time);
  onTestFinished(() => void vi.useRealTimers());
}

function schedule(queue: Queue<unknown>, options: ScheduleOptions, data: unknown = (time: Date) => time.toISOString()) {
  const [stopping, errors] = [new AbortController(), [] as string[]];
  const running = queue.schedule("s", data, {
    signal: stopping.signal,
    onError: ({ message }) => errors.push(message),
    ...options,
  });
  const stop = () => (stopping.abort(), running);
  onTestFinished(stop);
  return { stop, errors, running };
}

onTargets("queue times", (fixture) => {
  const storedTime = (name: string) =>
    expect.poll(async () => JSON.parse((await fixture.client.get(`${name}/_schedule/s`))?.value ?? "{}").until, soon);

  it("holds back a delayed job, also beyond the longest timer, and notices an earlier one", async () => {
    setClock("2030-01-01T00:00:00Z");
    const queue = createQueue(fixture.client, fixture.name());
    const seen: unknown[] = [];
    await queue.add("in 40 days", { delaySeconds: 40 * 86_400, id: "late" });
    start(queue, ({ data }) => seen.push(data));
    await queue.add("past", { at: new Date(0) });
    await queue.add("tomorrow", { at: new Date("2030-01-02") });
    expect(await queue.add("again", { id: "late" })).toMatchObject({ isDuplicate: true });
    await expect.poll(() => queue.size(), soon).toEqual(counts({ delayed: 2 }));
    setClock("2030-01-02T00:00:00Z");
    await expect.poll(() => queue.size(), soon).toEqual(counts({ delayed: 1 }));
    expect(seen).toEqual(["past", "tomorrow"]);
    setClock(Date.now() + 39 * day);
    await drained(queue);
  });

  it("releases many due jobs once, although several workers try", async () => {
    const queue = createQueue<number>(fixture.client, fixture.name());
    const seen: number[] = [];
    for (const _ of numbers(3)) start(queue, ({ data }) => seen.push(data), { concurrency: 5 });
    await Promise.all(numbers(200).map((at) => queue.add(at, { delaySeconds: 0.5 })));
    await drained(queue);
    expect(seen.toSorted((a, b) => a - b)).toEqual(numbers(200));
  });

  it("counts each state, and makes a job dead at once after a NonRetryableError", async () => {
    const name = fixture.name();
    const queue = createQueue(fixture.client, name, { retryDelaySeconds: 3600 });
    for (const id of ["invalid", "failing", "slow", "next"]) await queue.add(id, { id });
    start(queue, ({ id, signal }) => {
      if (id === "slow") return new Promise((resolve) => signal.addEventListener("abort", resolve));
      throw id === "invalid" ? new NonRetryableError("no such address") : new Error("try again");
    });
    await expect.poll(() => queue.size(), soon).toEqual(counts({ dead: 1, delayed: 1, running: 1, waiting: 1 }));
    for await (const job of queue.dead()) expect(job).toMatchObject({ attempts: 1, error: "no such address" });
    await fixture.client.delete(`${name}/_dead/invalid`);
    expect(await queue.size()).toEqual(counts({ delayed: 1, running: 1, waiting: 1 }));
  });

  it("adds one job per period across replicas and deploys, and one for all missed periods", async () => {
    setClock("2030-01-01T10:00:00Z");
    const name = fixture.name();
    const queue = createQueue(fixture.client, name, { keepIdsSeconds: 60 });
    const deploy = () => numbers(3).map(() => schedule(createQueue(fixture.client, name), { everySeconds: 86_400 }));
    let replicas = deploy();
    await storedTime(name).toBe("2030-01-01T10:00:00.000Z");
    for (const [now, stored] of [
      ["2030-01-02T00:00:05.000Z", "2030-01-02T00:00:00.000Z"],
      ["2030-01-02T12:00:00.000Z", "2030-01-02T00:00:00.000Z"],
      ["2030-01-06T07:00:00.000Z", "2030-01-06T00:00:00.000Z"],
      ["2030-01-07T00:00:00.000Z", "2030-01-07T00:00:00.000Z"],
    ] as const) {
      await Promise.all(replicas.map(({ stop }) => stop()));
      setClock(now);
      replicas = deploy();
      await storedTime(name).toBe(stored);
    }
    const seen: unknown[] = [];
    start(queue, ({ id, data }) => seen.push([id, data]));
    await drained(queue);
    expect(seen).toEqual(
      ["02", "06", "07"].map((date) => `2030-01-${date}T00:00:00.000Z`).map((time) => [`s@${time}`, time]),
    );
  });

  it("does not take the past times of a changed schedule for missed ones, and stops while its data is pending", async () => {
    setClock(10 * day);
    const name = fixture.name();
    const queue = createQueue(fixture.client, name);
    const daily = schedule(queue, { everySeconds: 86_400 });
    await storedTime(name).toBeDefined();
    await daily.stop();
    setClock(10.6 * day);
    const [asked, times]: [number[], Date[]] = [[], []];
    const next = (after: Date) => (asked.push(+after), new Date((Math.floor(+after / (day / 4)) + 1) * (day / 4)));
    const changed = schedule(queue, { next }, (time: Date) => (times.push(time), new Promise(() => {})));
    await expect.poll(() => asked, soon).toContain(10.6 * day);
    setClock(10.75 * day);
    await expect.poll(() => times, soon).toEqual([new Date(10.75 * day)]);
    await changed.stop();
  });

  it("adds one job for all periods that pass during an alarm", async () => {
    setClock(10 * day);
    const name = fixture.name();
    const queue = createQueue(fixture.client, name);
    const alarm = (action: 1 | 2) => fixture.client.raw.maintenance.alarm({ action, memberID: 7n, alarm: 1 });
    const { errors, stop } = schedule(queue, { everySeconds: 86_400 });
    await storedTime(name).toBeDefined();
    await alarm(1);
    setClock(11 * day);
    await expect.poll(() => errors, soon).toEqual([expect.stringContaining("waiting for the cluster")]);
    setClock(15 * day + 1);
    await alarm(2);
    await storedTime(name).toBe(new Date(15 * day).toISOString());
    await stop();
    expect(await queue.size()).toEqual(counts({ waiting: 1 }));
  });

  it("follows a function until it ends, outlasts an error of its data, and reports a time that is ahead", async () => {
    setClock(10 * day);
    const name = fixture.name();
    const queue = createQueue(fixture.client, name);
    let calls = 0;
    const next = (after: Date) => (+after < 11 * day ? new Date(11 * day) : null);
    const once = schedule(queue, { next }, () => (calls++ === 0 ? Promise.reject(new Error("not yet")) : "data"));
    await storedTime(name).toBeDefined();
    setClock(12 * day);
    await once.running;
    expect([once.errors, await queue.size()]).toEqual([["not yet"], counts({ waiting: 1 })]);
    setClock(day);
    const behind = schedule(queue, { everySeconds: 1 });
    await expect.poll(() => behind.errors, soon).toEqual([expect.stringContaining("is ahead of this machine's clock")]);
  });

  it("ends a schedule when the client closes, and refuses wrong times", async () => {
    const client = createClient({ endpoints: fixture.server.endpoint });
    const name = fixture.name();
    const queue = createQueue(client, name);
    const running = queue.schedule("s", 1, { everySeconds: 86_400 });
    await storedTime(name).toBeDefined();
    await expect(queue.schedule("s", 1, { next: (after) => after })).rejects.toThrow("after its argument");
    for (const options of [{}, { everySeconds: 0 }, { everySeconds: 1, next: () => null }, { next: () => 5 as never }])
      await expect(queue.schedule("s", 1, options)).rejects.toThrow(/everySeconds|valid Date/);
    for (const options of [
      { delaySeconds: -1 },
      { delaySeconds: Number.NaN },
      { at: new Date("?") },
      { at: 5 as never },
    ])
      await expect(queue.add(1, options)).rejects.toThrow("must be");
    await expect(queue.add(1, { delaySeconds: 1, at: new Date() })).rejects.toThrow("not both");
    await client.close();
    await running;
  });
});
