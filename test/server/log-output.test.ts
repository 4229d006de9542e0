/** The server's log: file rotation, changing the level, slow requests, and keeping secrets out. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { Compare_CompareResult, Compare_CompareTarget } from "../../proto/gen/etcd/rpc.js";
import type { LogRotation } from "../../src/server/config/config.js";
import { LogFile } from "../../src/server/log-output.js";
import { rawClient } from "../support/clients/raw-client.js";
import { litecd, Member } from "../support/member.js";
import { configOf } from "./config/parse.js";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-log-"));
});

afterEach(() => rmSync(directory, { recursive: true, force: true }));

const rules: LogRotation = { bytesMax: 100, ageDaysMax: 0, backupsMax: 0, localTime: false, compress: false };
const names = (): readonly string[] => readdirSync(directory).toSorted();

/** Writes `lines` lines of 40 bytes, one per simulated second. Returns the write failures. */
async function fill(rotation: LogRotation, lines: number): Promise<unknown[]> {
  let nowMs = Date.UTC(2026, 11, 18, 21, 0, 0, 5);
  const failures: unknown[] = [];
  const onFailure = (error: unknown): void => void failures.push(error);
  const file = new LogFile({ path: join(directory, "a.log"), rotation, now: () => new Date(nowMs), onFailure });
  for (let n = 0; n < lines; n += 1) {
    file.write(`${String(n).padStart(39, ".")}\n`);
    await file.settled();
    nowMs += 1000;
  }
  return failures;
}

describe("a log file", () => {
  it("measures the age of a file that is named in local time", async () => {
    vi.stubEnv("TZ", "Pacific/Honolulu");
    onTestFinished(() => void vi.unstubAllEnvs());
    // These files are 25 and 23 hours old.
    for (const hour of [10, 12]) writeFileSync(join(directory, `a-2026-12-17T${hour}-00-00.000.log`), "");
    await fill({ ...rules, localTime: true, ageDaysMax: 1 }, 3);
    expect(names()).toEqual(["a-2026-12-17T12-00-00.000.log", "a-2026-12-18T11-00-02.005.log", "a.log"]);
  });

  it("is rotated before it exceeds its maximum size, without losing a line", async () => {
    expect(await fill(rules, 5)).toEqual([]);
    expect(names()).toEqual(["a-2026-12-18T21-00-02.005.log", "a-2026-12-18T21-00-04.005.log", "a.log"]);
    const text = names().map((name) => readFileSync(join(directory, name), "utf8"));
    expect(text.join("").match(/\d+$/gm)).toEqual(["0", "1", "2", "3", "4"]);
    expect(statSync(join(directory, "a.log")).mode & 0o777).toBe(0o600);
  });

  it("is not rotated if it is a device", async () => {
    symlinkSync("/dev/null", join(directory, "a.log"));
    expect([await fill(rules, 5), names()]).toEqual([[], ["a.log"]]);
    expect(statSync(join(directory, "a.log")).isCharacterDevice()).toBe(true);
  });

  it("keeps its location when the working directory changes", async () => {
    const failures: unknown[] = [];
    const home = process.cwd();
    try {
      process.chdir(directory);
      const onFailure = (error: unknown): void => void failures.push(error);
      const file = new LogFile({ path: "a.log", rotation: rules, now: () => new Date(0), onFailure });
      process.chdir("/");
      for (let n = 0; n < 2; n += 1) file.write("x".repeat(90));
      await file.settled();
    } finally {
      process.chdir(home);
    }
    expect(failures).toEqual([]);
    expect(names()).toEqual(["a-1970-01-01T00-00-00.000.log", "a.log"]);
  });

  it("keeps the configured number of backups, compresses them on request, and leaves other files alone", async () => {
    writeFileSync(join(directory, "a-notes.log"), "mine");
    expect(await fill({ ...rules, backupsMax: 1, compress: true }, 7)).toEqual([]);
    expect(names()).toEqual(["a-2026-12-18T21-00-06.005.log.gz", "a-notes.log", "a.log"]);
    const older = gunzipSync(readFileSync(join(directory, "a-2026-12-18T21-00-06.005.log.gz"))).toString();
    expect(older.match(/\d+$/gm)).toEqual(["4", "5"]);
  });

  it("deletes backups that are too old", async () => {
    writeFileSync(join(directory, "a-2026-12-10T21-00-00.000.log"), "old");
    writeFileSync(join(directory, "a-2026-12-17T21-00-00.000.log"), "newer");
    await fill({ ...rules, ageDaysMax: 7 }, 3);
    expect(names()).toEqual(["a-2026-12-17T21-00-00.000.log", "a-2026-12-18T21-00-02.005.log", "a.log"]);
  });

  it("is written in the background with a bounded queue, and at once when the process exits", async () => {
    const [path, onFailure] = [join(directory, "a.log"), vi.fn<(error: unknown) => void>()];
    const file = new LogFile({ path, rotation: undefined, now: () => new Date(), onFailure });
    for (let n = 0; n <= 10_000; n += 1) file.write("x");
    expect([statSync(path).size, onFailure.mock.calls]).toEqual([0, [["the disk is too slow"]]]);
    file.flushSync();
    expect(statSync(path).size).toBe(10_000);
    await file.settled();
    expect(statSync(path).size).toBe(10_000);
  });

  it("that cannot be written loses lines but does not crash the process", async () => {
    const failures: unknown[] = [];
    const options = { rotation: undefined, now: () => new Date(), onFailure: (error: unknown) => failures.push(error) };
    const file = new LogFile({ ...options, path: "/dev/full" });
    file.write("a line\n");
    await file.settled();
    expect(String(failures[0])).toContain("ENOSPC");
  });
});

describe("rotation flags", () => {
  it("accept lumberjack's fields case-insensitively, with its defaults", () => {
    const json = '{"MaxSize":5,"maxage":3,"maxbackups":2,"localtime":true,"compress":true}';
    const line = `--enable-log-rotation --log-outputs=stderr,a.log --log-rotation-config-json=${json}`;
    expect(configOf(line).log.rotation).toEqual({
      bytesMax: 5 * 1024 * 1024,
      ageDaysMax: 3,
      backupsMax: 2,
      localTime: true,
      compress: true,
    });
    expect(configOf("--enable-log-rotation --log-outputs=a.log").log.rotation?.bytesMax).toBe(100 * 1024 * 1024);
    expect(configOf("--log-outputs=a.log").log.rotation).toBeUndefined();
  });

  it.each([
    ["--enable-log-rotation", "requires exactly one file in --log-outputs"],
    ["--enable-log-rotation --log-outputs=a,b", "requires exactly one file in --log-outputs"],
    ["--enable-log-rotation --log-outputs=a --log-rotation-config-json={", "invalid JSON"],
    [
      '--enable-log-rotation --log-outputs=a --log-rotation-config-json={"maxsize":"1"}',
      "maxsize must be a non-negative integer",
    ],
    ['--enable-log-rotation --log-outputs=a --log-rotation-config-json={"compress":1}', "compress must be true"],
  ])("reject %s", (line, message) => {
    expect(() => configOf(line)).toThrow(message);
  });
});

describe("the log of a member", () => {
  it("changes its level on SIGUSR2, reports slow requests, and never contains a value, password or token", async () => {
    const path = join(directory, "member.log");
    const slow = ["--warning-apply-duration=1ns", "--warning-unary-request-duration=1h"];
    const member = await Member.create(litecd, ["--unsafe-no-fsync", `--log-outputs=stderr,${path}`, ...slow]);
    const client = rawClient(member.endpoint);
    const lines = (message: string): readonly Record<string, unknown>[] =>
      readFileSync(path, "utf8")
        .split("\n")
        .filter((line) => line !== "")
        .map((line) => JSON.parse(line) as Record<string, unknown>)
        .filter(({ msg }) => msg === message);
    try {
      await member.start();
      await client.put({ key: Buffer.from("before"), value: Buffer.from("s3cret") });
      expect(lines("request stats")).toEqual([]);
      member.signal("SIGUSR2");
      await expect.poll(() => lines("changed the log level")).toMatchObject([{ "log-level": "debug" }]);
      await client.put({ key: Buffer.from("after"), value: Buffer.from("s3cret") });
      const put = { requestPut: { key: Buffer.from("a"), value: Buffer.from("s3cret") } };
      await client.txn({
        compare: [
          {
            key: Buffer.from("a"),
            target: Compare_CompareTarget.VALUE,
            result: Compare_CompareResult.NOT_EQUAL,
            targetUnion: { $case: "value", value: Buffer.from("s3cret") },
          },
        ],
        success: [{ request: { $case: "requestPut", value: put.requestPut } }],
      });
      await client.userAdd({ name: "root", password: "s3cret" });
      await client.roleAdd({ name: "root" });
      await client.userGrantRole({ user: "root", role: "root" });
      await client.authEnable();
      const { token } = await client.authenticate({ name: "root", password: "s3cret" });
      await client.userChangePassword({ name: "root", password: "s3cret" }, { metadata: { token } });
      await expect(client.authenticate({ name: "root", password: "s3cret-wrong" })).rejects.toThrow();
      expect(await member.end("SIGTERM")).toBe(0);

      expect(lines("member stopped")).toHaveLength(1);
      expect(lines("request stats")[0]).toMatchObject({
        level: "debug",
        "response type": "/etcdserverpb.KV/Put",
        "request content": 'key:"after" value_size:6 ',
      });
      const applied = lines("apply request took too long");
      expect(applied.map(({ request }) => request)).toContainEqual(
        expect.stringMatching(/^header:<ID:\d+ > put:<key:"after" value_size:6 >$/),
      );
      expect(applied[0]).toMatchObject({ level: "warn", caller: "apply", "expected-duration": expect.any(String) });
      const text = readFileSync(path, "utf8");
      for (const secret of ["s3cret", Buffer.from("s3cret").toString("base64"), token, token.split(".")[0] ?? token]) {
        expect(text.includes(secret)).toBe(false);
      }
      expect(text).toContain("auth_user_change_password");
    } finally {
      client.close();
      await member.dispose();
    }
  });
});
