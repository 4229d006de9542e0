/**
 * Flags and workloads of `check`. They are in a separate file so that `performance-check.ts`, which imports the client, is loaded only when
 * a check runs.
 */

import * as Flags from "@oclif/core/flags";
import type { FlagValues } from "../command-line/flags.js";
import { badFeature } from "../failure.js";

/** Returns the flags of a check. `name` is part of the default key prefix. */
export function checkFlags(name: "perf" | "datascale") {
  return {
    "auto-compact": Flags.boolean({ summary: "compact the history up to the check's last write" }),
    "auto-defrag": Flags.boolean({ summary: "defragment the endpoints after the check" }),
    load: Flags.string({ summary: "workload size: s (small), m (medium), l (large) or xl (xLarge)", default: "s" }),
    prefix: Flags.string({
      summary: "prefix of the keys that the check writes and deletes",
      default: `/etcdctl-check-${name}/`,
    }),
  } as const;
}

export type CheckValues = FlagValues<ReturnType<typeof checkFlags>>;

/** The workload of `check perf`: puts at a fixed rate. */
export interface PerfLoad {
  readonly writesPerSecond: number;
  /** Maximum concurrent puts. */
  readonly clients: number;
  readonly durationMs: number;
}

/** The workload of `check datascale`: a fixed number of key-value pairs, written as fast as the server accepts them. */
export interface DataLoad {
  readonly pairs: number;
  readonly clients: number;
}

/** Returns the `check perf` workload for a `--load` value. Throws Failure (exit code 4) for an unknown value. */
export function perfLoad(name: string): PerfLoad {
  return perfLoads[parseSize(name)];
}

/** Returns the `check datascale` workload for a `--load` value. Throws Failure (exit code 4) for an unknown value. */
export function dataLoad(name: string): DataLoad {
  return dataLoads[parseSize(name)];
}

function parseSize(name: string): Size {
  const size = sizes.get(name);
  if (size === undefined) throw badFeature(`unknown load option ${name}`);
  return size;
}

/** The deployment size that a workload simulates. */
type Size = "s" | "m" | "l" | "xl";

const sizes: ReadonlyMap<string, Size> = new Map([
  ["s", "s"],
  ["small", "s"],
  ["m", "m"],
  ["medium", "m"],
  ["l", "l"],
  ["large", "l"],
  ["xl", "xl"],
  ["xLarge", "xl"],
]);

const minuteMs = 60_000;

const perfLoads: Readonly<Record<Size, PerfLoad>> = {
  s: { writesPerSecond: 150, clients: 50, durationMs: minuteMs },
  m: { writesPerSecond: 1_000, clients: 200, durationMs: minuteMs },
  l: { writesPerSecond: 8_000, clients: 500, durationMs: minuteMs },
  xl: { writesPerSecond: 15_000, clients: 1_000, durationMs: minuteMs },
};

const dataLoads: Readonly<Record<Size, DataLoad>> = {
  s: { pairs: 10_000, clients: 50 },
  m: { pairs: 100_000, clients: 200 },
  l: { pairs: 1_000_000, clients: 500 },
  xl: { pairs: 3_000_000, clients: 1_000 },
};
