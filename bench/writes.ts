/**
 * Benchmarks of the write path: throughput, latency, disk traffic and CPU time of puts, puts on a slow disk, and crash recovery. The loads
 * are long enough to include periodic work such as index merges and checkpoints.
 */
import { withDiskCap } from "./disk-cap.js";
import { puts, randomNumbers } from "./keyspace.js";
import type { InFlight, Summary } from "./load.js";
import { figure, type Row } from "./report.js";
import { inFlight, type Progress, sampleAlternately, seconds, warmUpSecondsFor } from "./rounds.js";
import type { Measurement, ServerUnderTest } from "./server-under-test.js";
import { setting } from "./settings.js";

const valueBytes = 200;
/** litecd merges its key index about every 200 000 changes, so the default includes three merges. */
const putsMax = setting("LITECD_BENCH_PUTS", 600_000, { min: 1, multipleOf: 1 });
/** Puts before the SIGKILL: just short of a merge, when recovery has the most to do. */
const putsBeforeKill = Math.min(putsMax, 180_000);
/** Time limits for a server that does not reach `putsMax`. None does with one put in flight. */
const secondsMax = { many: 30 * seconds, one: 15 * seconds };
const putRounds = setting("LITECD_BENCH_ROUNDS", 1, { min: 1, multipleOf: 1 });
export const capMegabytesPerSecond: number = setting("LITECD_BENCH_DISK_MB_PER_SECOND", 10);

export interface WriteOptions {
  /** Number of keys in each store. */
  readonly keys: number;
  readonly progress: Progress;
}

/** The label, unit and field of each row that one load adds to the report. */
type Figures<T> = readonly (readonly [suffix: string, unit: Row["unit"], field: keyof T])[];

const summaryFigures: Figures<Summary> = [
  ["", "calls/s", "callsPerSecond"],
  [": p99 latency", "ms", "percentile99Ms"],
  [": length of the measurement", "writes", "calls"],
];

/** Measures puts with 256 and with 1 in flight. The servers must be quiet. */
export async function putRows(servers: readonly ServerUnderTest[], { keys, progress }: WriteOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (const width of [inFlight.many, inFlight.one]) {
    const name = `put, ${width.connections * width.streams} in flight`;
    const measure = (server: ServerUnderTest, round: number) => measurePuts(server, putLoad(width, keys, round));
    const figures = [
      ...summaryFigures,
      [": bytes written per put", "B", "bytesPerPut"],
      [": CPU per put", "µs", "cpuUsPerPut"],
    ] as const;
    rows.push(...(await sampleRows(servers, { name, figures, measure, progress })));
  }
  return rows;
}

/** Throughput and latency cover the loaded period. Bytes and CPU time also include the work that the server defers until it is idle. */
async function measurePuts(server: ServerUnderTest, load: Measurement) {
  const { writtenBytes } = server.usage();
  let warmCpuUs = 0;
  const onWarm = (): void => {
    warmCpuUs = server.usage().cpuUs;
  };
  const measured = await server.measure({ ...load, onWarm });
  const quiet = await server.quiesce();
  return {
    ...measured,
    // Includes the warm-up, since its deferred writes cannot be separated from the others.
    bytesPerPut: (quiet.writtenBytes - writtenBytes) / measured.revisions,
    cpuUsPerPut: (quiet.cpuUs - warmCpuUs) / measured.calls,
  };
}

/** Measures puts with the disk throughput capped. Only for single members, since it pauses only the leader. */
export async function cappedRows(servers: readonly ServerUnderTest[], options: WriteOptions): Promise<Row[]> {
  const { keys, progress } = options;
  if (capMegabytesPerSecond === 0) return [];
  const name = `put, 256 in flight, disk capped at ${capMegabytesPerSecond} MB/s with SIGSTOP`;
  const measure = async (server: ServerUnderTest, round: number) => {
    const writtenBytes = (): number => server.usage().writtenBytes;
    const [startedMs, before] = [performance.now(), writtenBytes()];
    const measured = await withDiskCap(
      { writtenBytes, signal: (signal) => server.leader.signal(signal) },
      capMegabytesPerSecond * 1e6,
      () => server.measure(putLoad(inFlight.many, keys, round)),
    );
    return { ...measured, megabytesPerSecond: (writtenBytes() - before) / 1000 / (performance.now() - startedMs) };
  };
  const figures = [...summaryFigures, [": disk throughput", "MB/s", "megabytesPerSecond"]] as const;
  return sampleRows(servers, { name, figures, measure, progress });
}

/** Measures the restart time of single members that are killed with 256 puts in flight. */
export function crashRows(servers: readonly ServerUnderTest[], { keys, progress }: WriteOptions): Promise<Row[]> {
  const name = `restart time after SIGKILL under write load, ${figure(keys)} keys`;
  const measure = async (server: ServerUnderTest, round: number) => {
    const load = { ...putLoad(inFlight.many, keys, round), warmUpSeconds: 0, callsMax: putsBeforeKill };
    return { restartMs: await server.crashUnder(load) };
  };
  return sampleRows(servers, { name, figures: [["", "ms", "restartMs"]], measure, progress });
}

function putLoad(width: InFlight, keys: number, round: number): Measurement {
  return {
    next: puts({ keys, random: randomNumbers(round) }, valueBytes),
    inFlight: width,
    warmUpSeconds: warmUpSecondsFor(width, round),
    seconds: width === inFlight.one ? secondsMax.one : secondsMax.many,
    callsMax: putsMax,
  };
}

interface Sampling<T> {
  readonly name: string;
  readonly figures: Figures<T>;
  readonly measure: (server: ServerUnderTest, round: number) => Promise<T>;
  readonly progress: Progress;
  readonly rounds?: number;
}

/** Measures the servers alternately, and returns a row for each figure. */
export async function sampleRows<T extends Record<keyof T, number>>(
  servers: readonly ServerUnderTest[],
  { name, figures, measure, progress, rounds = putRounds }: Sampling<T>,
): Promise<Row[]> {
  const measureAndLog = async (server: ServerUnderTest, round: number): Promise<T> => {
    const measured = await measure(server, round);
    const values = figures.map(([, unit, field]) => `${figure(measured[field])} ${unit}`);
    progress(`${name}: ${server.name} ${values.join(", ")}`);
    return measured;
  };
  const samples = await sampleAlternately(servers, measureAndLog, rounds);
  return figures.map(([suffix, unit, field]) => {
    return { name: name + suffix, unit, samples: samples.map((column) => column.map((sample) => sample[field])) };
  });
}
