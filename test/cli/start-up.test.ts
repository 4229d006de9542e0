/**
 * Tests which files the built `litectl` loads at startup, which determines its startup time (`npm run bench -- start` measures it). Also
 * tests the location of the compile cache. Needs `dist`.
 */
import { execFile } from "node:child_process";
import { chown, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import module, { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";

const run = promisify(execFile);
const root = fileURLToPath(new URL("../..", import.meta.url));
let directory: string;
let server: TestServer;

beforeAll(async () => {
  [directory, server] = await Promise.all([mkdtemp(join(tmpdir(), "litectl-start-")), startTestServer()]);
});
afterAll(async () => {
  await server.close();
  await rm(directory, { recursive: true });
});

interface Loaded {
  readonly stdout: string;
  /** Relative to the package root. */
  readonly files: readonly string[];
  readonly kibibytes: number;
  readonly builtins: readonly string[];
}

/** Runs litectl. V8's coverage report lists the scripts that it loaded. */
async function litectl(...args: readonly string[]): Promise<Loaded> {
  const coverage = await mkdtemp(join(directory, "coverage-"));
  const env = { PATH: process.env["PATH"], HOME: directory, NODE_V8_COVERAGE: coverage };
  const { stdout } = await run(process.execPath, [join(root, "bin/litectl.js"), ...args], { env });
  const [report = ""] = await readdir(coverage);
  const { result } = JSON.parse(await readFile(join(coverage, report), "utf8")) as { result: { url: string }[] };
  const files = result.flatMap(({ url }) => (url.startsWith("file:") ? [fileURLToPath(url)] : []));
  const builtins = result.flatMap(({ url }) => (url.startsWith("node:") ? [url.slice("node:".length)] : []));
  const sizes = await Promise.all(files.map(async (file) => (await stat(file)).size));
  const kibibytes = sizes.reduce((total, size) => total + size, 0) / 1024;
  return { stdout, files: files.map((file) => relative(root, file)), kibibytes, builtins };
}

const heavy = ["http2", "http", "net", "tls", "crypto", "dns", "zlib", "readline"];

describe("starting litectl", () => {
  it("loads a few kilobytes and no networking modules for version", async () => {
    const { stdout, files, kibibytes, builtins } = await litectl("version");
    expect(stdout).toMatch(/^etcdctl version: /);
    expect(files).toContain("dist/cli/main.js");
    expect(files.length).toBeLessThanOrEqual(13);
    expect(kibibytes).toBeLessThan(32);
    // Node treats a piped stdout as a socket.
    expect(builtins.filter((name) => heavy.includes(name) && name !== "net")).toEqual([]);
  });

  it("loads only its own command, the client and gRPC for get, and no installed package", async () => {
    await server.client().put("greeting", "hello");
    const { stdout, files, kibibytes, builtins } = await litectl("get", "greeting", "--endpoints", server.endpoint);
    expect(stdout).toBe("greeting\nhello\n");
    expect(files.filter((file) => !/^(?:bin|dist\/cli)\//.test(file))).toEqual([]);
    expect(files.filter((file) => file.includes("/commands/"))).toEqual(["dist/cli/commands/get.js"]);
    expect(files.length).toBeLessThanOrEqual(80);
    expect(kibibytes).toBeLessThan(1_050);
    expect(builtins).toContain("net");
    expect(builtins.filter((name) => ["crypto", "http", "http2", "https", "tls"].includes(name))).toEqual([]);
  });

  it("lists the commands from the manifest, without loading them or the client", async () => {
    const { stdout, files, kibibytes, builtins } = await litectl("--help");
    expect(files.filter((file) => file.includes("/commands/"))).toEqual([]);
    expect(stdout).toContain("make-mirror");
    expect(kibibytes).toBeLessThan(550);
    expect(builtins).not.toContain("tls");
  });
});

const litectlWith = (env: Record<string, string>, args: readonly string[], uid?: number) =>
  run(process.execPath, [join(root, "bin/litectl.js"), ...args], {
    env: { PATH: process.env["PATH"], ...env },
    uid,
    cwd: root,
  });

describe("oclif", () => {
  it.each([{ DEBUG: "*" }, { NODE_ENV: "development" }, { NODE_ENV: "test" }])(
    "prints nothing with %j",
    async (env) => {
      const { stdout, stderr } = await litectlWith(env, ["lease", "list", "--endpoints", server.endpoint]);
      expect({ stdout, stderr }).toEqual({ stdout: "found 0 leases\n", stderr: "" });
    },
  );

  it("ignores a theme file", async () => {
    await mkdir(join(directory, "themed/litecd"), { recursive: true });
    await writeFile(join(directory, "themed/litecd/theme.json"), '{"bin":null}');
    const { stdout } = await litectlWith({ XDG_CONFIG_HOME: join(directory, "themed") }, ["lease", "--help"]);
    expect(stdout).toContain("keep-alive");
  });

  it.skipIf(process.getuid?.() !== 0)(
    "works without HOME and SHELL for a user who is not in the passwd file",
    async () => {
      const { stdout } = await litectlWith({}, ["lock", "--endpoints", server.endpoint, "name", "env"], 54_321);
      expect(stdout).toContain("ETCD_LOCK_KEY=");
      expect(stdout).not.toMatch(/^(?:HOME|SHELL|LITECTL_\w+)=/m);
    },
  );
});

/** The parts of `process` that `bin/compile-cache.js` reads. */
interface ProcessInfo {
  readonly env: Readonly<Record<string, string>>;
  readonly getuid: (() => number) | undefined;
}
const { cacheDirectory } = createRequire(import.meta.url)("../../bin/compile-cache.js") as {
  cacheDirectory: (processInfo: ProcessInfo) => string | undefined;
};

describe("the compile cache", () => {
  const me = process.getuid?.() ?? 0;

  it("is in the user's cache directory, whether or not that directory exists", async () => {
    expect(cacheDirectory({ env: { HOME: directory }, getuid: () => me })).toBe(join(directory, ".cache/litecd"));
    const given = join(directory, "given");
    await mkdir(given);
    const env = { HOME: directory, XDG_CACHE_HOME: given };
    expect(cacheDirectory({ env, getuid: () => me })).toBe(join(given, "litecd"));
  });

  it("is disabled where another user could plant code", async () => {
    expect(cacheDirectory({ env: { HOME: directory }, getuid: () => me + 1 })).toBe(undefined);
    expect(cacheDirectory({ env: {}, getuid: () => me })).toBe(undefined);
    expect(cacheDirectory({ env: { HOME: join(directory, "no/such/home") }, getuid: () => me })).toBe(undefined);
  });

  it.skipIf(me !== 0)("is disabled if HOME belongs to another user, as with sudo", async () => {
    const home = join(directory, "other");
    await mkdir(join(home, ".cache"), { recursive: true });
    await chown(join(home, ".cache"), 12_345, 12_345);
    expect(cacheDirectory({ env: { HOME: home }, getuid: () => 0 })).toBe(undefined);
  });

  it.skipIf(!("enableCompileCache" in module))("exists after the first start on Node 22.8 and later", async () => {
    await litectl("version");
    expect((await stat(join(directory, ".cache/litecd"))).isDirectory()).toBe(true);
  });
});
