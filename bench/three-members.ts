/** Benchmarks three-member clusters on this machine, with one cluster under load at a time. */
import { Contestant } from "./contestant.js";
import { comparingPuts, gets, puts, randomNumbers } from "./keyspace.js";
import type { Row } from "./report.js";
import type { Contender } from "./runtimes.js";
import { inFlight, loadRows, type NamedLoad, type Progress, seconds } from "./turns.js";

const members = 3;
const keys = 100_000;
const valueBytes = 200;
/** Warm-up multiplier: JIT compilation takes longer when three members share the CPUs. */
const clusterWarmUp = 5;

const put: NamedLoad["calls"] = (options) => puts(options, valueBytes);
const get: NamedLoad["calls"] = (options) => gets(options, { serializable: false, valueBytes });

const loads: readonly NamedLoad[] = [
  { name: "three members: put", inFlight: inFlight.many, calls: put },
  { name: "three members: put", inFlight: inFlight.one, calls: put },
  { name: "three members: linearizable get", inFlight: inFlight.many, calls: get },
  { name: "three members: linearizable get", inFlight: inFlight.one, calls: get },
  {
    name: "three members: compare-and-put of 1 KB",
    inFlight: inFlight.some,
    calls: (options) => comparingPuts(options, 1_024),
    showsProcessorTime: true,
  },
];

export async function clusterRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const contestants: Contestant[] = [];
  try {
    for (const contender of contenders) {
      const contestant = await Contestant.startCluster(contender, members);
      contestants.push(contestant);
      await contestant.writeAll({ keys, valueBytes });
      const next = put({ keys, random: randomNumbers(0) });
      await contestant.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds: clusterWarmUp * seconds });
      progress(`three members: ${contestant.name} is warm`);
    }
    return await loadRows(contestants, loads, { keys, progress });
  } finally {
    await Promise.all(contestants.map((contestant) => contestant.dispose()));
  }
}
