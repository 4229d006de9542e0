/** The simulator's command line. */
import { parseArgs } from "node:util";
import { type FaultKind, faultKinds, operatorFaults } from "./cluster/nemesis.js";

export interface SimOptions {
  readonly seeds: readonly { readonly first: number; readonly last: number }[];
  readonly minutes: number;
  readonly opsPerSecond: number;
  readonly only: readonly FaultKind[] | undefined;
  /** Run the scenario of cluster/joins.ts. */
  readonly join: boolean;
  readonly clientsMax: number | undefined;
  readonly trace: boolean;
  readonly shrink: boolean;
  readonly mutate: string | undefined;
  /** Whether to continue with the next seed after a failure. */
  readonly keepGoing: boolean;
  /** Run every seed twice and compare the traces. */
  readonly twice: boolean;
  /** Print one JSON line per seed instead of text. */
  readonly json: boolean;
}

/** Parses the arguments. Throws an error for the user if they are invalid. */
export function readOptions(args: readonly string[]): SimOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      seed: { type: "string" },
      seeds: { type: "string" },
      minutes: { type: "string", default: "5" },
      ops: { type: "string", default: "10" },
      only: { type: "string" },
      join: { type: "boolean", default: false },
      clients: { type: "string" },
      trace: { type: "boolean", default: false },
      shrink: { type: "boolean", default: false },
      mutate: { type: "string" },
      "keep-going": { type: "boolean", default: false },
      twice: { type: "boolean", default: false },
      json: { type: "boolean", default: false },
    },
  });
  const only = values.only === undefined ? undefined : parseFaults(values.only);
  const unsupported = values.join ? only?.find((kind) => operatorFaults.includes(kind)) : undefined;
  if (unsupported !== undefined) throw new Error(`the fault ${unsupported} cannot be combined with --join`);
  return {
    seeds: parseSeeds(values.seed ?? values.seeds ?? "1..10"),
    minutes: Number(values.minutes),
    opsPerSecond: Number(values.ops),
    only,
    join: values.join,
    clientsMax: values.clients === undefined ? undefined : Number(values.clients),
    trace: values.trace,
    shrink: values.shrink,
    mutate: values.mutate,
    keepGoing: values["keep-going"],
    twice: values.twice,
    json: values.json,
  };
}

/** Parses a list of seeds and ranges, such as `15,100..120`. */
function parseSeeds(list: string): SimOptions["seeds"] {
  return list.split(",").map((range) => {
    const [, first, last = first] = /^(\d+)(?:\.\.(\d+))?$/.exec(range) ?? [];
    if (first === undefined) throw new Error(`invalid seeds "${range}": use a number, or a range such as 1..10`);
    return { first: Number(first), last: Number(last) };
  });
}

function parseFaults(list: string): readonly FaultKind[] {
  return list
    .split(",")
    .filter((name) => name !== "" && name !== "none")
    .map((name) => {
      const kind = faultKinds.find((one) => one === name);
      if (kind === undefined) throw new Error(`unknown fault ${name}; available: ${faultKinds.join(", ")}`);
      return kind;
    });
}
