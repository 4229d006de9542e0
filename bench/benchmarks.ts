/** The benchmarks by name, their setup, and the final report. */

import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { mkdtemp, rm, statfs } from "node:fs/promises";
import { constants, cpus, tmpdir, totalmem } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { etcdIn, litecd, type Program } from "../test/support/member.js";
import { realEtcdDirectory } from "../test/support/real-etcd.js";
import { applyColumns, applyRows } from "./apply.js";
import { backupAuditRows } from "./backup-audit.js";
import { backupColumns, backupPutRows } from "./backup-puts.js";
import { backupRestoreRows } from "./backup-restore.js";
import { clusterBurstRows, clusterLowRateRows, clusterRows, clusterWriteRows } from "./cluster/rows.js";
import { consoleRows } from "./console.js";
import { failoverRows } from "./failover/rows.js";
import { kubernetesRows } from "./kubernetes/rows.js";
import { loadTrace } from "./kubernetes/trace.js";
import { chartMemoryRows } from "./large/chart-memory.js";
import { clientLoadRows } from "./large/client-load.js";
import { inspectRows } from "./large/inspect.js";
import { moveColumns, moveRows } from "./large/move.js";
import { largeTables } from "./large/tables.js";
import { memberReadRows, memberRows, memberWriteRows } from "./one-member.js";
import { proxyRows } from "./proxy.js";
import { figure, formatRunInfo, type Row, table } from "./report.js";
import { timesColumns, timesRows } from "./revision-timestamps.js";
import { buildStandaloneBinary, type Contender, litecdOnRuntimes } from "./runtimes.js";
import { recipeRows } from "./sdk/recipes.js";
import { sdkRows } from "./sdk/rows.js";
import { UsageError } from "./settings.js";
import { etcdctlIn, startTable } from "./start/table.js";

interface Setup {
  readonly etcd: Contender;
  readonly etcdctl: string;
  /** litecd on the current Node, and etcd. */
  readonly programs: readonly [Program, Program];
  /** Prepares litecd on all runtimes. */
  readonly runtimes: () => Promise<Contender[]>;
}

/** Limit for process listeners: each running member adds an exit listener. */
const membersMax = 32;
/** TMPFS_MAGIC in statfs(2). */
const tmpfsType = 0x01021994;
const tmpfsWarning =
  "The data is on tmpfs, where written bytes are neither counted nor capped. Set TMPDIR to a directory on a disk.";

/** Benchmarks by command-line name. Each resolves to Markdown tables. */
const benchmarks: Readonly<Record<string, (setup: Setup) => Promise<string[]>>> = {
  "": (setup) =>
    startWithKubernetes(setup, async (all) => [
      ...(await memberRows(all, progress)),
      ...(await clusterRows(all, progress)),
    ]),
  kubernetes: (setup) => startWithKubernetes(setup, () => Promise.resolve([])),
  cluster: (setup) => compareWithEtcd(setup, (all) => clusterRows(all, progress)),
  "low-rate": (setup) => compareWithEtcd(setup, (all) => clusterLowRateRows(all, progress)),
  burst: (setup) => compareWithEtcd(setup, (all) => clusterBurstRows(all, progress)),
  writes: (setup) =>
    compareWithEtcd(setup, async (all) => [
      ...(await memberWriteRows(all, progress)),
      ...(await clusterWriteRows(all, progress)),
    ]),
  reads: (setup) => compareWithEtcd(setup, (all) => memberReadRows(all, progress)),
  large: async ({ runtimes, etcd }) => largeTables(await runtimes(), etcd, progress),
  chart: async () => [
    table(["resident", "anonymous", "limit"], await chartMemoryRows((await buildStandaloneBinary()).litecd, progress)),
  ],
  console: async ({ programs }) => [table(["litecd", "etcd"], await consoleRows(programs, progress))],
  failover: async ({ programs }) => [table(["litecd", "etcd"], await failoverRows(programs, progress))],
  proxy: async ({ programs }) => [table(["litecd", "etcd"], await proxyRows(programs, progress))],
  sdk: async ({ programs }) => [table(["litecd", "etcd3"], await sdkRows(programs[1], progress))],
  recipes: async ({ programs }) => [table(["litecd", "etcd"], await recipeRows(programs, progress))],
  apply: async ({ programs }) => [table(applyColumns, await applyRows(programs, progress))],
  inspect: (setup) =>
    compareWithEtcd(setup, async (all) => inspectRows(all, (await buildStandaloneBinary()).litectl, progress)),
  move: async ({ programs }) => [table(moveColumns, await moveRows(programs, progress))],
  times: async ({ programs: [ours] }) => [table(timesColumns, await timesRows(ours, progress))],
  backup: async ({ runtimes }) => [table(backupColumns, await backupPutRows(await runtimes(), progress))],
  clients: async ({ runtimes }) => {
    const contenders = await runtimes();
    return [
      table(
        contenders.map(({ name }) => name),
        await clientLoadRows(contenders, progress),
      ),
    ];
  },
  audit: async () => [table(["litecd"], await backupAuditRows(progress))],
  restore: async ({ runtimes }) => {
    const contenders = await runtimes();
    const columns = contenders.map(({ name }) => name);
    return [table(columns, await backupRestoreRows(contenders, progress))];
  },
  start: async ({ programs: [, etcd], etcdctl }) => [await startTable(etcd, etcdctl, progress)],
};

async function compareWithEtcd({ runtimes, etcd }: Setup, rows: (all: readonly Contender[]) => Promise<Row[]>) {
  const all = [...(await runtimes()), etcd];
  const columns = all.map(({ name }) => name);
  const warnings = (await statfs(tmpdir())).type === tmpfsType ? [tmpfsWarning] : [];
  for (const warning of warnings) progress(warning);
  return [table(columns, await rows(all)), ...warnings];
}

/** Reads the trace first, so that a bad file is reported before the runtimes are built. */
async function startWithKubernetes(setup: Setup, rows: (all: readonly Contender[]) => Promise<Row[]>) {
  const trace = await loadTrace();
  const tables = await compareWithEtcd(setup, async (all) => [
    ...(await kubernetesRows(all, trace, progress)),
    ...(await rows(all)),
  ]);
  return [...tables, `The Kubernetes rows repeat ${figure(trace.changes.length)} changes from ${trace.source}.`];
}

/** Runs the benchmark named in the arguments and returns its report. Throws a UsageError for an unknown name. */
export async function bench([name = "", ...more]: readonly string[]): Promise<string> {
  const benchmark = Object.hasOwn(benchmarks, name) ? benchmarks[name] : undefined;
  if (benchmark === undefined || more.length > 0) {
    const names = Object.keys(benchmarks).filter((known) => known !== "");
    throw new UsageError(
      `unknown benchmark ${[name, ...more].join(" ")}: omit the name, or use one of ${names.join(", ")}`,
    );
  }
  const directory = process.env["LITECD_TEST_ETCD"] || realEtcdDirectory;
  const version = await etcdVersion(directory);
  process.setMaxListeners(membersMax);
  const scratch = await mkdtemp(join(tmpdir(), "litecd-bench-"));
  // Servers create their directories in the scratch directory, so removing it removes everything.
  process.env["TMPDIR"] = scratch;
  cleanUpOnSignal(scratch);
  // A measured start ends when etcd serves requests.
  const etcd: Program = { ...etcdIn(directory), settledLine: undefined };
  try {
    const tables = await benchmark({
      etcd: { name: "etcd", program: etcd },
      etcdctl: etcdctlIn(directory),
      programs: [litecd, etcd],
      runtimes: () => litecdOnRuntimes(scratch, progress),
    });
    const [cpu] = cpus();
    const machine = `${cpus().length} x ${cpu?.model.trim()}, ${Math.round(totalmem() / 2 ** 30)} GiB`;
    const versions = `Node ${process.versions.node}, etcd ${version}`;
    return [formatRunInfo({ date: new Date(), machine, versions }), ...tables].join("\n\n");
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** Removes the scratch directory if the run is interrupted. */
function cleanUpOnSignal(scratch: string): void {
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => {
      // Runs after the listeners that stop the servers.
      process.on("exit", () => rmSync(scratch, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 }));
      process.exit(128 + constants.signals[signal]);
    });
  }
}

async function etcdVersion(directory: string): Promise<string> {
  try {
    const { stdout } = await promisify(execFile)(etcdIn(directory).command, ["--version"]);
    return /^etcd Version: (\S+)/.exec(stdout)?.[1] ?? stdout.trim();
  } catch (error) {
    throw new UsageError(`failed to run the etcd in LITECD_TEST_ETCD: ${(error as Error).message.trim()}`);
  }
}

/** Writes progress to stderr, so that stdout has only the report. */
function progress(line: string): void {
  process.stderr.write(`${line}\n`);
}
