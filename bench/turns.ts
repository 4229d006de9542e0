/**
 * Runs workloads in rounds, each server once per round, so that a temporary slowdown of the machine affects all servers.
 * LITECD_BENCH_SECONDS, LITECD_BENCH_WARM_UP_SECONDS and LITECD_BENCH_ROUNDS control the duration.
 */
import type { Call } from "./connection.js";
import type { Contestant, Measured } from "./contestant.js";
import { type CallsOptions, randomNumbers } from "./keyspace.js";
import type { InFlight } from "./load.js";
import type { Row } from "./report.js";
import { setting } from "./settings.js";

export type Progress = (line: string) => void;

export const seconds: number = setting("LITECD_BENCH_SECONDS", 3);
export const rounds: number = setting("LITECD_BENCH_ROUNDS", 2, { min: 1, multipleOf: 1 });
/** Warm-up for the JIT compiler in a workload's first round. Doubled with one call in flight, since the code gets hot more slowly. */
const warmUpSeconds = setting("LITECD_BENCH_WARM_UP_SECONDS", 3);
/** Warm-up in later rounds, which lets the previous run's remaining work finish. */
const nextWarmUpSeconds = Math.min(1, warmUpSeconds);

export const inFlight = {
  many: { connections: 16, streams: 16 },
  some: { connections: 8, streams: 8 },
  few: { connections: 4, streams: 4 },
  one: { connections: 1, streams: 1 },
} as const satisfies Record<string, InFlight>;

/** A workload, with the label of its report row. */
export interface NamedLoad {
  readonly name: string;
  readonly inFlight: InFlight;
  /** Creates a new call generator for each sample, so that all servers receive the same calls. */
  readonly calls: (options: CallsOptions) => () => Call;
  /** Whether to add a row for the CPU time per call. */
  readonly showsProcessorTime?: true;
}

/** Runs the workloads in sequence on stores with `keys` keys. */
export async function loadRows(
  contestants: readonly Contestant[],
  loads: readonly NamedLoad[],
  { keys, progress }: { readonly keys: number; readonly progress: Progress },
): Promise<Row[]> {
  const rows: Row[] = [];
  for (const { name: kind, calls, inFlight: width, showsProcessorTime } of loads) {
    const name = `${kind}, ${width.connections * width.streams} in flight`;
    const samples = await byTurns(contestants, async (contestant, round) => {
      const next = calls({ keys, random: randomNumbers(round) });
      const measured = await contestant.measure({
        next,
        inFlight: width,
        seconds,
        warmUpSeconds: warmUpOf(width, round),
      });
      progress(`${name}: ${contestant.name} ${inWords(measured)}`);
      return measured;
    });
    const row = (what: string, unit: Row["unit"], figure: (measured: Measured) => number): void => {
      rows.push({ name: name + what, unit, samples: samples.map((column) => column.map(figure)) });
    };
    row("", "calls/s", ({ callsPerSecond }) => callsPerSecond);
    if (showsProcessorTime) row(": CPU per call", "µs", ({ processorUsPerCall }) => processorUsPerCall);
  }
  return rows;
}

export function warmUpOf({ connections, streams }: InFlight, round: number): number {
  if (round > 0) return nextWarmUpSeconds;
  return connections * streams === 1 ? 2 * warmUpSeconds : warmUpSeconds;
}

/** Collects the samples of each server, alternating between the servers. */
export async function byTurns<T>(
  contestants: readonly Contestant[],
  measure: (contestant: Contestant, round: number) => Promise<T>,
): Promise<T[][]> {
  const samples = contestants.map((): T[] => []);
  for (let round = 0; round < rounds; round++) {
    const turns = [...contestants.entries()];
    // Reverse the order in every other round, so that no server is always first.
    for (const [at, contestant] of round % 2 === 0 ? turns : turns.toReversed()) {
      samples[at]?.push(await measure(contestant, round));
    }
  }
  return samples;
}

function inWords({ callsPerSecond, medianMs, percentile99Ms, processorUsPerCall }: Measured): string {
  const latency = `median ${medianMs.toFixed(2)} ms, p99 ${percentile99Ms.toFixed(2)} ms`;
  return `${Math.round(callsPerSecond)} calls/s, ${latency}, CPU time ${processorUsPerCall.toFixed(1)} µs`;
}
