/** Tests `export`, `import` and `diff` between litecd and etcd, in both directions. */
import { execFile } from "node:child_process";
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { bytes, createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { litectl as program } from "../../support/member.js";
import { type RealEtcd, startRealEtcd } from "../../support/real-etcd.js";
import { onlyServer } from "../../support/settings.js";
import { writeStdin } from "../../support/write-stdin.js";
import { type Captured, litectl } from "../captured.js";

let directory: string;
let ours: TestServer;
let theirs: TestServer | RealEtcd;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-moving-"));
  ours = await startTestServer();
  theirs = await (onlyServer === "litecd" ? startTestServer() : startRealEtcd());
});
afterAll(async () => {
  await Promise.all([ours[Symbol.asyncDispose](), theirs[Symbol.asyncDispose]()]);
  await rm(directory, { recursive: true, force: true });
});

/** Runs litectl as a child process with `input` as stdin. */
function piped(argv: readonly string[], input: string | Buffer): Promise<Captured> {
  return new Promise((resolve) => {
    const child = execFile(program.command, [...program.args, ...argv], (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
    writeStdin(child, input);
  });
}

const file = (): string => join(directory, "export.jsonl");

const directions = [
  { name: "from etcd to litecd", endpoints: () => [theirs.endpoint, ours.endpoint] as const },
  { name: "from litecd to etcd", endpoints: () => [ours.endpoint, theirs.endpoint] as const },
];

describe.each(directions)("$name", ({ endpoints }) => {
  let source: EtcdClient;
  let destination: EtcdClient;
  let from: string;
  let to: string;
  beforeAll(() => {
    [source, destination] = endpoints().map((endpoint) => createClient({ endpoints: endpoint })) as [
      EtcdClient,
      EtcdClient,
    ];
    [from, to] = endpoints().map((endpoint) => `--endpoints=${endpoint}`) as [string, string];
  });
  beforeEach(async () => {
    for (const client of [source, destination]) {
      await client.delete({ all: true });
      for (const id of await client.leases.list()) await client.leases.revoke(id);
      for (const name of await client.auth.users.list()) await client.auth.users.delete(name);
      for (const name of await client.auth.roles.list()) await client.auth.roles.delete(name);
    }
  });
  afterAll(() => Promise.all([source.close(), destination.close()]));

  const exported = (...flags: readonly string[]): Promise<Captured> => litectl(["export", from, file(), ...flags]);
  const imported = (...flags: readonly string[]): Promise<Captured> => litectl(["import", to, file(), ...flags]);
  const compared = (...flags: readonly string[]): Promise<Captured> => {
    return litectl(["diff", from, to.replace("--endpoints=", ""), ...flags]);
  };

  it("counts leases without keys in a dry run as in the import", async () => {
    await source.leases.grant(600, { keepAlive: false });
    await exported();
    expect((await imported("--dry-run")).stdout).toBe("Would import 0 keys, 1 lease\n");
    expect(await destination.leases.list()).toEqual([]);
    expect((await imported()).stdout).toBe("Imported 0 keys, 1 lease\n");
    expect(await imported("--prefix=dev/", "--dest-prefix=qa")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining('"dev/x" would become "qax"'),
    });
  });

  it("imports the output of get -w json", async () => {
    await source.as(bytes).put(Uint8Array.of(0xff, 0, 1), Uint8Array.of(0x80, 0x0a));
    await source.put("a", "");
    const { stdout } = await litectl(["get", "", "--prefix", "-w=json", from]);
    await writeFile(file(), stdout);
    await expect(imported()).resolves.toEqual({ exitCode: 0, stdout: "Imported 2 keys\n", stderr: "" });
    await expect(compared()).resolves.toMatchObject({ stdout: "2 keys compared, all identical\n" });
  });

  it("transfers binary keys, leases, users and roles, after which diff finds no differences", async () => {
    const lease = await source.leases.grant(600, { keepAlive: false });
    const idle = await source.leases.grant(500, { keepAlive: false });
    await source.as(bytes).put(Uint8Array.of(0xff, 0, 1), Uint8Array.of(0x80, 0x0a));
    await source.put("a", "");
    await source.put("session", "ada", { lease });
    const many = Array.from({ length: 150 }, (_, index) => `many/${index}`);
    await Promise.all(many.map((name, index) => source.put(name, "x".repeat(index * 100))));
    await source.auth.roles.add("reader");
    await source.auth.roles.grant("reader", { kind: "read", range: { prefix: "many/" } });
    await source.auth.users.add("ada", { password: "love" });
    await source.auth.users.grant("ada", "reader");

    await expect(exported("--auth")).resolves.toMatchObject({ exitCode: 0, stderr: "" });
    expect((await stat(file())).mode & 0o777).toBe(0o600);
    await expect(imported("--auth")).resolves.toEqual({
      exitCode: 0,
      stdout: "Imported 153 keys, 2 leases, 1 user and 1 role\n",
      stderr: "",
    });
    const same = { exitCode: 0, stdout: "153 keys compared, all identical\n", stderr: "" };
    await expect(compared("--leases")).resolves.toEqual(same);
    const found = await destination.leases.timeToLive(lease.id, { keys: true });
    expect(found).toMatchObject({ grantedTtl: 600, keys: [new TextEncoder().encode("session")] });
    await expect(destination.leases.timeToLive(idle.id)).resolves.toMatchObject({ grantedTtl: 500 });
    await expect(destination.auth.users.get("ada")).resolves.toEqual({ name: "ada", roles: ["reader"] });
    await expect(destination.auth.roles.get("reader")).resolves.toEqual(await source.auth.roles.get("reader"));
  });

  it("rejects a truncated export, resumes a partial import, and writes nothing when repeated", async () => {
    for (const name of ["a", "b", "c", "d"]) await source.put(name, name);
    await exported();
    const text = await readFile(file(), "utf8");
    const cut = text.split("\n").slice(0, 3).join("\n");
    await expect(piped(["import", to, "--max-txn-ops=1"], `${cut}\n`)).resolves.toEqual({
      exitCode: 3,
      stdout: "",
      stderr: "Error: invalid export: it is truncated after line 3: its last line is missing\n",
    });
    expect(await destination.count({ all: true })).toBe(0);
    await destination.put("a", "a");
    await expect(imported()).resolves.toMatchObject({ stdout: "Imported 4 keys (unchanged: 1)\n" });
    const { header } = await destination.list({ all: true });
    await expect(imported()).resolves.toMatchObject({ stdout: "Imported 4 keys (unchanged: 4)\n" });
    expect((await destination.list({ all: true })).header.revision).toBe(header.revision);
  });

  it("refuses, skips or overwrites existing keys that differ, according to --existing", async () => {
    await source.put("a", "new");
    await source.put("b", "new");
    await destination.put("b", "old");
    await exported();
    const refused = {
      exitCode: 1,
      stdout: "",
      stderr: 'Error: key "b" already exists at the destination and differs\n',
    };
    await expect(imported()).resolves.toEqual(refused);
    await expect(imported("--dry-run")).resolves.toEqual(refused);
    await expect(destination.get("a")).resolves.toBeUndefined();
    await expect(imported("--existing=overwrite", "--dry-run", "-w=json")).resolves.toMatchObject({
      stdout: '{"written":1,"unchanged":0,"replaced":1,"kept":0,"expired":0,"auth":0,"leases":0}\n',
    });
    await expect(imported("--existing=skip")).resolves.toMatchObject({
      stdout: "Imported 1 key (skipped because they already exist and differ: 1)\n",
    });
    await expect(destination.get("b")).resolves.toMatchObject({ value: "old" });
    await expect(compared()).resolves.toEqual({
      exitCode: 1,
      stdout: "~ b\n2 keys compared: 1 identical, 0 missing, 0 surplus, 1 changed\n",
      stderr: "",
    });
    await expect(imported("--existing=overwrite")).resolves.toMatchObject({
      stdout: "Imported 2 keys (replaced: 1; unchanged: 1)\n",
    });
    await expect(compared()).resolves.toMatchObject({ exitCode: 0 });
  });

  it("maps one prefix to another", async () => {
    await source.put("app/a", "1");
    await source.put("app/b", "2");
    await source.put("apple", "3");
    await destination.put("copy/c", "4");
    await exported("--prefix=app");
    const move = ["--prefix=app/", "--dest-prefix=copy/"];
    await expect(imported(...move)).resolves.toMatchObject({ stdout: "Imported 2 keys\n" });
    const { kvs } = await destination.list({ all: true });
    expect(kvs.map(({ key, value }) => `${key}=${value}`)).toEqual(["copy/a=1", "copy/b=2", "copy/c=4"]);
    await expect(compared(...move)).resolves.toMatchObject({
      exitCode: 1,
      stdout: "+ copy/c\n3 keys compared: 2 identical, 0 missing, 1 surplus, 0 changed\n",
    });
    await expect(imported("--prefix=app/", "--no-dest-prefix")).resolves.toMatchObject({ exitCode: 0 });
    await expect(destination.get("a")).resolves.toMatchObject({ value: "1" });
  });

  it("assigns a new lease ID if the original is in use, and reuses that ID when the import is repeated", async () => {
    const lease = await source.leases.grant(600, { keepAlive: false });
    await source.put("a", "1", { lease });
    await destination.leases.grant(60, { id: lease.id, keepAlive: false });
    await exported();
    await expect(imported()).resolves.toMatchObject({ stdout: "Imported 1 key, 1 lease\n" });
    const bound = (await destination.get("a"))?.lease ?? 0n;
    expect(bound).not.toBe(lease.id);
    await expect(destination.leases.timeToLive(bound)).resolves.toMatchObject({ grantedTtl: 600 });
    await expect(imported()).resolves.toMatchObject({ stdout: "Imported 1 key, 1 lease (unchanged: 1)\n" });
    await expect(destination.leases.list()).resolves.toHaveLength(2);
  });

  it("skips keys whose leases have ended, unless --no-leases is set", async () => {
    const lease = await source.leases.grant(600, { keepAlive: false });
    await source.put("a", "1", { lease });
    const { header } = await source.put("b", "2");
    await source.leases.revoke(lease.id);
    await exported(`--rev=${header.revision}`);
    await expect(imported()).resolves.toMatchObject({
      stdout: "Imported 1 key (skipped because their leases expired: 1)\n",
    });
    await expect(imported("--no-leases")).resolves.toMatchObject({ stdout: "Imported 2 keys (unchanged: 1)\n" });
    expect((await destination.get("a"))?.lease).toBeUndefined();
  });

  it("grants leases with their remaining TTL with --remaining-ttl", async () => {
    const id = 0x77n;
    await writeFile(
      file(),
      [
        '{"format":"litectl-export","format_version":1,"cluster_id":"1","revision":1,"time":""}',
        '{"lease_id":"0000000000000077","granted_ttl":600,"remaining_ttl":100}',
        '{"key":"a","value":"1","lease":"0000000000000077"}',
        '{"end":true,"keys":1,"leases":1,"sha256":""}\n',
      ].join("\n"),
    );
    await expect(imported("--remaining-ttl", "--dry-run", "--skip-hash-check")).resolves.toMatchObject({ stderr: "" });
    for (const flags of [[], ["--dry-run"], ["--existing=overwrite"]])
      expect(await imported(...flags)).toMatchObject({
        exitCode: 3,
        stderr: expect.stringContaining("match its hash"),
      });
    expect(await destination.count({ all: true })).toBe(0);
    await expect(imported("--remaining-ttl", "--skip-hash-check")).resolves.toEqual({
      exitCode: 0,
      stdout: "Imported 1 key, 1 lease\n",
      stderr: "",
    });
    await expect(destination.leases.timeToLive(id)).resolves.toMatchObject({ grantedTtl: 100 });
  });
});

/** Writes `lines` to a file and imports it. */
async function importedLines(lines: string, ...flags: readonly string[]): Promise<Captured> {
  await writeFile(file(), lines);
  return litectl(["import", `--endpoints=${ours.endpoint}`, file(), ...flags]);
}

describe("handwritten lines", () => {
  let client: EtcdClient;
  beforeAll(() => {
    client = createClient({ endpoints: ours.endpoint });
  });
  beforeEach(async () => {
    await client.delete({ all: true });
  });
  afterAll(() => client.close());

  it("are imported from a file and from stdin", async () => {
    const lines = '\ufeff{"key":"b","value":"1"}\r\n\r\n{"value":"2","key":"a"}';
    await expect(importedLines(lines)).resolves.toEqual({ exitCode: 0, stdout: "Imported 2 keys\n", stderr: "" });
    const piping = piped(["import", `--endpoints=${ours.endpoint}`], Buffer.from(lines, "utf16le"));
    await expect(piping).resolves.toEqual({
      exitCode: 0,
      stdout: "Imported 2 keys (unchanged: 2)\n",
      stderr: "",
    });
  });

  it("are fully validated before any write, also from a pipe that is buffered on disk", async () => {
    const padding = `${" ".repeat(1024 * 1024)}\n`.repeat(33);
    const lines = `{"key":"a","value":"1"}\n{"key":"b","value":"2"}\n${padding}{"key":"c","value":"3","comment":"x"`;
    const argv = ["import", `--endpoints=${ours.endpoint}`, "--max-txn-ops=1"];
    for (const end of ["", ',"lease":"7"}']) expect(await piped(argv, lines + end)).toMatchObject({ exitCode: 3 });
    expect(await client.count({ all: true })).toBe(0);
    expect(await piped(argv, `${lines}}`)).toEqual({
      exitCode: 0,
      stdout: "Imported 3 keys\n",
      stderr: "",
    });
  });

  it("report how many keys were written if the server rejects one", async () => {
    const lines = `{"key":"a","value":"1"}\n{"key":"b","value":"${"x".repeat(1_600_000)}"}`;
    const { stderr } = await importedLines(lines, "--max-txn-ops=1");
    expect(stderr).toContain("The import is incomplete: 1 key had been written when it failed.");
  });

  it("that give a key two values are rejected before any write, unless --existing=overwrite is set", async () => {
    const lines = ["b=1", "a=1", "b=1", "a=2"].map((line) => {
      const [key, value] = line.split("=");
      return JSON.stringify({ key, value });
    });
    const text = lines.join("\n");
    await expect(importedLines(text)).resolves.toEqual({
      exitCode: 3,
      stdout: "",
      stderr:
        'Error: invalid export: line 4 sets "a" to a different value than line 2 ' +
        "(use --existing=overwrite to take the last value)\n",
    });
    await expect(client.count({ all: true })).resolves.toBe(0);
    await expect(importedLines(text, "--existing=overwrite")).resolves.toMatchObject({
      stdout: "Imported 4 keys (replaced: 1; unchanged: 1)\n",
    });
    await expect(client.get("a")).resolves.toMatchObject({ value: "2" });
  });
});

describe("a failed export", () => {
  it("leaves the existing file unchanged and no temporary file", async () => {
    const home = await mkdtemp(join(directory, "failed-"));
    const path = join(home, "backup.jsonl");
    await writeFile(path, "before");
    const { exitCode, stderr } = await litectl(["export", `--endpoints=${ours.endpoint}`, "--rev=999999999", path]);
    expect([exitCode, stderr]).toEqual([1, "Error: etcdserver: mvcc: required revision is a future revision\n"]);
    await expect(readdir(home)).resolves.toEqual(["backup.jsonl"]);
    await expect(readFile(path, "utf8")).resolves.toBe("before");
  });
});

describe("a failed diff", () => {
  it("does not exit with 1, which means that there are differences", async () => {
    const line = ["diff", `--endpoints=${ours.endpoint}`, "--dial-timeout=1s"];
    await expect(litectl([...line, "127.0.0.1:1"])).resolves.toMatchObject({ exitCode: 2, stdout: "" });
    await expect(litectl([...line, "--nosuch", "127.0.0.1:1"])).resolves.toMatchObject({ exitCode: 2, stdout: "" });
    await expect(litectl(line)).resolves.toMatchObject({ exitCode: 128 });
  });
});

describe("invalid arguments", () => {
  it.each([
    [["export", "a", "b"], 128, "'export' takes at most one file name"],
    [["export", "--rev=-1"], 128, "--rev must not be negative"],
    [["import", "a", "b"], 128, "'import' takes at most one file name"],
    [["import", "a", "--existing=ask"], 4, "unknown --existing policy ask"],
    [["import", "a", "--max-txn-ops=0"], 128, "--max-txn-ops must be at least 1"],
    [
      ["import", "a", "--no-leases", "--remaining-ttl"],
      128,
      "--no-leases and --remaining-ttl cannot be set at the same time, choose one",
    ],
    [
      ["import", "a", "--auth", "--dest-prefix=x"],
      128,
      "--auth cannot be used with a different destination prefix: import keys and users separately",
    ],
    [["import", "/nowhere"], 1, "open /nowhere: no such file or directory"],
    [["import", "/", "--format=jsonl"], 128, "/ is a folder, so it cannot have --format jsonl"],
    [
      ["diff"],
      128,
      "'diff' needs one destination argument, --at or --rev to compare with an earlier revision, or a --dest-prefix that differs from --prefix",
    ],
    [
      ["diff", "a", "--dest-prefix=x", "--no-dest-prefix"],
      128,
      "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
    ],
  ])("%j are rejected", async (argv, exitCode, message) => {
    await expect(litectl(argv)).resolves.toEqual({ exitCode, stdout: "", stderr: `Error: ${message}\n` });
  });
});
