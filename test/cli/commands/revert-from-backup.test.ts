/** Tests `revert --from-backup` with snapshots from `snapshot agent`, and with a continuous backup. */
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, op } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { BackupWriter, startMs } from "../../support/backup/backup-writer.js";
import { litecd, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { restoreFlags } from "../utl/filled-member.js";
import { eventsIn } from "./agent-process.js";
import { onServers } from "./on-servers.js";

let directory: string;
let recipient: string;
const path = (name: string): string => join(directory, name);
const newUrl = (): string => pathToFileURL(path(randomBytes(4).toString("hex"))).href;
const containing = (text: string): string => expect.stringContaining(text) as string;
const outcomes = ({ stdout }: { stdout: string }): string[] =>
  eventsIn(stdout).map(({ key, outcome }) => `${key} ${outcome}`);

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-revert-"));
  await mkdir(path("temp"));
  const identity = await generateIdentity();
  await writeFile(path("key.txt"), identity);
  recipient = await identityToRecipient(identity);
});
afterAll(() => rm(directory, { recursive: true, force: true }));

onServers((server) => {
  const { run, pairs } = server;

  /** Takes an encrypted snapshot, and returns a function that reverts to it. */
  async function backUp() {
    const url = newUrl();
    const [saved] = eventsIn(
      await server.output("snapshot", "agent", "--once", "-w=json", "--recipient", recipient, url),
    );
    const revision = String(saved?.["revision"]);
    const flags = ["--from-backup", url, "--to", revision, "--identity", path("key.txt"), "--temp-dir", path("temp")];
    const revert = async (...argv: string[]) => {
      const result = await run("revert", "--values", "--no-keep", ...argv, ...flags);
      expect(await readdir(path("temp"))).toEqual([]);
      return result;
    };
    return { revert, url, revision, timeline: String(saved?.["timeline"]) };
  }

  it("chooses the agent's timeline by the cluster ID", async () => {
    await server.client.put("k", "old");
    const { revert, url, timeline } = await backUp();
    using other = await BackupWriter.open({ path: fileURLToPath(url), timeline: "agent-00000000000000c1" });
    await other.snapshot("base");
    expect(await revert("k")).toMatchObject({ exitCode: 0, stderr: containing(`Using timeline ${timeline}`) });
  });

  it("reverts a prefix and a single key after the history was compacted", async () => {
    const { client } = server;
    for (const key of ["a/changed", "a/deleted", "a/same", "a0", "b"]) await client.put(key, "old");
    const { revert, revision, timeline } = await backUp();
    for (const key of ["a/changed", "a/new", "a0", "b", "c"]) await client.put(key, "new");
    await client.compact((await client.delete("a/deleted")).header.revision);
    const before = await pairs();
    const dryRun = await revert("--prefix", "a/", "--dry-run");
    expect(dryRun.stdout).toContain("a/changed\n-new\n+old\na/deleted\n+old\na/new: kept");
    expect(dryRun.stdout).toContain(
      `Dry run: 2 keys restored to revision ${revision} of the backup, and 0 keys deleted\n`,
    );
    expect(dryRun.stderr).toMatch(
      new RegExp(`^Read revision ${revision} at \\S+Z from timeline ${timeline} of the backup.\n$`),
    );
    expect(await pairs()).toEqual(before);
    const done = await revert("--prefix", "a/", "--delete-new", "-w=json");
    expect(outcomes(done)).toEqual(["a/changed written", "a/deleted written", "a/new deleted"]);
    expect(await revert("b")).toMatchObject({ exitCode: 0, stdout: "@@ -1 +1 @@\n-new\n+old\nOK\n" });
    expect(outcomes(await revert("c", "-w=json"))).toEqual(["c deleted"]);
    expect(await pairs()).toEqual(["a/changed=old", "a/deleted=old", "a/same=old", "a0=new", "b=old"]);
  });

  it("skips deleted keys that had a lease in the backup", async () => {
    const { client } = server;
    const [alive, ended] = [await client.leases.grant(600), await client.leases.grant(600)];
    await client.put("alive", "a", { lease: alive });
    await client.put("ended", "e", { lease: ended });
    const { revert } = await backUp();
    await ended.revoke();
    await client.delete("alive");
    expect(outcomes(await revert("--prefix", "", "-w=json"))).toEqual(["alive released", "ended released"]);
    expect(await revert("ended")).toMatchObject({ exitCode: 1, stderr: containing("it had a lease") });
    await revert("ended", "--no-leases");
    await alive.revoke();
    expect(await pairs()).toEqual(["ended=e"]);
  });

  it("skips keys that changed after --until, and rejects a compacted --until before it reads the backup", async () => {
    const { client } = server;
    for (const key of ["fixed", "wrong"]) await client.put(key, "old");
    const { revert } = await backUp();
    await client.put("fixed", "bad");
    const until = `--until=${(await client.put("wrong", "bad")).header.revision}`;
    const { header } = await client.put("fixed", "fixed");
    expect(await revert("--prefix", "", until)).toMatchObject({ exitCode: 1, stdout: containing("fixed: skipped") });
    expect(await pairs()).toEqual(["fixed=fixed", "wrong=old"]);
    await client.compact(header.revision);
    const refused = await run("revert", "--prefix", "", until, "--to=1", "--from-backup", newUrl());
    expect(refused).toMatchObject({ exitCode: 1, stderr: containing("has been compacted") });
  });

  it("restores more keys and bytes than fit in one page", async () => {
    const { client } = server;
    const keys = Array.from({ length: 1100 }, (_, at) => `many/${at}`);
    for (let at = 0; at < keys.length; at += 100)
      await client.txn({ then: keys.slice(at, at + 100).map((key) => op.put(key, key)) });
    for (let at = 0; at < 6; at++) await client.put(`large/${at}`, `${at}`.repeat(1_000_000));
    const before = (await pairs()).join();
    const { revert } = await backUp();
    await client.delete({ all: true });
    expect((await revert("--prefix", "")).stdout.slice(-200)).toMatch(/OK, 1106 keys restored .*\(not atomic\)\n$/);
    expect((await pairs()).join() === before).toBe(true);
  });
});

it("reverts a restored cluster to a time that its predecessor backed up", async () => {
  const url = newUrl();
  const from = ["--from-backup", url, "--no-keep"];
  await using member = await Member.create(litecd, [
    "--unsafe-no-fsync",
    `--backup-url=${url}`,
    "--backup-interval=100ms",
  ]);
  await member.start();
  const run = (...argv: string[]) => litectl([...argv, "--endpoints", member.endpoint]);
  const list = async () => (await litectl(["backup", "list", url])).stdout;
  await expect.poll(list).toContain("revision 1");
  await run("put", "k", "good");
  await expect.poll(list).toContain("revision 2");
  const at = new Date().toISOString();
  await run("put", "k", "bad");
  await expect.poll(list).toContain("revision 3");
  const timeline = /^Timeline (\w+)/.exec(await list())?.[1] ?? "";
  await member.end("SIGTERM");
  await rm(member.dataDir, { recursive: true });
  expect(await litectl(["backup", "restore", url, ...restoreFlags(member, [member])])).toMatchObject({ exitCode: 0 });
  await member.start();
  expect(await run("revert", "k", "--to=9")).toMatchObject({ exitCode: 1, stderr: containing("has been compacted") });
  const reverted = await run("revert", "k", "--at", at, ...from, "--timeline", timeline, "--values");
  expect(reverted).toMatchObject({ exitCode: 0, stdout: "@@ -1 +1 @@\n-bad\n+good\nOK\n" });
  expect(reverted.stderr).toMatch(/^Read revision 2 at /);
  // Both timelines have the same cluster ID.
  const { revision } = JSON.parse((await run("get", "k", "-w=json")).stdout).header;
  await expect.poll(list).toContain(`revision ${revision}`);
  await run("put", "k", "worse");
  const own = ["revert", "k", `--to=${revision}`, ...from];
  expect(await run(...own)).toMatchObject({ exitCode: 0, stderr: containing("to which this cluster writes") });
  for (const command of [
    "user add root:r",
    "user grant-role root root",
    "user add ann:a",
    "role add app",
    "role grant-permission app readwrite k",
    "user grant-role ann app",
    "auth enable",
  ])
    await run(...command.split(" "));
  expect(await run(...own, "--user=ann:a")).toMatchObject({
    exitCode: 128,
    stderr: containing("choose one with --timeline"),
  });
});

describe("with a continuous backup of another cluster", () => {
  const timeline = "00000000000000a1";
  let from: string[];
  beforeAll(async () => {
    from = ["--from-backup", pathToFileURL(path("continuous")).href, `--temp-dir=${directory}`];
    using writer = await BackupWriter.open({ path: path("continuous"), timeline });
    await writer.snapshot("base");
    for (const [at, value] of ["one", "two", "three"].entries()) writer.mark(10_000 * (at + 1)).put("k", value);
    await writer.ship();
    using other = await BackupWriter.open({ path: path("continuous"), timeline: "00000000000000b2" });
    await other.snapshot("base");
  });

  it("reverts to a time or to a revision that the cluster has not reached", async () => {
    await using server = await startTestServer();
    await using client = createClient({ endpoints: server.endpoint });
    const revert = (...argv: string[]) => litectl(["revert", "k", ...from, "--endpoints", server.endpoint, ...argv]);
    expect(await revert("--rev=4")).toMatchObject({ exitCode: 128, stderr: containing("choose one with --timeline") });
    const { exitCode } = await revert("--rev=4", "--timeline", timeline);
    expect([exitCode, (await client.get("k"))?.value]).toEqual([0, "three"]);
    const at = new Date(startMs + 25_000).toISOString();
    expect(await revert("--at", at, "--timeline", timeline)).toMatchObject({
      stderr: containing("Read revision 3 at "),
    });
    const beyond = await revert("--to=5", "--timeline", timeline);
    expect(beyond).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/the last point that can be restored is revision 4 at \S+ \(--to 4\)/),
    });
    expect((await client.get("k"))?.value).toBe("two");
  });

  it("refuses the backup unless its timeline is named", async () => {
    await using server = await startTestServer();
    using writer = await BackupWriter.open({ path: path("foreign"), timeline });
    await writer.snapshot("base");
    const argv = ["revert", "k", "--to=1", "--from-backup", pathToFileURL(path("foreign")).href];
    expect(await litectl([...argv, "--endpoints", server.endpoint])).toMatchObject({
      exitCode: 128,
      stderr: expect.stringMatching(`is from cluster c1, but this is cluster .* add --timeline ${timeline}`),
    });
  });

  it("needs the confirmation of a protected context and a login before it reads the backup", async () => {
    await using server = await startTestServer({ auth: true });
    const env = { XDG_CONFIG_HOME: path("config") };
    await litectl(["context", "add", "prod", "--protected", "--endpoints", server.endpoint], env);
    const argv = ["revert", "k", "--to=2", "--from-backup", newUrl(), "--context=prod"];
    expect((await litectl(argv, env)).stderr).toContain("pass --confirm-context prod");
    expect((await litectl([...argv, "--dry-run"], env)).stderr).toContain("user name is empty");
  });

  it.each([
    ["--to=2 --identity=key.txt", "--identity requires --from-backup"],
    ["--to=2 --timeline=a1", "--timeline requires --from-backup"],
    ["--to=2 --temp-dir=.", "--temp-dir requires --from-backup"],
    ["--to=2 --rev=2", "--rev is another name for --to"],
    ["--to=2 --from-backup=", "--from-backup is empty"],
    ["--to=2 --from-backup=backups", "invalid backup URL"],
    ["--from-backup=file:///none", "'revert' needs --to"],
    ["--from-backup=file:///none --at=", "--at is empty"],
    ["--from-backup=file:///none --at=soon", "invalid time"],
    ["--from-backup=file:///none --at=14:02 --rev=2", "`--at` and `--rev` cannot be set"],
    ["--from-backup=file:///none --to=2 --prefix --until=0", "--until needs a revision"],
  ])("rejects %s before it connects", async (flags, message) => {
    const result = await litectl(["revert", "k", ...flags.split(" "), `--endpoints=unix://${path("no.sock")}`]);
    expect(result).toMatchObject({ exitCode: 128, stderr: containing(`Error: ${message}`) });
  });
});
