/** Command-line arguments that are not valid UTF-8 keep their original bytes. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { bytesOf } from "../../src/base/go.js";
import { exactArguments } from "../../src/base/typed-bytes.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-arguments-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Writes a file in the format of /proc/self/cmdline. */
function commandLine(...words: readonly (string | readonly number[])[]): string {
  const path = join(directory, "cmdline");
  const bytes = words.map((word) => (typeof word === "string" ? Buffer.from(word) : Buffer.from([...word])));
  writeFileSync(path, Buffer.concat(bytes.flatMap((word) => [word, Buffer.of(0)])));
  return path;
}

function exactBytes(words: readonly string[], source: string): Buffer[] {
  return exactArguments(words, source).map((word) => Buffer.from(bytesOf(word)));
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
    const words = ["get", "\ufffd"];
    expect(exactBytes(words, commandLine("node", "main.js", "get", "\ufffd"))[1]).toEqual(Buffer.from("\ufffd"));
  });

  it("stay as Node decoded them if the cmdline file is missing or does not match", () => {
    const words = ["get", "k\ufffd"];
    expect(exactArguments(words, join(directory, "nosuch"))).toBe(words);
    expect(exactArguments(words, commandLine("node", "main.js", "get", "other"))).toBe(words);
    expect(exactArguments(words, commandLine("get"))).toBe(words);
  });

  it("are not reread if they are valid text", () => {
    const words = ["get", "日本"];
    expect(exactArguments(words, commandLine("node", "main.js", "get", [0xff]))).toBe(words);
  });

  it.runIf(process.platform === "linux")("are available as raw bytes in /proc/self/cmdline", () => {
    const program = `process.stdout.write(require("fs").readFileSync("/proc/self/cmdline"))`;
    const shown = execFileSync("sh", ["-c", `'${process.execPath}' -e '${program}' "$(printf 'k\\377')"`]);
    expect(shown.subarray(-3)).toEqual(Buffer.of(0x6b, 0xff, 0));
  });
});
