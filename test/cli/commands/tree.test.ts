/** Tests `tree` with output to a pipe: levels, counts, sizes and sort orders. */
import { expect, it } from "vitest";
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

  it("ranks keys by the size of their history with --sort history, not by their current size", async () => {
    for (let at = 0; at < 20; at++) await run("put", "history/often", "x".repeat(200));
    await run("put", "history/large", "x".repeat(3_000));
    const args = ["history/", "--sort", "history"];
    expect(await output("tree", ...args)).toBe(
      "1    213 B   4.3 kB  history/often\n1   3.0 kB   3.0 kB  history/large\n",
    );
    await server.client.compact((await server.revisionOf("history/often")) ?? 0n);
    expect(await jsonLines("tree", ...args)).toMatchObject([{ history_bytes: 3_013 }, { history_bytes: 213 }]);
    await server.client.delete({ prefix: "history/" });
  });

  it.each([
    [["--depth", "0"], 128, "Error: --depth must be at least 1"],
    [["--separator", ""], 128, "Error: --separator must not be empty: use a separator such as / or ."],
    [["--sort", "age"], 4, 'Error: unknown --sort "age": expected name, count, size or history'],
    [["a", "b"], 128, "Error: 'tree' takes at most one prefix"],
  ])("rejects %j", async (args, exitCode, error) => {
    expect(await run("tree", ...args)).toEqual({ exitCode, stdout: "", stderr: `${error}\n` });
  });
}, putSampleKeys);
