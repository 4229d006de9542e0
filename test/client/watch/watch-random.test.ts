/**
 * Randomized test of many watchers and followers under disconnects, outages, stalls, slow consumers and compaction. Each must receive
 * exactly the events of its range, in order and once. The seed reproduces a run's decisions but not its timing.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import {
  CompactedError,
  createClient,
  type EtcdClient,
  isEtcdError,
  type KeyRange,
  op,
  SlowConsumerError,
  type WatchEvent,
  type WatchOptions,
} from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { isNightly, seedOfRun } from "../../support/settings.js";
import { onTargets, withServer } from "../on-targets.js";
import { eventKey, eventRevision } from "./watch-events.js";

const seconds = isNightly ? 30 : 3;

/** Returns a seeded PRNG (mulberry32) for numbers in [0, 1). */
function randomFrom(start: number): () => number {
  let state = start;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

interface Change {
  readonly revision: bigint;
  readonly type: "put" | "delete";
  readonly key: string;
}

/** Every change that was written, in order. */
class History {
  readonly changes: Change[] = [];
  private readonly alive = new Set<string>();

  get revision(): bigint {
    return this.changes.at(-1)?.revision ?? 1n;
  }

  put(revision: bigint, key: string): void {
    this.changes.push({ revision, type: "put", key });
    this.alive.add(key);
  }

  /** Records one change for each existing key under the prefix, in key order. */
  delete(revision: bigint, prefix: string): void {
    for (const key of [...this.alive].filter((each) => each.startsWith(prefix)).toSorted()) {
      this.changes.push({ revision, type: "delete", key });
      this.alive.delete(key);
    }
  }

  /** Returns the changes in a revision range for keys from `start` on. */
  between(start: string, { from, to }: { from: bigint; to: bigint }, only?: "put" | "delete"): Change[] {
    return this.changes.filter(
      ({ revision, key, type }) =>
        revision >= from && revision <= to && key >= start && (only === undefined || type === only),
    );
  }

  /** Returns the keys from `start` on as of revision `at`, each with its mod revision. */
  keysAt(start: string, at: bigint): Map<string, bigint> {
    const keys = new Map<string, bigint>();
    for (const { revision, type, key } of this.between(start, { from: 1n, to: at })) {
      if (type === "put") keys.set(key, revision);
      else keys.delete(key);
    }
    return keys;
  }
}

const toChange = (event: WatchEvent<string>): Change => ({
  revision: eventRevision(event),
  type: event.type,
  key: eventKey(event),
});

/** The end marker, which is in every range. The writer changes this key repeatedly until all watchers have seen it. */
const lastKey = "zz";

interface Fixture {
  readonly client: EtcdClient;
  readonly direct: EtcdClient;
  readonly proxies: readonly TcpProxy[];
  readonly history: History;
  readonly random: () => number;
}

/** The changes that a watcher saw without a gap, from `from` to `to` inclusive. */
interface Segment {
  readonly from: bigint;
  to: bigint;
  readonly changes: Change[];
}

/** Returns the range of all keys from `from` on. */
const rangeFrom = (from: string): KeyRange => ({ from });

/** Occasionally pauses the consumer. */
async function maybePause(random: () => number): Promise<void> {
  if (random() < 0.02) await delay(random() * 200);
}

/** Watches until it sees the end marker. After a compaction, starts a new segment at the compaction revision. */
async function watcher({ client, random }: Fixture, start: string, options: WatchOptions): Promise<Segment[]> {
  const segments: Segment[] = [];
  let from = options.from === undefined ? undefined : BigInt(options.from);
  for (;;) {
    await using watch = client.watch(rangeFrom(start), { ...options, ...(from === undefined ? {} : { from }) });
    let segment: Segment | undefined;
    try {
      for await (const batch of watch) {
        segment ??= begin(segments, await watch.started);
        const changes = batch.events.map(toChange);
        for (const change of changes) segment.changes.push(change);
        if (!batch.progress) segment.to = batch.revision;
        if (!batch.progress) expect(watch.resumeRevision).toBeGreaterThan(batch.revision);
        if (changes.some(({ key }) => key === lastKey)) return segments;
        await maybePause(random);
      }
      throw new Error("the watch ended early");
    } catch (error) {
      const resumable = getResumeRevision(error);
      expect(watch.resumeRevision).toBe(resumable);
      if (segment !== undefined) segment.to = resumable - 1n;
      from = isEtcdError(error, "SlowConsumer") ? resumable : getCompactRevision(error);
      expect(from).toBeGreaterThanOrEqual(resumable);
    }
  }
}

function begin(segments: Segment[], from: bigint): Segment {
  const segment = { from, to: from - 1n, changes: [] };
  segments.push(segment);
  return segment;
}

/** Returns the resume revision of a `CompactedError` or `SlowConsumerError`, and rethrows any other error. */
function getResumeRevision(error: unknown): bigint {
  if (error instanceof CompactedError || error instanceof SlowConsumerError) return error.resumeRevision;
  throw error;
}

function getCompactRevision(error: unknown): bigint {
  if (error instanceof CompactedError) return error.compactRevision;
  throw error;
}

interface Step {
  readonly at: bigint;
  readonly keys: [string, bigint][];
}

/** Follows until it sees the end marker. Returns samples of its state, including the final one. */
async function follower({ client, random }: Fixture, start: string): Promise<Step[]> {
  const keys = new Map<string, bigint>();
  const steps: Step[] = [];
  for await (const step of client.follow(rangeFrom(start), { pageSize: 3, highWaterMark: 20 })) {
    if (step.kind === "snapshot") {
      keys.clear();
      for (const [key, kv] of step.kvs) keys.set(key, kv.modRevision);
    } else {
      for (const { type, key, revision } of step.events.map(toChange)) {
        if (type === "put") keys.set(key, revision);
        else keys.delete(key);
      }
    }
    const last = step.kind === "delta" && step.events.some((event) => eventKey(event) === lastKey);
    if (last || step.kind === "snapshot" || random() < 0.05) steps.push({ at: step.revision, keys: sorted(keys) });
    if (last) break;
    await maybePause(random);
  }
  return steps;
}

function sorted(keys: ReadonlyMap<string, bigint>): [string, bigint][] {
  return [...keys].toSorted(([a], [b]) => (a < b ? -1 : 1));
}

/** Writes more history than the server sends in one catch-up message, so that disconnects can fall between messages. */
async function writeInitialHistory({ direct, history }: Fixture): Promise<void> {
  const keys = Array.from({ length: 2_500 }, (_, index) => `k${index % 10}/old`);
  const written: { revision: bigint; key: string }[] = [];
  while (keys.length > 0) {
    const puts = keys.splice(0, 250).map(async (key) => {
      written.push({ revision: (await direct.put(key, "v".repeat(100))).header.revision, key });
    });
    await Promise.all(puts);
  }
  for (const { revision, key } of written.toSorted((a, b) => Number(a.revision - b.revision)))
    history.put(revision, key);
}

/** Writes random changes, then the end marker until all watchers have seen it. */
async function writer({ direct, history, random }: Fixture, phase: { over: boolean; done: boolean }): Promise<void> {
  while (!phase.done) {
    const key = `k${Math.floor(random() * 10)}/${Math.floor(random() * 20)}`;
    const choice = phase.over ? "last" : random();
    if (choice === "last") {
      history.put((await direct.put(lastKey, "")).header.revision, lastKey);
      history.delete((await direct.delete(lastKey)).header.revision, lastKey);
      await delay(50);
    } else if (choice < 0.7) history.put((await direct.put(key, "v".repeat(random() * 300))).header.revision, key);
    else if (choice < 0.85) {
      const keys = Array.from({ length: 20 }, (_, index) => `${key.slice(0, 3)}t${String(index).padStart(2, "0")}`);
      const { header } = await direct.txn({ then: keys.map((each) => op.put(each, "v".repeat(500))) });
      for (const each of keys) history.put(header.revision, each);
    } else {
      const { header, deleted } = await direct.delete({ prefix: key.slice(0, 4) });
      if (deleted > 0) history.delete(header.revision, key.slice(0, 4));
    }
  }
}

/** Injects and heals one random fault after another. */
async function injectFaults(
  { client, direct, proxies, history, random }: Fixture,
  phase: { over: boolean },
): Promise<void> {
  // The first disconnects occur while the watchers catch up.
  for (const proxy of proxies) void proxy.cutAfterReplies(500_000 + random() * 2_000_000);
  while (!phase.over) {
    await delay(20 + random() * 130);
    const proxy = pick(random, proxies);
    const durationMs = random() * 300;
    switch (pick(random, ["cut", "cutSoon", "refuse", "hold", "compact", "move"] as const)) {
      case "cut":
        proxy.cut();
        break;
      case "cutSoon":
        void proxy.cutAfterReplies(random() * 50_000);
        break;
      case "refuse":
        proxy.admit("refuse");
        proxy.cut();
        await delay(durationMs);
        proxy.admit("all");
        break;
      case "hold":
        proxy.flow({ replies: "hold" });
        await delay(durationMs);
        proxy.flow({ replies: "pass" });
        break;
      case "compact":
        await compactTo(direct, history.revision - BigInt(Math.floor(random() * 100)));
        break;
      case "move":
        client.setEndpoints(random() < 0.3 ? proxies.map(({ endpoint }) => endpoint) : proxy.endpoint);
        break;
    }
  }
}

async function compactTo(direct: EtcdClient, revision: bigint): Promise<void> {
  if (revision <= 1n) return;
  await direct.compact(revision).catch((error: unknown) => {
    if (!isEtcdError(error, "Compacted")) throw error;
  });
}

function pick<T>(random: () => number, items: readonly T[]): T {
  const item = items[Math.floor(random() * items.length)];
  if (item === undefined) throw new Error("nothing to pick from");
  return item;
}

/** Returns a random range start and random options for each watcher. */
function randomWatchSpecs(random: () => number): { start: string; options: WatchOptions }[] {
  return Array.from({ length: 24 }, (_, index) => ({
    start: `k${Math.floor(random() * 10)}`,
    options: {
      ...(random() < 0.5 ? { from: 2n } : {}),
      ...(random() < 0.3 ? { only: pick(random, ["put", "delete"] as const) } : {}),
      ...(random() < 0.3 ? { highWaterMark: 1 + Math.floor(random() * 50) } : {}),
      ...(random() < 0.2 ? { overflow: "error" as const } : {}),
      ...(random() < 0.3 ? { progress: true } : {}),
      ...(index % 8 === 0 ? { previous: true } : {}),
    },
  }));
}

onTargets("watchers under random faults", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));
  const seed = seedOfRun(target.name === "etcd" ? 0 : 1, 20_261_122);

  it(`get every event once and in order (seed ${seed})`, { timeout: 180_000 + seconds * 3_000 }, async () => {
    await using one = await startTcpProxy(server.endpoint);
    await using other = await startTcpProxy(server.endpoint);
    const proxies = [one, other];
    await using client = createClient({ endpoints: proxies.map(({ endpoint }) => endpoint) });
    const random = randomFrom(seed);
    const history = new History();
    const fixture: Fixture = { client, direct, proxies, history, random };
    const phase = { over: false, done: false };
    await writeInitialHistory(fixture);
    const writing = writer(fixture, phase);
    const faulting = injectFaults(fixture, phase);
    const specs = randomWatchSpecs(random);
    const watching = specs.map(({ start, options }) => watcher(fixture, start, options));
    const following = Array.from({ length: 4 }, (_, index) => follower(fixture, `k${index * 2}`));
    await delay(seconds * 1_000);
    phase.over = true;
    await faulting;
    const [seen, followed] = await Promise.all([Promise.all(watching), Promise.all(following)]);
    phase.done = true;
    await writing;
    for (const [index, { start, options }] of specs.entries()) {
      for (const { from, to, changes } of seen[index] ?? []) {
        expect(changes, `watcher ${index} from ${from} to ${to}`).toEqual(
          history.between(start, { from, to }, options.only),
        );
      }
    }
    for (const [index, steps] of followed.entries()) {
      for (const { at, keys } of steps) {
        expect(keys, `follower ${index} as of ${at}`).toEqual(sorted(history.keysAt(`k${index * 2}`, at)));
      }
    }
  });
});
