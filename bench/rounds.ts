/**
 * Runs workloads in rounds, each server once per round, so that a temporary slowdown of the machine affects all servers.
 * LITECD_BENCH_SECONDS, LITECD_BENCH_WARM_UP_SECONDS and LITECD_BENCH_ROUNDS control the duration.
 */
import type { Call } from "./connection.js";
import { type CallsOptions, randomNumbers } from "./keyspace.js";
import { type InFlight, type Steady, SteadyLoad } from "./load.js";
import { figure, type Row } from "./report.js";
import type { Measured, ServerUnderTest } from "./server-under-test.js";
import { setting } from "./settings.js";

export type Progress = (line: string) => void;

export const seconds: number = setting("LITECD_BENCH_SECONDS", 3);
export const rounds: number = setting("LITECD_BENCH_ROUNDS", 2, { min: 1, multipleOf: 1 });
/** Warm-up for the JIT compiler in a workload's first round. Doubled with one call in flight, since the code gets hot more slowly. */
const warmUpSeconds = setting("LITECD_BENCH_WARM_UP_SECONDS", 3);
/** Warm-up in later rounds, when the code is already compiled. */
const nextWarmUpSeconds = Math.min(1, warmUpSeconds);

export const inFlight = {
  many: { connections: 16, streams: 16 },
  some: { connections: 8, streams: 8 },
  few: { connections: 4, streams: 4 },
  one: { connections: 1, streams: 1 },
} as const satisfies Record<string, InFlight>;

/** A workload, with the label of its report row. */
export interface Workload {
  readonly name: string;
  readonly inFlight: InFlight;
  /** Creates a new call generator for each sample, so that all servers receive the same calls. */
  readonly calls: (options: CallsOptions) => () => Call;
  /** Puts that are sent at a fixed rate during the workload. They do not count towards its throughput. */
  readonly steadyPuts?: { readonly perSecond: number; readonly calls: Workload["calls"] };
  /** Whether to add a row for the CPU time per call. */
  readonly showsCpuTime?: true;
}

/** Runs the workloads in sequence on stores with `keys` keys. */
export async function loadRows(
  servers: readonly ServerUnderTest[],
  loads: readonly Workload[],
  { keys, progress }: { readonly keys: number; readonly progress: Progress },
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const { name: kind, calls, inFlight: width, steadyPuts, showsCpuTime } of loads) {
    const under = steadyPuts === undefined ? "" : `, under ${figure(steadyPuts.perSecond)} puts/s`;
    const name = `${kind}, ${width.connections * width.streams} in flight${under}`;
    const samples = await sampleAlternately(servers, async (server, round) => {
      const next = calls({ keys, random: randomNumbers(round) });
      const measure = (): Promise<Measured> =>
        server.measure({ next, inFlight: width, seconds, warmUpSeconds: warmUpSecondsFor(width, round) });
      const measured = await (steadyPuts === undefined
        ? measure()
        : underSteadyLoad(measure, {
            endpoint: server.leader.endpoint,
            next: steadyPuts.calls({ keys, random: randomNumbers(rounds + round) }),
            perSecond: steadyPuts.perSecond,
          }));
      progress(`${name}: ${server.name} ${formatMeasured(measured)}`);
      return measured;
    });
    const row = (what: string, unit: Row["unit"], pick: (measured: Measured) => number): void => {
      rows.push({ name: name + what, unit, samples: samples.map((column) => column.map(pick)) });
    };
    row("", "calls/s", ({ callsPerSecond }) => callsPerSecond);
    if (showsCpuTime) row(": CPU per call", "µs", ({ cpuUsPerCall }) => cpuUsPerCall);
  }
  return rows;
}

/** Runs `work` under a steady load. Rejects unless every call of that load succeeds. */
async function underSteadyLoad<T>(work: () => Promise<T>, options: Steady): Promise<T> {
  const steady = await SteadyLoad.start(options);
  try {
    const result = work();
    await steady.latenciesDuring(result);
    return await result;
  } finally {
    steady.stop();
  }
}

export function warmUpSecondsFor({ connections, streams }: InFlight, round: number): number {
  if (round > 0) return nextWarmUpSeconds;
  return connections * streams === 1 ? 2 * warmUpSeconds : warmUpSeconds;
}

/** Collects the samples of each server, alternating between the servers. Each server is quiet before the next is measured. */
export async function sampleAlternately<T>(
  servers: readonly ServerUnderTest[],
  measure: (server: ServerUnderTest, round: number) => Promise<T>,
  count: number = rounds,
): Promise<T[][]> {
  const samples = servers.map((): T[] => []);
  for (let round = 0; round < count; round++) {
    const order = [...servers.entries()];
    // Reverse the order in every other round, so that no server is always first.
    for (const [at, server] of round % 2 === 0 ? order : order.toReversed()) {
      samples[at]?.push(await measure(server, round));
      await server.quiesce();
    }
  }
  return samples;
}

function formatMeasured({ callsPerSecond, medianMs, percentile99Ms, cpuUsPerCall }: Measured): string {
  const latency = `median ${medianMs.toFixed(2)} ms, p99 ${percentile99Ms.toFixed(2)} ms`;
  return `${Math.round(callsPerSecond)} calls/s, ${latency}, CPU time ${cpuUsPerCall.toFixed(1)} µs`;
}
