/**
 * Conformance: how the survivor of three members responds while the other two are gone, and which calls wait for the
 * request timeout. Also runs on a real etcd. test/server/replica/cluster.test.ts checks the durations on a simulated clock.
 */
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { Code, status, type WireStatus } from "../../proto/status.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import type { StreamEnd, StreamReader } from "../support/clients/stream-reader.js";
import { Cluster } from "../support/cluster.js";
import { type ClusterTarget, onClusterTargets, onLitecdCluster } from "../support/cluster-targets.js";

const key = Buffer.from("k");
const leaseId = 77n;
const newcomer = "http://127.0.0.1:1";
const withLeader = { metadata: { hasleader: "true" } };

/** A call to the survivor and its expected outcome. */
interface Row {
  readonly what: string;
  readonly call: (client: RawClient) => Promise<unknown>;
  readonly expected: WireStatus | "ok";
  /** etcd's outcome, if it differs. */
  readonly onEtcd?: WireStatus;
  readonly waits: boolean;
}

/** Slightly less than the request timeout, which is 5 s and two election timeouts. */
const timeoutSecondsMin = 6.5;

const put = { request: { $case: "requestPut" as const, value: { key } } };
const serializableRange = { request: { $case: "requestRange" as const, value: { key, serializable: true } } };

const rows: readonly Row[] = [
  { what: "a linearizable range", call: (t) => t.range({ key }), expected: status.Timeout, waits: true },
  { what: "a serializable range", call: (t) => t.range({ key, serializable: true }), expected: "ok", waits: false },
  {
    what: "a range that requires a leader",
    call: (t) => t.range({ key }, withLeader),
    expected: status.NoLeader,
    waits: false,
  },
  {
    what: "a put that requires a leader",
    call: (t) => t.put({ key }, withLeader),
    expected: status.NoLeader,
    waits: false,
  },
  { what: "a put", call: (t) => t.put({ key }), expected: status.ContextDeadlineExceeded, waits: true },
  {
    what: "a delete",
    call: (t) => t.deleteRange({ key }),
    expected: status.ContextDeadlineExceeded,
    waits: true,
  },
  {
    what: "a transaction with a put",
    call: (t) => t.txn({ success: [put] }),
    expected: status.ContextDeadlineExceeded,
    waits: true,
  },
  {
    what: "a transaction with serializable ranges",
    call: (t) => t.txn({ success: [serializableRange] }),
    expected: "ok",
    waits: false,
  },
  {
    what: "a compaction",
    call: (t) => t.compact({ revision: 2n }),
    expected: status.ContextDeadlineExceeded,
    waits: true,
  },
  {
    what: "a lease grant",
    call: (t) => t.leaseGrant({ TTL: 10n }),
    expected: status.ContextDeadlineExceeded,
    waits: true,
  },
  {
    what: "a lease revocation",
    call: (t) => t.leaseRevoke({ ID: leaseId }),
    expected: status.ContextDeadlineExceeded,
    waits: true,
  },
  {
    what: "LeaseTimeToLive",
    call: (t) => t.leaseTimeToLive({ ID: leaseId }),
    expected: status.NoLeader,
    waits: true,
  },
  {
    what: "LeaseTimeToLive with keys",
    call: (t) => t.leaseTimeToLive({ ID: leaseId, keys: true }),
    expected: status.NoLeader,
    waits: true,
  },
  {
    what: "LeaseTimeToLive of an unknown lease",
    call: (t) => t.leaseTimeToLive({ ID: 78n }),
    expected: status.NoLeader,
    waits: true,
  },
  { what: "listing leases", call: (t) => t.leaseLeases(), expected: "ok", waits: false },
  {
    what: "a linearizable member list",
    call: (t) => t.memberList({ linearizable: true }),
    expected: status.Timeout,
    waits: true,
  },
  { what: "a local member list", call: (t) => t.memberList({ linearizable: false }), expected: "ok", waits: false },
  {
    what: "adding a member",
    call: (t) => t.memberAdd({ peerURLs: [newcomer] }),
    expected: status.Unhealthy,
    waits: false,
  },
  {
    what: "adding a learner",
    call: (t) => t.memberAdd({ peerURLs: [newcomer], isLearner: true }),
    expected: status.Unhealthy,
    waits: false,
  },
  { what: "removing the survivor", call: removeSelf, expected: status.Unhealthy, waits: false },
  { what: "promoting", call: (t) => t.memberPromote({ ID: 99n }), expected: status.NoLeader, waits: true },
  {
    what: "listing alarms",
    call: (t) => t.alarm({ action: 0, alarm: 0 }),
    expected: status.Timeout,
    // etcd lists alarms with a write, and litecd with a linearizable read.
    onEtcd: status.ContextDeadlineExceeded,
    waits: true,
  },
  { what: "a status request", call: (t) => t.status(), expected: "ok", waits: false },
  { what: "a hash", call: (t) => t.hashKv(), expected: "ok", waits: false },
  { what: "a defragmentation", call: (t) => t.defragment(), expected: "ok", waits: false },
  { what: "a snapshot", call: (t) => waitForEnd(t.snapshot()), expected: "ok", waits: false },
  { what: "moving the leader", call: moveLeaderToSelf, expected: status.NotLeader, waits: false },
  {
    what: "a new keep-alive",
    call: (t) => firstMessage(keepAlive(t, leaseId)),
    expected: status.NoLeader,
    waits: true,
  },
  {
    what: "a new keep-alive of an unknown lease",
    call: (t) => firstMessage(keepAlive(t, 78n)),
    expected: status.NoLeader,
    waits: true,
  },
  { what: "a new watch", call: (t) => firstMessage(watch(t)), expected: "ok", waits: false },
  {
    what: "a new watch that requires a leader",
    call: (t) => firstMessage(watch(t, withLeader)),
    expected: status.NoLeader,
    waits: false,
  },
];

function keepAlive(client: RawClient, ID: bigint, extras = {}): StreamReader<unknown> {
  const stream = client.leaseKeepAlive(extras);
  stream.send({ ID });
  return stream;
}

function watch(client: RawClient, extras = {}): StreamReader<unknown> {
  const stream = client.watch(extras);
  stream.send({ requestUnion: { $case: "createRequest", value: { key } } });
  return stream;
}

const streamMsMax = 20_000;

/** A stream that ended with a status other than OK. */
class StreamFailed extends Error {
  override readonly name = "StreamFailed";
  readonly code: number;
  readonly details: string;

  constructor({ code, details }: StreamEnd) {
    super(details);
    this.code = code;
    this.details = details;
  }
}

/** Resolves with the first message, or rejects with the stream's error status. */
async function firstMessage(stream: StreamReader<unknown>): Promise<unknown> {
  const message = await stream.next(streamMsMax).catch(() => waitForEnd(stream));
  stream.cancel();
  return message;
}

/** Waits for the stream to end. Rejects unless its status is OK. */
async function waitForEnd(stream: StreamReader<unknown>): Promise<void> {
  const end = await stream.ended(streamMsMax);
  if (end.code !== Code.OK) throw new StreamFailed(end);
}

async function removeSelf(client: RawClient): Promise<unknown> {
  const { header } = await client.status();
  return client.memberRemove({ ID: header?.memberId ?? 0n });
}

async function moveLeaderToSelf(client: RawClient): Promise<unknown> {
  const { header } = await client.status();
  return client.moveLeader({ targetID: header?.memberId ?? 0n });
}

interface Outcome {
  readonly ended: { readonly code: number; readonly message: string } | "ok";
  readonly seconds: number;
}

async function measure(work: () => Promise<unknown>): Promise<Outcome> {
  const startedMs = performance.now();
  const ended = await work().then(
    () => "ok" as const,
    (error: { readonly code: number; readonly details: string }) => ({ code: error.code, message: error.details }),
  );
  return { ended, seconds: (performance.now() - startedMs) / 1000 };
}

/** Streams that were opened before the other members were killed. */
interface Streams {
  readonly watching: StreamReader<unknown>;
  readonly watchingWithLeader: StreamReader<unknown>;
  readonly keepingAlive: StreamReader<unknown>;
  readonly keepingAliveWithLeader: StreamReader<unknown>;
}

class Survivor {
  /** Call outcomes, in order of completion. */
  readonly outcomes = new Map<string, Outcome>();
  /** Outcomes of the streams that require a leader, timed from just before the other members are killed. */
  readonly streamOutcomes: Outcome[] = [];
  streams: Streams | undefined;
  readonly #clients: RawClient[];
  readonly #cluster: Cluster;

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#clients = cluster.members.map(({ endpoint }) => rawClient(endpoint));
  }

  static async start({ program, flags }: ClusterTarget): Promise<Survivor> {
    const survivor = new Survivor(await Cluster.start({ program, size: 3, flags }));
    try {
      await survivor.#measureAll();
    } catch (error) {
      await survivor.dispose();
      throw error;
    }
    return survivor;
  }

  async dispose(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.#cluster.dispose();
  }

  /** The survivor is a follower, since that is the common way to lose a leader. */
  async #measureAll(): Promise<void> {
    const states = await Promise.all(this.#clients.map((client) => client.status()));
    const at = states.findIndex(({ header, leader }) => header?.memberId !== leader);
    const client = this.#clients[at];
    if (client === undefined) throw new Error("no follower");
    this.streams = await openStreams(client);
    const streamOutcomes = this.#measureStreams(this.streams);
    await Promise.all(this.#cluster.members.filter((_, other) => other !== at).map((member) => member.end("SIGKILL")));
    await waitUntilLeaderless(client);
    await Promise.all(rows.map(async ({ what, call }) => this.outcomes.set(what, await measure(() => call(client)))));
    await streamOutcomes;
  }

  async #measureStreams({ watchingWithLeader, keepingAliveWithLeader }: Streams): Promise<void> {
    const streams = [watchingWithLeader, keepingAliveWithLeader];
    this.streamOutcomes.push(...(await Promise.all(streams.map((stream) => measure(() => waitForEnd(stream))))));
  }
}

async function openStreams(client: RawClient): Promise<Streams> {
  await client.put({ key });
  await client.leaseGrant({ ID: leaseId, TTL: 600n });
  const streams: Streams = {
    watching: watch(client),
    watchingWithLeader: watch(client, withLeader),
    keepingAlive: keepAlive(client, leaseId),
    keepingAliveWithLeader: keepAlive(client, leaseId, withLeader),
  };
  await Promise.all(Object.values(streams).map((stream: StreamReader<unknown>) => stream.next()));
  return streams;
}

async function waitUntilLeaderless(client: RawClient): Promise<void> {
  const check = async (): Promise<void> => {
    const { leader, errors } = await client.status();
    expect({ leader, errors }).toEqual({ leader: 0n, errors: [status.NoLeader.message] });
  };
  await vi.waitFor(check, { timeout: 10_000, interval: 20 });
}

/** Both targets start concurrently, because most of the time is spent waiting. */
const survivors = new Map<string, Promise<Survivor>>();

onClusterTargets("A member without its leader", (target) => {
  survivors.set(
    target.name,
    Promise.resolve().then(() => Survivor.start(target)),
  );
  let survivor: Survivor;

  beforeAll(async () => {
    const found = await survivors.get(target.name);
    if (found === undefined) throw new Error("the target was not started");
    survivor = found;
  });

  afterAll(async () => {
    await survivor?.dispose();
  });

  for (const { what, onEtcd, waits, ...row } of rows) {
    const expected = (target.name === "etcd" ? onEtcd : undefined) ?? row.expected;
    it(`${what} ${expected === "ok" ? "succeeds" : `fails with ${expected.message}`}`, () => {
      const outcome = survivor.outcomes.get(what);
      expect(outcome?.ended).toEqual(expected);
      if (waits) expect(outcome?.seconds).toBeGreaterThanOrEqual(timeoutSecondsMin);
    });
  }

  it("completes all calls that do not wait before any call times out", () => {
    const immediate = rows.filter(({ waits }) => !waits).map(({ what }) => what);
    expect(new Set([...survivor.outcomes.keys()].slice(0, immediate.length))).toEqual(new Set(immediate));
  });

  it("ends streams that require a leader, but not immediately", () => {
    expect(survivor.streamOutcomes).toHaveLength(2);
    for (const { ended, seconds } of survivor.streamOutcomes) {
      expect(ended).toEqual(status.NoLeader);
      expect(seconds).toBeGreaterThan(2.5);
    }
  });

  it("leaves other streams open and silent", () => {
    expect(survivor.streams?.watching.isOpen).toBe(true);
    expect(survivor.streams?.keepingAlive.isOpen).toBe(true);
  });
});

// An etcd follower has no such phase: it keeps reporting the dead leader until its election timeout.
onLitecdCluster("A follower during the election after its leader was killed", ({ program, flags }) => {
  it("serves watches, renewals and writes that require a leader once a new leader is elected", async () => {
    const cluster = await Cluster.start({ program, size: 3, flags: [...flags, "--election-timeout=8000"] });
    const members = cluster.members.map((member) => ({ member, client: rawClient(member.endpoint) }));
    try {
      const states = await Promise.all(members.map(({ client }) => client.status()));
      const at = states.findIndex(({ header, leader }) => header?.memberId === leader);
      const [leader, follower, other] = [0, 1, 2].map((offset) => members[(at + offset) % 3]);
      if (leader === undefined || follower === undefined || other === undefined) throw new Error("no leader");
      const { client } = follower;
      // The election cannot end while the third member is stopped.
      other.member.signal("SIGSTOP");
      await leader.member.end("SIGKILL");
      await waitUntilLeaderless(client);
      const outcomes = Promise.allSettled([
        firstMessage(watch(client, withLeader)),
        firstMessage(keepAlive(client, leaseId, withLeader)),
        client.put({ key }, withLeader),
      ]);
      await waitUntilLeaderless(client);
      other.member.signal("SIGCONT");
      const served = { status: "fulfilled" };
      expect(await outcomes).toMatchObject([served, served, served]);
    } finally {
      for (const { client } of members) client.close();
      await cluster.dispose();
    }
  });
});
