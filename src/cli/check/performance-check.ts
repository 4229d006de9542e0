/**
 * Implements the two load checks. `check perf` puts keys at a fixed rate for a minute. `check datascale` measures how much memory a server
 * needs to store a fixed number of keys. Both write under their own prefix and delete their keys afterwards.
 */
import { randomBytes } from "node:crypto";
import { readPage } from "../../admin/members/http-pages.js";
import { byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { keyRange } from "../command-line/argument-checks.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { humanSeconds, ProgressLine } from "../terminal/progress-line.js";
import { writeLog, writeOut } from "../terminal/streams.js";
import type { CheckValues, DataLoad, PerfLoad } from "./check-workloads.js";
import { RateLimiter, realClock, type Summary, Writers } from "./load-generator.js";

const perfPair = { keyBytes: 256, valueBytes: 1024 };
const deleteTimeoutMs = 30_000;

/**
 * Runs `check perf` and prints the results. Returns false if the cluster fails the check. An interrupt ends the writes early, but the keys
 * are still deleted and the results printed.
 */
export async function checkPerf(session: Session, load: PerfLoad, flags: CheckValues): Promise<boolean> {
  const { prefix } = flags;
  await assertPrefixEmpty(session, prefix, `'etcdctl del --prefix ${prefix}'`);
  const result = await putAtRate(session, load, prefix);
  const revision = await deleteKeys(session, prefix, deleteTimeoutMs);
  await reclaimSpace(session, revision, flags);
  const { lines, isPassed } = perfVerdict(result, load.writesPerSecond);
  await writeOut(lines.map((line) => `${line}\n`).join(""));
  return isPassed;
}

async function putAtRate(session: Session, load: PerfLoad, prefix: string): Promise<Summary> {
  const { writesPerSecond: perSecond, clients, durationMs } = load;
  const pace = new RateLimiter({
    perSecond,
    durationMs,
    backlogMax: clients,
    clock: realClock,
    signal: abortOnInterrupt(),
  });
  const write = createPutFunction(session, prefix, perfPair);
  const writers = new Writers({ clients, nextSlot: () => pace.nextSlot(), write, clock: realClock });
  const startedMs = realClock.now();
  const line = (): string => {
    const passedMs = realClock.now() - startedMs;
    const rate = Math.round((writers.done * 1_000) / passedMs);
    return `${writers.done} writes, ${rate}/s, ${humanSeconds((durationMs - passedMs) / 1_000)} left`;
  };
  return ProgressLine.during(line, () => writers.run(), "ends-itself");
}

const datascalePair = { keyBytes: 512, valueBytes: 512 };

/**
 * Runs the check and prints the results. Returns false if memory could not be measured or writes failed. Deletes the keys even after an
 * interrupt.
 */
export async function checkDatascale(session: Session, load: DataLoad, flags: CheckValues): Promise<boolean> {
  const { prefix } = flags;
  await assertPrefixEmpty(session, prefix, `etcdctl del --prefix ${prefix}`);
  const endpoint = session.endpoints[0] ?? "";
  const before = await residentBytes(session, endpoint);
  if (before === undefined) return reportUnreadableMemory("before");
  const pairBytes = datascalePair.keyBytes + datascalePair.valueBytes;
  const work = `${load.pairs} key-value pairs, ${pairBytes} bytes per key-value, ${load.clients} concurrent clients`;
  await writeOut(`Start data scale check for work load [${work}].\n`);
  const stop = abortOnInterrupt();
  const result = await putAll(session, load, { prefix, stop });
  const after = stop.aborted ? undefined : await residentBytes(session, endpoint);
  const revision = await deleteKeys(session, prefix, noDeadline.timeoutMs);
  if (stop.aborted) reraiseSignal(stop);
  if (after === undefined) return reportUnreadableMemory("after");
  await reclaimSpace(session, revision, flags);
  const { lines, isPassed } = dataVerdict(result, after - before);
  await writeOut(lines.map((line) => `${line}\n`).join(""));
  return isPassed;
}

async function reportUnreadableMemory(when: "before" | "after"): Promise<false> {
  await writeOut(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
  return false;
}

/** Puts the workload's key-value pairs. Stops early if `stop` aborts. */
async function putAll(
  session: Session,
  { pairs, clients }: DataLoad,
  { prefix, stop }: { prefix: string; stop: AbortSignal },
): Promise<Summary> {
  let begun = 0;
  const nextSlot = (): boolean => !stop.aborted && begun++ < pairs;
  const writers = new Writers({
    clients,
    nextSlot,
    write: createPutFunction(session, prefix, datascalePair),
    clock: realClock,
  });
  const startedMs = realClock.now();
  const line = (): string => {
    const perSecond = (writers.done * 1_000) / (realClock.now() - startedMs);
    const left = perSecond === 0 ? "" : `, ${humanSeconds((pairs - writers.done) / perSecond)} left`;
    return `${writers.done} of ${pairs} pairs, ${Math.round(perSecond)}/s${left}`;
  };
  return ProgressLine.during(line, () => writers.run(), "ends-itself");
}

/** Timeout for checking that the prefix is empty. */
const readTimeoutMs = 60_000;
/** Timeout of one write. It is long so that a write times out only if the server is unresponsive. */
const writeTimeoutMs = 30_000;
const compactTimeoutMs = 30_000;

/** Throws Failure (exit code 3) if the prefix has keys, because the check would delete them. `advice` is the delete command to suggest. */
async function assertPrefixEmpty(session: Session, prefix: string, advice: string): Promise<void> {
  await session.waitUntilReachable();
  const request = { ...keyRange({ key: prefix, prefix: true }), limit: 1n, keysOnly: true };
  const { kvs } = await session.raw.kv.range(request, { timeoutMs: readTimeoutMs });
  if (kvs.length > 0)
    throw new Failure(ExitCode.InvalidInput, `prefix ${goQuote(prefix)} has keys. Delete with ${advice} first`);
}

/** Returns a function that puts a key-value pair of this size, with a new random key on each call. */
function createPutFunction(session: Session, prefix: string, size: { keyBytes: number; valueBytes: number }) {
  const start = byteTextToBytes(prefix);
  const value = new Uint8Array(size.valueBytes);
  return async (): Promise<void> => {
    const key = Buffer.alloc(start.length + size.keyBytes);
    key.set(start);
    key.set(randomBytes(10), start.length);
    await session.raw.kv.put({ key, value }, { timeoutMs: writeTimeoutMs });
  };
}

/** Deletes the check's keys and returns the revision of the deletion. */
async function deleteKeys(session: Session, prefix: string, timeoutMs: number): Promise<bigint> {
  const { header } = await session.raw.kv.deleteRange(keyRange({ key: prefix, prefix: true }), { timeoutMs });
  return header?.revision ?? 0n;
}

/** Compacts and defragments if the flags request it, printing each step. */
async function reclaimSpace(session: Session, revision: bigint, flags: CheckValues): Promise<void> {
  const options = { timeoutMs: compactTimeoutMs };
  if (flags["auto-compact"]) {
    await writeOut(`Compacting with revision ${revision}\n`);
    await session.raw.kv.compact({ revision, physical: true }, options);
    await writeOut(`Compacted with revision ${revision}\n`);
  }
  if (!flags["auto-defrag"]) return;
  for (const endpoint of session.endpoints) {
    await writeOut(`Defragmenting "${endpoint}"\n`);
    await session.raw.maintenance.defragment({}, session.at(endpoint, options));
    await writeOut(`Defragmented "${endpoint}"\n`);
  }
}

const metricsTimeoutMs = 10_000;
const residentMemoryPattern = /^process_resident_memory_bytes(?:\{[^}]*\})?\s+(\S+)/m;

/** Reads a server's resident memory in bytes from its metrics. If the metric is unavailable, logs a warning and returns undefined. */
async function residentBytes(session: Session, endpoint: string): Promise<number | undefined> {
  try {
    const value = Number(
      residentMemoryPattern.exec((await readPage(session.web(endpoint), "/metrics", metricsTimeoutMs)).text)?.[1],
    );
    if (value > 0) return value;
    await writeLog("warn", "the endpoint's metrics do not include its memory usage", { endpoint });
  } catch (error) {
    await writeLog("warn", "failed to read the endpoint's metrics", { endpoint, error: String(error) });
  }
  return undefined;
}

/** The output and result of a check. */
interface Verdict {
  readonly lines: readonly string[];
  readonly isPassed: boolean;
}

/** Minimum fraction of the target rate needed to pass. */
const throughputMin = 0.9;
const slowestSecondsMax = 0.5;
const stddevSecondsMax = 0.1;

export function perfVerdict(result: Summary, writesPerSecond: number): Verdict {
  const { perSecond, slowestSeconds, stddevSeconds } = result;
  const shownRate = Math.trunc(perSecond) + 1;
  const isFast = perSecond / writesPerSecond > throughputMin;
  const isLatencyOk = slowestSeconds <= slowestSecondsMax;
  const isStddevOk = stddevSeconds <= stddevSecondsMax;
  const isPassed = result.errors.size === 0 && isFast && isLatencyOk && isStddevOk;
  const lines = [
    ...errorLines(result),
    isFast ? `PASS: Throughput is ${shownRate} writes/s` : `FAIL: Throughput too low: ${shownRate} writes/s`,
    `${isLatencyOk ? "PASS: Slowest request took" : "Slowest request took too long:"} ${seconds(slowestSeconds)}`,
    `${isStddevOk ? "PASS: Stddev is" : "Stddev too high:"} ${seconds(stddevSeconds)}`,
    isPassed ? "PASS" : "FAIL",
  ];
  return { lines, isPassed };
}

/** Returns the result of `check datascale`. `usedBytes` is the growth of the server's memory. */
export function dataVerdict(result: Summary, usedBytes: number): Verdict {
  if (result.errors.size > 0) return { lines: errorLines(result), isPassed: false };
  const used = (usedBytes / (1024 * 1024)).toFixed(2);
  return { lines: [`PASS: Approximate system memory used : ${used} MB.`], isPassed: true };
}

function errorLines({ errors }: Summary): readonly string[] {
  if (errors.size === 0) return [];
  return ["FAIL: too many errors", ...[...errors].map(([line, count]) => `FAIL: ERROR(${line}) -> ${count}`)];
}

function seconds(value: number): string {
  return `${value.toFixed(6)}s`;
}
