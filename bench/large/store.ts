/** Benchmarks one member with many keys: resource use, and put latency during a snapshot, a compaction and a defragmentation. */

import { execFile } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type RawClient, rawClient } from "../../test/support/clients/raw-client.js";
import { incompressible } from "../../test/support/incompressible.js";
import { puts, randomNumbers } from "../keyspace.js";
import { SteadyLoad } from "../load.js";
import { diskBytes } from "../processes.js";
import { percentile, type Row } from "../report.js";
import { inFlight, type Progress, seconds, warmUpSecondsFor } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { ServerUnderTest } from "../server-under-test.js";
import { withDiskSpaceGuard } from "./disk-space.js";

const run = promisify(execFile);
/** The bundler puts reader.js next to this file. */
const reader = fileURLToPath(new URL("reader.js", import.meta.url));

export const valueBytes = 900;
/** Incompressible, so that the store has the same size on litecd and etcd. */
export const value: Buffer = incompressible(valueBytes);
/** Puts per second during latency measurements. */
export const steadyRate = 500;
/** Long enough to include periodic work such as checkpoints. */
export const longSeconds: number = 10 * seconds;
/** Timeout for operations whose duration grows with the store. */
const longMs = 60 * 60_000;

type Figures = Record<keyof typeof figures, number>;

/** The measurements of a store, in report order. */
const figures = {
  written: { name: "time to write all keys", unit: "s" },
  writtenPeak: { name: "peak memory while writing them", unit: "MiB" },
  disk: { name: "disk usage", unit: "GB" },
  afterTerm: { name: "restart time after SIGTERM", unit: "ms" },
  afterKill: { name: "restart time after SIGKILL under write load", unit: "ms" },
  putsPerSecond: { name: "put throughput, 256 in flight", unit: "calls/s" },
  cpuUs: { name: "CPU time per put, 256 in flight", unit: "µs" },
  resident: { name: "memory after these puts", unit: "MiB" },
  anonymous: { name: "memory after these puts, without file-backed pages", unit: "MiB" },
  peak: { name: "peak memory during these puts and the maintenance", unit: "MiB" },
  quietMs: { name: `p99 latency at ${steadyRate} puts/s`, unit: "ms" },
  countMs: { name: "p99 latency while counting all keys", unit: "ms" },
  snapshotMs: { name: "p99 latency during a snapshot", unit: "ms" },
  compactionMs: { name: "p99 latency during a compaction", unit: "ms" },
  defragmentationMs: { name: "p99 latency during a defragmentation", unit: "ms" },
  quiet90Ms: { name: `p90 latency at ${steadyRate} puts/s`, unit: "ms" },
  snapshot90Ms: { name: "p90 latency during a snapshot", unit: "ms" },
  defragmentation90Ms: { name: "p90 latency during a defragmentation", unit: "ms" },
  count: { name: "duration of the count", unit: "s" },
  snapshot: { name: "duration of the snapshot", unit: "s" },
  compaction: { name: "duration of the compaction", unit: "s" },
  defragmentation: { name: "duration of the defragmentation", unit: "s" },
} as const satisfies Record<string, Pick<Row, "name" | "unit">>;

/** Returns rows with one column per store size. */
export async function storeRows(contender: Contender, sizes: readonly number[], progress: Progress): Promise<Row[]> {
  const columns = new Map<number, Figures>();
  // Start with the smallest store, because deleting a large one keeps the disk busy for a while.
  for (const keys of sizes.toSorted((a, b) => a - b)) {
    await using server = await ServerUnderTest.start(contender);
    columns.set(keys, await withDiskSpaceGuard(server.members, () => measure(server, keys, progress)));
  }
  return Object.entries(figures).map(([figure, row]) => {
    return { ...row, samples: sizes.map((keys) => [columns.get(keys)?.[figure as keyof Figures] ?? Number.NaN]) };
  });
}

async function measure(server: ServerUnderTest, keys: number, progress: Progress): Promise<Figures> {
  const report = <T>(part: T): T => {
    progress(`${keys} keys: ${JSON.stringify(part)}`);
    return part;
  };
  const { leader } = server;
  const written = (await server.writeAll({ keys, valueBytes, value })) / 1000;
  const writtenPeak = server.memory().peakMebibytes;
  await leader.end("SIGTERM");
  const disk = (await diskBytes(leader.dataDir)) / 1e9;
  const afterTerm = await server.restart();
  const stored = report({ written, writtenPeak, disk, afterTerm });
  const next = puts({ keys, random: randomNumbers(1) }, value);
  const warmUpSeconds = warmUpSecondsFor(inFlight.many, 0);
  const measured = await server.measure({ next, inFlight: inFlight.many, seconds: longSeconds, warmUpSeconds });
  const { residentMebibytes: resident, anonymousMebibytes: anonymous } = server.memory();
  const { callsPerSecond: putsPerSecond, cpuUsPerCall: cpuUs } = measured;
  const loaded = report({ putsPerSecond, cpuUs, resident, anonymous });
  const steady = await SteadyLoad.start({ endpoint: leader.endpoint, next, perSecond: steadyRate });
  try {
    const maintenance = report({
      ...(await maintain(leader.endpoint, steady, keys)),
      peak: server.memory().peakMebibytes,
    });
    await leader.end("SIGKILL");
    steady.stop();
    return { ...stored, ...loaded, ...maintenance, ...report({ afterKill: await server.restart() }) };
  } finally {
    steady.stop();
  }
}

/** Measures the latency of the steady load during each maintenance operation. */
async function maintain(endpoint: string, steady: SteadyLoad, keys: number) {
  const client = rawClient(endpoint);
  const during = async (work: () => Promise<unknown>) => {
    const startedMs = performance.now();
    let tookMs = 0;
    const done = work().then(() => {
      tookMs = performance.now() - startedMs;
    });
    // Measure for at least a second: a small store finishes before there are enough samples.
    const latencies = await steady.latenciesDuring(Promise.all([done, delay(1000)]));
    return { p90: percentile(latencies, 90), p99: percentile(latencies, 99), tookSeconds: tookMs / 1000 };
  };
  try {
    const quiet = await during(() => delay(longSeconds * 1000));
    const count = await during(() => countAll(client, keys));
    const snapshot = await during(() => saveSnapshot(endpoint, keys));
    const compaction = await during(() => compact(client));
    const defragmentation = await during(() => client.defragment({}, { timeoutMs: longMs }));
    return {
      quietMs: quiet.p99,
      countMs: count.p99,
      snapshotMs: snapshot.p99,
      compactionMs: compaction.p99,
      defragmentationMs: defragmentation.p99,
      quiet90Ms: quiet.p90,
      snapshot90Ms: snapshot.p90,
      defragmentation90Ms: defragmentation.p90,
      count: count.tookSeconds,
      snapshot: snapshot.tookSeconds,
      compaction: compaction.tookSeconds,
      defragmentation: defragmentation.tookSeconds,
    };
  } finally {
    client.close();
  }
}

async function countAll(client: RawClient, keys: number): Promise<void> {
  const everyKey = Buffer.of(0);
  const { count } = await client.range({ key: everyKey, rangeEnd: everyKey, countOnly: true }, { timeoutMs: longMs });
  if (count !== BigInt(keys)) throw new Error(`counted ${count} keys, but wrote ${keys}`);
}

async function saveSnapshot(endpoint: string, keys: number): Promise<void> {
  await run(process.execPath, [reader, endpoint, String(keys * valueBytes)]);
}

/** Compacts up to the current revision. */
async function compact(client: RawClient): Promise<void> {
  const { header } = await client.status();
  await client.compact({ revision: header?.revision ?? 0n, physical: true }, { timeoutMs: longMs });
}
