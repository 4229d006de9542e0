/**
 * Continuous backup to a real S3 server, while three members under load lose their leader, compact, and cannot reach the store. All data
 * directories are then destroyed, and the backup is restored to random points.
 */
import { tmpdir } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, it, onTestFinished, vi } from "vitest";
import { randomNumbers } from "../../bench/keyspace.js";
import { listTimelines, readTimeline } from "../../src/backup/format/catalog.js";
import { surveyTimeline } from "../../src/backup/format/chains.js";
import type { Target } from "../../src/backup/format/plan.js";
import { openStore } from "../../src/backup/store/open.js";
import { createClient, type EtcdClient, isEtcdError } from "../../src/client/index.js";
import { openRestoredState } from "../../src/server/offline/index.js";
import { startProxiedS3 } from "../support/backup/proxied-s3.js";
import { hasS3Server } from "../support/backup/s3-server.js";
import { settled } from "../support/clients/leader.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { litecd } from "../support/member.js";
import { seedOfRun } from "../support/settings.js";

const polling = { timeout: 60_000, interval: 50 };
const lossMsMax = 5000;

interface Acknowledged {
  readonly revision: number;
  readonly atMs: number;
}

/** Puts, deletes, transactions and leases from several writers, until it is stopped. */
class Load {
  readonly acknowledged: Acknowledged[] = [];
  readonly #client: EtcdClient;
  readonly #random = randomNumbers(1);
  #writers: Promise<void>[] = [];
  #isRunning = false;

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  start(): void {
    this.#isRunning = true;
    this.#writers = Array.from({ length: 4 }, () => this.#run());
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#writers);
  }

  async more(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count;
    await vi.waitFor(() => expect(this.acknowledged.length).toBeGreaterThanOrEqual(wanted), polling);
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      try {
        const { revision } = await this.#write();
        this.acknowledged.push({ revision: Number(revision), atMs: Date.now() });
      } catch (error) {
        // A write fails, or has an unknown outcome, while the leader is lost.
        if (!isEtcdError(error)) throw error;
      }
      await delay(5);
    }
  }

  async #write(): Promise<{ readonly revision: bigint }> {
    const [client, random] = [this.#client, this.#random];
    const key = (): Buffer => Buffer.from(`key-${random(200)}`);
    const put = () => ({ key: key(), value: Buffer.from(`${random(1e9)}`.repeat(random(50))) });
    const choice = random(10);
    if (choice < 6) return (await client.raw.kv.put(put())).header!;
    if (choice < 7) return (await client.raw.kv.deleteRange({ key: key() })).header!;
    if (choice < 9) {
      const success = ["a", "b"].map((name) => {
        const value = { ...put(), key: Buffer.from(`${name}-${random(20)}`) };
        return { request: { $case: "requestPut", value } } as const;
      });
      return (await client.raw.kv.txn({ success })).header!;
    }
    const { id } = await client.leases.grant(3600, { keepAlive: false });
    const { header } = await client.raw.kv.put({ ...put(), lease: id });
    if (random(2) === 0) await client.leases.revoke(id);
    return header!;
  }
}

interface Point {
  readonly target: Target;
  readonly revision: number;
  readonly hash: number;
}

/** Asks the cluster for its hashes at ten random points: five revisions and five times. */
async function samplePoints(client: EtcdClient, writes: readonly Acknowledged[], seed: number): Promise<Point[]> {
  const random = randomNumbers(seed);
  const points: Point[] = [];
  for (let at = 0; at < 10; at++) {
    const write = writes[random(writes.length)]!;
    const isTime = at % 2 === 1;
    const revision = isTime ? Number(await client.revisionAt(new Date(write.atMs))) : write.revision;
    const target: Target = isTime
      ? { kind: "time", fromMs: write.atMs, toMs: write.atMs }
      : { kind: "revision", revision };
    points.push({ target, revision, hash: (await client.maintenance.hashKv({ revision: BigInt(revision) })).hash });
  }
  return points;
}

it.skipIf(!hasS3Server())(
  "restores 20 random points exactly, and loses at most 5 s",
  { timeout: 240_000 },
  async () => {
    const { s3, proxy } = await startProxiedS3();
    const identity = await generateIdentity();
    const url = s3.url("prod");
    const flags = [
      ...quickTicks,
      `--backup-url=${url}`,
      `--backup-recipient=${await identityToRecipient(identity)}`,
      "--backup-snapshot-interval=5s",
      // The outage outlasts the normal log.
      "--snapshot-count=100",
      "--snapshot-catchup-entries=800",
    ];
    await using cluster = await Cluster.start({ program: litecd, size: 3, flags });
    await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: 1000 });
    await using patient = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
    const load = new Load(client);
    onTestFinished(() => load.stop());
    const safeRevision = async (): Promise<number> =>
      Number((await patient.raw.backup.backupStatus({})).state?.safeRevision);
    const untilSafe = async (): Promise<void> => {
      const revision = load.acknowledged.at(-1)?.revision ?? 1;
      await vi.waitFor(async () => expect(await safeRevision()).toBeGreaterThanOrEqual(revision), polling);
    };
    /** The leader returns after the others have elected a new one. A paused leader still believes that it leads. */
    const loseLeader = async (signal: "SIGKILL" | "SIGSTOP"): Promise<void> => {
      const leader = await settled(cluster);
      if (signal === "SIGKILL") await leader.stop();
      else leader.signal(signal);
      await load.more(50);
      if (signal === "SIGKILL") await leader.start();
      else leader.signal("SIGCONT");
    };

    await untilSafe();
    load.start();
    await load.more(200);
    await loseLeader("SIGKILL");
    await loseLeader("SIGSTOP");
    await load.more(200);
    // A hash depends on the compact revision, so the points before the compaction are sampled before it.
    await load.stop();
    const points = await samplePoints(patient, load.acknowledged.slice(0, -20), seedOfRun(0));
    await patient.compact(BigInt(load.acknowledged.at(-100)!.revision));
    const compacted = Number((await patient.put("compacted", "")).header.revision);
    load.start();

    proxy.startOutage();
    await load.more(1000);
    await loseLeader("SIGKILL");
    await load.more(100);
    expect(await safeRevision()).toBeLessThanOrEqual(compacted + 20);
    // The store is still retrying. That is no recovery.
    await vi.waitFor(
      async () => {
        const { lastError, failing } = (await patient.raw.backup.backupStatus({})).state!;
        expect([lastError === "", failing]).toEqual([false, true]);
      },
      { timeout: 10_000 },
    );
    proxy.endOutage();
    await untilSafe();
    const sampled = load.acknowledged.filter(({ revision }) => revision > compacted);
    const recoveredMs = Date.now();
    await loseLeader("SIGKILL");
    points.push(...(await samplePoints(patient, sampled, seedOfRun(1))));
    await vi.waitFor(
      () => expect(load.acknowledged.at(-1)!.atMs).toBeGreaterThan(recoveredMs + lossMsMax + 1000),
      polling,
    );

    const destroyedMs = Date.now();
    await cluster.dispose();
    await load.stop();

    const store = await openStore(url, { env: s3.env });
    onTestFinished(() => store.close());
    const { signal } = new AbortController();
    const [timeline = "", ...others] = await listTimelines(store, signal);
    expect(others).toEqual([]);
    const { spans, findings } = surveyTimeline(await readTimeline(store, timeline, { signal }));
    expect([spans.length, findings.filter(({ severity }) => severity === "error")]).toEqual([1, []]);
    const restore = (target: Target) =>
      openRestoredState({ store, timeline, target, identities: [identity], signal }, { tempDir: tmpdir() });
    expect(points).toHaveLength(20);
    for (const { target, revision, hash } of points) {
      using restored = await restore(target);
      expect({ target, ...restored.reader.hashKv(0) }).toMatchObject({ target, revision, hash });
    }
    using latest = await restore({ kind: "latest" });
    const due = load.acknowledged.filter(({ atMs }) => atMs <= destroyedMs - lossMsMax);
    expect(latest.point.revision).toBeGreaterThanOrEqual(Math.max(...due.map(({ revision }) => revision)));
  },
);
