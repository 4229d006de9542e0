import { existsSync } from "node:fs";
import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { byTurns } from "./test/support/part.js";

/** They simulate and search: nothing but processors. CI lets them take what the others leave. */
const computing = ["test/fuzz/**/*.test.ts", "test/sim/**/*.test.ts"];
/** They start clusters, which need a machine that answers: few at a time, when all else is done. */
const clusters = ["test/cluster/**/*.test.ts"];
/** It replays many transcripts at once, and these have deadlines. */
const golden = ["test/golden/**/*.test.ts"];
/** They break clusters, and measure: one file after the other. */
const chaos = ["test/chaos/**/*.test.ts"];
/** The wire: its frames, clients that are not ours, lines that are slow or break. */
const connections = ["http2", "interop", "server/attacks", "server/grpc", "weather"].map(
  (room) => `test/${room}/**/*.test.ts`,
);
/** They kill members and spoil their files. */
const crashes = ["test/crash/**/*.test.ts"];
/**
 * The SDK and what shows it, and a few others: these mostly wait, for leases and for servers of their own, so more of them fit
 * side by side.
 */
const waiting = [
  ...["client", "docs", "examples", "package", "proxy", "server/testing"].map((room) => `test/${room}/**/*.test.ts`),
  "test/conformance/lease-life.test.ts",
  "test/soak/soak.test.ts",
];

/** Files that take half a minute and more begin first, or a project ends with one of them alone. */
const longest = [
  "test/package/package.test.ts",
  "test/examples/recipes.test.ts",
  "test/client/scenarios/watch.test.ts",
  "test/crash/crash.test.ts",
  "test/interop/interop.test.ts",
  "test/docs/samples.test.ts",
  "test/docs/transcript.test.ts",
  "test/docs/moving.test.ts",
  "test/soak/soak.test.ts",
  "test/sim/sim.test.ts",
  "test/console/tasks.test.ts",
];

/** They take long and seldom find anything new. Where LITECD_PART asks for a part of the long tests, they take turns; otherwise all are run. */
const inTurns = [
  [
    "chaos/failover",
    "cluster/tls",
    "cluster/life",
    "interop/http2-clients",
    "docs/samples",
    "cli/differential",
    "cli/commands/get-large-ranges",
    "cli/commands/doctor",
    "cli/utl/restore",
    "console/editing",
    "client/scenarios/security",
    "client/replaced-history",
    "proxy/watch",
    "weather/lines",
  ],
  [
    "chaos/chaos",
    "cluster/upgrade",
    "interop/interop",
    "interop/python",
    "package/old-node",
    "cli/terminal/safety",
    "cli/session/tls",
    "cli/commands/man",
    "console/many-keys",
    "console/many-at-once",
    "cli/commands/top",
    "server/workers/threads",
    "certificates/trust",
    "conformance/limits",
    "proxy/calls",
    "package/runners",
  ],
  [
    "cluster/members",
    "cluster/disk-full",
    "interop/secured",
    "examples/recipes",
    "client/cluster",
    "cli/differential-admin",
    "cli/terminal/signals",
    "cli/output/person-or-pipe",
    "cli/commands/make-mirror",
    "cli/terminal/stdin",
    "cli/utl/etcd-files",
    "console/page",
    "conformance/watch-history",
    "server/attacks/memory",
    "crash/large-store",
    "examples/programs",
    "weather/proxies",
  ],
  [
    "cluster/leader-loss",
    "docs/transcript-etcd",
    "client/scenarios/routing",
    "cli/session/login",
    "cli/terminal/questions",
    "cli/completion/shell-scripts",
    "conformance/auth-jwt-table",
    "console/reaching",
    "conformance/maintenance",
    "proxy/programs",
    "package/single-file",
  ],
];
// A file that has moved would be run every time, and nobody would know why CI takes longer.
const moved = inTurns.flat().filter((name) => !existsSync(new URL(`test/${name}.test.ts`, import.meta.url)));
if (moved.length > 0) throw new Error(`vitest.config.ts names tests that are not there: ${moved.join(", ")}`);
const atRest = inTurns
  .filter((turn) => !byTurns(inTurns).includes(turn))
  .flatMap((turn) => turn.map((name) => `test/${name}.test.ts`));

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      longest.some((path) => moduleId.endsWith(`/${path}`)) ? 0 : 1;
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}

export default defineConfig({
  test: {
    pool: "forks",
    // Files of a project take turns in the same few processes: to load the modules anew for each would cost more than most tests.
    isolate: false,
    // All processors have tests to run: threads that collect garbage beside them only cost more.
    execArgv: ["--single-threaded-gc"],
    setupFiles: ["test/support/as-found.ts"],
    testTimeout: 20_000,
    hookTimeout: 30_000,
    // A condition is waited for as long as a test may take: how busy the machine is says nothing of it.
    expect: { poll: { timeout: 15_000, interval: 20 } },
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        extends: true,
        test: {
          name: "house",
          include: ["test/**/*.test.ts"],
          exclude: [...golden, ...clusters, ...chaos, ...computing, ...connections, ...crashes, ...waiting, ...atRest],
          maxWorkers: 3,
          sequence: { groupOrder: 0 },
        },
      },
      {
        extends: true,
        test: {
          name: "connections",
          include: connections,
          exclude: atRest,
          maxWorkers: 3,
          sequence: { groupOrder: 0 },
        },
      },
      { extends: true, test: { name: "golden", include: golden, maxWorkers: 1, sequence: { groupOrder: 1 } } },
      {
        extends: true,
        test: { name: "sdk", include: waiting, exclude: atRest, maxWorkers: 5, sequence: { groupOrder: 2 } },
      },
      {
        extends: true,
        test: { name: "crashes", include: crashes, exclude: atRest, maxWorkers: 5, sequence: { groupOrder: 2 } },
      },
      {
        extends: true,
        test: { name: "clusters", include: clusters, exclude: atRest, maxWorkers: 3, sequence: { groupOrder: 3 } },
      },
      {
        extends: true,
        test: { name: "chaos", include: chaos, exclude: atRest, maxWorkers: 1, sequence: { groupOrder: 4 } },
      },
      {
        extends: true,
        test: {
          name: "computing",
          include: computing,
          maxWorkers: 1,
          // Whoever takes what others leave may get little.
          testTimeout: 10 * 60_000,
          hookTimeout: 60_000,
          sequence: { groupOrder: 5 },
        },
      },
    ],
  },
});
