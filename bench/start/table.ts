/**
 * Startup time of whole processes, measured alternately: on Node, as the standalone binary, and etcd's own programs. Only the ratios of
 * medians carry over to other machines. LITECD_BENCH_STARTS sets the number of rounds.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { litecd, litectl, Member, type Program } from "../../test/support/member.js";
import { type Row, table } from "../report.js";
import { buildStandaloneBinary } from "../runtimes.js";
import { ServerUnderTest } from "../server-under-test.js";
import { setting } from "../settings.js";

const starts = setting("LITECD_BENCH_STARTS", 30, { min: 1, multipleOf: 1 });
/** Unmeasured runs that warm the page cache, and Node's compile cache where available. */
const warmUps = 3;
const run = promisify(execFile);

/** Returns the startup table of docs/performance.md: client commands and a server's cold start. Stops the servers that it starts. */
export async function startTable(etcd: Program, etcdctl: string, progress: (line: string) => void): Promise<string> {
  const standalone = await buildStandaloneBinary();
  const clients = [litectl, standalone.litectl, { name: "etcdctl", command: etcdctl, args: [] }];
  const servers = [litecd, standalone.litecd, etcd];
  const rows: Row[] = [];
  const add = async (name: string, samplers: readonly (() => Promise<number>)[]): Promise<void> => {
    const samples = await sampleAlternately(samplers);
    progress(`${name}: ${samples.map((column) => column.map(Math.round).join(" ")).join(" | ")} ms`);
    rows.push({ name, unit: "ms", samples });
  };
  const command = (name: string, args: readonly string[], prints: RegExp): Promise<void> =>
    add(
      name,
      clients.map((client) => () => timed(client, args, prints)),
    );
  await command("`litectl version`", ["version"], /^etcdctl version: /);
  for (const program of [litecd, etcd]) {
    await using member = await Member.create(program);
    await member.start();
    const endpoint = ["--endpoints", member.endpoint];
    await run(etcdctl, ["put", "greeting", "hello", ...endpoint]);
    await command(`\`litectl get\` from ${program.name}`, ["get", "greeting", ...endpoint], /^greeting\nhello\n$/);
    if (program !== litecd) continue;
    const complete = (): Promise<void> => completion(add, clients, endpoint);
    await complete();
    await whileBusy(complete);
  }
  await add(
    "server start, until it serves requests",
    servers.map((program) => () => ServerUnderTest.coldStartMs({ name: program.name, program })),
  );
  return table(["Node", "standalone binary", "etcd"], rows);
}

type Add = (name: string, samplers: readonly (() => Promise<number>)[]) => Promise<void>;

/** Times tab completion. etcdctl cannot complete keys, so its column shows the command that a completion script would run. */
async function completion(add: Add, clients: readonly Program[], endpoint: readonly string[]): Promise<void> {
  const samplers = clients.map((client) => () => {
    if (client.name === "etcdctl")
      return timed(client, ["get", "gre", "--prefix", "--keys-only", ...endpoint], /^greeting/);
    return timed(client, ["__complete", "get", ...endpoint, "gre"], /^greeting\n:/);
  });
  await add(`key completion${busy.length === 0 ? "" : `, ${busyPerCore} busy processes per core`}`, samplers);
}

const busyPerCore = 4;
const busy: ChildProcess[] = [];

/** Runs `work` while all CPUs are oversubscribed. */
async function whileBusy(work: () => Promise<void>): Promise<void> {
  const count = availableParallelism() * busyPerCore;
  busy.push(...Array.from({ length: count }, () => spawn(process.execPath, ["-e", "for (;;);"], { stdio: "ignore" })));
  try {
    await work();
  } finally {
    for (const child of busy.splice(0)) child.kill("SIGKILL");
  }
}

async function sampleAlternately(samplers: readonly (() => Promise<number>)[]): Promise<number[][]> {
  const samples = samplers.map((): number[] => []);
  for (let round = -warmUps; round < starts; round++) {
    for (const [at, sample] of samplers.entries()) {
      const tookMs = await sample();
      if (round >= 0) samples[at]?.push(tookMs);
    }
  }
  return samples;
}

/** Times a command. The output must match `prints`, so that only successful runs are timed. */
async function timed(
  { command, args, name }: Program,
  commandArgs: readonly string[],
  prints: RegExp,
): Promise<number> {
  const began = performance.now();
  const { stdout } = await run(command, [...args, ...commandArgs]);
  const tookMs = performance.now() - began;
  if (!prints.test(stdout)) throw new Error(`${name} printed ${JSON.stringify(stdout)}`);
  return tookMs;
}

/** Returns the path of etcdctl in an etcd installation. */
export function etcdctlIn(directory: string): string {
  return join(directory, "etcdctl");
}
