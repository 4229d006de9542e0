/** Tests `snapshot agent` and `snapshot verify` end to end. Needs `dist`. */
import { existsSync, readdirSync } from "node:fs";
import {
  copyFile,
  type FileHandle,
  mkdir,
  open as openFile,
  readdir,
  readFile,
  rm,
  stat,
  utimes,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { SnapshotDirectory } from "../../../src/cli/snapshot/snapshot-retention.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { etcdIn, Member } from "../../support/member.js";
import { startCallGate } from "../../support/network/call-gate.js";
import { startRealEtcd } from "../../support/real-etcd.js";
import { cacheDirectory } from "../../support/settings.js";
import { waitedOutMs } from "../../support/timing.js";
import { litectl } from "../captured.js";
import { FilledMember, run } from "../utl/filled-member.js";
import { Agent, eventsIn } from "./agent-process.js";

let source: FilledMember;
beforeAll(async () => {
  source = await FilledMember.start();
});
afterAll(() => source[Symbol.asyncDispose]());

const once = (directory: string, ...flags: string[]) =>
  litectl(["snapshot", "agent", "--once", "-w", "json", ...flags, directory]);
const at = (...endpoints: string[]) => ["--endpoints", endpoints.join(",")];
const visibleFiles = async (directory: string) => (await readdir(directory)).filter((name) => !name.startsWith("."));
const deadEndpoint = "127.0.0.1:1";
const futureSnapshot = "snapshot-2200-01-01T00-00-00Z.db";

/** Creates a directory with empty snapshot files named for these hours of 1 January 2020. */
async function directoryWithSnapshots(name: string, hours: readonly string[]): Promise<string> {
  const directory = source.path(name);
  await mkdir(directory);
  for (const hour of hours) await writeFile(join(directory, `snapshot-2020-01-01T${hour}-00-00Z.db`), "");
  return directory;
}

describe("snapshot agent --once", () => {
  it("saves a restorable snapshot, removes those beyond --keep, and logs both", async () => {
    const directory = await directoryWithSnapshots("count", ["01", "02", "03"]);
    const { exitCode, stdout, stderr } = await once(directory, "--keep=2", ...at(deadEndpoint, source.member.endpoint));
    expect([exitCode, stderr]).toEqual([0, ""]);
    const [saved, ...removed] = eventsIn(stdout);
    expect(saved).toMatchObject({ level: "info", msg: "snapshot saved", revision: 7, keys: 2 });
    expect(removed).toMatchObject([
      { msg: "snapshot removed", file: "snapshot-2020-01-01T01-00-00Z.db", reason: "count" },
      { msg: "snapshot removed", file: "snapshot-2020-01-01T02-00-00Z.db", reason: "count" },
    ]);
    const file = String(saved?.["file"]);
    expect((await visibleFiles(directory)).toSorted()).toEqual(["snapshot-2020-01-01T03-00-00Z.db", file]);
    const path = join(directory, file);
    expect((await stat(path)).mode & 0o777).toBe(0o600);
    await run("snapshot", "restore", path, "--data-dir", source.path("from-agent"));
  });

  it.each([
    { code: "EINVAL", result: "removes", succeeds: true, files: 1 },
    { code: "EPERM", result: "keeps", succeeds: false, files: 2 },
  ])("$result old snapshots if syncing the directory fails with $code", async ({ code, succeeds, files }) => {
    const directory = await directoryWithSnapshots(code, ["01"]);
    await using handle = await openFile(directory);
    const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, "sync").mockImplementation(async function (
      this: FileHandle,
    ) {
      if ((await this.stat()).isDirectory()) throw Object.assign(new Error(code), { code });
    });
    onTestFinished(() => sync.mockRestore());
    const { exitCode } = await once(directory, "--keep=1", ...at(source.member.endpoint));
    expect([exitCode === 0, (await visibleFiles(directory)).length]).toEqual([succeeds, files]);
    expect(sync.mock.settledResults.map(({ type }) => type)).toContain("rejected");
  });

  it("removes snapshots older than --keep-for, regardless of their number", async () => {
    const directory = await directoryWithSnapshots("age", ["01", "02"]);
    const { stdout } = await once(directory, "--keep=0", "--keep-for=24h", ...at(source.member.endpoint));
    expect(eventsIn(stdout).map(({ msg, reason }) => [msg, reason])).toEqual([
      ["snapshot saved", undefined],
      ["snapshot removed", "age"],
      ["snapshot removed", "age"],
    ]);
  });

  it("keeps the new snapshot and passes it to --after-save if the clock was set back", async () => {
    const directory = await directoryWithSnapshots("set-back", ["01"]);
    await writeFile(join(directory, futureSnapshot), "");
    // The clock passes the other snapshot's time before the cleanup, which therefore counts it.
    const isSaved = () => readdirSync(directory).filter((name) => name.endsWith(".db")).length > 2;
    using _ = vi.spyOn(Date, "now").mockImplementation(() => Date.parse(isSaved() ? "2201" : "2199"));
    const { stdout } = await once(directory, "--keep=1", '--after-save=test -s "$1"', ...at(source.member.endpoint));
    const events = eventsIn(stdout);
    expect((await visibleFiles(directory)).toSorted()).toEqual([events[0]?.["file"], futureSnapshot]);
    expect(events.map(({ msg }) => msg)).toEqual(["snapshot saved", "snapshot removed", "after-save done"]);
  });

  it("does not count snapshots from the future toward --keep", async () => {
    const directory = await directoryWithSnapshots("uncounted", ["01", "02"]);
    await writeFile(join(directory, futureSnapshot), "");
    const { stdout } = await once(directory, "--keep=2", ...at(source.member.endpoint));
    expect(eventsIn(stdout).slice(1)).toMatchObject([{ file: "snapshot-2020-01-01T01-00-00Z.db" }]);
  });

  it.each([
    ["the revision falls", (text: string) => text.replace('"revision":7', '"revision":8')],
    ["the cluster ID changes", (text: string) => text.replace('"clusterId":"', '"clusterId":"f')],
    ["its record is damaged", () => "{"],
  ])("protects the earlier snapshots each time %s, until they are deleted", async (name, change) => {
    const directory = source.path(name);
    const record = join(directory, ".litectl-agent.json");
    using now = vi.spyOn(Date, "now");
    const save = async () => {
      now.mockReturnValue(Date.now() + 60_000);
      return eventsIn((await once(directory, "--keep=1", "--keep-for=1s", ...at(source.member.endpoint))).stdout);
    };
    const files: string[] = [];
    for (let falls = 0; falls < 2; falls++) {
      files.push(String((await save())[0]?.["file"]));
      await writeFile(record, change(await readFile(record, "utf8")));
      const warning = { level: "warn", msg: "snapshots protected", folder: directory, files: files.join(" ") };
      expect((await save()).slice(1)).toMatchObject([warning]);
    }
    const verify = async () => (await litectl(["snapshot", "verify", directory])).stderr;
    expect(await verify()).toMatch(`its ID changed after ${files[1]}`);
    for (const file of files) await rm(join(directory, file));
    expect(await verify()).toBe("");
    expect(await save()).toMatchObject([{ msg: "snapshot saved" }, { msg: "snapshot removed" }]);
  });

  it("protects the snapshots in a directory without a record from an empty cluster", async () => {
    const directory = await directoryWithSnapshots("no-record", ["01", "03"]);
    await run("snapshot", "save", join(directory, "snapshot-2020-01-01T02-00-00Z.db"), ...at(source.member.endpoint));
    await using empty = await startTestServer();
    const { exitCode, stdout } = await once(directory, "--keep=1", ...at(empty.endpoint));
    expect([exitCode, eventsIn(stdout)]).toMatchObject([
      0,
      [{ revision: 1 }, { msg: "snapshots protected", count: 3 }],
    ]);
  });

  it("does not overwrite a snapshot of the same second", async () => {
    const directory = await directoryWithSnapshots("same-second", ["01"]);
    // The clock advances by a second whenever a name is chosen.
    using names = vi.spyOn(SnapshotDirectory.prototype, "pathAt");
    using _ = vi.spyOn(Date, "now").mockImplementation(() => Date.UTC(2020, 0, 1, 1, 0, names.mock.calls.length));
    await once(directory, ...at(source.member.endpoint));
    expect(await visibleFiles(directory)).toHaveLength(2);
  });

  it("removes nothing and exits with 5 if the snapshot fails", async () => {
    const directory = await directoryWithSnapshots("nothing", ["01", "02"]);
    const { exitCode, stdout } = await once(
      directory,
      "--keep=1",
      `--command-timeout=${waitedOutMs}ms`,
      ...at(deadEndpoint),
    );
    expect(exitCode).toBe(5);
    expect(eventsIn(stdout)).toMatchObject([
      { level: "warn", msg: "snapshot failed", error: expect.stringContaining("ECONNREFUSED") },
    ]);
    expect(await visibleFiles(directory)).toHaveLength(2);
  });

  it("passes the file to --after-save, and fails but keeps the snapshot if that command fails or times out", async () => {
    const directory = source.path("after");
    const copy = source.path("copied");
    const after = (command: string, ...flags: string[]) =>
      once(directory, "--after-save", command, ...flags, ...at(source.member.endpoint));
    const good = await after(`cp "$1" '${copy}'; echo on stderr`);
    expect(good.exitCode).toBe(0);
    expect(eventsIn(good.stdout).map(({ msg }) => msg)).toEqual(["snapshot saved", "after-save done"]);
    await run("snapshot", "verify", copy);
    const failed = await after("exit 7");
    expect([failed.exitCode, eventsIn(failed.stdout)]).toMatchObject([
      5,
      [
        { msg: "snapshot saved" },
        { level: "warn", msg: "after-save failed", error: "the after-save command failed with exit code 7" },
      ],
    ]);
    const hung = await after("sleep 60 & wait", "--after-save-timeout=200ms");
    expect([hung.exitCode, eventsIn(hung.stdout)[1]]).toMatchObject([
      5,
      { msg: "after-save failed", error: "the after-save command timed out after 0.2 s" },
    ]);
    expect(await visibleFiles(directory)).not.toHaveLength(0);
  });

  it("kills the children of a hung --after-save command, even if they outlive its shell", async () => {
    const noted = source.path("stubborn.pid");
    const command = `sh -c 'trap "" TERM; echo $$ > ${noted}; exec sleep 60' > /dev/null 2>&1 & wait`;
    await once(
      source.path("stubborn"),
      ...at(source.member.endpoint),
      "--after-save",
      command,
      "--after-save-timeout=1s",
    );
    const state = `/proc/${Number(await readFile(noted, "utf8"))}/stat`;
    await expect.poll(() => readFile(state, "utf8").catch(() => ") Z")).toContain(") Z");
  });

  it("gets the password from the context's command, and accepts durations in days", async () => {
    await using server = await startTestServer({ auth: true });
    const env = { XDG_CONFIG_HOME: source.path("config") };
    const login = ["--user=root", "--password-command=echo root"];
    expect(await litectl(["context", "add", "prod", ...at(server.endpoint), ...login], env)).toMatchObject({
      exitCode: 0,
    });
    const days = ["--interval=1d", "--keep-for=1d12h", "--after-save=sleep 0.1", "--after-save-timeout=30d"];
    const argv = ["--context=prod", "snapshot", "agent", "--once", ...days, source.path("context")];
    expect(await litectl(argv, env)).toMatchObject({ exitCode: 0, stderr: "" });
  });

  it("validates its arguments first", async () => {
    const cases = [
      [[], "snapshot agent expects one argument <directory>"],
      [["d", "--interval=0s"], "--interval must be longer than 0s"],
      [["d", "--user=ann"], "'snapshot agent' cannot prompt for a password"],
    ] as const;
    for (const [argv, message] of cases) {
      const { exitCode, stderr } = await litectl(["snapshot", "agent", ...argv]);
      expect([exitCode, stderr]).toEqual([128, expect.stringContaining(`Error: ${message}`)]);
    }
    await writeFile(source.path("file"), "");
    const { exitCode, stderr } = await litectl(["snapshot", "agent", source.path("file")]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining(`Error: cannot write to ${source.path("file")}: `)]);
  });

  it("also backs up etcd", async () => {
    await using etcd = await startRealEtcd();
    await etcd.etcdctl(["put", "k", "v"]);
    const { exitCode, stdout } = await once(source.path("of-etcd"), ...at(etcd.endpoint));
    expect([exitCode, eventsIn(stdout)]).toMatchObject([0, [{ msg: "snapshot saved", revision: 2, keys: 1 }]]);
  });

  it("checks with a key read that etcd 3.4 is current, because its member list needs no quorum", async () => {
    await using member = await Member.create(etcdIn(join(cacheDirectory, "etcd-3.4")));
    await member.start();
    using gate = await startCallGate(member.endpoint);
    const save = (...flags: string[]) => once(source.path("of-etcd-3.4"), ...flags, ...at(gate.endpoint));
    gate.onCall = (method) => (method === "Range" ? "drop" : undefined);
    expect(await save(`--command-timeout=${waitedOutMs}ms`)).toMatchObject({
      exitCode: 5,
      stdout: expect.stringContaining("may lack the latest writes"),
    });
    gate.onCall = () => {};
    expect(await save()).toMatchObject({ exitCode: 0 });
  });
});

describe("snapshot agent", () => {
  it("survives a server outage, resumes automatically, and exits with 0 on SIGTERM", async () => {
    const { member } = source;
    await member.end("SIGTERM");
    const directory = source.path("schedule");
    await using agent = new Agent(
      "--interval=1s",
      "--keep=1",
      "--command-timeout=200ms",
      ...at(member.endpoint),
      directory,
    );
    await expect.poll(() => agent.messages).toContain("snapshot failed");
    await member.start();
    await expect.poll(() => agent.messages.filter((message) => message === "snapshot removed").length).toBe(2);
    agent.child.kill("SIGTERM");
    expect(await agent.gone).toBe(0);
    expect((await visibleFiles(directory)).filter((name) => name.endsWith(".part"))).toEqual([]);
    expect(await visibleFiles(directory)).not.toHaveLength(0);
  });

  it("retries a failed --after-save command for every snapshot", async () => {
    const [directory, sent, open] = [source.path("sending"), source.path("sent"), source.path("open")];
    const command = `[ -e '${open}' ] && basename "$1" >> '${sent}'`;
    const flags = ["--interval=1s", "--after-save", command, ...at(source.member.endpoint)];
    await using agent = new Agent(...flags, directory);
    const count = (message: string): number => agent.messages.filter((one) => one === message).length;
    await expect.poll(() => count("after-save failed"), { timeout: 10_000 }).toBeGreaterThan(1);
    await writeFile(open, "");
    await expect.poll(() => count("after-save done"), { timeout: 10_000 }).toBeGreaterThan(2);
    agent.child.kill("SIGTERM");
    expect(await agent.gone).toBe(0);
    const names = (await readFile(sent, "utf8")).trim().split("\n");
    expect(names).toEqual((await visibleFiles(directory)).toSorted().slice(0, names.length));
  });

  it.each([
    ["is set back", -1, "200ms"],
    ["jumps forward, as after a suspend", 1, "1h"],
  ])("takes the next snapshot on time if the clock %s", async (_name, days, interval) => {
    const [directory, log] = [source.path(`jump${days}`), source.path(`jump${days}.log`)];
    const { now } = Date;
    // The clock jumps by a day when the first after-save command has created the log.
    using _ = vi.spyOn(Date, "now").mockImplementation(() => now() + (existsSync(log) ? days * 86_400_000 : 0));
    const flags = [`--interval=${interval}`, `--after-save=echo saved >> '${log}'`, ...at(source.member.endpoint)];
    const running = litectl(["snapshot", "agent", ...flags, directory]);
    try {
      await expect.poll(() => readFile(log, "utf8")).toContain("saved\nsaved\n");
    } finally {
      process.emit("SIGINT", "SIGINT");
      await running;
    }
  });

  it("does not wait on startup because of a snapshot from the future", async () => {
    const directory = await directoryWithSnapshots("overdue", ["01"]);
    await writeFile(join(directory, futureSnapshot), "");
    await using agent = new Agent(...at(source.member.endpoint), directory);
    await expect.poll(() => agent.messages).not.toEqual([]);
    expect(agent.messages).toEqual(["snapshot saved"]);
  });

  it("waits for the next interval on startup if a recent snapshot exists", async () => {
    const directory = source.path("restarted");
    await once(directory, ...at(source.member.endpoint));
    await using agent = new Agent(...at(source.member.endpoint), directory);
    await expect.poll(() => agent.messages).toEqual(["waiting"]);
    agent.child.kill("SIGINT");
    expect(await agent.gone).toBe(0);
    expect(await visibleFiles(directory)).toHaveLength(1);
  });
});

describe("snapshot verify", () => {
  it("checks the newest snapshot of a directory, and its age", async () => {
    const directory = source.path("watched");
    await mkdir(directory);
    const verify = (...flags: string[]) => litectl(["snapshot", "verify", directory, ...flags]);
    expect(await verify()).toMatchObject({ exitCode: 1, stderr: `Error: no snapshot found in ${directory}\n` });
    await copyFile(source.snapshot, join(directory, "by-hand.db"));
    await writeFile(join(directory, "snapshot-2020-01-01T01-00-00Z.db"), "spoilt");
    expect(await verify("--max-age", "2h")).toMatchObject({ exitCode: 0, stderr: "" });
    await utimes(join(directory, "by-hand.db"), new Date(0), Date.now() / 1000 - 7_500);
    const old = await verify("--max-age", "2h");
    expect(old).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/by-hand\.db is 2h5m\ds old, which exceeds --max-age 2h0m0s\n$/),
    });
    expect(await verify()).toMatchObject({ exitCode: 0 });
  });

  it("fails --max-age if a snapshot from the future hides the age of the others, but allows clock skew", async () => {
    const directory = await directoryWithSnapshots("future", []);
    const verify = (...flags: string[]) => litectl(["snapshot", "verify", directory, ...flags]);
    await copyFile(source.snapshot, join(directory, "skewed.db"));
    for (const [aheadSeconds, ageMax, stderr] of [
      [290, "2m", /^$/],
      [3_600, "2h", /^Warning: .*skewed\.db is dated/],
    ] as const) {
      await utimes(join(directory, "skewed.db"), new Date(0), Date.now() / 1000 + aheadSeconds);
      expect(await verify("--max-age", ageMax)).toMatchObject({ exitCode: 0, stderr: expect.stringMatching(stderr) });
    }
    await copyFile(source.snapshot, join(directory, futureSnapshot));
    expect(await verify("--max-age=2h")).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/2200-01-01T00-00-00Z\.db is dated \d+h\w+ in the future/),
    });
    expect(await verify()).toMatchObject({ exitCode: 0, stderr: expect.stringMatching(/^Warning: .* in the future/) });
  });

  it("detects a flipped bit that snapshot status misses", async () => {
    expect(await run("snapshot", "verify", source.snapshot)).toBe(
      await run("utl", "snapshot", "status", source.snapshot),
    );
    const bytes = await readFile(source.snapshot);
    bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
    const corrupt = source.path("spoilt.db");
    await writeFile(corrupt, bytes);
    expect(await run("utl", "snapshot", "status", corrupt)).not.toBe("");
    const { exitCode, stderr } = await litectl(["snapshot", "verify", corrupt]);
    expect([exitCode, stderr]).toEqual([1, expect.stringMatching(/^Error: expected sha256 \[/)]);
    expect((await litectl(["snapshot", "verify"])).exitCode).toBe(128);
  });
});
