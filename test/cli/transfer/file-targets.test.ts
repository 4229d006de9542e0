/** Tests that `snapshot save` and `export` write to files, symlinks, pipes and stdout without replacing the target. */
import { execFile, execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { lstatSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { litectl, litectlBytes } from "../captured.js";
import { onTerminal } from "../on-terminal.js";

const run = promisify(execFile);
let bundled: Bundled;
let server: TestServer;
let folder: string;

beforeAll(async () => {
  [bundled, server] = await Promise.all([bundledLitectl(), startTestServer()]);
  await using client = createClient({ endpoints: server.endpoint });
  await client.put("k", "v");
});
afterAll(async () => {
  await server.close();
  await bundled[Symbol.asyncDispose]();
});
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "litectl-targets-"));
  return () => rmSync(folder, { recursive: true, force: true });
});

const at = (name: string): string => join(folder, name);
const here = () => ["--endpoints", server.endpoint];
const saved = (path: string): string => `Snapshot saved at ${path}\nServer version `;

/** Whether `bytes` is exactly one snapshot, which ends with the SHA-256 digest of its content. */
function isSnapshot(bytes: Buffer): boolean {
  const digest = createHash("sha256").update(bytes.subarray(0, -32)).digest();
  return bytes.length > 4096 && digest.equals(bytes.subarray(-32));
}

function keyLine(text: string): string | undefined {
  return text.split("\n").find((line) => line.includes('"key"'));
}

/** Creates a named pipe and returns what is written to it while `work` runs. */
async function readFrom(pipe: string, work: () => Promise<unknown>): Promise<Buffer> {
  execFileSync("mkfifo", [pipe]);
  const reading = run("cat", [pipe], { encoding: "buffer", timeout: 15_000, maxBuffer: 64 * 1024 * 1024 });
  await work();
  return (await reading).stdout;
}

describe("snapshot save", () => {
  it("writes to a named pipe", async () => {
    const bytes = await readFrom(at("pipe"), async () => {
      const ended = await litectl(["snapshot", "save", at("pipe"), ...here()]);
      expect(ended).toMatchObject({ exitCode: 0, stdout: expect.stringContaining(saved(at("pipe"))) as string });
    });
    expect([isSnapshot(bytes), lstatSync(at("pipe")).isFIFO(), readdirSync(folder)]).toEqual([true, true, ["pipe"]]);
  });

  it("writes only the snapshot to stdout for -", async () => {
    const { exitCode, stdout, stderr } = await litectlBytes(["snapshot", "save", "-", ...here()], {});
    expect([exitCode, isSnapshot(stdout)]).toEqual([0, true]);
    expect(stderr.toString()).toContain(saved("-"));
  });

  it("recognizes stdout under another path", async () => {
    // Equivalent to /dev/stdout, which a failing test could destroy.
    symlinkSync("/proc/self/fd/1", at("stdout"));
    const { stdout, stderr } = await run(bundled.litectl, ["snapshot", "save", at("stdout"), ...here()], {
      encoding: "buffer",
      maxBuffer: 64 * 1024 * 1024,
    });
    expect([isSnapshot(stdout), readlinkSync(at("stdout"))]).toEqual([true, "/proc/self/fd/1"]);
    expect(stderr.toString()).toContain(saved(at("stdout")));
  });

  it("writes through a symlink without replacing it", async () => {
    symlinkSync("today.db", at("latest.db"));
    expect(await litectl(["snapshot", "save", at("latest.db"), ...here()])).toMatchObject({ exitCode: 0 });
    expect([readlinkSync(at("latest.db")), isSnapshot(readFileSync(at("today.db")))]).toEqual(["today.db", true]);
    expect(readdirSync(folder).toSorted()).toEqual(["latest.db", "today.db"]);
  });

  it("refuses to write a snapshot to a terminal", async () => {
    const { exitCode, output } = await onTerminal([bundled.litectl, "snapshot", "save", "-", ...here()]);
    expect([exitCode, output.split("\n")[0]]).toEqual([
      128,
      "Error: cannot write a snapshot to a terminal: give a file name or use a pipe",
    ]);
  });

  it.each([
    ["nosuch/db", "could not open {}.part (open {}.part: no such file or directory)"],
    ["", "could not rename {}.part to {} (rename {}.part {}: file exists)"],
  ])("fails with etcdctl's error if it cannot write to %j", async (name, message) => {
    const path = name === "" ? folder : at(name);
    const { exitCode, stderr } = await litectl(["snapshot", "save", path, ...here()]);
    expect([exitCode, stderr]).toEqual([5, `Error: ${message.replaceAll("{}", path)}\n`]);
  });
});

describe("export", () => {
  it("writes to a named pipe", async () => {
    const lines = await readFrom(at("pipe"), () => litectl(["export", at("pipe"), ...here()]));
    expect(lines.toString().trim().split("\n")).toHaveLength(3);
    expect(lstatSync(at("pipe")).isFIFO()).toBe(true);
  });

  it("writes to stdout for -, not to a file with that name", async () => {
    const plain = await litectl(["export", ...here()]);
    const dashed = await litectl(["export", "-", ...here()]);
    expect([dashed.exitCode, keyLine(dashed.stdout)]).toEqual([0, keyLine(plain.stdout)]);
    expect(keyLine(plain.stdout)).toBeDefined();
  });

  it("writes through a symlink without replacing it", async () => {
    symlinkSync("today.jsonl", at("latest.jsonl"));
    expect(await litectl(["export", at("latest.jsonl"), ...here()])).toMatchObject({ exitCode: 0 });
    expect(readdirSync(folder).toSorted()).toEqual(["latest.jsonl", "today.jsonl"]);
    expect(readlinkSync(at("latest.jsonl"))).toBe("today.jsonl");
  });

  it("reports why it cannot write the file", async () => {
    const { exitCode, stderr } = await litectl(["export", at("nosuch/keys"), ...here()]);
    expect([exitCode, stderr]).toEqual([1, `Error: open ${at("nosuch/keys")}.part: no such file or directory\n`]);
  });
});
