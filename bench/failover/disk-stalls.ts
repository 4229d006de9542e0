/** Full load with repeated disk stalls on every member. A stall must not trigger an election. */
import { setTimeout as delay } from "node:timers/promises";
import { getStatus, settled } from "../../test/support/clients/leader.js";
import { Cluster } from "../../test/support/cluster.js";
import type { Program } from "../../test/support/member.js";
import { SlowDisk } from "../../test/support/slow-disk.js";
import { Writers } from "./writers.js";

export interface DiskStalls {
  /** Must be a program that {@link SlowDisk} can slow down. */
  readonly program: Program;
  readonly minutes: number;
  readonly progress?: (line: string) => void;
}

export interface DiskStallReport {
  /** Increase of the Raft term during the load. */
  readonly elections: number;
  readonly acknowledged: number;
  readonly failed: number;
}

const stallMs = 300;
/** Each member's disk alternates between stalled and fast phases, out of step with the other members. */
const phaseMs = 700;
const writersEach = 32;

export async function runDiskStalls({ program, minutes, progress }: DiskStalls): Promise<DiskStallReport> {
  const disk = await SlowDisk.create();
  try {
    await using cluster = await Cluster.start({ program: disk.wrap(program), size: 3 });
    const leader = await settled(cluster);
    const term = async (): Promise<bigint> => {
      const terms = await Promise.all(cluster.members.map(async (member) => (await getStatus(member))?.raftTerm ?? 0n));
      return terms.reduce((a, b) => (a > b ? a : b));
    };
    const before = await term();
    const writers = cluster.members.map(({ name, endpoint }) => new Writers(`s-${name}`, endpoint, writersEach));
    const untilMs = performance.now() + minutes * 60_000;
    for (let phase = 0; performance.now() < untilMs; phase++) {
      for (const [position, { pid = 0 }] of cluster.members.entries()) {
        await disk.delay(pid, (phase + position) % 3 === 0 ? 0 : stallMs);
      }
      await delay(phaseMs);
    }
    for (const { pid = 0 } of cluster.members) await disk.delay(pid, 0);
    await Promise.all(writers.map((writer) => writer.stop()));
    const elections = Number((await term()) - before);
    const sum = (count: (writer: Writers) => number): number => writers.reduce((total, one) => total + count(one), 0);
    const report = { elections, acknowledged: sum(({ acks }) => acks.length), failed: sum(({ failed }) => failed) };
    progress?.(`${program.name}: ${elections} elections in ${minutes} minutes, initial leader ${leader.name}`);
    return report;
  } finally {
    await disk.dispose();
  }
}
