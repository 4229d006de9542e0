/** Tests `make-mirror --keep-revisions`: what arrives, and what the mirror refuses. Needs `dist`. */
import { describe, expect, it } from "vitest";
import type { Session } from "../../../src/cli/session/session.js";
import { CopyCheck } from "../../../src/cli/transfer/move-cluster/copy-check.js";
import { LagMeter } from "../../../src/cli/transfer/move-cluster/lag-meter.js";
import { MovingCluster } from "../../../src/cli/transfer/move-cluster/moving-cluster.js";
import { bytes, type EtcdClient, op } from "../../../src/client/index.js";
import { startEtcd37Gate } from "../../support/network/etcd-3.7-gate.js";
import { litectl } from "../captured.js";
import { acceptsWrites, type End, ended, Moving, type Server } from "./moving.js";

const puts = (count: number, name: (at: number) => string, lease?: bigint) =>
  Array.from({ length: count }, (_, at) => op.put(name(at), "v", { lease }));
const grant = async (client: EtcdClient, ttl = 600) => (await client.leases.grant(ttl, { keepAlive: false })).id;
const oneKey = ({ client }: End) => client.put("key", "1");

/** Writes revisions of every shape that a single operation per change cannot repeat. */
async function writeAwkwardRevisions(client: EtcdClient): Promise<void> {
  const lease = await grant(client);
  for (let n = 0; n < 100; n++) await client.txn({ then: puts(100, (at) => `range/${n}/${at}`) });
  for (let n = 0; n < 3; n++) {
    await client.txn({ then: puts(100, (at) => `mixed/${n}/${at}/leased`, lease) });
    await client.txn({ then: puts(128, (at) => `mixed/${n}/${at}/kept`) });
  }
  await client.leases.revoke(lease);
  await client.txn({
    then: [
      op.delete({ prefix: "range/2/" }),
      op.put("range/20", "v"),
      op.delete({ prefix: "range/20/" }),
      op.delete({ prefix: "range/11/" }),
      op.delete("range/13/5"),
      op.delete({ prefix: "range/13/" }),
    ],
  });
  await client.delete({ prefix: "range/" });
  await client.txn({ then: [0, 1, 2].map((n) => op.txn({ then: puts(120, (at) => `nested/${n}/${at}`) })) });
  await client.txn({ then: [op.txn({ then: [op.put("twice", "v")] }), op.txn({ then: [op.delete("twice")] })] });
  await client.as(bytes).put("large", Buffer.alloc(1.5 * 2 ** 20 - 40));
  for (let n = 0; n < 40; n++) {
    await client.put(Buffer.from([0, 255, n % 2]), "", {
      lease: n % 8 === 0 ? await grant(client, 100 + n) : undefined,
    });
    await client.delete(Buffer.from([0, 255, n % 3]));
  }
}

describe("make-mirror --keep-revisions", () => {
  it.each<[Server, Server]>([
    ["etcd", "litecd"],
    ["litecd", "etcd"],
    ["etcd 3.4", "litecd"],
    ["litecd", "etcd 3.4"],
  ])("repeats revisions of every shape from %s to %s", async (from, to) => {
    let ending = 0n;
    await using moving = await Moving.start(from, to, async ({ client }) => {
      ending = await grant(client);
      await client.put("old", "1", { lease: await grant(client) });
    });
    const { client } = moving.source;
    await writeAwkwardRevisions(client);
    await client.leases.revoke(ending);
    const mirror = await moving.follow();
    await client.compact((await client.put("old", "2")).header.revision - 5n);
    const { stdout, stderr } = await moving.cutOver();
    await moving.expectMoved();
    expect(stdout).toMatch(/^Cut over at revision \d+, after blocking writes for [\d.]+ s\. Only the destination/);
    expect(stderr.includes("stop the old cluster: it still serves stale reads")).toBe(from !== "litecd");
    if (from === "litecd") expect((await ended(mirror)).exit, mirror.stderr).toBe(0);
    else await mirror.waitForOutput("Guarding it");
  });

  it("repeats the end of a large lease at a destination that omits leases as etcd 3.7 does", async () => {
    let lease = 0n;
    const fill = async ({ client }: End) => {
      lease = await grant(client);
      // Without the revocation, these deletions would not fit in one transaction.
      for (let n = 0; n < 20; n++)
        await client.txn({
          then: [...puts(4, (at) => `${n}/${at}/leased`, lease), ...puts(4, (at) => `${n}/${at}/x`)],
        });
    };
    await using moving = await Moving.start("litecd", "litecd", fill, { flags: ["--max-txn-ops=8"] });
    using gate = await startEtcd37Gate(moving.destination.address.replace("http://", ""));
    moving.destination.address = gate.endpoint;
    await moving.source.client.leases.revoke(lease);
    await moving.follow("--max-txn-ops=8");
    await expect.poll(() => moving.destination.client.count({ all: true })).toBe(80);
  });

  it.each<Server>(["etcd", "litecd"])("reads a backlog of several thousand revisions from %s", async (from) => {
    await using moving = await Moving.start(from, "litecd", oneKey);
    const { client } = moving.source;
    for (let n = 0; n < 75; n++)
      await Promise.all(Array.from({ length: 100 }, (_, at) => client.put(`k${at}`, String(n))));
    await moving.cutOver();
    await moving.expectMoved();
  });

  it("waits for the destination, and keeps the leases of the snapshot alive", async () => {
    await using moving = await Moving.start("litecd", "litecd", async ({ client }) => {
      await client.put("held", "1", { lease: await client.leases.grant(8) });
    });
    const { cluster, client } = moving.destination;
    await cluster.member(1).stop();
    const following = moving.follow("--dial-timeout=90s");
    await cluster.member(1).start();
    await following;
    const unrenewed = await grant(client, 10);
    await expect.poll(() => client.leases.timeToLive(unrenewed), { interval: 250 }).toBeUndefined();
    await moving.cutOver();
    await moving.expectMoved();
  });

  it.each<[string, (moving: Moving) => Promise<unknown>, string]>([
    [
      "has other data",
      async ({ source, destination }) => [
        await source.client.put("key", "a"),
        await destination.client.put("key", "b"),
      ],
      'the key "key" differs at revision 3',
    ],
    [
      "has another history",
      async ({ source, destination }) => {
        for (const [{ client }, first] of [
          [source, "a"],
          [destination, "b"],
        ] as const)
          for (const value of [first, "same"]) await client.put("key", value);
      },
      "revision 3 has other changes",
    ],
    ["is ahead", ({ destination }) => destination.client.put("key", "b"), "a revision that the mirror did not write"],
    [
      "is compacted beyond the source, as after a raised revision",
      async ({ destination: { client } }) => client.compact((await client.put("key", "b")).header.revision),
      "pass --keep-revisions to 'litecd init'",
    ],
    [
      "needs compacted history",
      async ({ source: { client } }) => client.compact((await client.put("key", "2")).header.revision),
      "has compacted its history past revision 2",
    ],
  ])("refuses a destination that %s", async (_, change, message) => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    await change(moving);
    const { exit, stderr } = await ended(moving.mirror());
    expect([exit, stderr]).toEqual([1, expect.stringContaining(message)]);
    expect(stderr).toContain("new snapshot");
    expect(await moving.refusal()).toContain(message);
    expect(await acceptsWrites(moving.source)).toBe(true);
  });

  it("stops at a foreign write, even while the source is down", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    const mirror = await moving.follow();
    await moving.source.cluster.member(1).stop();
    await moving.destination.client.put("foreign", "1");
    expect([(await ended(mirror)).exit, mirror.stderr]).toEqual([1, expect.stringContaining("did not write")]);
  });

  it("resumes after a kill, and refuses once a lease has expired at the destination", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    const { client } = moving.source;
    (await moving.follow()).child.kill("SIGKILL");
    await client.put("held", "1", { lease: await client.leases.grant(6) });
    (await moving.follow()).child.kill("SIGKILL");
    expect(await moving.destination.client.get("held")).toMatchObject({ modRevision: 3n });
    await expect.poll(() => moving.destination.client.get("held"), { interval: 250 }).toBeUndefined();
    await client.put("key", "2");
    expect((await ended(moving.mirror())).stderr).toMatch(/a lease that expired.*new snapshot/);
  });

  it("applies each revision once although requests are reordered, dropped or left without a response", async () => {
    await using moving = await Moving.start("litecd", "etcd", oneKey);
    const { client } = moving.source;
    for (let n = 0; n < 60; n++)
      await (n % 3 === 0 ? client.delete(`k${(n + 1) % 2}`) : client.put(`k${n % 2}`, String(n)));
    const gate = await moving.gate(moving.destination);
    let count = 0;
    gate.onCall = (method) => {
      if (method !== "Txn" || ++count % 7 !== 0 || count > 400) return undefined;
      return ["drop", "drop the response", new Promise((resolve) => setTimeout(resolve, 10))][count % 3];
    };
    await moving.cutOver();
    await moving.expectMoved();
  });

  it("never splits a revision that is too large for the destination", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    const member = moving.destination.cluster.member(1);
    await member.stop();
    await member.start(["--max-txn-ops=16"]);
    await moving.source.client.txn({ then: puts(40, String) });
    expect((await ended(moving.mirror())).stderr).toContain(
      "revision 3 does not fit in one request, and cannot be split: raise --max-txn-ops",
    );
    expect(await moving.destination.client.count({ all: true })).toBe(1);
    await moving.cutOver("--max-txn-ops=16");
    await moving.expectMoved();
  });

  it("stops at a revision that only etcd accepts", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    await moving.source.client.txn({ then: [op.delete({ all: true }), op.put("key", "again")] });
    expect(await moving.refusal()).toMatch(
      /revision 3 deletes a key and puts it again.*new snapshot.*\nNo write was blocked/,
    );
  });

  it("notices swapped addresses, and leaves the leases of such a destination alone", async () => {
    await using moving = await Moving.start("etcd", "litecd", async (end) => {
      for (let n = 0; n < 20; n++) await oneKey(end);
    });
    const [original, lease] = [moving.source.client, await grant(moving.source.client)];
    moving.swap();
    expect((await ended(moving.mirror())).stderr).toMatch(/the addresses may be swapped.*pass --yes/s);
    await moving.follow("--yes");
    const mark = await grant(moving.source.client);
    await expect.poll(() => original.leases.list()).toContain(mark);
    expect(await original.leases.list()).toContain(lease);
    moving.swap();
    expect(await moving.refusal("--dry-run")).toContain("the source is the destination of a running mirror");
  });

  it("notices swapped addresses if the original was once restored too", async () => {
    await using moving = await Moving.start("litecd", "litecd", async (end) => {
      for (let n = 0; n < 200; n++) await oneKey(end);
    });
    moving.swap();
    for (let n = 0; n < 30; n++) await oneKey(moving.source);
    await moving.restoreDestination();
    moving.swap();
    expect((await ended(moving.mirror())).stderr).toContain("the addresses may be swapped");
  });

  it("refuses the source as its destination", async () => {
    await using moving = await Moving.start("litecd", "litecd");
    moving.destination.address = moving.source.address;
    expect((await ended(moving.mirror("--cut-over", "--yes"))).stderr).toContain("it is the same cluster");
  });
});

async function force({ cluster }: End): Promise<void> {
  await cluster.member(1).stop();
  await cluster.member(1).start(["--force-new-cluster"]);
}
const recovered = (end: End) => oneKey(end).then(() => force(end));

/** Returns a cluster whose HashKV reports no hash, as that of a member that lags. */
const withoutHash = ({ client }: End) => {
  const raw = {
    kv: client.raw.kv,
    watch: client.raw.watch.bind(client.raw),
    maintenance: { hashKV: async () => ({}) },
  };
  return new MovingCluster({ client, raw, longDeadline: () => ({}) } as unknown as Session);
};

describe("make-mirror from a source that has skipped revisions", () => {
  it.each<Server>(["litecd", "etcd"])("moves to %s", async (to) => {
    await using moving = await Moving.start("litecd", to, recovered);
    await moving.follow();
    const { header } = await moving.source.client.put("key", "2");
    await moving.cutOver();
    expect(await moving.destination.client.get("key")).toMatchObject({ value: "2", modRevision: header.revision });
  });

  it("compares the clusters without hashes, at the end of the skip and after it", async () => {
    await using moving = await Moving.start("litecd", "litecd", recovered);
    const { source, destination } = moving;
    const check = () => new CopyCheck({ source: withoutHash(source), destination: withoutHash(destination) }).latest();
    const end = await check();
    for (const value of ["a", "same"]) await source.client.put("key", value);
    for (const value of ["b", "same"]) await destination.client.put("key", value);
    await expect(check()).rejects.toThrow(`revision ${end + 1n} has other changes`);
  });

  it("stops if the source skips later, even while it is idle", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    await force(moving.source);
    const message = "lacks revision 3, as after a restore or recovery of the source";
    const mirror = moving.mirror();
    await expect
      .poll(() => [mirror.exit, mirror.stderr], { timeout: 20_000 })
      .toEqual([1, expect.stringContaining(message)]);
    expect(await moving.refusal()).toContain(message);
    expect(await acceptsWrites(moving.source)).toBe(true);
  });

  it("stops at the first write after a skip, which a mirror of keys copies", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    const { source, destination } = moving;
    const mirror = await moving.follow();
    await force(source);
    await source.client.put("key", "2");
    expect([(await ended(mirror)).exit, mirror.stderr]).toEqual([1, expect.stringContaining("lacks revision 3")]);
    await source.client.put("done", "");
    await moving.succeed(["make-mirror", "--rev=3", "--until=done", destination.address]);
    expect((await destination.client.get("key"))?.value).toBe("2");
  });
});

it.each([
  ["--cut-over", "--cut-over needs --keep-revisions"],
  ["--keep-revisions --prefix=a", "--prefix cannot be used with --keep-revisions"],
  ["--keep-revisions --rev=5", "--rev cannot be used with --keep-revisions"],
  ["--keep-revisions --dry-run", "--dry-run needs --cut-over"],
  ["--keep-revisions --cut-over --lift-fence", "--lift-fence cannot be used with --cut-over"],
])("make-mirror refuses %s", async (flags, message) => {
  const { exitCode, stderr } = await litectl(["make-mirror", "a", ...flags.split(" ")]);
  expect([exitCode, stderr]).toEqual([128, expect.stringContaining(message)]);
});

const verdicts = (applied: (second: number) => number) => {
  const meter = new LagMeter();
  const all = Array.from({ length: 70 }, (_, second) =>
    meter.sample(second * 1_000, BigInt(5_000 + 100 * second), BigInt(applied(second))),
  );
  return [all.flatMap((verdict, second) => (verdict === "losing" ? [second] : [])), all.indexOf("caught-up")];
};

it("a mirror is losing once its lag has not shrunk for 30 s", () => {
  expect(verdicts((second) => 90 * second)).toEqual([[30, 60], -1]);
  expect(verdicts((second) => Math.min(200 * second, 4_950 + 100 * second))).toEqual([[], 49]);
});
