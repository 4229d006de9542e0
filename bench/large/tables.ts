/**
 * `npm run bench -- large`: compares litecd with ten million and with a hundred thousand keys, adds a member to a 2 GB cluster, and
 * compares memory with etcd's under many watchers and connections. LITECD_BENCH_LARGE_KEYS, LITECD_BENCH_CLUSTER_KEYS,
 * LITECD_BENCH_WATCHERS and LITECD_BENCH_CONNECTIONS set the sizes; 0 skips a measurement.
 */

import { prefixes, puts, randomNumbers } from "../keyspace.js";
import { figure, table } from "../report.js";
import { inFlight, type Progress, seconds, warmUpSecondsFor } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { ServerUnderTest } from "../server-under-test.js";
import { setting } from "../settings.js";
import { requireDiskSpace } from "./disk-space.js";
import { manyClientsRows } from "./many-clients.js";
import { newMemberRows } from "./new-member.js";
import { storeRows, value, valueBytes } from "./store.js";

const smallKeys = 100_000;
/** Space per key in a state file, including its history and its index entry. */
const keyBytes = valueBytes + 400;
/** The state, a copy of it, and logs. */
const copies = 3;

export async function largeTables(
  runtimes: readonly Contender[],
  etcd: Contender,
  progress: Progress,
): Promise<string[]> {
  const whole = { multipleOf: prefixes };
  const keys = setting("LITECD_BENCH_LARGE_KEYS", 10_000_000, whole);
  const clusterKeys = setting("LITECD_BENCH_CLUSTER_KEYS", 2_000_000, whole);
  const watchers = setting("LITECD_BENCH_WATCHERS", 100_000, { multipleOf: 100 });
  const connections = setting("LITECD_BENCH_CONNECTIONS", 10_000, { multipleOf: 1 });
  await requireDiskSpace(`one member with ${keys} keys`, keys * keyBytes * copies);
  await requireDiskSpace(`a cluster with ${clusterKeys} keys`, clusterKeys * keyBytes * copies * 4);
  const runtime = await fastest(runtimes, progress);
  const tables: string[] = [];
  if (keys > 0) {
    const columns = [keys, smallKeys].map((count) => `${figure(count)} keys`);
    tables.push(table(columns, await storeRows(runtime, [keys, smallKeys], progress)));
  }
  if (clusterKeys > 0) {
    tables.push(
      table([`three members, ${figure(clusterKeys)} keys`], await newMemberRows(runtime, clusterKeys, progress)),
    );
  }
  const rows = await manyClientsRows([runtime, etcd], { watchers, connections }, progress);
  if (rows.length > 0) tables.push(table([runtime.name, etcd.name], rows));
  return [`litecd on ${runtime.name}:`, ...tables];
}

/** Returns the runtime with the highest put throughput on a small store. */
async function fastest(runtimes: readonly Contender[], progress: Progress): Promise<Contender> {
  const [first, ...others] = runtimes;
  if (first === undefined) throw new Error("no runtime to measure");
  if (others.length === 0) return first;
  let best = { runtime: first, callsPerSecond: 0 };
  for (const runtime of runtimes) {
    await using server = await ServerUnderTest.start(runtime);
    await server.writeAll({ keys: smallKeys, valueBytes, value });
    const next = puts({ keys: smallKeys, random: randomNumbers(1) }, value);
    const warmUpSeconds = warmUpSecondsFor(inFlight.many, 0);
    const { callsPerSecond } = await server.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds });
    progress(`${runtime.name}: ${Math.round(callsPerSecond)} puts/s`);
    if (callsPerSecond > best.callsPerSecond) best = { runtime, callsPerSecond };
  }
  return best.runtime;
}
