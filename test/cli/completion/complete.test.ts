/** Tests the completion candidates that `__complete` prints. */
import { createServer, type Server } from "node:net";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { argumentKind, valueKind } from "../../../src/cli/completion/argument-kinds.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { litectl } from "../captured.js";
import { config } from "../oclif-config.js";

/** Returns the candidates, with cluster lookups disabled. */
async function offered(...words: readonly string[]): Promise<string[]> {
  const { stdout, stderr, exitCode } = await litectl(["__complete", ...words], { LITECTL_COMPLETION_TIMEOUT: "0" });
  expect([exitCode, stderr]).toEqual([0, ""]);
  return stdout.trimEnd().split("\n");
}
const candidatesOf = (lines: readonly string[]): string[] => lines.map((line) => line.split("\t")[0] ?? "");

describe("a command line", () => {
  it("starts with a command, which is offered with its summary", async () => {
    const lines = await offered("");
    expect(candidatesOf(lines)).toEqual([
      ...new Set(
        config.commandIDs
          .map((id) => id.replace(/:.*/, ""))
          .filter((name) => !name.startsWith("__"))
          .toSorted(),
      ),
      ":4",
    ]);
    expect(lines).toContain("get\tGets the key or a range of keys");
    expect(lines.filter((line) => !line.startsWith(":") && !/^\S+\t\S/.test(line))).toEqual([]);
  });

  it.each([
    [["mem"], ["member", ":4"]],
    [
      ["member", ""],
      ["add", "list", "promote", "remove", "update", ":4"],
    ],
    [
      ["mem", "p"],
      ["promote", ":4"],
    ],
    [
      ["-w", "json", "--hex", "member", "p"],
      ["promote", ":4"],
    ],
    [
      ["help", "lease", "g"],
      ["grant", ":4"],
    ],
    [
      ["man", "lease", "g"],
      ["grant", ":4"],
    ],
    [["lease", "nosuch", ""], [":4"]],
    [["nosuch", ""], [":4"]],
    [
      ["del", "--pre"],
      ["--prefix", "--prev-kv", ":4"],
    ],
    [
      ["endpoint", "status", "--clu"],
      ["--cluster", ":4"],
    ],
    [
      ["get", "--command-t"],
      ["--command-timeout", ":4"],
    ],
    [
      ["get", "--consistency", ""],
      ["l", "s", ":4"],
    ],
    [
      ["get", "--consistency="],
      ["--consistency=l", "--consistency=s", ":4"],
    ],
    [
      ["get", "--hex="],
      ["--hex=true", "--hex=false", ":4"],
    ],
    [
      ["get", "-w", "js"],
      ["json", ":4"],
    ],
    [
      ["--write-out", "p"],
      ["protobuf", ":4"],
    ],
    [
      ["get", "--sort-by", "V"],
      ["VALUE", "VERSION", ":4"],
    ],
    [
      ["completion", ""],
      ["bash", "zsh", "fish", "powershell", ":4"],
    ],
    [
      ["role", "grant-permission", "r", "r"],
      ["read", "readwrite", ":4"],
    ],
    [["snapshot", "save", ""], [":0"]],
    [["--cacert", ""], [":0"]],
    [["watch", "k", "--", ""], [":0"]],
    [["role", "add", ""], [":4"]],
  ])("%j is completed with %j", async (words, expected) => {
    expect(candidatesOf(await offered(...words))).toEqual(expected);
  });

  it("is completed without descriptions by __completeNoDesc", async () => {
    const { stdout } = await litectl(["__completeNoDesc", "memb"]);
    expect(stdout).toBe("member\n:4\n");
  });
});

describe("completion from the cluster", () => {
  let server: TestServer;
  let client: EtcdClient;
  beforeAll(async () => {
    server = await startTestServer();
    client = createClient({ endpoints: server.endpoint });
    for (const key of ["/app/db/host", "/app/db/port", "/app/name", "with space", "tab\tkey", "\u001b[31m"]) {
      await client.put(key, "v");
    }
    await client.put(Uint8Array.of(0xff, 0x61), "no text");
    await client.raw.auth.userAdd({ name: "alice", password: "secret" });
    await client.raw.auth.roleAdd({ name: "reader" });
  });
  afterAll(async () => {
    await client.close();
    await server.close();
  });

  const complete = async (words: readonly string[], env: Readonly<Record<string, string>> = {}) => {
    const all = { ETCDCTL_ENDPOINTS: server.endpoint, LITECTL_COMPLETION_TIMEOUT: "1h", ...env };
    const { exitCode, stdout, stderr } = await litectl(["__complete", ...words], all);
    expect([exitCode, stderr]).toEqual([0, ""]);
    return stdout.trimEnd().split("\n");
  };

  it.each([
    [
      ["get", "/app/"],
      ["/app/db/", "/app/name", ":38"],
    ],
    [
      ["get", "/app/d"],
      ["/app/db/", ":38"],
    ],
    [
      ["get", "/app/db/"],
      ["/app/db/host", "/app/db/port", ":36"],
    ],
    [
      ["get", "--prefix", "--rev", "3", "/app/n"],
      ["/app/name", ":36"],
    ],
    [
      ["get", "/app/", "/app/n"],
      ["/app/name", ":36"],
    ],
    [
      ["watch", "w"],
      ["with space", ":36"],
    ],
    [["get", "nosuch"], [":36"]],
    ...["export --prefix", "apply --prefix", "diff --dest-prefix", "lock", "elect"].map((line) => [
      [...line.split(" "), "/app/d"],
      ["/app/db/", ":38"],
    ]),
    [
      ["export", "--prefix=/app/d"],
      ["--prefix=/app/db/", ":38"],
    ],
    [["check", "perf", "--prefix", "/app/d"], [":4"]],
    [
      ["user", "get", ""],
      ["alice", ":36"],
    ],
    [
      ["user", "grant-role", "alice", ""],
      ["reader", ":36"],
    ],
    [
      ["role", "delete", "r"],
      ["reader", ":36"],
    ],
  ])("completes %j to %j", async (words, expected) => {
    expect(candidatesOf(await complete(words))).toEqual(expected);
  });

  it("omits keys that cannot be typed on a command line", async () => {
    expect(candidatesOf(await complete(["get", ""]))).toEqual(["/", "with space", ":38"]);
  });

  it("lists every entry of a level, however many keys each contains", async () => {
    // Enough keys that the remaining range is queried in several parts.
    for (const part of ["a/x", "a/y", "b/x", "c/x"]) {
      const keys = Array.from({ length: 2_600 }, (_, at) => Buffer.from(`many/${part}/${at}`));
      const puts = keys.map((key) => ({
        request: { $case: "requestPut" as const, value: { key, value: Buffer.of() } },
      }));
      const txns = Array.from({ length: 26 }, (_, at) => puts.slice(at * 100, at * 100 + 100));
      await Promise.all(txns.map((success) => client.raw.kv.txn({ success })));
    }
    await client.put("many/é", "v");
    await client.put("many/z", "v");
    expect(candidatesOf(await complete(["get", "many/"]))).toEqual([
      "many/a/",
      "many/b/",
      "many/c/",
      "many/z",
      "many/é",
      ":38",
    ]);
    await client.delete({ prefix: "many/" });
  });

  it("completes member IDs, described by name and address, and lease IDs", async () => {
    const { members } = await client.raw.cluster.memberList({});
    const id = members[0]?.ID.toString(16);
    expect(await complete(["member", "remove", ""])).toEqual([expect.stringMatching(`^${id}\t.*http://`), ":36"]);
    expect(candidatesOf(await complete(["move-leader", ""]))).toEqual([id, ":36"]);
    const { ID } = await client.raw.lease.leaseGrant({ TTL: 600n });
    const lease = ID.toString(16).padStart(16, "0");
    expect(await complete(["lease", "revoke", ""])).toEqual([lease, ":36"]);
    expect(await complete(["put", "k", "v", "--lease="])).toEqual([`--lease=${lease}`, ":36"]);
    expect(await complete(["put", "k", "v", "--lease", ""])).toEqual([lease, ":36"]);
  });

  it("prefers --endpoints to the environment, and ignores invalid variables", async () => {
    const words = ["get", "--endpoints", server.endpoint, "/app/n"];
    const env = { ETCDCTL_ENDPOINTS: "127.0.0.1:1", ETCDCTL_NOSUCH: "x", ETCDCTL_HEX: "maybe" };
    expect(await complete(words, env)).toEqual(["/app/name", ":36"]);
  });

  it("offers nothing if a password prompt would be needed or a flag value is invalid", async () => {
    expect(await complete(["get", "/app/n"], { ETCDCTL_USER: "alice" })).toEqual([":36"]);
    expect(await complete(["get", "--command-timeout", "abc", "/app/n"])).toEqual([":4"]);
  });
});

describe("completion from an unresponsive server", () => {
  let silent: Server;
  let port: number;
  beforeAll(async () => {
    silent = createServer(() => undefined);
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    port = (silent.address() as { port: number }).port;
  });
  afterAll(() => void silent.close());

  it.each(["half a second", "0"])(
    "waits at most the limit (%s), and reports a timeout unless lookups are disabled",
    async (limit) => {
      // The limit counts from the start of the process, and the test process has been running for a while.
      const elapsed = limit === "0" ? limit : `${Math.ceil(performance.now()) + 500}ms`;
      const { exitCode, stdout, stderr } = await litectl(["__complete", "get", "a"], {
        ETCDCTL_ENDPOINTS: `127.0.0.1:${port}`,
        LITECTL_COMPLETION_TIMEOUT: elapsed,
      });
      expect({ exitCode, stdout, stderr }).toMatchObject({ exitCode: 0, stderr: "" });
      const remark = `_activeHelp_ 127.0.0.1:${port}: timed out\n`;
      expect(stdout).toBe(`${limit === "0" ? "" : remark}:36\n`);
    },
  );

  it.each([
    ["waits until 900 ms after the process started", 100, 800],
    ["waits 500 ms if startup alone took longer, as on a busy machine", 2_000, 500],
  ])("%s", async (_, sinceStartMs, waitMs) => {
    const clock = vi.spyOn(performance, "now").mockReturnValue(sinceStartMs);
    const timers = vi.spyOn(globalThis, "setTimeout");
    try {
      const { stdout } = await litectl(["__complete", "get", "a"], { ETCDCTL_ENDPOINTS: `127.0.0.1:${port}` });
      expect(stdout).toMatch(/^_activeHelp_ .*: timed out\n:36\n$/);
      const waits = timers.mock.calls.map(([, ms]) => ms ?? 0);
      expect(waits).toContain(waitMs);
    } finally {
      timers.mockRestore();
      clock.mockRestore();
    }
  });
});

/** Returns every command, including subcommands, with its class. */
/** Argument names that have no candidates: new names, free text, and arguments of other programs. */
const free = new Set([
  "TARGET_VERSION",
  "destination",
  "id",
  "link",
  "memberName",
  "name",
  "new role name",
  "proposal",
  "queue",
  "revision",
  "ttl",
  "url",
  "user name or user:password",
  "value",
]);

describe("argument and flag kinds", () => {
  it("are known for every argument of every command", () => {
    const names = config.commands.flatMap(({ args }) => ("command" in args ? [] : Object.keys(args)));
    expect(names.length).toBeGreaterThan(45);
    const unknown = names.filter((name) => !free.has(name) && argumentKind(name).kind === "nothing");
    expect(unknown).toEqual([]);
  });

  it("are files or directories for flags with such names", () => {
    expect(valueKind("apply", "format", false)).toMatchObject({ words: expect.arrayContaining(["toml"]) });
    expect(valueKind("export", "format", false)).toMatchObject({ words: ["jsonl", "yaml", "json", "env", "dir"] });
    expect(valueKind("get", "cert", false)).toEqual({ kind: "files" });
    expect(valueKind("get", "dest-cacert", false)).toEqual({ kind: "files" });
    expect(valueKind("get", "data-dir", false)).toEqual({ kind: "directories" });
    expect(valueKind("backup restore", "identity", false)).toEqual({ kind: "files" });
    expect(valueKind("get", "rev", false)).toEqual({ kind: "nothing" });
  });
});
