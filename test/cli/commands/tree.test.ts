/** Tests `tree` with output to a pipe: levels, counts, sizes and sort orders. */
import { randomBytes } from "node:crypto";
import { expect, it } from "vitest";
import { bytes } from "../../../src/client/index.js";
import { onServers } from "./on-servers.js";
import { putSampleKeys } from "./sample-keys.js";

onServers((server) => {
  const { run, output, jsonLines } = server;
  it("shows one level with key counts, and more levels or sizes on request", async () => {
    expect((await run("tree", "--depth", "2", "--separator", "/")).stdout.split("\n").slice(0, 6)).toEqual([
      "   3  app/",
      "   1  app/db",
      "   1  app/name",
      "   1  app/old",
      "1500  registry/",
      "1500  registry/pods/",
    ]);
    expect(await output("tree", "app/", "--sort", "size")).toBe(
      "1   1.0 kB  app/old\n1     42 B  app/db\n1     28 B  app/name\n",
    );
    expect(await output("tree", "nosuch")).toBe("");
  });

  it("prints one JSON object per line, with binary keys in base64", async () => {
    expect(await jsonLines("tree", "--sizes")).toEqual([
      { prefix: "app/", keys: 3, bytes: 1_077, largest_key: "app/old", largest_bytes: 1_007 },
      expect.objectContaining({ prefix: "registry/", keys: 1_500, largest_key: "registry/pods/1000" }),
      { key_base64: "ev8=", keys: 1, bytes: 9, largest_key_base64: "ev8=", largest_bytes: 9 },
    ]);
    expect(await jsonLines("tree", "registry/")).toEqual([{ prefix: "registry/pods/", keys: 1_500 }]);
  });

  it("ranks entries by their history or their changes, including deleted keys but no compacted version", async () => {
    const { client } = server;
    for (let at = 0; at < 30; at++) await client.as(bytes).put("history/status/a", randomBytes(400));
    await client.compact((await server.revisionOf("history/status/a")) ?? 0n);
    for (let at = 0; at < 9; at++) await client.put("history/beats/a", "x");
    for (const key of ["history/jobs/1", "history/jobs/2"]) await client.as(bytes).put(key, randomBytes(500));
    await client.delete({ prefix: "history/jobs/" });
    const lines = (await jsonLines("tree", "history/", "--sort", "history")) as Record<string, unknown>[];
    expect(lines).toMatchObject([
      { prefix: "history/jobs/", keys: 0, bytes: 0, live_bytes: 0, changes: 4 },
      { prefix: "history/status/", keys: 1, bytes: 416, history_bytes: lines[1]?.["live_bytes"], changes: 0 },
      { prefix: "history/beats/", keys: 1, changes: 9, busiest_key: "history/beats/a", busiest_changes: 9 },
    ]);
    const { stdout, stderr } = await run("tree", "history/", "--sort", "changes");
    expect(stdout).toMatch(
      /^1 +\d+ B +\d+ B {2}history\/beats\/ {2}\(9 changes, 9 of history\/beats\/a\)\n0 +0 B +1\.1 kB /,
    );
    expect(stderr).toMatch(
      new RegExp(`^The sizes are as ${String(lines[0]?.["measure"])}: 4\\d\\d B live and .* 13 changes.\n$`),
    );
    await client.delete({ prefix: "history/" });
  });

  it.each([
    [["--depth", "0"], 128, "Error: --depth must be at least 1"],
    [["--separator", ""], 128, "Error: --separator must not be empty: use a separator such as / or ."],
    [["--sort", "age"], 4, 'Error: unknown --sort "age": expected name, count, size, history or changes'],
    [["a", "b"], 128, "Error: 'tree' takes at most one prefix"],
  ])("rejects %j", async (args, exitCode, error) => {
    expect(await run("tree", ...args)).toEqual({ exitCode, stdout: "", stderr: `${error}\n` });
  });
}, putSampleKeys);
