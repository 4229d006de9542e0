/** The data of every release opens, whole. The members have new ports, and find each other through their flags. */
import { cpSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import BetterSqlite3 from "better-sqlite3";
import { describe, expect, it } from "vitest";
import { certificatesIn, readInputFile } from "../../../src/admin/credentials/certificate-facts.js";
import { issueOffline } from "../../../src/admin/credentials/client-certificates.js";
import { createQueue } from "../../../src/client/concurrency/index.js";
import { createClient } from "../../../src/client/index.js";
import { litectl } from "../../cli/captured.js";
import { restoreFlags, run } from "../../cli/utl/filled-member.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { compressible } from "../../support/compressible.js";
import { ManagedCluster } from "../../support/managed.js";
import { Member, residentLitecd } from "../../support/member.js";
import { BackupFolder, healthy, polling } from "../backup/backup-folder.js";
import { Archive, describeStore, downgradeStages, endings, releases, since } from "./archives.js";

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
  expect((await client.maintenance.status()).downgradeTo).toBeUndefined();
}

async function expectRestored(archive: Archive, source: "snapshot" | "backup"): Promise<void> {
  await using member = await Member.create(residentLitecd, flags);
  const from = source === "snapshot" ? archive.path("snapshot.db") : pathToFileURL(archive.path("backup")).href;
  await run(source, "restore", from, ...restoreFlags(member, [member]));
  await member.start();
  const { history: _, ...expected } = archive.expected;
  expect(await describeMember(member)).toMatchObject(expected);
}

/** Runs a query with one result row on the first member's state file. */
function queryState(archive: Archive, sql: string): unknown {
  const files = archive.path("m1/member");
  const state = new BetterSqlite3(join(files, readdirSync(files).find((name) => /^state-\d+\.db$/.test(name))!));
  try {
    return state.prepare(sql).raw().get();
  } finally {
    state.close();
  }
}

describe.each(releases)("the data of %s", (release) => {
  it.each(endings)("opens with %i members after %s", async (size, signal) => {
    using archive = Archive.unpack(release, `${size}-${signal}`);
    await expectWhole(archive, size);
  });

  it("restores from a snapshot", async () => {
    using archive = Archive.unpack(release, "files");
    await using member = await Member.create(residentLitecd, flags);
    await run(
      "snapshot",
      "restore",
      archive.path("snapshot.db"),
      "--keep-revisions",
      ...restoreFlags(member, [member]),
    );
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
    await expectRestored(archive, "backup");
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

it.each(since("0c53fa8"))("the compressed values and the queue of %s are usable", async (release) => {
  using archive = Archive.unpack(release, "1-SIGTERM");
  expect(queryState(archive, "SELECT count(size) > 10 FROM rev")).toEqual([1]);
  await using member = await Member.create(residentLitecd, flags);
  cpSync(archive.path("m1"), member.dataDir, { recursive: true });
  await member.start();
  await using client = createClient({ endpoints: member.endpoint, timeoutMs: polling.timeout });
  const queue = createQueue<string>(client, "jobs");
  expect(await queue.size()).toEqual({ pending: 2, waiting: 2, delayed: 0, running: 0, dead: 1 });
  expect(await queue.add("again", { id: "one" })).toMatchObject({ isDuplicate: true });
  const [done, stop] = [[] as string[], new AbortController()];
  await queue.work(({ data }) => done.push(data) === 2 && stop.abort(), { signal: stop.signal });
  expect(done).toEqual(["first", compressible("second")]);
});

describe.each(downgradeStages)("a downgrade to 3.8 that 0c53fa8 left %s", (stage, size) => {
  const unpack = () => Archive.unpack("0c53fa8", `downgrade-${stage}`);

  it("is cancelled, and the cluster is upgraded", async () => {
    using inspected = unpack();
    const sql = `SELECT (SELECT v FROM meta WHERE k = 'downgrade_target'), (SELECT v FROM meta WHERE k = 'cluster_version'),
      (SELECT user_version FROM pragma_user_version), count(size) > 0, max(length(kv)) > 100000 FROM rev`;
    const stored = { enabled: ["3.9.0", 6, 1, 0], inflating: ["3.8.0", 6, 1, 1], converted: ["3.8.0", 5, 0, 1] };
    expect(queryState(inspected, sql)).toEqual(["3.8.0", ...stored[stage]]);
    using archive = unpack();
    await expectWhole(archive, size);
  });

  it.each(["snapshot", "backup"] as const)("restores from a %s", async (source) => {
    using archive = unpack();
    await expectRestored(archive, source);
  });
});

it("keys that ebcdee7 left in its staging table are taken over", async () => {
  using archive = Archive.unpack("ebcdee7", "staged");
  expect(queryState(archive, "SELECT count(*) > 0 FROM young")).toEqual([1]);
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
