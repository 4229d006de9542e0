/** Writes the archives of the releases that LITECD_RECORD_RELEASES lists, such as "0c53fa8". Run it once for each new release. */
import { execFile } from "node:child_process";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import type * as concurrency from "../../../src/client/concurrency/index.js";
import { bytes, createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { Cluster } from "../../support/cluster.js";
import { compressible } from "../../support/compressible.js";
import { ManagedCluster } from "../../support/managed.js";
import { Member, type Program } from "../../support/member.js";
import { releasesToRecord } from "../../support/settings.js";
import { BackupFolder, caughtUp, polling, shortLog, write } from "../backup/backup-folder.js";
import { buildReleasedVersion, releasedCommits } from "../released-version.js";
import { Archive, describeStore, downgradeStages, endings, since } from "./archives.js";

const flags = ["--unsafe-no-fsync", "--bcrypt-cost=4"];

async function fill(client: EtcdClient): Promise<void> {
  const { auth } = client.raw;
  await auth.userAdd({ name: "ann", password: "hers" });
  await auth.roleAdd({ name: "reader" });
  await auth.roleGrantPermission({ name: "reader", perm: { key: Buffer.from("key/"), rangeEnd: Buffer.from("key0") } });
  await auth.userGrantRole({ user: "ann", role: "reader" });
  await client.leases.grant(1_000_000, { id: 7n, keepAlive: false });
  await client.txn({ then: Array.from({ length: 30 }, (_, n) => op.put(`key/${n}`, "v".repeat(n * n * 9))) });
  await client.compact((await client.delete({ prefix: "key/1" })).header.revision, { physical: true });
  await client.as(bytes).put(Buffer.of(0, 0xff), Buffer.of(0xfe, 0));
  await client.put("leased", "", { lease: 7n });
  for (let n = 0; n < 10; n++) await client.put(`key/${n % 3}`, String(n));
  await client.delete("key/5");
}

/** Leaves a dead job and two pending ones, written by the release's own SDK. */
async function fillQueue({ args }: Program, endpoints: readonly string[]): Promise<void> {
  const load = (path: string): Promise<unknown> => import(pathToFileURL(join(args[0]!, "../../dist/lib", path)).href);
  const sdk = (await load("index.js")) as { createClient: typeof createClient };
  const { createQueue } = (await load("concurrency.js")) as typeof concurrency;
  await using client = sdk.createClient({ endpoints });
  const queue = createQueue<string>(client, "jobs", { maxAttempts: 1 });
  await queue.add("dead");
  const stop = new AbortController();
  const working = queue.work(() => Promise.reject(new Error("failed")), { signal: stop.signal, onError: () => 0 });
  await expect.poll(() => queue.size(), polling).toEqual({ pending: 0, dead: 1 });
  stop.abort();
  await working;
  await queue.add("first", { id: "one" });
  await queue.add(compressible("second"));
}

function litectl({ command, args }: Program, argv: readonly string[], env = {}) {
  return promisify(execFile)(command, [join(args[0]!, "../litectl.js"), ...argv], { env });
}

describe.each(releasedCommits)("%s", { timeout: 300_000 }, (commit) => {
  const release = commit.slice(0, 7);
  const isWanted = releasesToRecord.includes(release);
  const hasQueues = since("0c53fa8").includes(release);

  it.runIf(isWanted).each(endings)("writes with %i members until %s", async (size, signal) => {
    using archive = new Archive(release, `${size}-${signal}`);
    await using cluster = await Cluster.start({ program: await buildReleasedVersion(commit), size, flags });
    await using client = createClient({ endpoints: cluster.endpoints });
    await fill(client);
    if (hasQueues) await fillQueue(cluster.member(1).program, cluster.endpoints);
    const expected = await describeStore(client);
    const codes = await Promise.all(cluster.members.map((member) => member.end(signal)));
    expect(new Set(codes)).toEqual(new Set([signal === "SIGTERM" ? 0 : signal]));
    for (const { name, dataDir } of cluster.members) cpSync(dataDir, archive.path(name), { recursive: true });
    archive.pack(expected);
  });

  it.runIf(isWanted)("writes a snapshot, an export, a context and a backup", async () => {
    using archive = new Archive(release, "files");
    using folder = new BackupFolder();
    const [program, hasBackup] = [await buildReleasedVersion(commit), since("1548cd9").includes(release)];
    await using member = await Member.create(program, [...flags, ...(hasBackup ? folder.flags : [])]);
    await member.start();
    if (hasBackup) await caughtUp(member);
    await using client = createClient({ endpoints: member.endpoint });
    await fill(client);
    if (hasQueues) await fillQueue(program, [member.endpoint]);
    const expected = await describeStore(client);
    const endpoint = `--endpoints=${member.endpoint}`;
    await litectl(program, [endpoint, "snapshot", "save", archive.path("snapshot.db")]);
    await litectl(program, [endpoint, "export", "--auth", archive.path("export.jsonl")]);
    if (since("084324b").includes(release))
      await litectl(program, ["context", "add", "old", "--endpoints=10.0.0.7:2379"], {
        XDG_CONFIG_HOME: archive.directory,
      });
    if (hasBackup) await caughtUp(member);
    expect(await member.end("SIGTERM")).toBe(0);
    cpSync(folder.path, archive.path("backup"), { recursive: true });
    archive.pack(expected);
  });

  it.runIf(isWanted && since("1548cd9").includes(release))("writes with init and join", async () => {
    using archive = new Archive(release, "init");
    await using cluster = await ManagedCluster.empty(flags);
    const [first, ...others] = [await cluster.allocate(), await cluster.allocate(), await cluster.allocate()];
    for (const member of cluster.members) member.program = await buildReleasedVersion(commit);
    await cluster.init(first);
    for (const member of others) await cluster.join(member).logged();
    const client = cluster.connect();
    await expect.poll(async () => (await client.cluster.members()).filter(({ learner }) => !learner)).toHaveLength(3);
    await fill(client);
    const expected = await describeStore(client);
    await Promise.all(cluster.members.map((member) => member.stop(member === first ? "SIGKILL" : "SIGTERM")));
    cpSync(cluster.directory, archive.directory, { recursive: true });
    archive.pack(expected);
  });

  // This release can be downgraded to member version 3.8, for which it inflates its values.
  it.runIf(isWanted && release === "0c53fa8").each(downgradeStages)(
    "stops a downgrade that is %s",
    async (stage, size) => {
      using archive = new Archive(release, `downgrade-${stage}`);
      using folder = new BackupFolder();
      const program = await buildReleasedVersion(commit);
      await using cluster = await Cluster.create({ program, size, flags: [...flags, ...folder.flags] });
      const first = cluster.member(1);
      await Promise.all(cluster.members.map((member) => member.start(["--downgrade-check-time=0"])));
      await using client = createClient({ endpoints: cluster.endpoints, timeoutMs: polling.timeout });
      await caughtUp(first);
      await fill(client);
      for (let n = 0; n < (stage === "inflating" ? 100 : 3); n++)
        await client.put(`large/${n}`, compressible(n, 100_000));
      await client.maintenance.downgrade.enable("3.6");
      if (stage !== "enabled") {
        await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
        // The quota halts the inflation midway.
        const quota = stage === "inflating" ? [`--quota-backend-bytes=${6 * 2 ** 20}`] : [];
        await Promise.all(cluster.members.map((member) => member.start(["--downgrade-check-time=100ms", ...quota])));
        const awaited = stage === "inflating" ? "the downgrade waits for space" : "finished inflating";
        for (const member of cluster.members) await expect.poll(() => member.log, polling).toContain(awaited);
      }
      await client.put("last", compressible("last"));
      const expected = await describeStore(client);
      await litectl(program, [`--endpoints=${first.endpoint}`, "snapshot", "save", archive.path("snapshot.db")]);
      await caughtUp(first);
      await Promise.all(cluster.members.map((member) => member.end(stage === "inflating" ? "SIGKILL" : "SIGTERM")));
      for (const { name, dataDir } of cluster.members) cpSync(dataDir, archive.path(name), { recursive: true });
      cpSync(folder.path, archive.path("backup"), { recursive: true });
      archive.pack(expected);
    },
  );

  // This release puts new keys in a table of their own once the store has 64 MiB.
  it.runIf(isWanted && release === "ebcdee7")("writes keys to its staging table", async () => {
    using archive = new Archive(release, "staged");
    await using member = await Member.create(await buildReleasedVersion(commit), flags);
    await using client = createClient({ endpoints: member.endpoint, timeoutMs: 60_000 });
    await member.start();
    for (let n = 0; n < 70; n++) await client.put("ballast", "x".repeat(2 ** 20));
    await member.end("SIGTERM");
    await member.start();
    await fill(client);
    const expected = await describeStore(client);
    expect(await member.end("SIGTERM")).toBe(0);
    cpSync(member.dataDir, archive.path("m1"), { recursive: true });
    archive.pack(expected);
  });

  // This release does not notice that its disk was rolled back, and continues the backup with another history.
  it.runIf(isWanted && release === "1548cd9")("splices two histories in a backup", async () => {
    using archive = new Archive(release, "spliced");
    using folder = new BackupFolder();
    await using member = await Member.create(await buildReleasedVersion(commit));
    const runs = async (more: readonly string[], work: () => Promise<unknown>): Promise<void> => {
      await member.start(more);
      await work();
      expect(await member.end("SIGTERM")).toBe(0);
    };
    await runs(folder.flags, () => caughtUp(member));
    cpSync(member.dataDir, archive.path("m1"), { recursive: true });
    await runs(folder.flags, () => write(member).then(() => caughtUp(member)));
    rmSync(member.dataDir, { recursive: true });
    cpSync(archive.path("m1"), member.dataDir, { recursive: true });
    await runs([], () => write(member, 30, "after the rollback"));
    await runs([...folder.flags, ...shortLog], async () => {
      for (let round = 0; round < 2; round++) await write(member, 30).then(() => caughtUp(member));
    });
    rmSync(archive.path("m1"), { recursive: true });
    cpSync(member.dataDir, archive.path("m1"), { recursive: true });
    cpSync(folder.path, archive.path("backup"), { recursive: true });
    archive.pack(null);
  });
});
