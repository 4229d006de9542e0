/** Tests `snapshot convert`: the real etcdutl restores its output, and the real etcd serves it. Needs `dist`. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { bytes, createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { BackupFolder, caughtUp } from "../../cluster/backup/backup-folder.js";
import { Archive, describeStore as describeArchived, releases } from "../../cluster/released/archives.js";
import { etcdIn, Member, residentLitecd } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { litectl } from "../captured.js";
import { restoreFlags, run } from "../utl/filled-member.js";

const flags = ["--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"];
const etcdutl = (...argv: string[]): string =>
  execFileSync(join(realEtcdDirectory, "etcdutl"), argv, { encoding: "utf8", stdio: "pipe" });

async function describeStore(client: EtcdClient) {
  const { hash, compactRevision, header } = await client.raw.maintenance.hashKV({});
  const { kvs } = await client.as(bytes).list({ all: true });
  const leases = await Promise.all((await client.leases.list()).map((id) => client.leases.timeToLive(id)));
  return {
    hash,
    compactRevision,
    revision: header?.revision,
    keys: kvs.map(({ key, value, createRevision, modRevision, version, lease }) =>
      [key, value.length, createRevision, modRevision, version, lease].join(),
    ),
    leases: leases.map((lease) => `${lease?.id} ${lease?.grantedTtl}`).toSorted(),
  };
}

/** Converts a snapshot of the member, and starts etcd from it. */
async function moveToEtcd(member: Member, ...saveFlags: string[]): Promise<Member> {
  const [saved, converted] = ["litecd.db", "etcd.db"].map((name) => join(member.directory, name)) as [string, string];
  await run("snapshot", "save", saved, "--endpoints", member.endpoint, "--command-timeout=60s", ...saveFlags);
  return await startEtcdFrom(saved, converted);
}

async function startEtcdFrom(saved: string, converted: string): Promise<Member> {
  await run("snapshot", "convert", "--to", "etcd", saved, converted);
  // This command checks the consistency of every page.
  etcdutl("snapshot", "status", converted);
  const etcd = await Member.create(etcdIn(realEtcdDirectory), flags);
  etcdutl("snapshot", "restore", converted, ...restoreFlags(etcd, [etcd]));
  await etcd.start();
  return etcd;
}

async function startLitecd(...more: string[]): Promise<Member> {
  const member = await Member.create(residentLitecd, [...flags, ...more]);
  await member.start();
  return member;
}

async function putMany(client: EtcdClient, count: number): Promise<void> {
  for (let at = 0; at < count; at += 100) {
    const then = Array.from({ length: 100 }, (_, n) => op.put(`many/${at + n}`, "v".repeat((at + n) % 300)));
    await client.txn({ then });
  }
}

const stores: Record<string, (client: EtcdClient) => Promise<unknown>> = {
  "that is empty": async () => {},
  "with values of 1 MiB and leases": async (client) => {
    for (const id of [7n, -7n, 2n ** 62n]) await client.leases.grant(600, { id, keepAlive: false });
    for (let n = 0; n < 12; n++) await client.as(bytes).put(`large/${n % 7}`, Buffer.alloc(2 ** 20 - n, n));
    await client.put("leased", "", { lease: 7n });
  },
  "with a tree of three levels, compacted at a deletion": async (client) => {
    await putMany(client, 6_000);
    const { header } = await client.delete({ prefix: "many/1" });
    await putMany(client, 300);
    await client.compact(header.revision);
  },
  "whose last change was compacted": async (client) => {
    await client.put("kept", "1");
    await client.put("gone", "1");
    await client.compact((await client.delete("gone")).header.revision, { physical: true });
  },
};

const outputs = async ({ endpoint }: Member) => {
  const all = [];
  for (const words of [
    "auth status --user=root:secret",
    "user list --user=root:secret",
    "role get rôle --user=root:secret",
    "user get änn --user=änn:hers",
    "put b 1 --user=änn:hers",
    "put a/1 1 --user=änn:hers",
    "get b --user=änn:wrong",
    "get b --user=robot:x",
    "get b",
  ]) {
    const { exitCode, stdout } = await litectl([...words.split(" "), "--endpoints", endpoint]);
    all.push({ exitCode, stdout });
  }
  return all;
};

const convert = (...argv: string[]) => litectl(["snapshot", "convert", ...argv]);

describe("snapshot convert", () => {
  it.each(Object.entries(stores))("gives etcd a store %s", async (_, fill) => {
    await using member = await startLitecd();
    await using ours = createClient({ endpoints: member.endpoint });
    await fill(ours);
    await using etcd = await moveToEtcd(member);
    await using theirs = createClient({ endpoints: etcd.endpoint });
    expect(await describeStore(theirs)).toEqual(await describeStore(ours));
    // etcd can change the tree, and merges its pages when keys are deleted.
    for (const client of [ours, theirs]) {
      await client.delete({ prefix: "many/" });
      await client.compact((await client.put("later", "1")).header.revision, { physical: true });
      await client.put("later", "2");
    }
    expect(await describeStore(theirs)).toEqual(await describeStore(ours));
  });

  it.each(releases)("reads a snapshot of the release %s", async (release) => {
    using archive = Archive.unpack(release, "files");
    await using etcd = await startEtcdFrom(archive.path("snapshot.db"), archive.path("etcd.db"));
    await using theirs = createClient({ endpoints: etcd.endpoint });
    expect(await describeArchived(theirs)).toEqual(archive.expected);
  });

  it("reads the output of backup restore", async () => {
    using folder = new BackupFolder();
    await using member = await startLitecd(...folder.flags);
    await using ours = createClient({ endpoints: member.endpoint });
    await caughtUp(member);
    await putMany(ours, 300);
    await ours.put("leased", "", { ttl: 600 });
    await caughtUp(member);
    const restored = join(member.directory, "restored.db");
    await run("backup", "restore", folder.url, "--output", restored);
    await using etcd = await startEtcdFrom(restored, `${restored}.etcd`);
    await using theirs = createClient({ endpoints: etcd.endpoint });
    const converted = await describeStore(theirs);
    const { revision } = converted;
    expect(revision).toBeGreaterThan(1_000_000_000n);
    expect(converted).toEqual({ ...(await describeStore(ours)), revision, compactRevision: revision });
  });

  it("leaves out what an unfinished compaction has yet to delete", async () => {
    await using member = await startLitecd("--compaction-batch-limit=1", "--compaction-sleep-interval=1h");
    await using ours = createClient({ endpoints: member.endpoint });
    for (let n = 0; n < 10; n++) await ours.put("key", `obsolete ${n}`);
    await ours.compact((await ours.put("key", "current")).header.revision);
    await ours.put("other", "1");
    await using etcd = await moveToEtcd(member);
    await using theirs = createClient({ endpoints: etcd.endpoint });
    expect(await describeStore(theirs)).toEqual(await describeStore(ours));
    expect(readFileSync(join(member.directory, "litecd.db")).includes("obsolete 8")).toBe(true);
    expect(readFileSync(join(member.directory, "etcd.db")).includes("obsolete")).toBe(false);
  });

  it("keeps a bumped revision", async () => {
    await using first = await startLitecd();
    const saved = join(first.directory, "first.db");
    await run("put", "key", "1", "--endpoints", first.endpoint);
    await run("snapshot", "save", saved, "--endpoints", first.endpoint);
    await using member = await Member.create(residentLitecd, flags);
    await run(
      "snapshot",
      "restore",
      saved,
      "--bump-revision=1000",
      "--mark-compacted",
      ...restoreFlags(member, [member]),
    );
    await member.start();
    await using etcd = await moveToEtcd(member);
    await using ours = createClient({ endpoints: member.endpoint });
    await using theirs = createClient({ endpoints: etcd.endpoint });
    expect(await describeStore(theirs)).toEqual({ ...(await describeStore(ours)), revision: 1002n });
    expect((await theirs.put("key", "2")).header.revision).toBe(1003n);
  });

  it("keeps users, passwords, roles and permissions", async () => {
    await using member = await startLitecd();
    for (const words of [
      "user add root:secret",
      "user grant-role root root",
      "user add änn:hers",
      "user add robot --no-password",
      "role add rôle",
      "role grant-permission rôle write x --from-key",
      "role grant-permission rôle read a/ --prefix",
      "role grant-permission rôle readwrite b",
      "user grant-role änn rôle",
      "auth enable",
    ])
      await run(...words.split(" "), "--endpoints", member.endpoint);
    await using etcd = await moveToEtcd(member, "--user=root:secret");
    const theirs = await outputs(etcd);
    expect(theirs).toEqual(await outputs(member));
    expect(theirs.map(({ exitCode }) => exitCode)).toEqual([0, 0, 0, 0, 0, 1, 2, 2, 1]);
  });

  it("reports what etcd cannot hold, and refuses bad input without writing anything", async () => {
    await using member = await startLitecd();
    const [saved, converted, other] = ["s.db", "e.db", "o.db"].map((name) => join(member.directory, name)) as [
      string,
      string,
      string,
    ];
    await run("snapshot", "save", saved, "--endpoints", member.endpoint);
    expect(await convert("--to=etcd", saved, converted)).toEqual({
      exitCode: 0,
      stdout: `Converted the snapshot at revision 1 to ${converted}\n`,
      stderr: expect.stringMatching(
        /^etcd cannot hold the times and authors of revisions, so they were left out\. History .* is compacted\.\netcd stores values uncompressed, so its --quota-backend-bytes must be well above \d+ kB\.\n$/,
      ),
    });
    expect(statSync(converted).mode & 0o777).toBe(0o600);
    const damaged = join(member.directory, "damaged.db");
    writeFileSync(damaged, readFileSync(saved).fill(1, 5000, 5001));
    for (const [argv, message] of [
      [[saved, other], "needs --to etcd"],
      [["--to=etcd", saved], "expects two arguments"],
      [["--to=etcd", saved, "-"], "cannot write to stdout"],
      [["--to=etcd", saved, saved], "is the input"],
      [["--to=etcd", saved, member.directory], "is not a regular file"],
      [["--to=etcd", converted, other], "is already an etcd snapshot"],
      [["--to=etcd", damaged, other], "expected sha256"],
      [["--to=etcd", `${saved}.missing`, other], "no such file"],
    ] as const) {
      const { exitCode, stderr } = await convert(...argv);
      expect([exitCode > 0, stderr]).toEqual([true, expect.stringContaining(message)]);
    }
    expect([other, `${other}.part`].filter(existsSync)).toEqual([]);
  });
});
