/** The data of every release opens, whole. The members have new ports, and find each other through their flags. */
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import BetterSqlite3 from "better-sqlite3";
import { describe, expect, it } from "vitest";
import { certificatesIn, readInputFile } from "../../../src/admin/credentials/certificate-facts.js";
import { issueOffline } from "../../../src/admin/credentials/client-certificates.js";
import { createClient } from "../../../src/client/index.js";
import { litectl } from "../../cli/captured.js";
import { restoreFlags, run } from "../../cli/utl/filled-member.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { ManagedCluster } from "../../support/managed.js";
import { Member, residentLitecd } from "../../support/member.js";
import { BackupFolder, healthy, polling } from "../backup/backup-folder.js";
import { Archive, describeStore, endings, releases, since } from "./archives.js";

const flags = ["--unsafe-no-fsync", ...quickTicks];

async function describeMember({ endpoint }: Member) {
  await using client = createClient({ endpoints: endpoint, routing: "pinned", timeoutMs: polling.timeout });
  return await describeStore(client);
}

async function expectWhole(archive: Archive, size: number): Promise<void> {
  await using cluster = await Cluster.create({ program: residentLitecd, size, flags });
  for (const { name, dataDir } of cluster.members) cpSync(archive.path(name), dataDir, { recursive: true });
  await Promise.all(cluster.members.map((member) => member.start()));
  for (const member of cluster.members) expect(await describeMember(member)).toEqual(archive.expected);
  await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
  await client.put("later", "1");
  await expect.poll(async () => (await client.maintenance.status()).storageVersion, polling).toBe("3.7.0");
}

describe.each(releases)("the data of %s", (release) => {
  it.each(endings)("opens with %i members after %s", async (size, signal) => {
    using archive = Archive.unpack(release, `${size}-${signal}`);
    await expectWhole(archive, size);
  });

  it("restores from a snapshot", async () => {
    using archive = Archive.unpack(release, "files");
    await using member = await Member.create(residentLitecd, flags);
    await run("snapshot", "restore", archive.path("snapshot.db"), ...restoreFlags(member, [member]));
    await member.start();
    expect(await describeMember(member)).toEqual(archive.expected);
  });

  it("imports from an export", async () => {
    using archive = Archive.unpack(release, "files");
    await using member = await Member.create(residentLitecd, flags);
    await member.start();
    await run("import", "--auth", archive.path("export.jsonl"), "--endpoints", member.endpoint);
    const { values, leases, access } = archive.expected;
    expect(await describeMember(member)).toMatchObject({ values, leases, access });
  });
});

it.each(since("084324b"))("a context of %s is read", async (release) => {
  using archive = Archive.unpack(release, "files");
  const { stdout } = await litectl(["context", "show", "old"], { XDG_CONFIG_HOME: archive.directory });
  expect(stdout).toContain("10.0.0.7:2379");
});

describe.each(since("1548cd9"))("of %s", (release) => {
  it("a backup restores", async () => {
    using archive = Archive.unpack(release, "files");
    await using member = await Member.create(residentLitecd, flags);
    await run("backup", "restore", pathToFileURL(archive.path("backup")).href, ...restoreFlags(member, [member]));
    await member.start();
    const { history: _, ...expected } = archive.expected;
    expect(await describeMember(member)).toMatchObject(expected);
  });

  it("a cluster from init starts, and its bundle is read", async () => {
    using archive = Archive.unpack(release, "init");
    await using cluster = await ManagedCluster.empty(flags);
    cpSync(archive.directory, cluster.directory, { recursive: true });
    for (let count = 0; count < 3; count++) await cluster.allocate();
    await Promise.all(cluster.members.map((member) => cluster.join(member).logged()));
    // The bundle's certificate expires a year after it was recorded.
    const root = await issueOffline(cluster.member(0).dataDir, { user: "root", ttlSeconds: 3600n, description: "" });
    expect(await describeStore(cluster.connect({ ...root, ca: cluster.admin.ca }))).toEqual(archive.expected);
    expect(certificatesIn(readInputFile(cluster.adminFile))[0]?.subject).toContain("CN=root");
  });
});

it("keys that ebcdee7 left in its staging table are taken over", async () => {
  using archive = Archive.unpack("ebcdee7", "staged");
  const files = archive.path("m1/member");
  const state = new BetterSqlite3(join(files, readdirSync(files).find((name) => /^state-\d+\.db$/.test(name))!));
  expect(state.prepare("SELECT count(*) FROM young").pluck().get()).toBeGreaterThan(0);
  state.close();
  await expectWhole(archive, 1);
});

it("a backup in which 1548cd9 has spliced two histories becomes restorable again", async () => {
  using archive = Archive.unpack("1548cd9", "spliced");
  using folder = new BackupFolder();
  await using member = await Member.create(residentLitecd);
  cpSync(archive.path("backup"), folder.path, { recursive: true });
  cpSync(archive.path("m1"), member.dataDir, { recursive: true });
  await expect(folder.restoreKeys((await folder.onlyTimeline()).id)).rejects.toThrow("hash");
  // The recorded objects grow older than any retention.
  await member.start([...folder.flags, "--backup-retention=0"]);
  expect(await folder.restoreKeys((await healthy(member)).timeline)).toHaveLength(30);
  await expect.poll(async () => (await healthy(member)).warnings.join(), polling).toContain("could miss a rollback");
});
