/** Measures the SDK's work queue and a contended counter, on three members. */
import { mapConcurrently } from "../../src/base/async/map-concurrently.js";
import { createQueue } from "../../src/client/concurrency/index.js";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { Cluster } from "../../test/support/cluster.js";
import type { Program } from "../../test/support/member.js";
import type { Row } from "../report.js";
import type { Progress } from "../rounds.js";

/** Each measurement of the queue works off this many jobs, however many are waiting. */
const measuredJobs = 1_000;
const counterMs = 4_000;
const data = { to: "someone@example.com", text: "x".repeat(160) };

type Figure = readonly [name: string, unit: Row["unit"], value: number];

export async function recipeRows(programs: readonly Program[], progress: Progress): Promise<Row[]> {
  const columns: Figure[][] = [];
  for (const program of programs) {
    await using cluster = await Cluster.start({ program, size: 3 });
    const clients = Array.from({ length: 50 }, () => createClient({ endpoints: cluster.endpoints }));
    const figures: Figure[] = [];
    for await (const figure of measure(clients)) {
      progress(`${program.name}: ${figure[0]}: ${figure[2].toFixed(1)} ${figure[1]}`);
      figures.push(figure);
    }
    await Promise.all(clients.map((client) => client.close()));
    columns.push(figures);
  }
  return (columns[0] ?? []).map(([name, unit], at) => ({
    name,
    unit,
    samples: columns.map((figures) => [figures[at]?.[2] ?? 0]),
  }));
}

async function* measure(clients: readonly EtcdClient[]): AsyncGenerator<Figure> {
  const [first] = clients as [EtcdClient];
  for (const [count, callers] of [
    [3, 1],
    [3, 20],
    [20, 1],
  ] as const) {
    const name = `${count} clients with ${callers} ${callers === 1 ? "caller" : "callers"} each`;
    const some = clients.slice(0, count);
    yield [`p99 of put, ${name}`, "ms", await p99(some, callers, (client) => client.put("put", "1"))];
    yield [`p99 of increment, ${name}`, "ms", await p99(some, callers, (client) => client.increment("counter"))];
  }
  for (const waiting of [1_000, 100_000]) {
    const name = `queue-${waiting}`;
    const jobs = `${waiting.toLocaleString("en").replace(",", " ")} jobs`;
    const fill = async (): Promise<number> => {
      const queue = createQueue(first, name);
      const missing = waiting - (await queue.size()).pending;
      const startMs = performance.now();
      await mapConcurrently(Array.from({ length: missing }), () => queue.add(data));
      return (1000 * missing) / (performance.now() - startMs);
    };
    yield [`add ${jobs}, concurrently`, "jobs/s", await fill()];
    for (const [label, some, concurrency] of [
      ["1 worker", [first], 1],
      ["50 workers of one client", [first], 50],
      ["50 clients", clients, 1],
    ] as const) {
      yield [`${label}, ${jobs}`, "jobs/s", await workRate(some, name, concurrency)];
      await fill();
    }
  }
}

async function p99(
  clients: readonly EtcdClient[],
  callers: number,
  call: (client: EtcdClient) => Promise<unknown>,
): Promise<number> {
  const latencies: number[] = [];
  const endMs = performance.now() + counterMs;
  const loop = async (client: EtcdClient): Promise<void> => {
    for (let startMs = performance.now(); startMs < endMs; startMs = performance.now()) {
      await call(client);
      latencies.push(performance.now() - startMs);
    }
  };
  await Promise.all(clients.flatMap((client) => Array.from({ length: callers }, () => loop(client))));
  return latencies.toSorted((one, other) => one - other)[Math.floor(0.99 * latencies.length)] ?? 0;
}

/** Includes the start of the workers. */
async function workRate(clients: readonly EtcdClient[], name: string, concurrency: number): Promise<number> {
  const stop = new AbortController();
  let [done, tookMs] = [0, 0];
  const startMs = performance.now();
  const work = (client: EtcdClient): Promise<void> =>
    createQueue(client, name).work(
      async (job) => {
        await job.complete();
        if (++done !== measuredJobs) return;
        tookMs = performance.now() - startMs;
        stop.abort();
      },
      { concurrency, signal: stop.signal },
    );
  await Promise.all(clients.map(work));
  return (1000 * measuredJobs) / tookMs;
}
