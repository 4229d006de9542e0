/** Tests `find` with output to a pipe: matching by key pattern and by value. */
import { expect, it } from "vitest";
import { onServers } from "./on-servers.js";
import { putSampleKeys } from "./sample-keys.js";

onServers((server) => {
  const { run, output, jsonLines } = server;
  it("prints the matching keys, up to --limit", async () => {
    expect(await output("find", "app/*")).toBe("app/db\napp/name\napp/old\n");
    expect(await output("find", "n*", "app/")).toBe("app/name\n");
    expect(await output("find", "app/db")).toBe("app/db\n");
    expect((await output("find", "**/1[0-4]?9")).split("\n").length).toBe(51);
    expect(await output("find", "**", "--limit", "2")).toBe("app/db\napp/name\n");
  });

  it("shows the matching line of each value with --value", async () => {
    expect(await output("find", "**", "--value", "db\\d")).toBe(
      'app/db: {"host": "db1.local", "port": 5432}\napp/name: host: db2.local\n',
    );
    expect(await jsonLines("find", "app/*", "--value", "^host: \\w+")).toEqual([
      { key: "app/name", revision: 18, match: "host: db2", line: "host: db2.local", line_number: 2 },
    ]);
  });

  it("exits with 1 if nothing matches, and with another code on error", async () => {
    expect(await run("find", "nosuch*")).toEqual({ exitCode: 1, stdout: "", stderr: "" });
    expect(await run("find", "app/*", "--value", "(")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining("invalid --value: Invalid regular expression"),
    });
    expect((await run("find", "app/*", "--nosuch")).exitCode).toBe(2);
    expect(await run("find", "--help")).toMatchObject({ exitCode: 0 });
  });
}, putSampleKeys);
