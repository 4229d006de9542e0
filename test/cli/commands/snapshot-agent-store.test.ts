/** Tests `snapshot agent` with the URL of an object store. Needs `dist`. */
import { execFile, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { manifestName, newSnapshotName, snapshotFolder } from "../../../src/backup/format/names.js";
import { FileStore } from "../../../src/backup/store/file-store.js";
import { StoreError } from "../../../src/backup/store/types.js";
import { StagingFolder } from "../../../src/cli/snapshot/agent/staging-folder.js";
import { startCredentialService } from "../../support/backup/credential-service.js";
import { startProxiedS3 } from "../../support/backup/proxied-s3.js";
import { s3Error } from "../../support/backup/s3-proxy.js";
import { hasS3Server, startS3Server } from "../../support/backup/s3-server.js";
import { etcdIn } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { realEtcdDirectory, startRealEtcd } from "../../support/real-etcd.js";
import { cacheDirectory } from "../../support/settings.js";
import { litectl } from "../captured.js";
import { FilledMember, run } from "../utl/filled-member.js";
import { Agent, eventsIn } from "./agent-process.js";

let source: FilledMember;
let tempDir: string;
let identityFile: string;
let recipient: string;
/** The timeline of `source`. */
let timeline: string;

beforeAll(async () => {
  source = await FilledMember.start();
  [tempDir, identityFile] = [source.path("temp"), source.path("key.txt")];
  await mkdir(tempDir);
  const identity = await generateIdentity();
  await writeFile(identityFile, identity);
  recipient = await identityToRecipient(identity);
  timeline = String((await once("first")).events[0]?.["timeline"]);
});
afterAll(() => source[Symbol.asyncDispose]());

const dayMs = 24 * 3_600_000;
const url = (name: string): string => pathToFileURL(source.path(name)).href;
const objects = async (name: string, id = timeline) =>
  (await readdir(join(source.path(name), snapshotFolder(id)))).toSorted();
const folderName = (pid: number): string => `litectl-agent-${pid}-${randomBytes(3).toString("hex")}`;
const agentFlags = (endpoint = source.member.endpoint): string[] => ["--endpoints", endpoint, "--temp-dir", tempDir];

async function onceAt(target: string, flags: readonly string[], env: Record<string, string> = {}) {
  const result = await litectl(["snapshot", "agent", "--once", "-w", "json", ...flags, target], env);
  expect(await readdir(tempDir)).toEqual([]);
  return { ...result, events: eventsIn(result.stdout) };
}

const once = (name: string, ...flags: string[]) => onceAt(url(name), [...agentFlags(), ...flags]);

/** Writes the objects of a snapshot that is only listed, and returns their file names: the data, then the manifest. */
async function plant(
  name: string,
  ageDays: number,
  { id = timeline, omit = "", isEncrypted = false, revision = 1 } = {},
): Promise<[string, string]> {
  const info = { index: 0, term: 0, revision, timeMs: Date.now() - ageDays * dayMs, kind: "base" } as const;
  const data = newSnapshotName(id, info, isEncrypted);
  const manifest = manifestName(data, 1, "0".repeat(32));
  await mkdir(join(source.path(name), snapshotFolder(id)), { recursive: true });
  if (omit !== "data") await writeFile(join(source.path(name), data), "x");
  if (omit !== "manifest") await writeFile(join(source.path(name), manifest), "x");
  return [basename(data), basename(manifest)];
}

describe("snapshot agent --once with a URL", () => {
  it("encrypts for every recipient, and passes the object's URL to --after-save", async () => {
    const other = await identityToRecipient(await generateIdentity());
    const noted = source.path("noted");
    const flags = ["--recipient", recipient, "--recipient", other, "--after-save", `printf %s "$1" > '${noted}'`];
    const { exitCode, stderr, events } = await once("encrypted", ...flags);
    expect([exitCode, stderr]).toEqual([0, ""]);
    const [file = "", manifest = ""] = await objects("encrypted");
    expect(file).toMatch(/_rev7_base_.*\.db\.gz\.age$/);
    expect(events).toMatchObject([
      { msg: "snapshot saved", file, revision: 7, keys: 2 },
      { msg: "after-save done", file },
    ]);
    expect(await readFile(noted, "utf8")).toBe(`${url("encrypted")}/${snapshotFolder(timeline)}${file}`);
    const text = await readFile(join(source.path("encrypted"), snapshotFolder(timeline), manifest), "utf8");
    expect(JSON.parse(text)).toMatchObject({ recipients: [recipient, other] });
    await run("backup", "verify", url("encrypted"), "--identity", identityFile);
  });

  it("adds no plaintext to encrypted snapshots", async () => {
    await once("sealed");
    expect((await once("sealed", "--recipient", recipient)).exitCode).toBe(0);
    const before = await objects("sealed");
    expect(await once("sealed")).toMatchObject({
      exitCode: 5,
      events: [{ msg: "snapshot failed", error: expect.stringContaining("are encrypted: pass --recipient") }],
    });
    expect(await objects("sealed")).toEqual(before);
    // A restored cluster can have another id.
    await plant("restored", 1, { id: "agent-0000000000000001", isEncrypted: true });
    expect((await once("restored")).events).toMatchObject([{ error: expect.stringContaining("are encrypted") }]);
  });

  it("applies --keep to the sound snapshots of its own timeline, and removes old leftovers", async () => {
    const foreign = { id: "agent-0000000000000001" };
    const foreignFiles = await plant("count", 9, foreign);
    const [[oldest], kept] = [await plant("count", 5), await plant("count", 4)];
    const [oldDamaged] = await plant("count", 6, { omit: "data" });
    const [, newDamaged] = await plant("count", 3, { omit: "data" });
    const [oldUnfinished] = await plant("count", 2, { omit: "manifest" });
    const [newUnfinished] = await plant("count", 0.5, { omit: "manifest" });
    const uploads = [2, 0.5].map((days) => `.upload-${Date.now() - days * dayMs}-ab.tmp`);
    for (const name of [...uploads, "notes"])
      await writeFile(join(source.path("count"), snapshotFolder(timeline), name), "");
    const [saved, ...removed] = (await once("count", "--keep=2")).events;
    expect(removed.map(({ file, reason }) => [file, reason])).toEqual([
      [oldest, "count"],
      [oldDamaged, "damaged"],
      [oldUnfinished, "unfinished"],
    ]);
    const others = (await objects("count")).filter((name) => !name.startsWith(String(saved?.["file"])));
    expect(others).toEqual([uploads[1], ...kept, newDamaged, newUnfinished, "notes"]);
    expect(await objects("count", foreign.id)).toEqual(foreignFiles);
  });

  it("applies --keep-for, and keeps the new snapshot even if the clock was set back", async () => {
    const [old] = await plant("age", 3);
    await plant("age", 1);
    expect((await once("age", "--keep=0", "--keep-for=2d")).events.slice(1)).toMatchObject([
      { file: old, reason: "age" },
    ]);
    const future = await plant("age", -1);
    const [saved] = (await once("age", "--keep=1")).events;
    expect(await objects("age")).toEqual([saved?.["file"], expect.stringMatching(/\.json$/), ...future]);
  });

  it("protects the snapshots from before each fall of the revision, until they are deleted", async () => {
    const limits = ["--keep=1", "--keep-for=1h"];
    const save = async () => (await once("fall", ...limits)).events;
    const remove = (names: readonly string[]) =>
      Promise.all(names.map((name) => rm(join(source.path("fall"), snapshotFolder(timeline), name))));
    const [low, high] = [await plant("fall", 3), await plant("fall", 2, { revision: 8 })];
    const [first, ...rest] = await save();
    expect(rest).toMatchObject([{ level: "warn", msg: "snapshots protected", files: `${low[0]}* ${high[0]}*` }]);
    // The revisions that remain show no fall.
    await remove(high);
    expect((await save()).slice(1)).toMatchObject([
      { files: `${low[0]}*` },
      { file: first?.["file"], reason: "count" },
    ]);
    await plant("fall", -1, { revision: 9 });
    expect((await save()).slice(1)).toMatchObject([{ count: 3 }]);
    await remove(await objects("fall"));
    expect(await save()).toHaveLength(1);
    expect(await readdir(join(source.path("fall"), "v1", timeline, "protected")).catch(() => [])).toEqual([]);
  });

  it("names the folder of the earlier snapshots once after the cluster ID has changed", async () => {
    const id = "agent-0000000000000001";
    await plant("new-id", 1, { id });
    expect((await once("new-id")).events.slice(1)).toMatchObject([{ msg: "other clusters found", files: id }]);
    expect((await once("new-id")).events).toHaveLength(1);
  });

  it.skipIf(!hasS3Server())("does not count archived snapshots, and removes locked ones later", async () => {
    const { s3, proxy } = await startProxiedS3();
    const save = async (keep: number) =>
      (await onceAt(s3.url("cold"), [...agentFlags(), `--keep=${keep}`], proxy.env)).events;
    const [first, second] = [(await save(2))[0]?.["file"], (await save(2))[0]?.["file"]];
    proxy.archived = new RegExp(`${second}$`);
    const [third, ...rest] = await save(2);
    expect(rest).toMatchObject([{ msg: "snapshots archived", files: `${second}*` }]);
    proxy.locked = new RegExp(`${first}_`);
    expect((await save(1)).slice(2)).toMatchObject([{ file: third?.["file"] }, { file: second, reason: "archived" }]);
    proxy.locked = undefined;
    expect((await save(2)).slice(1)).toMatchObject([{ file: first, reason: "count" }]);
  });

  it.skipIf(!hasS3Server())(
    "finds archived snapshots that are listed as usual, and works without read access",
    async () => {
      const { s3, proxy } = await startProxiedS3();
      const save = async () => (await onceAt(s3.url("tiers"), [...agentFlags(), "--keep=2"], proxy.env)).events;
      const [first, second] = [(await save())[0]?.["file"], (await save())[0]?.["file"]];
      proxy.inject(s3Error(403, "AccessDenied"), new RegExp(`^GET .*${first}$`));
      proxy.inject(s3Error(403, "InvalidObjectState"), new RegExp(`^GET .*${second}$`));
      expect((await save()).slice(1)).toMatchObject([{ msg: "snapshots archived", files: `${second}*` }]);
      proxy.inject(s3Error(403, "AccessDenied"), /^GET [^?]*$/, Infinity);
      expect(await save()).toContainEqual(expect.objectContaining({ file: first, reason: "count" }));
    },
  );

  it.each(["unavailable", "refused"] as const)("saves, but deletes nothing, if a read is %s", async (kind) => {
    await plant(kind, 1);
    using put = vi.spyOn(FileStore.prototype, "put");
    using get = vi.spyOn(FileStore.prototype, "get").mockImplementation(() => {
      throw new StoreError(kind, "cannot read");
    });
    expect((await once(kind, "--keep=1")).events).toMatchObject([
      { msg: "snapshot saved" },
      { msg: "cleanup failed", error: "cannot read" },
    ]);
    expect(await objects(kind)).toHaveLength(4);
    // The retries of a failing read must not delay the snapshot.
    expect(get).toHaveBeenCalledAfter(put);
  });

  it("does not count an archived snapshot that follows many readable ones", async () => {
    for (let ageDays = 3; ageDays < 70; ageDays++) await plant("many", ageDays);
    const [[readable], [archived]] = [await plant("many", 2), await plant("many", 1)];
    using get = vi.spyOn(FileStore.prototype, "get").mockImplementation(async function* (name) {
      if (name.endsWith(archived)) throw new StoreError("archived", "archived");
      yield Buffer.from("x");
    });
    expect((await once("many", "--keep=2")).events[1]).toMatchObject({
      msg: "snapshots archived",
      files: `${archived}*`,
    });
    expect(await objects("many")).toContain(readable);
    expect(await objects("many")).toHaveLength(6);
    expect(get).toHaveBeenCalledTimes(53);
  });

  it("keeps the new snapshot if the clock passes another snapshot's time during the upload", async () => {
    const other = await plant("passed", -1);
    const { now } = Date;
    using upload = vi.spyOn(FileStore.prototype, "upload");
    using _ = vi.spyOn(Date, "now").mockImplementation(() => now() + (upload.mock.calls.length > 0 ? 2 * dayMs : 0));
    const [saved] = (await once("passed", "--keep=1")).events;
    expect(await objects("passed")).toEqual([saved?.["file"], expect.stringMatching(/\.json$/), ...other]);
  });

  it.each(["own", "other"])(
    "adds no plaintext if an old plaintext snapshot of the %s cluster is dated in the future",
    async (whose) => {
      const [name, id] = [`hidden-${whose}`, whose === "own" ? timeline : "agent-0000000000000001"];
      await plant(name, -1, { id });
      await plant(name, 1, { id, isEncrypted: true });
      expect(await once(name)).toMatchObject({
        exitCode: 5,
        events: [{ error: expect.stringContaining("are encrypted") }],
      });
    },
  );

  it("makes backup verify --max-age fail if the agent's clock was far ahead", async () => {
    {
      using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 2 * dayMs);
      await once("ahead");
    }
    expect(await litectl(["backup", "verify", url("ahead"), "--max-age=2h"])).toMatchObject({
      exitCode: 1,
      stdout: expect.stringMatching(/the newest point, .*, is dated 4[78]h\w+ in the future.*\n1 problem found/),
    });
  });

  it("makes verify warn and restore refuse if a wrong clock has put a lower revision last", async () => {
    await using etcd = await startRealEtcd();
    const target = url("reordered");
    const save = () => onceAt(target, agentFlags(etcd.endpoint));
    {
      using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + dayMs);
      await save();
    }
    await etcd.etcdctl(["put", "k", "v"]);
    await save();
    const backup = (...words: string[]) => litectl(["backup", ...words, target]);
    const warning = expect.stringMatching(/the revision fell from 2 to 1 .* before the fall, use --at /);
    expect(await backup("verify")).toMatchObject({ exitCode: 0, stdout: warning });
    const latest = ["restore", "--output", source.path("1.db")];
    expect(await backup(...latest)).toMatchObject({ exitCode: 1, stderr: warning });
    // This restore would be refused if the first had left a file.
    expect(await backup(...latest, "--allow-uncertain")).toMatchObject({ exitCode: 0, stderr: warning });
    expect(await backup("restore", "--output", source.path("2.db"), "--rev=2")).toMatchObject({
      stdout: expect.stringContaining("Restored revision 2 "),
      stderr: "",
    });
  });

  it("keeps a fall visible, and makes restore refuse a revision that lies on both sides of it", async () => {
    const restore = (flag: string) =>
      litectl(["backup", "restore", url("regained"), flag, "--output", source.path(randomBytes(4).toString("hex"))]);
    const timeMs = Date.now() - 3 * dayMs;
    const before = new Date(timeMs).toISOString();
    for (const ms of [timeMs - 1, timeMs]) {
      using _ = vi.spyOn(Date, "now").mockReturnValue(ms);
      await once("regained");
    }
    expect(await restore("--rev=7")).toMatchObject({ exitCode: 0, stderr: "" });
    const folder = join(source.path("regained"), snapshotFolder(timeline));
    await cp(folder, join(folder, "../protected"), { recursive: true });
    await plant("regained", 2);
    await once("regained", "--keep=1");
    expect(await restore("--rev=7")).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(`revision 7 is ambiguous: .*; use --at ${before} or --at \\S+\n`),
    });
    expect((await restore(`--at=${new Date(timeMs + 1).toISOString()}`)).stderr).toContain(`(--at ${before})`);
    expect((await restore(`--at=${before}`)).stdout).toContain(`revision 7 at ${before}`);
    expect((await litectl(["backup", "list", url("regained")])).stdout).toContain(`the fall, use --at ${before}`);
  });

  it("records the revision of an old etcd whose compaction has removed the last change", async () => {
    await using etcd = await startRealEtcd({ program: etcdIn(join(cacheDirectory, "etcd-3.4")) });
    for (const command of ["put a 1", "put b 2", "del b", "compact --physical 4"])
      await etcd.etcdctl(command.split(" "));
    expect((await onceAt(url("compacted"), agentFlags(etcd.endpoint))).events).toMatchObject([{ revision: 4 }]);
    const restored = await litectl(["backup", "restore", url("compacted"), "--rev=4", "--output", source.path("4.db")]);
    expect(restored.stdout).toContain("Restored revision 4 ");
  });

  it("removes nothing and exits with 5 if the upload fails", async () => {
    const planted = [...(await plant("failing", 2)), ...(await plant("failing", 1))];
    using _ = vi.spyOn(FileStore.prototype, "upload").mockRejectedValue(new StoreError("unavailable", "no route"));
    expect(await once("failing", "--keep=1")).toMatchObject({
      exitCode: 5,
      events: [{ level: "warn", msg: "snapshot failed", error: "no route" }],
    });
    expect(await objects("failing")).toEqual(planted);
  });

  it("deletes the manifest first, and reports a refused deletion separately from the snapshot", async () => {
    const [, manifest] = await plant("locked", 1);
    using remove = vi.spyOn(FileStore.prototype, "delete").mockImplementation(async (names) => {
      if (names.length > 0) throw new StoreError("refused", "denied");
    });
    expect(await once("locked", "--keep=1", "--after-save=true")).toMatchObject({
      exitCode: 5,
      events: [{ msg: "snapshot saved" }, { msg: "cleanup failed", error: "denied" }, { msg: "after-save done" }],
    });
    expect(remove.mock.calls.flatMap(([names]) => names)).toEqual([snapshotFolder(timeline) + manifest]);
  });

  it("validates its arguments first", async () => {
    const directory = source.path("plain");
    const cases = [
      [[directory, "--recipient", recipient], 128, "--recipient requires a URL: use file:///dir"],
      [[directory, "--temp-dir", tempDir], 128, "--temp-dir requires a URL"],
      [["gs://bucket/prefix"], 128, "invalid backup URL: use s3://"],
      [["file:/dir"], 128, "invalid backup URL: use s3://"],
      [[url("plain"), "--recipient", "age1abc"], 128, "invalid age recipient"],
      [[url("plain"), "--recipient="], 128, "--recipient is empty"],
      [[url("plain"), "--recipient", recipient, "--temp-dir", directory], 1, "cannot create a temporary folder in"],
    ] as const;
    for (const [argv, exitCode, message] of cases) {
      const result = await litectl(["snapshot", "agent", "--once", "--endpoints", source.member.endpoint, ...argv]);
      expect(result).toMatchObject({ exitCode, stderr: expect.stringContaining(`Error: ${message}`) as string });
    }
    expect(existsSync(directory)).toBe(false);
  });

  it.skipIf(!isInstalled("age"))(
    "stores snapshots of etcd that the backup commands and standard tools read",
    async () => {
      await using etcd = await startRealEtcd();
      await etcd.etcdctl(["put", "k", "v"]);
      const [saved] = (await onceAt(url("etcd"), [...agentFlags(etcd.endpoint), "--recipient", recipient])).events;
      const id = String(saved?.["timeline"]);
      const { stdout: fields } = await etcd.etcdctl(["endpoint", "status", "-w", "fields"]);
      expect(BigInt(id.replace("agent-", "0x"))).toBe(BigInt(/"ClusterID" : (\d+)/.exec(fields)?.[1] ?? ""));

      const object = join(source.path("etcd"), snapshotFolder(id), String(saved?.["file"]));
      const script = 'age -d -i "$1" "$2" | gunzip > "$3" && "$4" snapshot restore "$3" --data-dir "$3.etcd"';
      const args = [identityFile, object, source.path("plain.db"), join(realEtcdDirectory, "etcdutl")];
      await promisify(execFile)("/bin/sh", ["-c", script, "sh", ...args]);

      expect(await run("backup", "list", url("etcd"))).toContain(`Timeline ${id}: 1 snapshot`);
      const read = [url("etcd"), "--identity", identityFile];
      await run("backup", "verify", ...read);
      await run("backup", "restore", ...read, "--bump-revision=0", "--data-dir", source.path("from-etcd"));
      expect(await run("utl", "hashkv", source.path("from-etcd"))).toBe(
        await run("utl", "hashkv", source.path("plain.db")),
      );
    },
  );

  it.skipIf(!hasS3Server())("warns if the credentials of a role cannot be renewed", async () => {
    const { s3, proxy } = await startProxiedS3();
    const service = await startCredentialService(s3.env);
    service.fault = (response, respond) => (proxy.requests.length === 0 ? respond() : response.writeHead(503).end());
    proxy.inject(s3Error(400, "ExpiredToken"));
    expect((await onceAt(s3.url("role"), agentFlags(), { ...proxy.env, ...service.env })).events).toMatchObject([
      { msg: "credentials not refreshed", error: expect.stringContaining("no IMDSv2 token") },
      { msg: "snapshot saved" },
    ]);
  });

  it.skipIf(!hasS3Server())("uploads to S3 and applies retention there", async () => {
    const s3 = await startS3Server();
    await using _ = { [Symbol.asyncDispose]: () => s3.stop() };
    const upload = () => onceAt(s3.url("prod"), [...agentFlags(), "--keep=1", "--recipient", recipient], s3.env);
    const [first] = (await upload()).events;
    expect((await upload()).events).toMatchObject([
      { msg: "snapshot saved" },
      { msg: "snapshot removed", file: first?.["file"] },
    ]);
    const listing = await (await s3.request("GET", "?list-type=2")).text();
    expect(listing.match(/<Key>/g)).toHaveLength(2);
    const argv = ["revert", "foo", "--to=7", "--no-keep", "--from-backup", s3.url("prod"), "--identity", identityFile];
    expect(await litectl([...argv, ...agentFlags()], s3.env)).toMatchObject({ exitCode: 0, stdout: "No change\n" });
  });
});

describe("snapshot agent with a URL", () => {
  it("retries while the store is unusable, and uploads once it is back", async () => {
    await writeFile(source.path("outage"), "not a directory");
    await using agent = new Agent("--interval=300ms", "--keep=1", ...agentFlags(), url("outage"));
    await expect.poll(() => agent.messages).toContain("snapshot failed");
    await rm(source.path("outage"));
    await expect.poll(() => agent.messages).toContain("snapshot removed");
    agent.child.kill("SIGTERM");
    expect(await agent.gone).toBe(0);
    expect(await readdir(tempDir)).toEqual([]);
  });

  it("waits for the next interval after a restart, and removes the folder of a killed agent at once", async () => {
    const parent = source.path("shared-temp");
    const [killed, running] = [folderName(spawnSync("/bin/sh", ["-c", ":"]).pid), folderName(process.pid)];
    for (const name of [killed, running]) await mkdir(join(parent, name), { recursive: true });
    await writeFile(join(parent, killed, "snapshot.db.part"), "plaintext");
    await using agent = new Agent("--endpoints", source.member.endpoint, "--temp-dir", parent, url("first"));
    await expect.poll(() => agent.messages).toEqual(["waiting"]);
    expect(await readdir(parent)).toEqual([running]);
  });

  it.each(["SIGINT", "SIGTERM", "exit"])("removes the plaintext synchronously on %s", async (event) => {
    const emitter: NodeJS.EventEmitter = process;
    const known = emitter.listeners(event);
    using folder = new StagingFolder(tempDir);
    await writeFile(join(folder.path, "snapshot.db"), "plaintext");
    for (const listener of emitter.listeners(event)) if (!known.includes(listener)) listener(event);
    expect([existsSync(folder.path), emitter.listeners(event)]).toEqual([false, known]);
  });
});
