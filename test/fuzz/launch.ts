/**
 * `npm run fuzz`: fuzzes each target, several in parallel. A failing input is written to test/fuzz/regressions/TARGET/, where the tests
 * pick it up as a regression input, and the exit code is 1.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { Worker } from "node:worker_threads";
import { buildWorker, root } from "./build.js";
import { SharedInput } from "./shared-input.js";
import { targetNames } from "./targets/index.js";

export interface WorkerOptions {
  readonly name: string;
  readonly seed: number;
  readonly seconds: number;
  readonly known: readonly Uint8Array[];
  readonly memory: SharedArrayBuffer;
}

export interface WorkerReport {
  readonly runs: number;
  readonly corpus: number;
  readonly reached: number;
  readonly finding: { readonly input: Uint8Array; readonly what: string } | undefined;
}

/** A run that takes more CPU time than this is a finding, because a slow parser lets a client block the server. */
const hangMs = 5_000;
const hangCheckIntervalMs = 500;
const heapMaxMiB = 512;

const { values } = parseArgs({
  options: {
    targets: { type: "string", default: "" },
    seconds: { type: "string", default: "60" },
    seed: { type: "string", default: String(Date.now() % 1_000_000_007) },
    jobs: { type: "string", default: "2" },
  },
});
const seed = parseInteger("seed", values.seed);
const seconds = parseInteger("seconds", values.seconds);
const jobs = parseInteger("jobs", values.jobs);
const bundle = await buildWorker();
const waiting = selectTargets(values.targets);
let findings = 0;
await Promise.all(Array.from({ length: jobs }, work));
if (findings > 0) process.exitCode = 1;

async function work(): Promise<void> {
  for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
    const { runs, corpus, reached, finding } = await fuzz(name);
    const what = `${runs} runs, ${reached} coverage features, ${corpus} inputs in the corpus`;
    console.log(`${finding === undefined ? "ok   " : "FAIL "} ${name.padEnd(12)} seed ${seed}: ${what}`);
    if (finding !== undefined) reportFinding(name, finding);
  }
}

function reportFinding(name: string, { input, what }: NonNullable<WorkerReport["finding"]>): void {
  findings += 1;
  const directory = regressionDirectory(name);
  mkdirSync(directory, { recursive: true });
  const file = join(directory, `${createHash("sha256").update(input).digest("hex").slice(0, 12)}.bin`);
  writeFileSync(file, input);
  console.log(`${what}\ninput: ${Buffer.from(input).toString("base64")}\nreplay: npx vitest run test/fuzz -t ${name}`);
}

function fuzz(name: string): Promise<WorkerReport> {
  const shared = new SharedInput();
  const options: WorkerOptions = { name, seed, seconds, known: known(name), memory: shared.memory };
  const worker = new Worker(bundle, { workerData: options, resourceLimits: { maxOldGenerationSizeMb: heapMaxMiB } });
  return new Promise((resolve) => {
    let runs = -1;
    const end = (report: WorkerReport): void => {
      clearInterval(watch);
      void worker.terminate();
      resolve(report);
    };
    const fail = (what: string): void => {
      end({ runs: shared.runs, corpus: 0, reached: 0, finding: { input: shared.input, what } });
    };
    let busyMs = 0;
    // Measure CPU time rather than wall-clock time, since a thread may be descheduled on a busy machine. The total covers all threads.
    const watch = setInterval(() => {
      const { user, system } = process.cpuUsage();
      const nowMs = (user + system) / 1000;
      if (shared.runs !== runs) busyMs = nowMs;
      else if (nowMs - busyMs > hangMs * jobs) fail(`a run took longer than ${hangMs} ms`);
      runs = shared.runs;
    }, hangCheckIntervalMs);
    worker.on("message", end);
    worker.on("error", (error) => fail(String(error)));
    worker.on("exit", () => fail("the worker thread exited"));
  });
}

function regressionDirectory(name: string): string {
  return join(root, "test", "fuzz", "regressions", name);
}

function known(name: string): readonly Uint8Array[] {
  try {
    return readdirSync(regressionDirectory(name)).map((file) => readFileSync(join(regressionDirectory(name), file)));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

function selectTargets(list: string): string[] {
  const requested = list === "" ? [...targetNames] : list.split(",");
  const unknown = requested.find((name) => !targetNames.includes(name));
  if (unknown !== undefined) throw new Error(`unknown target ${unknown}; available targets: ${targetNames.join(", ")}`);
  return requested;
}

function parseInteger(flag: string, text: string): number {
  if (!/^\d+$/.test(text)) throw new Error(`--${flag} must be a non-negative integer, got ${text}`);
  return Number(text);
}
