/**
 * The standalone binary in a chroot that contains only the C library. Needs permission to chroot. Builds the binary unless
 * LITECD_TEST_PROGRAMS points to one.
 */

import { type ChildProcessByStdio, execFile, spawn, spawnSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { copyFile, mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { Agent, type IncomingMessage, request } from "node:http";
import { createServer } from "node:http2";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { createClient, op } from "../../src/client/index.js";
import { litectl as captured } from "../cli/captured.js";
import { onTerminal } from "../cli/on-terminal.js";
import { startCredentialService } from "../support/backup/credential-service.js";
import { hasS3Server, startS3Server } from "../support/backup/s3-server.js";
import { setup as buildBinary, buildStandalone } from "../support/build-binary.js";
import { freePorts } from "../support/free-ports.js";
import { ownBinaryDirectory, programsDirectory } from "../support/settings.js";

const run = promisify(execFile);
const root = fileURLToPath(new URL("../..", import.meta.url));
const skipReason = process.getuid?.() === 0 && process.platform === "linux" ? undefined : "requires root on Linux";

/** PATH is needed only to find chroot. */
const env = { PATH: process.env["PATH"] };
let chrootDir: string;
const running = new Set<ChildProcessByStdio<null, Readable, Readable>>();

beforeAll(async () => {
  if (skipReason !== undefined) return;
  const folder = programsDirectory ?? ownBinaryDirectory;
  if (programsDirectory === undefined) buildBinary();
  chrootDir = await mkdtemp(join(tmpdir(), "litecd-bare-"));
  for (const name of ["bin", "tmp", "data"]) await mkdir(join(chrootDir, name));
  await copyFile(join(folder, "litecd"), join(chrootDir, "bin/litecd"));
  await symlink("litecd", join(chrootDir, "bin/litectl"));
  const { stdout } = await run("ldd", [join(folder, "litecd")]);
  for (const [library] of stdout.matchAll(/\/\S+\/[\w.-]+\.so[\w.]*/g)) {
    await mkdir(join(chrootDir, dirname(library)), { recursive: true });
    await copyFile(library, join(chrootDir, library));
  }
}, 900_000);

afterAll(async () => {
  for (const child of running) child.kill("SIGKILL");
  if (skipReason === undefined) await rm(chrootDir, { recursive: true, force: true });
});

/** Runs a command in the chroot and resolves to its stdout. */
async function inChroot(...args: readonly string[]): Promise<string> {
  return (await run("chroot", [chrootDir, ...args], { env })).stdout;
}

/** Starts a server in the chroot, and waits until its output matches `ready`. */
async function start(
  args: readonly string[],
  ready: RegExp,
  variables: Readonly<Record<string, string>> = {},
  program = "/bin/litecd",
) {
  const child = spawn("chroot", [chrootDir, program, ...args], {
    env: { ...env, ...variables },
    stdio: ["ignore", "pipe", "pipe"],
  });
  running.add(child);
  let output = "";
  const found = new Promise<void>((resolve, reject) => {
    const read = (chunk: Buffer): void => {
      output += chunk.toString();
      if (ready.test(output)) resolve();
    };
    child.stdout.on("data", read);
    child.stderr.on("data", read);
    child.once("close", () => reject(new Error(output)));
  });
  await found;
  const end = async (): Promise<number | null> => {
    const closed = once(child, "close");
    child.kill("SIGTERM");
    const [code] = (await closed) as [number | null];
    running.delete(child);
    return code;
  };
  return { output: () => output, end };
}

/** Reads the key "greeting" three times on one connection, with the h2c upgrade headers that Java's HttpClient and `curl --http2` send. */
async function rangesOfferingUpgrades(port: number): Promise<readonly unknown[]> {
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  const body = JSON.stringify({ key: btoa("greeting") });
  const values: unknown[] = [];
  for (const framing of [{ "Content-Length": body.length }, { "Transfer-Encoding": "chunked" }, {}]) {
    const headers = { Connection: "Upgrade, HTTP2-Settings", Upgrade: "h2c", "HTTP2-Settings": "AAMAAABk", ...framing };
    const sent = request(`http://127.0.0.1:${port}/v3/kv/range`, { method: "POST", agent, headers }).end(body);
    const [response] = (await once(sent, "response")) as [IncomingMessage];
    values.push((JSON.parse(await text(response)) as { kvs: { value: string }[] }).kvs[0]?.value);
  }
  agent.destroy();
  return values;
}

describe.skipIf(skipReason !== undefined)("the standalone binary, in a chroot with only the C library", () => {
  it("does not contain its build directory, so that another clone builds the same bytes", async () => {
    expect((await readFile(join(chrootDir, "bin/litecd"))).includes(join(root, "dist/single"))).toBe(false);
  });

  it("recognizes two spellings of one IPv6 address", async () => {
    const refused = inChroot(
      "/bin/litecd",
      "--max-client-watches=::1=1,0:0:0:0:0:0:0:1=2",
      // A later check refuses this, so that no server starts if the test fails.
      "--access-log=stdout",
    );
    await expect(refused).rejects.toThrow('has two values for "::1"');
  });

  it("exports traces with its bundled grpc-js", async () => {
    const [client = 0, peer = 0, port = 0] = await freePorts(3);
    const paths: unknown[] = [];
    const collector = createServer(({ url }, response) => {
      paths.push(url);
      response.setHeader("content-type", "application/grpc");
      response.addTrailers({ "grpc-status": "0" });
      response.end(Buffer.alloc(5));
    }).listen(port, "127.0.0.1");
    onTestFinished(() => void collector.close());
    const flags = [
      "--data-dir=/data/traced",
      `--listen-client-urls=http://127.0.0.1:${client}`,
      `--advertise-client-urls=http://127.0.0.1:${client}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
      "--enable-distributed-tracing",
      `--distributed-tracing-address=127.0.0.1:${port}`,
      "--distributed-tracing-sampling-rate=1000000",
    ];
    const server = await start(flags, /ready to serve client requests/);
    await inChroot("/bin/litectl", `--endpoints=127.0.0.1:${client}`, "put", "greeting", "hello");
    expect(await server.end()).toBe(0);
    expect(paths).toContain("/opentelemetry.proto.collector.trace.v1.TraceService/Export");
  });

  it("serves requests, and saves and restores a snapshot", async () => {
    const [client = 0, peer = 0] = await freePorts(2);
    const flags = (dir: string) => [
      `--data-dir=/data/${dir}`,
      "--enable-pprof",
      `--listen-client-urls=http://127.0.0.1:${client}`,
      `--advertise-client-urls=http://127.0.0.1:${client}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
      `--initial-advertise-peer-urls=http://127.0.0.1:${peer}`,
      `--initial-cluster=default=http://127.0.0.1:${peer}`,
    ];
    const litectl = (...args: string[]) => inChroot("/bin/litectl", `--endpoints=127.0.0.1:${client}`, ...args);
    const first = await start(flags("first"), /ready to serve client requests/);
    expect(await litectl("put", "greeting", "hello")).toBe("OK\n");
    expect(await litectl("get", "greeting")).toBe("greeting\nhello\n");
    expect(await rangesOfferingUpgrades(client)).toEqual(["aGVsbG8=", "aGVsbG8=", "aGVsbG8="]);
    const profile = (name: string) => fetch(`http://127.0.0.1:${client}/debug/pprof/${name}?seconds=0.1`);
    expect((await profile("profile")).status).toBe(200);
    expect(await (await profile("heap")).text()).toMatch(/does not support heap profiles: run litecd on Node/);
    await litectl("user", "add", "root:secret");
    await litectl("user", "grant-role", "root", "root");
    expect(await litectl("auth", "enable")).toBe("Authentication Enabled\n");
    expect(await litectl("--user=root:secret", "snapshot", "save", "/data/backup.db")).toMatch(/^Snapshot saved/m);
    expect(await first.end()).toBe(0);
    await inChroot("/bin/litectl", "utl", "snapshot", "restore", "/data/backup.db", "--data-dir=/data/second");
    const second = await start(flags("second"), /ready to serve client requests/);
    expect(await litectl("--user=root:secret", "get", "greeting", "--print-value-only")).toBe("hello\n");
    expect(await second.end()).toBe(0);
  });

  it.runIf(hasS3Server())("ships an encrypted backup to S3 that both the binary and Node can verify", async () => {
    const s3 = await startS3Server();
    onTestFinished(() => s3.stop());
    const identity = await generateX25519Identity();
    await writeFile(join(chrootDir, "data/key.txt"), identity);
    const [client = 0, peer = 0] = await freePorts(2);
    const url = `${s3.url("standalone")}?endpoint=${s3.endpoint}`;
    const flags = [
      "--data-dir=/data/shipping",
      `--listen-client-urls=http://127.0.0.1:${client}`,
      `--advertise-client-urls=http://127.0.0.1:${client}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
      `--backup-url=${url}`,
      `--backup-recipient=${await identityToRecipient(identity)}`,
    ];
    const sts = await startCredentialService(s3.env);
    await writeFile(join(chrootDir, "data/token"), sts.token);
    const role = { AWS_ENDPOINT_URL_STS: sts.url, AWS_WEB_IDENTITY_TOKEN_FILE: "/data/token" };
    const server = await start(flags, /ready to serve client requests/, role);
    // The segment has many encrypted chunks.
    await using etcd = createClient({ endpoints: `127.0.0.1:${client}` });
    await etcd.put("large", randomBytes(600_000).toString("base64"));
    const verify = [chrootDir, "/bin/litectl", "backup", "verify", url, "--identity=/data/key.txt"];
    const verified = async () => (await run("chroot", verify, { env: { ...env, ...s3.env } })).stdout;
    await expect.poll(verified, { interval: 500 }).toMatch(/revision 2\b/);
    const onNode = [join(root, "bin/litectl.js"), "backup", "verify", url, `--identity=${chrootDir}/data/key.txt`];
    expect((await run(process.execPath, onNode, { env: s3.env })).stdout).toMatch(/revision 2\b/);
    // AWS's providers import SSO and STS dynamically, which bundlers have broken before.
    const aws = join(chrootDir, "data/.aws");
    await mkdir(join(aws, "sso/cache"), { recursive: true });
    const login = "sso_start_url=s\nsso_region=us-east-1\nsso_account_id=1\nsso_role_name=r";
    await writeFile(join(aws, "config"), `[profile a]\nrole_arn=r\nsource_profile=b\n[profile b]\n${login}`);
    const cached = JSON.stringify({ accessToken: sts.token, expiresAt: "2200-01-01T00:00:00Z" });
    await writeFile(join(aws, `sso/cache/${createHash("sha1").update("s").digest("hex")}.json`), cached);
    const agent = {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${sts.url}/agent`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN: sts.token,
    };
    for (const source of [{ AWS_PROFILE: "a" }, agent, {}]) {
      const variables = { ...env, ...sts.env, ...source, AWS_ENDPOINT_URL: sts.url };
      const succeeded = { stdout: expect.stringMatching(/revision 2\b/), stderr: expect.not.stringMatching(/AWS SDK/) };
      expect(await run("chroot", verify, { env: { ...variables, HOME: "/data" } })).toMatchObject(succeeded);
      const HOME = dirname(aws);
      expect(await run(process.execPath, onNode, { env: { ...variables, HOME } })).toMatchObject(succeeded);
    }
    // This response is decoded partly by litectl's bundle, and partly by the modules that it shares with the server.
    expect(await inChroot("/bin/litectl", "backup", "status", `--endpoints=127.0.0.1:${client}`)).toMatch(
      /revision 2\b/,
    );
    expect(await server.end()).toBe(0);
  });

  it("suggests /proc or TMPDIR when it cannot load SQLite from either, and starts with TMPDIR", async () => {
    const [client = 0, peer = 0] = await freePorts(2);
    const flags = [
      "--data-dir=/data/without-tmp",
      `--listen-client-urls=http://127.0.0.1:${client}`,
      `--advertise-client-urls=http://127.0.0.1:${client}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
    ];
    const ready = /ready to serve client requests/;
    await rename(join(chrootDir, "tmp"), join(chrootDir, "scratch"));
    try {
      const failure = await start(flags, ready).catch(String);
      expect(failure).toMatch(/cannot load its embedded SQLite library: mount \/proc, or set TMPDIR/);
      expect(failure).not.toContain("npm");
      expect(await (await start(flags, ready, { TMPDIR: "/scratch" })).end()).toBe(0);
    } finally {
      await rename(join(chrootDir, "scratch"), join(chrootDir, "tmp"));
    }
  });

  // A release builds every platform but one in this way.
  it("works when it is built for another platform, without machine code", { timeout: 300_000 }, async () => {
    buildStandalone("--cross");
    const folder = `${ownBinaryDirectory}-cross`;
    onTestFinished(() => rm(folder, { recursive: true }));
    await mkdir(join(chrootDir, "cross"));
    await copyFile(join(folder, "litecd"), join(chrootDir, "cross/litecd"));
    await symlink("litecd", join(chrootDir, "cross/litectl"));
    const server = await start(["--dev", "1"], /litectl console/, {}, "/cross/litecd");
    const [endpoints = ""] = /(?<=ETCDCTL_ENDPOINTS=)\S+/.exec(server.output()) ?? [];
    const litectl = (...args: string[]) => inChroot("/cross/litectl", `--endpoints=${endpoints}`, ...args);
    expect(await litectl("put", "greeting", "hello")).toBe("OK\n");
    // The helper thread computes hashes, and the range thread sorts large ranges.
    expect(await litectl("endpoint", "hashkv")).toMatch(/, \d+/);
    await using etcd = createClient({ endpoints });
    for (let batch = 0; batch < 30; batch++)
      await etcd.txn({ then: Array.from({ length: 100 }, (_, n) => op.put(`many/${batch}/${n}`, "v")) });
    const sorted = await litectl("get", "many/", "--prefix", "--sort-by=VALUE", "--print-value-only");
    expect(sorted).toBe("v\n".repeat(3000));
    await server.end();
  });

  it("runs a development cluster that survives the loss of its leader", async () => {
    const cluster = await start(["--dev", "3"], /litectl console/);
    const [, endpoints = ""] = /ETCDCTL_ENDPOINTS=(\S+)/.exec(cluster.output()) ?? [];
    const [, leader = ""] = /process (\d+), the leader/.exec(cluster.output()) ?? [];
    const litectl = (...args: string[]) => inChroot("/bin/litectl", `--endpoints=${endpoints}`, ...args);
    await litectl("put", "stock/apples", "3");
    process.kill(Number(leader), "SIGKILL");
    expect(await litectl("put", "stock/pears", "5")).toBe("OK\n");
    expect(await litectl("get", "stock/", "--prefix", "--print-value-only")).toBe("3\n5\n");
    await cluster.end();
  });

  it("shows prompts without loading packages from the working directory", async () => {
    const planted = join(chrootDir, "data/node_modules/@inquirer/external-editor");
    await mkdir(planted, { recursive: true });
    await writeFile(join(planted, "index.js"), 'console.log("planted code ran");');
    const server = await start(["--dev", "1"], /litectl console/);
    const [endpoints = ""] = /(?<=ETCDCTL_ENDPOINTS=)\S+/.exec(server.output()) ?? [];
    await inChroot("/bin/litectl", `--endpoints=${endpoints}`, "put", "k", "v");
    // Outside the chroot, because a terminal needs /dev.
    const argv = [join(chrootDir, "bin/litectl"), "shell", `--endpoints=${endpoints}`];
    const { exitCode, output } = await onTerminal(
      ["sh", "-c", 'cd "$0" && exec "$@"', join(chrootDir, "data"), ...argv],
      {
        env: { HOME: join(chrootDir, "data") },
        typings: [
          ["> ", "del k\r"],
          ["(y/N)", "y\r"],
          ["> ", "exit\r"],
        ],
      },
    );
    const left = await inChroot("/bin/litectl", `--endpoints=${endpoints}`, "get", "k");
    await server.end();
    expect(output).toContain("(y/N)");
    expect(left).toBe("");
    expect(output).not.toContain("planted");
    expect(exitCode).toBe(0);
  });

  // The binary replaces packages that oclif imports but should never call with an empty module.
  it("prints the same help and suggestions as litectl on Node", async () => {
    const { commands } = JSON.parse(await readFile(join(root, "oclif.manifest.json"), "utf8")) as { commands: object };
    const paths = Object.keys(commands).map((id) => id.split(":"));
    const pages = new Set(paths.flatMap((path) => path.map((_, at) => path.slice(0, at + 1).join(" "))));
    expect(pages.size).toBeGreaterThan(100);
    for (const line of ["--help", "gte", "lease gratn", ...Array.from(pages, (page) => `help ${page}`)]) {
      const args = line.split(" ");
      const { stdout, stderr } = spawnSync("chroot", [chrootDir, "/bin/litectl", ...args], { env, encoding: "utf8" });
      expect(await captured(args), line).toMatchObject({ stdout, stderr });
    }
  });

  it("embeds the man pages, shell completion and the console's page", async () => {
    expect(await inChroot("/bin/litectl", "man", "--to", "/data/man")).toBe(
      `${(await readdir(join(root, "man"))).length} pages written to /data/man\n`,
    );
    expect((await readdir(join(chrootDir, "data/man/man8"))).map((path) => basename(path))).toEqual(["litecd.8"]);
    expect(await inChroot("/bin/litectl", "completion", "bash")).toContain("complete");
    const server = await start(["--dev", "1"], /litectl console/);
    const [endpoints = ""] = /(?<=ETCDCTL_ENDPOINTS=)\S+/.exec(server.output()) ?? [];
    const args = [chrootDir, "/bin/litectl", "console", "--no-open", "--link-port=0", `--endpoints=${endpoints}`];
    const console = spawn("chroot", args, { env, stdio: ["ignore", "pipe", "pipe"] });
    running.add(console);
    const [line] = (await once(console.stdout, "data")) as [Buffer];
    const [, origin = ""] = /(http:\/\/[^/\s]+)\//.exec(line.toString()) ?? [];
    const page = await fetch(origin);
    expect([page.status, await page.text()]).toEqual([200, expect.stringContaining("<script")]);
    const closed = once(console, "close");
    console.kill("SIGTERM");
    await closed;
    running.delete(console);
    await server.end();
  });
});
