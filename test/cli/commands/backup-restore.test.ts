/** Tests `backup list`, `backup verify` and `backup restore` on backups in a directory. Needs `dist`. */

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createReadStream, mkdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { listStartMarkers } from "../../../src/backup/format/catalog.js";
import { agentTimeline } from "../../../src/backup/format/names.js";
import { writeSnapshot } from "../../../src/backup/format/snapshot.js";
import { readOriginRecord } from "../../../src/server/peer/origin.js";
import { openStateReader } from "../../../src/server/state/file/open-reader.js";
import { BackupFixture, writeChain } from "../../server/offline/backup/backup-fixture.js";
import { BackupWriter, startMs } from "../../support/backup/backup-writer.js";
import { ManagedCluster } from "../../support/managed.js";
import { Member, litectl as program, residentLitecd } from "../../support/member.js";
import { startRealEtcd } from "../../support/real-etcd.js";
import { litectl } from "../captured.js";
import { onTerminal } from "../on-terminal.js";
import { restoreFlags, run } from "../utl/filled-member.js";

/** An encrypted backup that no test changes. */
let backup: BackupFixture;
let identity: string;
beforeAll(async () => {
  backup = await BackupFixture.create({ isEncrypted: true });
  identity = `--identity=${backup.path("key.txt")}`;
  await writeChain(backup.writer);
});
afterAll(() => backup[Symbol.dispose]());

const json = async (...argv: string[]): Promise<unknown> => JSON.parse(await run(...argv, "-w", "json"));
const choice = (text: string) => ({ exitCode: 1, stderr: expect.stringContaining(text) as string });
const span = "from revision 2 at 2026-12-10T00:00:00.000Z to revision 9 at 2026-12-10T00:00:07.000Z";

/** Creates an agent's backup of an etcd with one key. */
async function etcdBackup(value: string): Promise<BackupFixture> {
  const own = await BackupFixture.create({ timeline: agentTimeline(5n) });
  await using etcd = await startRealEtcd();
  await run("put", "from", value, `--endpoints=${etcd.endpoint}`);
  await run("snapshot", "save", own.path("etcd.db"), `--endpoints=${etcd.endpoint}`);
  const file = { content: createReadStream(own.path("etcd.db")), fileBytes: statSync(own.path("etcd.db")).size };
  await writeSnapshot(
    { index: 0, term: 0, kind: "base", revision: 2, timeMs: startMs, clusterId: 5n, ...file },
    own.writer.options,
  );
  return own;
}

async function restoredOrigin(from: BackupFixture, dir = "data") {
  const flags = [`--data-dir=${from.path(dir)}`, "--bump-revision=1999999991"];
  expect(await litectl(["backup", "restore", from.url, ...flags])).toMatchObject({ exitCode: 0 });
  return readOriginRecord(from.path(dir, "member"))?.origin;
}

/** Creates a plain backup with the timelines aaaa… (the chain) and ab00…, which ends a minute later at a revision above a billion. */
async function twoTimelines(): Promise<BackupFixture> {
  const two = await BackupFixture.create();
  await writeChain(two.writer);
  using later = await BackupWriter.open({ path: two.path("store"), timeline: "ab00000000000000" });
  await later.newLeader().mark(60_000).snapshot("base", { revision: 1_000_000_005 });
  return two;
}

/** A module that kills its process when that opens a log segment. */
const killAtReplay = `data:text/javascript,${encodeURIComponent(`
  import files from "node:fs/promises";
  import { syncBuiltinESMExports } from "node:module";
  const { open } = files;
  files.open = (path, ...rest) => (String(path).includes("/log/") ? process.kill(process.pid, "SIGKILL") : open(path, ...rest));
  syncBuiltinESMExports();
`)}`;

describe("backup list", () => {
  it("shows the span, and each object with --objects", async () => {
    expect(await run("backup", "list", backup.url)).toMatch(
      new RegExp(`^Timeline a{16}: 2 snapshots, 4 log segments, [\\d.]+ kB, encrypted\n  cluster c1\n  ${span}\n$`),
    );
    expect(await run("backup", "list", backup.url, "-w", "table")).toMatch(/ 2-9 . +2 .* age /);
    const objects = [
      ["snapshot", 2],
      ["log", 4],
      ["log", 5],
      ["snapshot", 6],
      ["log", 7],
      ["log", 9],
    ];
    expect(await json("backup", "list", backup.url, "--objects")).toMatchObject({
      timelines: [
        { encryption: "age", problems: [], objects: objects.map(([kind, revision]) => ({ kind, revision })) },
      ],
    });
  });

  it("shows problems, and escapes the names of foreign objects", async () => {
    using own = await BackupFixture.create();
    const { segments } = await writeChain(own.writer);
    own.damage(segments[0] ?? "", "deleted");
    writeFileSync(own.path("store/v1/aaaaaaaaaaaaaaaa/log/x\n\u001b[2J"), "");
    const text = await run("backup", "list", own.url);
    expect(text).toMatch(/\n {2}Problem: the object with log entries \d+ to \d+ is missing/);
    expect(text).toContain(String.raw`log/x\x0a\x1b[2J is not a backup object`);
  });
});

describe("the backup commands", () => {
  it.each(["list", "verify", "restore"])("%s fails for a URL without a backup", async (command) => {
    const [empty, mistyped] = [
      await litectl(["backup", command, `${backup.url}-x`]),
      await litectl(["backup", command, "s3:/b"]),
    ];
    expect([empty.exitCode, empty.stdout, mistyped.exitCode]).toEqual([1, "", 128]);
    expect(empty.stderr).toContain(`no backup found at ${backup.url}-x`);
  });

  it.each([
    [["restore", "--at=1m", "--rev=3"], 128, "cannot be set at the same time"],
    [["restore", "--at="], 128, "--at is empty"],
    [["restore", "--output=x", "--name=y"], 128, "--name cannot be used with --output"],
    [["restore", "--bump-revision=0", "--mark-compacted"], 128, "omit --mark-compacted"],
    [["restore", "--timeline=b"], 128, `has no timeline "b"; it has:\n  aaaaaaaaaaaaaaaa  ${span}`],
    [["verify", "--skip-restore", "--rev=3"], 128, "--rev cannot be used with --skip-restore"],
    [["verify", "--skip-timeline=b"], 128, "must match exactly one of aaaa"],
    [["verify", "--skip-timeline=a"], 128, "leaves no timeline"],
    [["verify", "--identity=/dev/null"], 3, "contains no secret key"],
  ])("refuse %j", async ([command = "", ...flags], exitCode, message) => {
    const result = await litectl(["backup", command, backup.url, ...flags]);
    expect(result).toMatchObject({ exitCode, stdout: "", stderr: expect.stringContaining(message) });
  });
});

describe("backup verify", () => {
  it("prints the point and the number of hashes, with the identity from the environment", async () => {
    const env = { LITECTL_IDENTITY: backup.path("key.txt") };
    expect(await litectl(["backup", "verify", backup.url, "--temp-dir", backup.tempDir], env)).toEqual({
      exitCode: 0,
      stderr: "",
      stdout: `Timeline aaaaaaaaaaaaaaaa
  ${span}
Checksums: 6 of 6 objects verified
Trial restore: revision 9 at 2026-12-10T00:00:07.000Z; 8 log entries replayed, 2 recorded hashes matched
No problem found.
`,
    });
  });

  it("passes with a warning for a gap that a new snapshot has ended", async () => {
    using own = await BackupFixture.create();
    await writeChain(own.writer);
    await own.writer.mark(9000).put("unshipped").dropLog().snapshot("base");
    expect(await run("backup", "verify", own.url)).toMatch(/gap between.*\nPassed with 1 warning\.\n$/);
  });

  it("does not report a missing identity as a problem of the backup", async () => {
    expect(await litectl(["backup", "verify", backup.url])).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining("as --identity, or use --skip-restore"),
    });
  });

  it("skips the older objects or the restore", async () => {
    expect(await json("backup", "verify", backup.url, identity, "--skip-older")).toMatchObject({
      checked: 3,
      sound: true,
    });
    expect(await json("backup", "verify", backup.url, "--skip-restore")).toMatchObject({ checked: 6, sound: true });
  });

  it("exits with 1 for a wrong key or an old backup, and with 2 if it cannot check", async () => {
    writeFileSync(backup.path("other.txt"), await generateIdentity());
    const verify = (...flags: string[]) => litectl(["backup", "verify", backup.url, ...flags]);
    const wrong = await verify(`--identity=${backup.path("other.txt")}`, "--max-age=1h");
    expect(wrong.exitCode).toBe(1);
    expect(wrong.stdout).toMatch(/none of the given identities.*\n.*exceeds --max-age 1h0m0s\n2 problems found/);
    expect((await verify(identity, `--identity=${backup.path("other.txt")}`)).exitCode).toBe(0);
    expect(await verify(identity, `--temp-dir=${backup.path("absent")}`)).toMatchObject({ exitCode: 2, stdout: "" });
    const env = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
    await using refusing = createServer((_, response) => response.writeHead(403).end()).listen(0, "127.0.0.1");
    await once(refusing, "listening");
    const url = `s3://bucket/x?endpoint=http://127.0.0.1:${(refusing.address() as AddressInfo).port}`;
    expect(await litectl(["backup", "verify", url], env)).toMatchObject({ exitCode: 2, stdout: "" });
  });

  it("reports the objects that need the previous key", async () => {
    using own = await BackupFixture.create({ isEncrypted: true });
    await writeChain(own.writer);
    const [old] = own.writer.options.recipients;
    const key = await generateIdentity();
    writeFileSync(own.path("new.txt"), key);
    Object.assign(own.writer.options, { recipients: [await identityToRecipient(key)] });
    await own.writer.mark(8000).put("later").ship();
    await own.writer.snapshot("periodic");
    const [before, after] = [`--identity=${own.path("key.txt")}`, `--identity=${own.path("new.txt")}`];
    const verify = (...flags: string[]) => litectl(["backup", "verify", own.url, ...flags]);
    expect(await verify(after)).toMatchObject({
      exitCode: 1,
      stdout: expect.stringContaining(`6 objects up to 2026-12-10T00:00:07.000Z; pass the other key (${old}) as`),
    });
    expect([(await verify(after, before)).exitCode, (await verify(after, "--skip-older")).exitCode]).toEqual([0, 0]);
    const restore = await litectl(["backup", "restore", own.url, before, "--rev=10", `--output=${own.path("x")}`]);
    expect(restore.stderr).toContain(`it was encrypted for ${await identityToRecipient(key)}`);
  });

  it("names the last point before a segment with another key, and reports that segment even if it can be bypassed", async () => {
    using own = await BackupFixture.create({ isEncrypted: true });
    await writeChain(own.writer);
    const { recipients } = own.writer.options;
    const short = await own.writer.mark(8000).put("one").ship();
    Object.assign(own.writer.options, { recipients: [await identityToRecipient(await generateIdentity())] });
    await own.writer.put("two").ship({ first: short.first });
    const verify = () => litectl(["backup", "verify", own.url, `--identity=${own.path("key.txt")}`]);
    const stdout = expect.stringMatching(/pass both keys.*last point that can be restored is revision 10 /);
    expect(await verify()).toMatchObject({ exitCode: 1, stdout });
    const restore = [
      "backup",
      "restore",
      own.url,
      `--identity=${own.path("key.txt")}`,
      `--data-dir=${own.path("new")}`,
    ];
    expect((await litectl(restore)).stderr).toMatch(/is revision 10 at \S+ \(--rev 10\)\n$/);
    Object.assign(own.writer.options, { recipients });
    await own.writer.put("three").ship({ first: short.last + 1 });
    expect(await verify()).toMatchObject({
      exitCode: 1,
      stdout: expect.stringMatching(/Trial restore: revision 12 .*none of the given identities can decrypt 1 object /s),
    });
  });

  it("checks every timeline, so that a running copy does not hide a stale or damaged one", async () => {
    using two = await BackupFixture.create();
    const { segments } = await writeChain(two.writer);
    using copy = await BackupWriter.open({ path: two.path("store"), timeline: "b".repeat(16) });
    const [timeMs, writer] = [Date.now(), { name: "m\n1", host: "drill", clientUrls: ["http://drill:2379"] }];
    await copy.snapshot("base", { timeMs, notes: { writer } });
    expect(await run("backup", "list", two.url)).toContain(
      String.raw`cluster c1, member m\x0a1 on drill (http://drill:2379)`,
    );
    const verify = (...flags: string[]) => litectl(["backup", "verify", two.url, ...flags]);
    for (const flag of ["--rev=5", "--at=2026-12-10T00:00:03Z"])
      expect((await verify(flag)).stdout).toMatch(
        /Trial restore: revision 5 .*latest state was checked.*All 2 timelines passed/s,
      );
    for (const flag of ["--max-age=1h", `--at=${new Date(timeMs).toISOString()}`])
      expect(await verify(flag)).toMatchObject({
        exitCode: 1,
        stdout: expect.stringMatching(/1 of 2 timelines failed: a+\n.* --skip-timeline ID\. Keep its objects/),
      });
    two.damage(segments[0]!, "flipped");
    expect(JSON.parse((await verify("-w=json")).stdout)).toMatchObject({
      timeline: "a".repeat(16),
      timelines: 2,
      sound: false,
      problems: [expect.stringMatching(/^timeline a{16}: /)],
      results: [{ sound: false }, { sound: true, writer: { host: "drill" } }],
    });
    expect(await verify("--max-age=1h", "--skip-timeline=a")).toMatchObject({ exitCode: 0 });
  });
});

describe("backup restore", () => {
  it("creates a data directory from which a member serves the state at a time, with a raised revision", async () => {
    await using member = await Member.create(residentLitecd, ["--unsafe-no-fsync"]);
    const text = await run(
      "backup",
      "restore",
      backup.url,
      identity,
      "--at=2026-12-10T00:00:03.999Z",
      ...restoreFlags(member, [member]),
    );
    expect(text).toMatch(/revision 5\b.*2026-12-10T00:00:03.000Z.*a{16}.*will raise the revision/s);
    expect(text).toMatch(/rehearsal.*--output FILE/s);
    const init = ["bin/litecd.js", "init", "--no-serve", "--advertise=127.0.0.1", `--data-dir=${member.dataDir}`];
    expect(spawnSync(process.execPath, init).stderr.toString()).toContain("backup restore URL --output FILE");
    await member.start();
    const at = `--endpoints=${member.endpoint}`;
    expect(await run("get", "", "--prefix", at)).toBe("a\n2\nb\n1\nc\n1\nleased\n1\n");
    expect([await run("user", "list", at), await run("lease", "list", at)]).toEqual([
      "ann\n",
      "found 1 leases\n0000000000000007\n",
    ]);
    expect(await run("get", "a", "--rev=5", at)).toBe("a\n2\n");
    expect((await litectl(["get", "a", "--rev=1000000008", at])).stderr).toContain("compacted");
  });

  it("refuses a time whose second or millisecond has writes, and names the revisions around them", async () => {
    using own = await BackupFixture.create();
    await own.writer.snapshot("base");
    await own.writer.mark(1000).put("k").mark(3200).put("k").mark(3700).put("k").mark(9000).put("k").ship();
    const restore = (time: string, ...flags: string[]) =>
      litectl(["backup", "restore", own.url, `--at=2026-12-10T00:00:${time}Z`, `--output=${own.path(time)}`, ...flags]);
    expect(await restore("03")).toMatchObject(choice("--rev 2 to leave them out, --rev 4 to include them"));
    expect(await restore("03.700")).toMatchObject(choice("--rev 3 to leave them out, --rev 4 to include them"));
    expect(own.leftovers()).toEqual([]);
    expect((await restore("02")).stdout).toMatch(/^Restored revision 2 /);
    expect((await restore("03.500")).stdout).toMatch(/^Restored revision 3 /);
    expect((await restore("03", "--allow-uncertain")).stdout).toMatch(/^Restored revision 4 /);
  });

  it("keeps later deletions of users alike for all members, and fails if it cannot read them", async () => {
    using own = await BackupFixture.create();
    const { writer } = own;
    await writer.snapshot("base");
    for (const name of ["ada", "bob"])
      writer.command({
        $case: "auth",
        value: { op: { $case: "userAdd", value: { name, passwordHash: "", noPassword: true } } },
      });
    await writer.mark(1000).put("k").ship();
    writer.command({ $case: "auth", value: { op: { $case: "userDelete", value: { name: "ada" } } } });
    const lost = await writer.ship();
    await writer.mark(2000).put("k").ship();
    const restore = (...flags: string[]) => litectl(["backup", "restore", own.url, "--rev=2", ...flags]);
    const users = async (file: string, ...flags: string[]) => {
      expect(await restore(`--output=${own.path(file)}`, ...flags)).toMatchObject({ exitCode: 0 });
      return (await run("export", "--auth", `--from-snapshot=${own.path(file)}`)).match(/(?<="user":")\w+/g);
    };
    expect(await users("kept.db")).toEqual(["bob"]);
    const origin = async (dir: string, ...flags: string[]) => {
      expect(await restore(`--data-dir=${own.path(dir)}`, ...flags)).toMatchObject({ exitCode: 0 });
      return readOriginRecord(own.path(dir, "member"))?.origin;
    };
    const first = await origin("m1");
    expect(await origin("m2")).toEqual(first);
    expect(await origin("m3", "--revive-credentials")).not.toEqual(first);

    rmSync(own.path("store", lost.name));
    const { exitCode, stderr } = await restore(`--output=${own.path("revived.db")}`);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("pass --revive-credentials")]);
    expect(await users("revived.db", "--revive-credentials")).toEqual(["ada", "bob"]);
  });

  it("raises the revision at once and drops the history with --mark-compacted alone", async () => {
    const output = backup.path("marked.db");
    const restored = (await json(
      "backup",
      "restore",
      backup.url,
      identity,
      `--output=${output}`,
      "--mark-compacted",
    )) as { new_revision: number };
    expect(restored.new_revision).toBeGreaterThan(1_000_000_009);
    const read = (revision: number) => litectl(["get", "z", `--rev=${revision}`, `--from-snapshot=${output}`]);
    expect((await read(9)).stderr).toContain("required revision has been compacted");
    expect(await read(restored.new_revision)).toMatchObject({ exitCode: 0 });
    // The file may be used twice, so each cluster from it raises the revision again.
    await run("snapshot", "restore", output, `--data-dir=${backup.path("marked")}`);
    const state = openStateReader({ dir: backup.path("marked", "member"), file: "state-1.db" });
    onTestFinished(() => state.close());
    expect(state.reader.plannedSkip()).toMatchObject({ shared: restored.new_revision });
  });

  it("writes a snapshot file for litecd init, and does not overwrite it", async () => {
    const argv = ["backup", "restore", backup.url, identity, `--output=${backup.path("out.db")}`];
    expect(await json(...argv)).toMatchObject({ revision: 9, new_revision: 10, output: backup.path("out.db") });
    expect(await litectl(argv)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("already exists") });
    await using cluster = await ManagedCluster.empty(["--unsafe-no-fsync"]);
    await cluster.init(await cluster.allocate(), [`--snapshot=${backup.path("out.db")}`]);
    const { header, kvs } = await cluster.connect().raw.kv.range({ key: Buffer.from("z") });
    expect(header?.revision).toBeGreaterThanOrEqual(1_000_000_009n);
    expect(kvs).toHaveLength(1);
  });

  it("needs a timeline if there are several, and raises the revision above all of them", async () => {
    using two = await twoTimelines();
    const argv = ["backup", "restore", two.url, `--output=${two.path("out.db")}`];
    const { exitCode, stderr } = await litectl([...argv, "--timeline=a"]);
    expect([exitCode, stderr]).toEqual([
      128,
      expect.stringContaining(`--timeline:\n  aaaaaaaaaaaaaaaa  ${span}; cluster c1\n  ab00`),
    ]);
    expect(await json(...argv, "--timeline=aa")).toMatchObject({ revision: 9, new_revision: 1e9 + 6 });
    rmSync(two.path("out.db"));
    const typings = [["enough):", "aa\r"]] as const;
    const { output } = await onTerminal([program.command, ...program.args, ...argv, "--bump-revision=0"], { typings });
    expect(output).toMatch(/Restored revision 9 .*\nThe revision was not raised/);
    expect(await json("snapshot", "verify", two.path("out.db"))).toMatchObject({ revision: 9 });
  });

  it("names the timeline that has a point which the chosen one lacks, as does backup verify", async () => {
    using two = await twoTimelines();
    const restore = (at: string) =>
      litectl(["backup", "restore", two.url, `--output=${two.path("x")}`, "--timeline=ab", at]);
    const at = "--at=2026-12-10T00:00:03Z";
    const advice = "another timeline has 2026-12-10T00:00:03.000Z: use --timeline aaaaaaaaaaaaaaaa\n";
    expect(await restore(at)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(advice) });
    expect(await litectl(["backup", "verify", two.url, "--timeline=ab", at])).toMatchObject({
      exitCode: 1,
      stdout: expect.stringContaining(advice),
    });
    expect((await restore("--at=2026-12-10T00:00:30Z")).stderr).toMatch(/first point that can be restored is [^;]*$/);
  });

  it("can be repeated after it was killed, and no member starts from what it left", async () => {
    using own = await BackupFixture.create();
    await writeChain(own.writer);
    await using member = await Member.create(residentLitecd, ["--unsafe-no-fsync"]);
    const output = `--output=${own.path("out.db")}`;
    for (const flags of [restoreFlags(member, [member]), [output]]) {
      const argv = ["--import", killAtReplay, "bin/litectl.js", "backup", "restore", own.url, ...flags];
      expect(spawnSync(process.execPath, argv).signal).toBe("SIGKILL");
    }
    member.launch();
    expect(await member.gone()).toBe(1);
    expect(member.log).toContain("if a restore into it was killed, delete it and restore again");
    await expect.poll(() => own.leftovers(), { timeout: 20_000 }).toEqual([]);
    await run("backup", "restore", own.url, output);
    expect(own.leftovers()).toEqual(["out.db"]);
  });

  it("prints flags that give the other members identical data, or else points to --output", async () => {
    using own = await BackupFixture.create();
    await writeChain(own.writer);
    const cluster = "--initial-cluster=a=http://a:2380,b=http://b:2380";
    const restore = (name: string, dir: string, ...flags: string[]) =>
      run(
        "backup",
        "restore",
        own.url,
        cluster,
        `--name=${name}`,
        `--initial-advertise-peer-urls=http://${name}:2380`,
        `--data-dir=${own.path(dir)}`,
        ...flags,
      );
    const same = (await restore("a", "a")).trimEnd().split("\n").at(-1)?.trim() ?? "";
    expect(same).toBe("--timeline aaaaaaaaaaaaaaaa --rev 9");
    await own.writer.command({ $case: "leaseGrant", value: { id: 9n, ttlSeconds: 60n } }).ship();
    await restore("b", "b", ...same.split(" "));
    expect(await restore("b", "later")).toMatch(
      /Restore once with --output .*\nFor this member, first delete \S+\/later\.\n$/,
    );
    const [first, second, later] = ["a", "b", "later"].map((dir) => readOriginRecord(own.path(dir, "member")));
    expect(second).toEqual(first);
    expect(later).not.toEqual(first);
  });

  it("derives the origin from the point, whichever snapshot the restore starts from", async () => {
    using own = await BackupFixture.create();
    const { periodic } = await writeChain(own.writer);
    // Different versions of litectl may restore the members of one cluster, so this value must never change.
    const origin = "backup-rev9-bump1999999991-2fdafaee";
    expect(await restoredOrigin(own, "periodic")).toBe(origin);
    using _ = own.damage(periodic.name, "flipped");
    expect(await restoredOrigin(own, "base")).toBe(origin);
  });

  it("gives different origins to different timelines, and to different values at one revision", async () => {
    const origins = new Set();
    for (const [timeline, value] of [
      ["a", "1"],
      ["a", "2"],
      ["b", "1"],
    ] as const) {
      using own = await BackupFixture.create({ timeline: timeline.repeat(16) });
      await own.writer.newLeader().mark(0).put("a", value).snapshot("base");
      origins.add(await restoredOrigin(own));
    }
    expect(origins.size).toBe(3);
  });

  it("gives different origins to snapshots of etcd that differ only in a value", async () => {
    using first = await etcdBackup("1");
    using second = await etcdBackup("2");
    expect(await restoredOrigin(first)).not.toBe(await restoredOrigin(second));
  });

  it("converts a snapshot of etcd", async () => {
    using own = await etcdBackup("etcd");
    expect(await own.restore()).toMatchObject({ revision: 2, timeMs: startMs, state: { keys: ["from=etcd"] } });
    await run("backup", "restore", own.url, `--output=${own.path("out.db")}`);
    expect(await json("snapshot", "verify", own.path("out.db"))).toMatchObject({ revision: 2, totalKey: 1 });
  });

  it("refuses a data directory that is not empty", async () => {
    mkdirSync(backup.path("used/member"), { recursive: true });
    const result = await litectl(["backup", "restore", backup.url, identity, `--data-dir=${backup.path("used")}`]);
    expect(result).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("not empty") });
  });
});

it("backup accept-loss needs an index to choose among snapshots with one revision", async () => {
  using idle = await BackupFixture.create();
  const { writer } = idle;
  const { index, revision } = await writer.mark(0).put("a").snapshot("base");
  await writer.newLeader().snapshot("periodic");
  const accept = (...flags: string[]) =>
    litectl(["backup", "accept-loss", idle.url, `--before-rev=${revision}`, ...flags]);
  for (const flags of [[], ["--index=999"]]) expect((await accept(...flags)).stderr).toContain(`--index ${index} `);
  await accept(`--index=${index}`);
  const { store, timeline, signal } = writer.options;
  expect(await listStartMarkers(store, timeline, signal)).toEqual([index]);
});
