/**
 * Tests long-running commands on a pseudo-terminal. Ctrl-C and SIGTERM stop them as they stop etcdctl, and restore the terminal. Bytes in
 * keys and values cannot control the terminal. A closed pipe or a full disk ends litectl without a stack trace.
 */
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, describe, expect, it } from "vitest";
import { escapeControls } from "../../../src/cli/terminal/control-characters.js";
import { fc } from "../../support/fast-check.js";
import { startCallGate } from "../../support/network/call-gate.js";
import { type Typing } from "../on-terminal.js";
import { terminalSetup } from "./setup.js";

const run = promisify(execFile);
const ctrlC = "\u0003";
const wiped = "\r\u001b[J";
const { bundled, server, client, litectl } = await terminalSetup({ EDITOR: "sed -i s/]//" });
const pairs: { key: Buffer; value: Buffer }[] = [];

beforeAll(async () => {
  await client.put("leased", "x");
  await client.put("list", "[1]");
  await client.put("seen/1", "leader");
  for (let at = 0; at < 64; at++) {
    const key = Buffer.concat([Buffer.from("rnd/"), Buffer.of(at * 4), randomBytes(8)]);
    pairs.push({ key, value: randomBytes(64) });
  }
  const all = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  pairs.push({ key: Buffer.concat([Buffer.from("rnd/"), Buffer.of(0xff), all]), value: all });
  for (const pair of pairs) await client.raw.kv.put(pair);
});

/** Returns the control bytes in `output`, except newlines and tabs. */
function controlBytes(output: string): number[] {
  return Array.from(Buffer.from(output, "latin1")).filter((byte) => {
    return byte === 0x7f || (byte < 0x20 && byte !== 0x0a && byte !== 0x09);
  });
}

describe("a signal", () => {
  it.each<[string, readonly string[], readonly Typing[], number]>([
    ["SIGTERM at a password prompt", ["user", "add", "bob"], [["Password of bob: ", "SIGTERM"]], 255],
    [
      "Ctrl-C at a second prompt",
      ["user", "add", "bob"],
      [
        ["bob: ", "pw\r"],
        ["confirmation: ", ctrlC],
      ],
      255,
    ],
    ["SIGTERM at a confirmation prompt", ["edit", "list"], [["Open the editor again?", "SIGTERM"]], 143],
    ["Ctrl-C in a transaction", ["txn", "-i"], [["compares:", ctrlC]], 130],
    ["SIGTERM in a transaction", ["txn", "-i"], [["compares:", "SIGTERM"]], 143],
    [
      "Ctrl-C in an interactive watch",
      ["watch", "-i"],
      [
        ["", "watch leased --rev 1\n"],
        ["created", ctrlC],
      ],
      130,
    ],
    ["Ctrl-C while a lock is held", ["lock", "held"], [["held/", ctrlC]], 0],
    ["SIGTERM while leading", ["elect", "leading", "me"], [["leading/", "SIGTERM"]], 0],
    ["Ctrl-C while observing an election", ["elect", "-l", "seen"], [["seen/1", ctrlC]], 0],
  ])("%s stops the command and restores the terminal", async (_, args, typings, exitCode) => {
    const ended = await litectl(args, typings);
    expect(ended).toMatchObject({ exitCode, isSane: true });
    if (args[0] === "edit") expect(ended.output).toContain("\u001b[?25h");
  });

  it("cancels the wait for a lock with etcdctl's error", async () => {
    await client.put("queue/0", "somebody else");
    const lockKeys = { prefix: "queue/" };
    const waiting = spawn(bundled.litectl, ["lock", "queue", "--endpoints", server.endpoint]);
    let stderr = "";
    waiting.stderr.on("data", (data: Buffer) => {
      stderr += String(data);
    });
    await using watch = client.watch(lockKeys);
    if ((await client.count(lockKeys)) < 2) for await (const { events } of watch) if (events.length > 0) break;
    waiting.kill("SIGTERM");
    expect(await once(waiting, "close")).toEqual([1, null]);
    expect(stderr).toBe("Error: context canceled\n");
    await expect(client.count(lockKeys)).resolves.toBe(1);
  });

  it.each([
    [ctrlC, 130],
    ["SIGTERM", 143],
  ])("%j erases the snapshot progress line and leaves the .part file, as etcdctl does", async (signal, exitCode) => {
    using gate = await startCallGate(server.endpoint.replace("http://", ""));
    gate.onCall = (method) => (method === "Snapshot" ? new Promise(() => {}) : undefined);
    const path = join(bundled.directory, `snapshot-${exitCode}`);
    const typings: Typing[] = [["receiving the snapshot: 0 B\r", signal]];
    const ended = await litectl(["snapshot", "save", path], typings, { ETCDCTL_ENDPOINTS: gate.endpoint });
    expect(ended).toMatchObject({ exitCode, isSane: true });
    const drawn = ended.output.replace("^C", "").split(wiped);
    expect([drawn[0], drawn.at(-1), drawn[1]]).toEqual(["", "", "receiving the snapshot: 0 B\r"]);
    expect([existsSync(`${path}.part`), existsSync(path)]).toEqual([true, false]);
  });
});

describe("arbitrary bytes", () => {
  const dangers = /(?![\n\t])\p{Cc}/u;

  it("are converted to text without control characters", () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
        const text = escapeControls(bytes);
        expect(dangers.test(text)).toBe(false);
        // Escaping drops no bytes, so the text is never shorter than the input.
        expect(Buffer.from(text).length).toBeGreaterThanOrEqual(bytes.length);
      }),
    );
  });

  it.each([
    ["get", ["get", "rnd/", "--prefix", "-w", "simple"], []],
    ["get -w fields", ["get", "rnd/", "--prefix", "-w", "fields"], []],
    ["get --hex", ["get", "rnd/", "--prefix", "--hex"], []],
    ["get --decode", ["get", "rnd/", "--prefix", "--stream", "--decode", "none"], []],
    [
      "txn",
      ["txn", "-i"],
      [
        ["compares:", "\n"],
        ["success", "get rnd/ --prefix\n\n"],
        ["failure", "\n"],
      ],
    ],
  ] as [string, string[], Typing[]][])("are escaped on a terminal by %s", async (_, args, typings) => {
    const { exitCode, output } = await litectl(args, typings);
    expect(exitCode).toBe(0);
    expect(output.length).toBeGreaterThan(65 * 70);
    expect(controlBytes(output)).toEqual([]);
  });

  it("are escaped on a terminal by watch", async () => {
    const args = ["watch", "rnd/", "--prefix", "--rev", "1", "-w", "simple"];
    const { output } = await litectl(args, [["\\xfe\\xff\r\n", ctrlC]]);
    expect(output.length).toBeGreaterThan(65 * 70);
    expect(controlBytes(output.replace("^C", ""))).toEqual([]);
  });

  it("are written to a pipe unchanged", async () => {
    const args = ["get", "rnd/", "--prefix", `--endpoints=${server.endpoint}`];
    const { stdout } = await run(bundled.litectl, args, { encoding: "buffer" });
    const sorted = pairs.toSorted((left, right) => Buffer.compare(left.key, right.key));
    const line = Buffer.from("\n");
    expect(stdout.equals(Buffer.concat(sorted.flatMap(({ key, value }) => [key, line, value, line])))).toBe(true);
  });
});

describe("a failing stdout", () => {
  it("ends a watch silently on the next write if the pipe is closed", async () => {
    const child = spawn(bundled.litectl, ["watch", "piped", "--rev", "1", "--endpoints", server.endpoint]);
    let stderr = "";
    child.stderr.on("data", (data: Buffer) => {
      stderr += String(data);
    });
    await client.put("piped", "1");
    await once(child.stdout, "data");
    child.stdout.destroy();
    const closed = once(child, "close");
    await client.put("piped", "2");
    await client.put("piped", "3");
    expect(await closed).toEqual([141, null]);
    expect(stderr).toBe("");
  });

  it.skipIf(!existsSync("/dev/full"))("is reported if the device is full", async () => {
    const command = `'${bundled.litectl}' get rnd/ --prefix --endpoints=${server.endpoint} > /dev/full`;
    await expect(run("sh", ["-c", command])).rejects.toMatchObject({
      code: 1,
      stderr: "Error: write /dev/stdout: no space left on device\n",
    });
  });
});
