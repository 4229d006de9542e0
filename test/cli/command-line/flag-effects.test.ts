/** Flags whose effect no other test would miss: limits, keep-alives, the other cluster of `diff`, and a question not asked. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { globalFlags } from "../../../src/cli/command-line/flags.js";
import { parseCommandLine, valuesOf } from "../../../src/cli/command-line/parse.js";
import { openConnection } from "../../../src/explore/connection/connection.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { litectl as program } from "../../support/member.js";
import { type Captured, litectl } from "../captured.js";
import { onTerminal, type Typing } from "../on-terminal.js";

let server: TestServer;
let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-flags-"));
  server = await startTestServer();
});
beforeEach(() => server.reset());
afterAll(async () => {
  await server.close();
  await rm(directory, { recursive: true, force: true });
});

/** The path of a file with this text. */
async function written(name: string, text = ""): Promise<string> {
  const path = join(directory, name);
  await writeFile(path, text);
  return path;
}

const at = (argv: readonly string[], env = {}): Promise<Captured> =>
  litectl([...argv, `--endpoints=${server.endpoint}`], env);

const keepAliveOf = async (...argv: readonly string[]) => {
  const { given } = parseCommandLine(argv, globalFlags);
  return (await openConnection(valuesOf(globalFlags, given), given)).options.keepAlive;
};

/** Compares what is under a/ here with what is under b/ there. */
const diff = (destination: string, ...flags: readonly string[]): Promise<Captured> =>
  at(["diff", destination, "--prefix=a/", "--dest-prefix=b/", "--dial-timeout=2s", ...flags]);

describe("--max-recv-bytes", () => {
  const tooLarge = expect.stringMatching(
    /^Error: rpc error: code = ResourceExhausted desc = grpc: received message larger than max \(\d{3} vs\. 200\)\n/,
  );
  const refused = { exitCode: 1, stdout: "", stderr: tooLarge };

  it("is the size of the largest answer that is taken, as a flag and as a variable", async () => {
    await at(["put", "large", "x".repeat(300)]);
    await at(["put", "small", "x"]);
    expect(await at(["get", "large", "--max-recv-bytes=200"])).toEqual(refused);
    expect(await at(["get", "large"], { ETCDCTL_MAX_RECV_BYTES: "200" })).toEqual(refused);
    expect(await at(["get", "small", "--max-recv-bytes=200"])).toMatchObject({ stdout: "small\nx\n" });
  });

  it("holds for what a watch is sent, too", async () => {
    await at(["put", "large", "x".repeat(300)]);
    const { exitCode, stderr } = await at(["watch", "large", "--rev=1", "--max-recv-bytes=200"]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("received message larger than max")]);
  });
});

describe("--max-request-bytes", () => {
  it("is the size of the largest request that is sent", async () => {
    expect(await at(["put", "k", "x".repeat(300), "--max-request-bytes=200"])).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("trying to send message larger than max (306 vs. 200)"),
    });
    expect(await at(["put", "k", "x", "--max-request-bytes=200"])).toMatchObject({ stdout: "OK\n" });
  });
});

it.each(["0", "-1"])("a limit of %s is the default", async (limit) => {
  const flags = [`--max-request-bytes=${limit}`, `--max-recv-bytes=${limit}`];
  expect(await at(["put", "k", "x".repeat(300), "--prev-kv", ...flags])).toMatchObject({ stdout: "OK\n" });
  expect(await at(["get", "k", "--print-value-only", ...flags])).toMatchObject({ stdout: `${"x".repeat(300)}\n` });
});

describe("keep-alives", () => {
  it("follow --keepalive-time, which servers want to be 10 s at least, and --keepalive-timeout", async () => {
    expect(await keepAliveOf()).toEqual({ timeMs: 10_000, timeoutMs: 6_000 });
    expect(await keepAliveOf("--keepalive-time=15s", "--keepalive-timeout=3s")).toEqual({
      timeMs: 15_000,
      timeoutMs: 3_000,
    });
  });
});

describe("diff", () => {
  const same = { exitCode: 0, stdout: "1 key compared, all the same\n" };

  it("looks at keys with --prefix alone, and at leases if --leases says so", async () => {
    await using client = server.client();
    for (const key of ["a/1", "b/1"]) {
      await client.put(key, "x", { lease: await client.leases.grant(600, { keepAlive: false }) });
    }
    await client.put("c/1", "x");
    expect(await diff(server.endpoint)).toMatchObject(same);
    expect(await diff(server.endpoint, "--leases")).toMatchObject({ exitCode: 1, stdout: /^~ a\/1\n/ });
  });

  it("speaks TLS with the destination if --dest-insecure-transport=false", async () => {
    await at(["put", "a/1", "x"]);
    await at(["put", "b/1", "x"]);
    expect(await diff(server.endpoint, "--dest-insecure-transport=false")).toMatchObject({ exitCode: 2, stdout: "" });
  });

  it("is at the destination who the flags for it say", async () => {
    await using secured = await startTestServer({ tls: "mutual", auth: true });
    await at(["put", "a/1", "x"]);
    await secured.client().put("b/1", "x");
    const trust = `--dest-cacert=${await written("ca", secured.tls?.ca)}`;
    const identity = [
      `--dest-cert=${await written("cert", secured.tls?.cert)}`,
      `--dest-key=${await written("key", secured.tls?.key)}`,
    ];
    const { username = "", password = "" } = secured.auth ?? {};
    const user = [`--dest-user=${username}`, `--dest-password=${password}`];
    expect(await diff(secured.endpoint, trust, ...identity, ...user)).toMatchObject(same);
    expect(await diff(secured.endpoint, trust, ...identity, `--dest-user=${username}:${password}`)).toMatchObject(same);
    const refused = { exitCode: 2, stdout: "" };
    expect(await diff(secured.endpoint, trust, ...identity, `--dest-user=${username}:no`)).toMatchObject(refused);
    expect(await diff(secured.endpoint, trust, ...user)).toMatchObject(refused);
    expect(await diff(secured.endpoint, ...identity, ...user)).toMatchObject(refused);
  });
});

describe("del --yes", () => {
  it("answers what a shell would ask a person", async () => {
    await at(["put", "k", "x"]);
    const argv = [program.command, ...program.args, "shell", `--endpoints=${server.endpoint}`];
    const typings: Typing[] = [[`${server.endpoint}> `, "del --prefix k --yes\rexit\r"]];
    const output = expect.stringContaining(`Deleted 1 key of ${server.endpoint}`);
    expect(await onTerminal(argv, { typings })).toMatchObject({ exitCode: 0, output });
  });
});
