/**
 * Files that litecd, litectl and the SDK create are readable only by their owner, whatever the umask. These tests run in-process with a
 * umask of 0.
 */
import { chmodSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import type { Logger } from "../../src/runtime/logger.js";
import { parseConfig } from "../../src/server/config/parse.js";
import { createLayout } from "../../src/server/dev/layout.js";
import { snapshotFilesIn } from "../../src/server/replica/snapshots/snapshot-files.js";
import { type RunningServer, startServerWith } from "../../src/server/server.js";
import { makeCertificates } from "../../src/server/testing/local-server.js";
import { litectl } from "../cli/captured.js";
import { freePorts } from "../support/free-ports.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-files-"));
const umaskBefore = process.umask(0);

/** The started members, and the warnings that they logged. */
const members: RunningServer[] = [];
const warnings: Readonly<Record<string, unknown>>[] = [];
const logger: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: (message, fields) => void warnings.push({ message, ...fields }),
  error: (message, fields) => void warnings.push({ message, ...fields }),
  in: () => logger,
};

const memberFlags = (name: string, clientPort: number, peerPort: number): string[] => [
  `--name=${name}`,
  `--data-dir=${join(directory, name)}`,
  `--listen-client-urls=https://127.0.0.1:${clientPort}`,
  `--advertise-client-urls=https://127.0.0.1:${clientPort}`,
  `--listen-peer-urls=https://127.0.0.1:${peerPort}`,
  `--initial-advertise-peer-urls=https://127.0.0.1:${peerPort}`,
  "--auto-tls",
  "--peer-auto-tls",
  "--unsafe-no-fsync",
  "--heartbeat-interval=20",
  "--election-timeout=200",
];

async function start(flags: readonly string[]): Promise<RunningServer> {
  const parsed = parseConfig({ argv: flags, env: {}, readFile: () => "" });
  if (parsed.kind !== "config") throw new Error(`invalid member flags: ${JSON.stringify(parsed)}`);
  const onFatal = (error: unknown): void => logger.error("fatal", { error });
  const server = await startServerWith({ config: parsed.config, logger, onFatal }, "inline");
  members.push(server);
  return server;
}

interface Entry {
  readonly path: string;
  readonly mode: string;
}

/** Lists a directory and everything under it with permissions, skipping entries that disappear meanwhile. */
function walk(root: string): Entry[] {
  const inside = readdirSync(root, { recursive: true, encoding: "utf8" }).toSorted();
  return ["", ...inside].flatMap((path) => {
    const found = lstatSync(join(root, path), { throwIfNoEntry: false });
    if (!found) return [];
    return { path, mode: `${found.isDirectory() ? "directory" : "file"} ${(found.mode & 0o777).toString(8)}` };
  });
}

const paths = (found: readonly Entry[]): string[] => found.map(({ path }) => path);

function expectPrivate(found: readonly Entry[]): void {
  expect(found.filter(({ mode }) => mode !== "directory 700" && mode !== "file 600")).toEqual([]);
}

let client: EtcdClient;
let endpoint: string;
let peerUrls: { readonly m1: string; readonly m2: string };
let ports: readonly number[];

beforeAll(async () => {
  ports = await freePorts(4);
  peerUrls = { m1: `https://127.0.0.1:${ports[1]}`, m2: `https://127.0.0.1:${ports[3]}` };
  await start([...memberFlags("m1", ports[0] ?? 0, ports[1] ?? 0), `--initial-cluster=m1=${peerUrls.m1}`]);
  endpoint = `https://127.0.0.1:${ports[0]}`;
  client = createClient({ endpoints: endpoint, tls: { insecureSkipVerify: true } });
  await client.put("k", "v".repeat(300_000));
});

afterAll(async () => {
  await client.close();
  for (const member of members.toReversed()) await member.close();
  process.umask(umaskBefore);
  rmSync(directory, { recursive: true, force: true });
});

describe("a member", () => {
  it("creates its databases, their WAL and shm files, its TLS keys and an outgoing snapshot as owner-only", async () => {
    const parts = client.maintenance.snapshot()[Symbol.asyncIterator]();
    await parts.next();
    const found = walk(join(directory, "m1"));
    await parts.return?.();
    expectPrivate(found);
    expect(paths(found)).toEqual(
      expect.arrayContaining([
        ...["raft.db", "raft.db-wal", "raft.sentinel", "state-1.db", "state-1.db-wal", "state-1.db-shm"].map(
          (name) => `member/${name}`,
        ),
        ...["client", "peer"].flatMap((side) => ["cert.pem", "key.pem"].map((name) => `fixtures/${side}/${name}`)),
      ]),
    );
    const known =
      /^(|member|member\/(raft|state-1)\.(db(-wal|-shm)?|sentinel)|member\/files\.(identity|stamp)|fixtures.*)$/;
    expect(paths(found).filter((path) => !known.test(path))).toHaveLength(1);
  });

  it("creates the defragmented file as owner-only", async () => {
    await client.maintenance.defragment();
    const found = walk(join(directory, "m1"));
    expectPrivate(found);
    expect(paths(found)).toContain("member/state-2.db");
  });

  it("creates the state received from another member as owner-only", async () => {
    await client.cluster.addLearner([peerUrls.m2]);
    await start([
      ...memberFlags("m2", ports[2] ?? 0, ports[3] ?? 0),
      `--initial-cluster=m1=${peerUrls.m1},m2=${peerUrls.m2}`,
      "--initial-cluster-state=existing",
    ]);
    const found = walk(join(directory, "m2"));
    expectPrivate(found);
    expect(paths(found)).toContain("member/state-2.db");
  });

  it("creates a partially received snapshot as owner-only", async () => {
    const arriving = join(directory, "arriving");
    mkdirSync(arriving, { mode: 0o700 });
    const file = await snapshotFilesIn(arriving, logger).create("part");
    await file.write(Uint8Array.of(1));
    expectPrivate(walk(arriving));
    await file.finish();
  });

  it("logs etcd's warning for a data directory that others can access, and leaves its mode unchanged", async () => {
    const loose = join(directory, "loose");
    mkdirSync(loose, { mode: 0o755 });
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const initial = `--initial-cluster=loose=https://127.0.0.1:${peerPort}`;
    await start([...memberFlags("loose", clientPort, peerPort), initial]);
    expect(warnings.filter(({ message }) => message === "check file permission")).toEqual([
      {
        message: "check file permission",
        error:
          `directory "${loose}" exist, but the permission is "drwxr-xr-x". The recommended permission is "-rwx------" ` +
          "to prevent possible unprivileged access to the data",
      },
    ]);
    expect(statSync(loose).mode & 0o777).toBe(0o755);
  });
});

async function run(...argv: string[]): Promise<void> {
  const { exitCode, stderr } = await litectl(argv);
  expect(exitCode, stderr).toBe(0);
}

describe("litectl", () => {
  it("creates snapshots and restored or defragmented directories as owner-only", async () => {
    const cli = join(directory, "cli");
    mkdirSync(cli, { mode: 0o700 });
    const snapshot = join(cli, "snapshot.db");
    await run("snapshot", "save", snapshot, "--endpoints", endpoint, "--insecure-skip-tls-verify");
    await run("snapshot", "restore", snapshot, `--data-dir=${join(cli, "deep", "restored")}`);
    await run("utl", "snapshot", "restore", snapshot, `--data-dir=${join(cli, "utl")}`);
    await run("utl", "defrag", `--data-dir=${join(cli, "utl")}`);
    const found = walk(cli);
    expectPrivate(found);
    for (const path of ["deep/restored/member/raft.db", "deep/restored/member/state-1.db", "utl/member/state-2.db"]) {
      expect(paths(found)).toContain(path);
    }
  });
});

describe("the SDK", () => {
  it("saves a snapshot as owner-only, even over a world-readable file", async () => {
    const sdk = join(directory, "sdk");
    mkdirSync(sdk, { mode: 0o700 });
    await client.maintenance.snapshot().save(join(sdk, "snapshot.db"));
    chmodSync(join(sdk, "snapshot.db"), 0o644);
    await client.maintenance.snapshot().save(join(sdk, "snapshot.db"));
    expectPrivate(walk(sdk));
  });
});

describe("development tooling", () => {
  it("creates a development cluster's directory and its saved ports as owner-only", async () => {
    const dataDir = join(directory, "deep", "dev");
    await createLayout({ memberCount: 1, portBase: 0, dataDir, memberFlags: [] });
    const found = walk(join(directory, "deep"));
    expectPrivate(found);
    expect(paths(found)).toContain("dev/dev.json");
  });

  it("creates the certificates of a test server as owner-only", async () => {
    const certificates = join(directory, "certificates");
    mkdirSync(certificates, { mode: 0o700 });
    await makeCertificates(certificates);
    expectPrivate(walk(certificates));
  });
});

interface ProcessLike {
  readonly env: Readonly<Record<string, string>>;
  readonly getuid: () => number;
}

const { setUpCompileCache } = createRequire(import.meta.url)("../../bin/compile-cache.js") as {
  setUpCompileCache: (surroundings: ProcessLike, enable: (directory: string) => void) => void;
};

const getuid = (): number => process.getuid?.() ?? 0;

describe("the compile cache", () => {
  it("is in an owner-only directory, although Node itself follows the umask", () => {
    const enable = vi.fn<(directory: string) => void>();
    setUpCompileCache({ env: { HOME: directory }, getuid }, enable);
    expect(enable).toHaveBeenCalledExactlyOnceWith(join(directory, ".cache/litecd"));
    expectPrivate(walk(join(directory, ".cache")));
  });

  it("is not enabled in a directory that others can write to, or if Node's own variables configure it", () => {
    const enable = vi.fn<(directory: string) => void>();
    const home = join(directory, "shared");
    mkdirSync(join(home, ".cache/litecd"), { recursive: true, mode: 0o777 });
    setUpCompileCache({ env: { HOME: home }, getuid }, enable);
    for (const name of ["NODE_COMPILE_CACHE", "NODE_DISABLE_COMPILE_CACHE"]) {
      setUpCompileCache({ env: { HOME: directory, [name]: "1" }, getuid }, enable);
    }
    expect(enable).not.toHaveBeenCalled();
  });
});
