/**
 * Single-member benchmarks: filling a million keys, restart time, throughput of many workloads, memory of a small store, and cold starts.
 */
import { rawClient } from "../test/support/clients/raw-client.js";
import type { Call } from "./connection.js";
import { comparingPuts, gets, mixed, prefixes, puts, randomNumbers, ranges, renewals } from "./keyspace.js";
import { figure, type Row } from "./report.js";
import {
  inFlight,
  loadRows,
  type Progress,
  sampleAlternately,
  seconds,
  type Workload,
  warmUpSecondsFor,
} from "./rounds.js";
import type { Contender } from "./runtimes.js";
import { ServerUnderTest } from "./server-under-test.js";
import { setting } from "./settings.js";
import { Watchers } from "./watchers.js";
import { cappedRows, crashRows, putRows, type WriteOptions } from "./writes.js";

const valueBytes = 200;
const largeValueBytes = 1_024;
const smallStoreKeys = 10_000;
/** Kubernetes lists objects in pages of this size. */
const pageKeys = 500;
const pagedPrefixes = 100;
const coldStarts = 7;
const lease = 7n;
const watching = {
  connections: 10,
  streams: 10,
  watches: 1,
  range: () => ({ key: Buffer.from("/registry/pods/"), rangeEnd: Buffer.from("/registry/pods0") }),
};

const put: Workload["calls"] = (options) => puts(options, valueBytes);
const get: Workload["calls"] = (options) => gets(options, { serializable: false, valueBytes });
const serializableGet: Workload["calls"] = (options) => gets(options, { serializable: true, valueBytes });

const steadyPuts = { perSecond: 2_000, calls: put };

/** Reads the number of keys in the single member from the environment. */
export function memberKeys(): number {
  return setting("LITECD_BENCH_KEYS", 1_000_000, { min: prefixes, multipleOf: prefixes });
}

function readWorkloads(keys: number): readonly Workload[] {
  const range = (count: number): Workload => ({
    name: `range of ${figure((keys / prefixes) * count)} keys`,
    inFlight: inFlight.few,
    calls: (options) => ranges(options, { count, valueBytes }),
  });
  return [
    { name: "linearizable get", inFlight: inFlight.many, calls: get },
    { name: "linearizable get", inFlight: inFlight.one, calls: get },
    { name: "serializable get", inFlight: inFlight.many, calls: serializableGet },
    { name: "serializable get", inFlight: inFlight.one, calls: serializableGet },
    range(1),
    range(5),
    { name: "linearizable get", inFlight: inFlight.many, calls: get, steadyPuts },
    { name: "linearizable get", inFlight: inFlight.one, calls: get, steadyPuts },
    { ...range(1), steadyPuts },
    {
      name: `first ${pageKeys} of ${figure((keys / prefixes) * pagedPrefixes)} keys`,
      inFlight: inFlight.one,
      calls: (options) => ranges(options, { count: pagedPrefixes, limit: pageKeys, valueBytes }),
      steadyPuts,
    },
  ];
}

/** Range reads come before the puts of larger values, which would enlarge their responses. */
function workloads(keys: number): readonly Workload[] {
  return [
    ...readWorkloads(keys),
    {
      name: "90% gets, 10% puts",
      inFlight: inFlight.many,
      calls: (options) => mixed(options, { share: 9, first: get(options), second: put(options) }),
    },
    {
      name: "put to a single key",
      inFlight: inFlight.many,
      calls: ({ random }) => put({ keys: 1, random }),
    },
    { name: "lease renewal", inFlight: inFlight.many, calls: () => renewals(lease) },
    {
      name: "compare-and-put of 1 KB",
      inFlight: inFlight.many,
      calls: (options) => comparingPuts(options, largeValueBytes),
    },
  ];
}

export async function memberRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const keys = memberKeys();
  const starts = await startRow(contenders, progress);
  const small = await smallStoreRows(contenders, progress);
  const large = await withFilledMembers(contenders, progress, async (servers) => [
    ...(await writeRows(servers, { keys, progress })),
    ...(await loadRows(servers, workloads(keys), { keys, progress })),
    await eventRow(servers, keys, progress),
  ]);
  return [...large, starts, ...small];
}

/** Measures only the write path. */
export function memberWriteRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  return withFilledMembers(contenders, progress, (servers) => writeRows(servers, { keys: memberKeys(), progress }));
}

/** Measures only gets, ranges and watches. */
export function memberReadRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const keys = memberKeys();
  return withFilledMembers(contenders, progress, async (servers) => [
    ...(await loadRows(servers, readWorkloads(keys), { keys, progress })),
    await eventRow(servers, keys, progress),
  ]);
}

async function writeRows(servers: readonly ServerUnderTest[], options: WriteOptions): Promise<Row[]> {
  return [
    ...(await putRows(servers, options)),
    ...(await cappedRows(servers, options)),
    ...(await crashRows(servers, options)),
  ];
}

/** Starts and fills a member for each contender. Resolves to the rows of the fill, followed by those of `measure`. */
async function withFilledMembers(
  contenders: readonly Contender[],
  progress: Progress,
  measure: (servers: readonly ServerUnderTest[]) => Promise<Row[]>,
): Promise<Row[]> {
  const servers: ServerUnderTest[] = [];
  try {
    for (const contender of contenders) servers.push(await ServerUnderTest.start(contender));
    return [...(await fillRows(servers, memberKeys(), progress)), ...(await measure(servers))];
  } finally {
    await Promise.all(servers.map((server) => server.dispose()));
  }
}

/** Fills and restarts the servers one at a time, so that each has the machine to itself. */
async function fillRows(servers: readonly ServerUnderTest[], keys: number, progress: Progress): Promise<Row[]> {
  const figures: { writtenMs: number; restartMs: number; mebibytes: number }[] = [];
  for (const server of servers) {
    const writtenMs = await server.writeAll({ keys, valueBytes });
    await server.leader.end("SIGTERM");
    const restartMs = await server.restart();
    const mebibytes = server.memory().residentMebibytes;
    figures.push({ writtenMs, restartMs, mebibytes });
    await grantLease(server);
    await server.quiesce();
    progress(`${keys} keys: ${server.name} ${JSON.stringify(figures.at(-1))}`);
  }
  const row = (name: string, unit: Row["unit"], key: keyof (typeof figures)[number]): Row => {
    return {
      name: `${name}, ${figure(keys)} keys`,
      unit,
      samples: figures.map((one) => [one[key]]),
    };
  };
  return [
    row("time to write all keys", "ms", "writtenMs"),
    row("restart time", "ms", "restartMs"),
    row("memory after the restart", "MiB", "mebibytes"),
  ];
}

/** Grants the lease for the renewal workload. */
async function grantLease({ leader }: ServerUnderTest): Promise<void> {
  const client = rawClient(leader.endpoint);
  try {
    await client.leaseGrant({ ID: lease, TTL: 24n * 3600n });
  } finally {
    client.close();
  }
}

/** Measures events per second for 100 watchers of all keys, under puts. */
async function eventRow(servers: readonly ServerUnderTest[], keys: number, progress: Progress): Promise<Row> {
  const samples = await sampleAlternately(servers, async (server, round) => {
    const watchers = await Watchers.open(server.leader.endpoint, watching);
    try {
      const next = put({ keys, random: randomNumbers(round) });
      const warmUpSeconds = warmUpSecondsFor(inFlight.many, round);
      let events = 0;
      const onWarm = (): void => void watchers.take();
      const onEnd = (): void => {
        events = watchers.take();
      };
      await server.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds, onWarm, onEnd });
      progress(`100 watchers: ${server.name} ${Math.round(events / seconds)} events/s`);
      return events / seconds;
    } finally {
      watchers.close();
    }
  });
  return { name: "100 watchers of all keys, under puts", unit: "events/s", samples };
}

async function startRow(contenders: readonly Contender[], progress: Progress): Promise<Row> {
  const samples = contenders.map((): number[] => []);
  for (let run = 0; run < coldStarts; run++) {
    for (const [at, contender] of contenders.entries()) samples[at]?.push(await ServerUnderTest.coldStartMs(contender));
  }
  const summaries = contenders.map(({ name }, at) => `${name} ${samples[at]?.map(Math.round).join(" ")} ms`);
  progress(`cold starts: ${summaries.join(", ")}`);
  return { name: "cold start, until ready", unit: "ms", samples };
}

/** Idle memory is measured after a restart and one get. */
async function smallStoreRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const [idle, loaded]: [number[][], number[][]] = [[], []];
  for (const contender of contenders) {
    await using server = await ServerUnderTest.start(contender);
    await server.writeAll({ keys: smallStoreKeys, valueBytes });
    await server.leader.end("SIGTERM");
    await server.restart();
    idle.push([server.memory().residentMebibytes]);
    const options = { keys: smallStoreKeys, random: randomNumbers(1) };
    const next: () => Call = mixed(options, { share: 5, first: get(options), second: put(options) });
    const warmUpSeconds = warmUpSecondsFor(inFlight.many, 0);
    await server.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds });
    loaded.push([server.memory().residentMebibytes]);
    progress(`10 000 keys: ${contender.name} ${idle.at(-1)?.join()} MiB idle, ${loaded.at(-1)?.join()} MiB after load`);
  }
  return [
    { name: "idle memory, 10 000 keys", unit: "MiB", samples: idle },
    { name: "memory after load, 10 000 keys", unit: "MiB", samples: loaded },
  ];
}
