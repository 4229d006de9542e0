/** Tests the etcdutl commands: their output for valid files and their errors for invalid ones. Needs `dist`. */

import { existsSync, readdirSync } from "node:fs";
import { mkdir, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { incompressible } from "../../support/incompressible.js";
import { litecd, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { FilledMember, run, runJson } from "./filled-member.js";

let source: FilledMember;
beforeAll(async () => {
  source = await FilledMember.start();
});
afterAll(() => source[Symbol.asyncDispose]());

/** Writes a modified copy of the snapshot and returns its path. */
async function altered(name: string, change: (bytes: Buffer) => Buffer): Promise<string> {
  const path = source.path(name);
  await writeFile(path, change(await readFile(source.snapshot)));
  return path;
}

const utl = (...argv: string[]) => litectl(["utl", ...argv]);
const status = (...argv: string[]) => utl("snapshot", "status", ...argv);
const restore = (...argv: string[]) => utl("snapshot", "restore", ...argv);
const defrag = (dir: string) => utl("defrag", "--timeout=10ms", "--data-dir", dir);
const migrate = (dir: string, version: string) => utl("migrate", "--data-dir", dir, "--target-version", version);
const missing = async (...argv: string[]) => (await utl(...argv)).stderr.split("\n")[0];
const stateHash = async (path: string) => (await run("utl", "snapshot", "status", path)).split(",")[0];

/** Restores the snapshot with this token and returns the new cluster's ID. */
async function restoredClusterId(token: string): Promise<string | undefined> {
  const directory = `--data-dir=${source.path(`token-${token}`)}`;
  const { stderr } = await restore(source.snapshot, directory, `--initial-cluster-token=${token}`);
  return /"cluster-id":"(\w+)"/.exec(stderr)?.[1];
}

/** Runs a restore and returns its exit code and the last line of stderr, which follows the log lines. */
async function failure(...argv: string[]): Promise<unknown> {
  const { exitCode, stderr } = await restore(...argv);
  return [exitCode, stderr.trimEnd().split("\n").at(-1)];
}

const refusal = (exitCode: number, message: string) => ({ exitCode, stdout: "", stderr: `Error: ${message}\n` });

describe("snapshot status", () => {
  it("prints the hash, revision, live keys, size and version in every format", async () => {
    const reported = JSON.parse(await run("utl", "snapshot", "status", source.snapshot, "-w", "json")) as {
      hash: number;
      totalSize: number;
    };
    const { size } = await stat(source.snapshot);
    expect(reported).toEqual({
      hash: expect.any(Number),
      revision: 7,
      totalKey: 2,
      totalSize: size - 32,
      version: "3.7.0",
    });
    const { hash, totalSize } = reported;
    expect(await run("utl", "snapshot", "status", source.snapshot)).toBe(
      `${hash.toString(16)}, 7, 2, ${Math.round(totalSize / 1000)} kB, 3.7.0\n`,
    );
    expect(await run("utl", "snapshot", "status", source.snapshot, "-w", "fields")).toBe(
      `"Hash" : ${hash}\n"Revision" : 7\n"Keys" : 2\n"Size" : ${totalSize}\n"Version" : 3.7.0\n`,
    );
    expect(await run("utl", "snapshot", "status", "-w", "table", source.snapshot)).toContain(
      "│ TOTAL KEYS │ TOTAL SIZE │",
    );
  });

  it("leaves no extra files next to the snapshot", async () => {
    await run("utl", "snapshot", "status", source.snapshot);
    expect(readdirSync(source.directory).filter((name) => name.startsWith("s.db-"))).toEqual([]);
  });

  it("reports equal hashes for snapshots of the same state, and a different hash for another state", async () => {
    await run("snapshot", "save", source.path("again.db"), "--endpoints", source.member.endpoint);
    await run("put", "added", "v", "--endpoints", source.member.endpoint);
    await run("snapshot", "save", source.path("other.db"), "--endpoints", source.member.endpoint);
    const one = await stateHash(source.snapshot);
    const two = await stateHash(source.path("again.db"));
    const other = await stateHash(source.path("other.db"));
    expect(two).toBe(one);
    expect(other).not.toBe(one);
  });

  it("also works without utl, and does not recommend etcdutl, which cannot read the file", async () => {
    const { stdout, stderr } = await litectl(["snapshot", "status", source.snapshot]);
    expect(stdout).toBe(await run("utl", "snapshot", "status", source.snapshot));
    expect(stderr).toBe("");
    const restored = await litectl(["snapshot", "restore", source.snapshot, "--data-dir", source.path("no-remark")]);
    expect(restored).toMatchObject({ exitCode: 0, stderr: expect.not.stringContaining("etcdutl") });
  });

  it.each([
    ["a corrupt page", (bytes: Buffer) => bytes.fill(0xff, 4096 + 2000, 4096 + 4096)],
    ["a truncated file", (bytes: Buffer) => bytes.subarray(0, 4096 * 3)],
  ])("detects %s", async (name, change) => {
    const path = await altered(`${name}.db`, change);
    const { exitCode, stderr } = await litectl(["utl", "snapshot", "status", path]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("snapshot file integrity check failed. ")]);
  });

  it("rejects unreadable files and unsupported formats", async () => {
    await writeFile(source.path("text.db"), "no database\n".repeat(1000));
    expect(await status()).toEqual(refusal(128, "snapshot status requires exactly one argument"));
    expect(await status(source.path("none.db"))).toEqual(
      refusal(1, `stat ${source.path("none.db")}: no such file or directory`),
    );
    expect(await status(source.path("text.db"))).toEqual(refusal(1, "invalid database"));
    expect(await status(source.directory)).toEqual(refusal(1, "invalid database"));
    expect(await failure(source.directory, "--data-dir", source.path("of-a-directory"))).toEqual([
      1,
      `Error: read ${source.directory}: is a directory`,
    ]);
    expect(await status(source.snapshot, "-w", "protobuf")).toEqual(
      refusal(4, "protobuf not supported as output format"),
    );
    expect(await status(source.snapshot, "-w", "yaml")).toEqual(refusal(4, "unsupported output format"));
  });
});

describe("snapshot restore", () => {
  it("derives different cluster IDs from different tokens", async () => {
    const [one, other] = [await restoredClusterId("one"), await restoredClusterId("other")];
    expect(one).toMatch(/^[0-9a-f]+$/);
    expect(other).toMatch(/^[0-9a-f]+$/);
    expect(one).not.toBe(other);
  });

  const localhost = "default=http://localhost:2380";

  it.each([
    [[], 128, "snapshot restore requires exactly one argument"],
    [["f", "--bump-revision=1"], 128, "--mark-compacted required if --revision-bump > 0"],
    [["f", "--mark-compacted"], 128, "--mark-compacted required if --revision-bump > 0"],
    [["f", "--name=other"], 1, `couldn't find local name "other" in the initial cluster configuration`],
    [
      ["f", "--initial-advertise-peer-urls=http://127.0.0.1:1"],
      1,
      `--initial-cluster has ${localhost} but missing from --initial-advertise-peer-urls=http://127.0.0.1:1 ` +
        `(resolved urls: "http://127.0.0.1:1" != "http://localhost:2380")`,
    ],
    [
      ["f", `--initial-cluster=${localhost},default=http://localhost:1`],
      1,
      "--initial-cluster has default=http://localhost:1 but missing from " +
        "--initial-advertise-peer-urls=http://localhost:2380 " +
        `(len(["http://localhost:2380"]) != len(["http://localhost:1" "http://localhost:2380"]))`,
    ],
    [
      ["f", "--initial-advertise-peer-urls=http://localhost:2380,http://a:1"],
      1,
      // Like etcdutl, this lists the advertised URLs, not the cluster's.
      "--initial-advertise-peer-urls has http://a:1 but missing from " +
        `--initial-cluster=default=http://a:1,${localhost}`,
    ],
    [
      ["f", `--initial-cluster=${localhost},b=http://localhost:2380`],
      1,
      `initial cluster b=http://localhost:2380,${localhost} has duplicate url`,
    ],
    [["f", "--initial-cluster=default=ftp://a:1"], 1, "URL scheme must be http, https, unix, or unixs: ftp://a:1"],
  ])("validates %j before opening a file", async (argv, exitCode, message) => {
    expect(await restore(...argv)).toEqual(refusal(exitCode, message));
  });

  it.each([
    ["bump-revision", "-1", "invalid syntax"],
    ["bump-revision", "18446744073709551616", "value out of range"],
  ])("rejects a negative or oversized --%s", async (flag, value, reason) => {
    const { stderr } = await restore("f", `--${flag}=${value}`);
    const parsing = `strconv.ParseUint: parsing "${value}": ${reason}`;
    expect(stderr.split("\n")[0]).toBe(`Error: invalid argument "${value}" for "--${flag}" flag: ${parsing}`);
  });

  it("rejects a modified snapshot, and leaves nothing behind", async () => {
    const dataDir = source.path("never");
    const at = ["--data-dir", dataDir];
    const flipped = await altered("flipped.db", (bytes) => bytes.fill(bytes.readUInt8(5000) ^ 1, 5000, 5001));
    const short = await altered("short.db", (bytes) => bytes.subarray(0, 4096 + 32));
    const tiny = await altered("tiny.db", (bytes) => bytes.subarray(0, 10));
    const bare = await altered("bare.db", (bytes) => bytes.subarray(0, -32));
    const sha = /^Error: expected sha256 \[\d+(?: \d+){31}\], got \[\d+(?: \d+){31}\]$/;
    expect(await failure(flipped, ...at)).toEqual([1, expect.stringMatching(sha)]);
    expect(await failure(short, ...at)).toEqual([1, expect.stringMatching(sha)]);
    expect(await failure(short, ...at, "--skip-hash-check")).toEqual([
      1,
      expect.stringContaining("snapshot file integrity check failed. "),
    ]);
    expect(await failure(tiny, ...at)).toEqual([1, `Error: seek ${tiny}: invalid argument`]);
    expect(await failure(bare, ...at)).toEqual([1, "Error: snapshot missing hash but --skip-hash-check=false"]);
    expect(await failure(source.path("none.db"), ...at)).toEqual([
      1,
      `Error: open ${source.path("none.db")}: no such file or directory`,
    ]);
    expect(await failure(source.snapshot, ...at, "--bump-revision=9223372036854775807", "--mark-compacted")).toEqual([
      4,
      expect.stringContaining("cannot raise revision 7 by 9223372036854775807"),
    ]);
    expect(existsSync(dataDir)).toBe(false);
  });

  it("refuses a non-empty directory, and puts the log in --wal-dir", async () => {
    const full = source.path("full");
    await mkdir(full);
    await writeFile(join(full, "file"), "");
    expect(await failure(source.snapshot, "--data-dir", full)).toEqual([
      1,
      `Error: data-dir "${full}" not empty or could not be read`,
    ]);
    expect(readdirSync(full)).toEqual(["file"]);
    const fresh = ["--data-dir", source.path("fresh")];
    expect(await failure(source.snapshot, ...fresh, "--wal-dir", full)).toEqual([1, `Error: wal-dir "${full}" exists`]);
    await run("utl", "snapshot", "restore", source.snapshot, ...fresh, "--wal-dir", source.path("wal"));
    expect(readdirSync(source.path("wal"))).toEqual(["raft.db"]);
    expect(await run("utl", "hashkv", source.path("fresh"))).toBe(await run("utl", "hashkv", source.snapshot));
  });
});

describe("hashkv", () => {
  interface Hash {
    readonly hash: number;
    readonly hashRevision: number;
    readonly compactRevision: number;
  }
  const hashKv = async (...argv: string[]) => JSON.parse(await run("utl", "hashkv", ...argv, "-w", "json")) as Hash;

  it("reports the same hash for a snapshot as the server does, at every uncompacted revision", async () => {
    // Until it restarts, a server returns the pre-compaction hash for the compact revision.
    await source.member.stop();
    await source.member.start();
    for (const rev of ["4", "5", "7"]) {
      const [{ HashKV }] = (await runJson(source.member.endpoint, "endpoint", "hashkv", "--rev", rev)) as unknown as [
        { HashKV: { hash: number } },
      ];
      expect(await hashKv(source.snapshot, "--rev", rev)).toEqual({
        hash: HashKV.hash,
        hashRevision: Number(rev),
        compactRevision: 4,
      });
    }
    const { hash } = await hashKv(source.snapshot);
    expect(await run("utl", "hashkv", source.snapshot)).toBe(`${hash}, 7, 4\n`);
    expect(await run("utl", "hashkv", source.snapshot, "-w", "fields")).toBe(
      `"Hash" : ${hash}\n"Hash revision" : 7\n"Compact revision" : 4\n`,
    );
  });

  it("rejects future and compacted revisions", async () => {
    expect(await utl("hashkv", source.snapshot, "--rev=99")).toEqual(
      refusal(1, "mvcc: required revision is a future revision"),
    );
    expect(await utl("hashkv", source.snapshot, "--rev=3")).toEqual(
      refusal(1, "mvcc: required revision has been compacted"),
    );
  });
});

describe("a data directory", () => {
  it("is refused while its member runs, and can be hashed and defragmented after the member stops", async () => {
    await using own = await FilledMember.start();
    const { dataDir, endpoint } = own.member;
    expect(await defrag(dataDir)).toEqual(
      refusal(
        1,
        `Failed to defragment etcd data[${dataDir}] (data directory ${dataDir}/member is in use by another litecd process: stop the running member, or wait for the offline command (such as litectl utl) to finish)`,
      ),
    );
    const { exitCode, stderr } = await litectl(["utl", "hashkv", dataDir]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("in use by another litecd process")]);
    await run("put", "big", incompressible(1_000_000).toString("base64"), "--endpoints", endpoint);
    await run("del", "big", "--endpoints", endpoint);
    // Without --physical, the member could stop before it has deleted the large row.
    await run("compaction", "9", "--physical", "--endpoints", endpoint);
    const [{ HashKV }] = (await runJson(endpoint, "endpoint", "hashkv")) as unknown as [{ HashKV: { hash: number } }];
    await own.member.end("SIGTERM");
    const files = () => readdirSync(join(dataDir, "member")).filter((name) => name.startsWith("state-"));
    const stateFileSize = async () => (await stat(join(dataDir, "member", files()[0] ?? ""))).size;
    const before = await stateFileSize();
    const hash = await run("utl", "hashkv", dataDir);
    expect(hash).toBe(`${HashKV.hash}, 9, 9\n`);
    expect(await run("utl", "defrag", "--data-dir", dataDir)).toBe("");
    expect(files()).toEqual(["state-2.db"]);
    expect(await stateFileSize()).toBeLessThan(before - 900_000);
    expect(await run("utl", "hashkv", dataDir)).toBe(hash);
    await own.member.start();
    expect(await run("get", "foo", "--endpoints", endpoint)).toBe("foo\nbaz\n");
  });

  it("is migrated to the previous version once a downgrade has prepared the cluster", async () => {
    const member = await Member.create(litecd, ["--unsafe-no-fsync", "--downgrade-check-time=50ms"]);
    try {
      await member.start();
      await member.end("SIGKILL");
      expect(await migrate(member.dataDir, "3.6")).toEqual(
        refusal(
          4,
          "the cluster version is 3.7.0, so a member running 3.6 cannot join: enable a downgrade first (litectl downgrade enable), and let the cluster run until its version has dropped",
        ),
      );
      await member.start();
      await run("downgrade", "enable", "3.6", "--endpoints", member.endpoint);
      await vi.waitFor(async () => {
        const [{ Status }] = (await runJson(member.endpoint, "endpoint", "status")) as unknown as [{ Status: object }];
        expect(Status).toHaveProperty("storageVersion", "3.6.0");
      }, 15_000);
      await member.end("SIGKILL");
      const { exitCode, stderr } = await migrate(member.dataDir, "3.6");
      expect([exitCode, JSON.parse(stderr)]).toMatchObject([0, { "storage-version": "3.6.0" }]);
    } finally {
      await member.dispose();
    }
  });

  it("is reported as up to date for its own version unless it is in use, and is not migrated to a version that litecd never had", async () => {
    expect(await migrate(source.member.dataDir, "3.7")).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("in use"),
    });
    const dataDir = source.path("up-to-date");
    await restore(source.snapshot, `--data-dir=${dataDir}`);
    const confirmed = await migrate(dataDir, "3.7");
    expect([confirmed.exitCode, confirmed.stdout]).toEqual([0, ""]);
    expect(JSON.parse(confirmed.stderr)).toMatchObject({ level: "info", msg: "storage version up-to-date" });
    for (const other of ["3.5", "3.8"]) {
      expect(await migrate(dataDir, other)).toEqual(
        refusal(4, `cannot migrate to ${other}: litecd's SQLite store supports storage versions 3.6.0 to 3.7.0`),
      );
    }
    expect(await migrate(dataDir, "3.4")).toEqual(refusal(128, 'target version "3.4" not supported. Minimal "3.5"'));
    expect(await migrate(dataDir, "3")).toEqual(refusal(128, 'wrong target version format, expected "X.Y", got "3"'));
    expect(await migrate(dataDir, "x.y")).toEqual(
      refusal(128, "failed to parse target version: invalid semantic version"),
    );
    const none = source.path("nothing");
    expect(await migrate(none, "3.7")).toEqual(refusal(1, `stat ${none}/member/snap/db: no such file or directory`));
  });

  it("is named in the error if it is missing, as are missing flags", async () => {
    const none = source.path("nothing");
    expect(await defrag(none)).toEqual(
      refusal(1, `Failed to defragment etcd data[${none}] (stat ${none}/member/snap/db: no such file or directory)`),
    );
    expect(await missing("defrag")).toBe('Error: required flag(s) "data-dir" not set');
    expect(await missing("migrate")).toBe('Error: required flag(s) "data-dir", "target-version" not set');
    expect(await missing("hashkv")).toBe("Error: accepts 1 arg(s), received 0");
  });
});

describe("litectl utl", () => {
  it("behaves as a separate program that no prefix selects, rejecting unknown commands and flags but showing help for groups", async () => {
    expect(await litectl(["utl", "nosuch"])).toEqual({
      exitCode: 1,
      stdout: "",
      stderr: `Error: unknown command "nosuch" for "etcdutl"\nRun 'etcdutl --help' for usage.\n`,
    });
    expect((await litectl(["utl", "version", "--endpoints=x"])).stderr).toMatch(
      /^Error: unknown flag: --endpoints\nUsage:\n {2}litectl utl version\n/,
    );
    expect(await run("utl", "version")).toMatch(
      /^etcdutl version: 3\.7\.0\+litectl\.\d+\.\d+\.\d+(?:-dev)?\nAPI version: 3\.7\n$/,
    );
    for (const argv of [["utl"], ["utl", "help"], ["help", "utl"]]) {
      expect(await run(...argv)).toMatch(/Usage:\n {2}litectl utl \[command\]/);
    }
    expect(await run("u")).toContain("litectl user [command]");
    expect(await run("utl", "snapshot")).toContain("litectl utl snapshot [command]");
    expect(await run("utl", "help", "snapshot", "restore")).toContain("--bump-revision");
  });
});
