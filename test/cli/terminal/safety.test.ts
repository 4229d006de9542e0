/** Tests litectl on a pseudo-terminal: control characters are escaped, Ctrl-C restores the terminal, and errors have hints. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { onNode } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { onTerminal, type Typing } from "../on-terminal.js";
import { terminalSetup } from "./setup.js";

const run = promisify(execFile);
const dangerous = Buffer.from("\u001b[31mred\u0007\r\u001b]0;title\u0007 \u009b2J\n\ttext");
const { bundled, server, litectl } = await terminalSetup({ EDITOR: "sed -i s/]//" });

beforeAll(async () => {
  const client = server.client();
  await client.raw.kv.put({ key: Buffer.from("dangerous"), value: dangerous });
  await client.put("list", "[1]");
  await client.put("large", "x".repeat(1_000_000));
});

describe("a value with terminal control sequences", () => {
  it.each([
    ["simple", ["get", "dangerous"]],
    ["json", ["get", "dangerous", "-w", "json"]],
    ["fields", ["get", "dangerous", "-w", "fields"]],
  ])("is escaped on a terminal in the %s format", async (_, args) => {
    const { exitCode, output } = await litectl(args);
    expect(exitCode).toBe(0);
    expect(output.length).toBeGreaterThan(20);
    const controlBytes = Array.from(Buffer.from(output, "latin1")).filter((byte) => {
      return byte === 0x7f || (byte < 0x20 && byte !== 0x0a && byte !== 0x09);
    });
    expect(controlBytes).toEqual([]);
  });

  it("is not escaped in the protobuf format, even on a terminal", async () => {
    const args = ["get", "dangerous", "-w", "protobuf"];
    const { stdout } = await run(bundled.litectl, [...args, "--endpoints", server.endpoint], { encoding: "buffer" });
    expect(stdout.includes(dangerous)).toBe(true);
    // The terminal inserts CR before LF, so normalize line endings in both outputs.
    expect((await litectl(args)).output).toBe(stdout.toString("latin1").replaceAll("\r\n", "\n"));
  });

  it("matches etcdctl's protobuf output on a terminal", async () => {
    const args = ["get", "dangerous", "-w", "protobuf"];
    const etcdctl = [join(realEtcdDirectory, "etcdctl"), ...args];
    const theirs = await onTerminal(etcdctl, { env: { ETCDCTL_ENDPOINTS: server.endpoint } });
    expect(await litectl(args)).toEqual(theirs);
  });

  it("is written to a pipe unchanged", async () => {
    const args = ["get", "dangerous", "--print-value-only", "--endpoints", server.endpoint];
    const { stdout } = await run(bundled.litectl, args, { encoding: "buffer" });
    expect(stdout).toEqual(Buffer.concat([dangerous, Buffer.from("\n")]));
  });

  it("is also escaped in an error message", async () => {
    const { output } = await litectl(["get", "k", "--\u001b[31mflag"]);
    expect(output).toContain("unknown flag: --\\x1b[31mflag");
    expect(output).not.toContain("\u001b");
  });
});

it("escapes a bidirectional override in a key, but not right-to-left text", async () => {
  await using own = await startTestServer();
  await using client = createClient({ endpoints: own.endpoint });
  await client.put("a\u202eb\u2066\u05d0", "v");
  // The terminal's output is read as Latin-1, so the Hebrew letter appears as its two UTF-8 bytes.
  for (const args of [["tree"], ["get", "a", "--prefix", "--keys-only"]])
    expect((await litectl(args, [], { ETCDCTL_ENDPOINTS: own.endpoint })).output).toContain(
      "a\\xe2\\x80\\xaeb\\xe2\\x81\\xa6\xd7\x90",
    );
});

describe("a line feed in a key or name", () => {
  const name = "a\nforged";
  let own: TestServer;
  let lease: string;

  beforeAll(async () => {
    own = await startTestServer();
    await using client = createClient({ endpoints: own.endpoint });
    const { ID } = await client.raw.lease.leaseGrant({ TTL: 3600n });
    lease = ID.toString(16);
    await client.raw.kv.put({ key: Buffer.from(name), value: Buffer.from("one\ntwo"), lease: ID });
    await client.auth.users.add(name, { password: "p" });
    await client.raw.auth.roleAdd({ name });
    await client.raw.auth.roleGrantPermission({ name, perm: { key: Buffer.from(name) } });
    await client.auth.users.grant(name, name);
  });
  afterAll(() => own.close());

  it.each([
    "user list",
    "role list",
    "user get NAME",
    "user get NAME --detail",
    "role get NAME",
    "user grant-role NAME NAME",
    "get NAME --keys-only",
    "get NAME -w simple",
    "lease timetolive LEASE --keys",
    "wait NAME --for exists",
    "find ** -w simple",
    "del NAME --dry-run -w simple",
  ])("is escaped by '%s' on a terminal, but not in a pipe", async (line) => {
    const args = line.split(" ").map((word) => word.replace("NAME", name).replace("LEASE", lease));
    const { output } = await litectl(args, [], { ETCDCTL_ENDPOINTS: own.endpoint });
    expect(output).toContain("a\\x0aforged");
    expect(output).not.toContain(name);
    const { stdout } = await run(bundled.litectl, [...args, "--endpoints", own.endpoint]);
    expect(stdout).toContain(name);
    expect(stdout).not.toContain("\\x0a");
  });

  it("is escaped in watch events and deleted pairs, whose values keep their lines", async () => {
    const pair = "a\\x0aforged\none\ntwo\n";
    const watched = await litectl(["watch", name, "--rev=1", "-w", "simple"], [["two", "SIGINT"]], {
      ETCDCTL_ENDPOINTS: own.endpoint,
    });
    expect(watched.output).toContain(pair);
    expect((await litectl(["del", name, "--prev-kv"], [], { ETCDCTL_ENDPOINTS: own.endpoint })).output).toBe(
      `1\n${pair}`,
    );
  });
});

describe("Ctrl-C", () => {
  it.each<[string, readonly string[], readonly Typing[], number]>([
    ["a watch", ["watch", "w", "--progress-notify", "--debug"], [["ETCDCTL_WRITE_OUT", "\u0003"]], 130],
    // etcdctl catches signals while it waits for a password, and exits with this.
    ["a password prompt", ["user", "add", "bob"], [["Password of bob: ", "\u0003"]], 255],
    ["a confirmation prompt", ["edit", "list"], [["Open the editor again?", "\u0003"]], 130],
  ])("stops %s immediately and restores the terminal", async (_, args, typings, exitCode) => {
    expect(await litectl(args, typings)).toMatchObject({ exitCode, isSane: true });
  });

  it("stops a call to an unreachable server", async () => {
    const args = ["lease", "list", "--debug"];
    const typings: Typing[] = [["ETCDCTL_WRITE_OUT", "\u0003"]];
    expect(await litectl(args, typings, { ETCDCTL_ENDPOINTS: "127.0.0.1:1" })).toMatchObject({
      exitCode: 130,
      isSane: true,
    });
  });
});

describe("an error on a terminal", () => {
  it("names the endpoint, the cause and the flag if no server responds", async () => {
    const { exitCode, output } = await litectl(["get", "k", "--command-timeout=3s"], [], {
      ETCDCTL_ENDPOINTS: "127.0.0.1:1",
    });
    expect(exitCode).toBe(1);
    expect(output).toMatch(
      /^waiting for .*127\.0\.0\.1:1: connect ECONNREFUSED.*\nError: context deadline exceeded\n {2}.*127\.0\.0\.1:1.*\n {2}Check the server addresses in --endpoints/,
    );
    expect(output).toContain("127.0.0.1:1: connection refused (nothing is listening at that address)\n");
  });

  it.each([
    [["get"], "  For usage, run: litectl help get\n"],
    [["mem", "rem"], "  For usage, run: litectl help member remove\n"],
    [["get", "k", "-w", "yaml"], "  --write-out must be simple, fields, json, protobuf, table or wide.\n"],
    [["get", "k", "--rev", "999"], "  The current revision is 4.\n"],
    [
      ["lease", "revoke", "1234"],
      "  The lease has expired or was revoked. To list active leases, run: litectl lease list\n",
    ],
    [["gett"], "Did you mean this?\n\tget\n"],
    [["get", "--prefx", "k"], "\n  Did you mean --prefix?\n"],
  ])("has a hint for %j", async (args, advice) => {
    const { output } = await litectl(args);
    expect(output).toMatch(/^Error: /);
    expect(output).toContain(advice);
  });
});

describe("a terminal with TERM=dumb", () => {
  it("gets only etcdctl's error, without a hint", async () => {
    const { exitCode, output } = await onTerminal([bundled.litectl, "get"], { env: { TERM: "dumb" } });
    const text = "get command needs one argument as key and an optional argument as range_end";
    expect({ exitCode, output }).toEqual({ exitCode: 128, output: `Error: ${text}\n` });
  });
});

describe("a closed stdout", () => {
  it("ends the command silently", async () => {
    const { command, args } = onNode("litectl");
    const child = spawn(command, [...args, "get", "large", "--endpoints", server.endpoint], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    const stderr: Buffer[] = [];
    child.stderr.on("data", (chunk: Buffer) => stderr.push(chunk));
    child.stdout.once("data", () => child.stdout.destroy());
    const [exitCode] = (await once(child, "close")) as [number];
    expect([exitCode, Buffer.concat(stderr).toString()]).toEqual([141, ""]);
  });
});
