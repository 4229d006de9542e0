/** Restores backups of a real etcd in litecd, and checks that etcdctl gets the same responses from both. Needs `dist`. */
import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, Member } from "../../support/member.js";
import { type RealEtcd, realEtcdDirectory, startRealEtcd } from "../../support/real-etcd.js";
import { litectl } from "../captured.js";
import { etcdctl } from "../etcdctl.js";
import { restoreFlags, run } from "./filled-member.js";

const compactRevision = 6;
const revision = 16;
const asRoot = "--user=root:secret";

/** Runs the real etcdctl and returns its stdout. */
async function ctl(endpoint: string, argv: readonly string[], input = ""): Promise<string> {
  const { exitCode, stdout, stderr } = await etcdctl(["--endpoints", endpoint, ...argv], { input });
  if (exitCode !== 0) throw new Error(`etcdctl ${argv.join(" ")} exited with code ${exitCode}: ${stderr}`);
  return stdout;
}

/** Writes a history with every kind of change, up to {@link revision}. Resolves to the ID of a lease. */
async function fill(endpoint: string): Promise<string> {
  const put = (key: string, value: string, ...flags: string[]) => ctl(endpoint, ["put", key, value, ...flags]);
  for (const value of ["one", "two", "three"]) await put("counter", value);
  await put("dead", "early");
  await ctl(endpoint, ["del", "dead"]); // 6
  await put("reborn", "first");
  await ctl(endpoint, ["txn"], '\nput a/1 "x"\nput a/2 "y"\nput a/3 "z"\ndel reborn\n\n\n');
  await put("reborn", "second");
  await put("large", "ä".repeat(50_000));
  await put("empty", "");
  await ctl(endpoint, ["del", "a/", "--prefix"]);
  await put("counter", "four");
  const leaseId = / ([0-9a-f]{16}) /.exec(await ctl(endpoint, ["lease", "grant", "6000"]))?.[1] ?? "";
  await put("leased", "v", `--lease=${leaseId}`);
  await put("\u0001\u{10ffff}", "last but one");
  await put("counter", "five"); // 16
  await ctl(endpoint, ["compaction", String(compactRevision)]);
  return leaseId;
}

async function addUsers(endpoint: string): Promise<void> {
  for (const words of [
    ["user", "add", "root:secret"],
    ["user", "grant-role", "root", "root"],
    ["user", "add", "ann:her password"],
    ["user", "add", "robot", "--no-password"],
    ["role", "add", "reader"],
    ["role", "grant-permission", "reader", "read", "counter"],
    ["role", "grant-permission", "reader", "readwrite", "a/", "--prefix"],
    ["role", "grant-permission", "reader", "write", "x", "--from-key"],
    ["user", "grant-role", "ann", "reader"],
    ["auth", "enable"],
  ]) {
    await ctl(endpoint, words);
  }
}

/** Removes values that always differ: cluster and member IDs, the Raft term, and remaining lease TTLs. */
function comparable(text: string): string {
  return text.replaceAll(/"(?:cluster_id|member_id|raft_term)":\d+,?/g, "").replaceAll(/remaining\(\d+s\)/g, "");
}

const getAllArgs = (...flags: string[]): readonly string[] => [asRoot, "get", "", "--prefix", "-w", "json", ...flags];
/** The revisions of the compaction, a transaction, a prefix deletion, and the last write. */
const revisions = [compactRevision, 8, 12, revision];

/** Returns etcdctl's output for all the data that a backup contains. */
async function dumpState(endpoint: string, leaseId: string): Promise<readonly string[]> {
  const commands = [
    getAllArgs(),
    ...revisions.map((rev) => getAllArgs(`--rev=${rev}`)),
    ["lease", "list", asRoot],
    ["lease", "timetolive", leaseId, "--keys", asRoot],
    ["user", "list", asRoot],
    ["user", "get", "ann", asRoot],
    ["user", "get", "robot", asRoot],
    ["role", "list", asRoot],
    ["role", "get", "reader", asRoot],
    ["get", "counter", "--user=ann:her password"],
  ];
  const texts: string[] = [];
  for (const command of commands) texts.push(comparable(await ctl(endpoint, command)));
  // Skip the compact revision, for which etcd returns the hash from before the compaction.
  for (const rev of revisions.slice(1)) {
    const line = await ctl(endpoint, [asRoot, "endpoint", "hashkv", `--rev=${rev}`]);
    texts.push(line.split(", ")[1]?.trim() ?? "");
  }
  return texts;
}

/** Returns all changes since the compaction, as a watch reports them. */
async function history(endpoint: string): Promise<string> {
  const words = [asRoot, "watch", "", "--prefix", `--rev=${compactRevision}`, "--prev-kv"];
  const child = spawn(join(realEtcdDirectory, "etcdctl"), ["--endpoints", endpoint, ...words], { env: {} });
  const gone = new Promise((resolve) => child.once("exit", resolve));
  let text = "";
  child.stdout.on("data", (data: Buffer) => {
    text += data.toString("latin1");
  });
  try {
    await expect.poll(() => text.endsWith("counter\nfive\n")).toBe(true);
    return text;
  } finally {
    child.kill("SIGKILL");
    await gone;
  }
}

describe("a backup of etcd", () => {
  let etcd: RealEtcd;
  let directory: string;
  let snapshot: string;
  let leaseId: string;

  beforeAll(async () => {
    etcd = await startRealEtcd({ flags: ["--bcrypt-cost=4"] });
    directory = await mkdtemp(join(tmpdir(), "litecd-backup-"));
    snapshot = join(directory, "etcd.db");
    leaseId = await fill(etcd.endpoint);
    await addUsers(etcd.endpoint);
    await ctl(etcd.endpoint, [asRoot, "snapshot", "save", snapshot]);
  });
  afterAll(async () => {
    await etcd.stop();
    await rm(directory, { recursive: true, force: true });
  });

  it("restores to a three-member litecd cluster that responds as etcd did, also for older revisions and every user", async () => {
    const flags = [...quickTicks, "--unsafe-no-fsync"];
    await using cluster = await Cluster.create({ program: litecd, size: 3, flags });
    const { members } = cluster;
    for (const member of members)
      await run("utl", "snapshot", "restore", snapshot, "--keep-revisions", ...restoreFlags(member, members));
    await Promise.all(members.map((member) => member.start()));
    const [first, second, third] = cluster.endpoints as [string, string, string];
    expect(await dumpState(first, leaseId)).toEqual(await dumpState(etcd.endpoint, leaseId));
    expect(await history(second)).toBe(await history(etcd.endpoint));
    const ann = ["--endpoints", third, "--user=ann:her password"];
    expect(await etcdctl([...ann, "put", "a/new", "v"])).toMatchObject({ exitCode: 0 });
    expect((await etcdctl([...ann, "put", "counter", "v"])).stderr).toContain("permission denied");
    expect((await etcdctl(["--endpoints", third, "--user=ann:wrong", "get", "a"])).stderr).toContain(
      "authentication failed, invalid user ID or password",
    );
    expect(JSON.parse(await ctl(first, [asRoot, "get", "a/new", "-w", "json"]))).toMatchObject({
      kvs: [{ create_revision: revision + 1, version: 1 }],
    });
  });

  it("can be restored with a bumped revision, so that a watch from an old revision fails as compacted", async () => {
    await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
    const bump = ["--bump-revision=1000", "--mark-compacted"];
    await run("utl", "snapshot", "restore", snapshot, ...restoreFlags(member, [member]), ...bump);
    await member.start();
    const watch = await etcdctl(["--endpoints", member.endpoint, asRoot, "watch", "counter", `--rev=${revision}`]);
    expect([watch.exitCode, watch.stderr]).toEqual([5, expect.stringContaining("revision has been compacted")]);
    expect(await ctl(member.endpoint, [asRoot, "get", "counter"])).toBe("counter\nfive\n");
  });

  it("has the same hash, revision and size in snapshot status as with etcdutl", async () => {
    const utl = join(realEtcdDirectory, "etcdutl");
    const theirs = JSON.parse(await captureStdout(utl, ["snapshot", "status", snapshot, "-w", "json"])) as object;
    const ours = JSON.parse(await run("utl", "snapshot", "status", snapshot, "-w", "json")) as object;
    // etcdutl 3.5 counts all records and prints no version. litectl follows 3.6: it counts live keys, and prints an empty version for a
    // file from etcd 3.5.
    expect(ours).toEqual({ ...theirs, totalKey: 6, version: "" });
  });

  it("has the hash that the server reports, as does the database of the stopped server", async () => {
    const output = await ctl(etcd.endpoint, [asRoot, "endpoint", "hashkv"]);
    const hash = `${output.split(", ")[1]?.trim()}, ${revision}, ${compactRevision}\n`;
    expect(await run("utl", "hashkv", snapshot)).toBe(hash);
    expect(await litectl(["utl", "hashkv", etcd.dataDir])).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("member/snap/db is in use by a running etcd"),
    });
    await etcd.kill();
    try {
      const database = join(etcd.dataDir, "member", "snap", "db");
      expect(await run("utl", "hashkv", etcd.dataDir)).toBe(hash);
      const [restored, flags] = [join(directory, "of-database"), ["--skip-hash-check"]];
      await run("utl", "snapshot", "restore", database, "--data-dir", restored, ...flags);
      expect(await run("utl", "hashkv", restored)).toBe(hash);
      expect(await litectl(["utl", "defrag", "--data-dir", etcd.dataDir])).toMatchObject({
        exitCode: 4,
        stderr: expect.stringContaining("is an etcd bbolt database; run this command with etcd's own etcdutl"),
      });
    } finally {
      await etcd.restart();
    }
  });
});

function captureStdout(program: string, argv: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, argv, { stdio: ["ignore", "pipe", "inherit"] });
    let text = "";
    child.stdout.on("data", (data: Buffer) => {
      text += data.toString();
    });
    child.once("error", reject);
    child.once("close", () => resolve(text));
  });
}
