/**
 * Report rows that compare the SDK with microsoft/etcd3, measured alternately against the same etcd. LITECD_BENCH_SECONDS,
 * LITECD_BENCH_WARM_UP_SECONDS and LITECD_BENCH_ROUNDS control the duration.
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { createClient, op } from "../../src/client/index.js";
import { Member, type Program } from "../../test/support/member.js";
import type { Row } from "../report.js";
import { setting } from "../settings.js";
import { type DriverName, driverNames, historyValue } from "./drivers.js";
import type { Load, Sample } from "./load.js";

const seconds = setting("LITECD_BENCH_SECONDS", 5);
const warmUpSeconds = setting("LITECD_BENCH_WARM_UP_SECONDS", 2);
const rounds = setting("LITECD_BENCH_ROUNDS", 3, { min: 1, multipleOf: 1 });
const child = fileURLToPath(new URL("load.js", import.meta.url));

/** The long history is read by one watcher, the short one by a hundred. */
const history = { long: { prefix: "long/", events: 300_000 }, short: { prefix: "short/", events: 3_000 } };

const eventsPerRevision = 15;
const writers = 64;

type Task = Load extends infer L ? (L extends Load ? Omit<L, "client" | "endpoint"> : never) : never;

interface Workload {
  readonly task: Task;
  /** Row labels, by the field of the sample that each row shows. */
  readonly rows: Partial<Record<keyof Sample, string>>;
}

const inFlights = [1, 64, 256];

const workloads: readonly Workload[] = [
  ...(["put", "get"] as const).flatMap((kind) =>
    inFlights.map((inFlight): Workload => {
      const name = `${kind === "put" ? "put" : "linearizable get"}, ${inFlight} in flight`;
      const rows = { perSecond: name, microsecondsPerCall: `${name}: CPU per call` };
      return { task: { kind, inFlight, seconds, warmUpSeconds }, rows };
    }),
  ),
  {
    task: { kind: "watch", watchers: 1, ...history.long },
    rows: { perSecond: "watch: one watcher reads 300 000 events" },
  },
  {
    task: { kind: "watch", watchers: 100, ...history.short },
    rows: { perSecond: "watch: 100 watchers read 3 000 events each" },
  },
  { task: { kind: "idle", watchers: 0 }, rows: { residentMebibytes: "memory after one put" } },
  { task: { kind: "idle", watchers: 1_000 }, rows: { residentMebibytes: "memory with 1 000 watchers" } },
  {
    task: { kind: "put", inFlight: 256, seconds, warmUpSeconds },
    rows: { residentMebibytes: "memory after puts, 256 in flight" },
  },
];

export async function sdkRows(etcd: Program, progress: (line: string) => void): Promise<Row[]> {
  await using member = await Member.create(etcd);
  await member.start();
  await fill(member.endpoint);
  const rows: Row[] = [];
  for (const { task, rows: names } of workloads) {
    const samples: Record<DriverName, Sample[]> = { litecd: [], etcd3: [] };
    for (let round = 0; round < rounds; round++) {
      for (const client of driverNames) {
        const sample = await runInChild({ ...task, client, endpoint: member.endpoint });
        samples[client].push(sample);
        progress(`${Object.values(names)[0]}: ${client} ${JSON.stringify(sample)}`);
      }
    }
    for (const [measure, name] of Object.entries(names) as [keyof Sample, string][]) {
      const columns = driverNames.map((client) => samples[client].map((sample) => sample[measure]));
      rows.push({ name, unit: unitOf(measure, task), samples: columns });
    }
  }
  return rows;
}

function unitOf(measure: keyof Sample, task: Task): Row["unit"] {
  switch (measure) {
    case "residentMebibytes":
      return "MiB";
    case "microsecondsPerCall":
      return "µs";
    case "perSecond":
      return task.kind === "watch" ? "events/s" : "calls/s";
  }
}

/**
 * Writes the histories for the watch workloads. etcd sends an unsynced watcher at most 1 000 revisions every 100 ms, so each revision has
 * many events to make the clients the bottleneck. The events are small: etcd is slow to split a message over 2 MiB into the fragments that
 * our SDK requests, and etcd3, which does not request fragments, cannot receive a message over 4 MiB.
 */
async function fill(endpoint: string): Promise<void> {
  await using client = createClient({ endpoints: endpoint });
  for (const { prefix, events } of Object.values(history)) {
    const puts = Array.from({ length: eventsPerRevision }, (_, index) => op.put(`${prefix}${index}`, historyValue));
    const write = (): Promise<unknown> => client.txn({ then: puts });
    for (let left = events / eventsPerRevision; left > 0; left -= writers) {
      await Promise.all(Array.from({ length: Math.min(left, writers) }, write));
    }
  }
}

async function runInChild(load: Load): Promise<Sample> {
  const { stdout } = await promisify(execFile)(process.execPath, [child, JSON.stringify(load)], { timeout: 60_000 });
  return JSON.parse(stdout) as Sample;
}
