/** Tests `history --prefix`, `--since` and `--from-rev`, with output to a pipe. */
import { gzipSync } from "node:zlib";
import { beforeEach, expect, it } from "vitest";
import { bytes } from "../../../src/client/index.js";
import { timeBetweenWrites } from "../../support/clients/time-between-writes.js";
import { onServers } from "./on-servers.js";

const lines = (word: string): string => Array.from({ length: 10 }, (_, at) => `${word} ${at}`).join("\n");

onServers((server) => {
  const { run, output, jsonLines } = server;
  /** The first revision of the test. */
  let first: number;
  let hasTimes: boolean;
  beforeEach(async () => {
    first = Number((await server.client.put("unrelated", "")).header.revision) + 1;
    hasTimes = await server.client.revisionAt(new Date()).then(
      () => true,
      () => false,
    );
  });

  /** Lists the test's own changes, with each heading reduced to the offset of its revision. Checks that litecd shows times. */
  async function listed(prefix: string, ...flags: string[]): Promise<string> {
    const text = await output("history", "--prefix", prefix, "--values", `--from-rev=${first}`, ...flags);
    const heading = hasTimes
      ? /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ: (?<what>.*), revision (?<at>\d+)$/gm
      : /^revision (?<at>\d+): (?<what>.*)$/gm;
    return text.replace(heading, "#$<at> $<what>").replace(/^#(\d+)/gm, (_, at) => `#${Number(at) - first}`);
  }

  it("lists each change under the prefix with a summary or a short diff, and exits", async () => {
    await server.client.put("/config/web", '{"image":"web:4","replicas":7}');
    await server.client.put("/config/motto", "one");
    await server.client.put("/config/web", '{"image":"web:4","replicas":9}');
    await server.client.put("/config/motto", "one");
    await server.client.delete("/config/motto");
    await server.client.put("/config/empty", "");
    await server.client.put("/configure", "outside");
    expect(await listed("/config/")).toBe(
      '#0 created /config/web\n  +{\n  +  "image": "web:4",\n  +  "replicas": 7\n  +}\n' +
        "#1 created /config/motto\n  +one\n#2 changed /config/web: replicas 7 → 9\n" +
        "#3 changed /config/motto\n  (the same value)\n#4 deleted /config/motto\n  -one\n" +
        "#5 created /config/empty\n  (empty value)\n",
    );
    expect(await output("history", "--prefix", "/nothing/")).toBe("");
  });

  it("shortens a long diff unless --diff is given", async () => {
    await server.client.put("long/a", lines("old"));
    await server.client.put("long/a", lines("new"));
    expect((await listed("long/")).split("#1 changed long/a\n")[1]).toBe(
      "  -old 0\n  -old 1\n  -old 2\n  -old 3\n  +new 0\n  +new 1\n  +new 2\n  +new 3\n" +
        "  … and 12 more lines (use --diff to show all)\n",
    );
    expect(await listed("long/", "--diff")).toMatch(/ {2}-old 9\n {2}\+new 0\n[^…]*\+new 9\n$/);
  });

  it("prints the key, both values and the diff as JSON", async () => {
    await server.client.put("json/a", "7");
    await server.client.put("json/a", "9");
    await server.client.delete("json/a");
    const common = { key: "json/a", time: hasTimes ? expect.stringMatching(/Z$/) : undefined };
    const changed = {
      version: 2,
      value: "9",
      size: 1,
      previous_value: "7",
      previous_size: 1,
      summary: "7 → 9",
      diff: ["@@ -1 +1 @@", "-7", "+9"],
    };
    expect(await jsonLines("history", "--prefix", "json/", "--values")).toEqual([
      { ...common, revision: first, change: "created", version: 1, value: "7", size: 1, diff: ["@@ -0,0 +1 @@", "+7"] },
      { ...common, revision: first + 1, change: "changed", ...changed },
      {
        ...common,
        revision: first + 2,
        change: "deleted",
        previous_value: "9",
        previous_size: 1,
        diff: ["@@ -1 +0,0 @@", "-9"],
      },
    ]);
  });

  it("escapes keys and values, describes binary values, and applies --decode and --hex", async () => {
    const store = server.client.as(bytes);
    await store.put(Buffer.from("odd/a\nb\xff", "latin1"), Buffer.from("\u001b[2J"));
    await store.put("odd/packed", gzipSync("inside"));
    expect(await listed("odd/")).toBe(
      "#0 created odd/a\\x0ab\\xff\n  +\\x1b[2J\n#1 created odd/packed\n  +(binary, 26 B, gzip)\n",
    );
    expect(await listed("odd/p", "--decode=gzip")).toBe("#1 created odd/packed\n  +inside\n");
    expect(await listed("odd/a", "--hex")).toMatch(/^#0 created \\x6f\\x64.*\\xff\n {2}\+\\x1b\\x5b\\x32\\x4a\n$/);
  });

  it("reports a change of a gzip value, and suggests --decode", async () => {
    for (const text of ["1", "2", "33"]) await server.client.as(bytes).put("packed/a", gzipSync(text));
    const advice = "use --decode gzip to compare the contents";
    expect((await listed("packed/")).split("#1 ")[1]).toBe(
      `changed packed/a\n  (binary value changed: 21 B, gzip; ${advice})\n` +
        `#2 changed packed/a: (binary, 21 B, gzip) → (binary, 22 B, gzip)\n  (${advice})\n`,
    );
    expect(await output("history", "packed/a", "--diff")).toContain(`(binary value changed: 21 B, gzip; ${advice})\n`);
  });

  it("marks a damaged gzip value and continues, for a prefix and for one key", async () => {
    for (const value of [gzipSync("hello world").subarray(0, 15), gzipSync("good")])
      await server.client.as(bytes).put("damaged/a", value);
    const damaged = "(binary, 15 B, gzip; failed to decompress: unexpected end of file)";
    expect(await listed("damaged/", "--decode=gzip")).toBe(
      `#0 created damaged/a\n  +${damaged}\n#1 changed damaged/a\n  -${damaged}\n  +good\n`,
    );
    expect(await output("history", "damaged/a", "--decode=gzip")).toBe(
      `revision ${first}: created\n${damaged}\nrevision ${first + 1}: changed\ngood\n`,
    );
  });

  it("--since starts at a time, for a prefix and for one key, or explains that it needs litecd", async () => {
    await server.client.put("since/a", "1");
    const time = (await timeBetweenWrites()).toISOString();
    await server.client.put("since/a", "2");
    if (!hasTimes) {
      const why = "this server does not record revision timestamps (only litecd does)";
      const advice = "use --from-rev with a revision instead of --since, or omit both to show all uncompacted changes";
      const stderr = `Error: ${why}: ${advice}\n`;
      expect(await run("history", "--prefix", "since/", "--since", "1d")).toEqual({ exitCode: 1, stdout: "", stderr });
      return;
    }
    expect(await jsonLines("history", "--prefix", "since/", "--values", "--since", time)).toMatchObject([
      { summary: "1 → 2" },
    ]);
    expect(await jsonLines("history", "--prefix", "since/", "--since", "1d")).toHaveLength(2);
    expect(await output("history", "since/a", "--since", time, "--diff")).toBe(
      `revision ${first + 1}: changed\n-1\n+2\n`,
    );
    await timeBetweenWrites();
    expect(await output("history", "--prefix", "since/", "--since", "now")).toBe("");
  });

  it("--from-rev accepts the next revision, and refuses a later one", async () => {
    expect(await output("history", "a", `--from-rev=${first}`)).toBe("");
    const stderr = `Error: revision ${first + 1} is in the future: the current revision is ${first - 1}\n`;
    expect(await run("history", "--prefix", "a", `--from-rev=${first + 1}`)).toEqual({
      exitCode: 1,
      stdout: "",
      stderr,
    });
  });

  it.each([
    [["--prefix"], "'history' takes one argument: the prefix"],
    [["", "--from-rev=1"], "the key is empty: to show all keys, add --prefix"],
    [["a", "--since=1d", "--from-rev=2"], "`--since` and `--from-rev` cannot be set at the same time, choose one"],
    [["a", "--from-rev=0"], "invalid revision 0 for --from-rev: use 1 or more"],
    [["a", "--since=12"], 'invalid time "12" for --since: add a unit, as in 12h, or use --from-rev 12 for a revision'],
    [["a", "--since=soon"], 'invalid time "soon" for --since: use 14:00'],
    [
      ["a", "--since=1x"],
      `invalid time "1x" for --since: use 14:00, '14:00 UTC', 'yesterday 14:00', '21 December 14:00', 2026-12-21T14:00:30.250Z, or a duration such as 1d`,
    ],
    [["a", "--since="], 'invalid time "" for --since: use 14:00'],
  ])("refuses %j", async (args, message) => {
    const stderr = expect.stringContaining(`Error: ${message}`);
    expect(await run("history", ...args)).toEqual({ exitCode: 128, stdout: "", stderr });
  });

  it("reports a compaction, and lists the changes that it retained", async () => {
    for (const value of ["1", "2", "3"]) await server.client.put("old/a", value);
    await server.client.raw.kv.compact({ revision: BigInt(first + 1) });
    expect(await listed("old/")).toBe(
      `compacted at revision ${first + 1}: older history is incomplete. Each key that existed at that revision is listed once, with its value at that time\n` +
        "#1 changed old/a\n  +2\n#2 changed old/a: 2 → 3\n",
    );
    expect(await output("history", "old/a", `--from-rev=${first}`)).toBe(await output("history", "old/a"));
  });
});
