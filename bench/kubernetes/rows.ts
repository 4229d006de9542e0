/** The headline benchmark: replays the changes of a Kubernetes API server on three members with TLS. */
import { tmpdir } from "node:os";
import type { Connection } from "../connection.js";
import { withDiskCap } from "../disk-cap.js";
import { deviceWrittenBytes } from "../processes.js";
import { untilQuiet } from "../quiet.js";
import { figure, median, type Row } from "../report.js";
import type { Progress } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { quietSeconds } from "../server-under-test.js";
import { setting } from "../settings.js";
import { capMegabytesPerSecond } from "../writes.js";
import { ApiServer, writers } from "./api-server.js";
import { members, TlsCluster } from "./tls-cluster.js";
import type { Trace } from "./trace.js";

/** The length of each phase. 0 skips the phase. */
export interface Phases {
  readonly historyChanges: number;
  readonly readSeconds: number;
  readonly warmUpChanges: number;
  readonly uncappedChanges: number;
  readonly cappedChanges: number;
  readonly lowRateSeconds: number;
  /** Changes between two compactions. */
  readonly compactionInterval: number;
  /** Minimum wait for deferred writes. */
  readonly quietSeconds: number;
  /** Minimum age of a cluster before its writes are counted. */
  readonly startUpSeconds: number;
}

/** A row's label and unit, and one contender's value. */
type Figure = readonly [name: string, unit: Row["unit"], value: number | undefined];

interface Setup {
  readonly contenders: readonly Contender[];
  readonly trace: Trace;
  readonly progress: Progress;
  readonly phases: Phases;
}

/** A cluster with a history, and a connection to its leader. */
interface Store {
  readonly server: ApiServer;
  readonly leader: number;
  readonly connection: Connection;
  readonly megabytes: number;
}

interface Run {
  readonly cluster: TlsCluster;
  readonly server: ApiServer;
  readonly phases: Phases;
}

const lowRatePerSecond = 15;
const pageKeys = 500;
const readTurns = 10;
/** Well below the election timeout of one second. */
const pauseMsMax = 250;

const changes = (name: string, count: number): number => setting(`LITECD_BENCH_${name}`, count, { multipleOf: 1 });
/** The other phases are in proportion by default, so that one setting scales or skips the whole benchmark. */
const scale = changes("CHANGES", 100_000);
const configured: Phases = {
  historyChanges: changes("HISTORY_CHANGES", Math.ceil(scale / 2)),
  readSeconds: setting("LITECD_BENCH_READ_SECONDS", 6),
  warmUpChanges: changes("WARM_UP_CHANGES", Math.ceil(scale / 10)),
  uncappedChanges: changes("UNCAPPED_CHANGES", scale),
  // litecd checkpoints its log about every 36 000 changes. A shorter phase would count either a whole checkpoint or none.
  cappedChanges: capMegabytesPerSecond === 0 ? 0 : changes("CAPPED_CHANGES", scale),
  lowRateSeconds: setting("LITECD_BENCH_LOW_RATE_SECONDS", scale === 0 ? 0 : 30),
  // The API server compacts every five minutes.
  compactionInterval: changes("COMPACTION_CHANGES", 300 * lowRatePerSecond),
  quietSeconds,
  // litecd writes its ballast once, 10 s after the start. That would add about 200 MB to the phase that is running then.
  startUpSeconds: 15,
};

/** Measures each contender on new clusters. Rejects if a response or an event is wrong or missing. */
export async function kubernetesRows(
  contenders: readonly Contender[],
  trace: Trace,
  progress: Progress,
  phases: Phases = configured,
): Promise<Row[]> {
  const isWriting = phases.uncappedChanges + phases.cappedChanges + phases.lowRateSeconds > 0;
  const setup = { contenders, trace, progress, phases };
  // Separate clusters keep the large responses of the reads out of the writes' peak memory.
  const rows = [
    ...(phases.historyChanges > 0 ? await historyRows(setup) : []),
    ...(isWriting ? await writeRows(setup) : []),
  ];
  return rows.map((row) => ({ ...row, name: `Kubernetes: ${row.name}`, missing: "n/a" }));
}

async function writeRows({ contenders, trace, progress, phases }: Setup): Promise<Row[]> {
  const columns: Figure[][] = [];
  for (const { name, program } of contenders) {
    const figures: Figure[] = [];
    await using cluster = await TlsCluster.start(program);
    const server = await ApiServer.start(cluster, trace.changes);
    for await (const found of measureWrites({ cluster, server, phases })) {
      const [label, unit, value] = found;
      progress(`Kubernetes: ${label}: ${name} ${value === undefined ? "n/a" : `${figure(value)} ${unit}`}`);
      figures.push(found);
    }
    columns.push(figures);
  }
  return (columns[0] ?? []).map(([name, unit], row) => {
    const samples = columns.map((figures) => [figures[row]?.[2]].filter((value) => value !== undefined));
    return { name, unit, samples };
  });
}

/** Writes a history without compactions to each contender, and measures its size and the reads from the leader. */
async function historyRows({ contenders, trace, progress, phases }: Setup): Promise<Row[]> {
  const clusters: TlsCluster[] = [];
  try {
    const stores: Store[] = [];
    for (const { program } of contenders) {
      const cluster = await TlsCluster.start(program);
      clusters.push(cluster);
      const server = await ApiServer.start(cluster, trace.changes);
      await server.writeConcurrently(phases.historyChanges, 0);
      await untilQuiet(() => cluster.usage(), phases.quietSeconds);
      const leader = await cluster.leader();
      const megabytes = Number((await cluster.status(leader)).dbSize) / 1e6;
      stores.push({ server, leader, megabytes, connection: await cluster.connect(leader) });
    }
    const rows: Row[] = [];
    const add = (name: string, unit: Row["unit"], samples: Row["samples"]): void => {
      const values = samples.map((column, at) => `${contenders[at]?.name} ${figure(median(column))} ${unit}`);
      progress(`Kubernetes: ${name}: ${values.join(", ")}`);
      rows.push({ name, unit, samples });
    };
    const sizes = stores.map(({ megabytes }) => [megabytes]);
    add(`size of the store with a history of ${figure(phases.historyChanges)} changes`, "MB", sizes);
    const pods = stores[0]?.server.countPods() ?? 0;
    if (phases.readSeconds === 0 || pods === 0) return rows;
    for (const limit of [pageKeys, 0]) {
      const rates = await readInTurns(stores, phases.readSeconds, async ({ server, leader }) => {
        const listed = await server.listPods(leader, limit);
        if (listed !== pods) throw new Error(`a list has ${listed} of ${pods} pods`);
        return listed;
      });
      add(`list of ${figure(pods)} pods, ${limit === 0 ? "unpaginated" : `in pages of ${limit}`}`, "objects/s", rates);
    }
    const rates = await readInTurns(stores, phases.readSeconds, (store) =>
      store.server.catchUpOnPods(store.connection),
    );
    add("watch that catches up on the pods' history", "events/s", rates);
    return rows;
  } finally {
    await Promise.all(clusters.map((cluster) => cluster[Symbol.asyncDispose]()));
  }
}

/**
 * Repeats a read on each store for at least `seconds`, after a warm-up. The stores take turns, so that a change in the machine's speed
 * affects all of them. Resolves to the items per second of each repetition.
 */
async function readInTurns(
  stores: readonly Store[],
  seconds: number,
  read: (store: Store) => Promise<number>,
): Promise<number[][]> {
  for (const store of stores) await read(store);
  const rates = stores.map((): number[] => []);
  for (let turn = 0; turn < readTurns; turn++) {
    for (const [at, store] of stores.entries()) {
      const endMs = performance.now() + (seconds * 1000) / readTurns;
      do {
        const startedMs = performance.now();
        const items = await read(store);
        rates[at]?.push((items / (performance.now() - startedMs)) * 1000);
      } while (performance.now() < endMs);
    }
  }
  return rates;
}

async function* measureWrites(run: Run): AsyncGenerator<Figure> {
  const { cluster, server, phases } = run;
  const { warmUpChanges, uncappedChanges, cappedChanges, lowRateSeconds, compactionInterval } = phases;
  const warmUpMs = await server.writeConcurrently(warmUpChanges, compactionInterval);
  await untilQuiet(() => cluster.usage(), Math.max(phases.quietSeconds, phases.startUpSeconds - warmUpMs / 1000));
  if (uncappedChanges > 0) {
    const name = `${writers} writers`;
    const cost = await measureCost(run, () => server.writeConcurrently(uncappedChanges, compactionInterval));
    yield [name, "changes/s", (uncappedChanges / cost.result) * 1000];
    yield* costFigures(name, cost, uncappedChanges);
    yield [`${name}: CPU per change`, "µs", cost.cpuUs / uncappedChanges];
    yield [`${name}: peak memory of a member`, "MiB", cluster.peakMebibytes()];
  }
  if (cappedChanges > 0) {
    const bytesPerSecond = members * capMegabytesPerSecond * 1e6;
    const target = {
      writtenBytes: () => cluster.writtenBytes(),
      signal: cluster.signal.bind(cluster),
      pauseMsMax,
    };
    const cost = await measureCost(run, () =>
      withDiskCap(target, bytesPerSecond, () => server.writeConcurrently(cappedChanges, compactionInterval)),
    );
    // A sustained load must also pay for the writes that were deferred beyond the end of this one.
    const seconds = Math.max(cost.result / 1000, cost.writtenBytes / bytesPerSecond);
    const name = `${writers} writers, disks capped at ${capMegabytesPerSecond} MB/s`;
    yield [name, "changes/s", cappedChanges / seconds];
    yield [`${name}: bytes written per change`, "B", cost.writtenBytes / cappedChanges];
  }
  if (lowRateSeconds > 0) {
    const name = `${lowRatePerSecond} changes/s`;
    const cost = await measureCost(run, () => server.writeAtRate(lowRatePerSecond, lowRateSeconds));
    yield* costFigures(name, cost, cost.result.length);
    yield [`${name}: median latency`, "µs", median(cost.result) * 1000];
  }
}

interface Cost<T> {
  readonly result: T;
  readonly writtenBytes: number;
  readonly deviceBytes: number | undefined;
  readonly cpuUs: number;
}

/** Measures a load on a quiet cluster, including the work that the members defer. Rejects if there was an election. */
async function measureCost<T>({ cluster, phases }: Run, load: () => Promise<T>): Promise<Cost<T>> {
  const { raftTerm } = await cluster.status(0);
  const deviceBefore = deviceWrittenBytes(tmpdir());
  const before = cluster.usage();
  const result = await load();
  const after = await untilQuiet(() => cluster.usage(), phases.quietSeconds);
  const deviceAfter = deviceWrittenBytes(tmpdir());
  if ((await cluster.status(0)).raftTerm !== raftTerm)
    throw new Error("an election disturbed the measurement; run it again on an idle machine");
  return {
    result,
    writtenBytes: after.writtenBytes - before.writtenBytes,
    deviceBytes: deviceBefore === undefined || deviceAfter === undefined ? undefined : deviceAfter - deviceBefore,
    cpuUs: after.cpuUs - before.cpuUs,
  };
}

function costFigures(name: string, { writtenBytes, deviceBytes }: Cost<unknown>, count: number): Figure[] {
  return [
    [`${name}: bytes written per change`, "B", writtenBytes / count],
    [`${name}: bytes per change at the block device`, "B", deviceBytes === undefined ? undefined : deviceBytes / count],
  ];
}
