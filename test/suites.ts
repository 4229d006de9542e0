/** The test suites. Each is a vitest project: `npm run test:all -- --project clusters` runs one. */
import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { isProxied, onlyServer, ownBinaryDirectory, prefersBinary, programsDirectory } from "./support/settings.js";

export interface Suite {
  readonly name: string;
  /** Relative to the repository. */
  readonly files: readonly string[];
  /** Stages run sequentially. The suites of a stage share its workers. */
  readonly stage: keyof typeof stages;
  readonly env?: Readonly<Record<string, string>>;
}

/** Workers per stage, for two cores. Tests that mostly wait get more workers, and cluster tests with real timeouts get fewer. */
export const stages = { quick: 3, busy: 4, waiting: 5, clusters: 3, alone: 1, simulator: 2 } as const;

const unassigned = new Set(
  readdirSync(fileURLToPath(new URL(".", import.meta.url)), { recursive: true, encoding: "utf8" })
    .map((path) => `test/${path.replaceAll("\\", "/")}`)
    .filter((path) => path.endsWith(".test.ts") && !path.includes("/node_modules/")),
);

/** Claims the files in these folders or with these names, so that no later suite gets them. Throws if an entry matches nothing. */
function take(entries: string, parent = "test"): string[] {
  return entries.split(" ").flatMap((entry) => {
    const prefix = `${parent}/${entry}`;
    const found = [...unassigned].filter((path) => path.startsWith(`${prefix}/`) || path === `${prefix}.test.ts`);
    if (found.length === 0) throw new Error(`test/suites.ts: no unassigned test file matches ${prefix}`);
    for (const path of found) unassigned.delete(path);
    return found;
  });
}

/** Quick tests that can run against a real etcd too. */
const quickOnBoth = [
  take(
    "kv/kv-put kv/kv-delete kv/kv-range-interval kv/kv-range-options kv/kv-range-sort kv/txn-compare kv/txn-execute kv/txn-validate",
    "test/conformance",
  ),
  take(
    "watch/watch-create watch/watch-events watch/watch-progress lease compaction lock election auth/auth-bypass cluster hash",
    "test/conformance",
  ),
  take(
    "kv/kv kv/txn watch/watch watch/history admin/auth cache/cache mirror/mirror concurrency/election",
    "test/client",
  ),
  take("put find tree history revert", "test/cli/commands"),
].flat();

const quickOnLitecd = [
  take("end-to-end sim/smoke http2 lint"),
  take("calls parts slow-readers", "test/serving/grpc"),
  take(
    "raft raft-log sqlite/bulk-insert sqlite/copy-rows sqlite/database sqlite/disk-errors sqlite/driver watch peer/codec peer/peer-server peer/send-queue",
    "test/server",
  ),
  take(
    "auth/auth-store kv/compaction-step checks/consistency file/durability checks/hash kv/key-value-codec lease state-machine membership-commands file/power-loss kv/range file/restore kv/txn kv/writes",
    "test/server/state",
  ),
  take(
    "cluster linearizable-reads membership/membership-changes power-loss proposals replica snapshots/snapshot-transfer",
    "test/server/replica",
  ),
  take(
    "codec values kv/namespace calls/retry calls/routing lease/lease-renewals watch/watch-resume-position",
    "test/client",
  ),
  take(
    "commands/txn commands/watch command-line/parse-flags command-line/environment output/formats output/table output/help",
    "test/cli",
  ),
].flat();

// These tests kill and freeze processes, and mostly wait for leases to expire.
const lockedCommands = take("cli/terminal/locked-command");
const sdk = take("client");

/** The SDK tests that run again on the grpc-js transport: all scenarios, and the other tests that depend most on the transport. */
const sdkOnGrpcJs = [...quickOnBoth, ...sdk].filter((path) =>
  /^test\/client\/(?:scenarios\/.+|(?:\w+\/)?(?:kv|txn|watch|auth|lease|raw|calls|close|close-races|connecting|snapshot|tls|security))\.test/.test(
    path,
  ),
);

/** For suites that run on Node, except for the programs that a test gets from `cheapest`. */
const partlyOnBinary = prefersBinary ? { LITECD_TEST_BINARY: "1" } : {};

/**
 * For suites that start many short-lived programs. The standalone binary starts in a fraction of Node's CPU time. The nightly `node-*` parts
 * run these suites on Node.
 */
const onBinary = prefersBinary ? { LITECD_TEST_PROGRAMS: programsDirectory ?? ownBinaryDirectory } : {};

/** Only the nightly run includes these suites. */
export const nightlyOnly: readonly Suite[] = [
  // Tests that need large downloads or systemd, or that take much CPU time for third-party programs.
  {
    name: "toolchains",
    stage: "busy",
    files: [
      take("package/runtimes release/service network-faults/etcd-library"),
      take("package/runners network-faults/grpc-libraries"),
      take("cli/move/applications cli/kubernetes"),
    ].flat(),
  },
  // These build the container image from this clone's binary.
  {
    name: "containers",
    stage: "alone",
    files: take("deploy/kubernetes deploy/scheduling deploy/compose"),
    env: { LITECD_TEST_PROGRAMS: ownBinaryDirectory },
  },
  // Downloads a dozen Node releases, and compiles the SQLite driver for each.
  { name: "node-range", stage: "alone", files: take("package/node-range") },
  // Tests the simulator's checks rather than the product.
  { name: "planted-bugs", stage: "simulator", files: take("sim/mutations") },
  // The nightly parts `chaos` and `site` run these, which keeps .ci/run within its time.
  { name: "more-chaos", stage: "alone", files: take("backup managed failover", "test/chaos"), env: partlyOnBinary },
  { name: "site", stage: "busy", files: take("site/site"), env: onBinary },
  // Growth of memory shows only after half an hour.
  { name: "soak", stage: "alone", files: take("soak") },
];

/**
 * Removes PATH and etcd, so that a test that needs another program fails as it would on a bare machine. Not applied to proxied runs,
 * because the proxy wrapper needs other programs.
 */
const bareMachine = isProxied ? {} : { LITECD_TEST_ETCD: "none", PATH: "none" };

export const suites: readonly Suite[] = [
  {
    name: "quick",
    stage: "quick",
    files: [...quickOnBoth, ...quickOnLitecd],
    env: onlyServer === "etcd" ? { LITECD_TEST_SERVER: "etcd" } : { LITECD_TEST_SERVER: "litecd", ...bareMachine },
  },
  {
    name: "quick-on-etcd",
    stage: "busy",
    files: onlyServer === undefined ? quickOnBoth : [],
    env: { LITECD_TEST_SERVER: "etcd" },
  },
  { name: "server", stage: "busy", files: take("server serving runtime base certificates checkers backup") },
  // Terminals, signals and TLS alerts depend on the runtime.
  {
    name: "cli-on-node",
    stage: "busy",
    files: take("terminal/prompts terminal/signals terminal/type-ahead session/tls", "test/cli"),
  },
  { name: "cli", stage: "busy", files: take("cli admin"), env: onBinary },
  { name: "interop", stage: "busy", files: take("conformance interop network-faults") },
  { name: "browser", stage: "busy", files: take("console"), env: onBinary },
  { name: "sdk", stage: "waiting", files: sdk, env: onBinary },
  {
    name: "sdk-on-grpc-js",
    stage: "waiting",
    files: isProxied ? [] : sdkOnGrpcJs,
    env: { ...onBinary, LITECD_TEST_GRPC_JS: "1", LITECD_TEST_SERVER: onlyServer ?? "litecd" },
  },
  { name: "proxy", stage: "waiting", files: take("proxy"), env: partlyOnBinary },
  { name: "docs", stage: "waiting", files: take("docs examples"), env: onBinary },
  { name: "packaging", stage: "waiting", files: take("package release deploy kubernetes ci bench"), env: onBinary },
  { name: "crashes", stage: "waiting", files: [...take("crash"), ...lockedCommands], env: partlyOnBinary },
  { name: "clusters", stage: "clusters", files: take("cluster"), env: onBinary },
  { name: "chaos", stage: "alone", files: take("chaos"), env: partlyOnBinary },
  { name: "transcripts", stage: "alone", files: take("golden"), env: onBinary },
  { name: "simulator", stage: "simulator", files: take("sim fuzz") },
];

if (unassigned.size > 0) throw new Error(`test/suites.ts: not in any suite: ${[...unassigned].join(", ")}`);
