/** Tests flags that no other test covers: size limits, keep-alives, the destination flags of `diff`, and `del --yes`. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { openConnection } from "../../../src/admin/connection/connection.js";
import { parseCommandLine } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { flagValues, globalFlags } from "../../../src/cli/command-line/flags.js";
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

/** Writes a file and returns its path. */
async function writeTempFile(name: string, text = ""): Promise<string> {
  const path = join(directory, name);
  await writeFile(path, text);
  return path;
}

const at = (argv: readonly string[], env = {}): Promise<Captured> =>
  litectl([...argv, `--endpoints=${server.endpoint}`], env);

const keepAliveOf = async (...argv: readonly string[]) => {
  const { given } = await parseCommandLine(argv, globalFlags);
  return (await openConnection(flagValues(globalFlags, given), given)).options.keepAlive;
};

/** Compares a/ on the test server with b/ at `destination`. */
const diff = (destination: string, ...flags: readonly string[]): Promise<Captured> =>
  at(["diff", destination, "--prefix=a/", "--dest-prefix=b/", "--dial-timeout=2s", ...flags]);

describe("--max-recv-bytes", () => {
  const tooLarge = expect.stringMatching(
    /^Error: rpc error: code = ResourceExhausted desc = grpc: received message larger than max \(\d{3} vs\. 200\)\n/,
  );
  const refused = { exitCode: 1, stdout: "", stderr: tooLarge };

  it("limits the response size, as a flag or an environment variable", async () => {
    await at(["put", "large", "x".repeat(300)]);
    await at(["put", "small", "x"]);
    expect(await at(["get", "large", "--max-recv-bytes=200"])).toEqual(refused);
    expect(await at(["get", "large"], { ETCDCTL_MAX_RECV_BYTES: "200" })).toEqual(refused);
    expect(await at(["get", "small", "--max-recv-bytes=200"])).toMatchObject({ stdout: "small\nx\n" });
  });

  it("also applies to watch responses", async () => {
    await at(["put", "large", "x".repeat(300)]);
    const { exitCode, stderr } = await at(["watch", "large", "--rev=1", "--max-recv-bytes=200"]);
    expect([exitCode, stderr]).toEqual([1, expect.stringContaining("received message larger than max")]);
  });
});

describe("--max-request-bytes", () => {
  it("limits the request size", async () => {
    expect(await at(["put", "k", "x".repeat(300), "--max-request-bytes=200"])).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining("trying to send message larger than max (306 vs. 200)"),
    });
    expect(await at(["put", "k", "x", "--max-request-bytes=200"])).toMatchObject({ stdout: "OK\n" });
  });
});

it.each(["0", "-1"])("uses the default for a limit of %s", async (limit) => {
  const flags = [`--max-request-bytes=${limit}`, `--max-recv-bytes=${limit}`];
  expect(await at(["put", "k", "x".repeat(300), "--prev-kv", ...flags])).toMatchObject({ stdout: "OK\n" });
  expect(await at(["get", "k", "--print-value-only", ...flags])).toMatchObject({ stdout: `${"x".repeat(300)}\n` });
});

describe("keep-alives", () => {
  it("use --keepalive-timeout and --keepalive-time, raised to the 10 s minimum that servers require", async () => {
    expect(await keepAliveOf()).toEqual({ timeMs: 10_000, timeoutMs: 6_000 });
    expect(await keepAliveOf("--keepalive-time=15s", "--keepalive-timeout=3s")).toEqual({
      timeMs: 15_000,
      timeoutMs: 3_000,
    });
  });
});

describe("diff", () => {
  const same = { exitCode: 0, stdout: "1 key compared, all identical\n" };

  it("compares only keys with --prefix, and compares leases only with --leases", async () => {
    await using client = server.client();
    for (const key of ["a/1", "b/1"]) {
      await client.put(key, "x", { lease: await client.leases.grant(600, { keepAlive: false }) });
    }
    await client.put("c/1", "x");
    expect(await diff(server.endpoint)).toMatchObject(same);
    expect(await diff(server.endpoint, "--leases")).toMatchObject({
      exitCode: 1,
      stdout: expect.stringMatching(/^~ b\/1\n/) as string,
    });
  });

  it("uses TLS for the destination with --dest-insecure-transport=false", async () => {
    await at(["put", "a/1", "x"]);
    await at(["put", "b/1", "x"]);
    expect(await diff(server.endpoint, "--dest-insecure-transport=false")).toMatchObject({ exitCode: 2, stdout: "" });
  });

  it("authenticates at the destination with the --dest-* flags", async () => {
    await using secured = await startTestServer({ tls: "mutual", auth: true });
    await at(["put", "a/1", "x"]);
    await secured.client().put("b/1", "x");
    const trust = `--dest-cacert=${await writeTempFile("ca", secured.tls?.ca)}`;
    const identity = [
      `--dest-cert=${await writeTempFile("cert", secured.tls?.cert)}`,
      `--dest-key=${await writeTempFile("key", secured.tls?.key)}`,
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
  it("skips the confirmation prompt in the shell", async () => {
    await at(["put", "k", "x"]);
    const argv = [program.command, ...program.args, "shell", `--endpoints=${server.endpoint}`];
    const typings: Typing[] = [[`${server.endpoint}> `, "del --prefix k --yes\rexit\r"]];
    const output = expect.stringContaining(`Deleted 1 key from ${server.endpoint}`);
    expect(await onTerminal(argv, { typings })).toMatchObject({ exitCode: 0, output });
  });
});
