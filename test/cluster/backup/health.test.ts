/** The ways in which a backup can be unusable although its uploads succeed: another history, lost or unreadable objects, differing flags. */

import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { litectl } from "../../cli/captured.js";
import { scrape } from "../../server/metrics/scrape.js";
import { startProxiedS3 } from "../../support/backup/proxied-s3.js";
import { S3Proxy, s3Error } from "../../support/backup/s3-proxy.js";
import { hasS3Server } from "../../support/backup/s3-server.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { copyAsDiskImage } from "../../support/files/disk-image.js";
import { litecd, Member, residentLitecd } from "../../support/member.js";
import {
  BackupFolder,
  caughtUp,
  faults,
  healthy,
  lead,
  newRecipient,
  polling,
  shortLog,
  startMember,
  write,
} from "./backup-folder.js";

const frequentSnapshots = "--backup-snapshot-interval=100ms";
/** An entry without a revision, such as an election, can cause a periodic snapshot that replaces the base. A loss must include it. */
const firstSnapshots = /_rev1_(?:base|periodic)_.*gz$/;
const hasBase = (folder: BackupFolder) => folder.names().some((name) => name.includes("_base_"));
const gauge = async ({ endpoint }: Member) => (await scrape(endpoint)).value("litecd_backup_healthy");
const expectFault = (member: Member, pattern: RegExp) =>
  expect.poll(() => faults(member), polling).toEqual([expect.stringMatching(pattern)]);

/** Writes until the leader has stored this many more snapshots. */
async function addSnapshots(member: Member, count: number) {
  const times = new Set([(await caughtUp(member)).snapshotTimeMs]);
  while (times.size <= count) times.add((await write(member).then(() => caughtUp(member))).snapshotTimeMs);
}

/** Changes one byte, or changes it back. */
function flip(folder: BackupFolder, name: string) {
  const bytes = readFileSync(join(folder.path, name));
  bytes[20]! ^= 1;
  writeFileSync(join(folder.path, name), bytes);
}

/** Runs the member once with `flags`, rolls it back, and runs it in the same term with `laterFlags`. Returns the timeline. */
async function rollBack(
  member: Member,
  flags: string[],
  laterFlags: string[],
  change: (member: Member) => Promise<unknown> = write,
) {
  const copy = join(member.directory, "copy");
  await member.start(flags);
  const { timeline } = await healthy(member);
  await member.end("SIGTERM");
  copyAsDiskImage(member.dataDir, copy);
  await member.start(flags);
  await change(member).then(() => healthy(member));
  await member.end("SIGTERM");
  rmSync(member.dataDir, { recursive: true });
  cpSync(copy, member.dataDir, { recursive: true });
  await member.start(laterFlags);
  await write(member, 30, "after the rollback");
  await member.end("SIGTERM");
  return timeline;
}

async function addRole({ endpoint }: Member) {
  await using client = createClient({ endpoints: endpoint });
  await client.raw.auth.roleAdd({ name: "abandoned" });
}

describe("a member that ran without its backup", () => {
  it.each([
    ["a write", [], write],
    ["a change without a revision", [], addRole],
    ["a write, and has compacted its log", shortLog, write],
  ])("starts a new timeline if a rollback undid %s", async (_, laterFlags, change) => {
    using folder = new BackupFolder();
    await using member = await Member.create(residentLitecd);
    const flags = [...folder.flags, await newRecipient()];
    const timeline = await rollBack(member, flags, laterFlags, change);
    const before = folder.names();
    await member.start(flags);
    expect((await healthy(member)).timeline).not.toBe(timeline);
    expect(folder.names().filter((name) => name.includes(timeline))).toEqual(before);
  });

  it("keeps its own timeline, and warns of the gap after every restart", async () => {
    using folder = new BackupFolder();
    await using member = await Member.create(residentLitecd, shortLog);
    for (const flags of [folder.flags, [], folder.flags]) {
      await member.start(flags);
      if (flags.length > 0) await healthy(member);
      await write(member, 30);
      await member.end("SIGTERM");
    }
    await member.start(folder.flags);
    await expect
      .poll(() => healthy(member), polling)
      .toMatchObject({
        timeline: (await folder.onlyTimeline()).id,
        unbrokenSinceRevision: 61n,
        warnings: [expect.stringMatching(/gap between revision 31 .* and revision 61 /)],
      });
    // The gap does not hide a later deletion before it.
    folder.remove((await folder.onlyTimeline()).segments[0]!.name);
    await expectFault(member, /cannot be restored: the backup had reached revision 31 /);
    expect(await litectl(["backup", "verify", folder.url])).toMatchObject({ exitCode: 1 });
  });
});

describe("a loss within the retention period", () => {
  it("counts as a gap if the store was emptied while the cluster was stopped", async () => {
    using folder = new BackupFolder();
    await using member = await startMember(folder);
    await write(member).then(() => member.end("SIGTERM"));
    for (const name of folder.names()) folder.remove(name);
    await member.start();
    expect((await healthy(member)).problems).toMatchObject([{ message: expect.stringContaining("were deleted") }]);
    expect((await scrape(member.endpoint)).value("litecd_backup_gaps_total")).toBe(1);
    await member.end("SIGTERM");
    await member.start();
    await expect
      .poll(async () => (await healthy(member)).warnings.join(), polling)
      .toContain("earlier points were missing");
  });

  it.each(["deleted", "overwritten", "expired", "all deleted"])(
    "is unhealthy until it is accepted: old objects are %s",
    async (how) => {
      using folder = new BackupFolder();
      await using member = await startMember(folder, [frequentSnapshots]);
      await addSnapshots(member, 3);
      await healthy(member);
      const { snapshots, segments } = await folder.onlyTimeline();
      const old = segments.filter(({ last }) => last <= snapshots[2]!.index).map(({ name }) => name);
      if (how === "deleted") folder.remove(old.at(-1)!);
      else if (how === "all deleted") renameSync(join(folder.path, "v1"), join(folder.root, "deleted"));
      else if (how === "overwritten") flip(folder, old.at(-1)!);
      else
        for (const name of [...old, ...snapshots.slice(0, 2).flatMap((each) => [each.name, each.manifestName])])
          folder.remove(name);
      await expectFault(member, /cannot be restored/);
      expect(await gauge(member)).toBe(0);
      expect(await litectl(["backup", "verify", folder.url])).toMatchObject({ exitCode: 1 });
      await member.end("SIGTERM");
      await member.start();
      await expectFault(member, /cannot be restored/);

      const command = /run: litectl (.*)/.exec((await faults(member)).join())![1]!;
      expect(await litectl(command.split(" "))).toMatchObject({ exitCode: 0 });
      await healthy(member);
      expect(await gauge(member)).toBe(1);
      expect(await litectl(["backup", "verify", folder.url])).toMatchObject({ exitCode: 0 });
    },
  );

  it("is repaired and remembered if the store is emptied just before a shutdown", async () => {
    using folder = new BackupFolder();
    // The election timeout lengthens the wait at shutdown.
    await using member = await startMember(folder, ["--election-timeout=10000"]);
    const { timeline } = await write(member, 2).then(() => healthy(member));
    renameSync(join(folder.path, "v1"), join(folder.root, "deleted"));
    await member.end("SIGTERM");
    expect(await folder.restoreKeys(timeline)).toEqual(["key-0", "key-1"]);
    await member.start();
    await expectFault(member, /cannot be restored/);
  });

  it.each([".db.gz", ".log.br"])(
    "of the newest %s causes a snapshot, and ends when the object is recovered",
    async (kind) => {
      using folder = new BackupFolder();
      await using member = await startMember(folder);
      const { timeline } = await write(member, 2).then(() => healthy(member));
      const name = folder.names().findLast((each) => each.endsWith(kind))!;
      flip(folder, name);
      await expectFault(member, /cannot be restored: .*checksum does not match/);
      expect(await folder.restoreKeys(timeline)).toEqual(["key-0", "key-1"]);
      flip(folder, name);
      expect(await healthy(member)).toMatchObject({ unbrokenSinceRevision: 1n, warnings: [] });
    },
  );

  it.runIf(hasS3Server()).each([
    ["segment", /\/log\//],
    ["snapshot", /_base_.*gz$/],
  ])("of a listed %s reaches the next leader, which cannot finish its own audit", async (_, pattern) => {
    const { s3, proxy } = await startProxiedS3();
    await using member = await Member.create(litecd, [`--backup-url=${s3.url("lost")}`, "--backup-interval=100ms"]);
    await member.start();
    await healthy(member);
    await write(member).then(() => member.end("SIGTERM"));
    await member.start([frequentSnapshots]);
    await addSnapshots(member, 2);
    await healthy(member);
    const { url } = proxy.requests.find((request) => request.method === "PUT" && pattern.test(request.url))!;
    const loss = /cannot be restored: .* is in archive storage/;
    proxy.inject({ kind: "hang" }, /^PUT .*\/snapshots\//, Infinity);
    proxy.inject(s3Error(403, "InvalidObjectState"), new RegExp(`^GET ${url}$`), Infinity);
    await expectFault(member, loss);
    // A further read shows that the audit which found the loss has ended.
    const reads = () => proxy.requests.filter((request) => request.url === url).length;
    const readsBefore = reads();
    await expect.poll(() => faults(member).then(reads), polling).toBeGreaterThan(readsBefore);
    await member.end("SIGKILL");
    proxy.inject({ kind: "hang" }, /^GET .*_periodic_.*gz$/, Infinity);
    await member.start();
    await expectFault(member, loss);
    await member.end("SIGKILL");
    proxy.endOutage();
    proxy.inject({ kind: "hang" }, new RegExp(`^GET ${url}$`), Infinity);
    await member.start();
    await expectFault(member, /was unreadable, and the leader has not finished/);
  });

  it.runIf(hasS3Server())("stays unhealthy between an election and the new leader's first audit", async () => {
    const { s3, proxy } = await startProxiedS3();
    const flags = [`--backup-url=${s3.url("handed")}`, "--backup-interval=100ms", frequentSnapshots];
    await using cluster = await Cluster.create({ program: litecd, size: 2, flags });
    const [first, second] = [cluster.member(1), cluster.member(2)];
    await Promise.all([first.start(), second.start()]);
    await lead(first, cluster);
    await addSnapshots(first, 2);
    await expect.poll(() => gauge(second), polling).toBe(1);
    proxy.archived = firstSnapshots;
    await expectFault(first, /cannot be restored/);
    await expect.poll(() => gauge(second), polling).toBe(0);
    proxy.inject({ kind: "hang" }, /^GET .*unreadable/, Infinity);
    await lead(second, cluster);
    await expectFault(second, /the previous leader reported a problem/);
    proxy.archived = undefined;
    proxy.endOutage();
    await healthy(second);
  });

  it.runIf(hasS3Server())("includes objects that are archived, or that may not be read", async () => {
    const { s3, proxy } = await startProxiedS3();
    await using member = await Member.create(litecd, [
      `--backup-url=${s3.url("cold")}`,
      "--backup-interval=100ms",
      frequentSnapshots,
    ]);
    await member.start();
    await addSnapshots(member, 2);
    for (const archived of [firstSnapshots, /\/log\//]) {
      proxy.archived = archived;
      await expectFault(member, /cannot be restored: .* is in archive storage/);
      proxy.archived = undefined;
      await healthy(member);
    }
    proxy.inject(s3Error(403, "AccessDenied"), /^GET .*gz$/, Infinity);
    await expectFault(member, /cannot read .*AccessDenied/);
    proxy.endOutage();
    await healthy(member);
  });
});

describe("members with different flags", () => {
  const flags = [...quickTicks, frequentSnapshots, "--backup-retention=1ms"];

  it("delete nothing until all have the short retention", { timeout: 120_000 }, async () => {
    using folder = new BackupFolder();
    await using cluster = await Cluster.create({
      program: residentLitecd,
      size: 3,
      flags: [...folder.flags, ...flags],
    });
    const [first, second, odd] = [cluster.member(1), cluster.member(2), cluster.member(3)];
    await Promise.all([first.start(), second.start()]);
    await addSnapshots(first, 3);
    expect((await healthy(first)).warnings).toContainEqual(
      expect.stringMatching(/has not reported .* nothing is deleted/),
    );
    expect((await litectl(["doctor", `--endpoints=${first.endpoint}`])).stdout).toContain("Backup warning: member ");
    for (const retention of ["0", "90d"]) {
      await odd.start([`--backup-retention=${retention}`]);
      await lead(first, cluster);
      await expectFault(second, new RegExp(`m3 has a different --backup-retention \\(${retention}`));
      await expect.poll(() => Promise.all(cluster.members.map(gauge)), polling).toEqual([0, 0, 0]);
      await odd.end("SIGTERM");
      await addSnapshots(first, 3);
    }
    expect(hasBase(folder)).toBe(true);

    await odd.start();
    await expect.poll(() => write(first).then(() => hasBase(folder)), polling).toBe(false);
    // What retention has deleted is no loss when the period is then raised.
    await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
    await Promise.all(cluster.members.map((member) => member.start(["--backup-retention=0"])));
    await expect.poll(async () => (await healthy(first)).unbrokenSinceRevision, polling).toBeGreaterThan(1n);
  });

  it("keep the retention of a member that restarts without any backup flag", async () => {
    using folder = new BackupFolder();
    await using cluster = await Cluster.create({ program: residentLitecd, size: 2, flags: quickTicks });
    const [leader, other] = [cluster.member(1), cluster.member(2)];
    await Promise.all([leader.start([...folder.flags, ...flags]), other.start(folder.flags)]);
    await lead(leader, cluster);
    await expectFault(leader, /different --backup-retention/);
    await other.end("SIGTERM");
    await other.start();
    await lead(leader, cluster);
    await faults(leader).then(() => addSnapshots(leader, 4));
    expect(hasBase(folder)).toBe(true);
  });

  it("do not let a copy at another address shorten the original's history", async () => {
    using folder = new BackupFolder();
    await using original = await startMember(folder);
    await using copy = await Member.create(residentLitecd, [...folder.flags, ...flags, "--name=drill"]);
    await original.end("SIGTERM");
    copyAsDiskImage(original.dataDir, copy.dataDir);
    await copy.start();
    await addSnapshots(copy, 3);
    await expect.poll(() => copy.log, polling).toContain("in case this cluster is a copy");
    expect((await litectl(["backup", "list", folder.url])).stdout).toMatch(/, member .*, later member drill /);
    expect(hasBase(folder)).toBe(true);
    const { revision, index } = (await folder.onlyTimeline()).snapshots.at(-1)!;
    await litectl(["backup", "accept-loss", folder.url, `--before-rev=${revision}`, `--index=${index}`]);
    await expect.poll(() => write(copy).then(() => hasBase(folder)), polling).toBe(false);
  });

  it.runIf(hasS3Server())("are unhealthy if the same URL leads a follower to another store", async () => {
    const { s3 } = await startProxiedS3();
    const other = await S3Proxy.start(s3);
    onTestFinished(() => other.stop());
    await using cluster = await Cluster.create({
      program: litecd,
      size: 2,
      flags: [`--backup-url=${s3.url("place")}`],
    });
    const [leader, follower] = [cluster.member(1), cluster.member(2)];
    await Promise.all([
      leader.start(),
      follower.start([`--backup-url=${s3.url("place")}?endpoint=${other.env.AWS_ENDPOINT_URL_S3}`]),
    ]);
    await lead(leader, cluster);
    expect((await healthy(leader)).warnings).toContainEqual(expect.stringContaining("m2 has different store settings"));
    other.startOutage(s3Error(404, "NoSuchKey"));
    await expectFault(leader, /m2 cannot read the leader's backup/);
    other.endOutage();
    await healthy(leader);
  });
});
