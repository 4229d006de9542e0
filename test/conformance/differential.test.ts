/** Differential test: sends the same random requests to etcd and litecd. Every response must match. */

import { describe, expect, it } from "vitest";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { isNightly, seeds } from "../support/settings.js";
import { etcdTarget, litecdTarget, type Target } from "../support/targets.js";
import { FROM_KEY } from "./message-builders.js";
import { Prng, randomDelete, randomPut, randomRange, randomTxn, randomWatch } from "./random-requests.js";
import { Watch } from "./watch/watch.js";

const STEPS = 400;
const WATCHERS = 6;

type Call = (client: RawClient) => Promise<object>;

interface Step {
  readonly name: string;
  readonly request: object;
  readonly call: Call;
}

function step<Req extends object>(
  name: string,
  request: Req,
  call: (client: RawClient, request: Req) => Promise<object>,
): Step {
  return { name, request, call: (client) => call(client, request) };
}

/** Returns a random request, which is sent unchanged to both servers. */
function randomStep(random: Prng, revision: number): Step {
  const roll = random.below(40);
  if (roll < 12) return step("put", randomPut(random), (client, request) => client.put(request));
  if (roll < 20) return step("range", randomRange(random, revision), (client, request) => client.range(request));
  if (roll < 23) return step("delete", randomDelete(random), (client, request) => client.deleteRange(request));
  if (roll < 32) return step("txn", randomTxn(random, revision), (client, request) => client.txn(request));
  const ID = random.pick([11n, 12n, 13n]);
  if (roll < 35) return step("grant", { TTL: 1000n, ID }, (client, request) => client.leaseGrant(request));
  if (roll < 36) return step("revoke", { ID }, (client, request) => client.leaseRevoke(request));
  if (roll < 37) return step("ttl", { ID, keys: true }, sortedTtl);
  if (roll < 39) {
    const at = BigInt(random.pick([0, revision, recentRevision(random, revision), revision + 1]));
    return step("hash", { revision: at }, (client, request) => client.hashKv(request));
  }
  const at = BigInt(recentRevision(random, revision));
  return step("compact", { revision: at, physical: true }, (client, request) => client.compact(request));
}

/** Returns a recent revision, at least 1. Lower revisions, which 3.5 accepts and litecd rejects, are tested separately. */
function recentRevision(random: Prng, revision: number): number {
  return Math.max(1, revision - random.below(15));
}

async function sortedTtl(client: RawClient, request: { ID: bigint; keys: boolean }): Promise<object> {
  const { keys, grantedTTL } = await client.leaseTimeToLive(request);
  return { grantedTTL, keys: keys.map((key) => Buffer.from(key).toString()).toSorted((a, b) => (a < b ? -1 : 1)) };
}

/** Returns the response or error as text, without the fields that differ between any two servers. */
async function outcome(call: Promise<object>): Promise<string> {
  const settled = await call.then(
    (response) => ({ response }),
    ({ code, details }: { code: number; details: string }) => ({ code, details }),
  );
  return toComparableJson(settled);
}

/** Formats a value as JSON with bytes as text. Omits server IDs and the fields that 3.5 or 3.7 lacks. */
function toComparableJson(value: object): string {
  const dropped = new Set(["clusterId", "memberId", "raftTerm", "hashRevision"]);
  return JSON.stringify(
    value,
    (name, field: unknown) => {
      if (dropped.has(name)) return undefined;
      if (typeof field === "bigint") return field.toString();
      return isBuffer(field) ? Buffer.from(field.data).toString() : field;
    },
    1,
  );
}

/** Whether `field` is the result of `Buffer.toJSON`, which runs before the replacer. */
function isBuffer(field: unknown): field is { data: number[] } {
  return typeof field === "object" && field !== null && "type" in field && field.type === "Buffer";
}

async function everyEvent(client: RawClient, startRevision: bigint, upTo: bigint): Promise<string[]> {
  const watch = new Watch(client.watch());
  await watch.create({ key: Buffer.alloc(0), rangeEnd: FROM_KEY, startRevision, prevKv: true });
  const events: string[] = [];
  for (let last = startRevision - 1n; last < upTo; ) {
    for (const event of (await watch.next()).events) {
      events.push(toComparableJson(event));
      last = event.kv?.modRevision ?? last;
    }
  }
  watch.cancelStream();
  return events;
}

/** Creates watchers that stay open for the whole run. Their IDs follow the order of creation. */
async function openWatchers(client: RawClient, seed: number): Promise<Watch> {
  const random = new Prng(seed);
  const watch = new Watch(client.watch());
  for (let count = 0; count < WATCHERS; count += 1) await watch.create(randomWatch(random));
  return watch;
}

/** Collects the events of each watcher until a progress notification reports `revision`. */
async function collectEventsUpTo(watch: Watch, revision: bigint): Promise<string[][]> {
  const received: string[][] = Array.from({ length: WATCHERS }, () => []);
  // A progress request is dropped while a watcher is catching up, so repeat it until a response arrives.
  const progressTimer = setInterval(() => watch.requestProgress(), 50);
  try {
    for (;;) {
      const { watchId, header, events } = await watch.next();
      if (watchId === -1n && header?.revision === revision) return received;
      for (const event of events) received[Number(watchId)]?.push(toComparableJson(event));
    }
  } finally {
    clearInterval(progressTimer);
  }
}

async function runSeed(seed: number, ours: RawClient, theirs: RawClient): Promise<void> {
  const random = new Prng(seed);
  const watches = [await openWatchers(ours, seed), await openWatchers(theirs, seed)] as const;
  let revision = 1;
  let compacted = 1;
  /** Revisions at which an empty store was compacted. The hash is known to differ there; see hash.test.ts. */
  const compactedEmpty = new Set<bigint | undefined>();
  const log: string[] = [];
  for (let count = 0; count < STEPS; count += 1) {
    const { name, request, call } = randomStep(random, revision);
    const { revision: at } = request as { revision?: bigint };
    if (name === "hash" && compactedEmpty.has(at)) continue;
    log.push(`${count} ${name} ${toComparableJson(request)}`);
    const [mine, real] = await Promise.all([outcome(call(ours)), outcome(call(theirs))]);
    expect(mine, `seed ${seed}, after:\n${log.slice(-3).join("\n")}`).toBe(real);
    const now = (await theirs.range({ key: Buffer.from("x"), countOnly: true })).header;
    revision = Number(now?.revision ?? 0n);
    if (name !== "compact" || mine.includes('"code"')) continue;
    compacted = Number(at);
    const remaining = await theirs.range({ key: FROM_KEY, rangeEnd: FROM_KEY, revision: compacted, countOnly: true });
    if (remaining.count === 0n) compactedEmpty.add(at);
  }
  // Every revision changes at least one key, so the last revision has an event.
  const [from, to] = [BigInt(Math.max(compacted, 2)), BigInt(revision)];
  expect(await everyEvent(ours, from, to)).toEqual(await everyEvent(theirs, from, to));
  const [mine, real] = await Promise.all([collectEventsUpTo(watches[0], to), collectEventsUpTo(watches[1], to)]);
  expect(mine).toEqual(real);
  expect(real.flat().length).toBeGreaterThan(0);
}

describe("random requests to etcd and litecd", () => {
  for (const seed of seeds(isNightly ? 60 : 6)) {
    it(`get the same responses, seed ${seed}`, async () => {
      await withClients([litecdTarget, etcdTarget], ([mine, real]) => runSeed(seed, mine, real));
    });
  }
});

async function withClients(
  targets: readonly [Target, Target],
  work: (clients: readonly [RawClient, RawClient]) => Promise<void>,
): Promise<void> {
  const [first, second] = [await targets[0].start(), await targets[1].start()];
  const clients = [rawClient(first.endpoint), rawClient(second.endpoint)] as const;
  try {
    await work(clients);
  } finally {
    for (const client of clients) client.close();
    await first.close();
    await second.close();
  }
}
