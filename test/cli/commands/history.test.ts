/** Tests `history` with output to a pipe: uncompacted revisions and diffs. */
import { expect, it } from "vitest";
import { onServers } from "./on-servers.js";
import { putSampleKeys } from "./sample-keys.js";

onServers((server) => {
  const { run, output, jsonLines } = server;
  it("prints every uncompacted revision and exits, also for a deleted key", async () => {
    const revisions: bigint[] = [];
    for (const value of ['{"a":1,"b":2}', '{"a":1,"b":3}']) {
      revisions.push((await server.client.put("story", value)).header.revision);
    }
    const [first = 0n, second = 0n] = revisions;
    const created = `revision ${first}: created\n`;
    const both = `${created}{"a":1,"b":2}\nrevision ${second}: changed\n{"a":1,"b":3}\n`;
    expect(await output("history", "story")).toBe(both);
    expect(await output("history", "story", "--diff")).toBe(
      `${created}{\n  "a": 1,\n  "b": 2\n}\nrevision ${second}: changed\n {\n   "a": 1,\n-  "b": 2\n+  "b": 3\n }\n`,
    );
    await server.client.delete("story");
    expect(await output("history", "story")).toBe(`${both}revision ${second + 1n}: deleted\n`);
    await server.client.raw.kv.compact({ revision: second });
    const changes = await jsonLines("history", "story");
    expect(changes).toMatchObject([
      { revision: Number(second), change: "compacted" },
      { revision: Number(second), change: "changed", version: 2, value: '{"a":1,"b":3}' },
      { revision: Number(second) + 1, change: "deleted" },
    ]);
    const hasTimestamps = await server.client.revisionAt(new Date()).then(
      () => true,
      () => false,
    );
    const time = hasTimestamps ? (expect.stringMatching(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ$/) as string) : undefined;
    expect((changes as { time?: string }[]).map((change) => change.time)).toEqual([undefined, time, time]);
    await server.client.raw.kv.compact({ revision: second + 1n });
    expect(await output("history", "story")).toBe(
      `compacted at revision ${second + 1n}: earlier changes are not available\n`,
    );
  });

  it("requires one key, and accepts --diff and --decode only with the simple format", async () => {
    expect(await run("history")).toMatchObject({
      exitCode: 128,
      stderr: "Error: 'history' takes one argument: the key\n",
    });
    for (const flag of ["--diff", "--decode=json"]) {
      const [name] = flag.split("=");
      const stderr = `Error: ${name} is only for \`--write-out=simple\`\n`;
      expect(await run("history", "app/db", flag, "-w", "json")).toEqual({ exitCode: 4, stdout: "", stderr });
    }
  });
}, putSampleKeys);
