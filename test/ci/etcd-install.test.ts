/** Tests scripts/etcd.mjs, with shell scripts as fake etcd binaries and a local server as the release mirror. */
import { execFile, execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { beforeEach, expect, it } from "vitest";

const script = fileURLToPath(new URL("../../scripts/etcd.mjs", import.meta.url));
const system = `linux-${process.arch === "x64" ? "amd64" : process.arch}`;
let home: string;
let files: Map<string, Buffer | string>;
let mirror: string;

function fakeEtcd(name: string, version: string): string {
  const directory = join(home, name);
  mkdirSync(directory);
  for (const program of ["etcd", "etcdctl", "etcdutl"]) {
    writeFileSync(join(directory, program), `#!/bin/sh\necho "${program} version: ${version}"\n`, { mode: 0o755 });
  }
  return directory;
}

function publish(version: string): void {
  const name = `etcd-v${version}-${system}`;
  fakeEtcd(name, version);
  const archive = execFileSync("tar", ["-cz", name], { cwd: home });
  files.set(`/v${version}/${name}.tar.gz`, archive);
  files.set(`/v${version}/SHA256SUMS`, `${createHash("sha256").update(archive).digest("hex")}  ${name}.tar.gz\n`);
}

/** Runs the script as a GitHub workflow does, with only tar and `inPath` in the PATH. */
function install(settings: Record<string, string> = {}, inPath: string[] = []) {
  const PATH = [...inPath, join(home, "tools")].join(delimiter);
  const env = { PATH, XDG_CACHE_HOME: home, GITHUB_ACTIONS: "true", LITECD_ETCD_MIRROR: mirror, ...settings };
  return new Promise<{ code: unknown; stderr: string }>((resolve) => {
    execFile(process.execPath, [script], { env }, (error, _, stderr) => resolve({ code: error?.code ?? 0, stderr }));
  });
}

const installed = (name: string) => readFileSync(join(home, "litecd", name, "etcd"), "utf8");

beforeEach(async () => {
  home = mkdtempSync(join(tmpdir(), "litecd-etcd-install-"));
  mkdirSync(join(home, "tools"));
  execFileSync("sh", ["-c", 'ln -s "$(command -v tar)" "$(command -v gzip)" tools'], { cwd: home });
  files = new Map();
  publish("3.5.30");
  publish("3.4.23");
  const server = createServer(({ url = "" }, response) =>
    response.writeHead(files.has(url) ? 200 : 404).end(files.get(url)),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  mirror = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return () => {
    server.close();
    rmSync(home, { recursive: true });
  };
});

it("installs both versions from the releases, once", async () => {
  expect(await install()).toMatchObject({ code: 0 });
  expect([installed("etcd-3.5"), installed("etcd-3.4")]).toEqual([
    expect.stringContaining("3.5.30"),
    expect.stringContaining("3.4.23"),
  ]);
  files.clear();
  expect(await install()).toEqual({ code: 0, stderr: "" });
});

it("prefers an etcd in the PATH, if it has a suitable version", async () => {
  expect(await install({}, [fakeEtcd("newer", "3.6.4"), fakeEtcd("suitable", "3.5.31")])).toMatchObject({ code: 0 });
  expect(installed("etcd-3.5")).toContain("3.5.31");
});

it("skips 3.5 if LITECD_TEST_ETCD contains an etcd, and fails if it does not", async () => {
  expect(await install({ LITECD_TEST_ETCD: fakeEtcd("own", "3.5.21") })).toMatchObject({ code: 0 });
  expect(readdirSync(join(home, "litecd"))).toEqual(["etcd-3.4"]);
  expect(await install({ LITECD_TEST_ETCD: home })).toEqual({
    code: 1,
    stderr: expect.stringContaining("must contain working etcd, etcdctl and etcdutl binaries"),
  });
});

it("rejects an archive with a wrong checksum, and leaves no files behind", async () => {
  files.set(`/v3.5.30/etcd-v3.5.30-${system}.tar.gz`, "damaged");
  expect(await install()).toEqual({ code: 1, stderr: expect.stringContaining("is not in SHA256SUMS") });
  expect(readdirSync(join(home, "litecd"))).toEqual([]);
});
