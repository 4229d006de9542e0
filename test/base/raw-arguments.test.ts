/** Command-line arguments that are not valid UTF-8 keep their original bytes. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { byteTextToBytes } from "../../src/base/go/go-formats.js";
import { exactArguments } from "../../src/base/raw-arguments.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-arguments-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Writes a file in the format of /proc/self/cmdline. */
function commandLine(...args: readonly (string | readonly number[])[]): string {
  const path = join(directory, "cmdline");
  const bytes = args.map((arg) => (typeof arg === "string" ? Buffer.from(arg) : Buffer.from([...arg])));
  writeFileSync(path, Buffer.concat(bytes.flatMap((arg) => [arg, Buffer.of(0)])));
  return path;
}

function exactBytes(args: readonly string[], source: string): Buffer[] {
  return exactArguments(args, source).map((arg) => Buffer.from(byteTextToBytes(arg)));
}

describe("command-line arguments", () => {
  it("preserve bytes that are not valid UTF-8", () => {
    const source = commandLine("node", "--flag", "main.js", "put", [0x6b, 0xff], [0xe2, 0x82], "");
    expect(exactBytes(["put", "k\ufffd", "\ufffd", ""], source)).toEqual([
      Buffer.from("put"),
      Buffer.of(0x6b, 0xff),
      Buffer.of(0xe2, 0x82),
      Buffer.alloc(0),
    ]);
  });

  it("preserve a literal replacement character", () => {
    const args = ["get", "\ufffd"];
    expect(exactBytes(args, commandLine("node", "main.js", "get", "\ufffd"))[1]).toEqual(Buffer.from("\ufffd"));
  });

  it("stay as Node decoded them if the cmdline file is missing or does not match", () => {
    const args = ["get", "k\ufffd"];
    expect(exactArguments(args, join(directory, "nosuch"))).toBe(args);
    expect(exactArguments(args, commandLine("node", "main.js", "get", "other"))).toBe(args);
    expect(exactArguments(args, commandLine("get"))).toBe(args);
  });

  it("are not reread if they are valid text", () => {
    const args = ["get", "日本"];
    expect(exactArguments(args, commandLine("node", "main.js", "get", [0xff]))).toBe(args);
  });

  it.runIf(process.platform === "linux")("are available as raw bytes in /proc/self/cmdline", () => {
    const program = `process.stdout.write(require("fs").readFileSync("/proc/self/cmdline"))`;
    const shown = execFileSync("sh", ["-c", `'${process.execPath}' -e '${program}' "$(printf 'k\\377')"`]);
    expect(shown.subarray(-3)).toEqual(Buffer.of(0x6b, 0xff, 0));
  });
});
