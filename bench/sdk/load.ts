/**
 * Runs one workload with one client, in a separate process so that its memory can be measured. Takes a `Load` as JSON in its only argument
 * and prints a `Sample` as JSON.
 */
import { type Driver, type DriverName, driver, historyValue } from "./drivers.js";

export type Load = { readonly client: DriverName; readonly endpoint: string } & (
  | {
      readonly kind: "put" | "get";
      readonly inFlight: number;
      readonly warmUpSeconds: number;
      readonly seconds: number;
    }
  /** All watchers read the same history. */
  | { readonly kind: "watch"; readonly watchers: number; readonly prefix: string; readonly events: number }
  | { readonly kind: "idle"; readonly watchers: number }
);

export interface Sample {
  /** Calls or events per second, or 0 if only memory is measured. */
  readonly perSecond: number;
  readonly residentMebibytes: number;
  /** The client's CPU time per call, or 0 if no calls are counted. */
  readonly microsecondsPerCall: number;
}

const benchValue = "v".repeat(256);
const keys = Array.from({ length: 1_000 }, (_, index) => `bench/key-${index}`);

async function run(load: Load): Promise<Sample> {
  const client = await driver(load.client, load.endpoint);
  const { perSecond, microsecondsPerCall = 0 } = await rate(client, load);
  const residentMebibytes = process.memoryUsage.rss() / 2 ** 20;
  await client.close();
  return { perSecond, residentMebibytes, microsecondsPerCall };
}

type Rate = Pick<Sample, "perSecond"> & Partial<Sample>;

function rate(client: Driver, load: Load): Promise<Rate> {
  switch (load.kind) {
    case "put":
    case "get":
      return callsPerSecond(client, load);
    case "watch":
      return eventsPerSecond(client, load);
    case "idle":
      return idle(client, load.watchers);
  }
}

async function callsPerSecond(client: Driver, load: Load & { kind: "put" | "get" }): Promise<Rate> {
  const { kind, inFlight, warmUpSeconds, seconds } = load;
  await Promise.all(keys.map((key) => client.put(key, benchValue)));
  const call = async (key: string): Promise<void> => {
    if (kind === "put") await client.put(key, benchValue);
    else if ((await client.get(key)) !== benchValue) throw new Error(`${key} has an unexpected value`);
  };
  const begin = performance.now() + warmUpSeconds * 1_000;
  const end = begin + seconds * 1_000;
  let calls = 0;
  let next = 0;
  let before: NodeJS.CpuUsage | undefined;
  const worker = async (): Promise<void> => {
    for (let now = performance.now(); now < end; now = performance.now()) {
      if (now >= begin) before ??= process.cpuUsage();
      await call(keys[next++ % keys.length] ?? "");
      if (now >= begin) calls++;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, worker));
  const { user, system } = process.cpuUsage(before);
  return { perSecond: (calls / (performance.now() - begin)) * 1_000, microsecondsPerCall: (user + system) / calls };
}

async function eventsPerSecond(client: Driver, load: Load & { kind: "watch" }): Promise<Rate> {
  const { watchers, prefix, events } = load;
  const began = performance.now();
  const watched = Array.from({ length: watchers }, async () => {
    let seen = 0;
    await new Promise<void>((resolve, reject) => {
      const onEvent = (value: string): void => {
        if (value !== historyValue) reject(new Error("an event has an unexpected value"));
        if (++seen === events) resolve();
      };
      client.watch(prefix, 1, onEvent).catch(reject);
    });
  });
  await Promise.all(watched);
  return { perSecond: ((events * watchers) / (performance.now() - began)) * 1_000 };
}

async function idle(client: Driver, watchers: number): Promise<Rate> {
  await client.put("bench/idle", benchValue);
  for (let watcher = 0; watcher < watchers; watcher++) await client.watch(`bench/idle-${watcher}/`, 1, () => {});
  return { perSecond: 0 };
}

const [, , argument] = process.argv;
if (argument === undefined) throw new Error("expected the workload as a JSON argument");
const sample = await run(JSON.parse(argument) as Load);
// After a watch, etcd3 keeps the process alive even when the client is closed.
process.stdout.write(JSON.stringify(sample), () => process.exit());
