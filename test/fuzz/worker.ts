/** The worker thread that fuzzes one target, with the code under test instrumented by build.ts. */
import { parentPort, workerData } from "node:worker_threads";
import { Coverage } from "./coverage.js";
import { search } from "./fuzzer.js";
import type { WorkerOptions, WorkerReport } from "./launch.js";
import { SharedInput } from "./shared-input.js";
import { loadTarget } from "./targets/index.js";

const { name, seed, seconds, known, memory } = workerData as WorkerOptions;
const target = await loadTarget(name);
const shared = new SharedInput(memory);
const coverage = new Coverage();
const end = performance.now() + seconds * 1000;
const { runs, corpus, finding } = await search({
  target,
  known,
  seed,
  coverage,
  shouldContinue: () => performance.now() < end,
  onRunStart: (input) => shared.begin(input),
});
const report: WorkerReport = {
  runs,
  corpus,
  reached: coverage.reached,
  finding: finding && { input: finding.input, what: formatError(finding.error) },
};
const transferList: Parameters<NonNullable<typeof parentPort>["postMessage"]>[1] = [];
parentPort?.postMessage(report, transferList);

function formatError(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
