/** Benchmarks three-member clusters on this machine, with one cluster under load at a time. */

import { comparingPuts, gets, puts, randomNumbers } from "./keyspace.js";
import type { Row } from "./report.js";
import { inFlight, loadRows, type Progress, seconds, type Workload } from "./rounds.js";
import type { Contender } from "./runtimes.js";
import { ServerUnderTest } from "./server-under-test.js";

const members = 3;
const keys = 100_000;
const valueBytes = 200;
/** Warm-up multiplier: JIT compilation takes longer when three members share the CPUs. */
const clusterWarmUp = 5;

const put: Workload["calls"] = (options) => puts(options, valueBytes);
const get: Workload["calls"] = (options) => gets(options, { serializable: false, valueBytes });

const loads: readonly Workload[] = [
  { name: "three members: put", inFlight: inFlight.many, calls: put },
  { name: "three members: put", inFlight: inFlight.one, calls: put },
  { name: "three members: linearizable get", inFlight: inFlight.many, calls: get },
  { name: "three members: linearizable get", inFlight: inFlight.one, calls: get },
  {
    name: "three members: compare-and-put of 1 KB",
    inFlight: inFlight.some,
    calls: (options) => comparingPuts(options, 1_024),
    showsCpuTime: true,
  },
];

export async function clusterRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const servers: ServerUnderTest[] = [];
  try {
    for (const contender of contenders) {
      const server = await ServerUnderTest.startCluster(contender, members);
      servers.push(server);
      await server.writeAll({ keys, valueBytes });
      const next = put({ keys, random: randomNumbers(0) });
      await server.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds: clusterWarmUp * seconds });
      progress(`three members: ${server.name} is warm`);
    }
    return await loadRows(servers, loads, { keys, progress });
  } finally {
    await Promise.all(servers.map((server) => server.dispose()));
  }
}
