/** Follower catch-up: a follower is down during many writes, then catches up from a snapshot while the leader serves requests. */

import { setTimeout as delay } from "node:timers/promises";
import { getStatus, settled } from "../../test/support/clients/leader.js";
import { rawClient } from "../../test/support/clients/raw-client.js";
import { Cluster } from "../../test/support/cluster.js";
import { incompressible } from "../../test/support/incompressible.js";
import type { Member, Program } from "../../test/support/member.js";
import { percentile } from "../report.js";
import { acknowledged, Writers } from "./writers.js";

export interface CatchUp {
  readonly program: Program;
  readonly mebibytes: number;
  readonly progress?: (line: string) => void;
}

export interface CatchUpReport {
  /** Time from starting the follower until it reaches the index that the leader had applied at that point. */
  readonly seconds: number;
  /** p99 write latency on the leader: while the follower is down, and while it catches up. */
  readonly baselineP99Ms: number;
  readonly busyP99Ms: number;
}

const filling = { valueBytes: 32 * 1024, inFlight: 16 };
/** Retains so few log entries that the follower needs a snapshot. */
const flags = ["--snapshot-count=2000", "--quota-backend-bytes=8589934592"];
const loadAtLeader = 4;
const baselineAcks = 3_000;
const catchUpMsMax = 30 * 60_000;

export async function catchUp({ program, mebibytes, progress }: CatchUp): Promise<CatchUpReport> {
  await using cluster = await Cluster.start({ program, size: 3, flags });
  const leader = await settled(cluster);
  const follower = cluster.members.find((member) => member !== leader);
  if (follower === undefined) throw new Error("the three-member cluster has no follower");
  await follower.end("SIGKILL");
  await fill(leader, mebibytes);
  progress?.(`${program.name}: ${mebibytes} MiB written while ${follower.name} was down`);
  const writers = new Writers("leader", leader.endpoint, loadAtLeader);
  await acknowledged([writers], baselineAcks);
  const startedMs = performance.now();
  const goal = (await getStatus(leader))?.raftAppliedIndex ?? 0n;
  follower.launch();
  await waitForAppliedIndex(follower, goal);
  const caughtUpMs = performance.now();
  await follower.ready();
  await writers.stop();
  const latencies = (fromMs: number, toMs: number): number[] =>
    writers.acks
      .filter(({ ackedMs }) => ackedMs >= fromMs && ackedMs < toMs)
      .map(({ ackedMs, calledMs }) => ackedMs - calledMs);
  return {
    seconds: (caughtUpMs - startedMs) / 1000,
    baselineP99Ms: percentile(latencies(0, startedMs), 99),
    busyP99Ms: percentile(latencies(startedMs, caughtUpMs), 99),
  };
}

/** Writes the given amount of data, each key once. */
async function fill({ endpoint }: Member, mebibytes: number): Promise<void> {
  const client = rawClient(endpoint);
  const count = Math.ceil((mebibytes * 2 ** 20) / filling.valueBytes);
  const value = incompressible(filling.valueBytes);
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) await client.put({ key: Buffer.from(`fill/${next++}`), value }, { timeoutMs: 30_000 });
  };
  try {
    await Promise.all(Array.from({ length: filling.inFlight }, write));
  } finally {
    client.close();
  }
}

/** Resolves when the member has applied the given index. Rejects after half an hour. */
export async function waitForAppliedIndex(member: Member, applied: bigint): Promise<void> {
  const deadlineMs = performance.now() + catchUpMsMax;
  while (((await getStatus(member))?.raftAppliedIndex ?? 0n) < applied) {
    if (performance.now() > deadlineMs) throw new Error(`${member.name} did not catch up in ${catchUpMsMax} ms`);
    await delay(20);
  }
}
