/** `--auto-maintenance` on real members with default settings: writers at full speed, a store full of live data, and a small disk. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { describe, it, type TestContext } from "vitest";
import { AlarmRequest_AlarmAction as Action } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { Cluster } from "../../support/cluster.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { litecd, litectl, type Member } from "../../support/member.js";

const mebibyte = 1024 * 1024;
const quotaBytes = 2 * mebibyte;
const flags = ["--auto-maintenance", `--quota-backend-bytes=${quotaBytes}`];
const value = randomBytes(10_000);
const soon = { timeout: 30_000 };

/** Returns a client that does not retry, so that every refused write fails the test. */
function connect(onTestFinished: TestContext["onTestFinished"], { endpoint }: Member): RawClient {
  const client = rawClient(endpoint);
  onTestFinished(() => client.close());
  return client;
}

/** Overwrites 16 keys from four concurrent writers per client, until `bytes` have been written. */
async function overwrite(clients: readonly RawClient[], bytes: number, data = value): Promise<void> {
  let puts = 0;
  const write = async (client: RawClient): Promise<void> => {
    while (puts * data.length < bytes) await client.put({ key: Buffer.from(`hot/${puts++ % 16}`), value: data });
  };
  await Promise.all(clients.flatMap((client) => [client, client, client, client].map(write)));
}

async function doctor({ endpoint }: Member): Promise<string> {
  const run = promisify(execFile)(litectl.command, [...litectl.args, "--endpoints", endpoint, "doctor"]);
  return (await run.catch((error: { stdout: string }) => error)).stdout;
}

describe.concurrent("auto-maintenance", { timeout: 180_000 }, () => {
  it.for([1, 3])(
    "refuses no write while 20 times the quota is written to %i member(s)",
    async (size, { expect, onTestFinished }) => {
      await using cluster = await Cluster.start({ program: litecd, size, flags });
      const clients = cluster.members.map((member) => connect(onTestFinished, member));
      await overwrite(clients, 20 * quotaBytes);
      for (const client of clients) {
        const { dbSize, dbSizeQuota, errors } = await client.status();
        expect({ dbSizeQuota, errors }).toEqual({ dbSizeQuota: BigInt(quotaBytes), errors: [] });
        expect(dbSize).toBeLessThan(4 * quotaBytes);
      }
      for (const { log } of cluster.members) expect(log).not.toContain("NOSPACE");
    },
  );

  it.for([
    { size: 1, down: 0, valueBytes: 20 },
    { size: 1, down: 0, valueBytes: 100_000 },
    { size: 3, down: 0, valueBytes: 900 },
    { size: 3, down: 1, valueBytes: 500 },
  ])(
    "refuses no overwrite or delete of $valueBytes bytes with nearly 80% live data on $size member(s), $down down",
    async ({ size, down, valueBytes }, { expect, onTestFinished }) => {
      await using cluster = await Cluster.start({ program: litecd, size, flags });
      for (const member of cluster.members.slice(size - down)) await member.end("SIGTERM");
      const clients = cluster.members.slice(0, size - down).map((member) => connect(onTestFinished, member));
      const [first] = clients as [RawClient];
      const data = randomBytes(valueBytes);
      const batch = Math.min(128, Math.ceil(25_000 / valueBytes));
      const put = (client: RawClient, ids: readonly number[]) => {
        const puts = ids.map((id) => ({ key: Buffer.from(`item/${id}`), value: data }));
        return client.txn({ success: puts.map((one) => ({ request: { $case: "requestPut", value: one } })) });
      };
      let keys = 0;
      // Only a defragmentation shows the size of the live data, because the key index lags.
      for (let live = 0; live < 0.75 * quotaBytes; live = Number((await first.status()).dbSizeInUse)) {
        const wanted = keys + (0.77 * quotaBytes - live) / (1.15 * valueBytes + 100);
        for (; keys < wanted; keys += batch)
          await put(
            first,
            Array.from({ length: batch }, (_, at) => keys + at),
          );
        await first.defragment();
      }
      // Every other key is never written again, so its page stays half full.
      const hot = Array.from({ length: keys }, (_, id) => id).filter((id) => id % 2 === 0);
      const queue = [...hot, ...hot, ...hot];
      const write = async (client: RawClient): Promise<void> => {
        while (queue.length > 0) {
          const ids = queue.splice(0, batch);
          await client.deleteRange({ key: Buffer.from(`item/${ids[0]}`) });
          await put(client, ids);
        }
      };
      await Promise.all(clients.map(write));
      // Only medium values fragment that much. Large ones have their own pages, and with small ones the key index takes much of the space.
      if (valueBytes >= 500 && valueBytes < 4096)
        await expect
          .poll(() => cluster.members.map(({ log }) => log).join(), soon)
          .toContain("defragmenting automatically because the store is full");
      for (const { log } of cluster.members) expect(log).not.toContain("NOSPACE");
    },
  );

  it("names the largest prefixes when live data fills the store, and resumes after a delete", async ({
    expect,
    onTestFinished,
  }) => {
    await using cluster = await Cluster.start({ program: litecd, size: 1, flags });
    const member = cluster.member(1);
    const client = connect(onTestFinished, member);
    const fill = async (): Promise<void> => {
      for (let n = 0; n < 1000; n++) await client.put({ key: Buffer.from(`${n % 4 ? "logs" : "a\nb"}/${n}`), value });
    };
    await expect(fill()).rejects.toMatchObject({ details: status.NoSpace.message });
    const alarms = async () => (await client.alarm({ action: Action.GET })).alarms;
    await expect.poll(alarms, soon).toHaveLength(1);
    await expect.poll(() => member.log, soon).toMatch(/largest-prefixes":"\\"logs\/\\" \(\d+ bytes\), \\"a\\\\nb\//);
    expect((await doctor(member)).replaceAll(/\s+/g, " ")).toMatch(/largest parts are logs\/ .*clears itself/);

    await client.deleteRange({ key: Buffer.from("logs/"), rangeEnd: Buffer.from("logs0") });
    await expect.poll(alarms, soon).toEqual([]);
    await client.put({ key: Buffer.from("k"), value });
    expect(await doctor(member)).not.toContain("quota");
  });

  it.skipIf(noSmallDisk !== undefined)(
    "takes a quarter of a small disk as the default quota, and keeps the Raft log from filling the rest",
    async ({ expect, onTestFinished }) => {
      await using cluster = await Cluster.create({ program: litecd, size: 2, flags: ["--auto-maintenance"] });
      const disks = cluster.members.map(({ dataDir }) => new SmallDisk(dataDir, 64));
      try {
        await Promise.all(cluster.members.map((member) => member.start()));
        const client = connect(onTestFinished, cluster.member(1));
        await expect.poll(async () => (await client.status()).dbSizeQuota, soon).toBe(BigInt(16 * mebibyte));
        await overwrite([client], 64 * mebibyte, randomBytes(100_000));
      } finally {
        await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
        for (const disk of disks) disk.remove();
      }
    },
  );

  it.skipIf(noSmallDisk !== undefined)(
    "compacts deleted keys when the disk is full, even far below the quota",
    async ({ expect, onTestFinished }) => {
      await using cluster = await Cluster.create({ program: litecd, size: 1, flags: ["--auto-maintenance"] });
      const member = cluster.member(1);
      const disk = new SmallDisk(member.dataDir, 128);
      try {
        await member.start();
        const client = connect(onTestFinished, member);
        for (let n = 0; n < 50; n++) await client.put({ key: Buffer.from(`a/${n}`), value: randomBytes(100_000) });
        await client.compact({ revision: 50n, physical: true });
        // A restart empties the WALs, which would otherwise free space when they are truncated.
        await member.end("SIGTERM");
        await member.start();
        disk.fill(4 * mebibyte);
        await expect.poll(() => member.log, soon).toContain("the disk is nearly full");
        const again = connect(onTestFinished, member);
        await again.deleteRange({ key: Buffer.from("a/"), rangeEnd: Buffer.from("a0") });
        await expect.poll(async () => (await again.status()).dbSizeInUse, soon).toBeLessThan(mebibyte);
      } finally {
        await member.end("SIGKILL");
        disk.remove();
      }
    },
  );
});

it("defragments after startup with --bootstrap-defrag-threshold-megabytes", async ({ expect, onTestFinished }) => {
  const threshold = ["--bootstrap-defrag-threshold-megabytes=1"];
  await using cluster = await Cluster.start({ program: litecd, size: 1, flags: threshold });
  const member = cluster.member(1);
  const client = connect(onTestFinished, member);
  await overwrite([client], 200 * value.length);
  await client.compact({ revision: 200n, physical: true });
  await member.end("SIGTERM");
  await member.start();
  await expect
    .poll(() => member.log, soon)
    .toMatch(/"caller":"space","msg":"defragmenting after startup".*finished defragmenting/s);
  expect((await connect(onTestFinished, member).status()).dbSize).toBeLessThan(mebibyte);
});
