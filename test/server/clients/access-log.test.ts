/** The lines of the access log, its rotation, and its behaviour on a full or slow disk. */
import { execFileSync } from "node:child_process";
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { AlarmRequest_AlarmAction } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { createClient } from "../../../src/client/index.js";
import type { AccessLogConfig } from "../../../src/server/config/config.js";
import { litecd, Member, residentLitecd } from "../../support/member.js";
import { op, txn } from "../api/wire.js";
import { keys, openLoad } from "./fixture.js";

async function openLog(config: Partial<AccessLogConfig> = {}, prepare?: (path: string) => void) {
  const directory = await mkdtemp(join(tmpdir(), "litecd-access-"));
  const path = join(directory, "access.log");
  const fixture = openLoad();
  onTestFinished(async () => {
    await fixture.load.close();
    await rm(directory, { recursive: true });
  });
  prepare?.(path);
  await fixture.load.openAccessLog({ path, requests: "writes", ...config });
  /** Advances the clock while it polls. */
  const eventually = <T>(read: () => T) =>
    expect.poll(() => {
      fixture.clock.advance(1000);
      return read();
    });
  return { ...fixture, directory, path, eventually, connection: fixture.connect() };
}

const linesOf = (path: string) =>
  existsSync(path)
    ? readFileSync(path, "utf8")
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line))
    : [];
const keysIn = (path: string) => linesOf(path).map(({ key }) => key);

it.each([
  ["writes", ["Put", "Txn", "Alarm", "UserAdd", "Lock"]],
  ["all", ["Put", "Range", "Txn", "Txn", "Alarm", "Alarm", "UserAdd", "Authenticate", "Lock", "WatchCreate"]],
] as const)("records %s requests, without values or passwords, in a private file", async (requests, methods) => {
  const { connection, load, path } = await openLog({ requests });
  connection.call("Put", { ...keys("a"), value: Buffer.from("secret") }, { user: "ada", code: Code.PERMISSION_DENIED });
  connection.call("Range", keys("a", "b"));
  connection.call("Txn", txn({ success: [op.range("r")] }));
  connection.call("Txn", txn({ success: [op.range("r")], failure: [op.put("w", "secret")] }));
  for (const action of [AlarmRequest_AlarmAction.GET, AlarmRequest_AlarmAction.DEACTIVATE])
    connection.call("Alarm", { action });
  for (const method of ["UserAdd", "Authenticate"]) connection.call(method, { name: "secret", password: "secret" });
  connection.call("Lock", { name: Buffer.from("job") });
  connection.begin("Watch", {}).watchRequested(keys("a"), Code.OK);
  await load.close();
  const lines = linesOf(path);
  expect(lines.map(({ method }) => method)).toEqual(methods);
  expect(lines[0]).toEqual({
    time: expect.stringMatching(/^\d{4}-.*Z$/),
    address: "10.0.0.1:1",
    user: "ada",
    user_agent: "app",
    method: "Put",
    key: "a",
    request_bytes: 10,
    response_bytes: 0,
    duration_ms: 0,
    code: "PERMISSION_DENIED",
  });
  expect(lines).toContainEqual(expect.objectContaining({ method: "Txn", key: "w", keys: ["r", "w"] }));
  expect(readFileSync(path, "utf8")).not.toContain("secret");
  expect(statSync(path).mode & 0o777).toBe(0o600);
});

it("escapes and shortens what clients choose", async () => {
  const { connect, load, path } = await openLog();
  const connection = connect("10.0.0.1:1", Buffer.from('"\u009b\u202e').toString("latin1"));
  for (const key of ["a\n\u001b[2J", "\u00ff", "k".repeat(10_000)]) connection.call("Put", keys(key), { user: "x\ny" });
  await load.close();
  expect(readFileSync(path, "latin1")).toMatch(/^(?:[ -~]+\n){3}$/);
  expect(keysIn(path)).toEqual(["a\n\u001b[2J", "0xff", `${"k".repeat(256)}...`]);
  expect(linesOf(path)[0]).toMatchObject({ user: "x\ny", user_agent: '"\u009b\u202e' });
});

it("follows a file that was renamed or truncated, without a signal", async () => {
  const { connection, path, eventually } = await openLog();
  connection.call("Put", keys("1"));
  await eventually(() => keysIn(path)).toEqual(["1"]);
  renameSync(path, `${path}.1`);
  connection.call("Put", keys("2"));
  await eventually(() => keysIn(path)).toEqual(["2"]);
  truncateSync(path);
  connection.call("Put", keys("3"));
  await eventually(() => keysIn(path)).toEqual(["3"]);
  expect(keysIn(`${path}.1`)).toEqual(["1"]);
});

it("rotates itself by size", async () => {
  const rotation = { bytesMax: 200, ageDaysMax: 0, backupsMax: 2, localTime: false, compress: false };
  const { connection, directory, path, eventually } = await openLog({ rotation });
  for (const key of "1234") {
    connection.call("Put", keys(key));
    await eventually(() => keysIn(path)).toEqual([key]);
  }
  await eventually(() => readdirSync(directory).flatMap((name) => keysIn(join(directory, name)))).toEqual([
    "2",
    "3",
    "4",
  ]);
});

it.skipIf(!existsSync("/dev/full"))("drops and counts lines while the disk is full, and reports that", async () => {
  const { connection, lines, metrics, eventually } = await openLog({}, (path) => symlinkSync("/dev/full", path));
  connection.call("Put", keys("a"));
  await eventually(() => lines).toMatchObject([
    { msg: "failed to write the access log", error: expect.stringContaining("ENOSPC") },
  ]);
  for (let n = 0; n < 20_000; n++) connection.call("Put", keys("k".repeat(200)));
  expect(metrics.accessLogDropped.samples({})[0]?.value).toBeGreaterThan(5000);
  expect(metrics.accessLogFailing.samples({})[0]?.value).toBe(1);
});

it("keeps its lines whole and in order for a reader that is slow, and counts the rest", async () => {
  let fd = 0;
  const { connection, lines, metrics, eventually } = await openLog({}, (path) => {
    execFileSync("mkfifo", [path]);
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  });
  const count = 15_000;
  for (let n = 0; n < count; n++) connection.call("Put", keys(`${n}`.padEnd(200)));
  const dropped = metrics.accessLogDropped.samples({})[0]?.value ?? 0;
  expect(dropped).toBeGreaterThan(0);
  let text = "";
  const reader = new Socket({ fd, writable: false }).on("data", (chunk) => (text += chunk));
  onTestFinished(() => void reader.destroy());
  await eventually(() => lines.at(-1)).toMatchObject({ msg: "the access log is written again", "lines-lost": dropped });
  await eventually(() => text.split("\n").length - 1).toBe(count - dropped);
  const numbers = text
    .trimEnd()
    .split("\n")
    .map((line) => Number(JSON.parse(line).key));
  expect(numbers).toEqual(numbers.map((_, at) => at));
  expect(metrics.accessLogFailing.samples({})[0]?.value).toBe(0);
});

describe.runIf(process.platform === "linux")("with more lines than its pipe holds", () => {
  const count = 2000;

  async function openPipe() {
    let fd = 0;
    const log = await openLog({}, (path) => {
      execFileSync("mkfifo", [path]);
      fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    });
    onTestFinished(() => closeSync(fd));
    for (let n = 0; n < count; n++) log.connection.call("Put", keys("k".repeat(200)));
    const buffer = Buffer.alloc(1 << 20);
    const read = () => {
      try {
        return buffer.toString("utf8", 0, readSync(fd, buffer));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "EAGAIN") throw error;
        return "";
      }
    };
    return { ...log, read };
  }

  it("leaves no partial line if the reader has stalled at shutdown", async () => {
    const { load, clock, read } = await openPipe();
    const closed = load.close();
    // The log writes and starts to wait within one turn of the event loop.
    let text = "";
    await expect.poll(() => (text = read())).not.toBe("");
    clock.advance(2000);
    await closed;
    const lines = text.split("\n");
    expect(lines.pop()).toBe("");
    expect(lines.length).toBeLessThan(count);
    expect(new Set(lines.map((line) => JSON.parse(line).method))).toEqual(new Set(["Put"]));
  });

  it.each(["running", "shutting down"])("continues 1 ms after the reader made room, while %s", async (state) => {
    const { load, clock, read } = await openPipe();
    const closed = state === "running" ? clock.advance(50) : load.close();
    let text = "";
    const readLines = () => {
      const more = read();
      if (more !== "") clock.advance(1);
      return (text += more).split("\n").length - 1;
    };
    await expect.poll(readLines, { interval: 1 }).toBe(count);
    await closed;
  });
});

it.each([
  ['{"key":"old"}\n', ['{"key":"old"}']],
  ['{"key":"old"}\n{"time":"20', ['{"key":"old"}', '{"time":"20']],
])("starts on a new line in a file that contains %j", async (content, earlier) => {
  const { connection, load, path } = await openLog({}, (file) => writeFileSync(file, content));
  connection.call("Put", keys("new"));
  await load.close();
  const lines = readFileSync(path, "utf8").split("\n");
  expect(lines).toEqual([...earlier, expect.stringMatching(/^\{"time":"[^{]*"key":"new"[^{]*\}$/), ""]);
});

it.each([
  ["missing/access.log", /ENOENT/],
  [".", /it is a directory/],
])("at %s stops a member before it creates its data directory", async (name, reason) => {
  await using member = await Member.create(residentLitecd);
  await expect(member.start([`--access-log=${join(member.directory, name)}`])).rejects.toThrow(reason);
  expect([existsSync(member.dataDir), member.log.includes("    at ")]).toEqual([false, false]);
});

it("refuses a pipe that has no reader", async () => {
  await expect(openLog({}, (path) => void execFileSync("mkfifo", [path]))).rejects.toThrow("a pipe without a reader");
});

it("of a running member survives logrotate's SIGHUP, and is complete after a shutdown", async () => {
  await using member = await Member.create(litecd);
  const path = join(member.directory, "access.log");
  await member.start([`--access-log=${path}`]);
  await using client = createClient({ endpoints: member.endpoint });
  await client.put("first", "v");
  await expect.poll(() => keysIn(path)).toEqual(["first"]);
  renameSync(path, `${path}.1`);
  member.signal("SIGHUP");
  await client.put("second", "v");
  expect([await member.end("SIGTERM"), keysIn(path)]).toEqual([0, ["second"]]);
});
