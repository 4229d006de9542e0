/** Tests `diff --values`, and `diff` of two prefixes of one cluster. */

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, it, onTestFinished } from "vitest";
import { bytes, op } from "../../../src/client/index.js";
import { onServers } from "./on-servers.js";

onServers((server) => {
  const { run } = server;
  const prefixes = ["diff", "--prefix", "/staging/", "--dest-prefix", "/prod/"];
  const put = async (values: Readonly<Record<string, string | Uint8Array>>): Promise<void> => {
    for (const [key, value] of Object.entries(values)) await server.client.as(bytes).put(key, Buffer.from(value));
  };

  it("compares two prefixes of one cluster, and shows the values only with --values", async () => {
    await put({ "/staging/db": '{"host":"a","port":1}', "/staging/new": "x\ny", "/staging/same": "1" });
    await put({ "/prod/db": '{"host":"b","port":1}', "/prod/old": "\u001b[2J", "/prod/same": "1" });
    const summary = "4 keys compared: 1 identical, 1 missing, 1 surplus, 1 changed\n";
    expect(await run(...prefixes)).toEqual({
      exitCode: 1,
      stdout: `~ /prod/db\n- /prod/new\n+ /prod/old\n${summary}`,
      stderr: "",
    });
    expect((await run(...prefixes, "--values")).stdout).toBe(
      '~ /prod/db\n   {\n  -  "host": "a",\n  +  "host": "b",\n     "port": 1\n   }\n' +
        `- /prod/new\n  -x\n  -y\n+ /prod/old\n  +\\x1b[2J\n${summary}`,
    );
  });

  it("adds the values and their diff to the JSON output", async () => {
    await put({ "/staging/a": "1", "/prod/a": "2", "/prod/b": Uint8Array.of(0xff) });
    const lines = (await run(...prefixes, "--values", "-w", "json")).stdout.trimEnd().split("\n");
    expect(lines.map((line) => JSON.parse(line) as unknown)).toEqual([
      {
        difference: "changed",
        key: btoa("/prod/a"),
        key_text: "/prod/a",
        diff: ["@@ -1 +1 @@", "-1", "+2"],
        source_value: btoa("1"),
        source_value_text: "1",
        dest_value: btoa("2"),
        dest_value_text: "2",
      },
      {
        difference: "surplus",
        key: btoa("/prod/b"),
        key_text: "/prod/b",
        dest_value: "/w==",
        diff: ["@@ -0,0 +1 @@", "+(binary, 1 B)"],
      },
      { same: 0, missing: 0, surplus: 1, changed: 1 },
    ]);
  });

  it("explains a difference that the diff cannot show, and applies --decode", async () => {
    await put({ "/staging/a": gzipSync("1"), "/prod/a": gzipSync("2") });
    expect((await run(...prefixes, "--values")).stdout).toContain(
      "~ /prod/a\n  (binary value changed: 21 B, gzip; use --decode gzip to compare the contents)\n",
    );
    expect((await run(...prefixes, "--values", "--decode=gzip")).stdout).toContain("~ /prod/a\n  -1\n  +2\n");
  });

  it.each([
    [Uint8Array.of(0xff), Uint8Array.of(0xfe), [], "binary value changed: 1 B"],
    [Uint8Array.of(0xff), Uint8Array.of(0xfe), ["--decode=none"], "binary value changed"],
    [gzipSync(Uint8Array.of(0xff)), gzipSync(Uint8Array.of(0xfe)), ["--decode=gzip"], "binary value changed: 1 B"],
    [
      gzipSync("1"),
      gzipSync("1", { level: 0 }),
      ["--decode=gzip"],
      "the bytes differ, but the displayed value is the same",
    ],
    ['{"a":1}', '{"a": 1}', [], "the bytes differ, but the displayed value is the same"],
  ])("distinguishes a changed binary value from a changed encoding (%#)", async (source, dest, flags, note) => {
    await put({ "/staging/a": source, "/prod/a": dest });
    expect((await run(...prefixes, "--values", ...flags)).stdout).toContain(`~ /prod/a\n  (${note})\n`);
  });

  it("marks a damaged gzip value and continues", async () => {
    await put({ "/staging/a": gzipSync("1"), "/prod/a": gzipSync("hello world").subarray(0, 15) });
    await put({ "/prod/b": gzipSync("2") });
    const damaged = "  +(binary, 15 B, gzip; failed to decompress: unexpected end of file)\n";
    expect(await run(...prefixes, "--values", "--decode=gzip")).toMatchObject({
      exitCode: 1,
      stdout: expect.stringContaining(`~ /prod/a\n  -1\n${damaged}+ /prod/b\n  +2\n`),
    });
    expect((await run(...prefixes, "--values", "--decode=gzip", "--hex")).stdout).toContain(damaged);
  });

  it("does not suggest --decode in the plan of apply, which has no such flag", async () => {
    const folder = await mkdtemp(join(tmpdir(), "litecd-diff-"));
    onTestFinished(() => rm(folder, { recursive: true }));
    await writeFile(join(folder, "a"), gzipSync("2"));
    await put({ "/prod/a": gzipSync("1") });
    const { stdout } = await run("apply", "-f", folder, "--prefix=/prod/", "--dry-run", "--values");
    expect(stdout).toContain("~ /prod/a\n  (binary value changed: 21 B, gzip)\n");
  });

  it("shows values against an earlier revision and against another cluster", async () => {
    const { header } = await server.client.put("/staging/a", "1");
    await put({ "/staging/a": "2", "/prod/a": "3" });
    const past = ["--values", `--rev=${header.revision}`];
    expect((await run("diff", "--prefix=/staging/", ...past)).stdout).toContain("~ /staging/a\n  -1\n  +2\n");
    expect((await run(...prefixes, ...past)).stdout).toContain("~ /prod/a\n  -1\n  +3\n");
    expect((await run(...prefixes, "--values", server.endpoint)).stdout).toContain("~ /prod/a\n  -2\n  +3\n");
  });

  const write = (value: number) =>
    server.client.txn({ then: ["/staging/a", "/prod/a"].map((key) => op.put(key, `${value}`)) });

  it("reads both prefixes at one revision while they are being written", async () => {
    await write(0);
    const done = new AbortController();
    const writers = Array.from({ length: 8 }, async (_, at) => {
      for (let value = at; !done.signal.aborted; value += 8) await write(value);
    });
    try {
      for (let round = 0; round < 30; round++)
        expect(await server.output(...prefixes)).toBe("1 key compared, all identical\n");
    } finally {
      done.abort();
      await Promise.all(writers);
    }
  });

  it.each([
    [["diff", "--prefix=a/", "--dest-prefix=a/"], "or a --dest-prefix that differs from --prefix"],
    [[...prefixes, "--decode=gzip"], "--decode needs --values"],
    [[...prefixes, "--dest-user=ada"], "--dest-user needs a destination: add its address or --dest-context"],
  ])("refuses %j", async (argv, message) => {
    expect(await run(...argv)).toEqual({ exitCode: 128, stdout: "", stderr: expect.stringContaining(message) });
  });
});
