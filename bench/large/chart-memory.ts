/** Peak memory of a store that has reached the quota of the Helm chart's default volume, compared with the chart's default memory limits. */

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type EtcdClient, isEtcdError } from "../../src/client/index.js";
import { incompressible } from "../../test/support/incompressible.js";
import { ManagedCluster, type ManagedMember } from "../../test/support/managed.js";
import type { Program } from "../../test/support/member.js";
import { memoryUsage } from "../processes.js";
import type { Row } from "../report.js";
import { setting } from "../settings.js";

/** The default quota is a quarter of the volume, which has 20 GiB. */
const quotaMebibytes = setting("LITECD_BENCH_QUOTA_MIB", 5 * 1024, { min: 1 });
const limitMebibytes = { member: 2048, agent: 1024 };
const slowly = { timeoutMs: 3_600_000 };

export async function chartMemoryRows(program: Program, progress: (line: string) => void): Promise<Row[]> {
  await using cluster = await ManagedCluster.empty([`--quota-backend-bytes=${quotaMebibytes * 2 ** 20}`]);
  const [first, second, restored] = [await cluster.allocate(), await cluster.allocate(), await cluster.allocate()];
  for (const member of cluster.members) member.program = program;
  // The kernel records only the peak of resident memory, which includes mapped files that it can reclaim.
  const anonymous = new Map<ManagedMember, number>();
  const sampler = setInterval(() => {
    for (const member of cluster.members) {
      const usage = member.isRunning ? sample(member) : 0;
      anonymous.set(member, Math.max(anonymous.get(member) ?? 0, usage));
    }
  }, 100).unref();
  const rows: Row[] = [];
  const add = (name: string, member: ManagedMember, limit = limitMebibytes.member): void => {
    if (member.pid === undefined || !member.isRunning)
      throw new Error(`the member has exited: ${member.log.slice(-2000)}`);
    const peaks = [memoryUsage(member.pid).peakMebibytes, anonymous.get(member) ?? 0];
    progress(`${name}: ${peaks.map(Math.round).join(" and ")} MiB`);
    rows.push({ name, unit: "MiB", samples: [...peaks, limit].map((value) => [value]) });
  };
  await cluster.init(first);
  const client = cluster.connect();
  add(`writing ${await fill(client)} keys, until the quota refuses more`, first);
  const snapshot = join(cluster.directory, "snapshot.db");
  await client.maintenance.snapshot(slowly).save(snapshot);
  await client.maintenance.defragment(slowly);
  await served(cluster.join(second));
  add("the same member, after a snapshot, a defragmentation and a join", first);
  add("the member that joined", second);
  await Promise.all([first.wipe(), second.wipe()]);
  // With --no-serve, the process would exit before its peak can be read.
  await served(restored.launch("init", [`--snapshot=${snapshot}`]));
  add("litecd init --snapshot, which runs in the agent's container", restored, limitMebibytes.agent);
  clearInterval(sampler);
  return rows;
}

async function served(member: ManagedMember): Promise<void> {
  while (member.isRunning && !member.log.includes("ready to serve client requests")) await sleep(1000);
}

function sample({ pid = 0 }: ManagedMember): number {
  try {
    return memoryUsage(pid).anonymousMebibytes;
  } catch {
    return 0; // the process has just exited
  }
}

/** Writes 900-byte values in transactions of 100 keys, 8 at a time. Returns the number of keys. */
async function fill({ raw }: EtcdClient): Promise<number> {
  const value = incompressible(900);
  let [next, written] = [0, 0];
  const write = async (): Promise<void> => {
    for (;;) {
      const success = Array.from({ length: 100 }, () => ({
        request: { $case: "requestPut" as const, value: { key: Buffer.from(`/${next % 5000}/${next++}`), value } },
      }));
      await raw.kv.txn({ success }, slowly);
      written += success.length;
    }
  };
  const results = await Promise.allSettled(Array.from({ length: 8 }, write));
  for (const result of results)
    if (result.status === "rejected" && !isEtcdError(result.reason, "NoSpace")) throw result.reason;
  return written;
}
