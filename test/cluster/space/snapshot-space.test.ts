/** Snapshots, defragmentation and checkpoints of a store that is larger than the free space on its disk. */

import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, describe, expect, it } from "vitest";
import { Code } from "../../../proto/status.js";
import { bytes, createClient, type EtcdClient } from "../../../src/client/index.js";
import { verifySnapshot } from "../../../src/server/offline/index.js";
import { StateStore } from "../../../src/server/state/file/state-file-connection.js";
import { Cluster } from "../../support/cluster.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { incompressible } from "../../support/incompressible.js";
import { litecd, type Member } from "../../support/member.js";
import { hourMs } from "../../support/timing.js";
import { withClient } from "../member-requests.js";

const mebibyte = 1024 * 1024;
const storeMebibytes = 60;
const large = incompressible(mebibyte);
/** Catches only a hung snapshot transfer, like the test timeout. */
const transferMsMax = 150_000;
const cleanUps: (() => unknown)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).toReversed()) await cleanUp();
});

function smallDisk(member: Member, mebibytes: number): SmallDisk {
  const disk = new SmallDisk(member.dataDir, mebibytes);
  cleanUps.push(() => disk.remove());
  return disk;
}

/** Starts one member with a 60 MiB store and 45 MiB of free disk space. */
async function startWithLowSpace(): Promise<{ cluster: Cluster; member: Member; client: EtcdClient; disk: SmallDisk }> {
  const cluster = await Cluster.create({ program: litecd, size: 1, flags: [] });
  cleanUps.push(() => cluster.dispose());
  const member = cluster.member(1);
  const disk = smallDisk(member, 400);
  await member.start();
  const client = createClient({ endpoints: member.endpoint, timeoutMs: hourMs });
  cleanUps.push(() => client.close());
  for (let n = 0; n < storeMebibytes; n += 1) await client.as(bytes).put(`large/${n}`, large);
  // A restart empties the write-ahead logs.
  await member.end("SIGTERM");
  await member.start();
  disk.fill(45 * mebibyte);
  return { cluster, member, client, disk };
}

/** Opens a state file on a small disk, with 5 MiB in its WAL. */
function openWithPendingCheckpoint(diskMebibytes: number) {
  const dir = mkdtempSync(join(tmpdir(), "litecd-checkpoint-"));
  cleanUps.push(() => rmSync(dir, { recursive: true }));
  const disk = new SmallDisk(dir, diskMebibytes);
  cleanUps.push(() => disk.remove());
  const store = new StateStore({ dir, file: "state-1.db", mode: "create" });
  cleanUps.push(() => store.close());
  store.write(() => store.tables.meta.putText("downgrade_target", "x".repeat(5 * mebibyte)));
  return { dir, disk, store };
}

/** Runs `work` concurrently with writes, which must all succeed. Resolves to the last revision written. */
async function whileWriting(client: EtcdClient, work: () => Promise<void>): Promise<bigint> {
  const run = { isOver: false, revision: 0n };
  const write = async () => {
    while (!run.isOver) {
      run.revision = (await client.put("small", "v")).header.revision;
      // Puts share a commit, but each lease change has its own. The WAL therefore grows much faster than the store.
      await client.leases.revoke((await client.leases.grant(600, { keepAlive: false })).id);
    }
  };
  await Promise.all([write(), work().finally(() => (run.isOver = true))]);
  return run.revision;
}

async function addLearner(cluster: Cluster): Promise<Member> {
  const learner = await cluster.prepare("m2");
  await withClient(cluster.member(1), (t) => t.memberAdd({ peerURLs: [learner.peerUrl], isLearner: true }));
  return learner;
}

const revisionAt = async (member: Member) => (await withClient(member, (t) => t.status())).header?.revision;

describe.skipIf(noSmallDisk !== undefined)("a store larger than the free space (needs root)", () => {
  it("is backed up and gains a learner while writes continue", async () => {
    const { cluster, member, client } = await startWithLowSpace();
    const file = join(member.directory, "backup.db");
    const learner = await addLearner(cluster);
    const revision = await whileWriting(client, async () => {
      await client.maintenance.snapshot().save(file);
      learner.launch();
      await learner.ready(transferMsMax);
    });
    expect(statSync(file).size).toBeGreaterThan(storeMebibytes * mebibyte);
    expect((await verifySnapshot(file)).revision).toBeGreaterThan(storeMebibytes);
    await expect.poll(() => revisionAt(learner)).toBe(revision);
    expect(member.log).not.toContain("nearly full");
  });

  it("cancels the snapshot of a slow reader before the WAL fills the disk, and frees the space", async () => {
    const { member, client, disk } = await startWithLowSpace();
    await using reader = createClient({ endpoints: member.endpoint });
    const parts = reader.maintenance.snapshot()[Symbol.asyncIterator]();
    await parts.next();
    await whileWriting(client, async () => {
      await expect.poll(() => member.log, { timeout: 60_000 }).toContain("cancelled all snapshot transfers");
    });
    const rest = async () => {
      while ((await parts.next()).done !== true);
    };
    await expect(rest()).rejects.toMatchObject({
      grpcStatus: Code.FAILED_PRECONDITION,
      retryable: false,
      message: expect.stringContaining("would fill the disk"),
    });
    await expect.poll(() => disk.freeBytes).toBeGreaterThan(35 * mebibyte);
    await client.maintenance.snapshot().save(join(member.directory, "backup.db"));
    expect(member.log).not.toContain("nearly full");
  });

  it("is refused by a learner whose disk is too small, until there is space", async () => {
    const { cluster, member } = await startWithLowSpace();
    const learner = await addLearner(cluster);
    const disk = smallDisk(learner, 200);
    disk.fill(40 * mebibyte);
    learner.launch();
    await expect
      .poll(() => member.log)
      .toMatch(/not enough disk space: the snapshot needs \d+ MiB in .*, which has \d+ MiB free/);
    disk.clear();
    await learner.ready(transferMsMax);
    expect(await revisionAt(learner)).toBe(await revisionAt(member));
  });
});

describe.skipIf(noSmallDisk !== undefined)("a nearly full disk (needs root)", () => {
  it("is recovered by deleting, compacting and defragmenting", async () => {
    const { client, disk } = await startWithLowSpace();
    disk.fill(15 * mebibyte);
    await expect.poll(() => client.put("small", "v").then(() => "written", String)).toContain("space");
    const { header } = await client.delete({ prefix: "large/" });
    await client.compact(header.revision);
    await client.maintenance.defragment();
    await expect.poll(() => client.put("small", "v").then(() => "written", String)).toBe("written");
  });

  it("has room for a defragmentation under writes if the copy fits, and keeps all of those writes", async () => {
    const { member, client, disk } = await startWithLowSpace();
    disk.release(110 * mebibyte);
    await client.put("small", "the copy is throttled only after a write");
    // The number of writes is fixed, so that the space they need does not depend on the machine's speed.
    const write = async (): Promise<void> => {
      await expect.poll(() => member.log).toContain("starting to defragment");
      for (let n = 0; n < 100; n += 1) {
        await client.put(`meanwhile/${n}`, "v");
        await client.leases.revoke((await client.leases.grant(600, { keepAlive: false })).id);
      }
    };
    await Promise.all([client.maintenance.defragment(), write()]);
    const revision = await revisionAt(member);
    await expect.poll(() => disk.freeBytes).toBeGreaterThan(80 * mebibyte);
    expect(member.log).not.toContain("nearly full");
    await member.end("SIGKILL");
    await member.start();
    expect(await revisionAt(member)).toBe(revision);
    expect(await client.count({ prefix: "meanwhile/" })).toBe(100);
    expect(await client.count({ prefix: "large/" })).toBe(storeMebibytes);
  });

  it("is not filled up by a checkpoint that cannot finish", async () => {
    const { dir, disk, store } = openWithPendingCheckpoint(20);
    disk.fill(2 * mebibyte);
    store.checkpoint("truncate");
    expect(disk.freeBytes).toBe(2 * mebibyte);
    disk.clear();
    store.checkpoint("truncate");
    expect(statSync(join(dir, "state-1.db-wal")).size).toBe(0);
  });

  it("is not filled up by a checkpoint that runs alongside writes", async () => {
    const { dir, disk, store } = openWithPendingCheckpoint(60);
    disk.fill(6 * mebibyte);
    store.checkpoint("most");
    expect(disk.freeBytes).toBe(6 * mebibyte);
    disk.clear();
    store.checkpoint("most");
    expect(statSync(join(dir, "state-1.db")).size).toBeGreaterThan(5 * mebibyte);
  });
});
