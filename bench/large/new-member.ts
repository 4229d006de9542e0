/** Adds a fourth member to a large three-member cluster. Measures its catch-up time and the leader's put latency meanwhile. */
import { setTimeout as delay } from "node:timers/promises";
import { Cluster } from "../../test/support/cluster.js";
import { statusOf } from "../../test/support/leader.js";
import type { Member } from "../../test/support/member.js";
import { rawClient } from "../../test/support/raw-client.js";
import { Contestant, flags } from "../contestant.js";
import { reached } from "../failover/catch-up.js";
import { puts, randomNumbers } from "../keyspace.js";
import { SteadyLoad } from "../load.js";
import { percentile, type Row } from "../report.js";
import type { Contender } from "../runtimes.js";
import { inFlight, type Progress, seconds, warmUpOf } from "../turns.js";
import { withinRoom } from "./room.js";
import { longSeconds, steadyRate, valueBytes } from "./store.js";

export async function newMemberRows({ name, program }: Contender, keys: number, progress: Progress): Promise<Row[]> {
  await using cluster = await Cluster.start({ program, size: 3, flags });
  const contestant = await Contestant.ofCluster(name, cluster);
  return await withinRoom(cluster.members, async () => {
    const writtenMs = await contestant.writeAll({ keys, valueBytes });
    progress(`three members, ${keys} keys: written in ${Math.round(writtenMs)} ms`);
    const next = puts({ keys, random: randomNumbers(1) }, valueBytes);
    await contestant.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds: warmUpOf(inFlight.many, 0) });
    const { endpoint } = contestant.leader;
    const steady = await SteadyLoad.start({ endpoint, next, perSecond: steadyRate });
    try {
      const quiet = await steady.latenciesDuring(delay(longSeconds * 1000));
      const startedMs = performance.now();
      const busy = await steady.latenciesDuring(addMember(cluster, contestant.leader));
      const tookMs = performance.now() - startedMs;
      return [
        row("time to write all keys", "s", writtenMs / 1000),
        row(`p99 latency at ${steadyRate} puts/s`, "ms", percentile(quiet, 99)),
        row("p99 latency while a new member catches up", "ms", percentile(busy, 99)),
        row("time to add a member", "s", tookMs / 1000),
      ];
    } finally {
      steady.stop();
    }
  });
}

function row(name: string, unit: Row["unit"], value: number): Row {
  return { name, unit, samples: [[value]] };
}

/** Adds a learner, so that the member cannot vote before it has the data. Resolves when it reaches the leader's applied index. */
async function addMember(cluster: Cluster, leader: Member): Promise<void> {
  const member = await cluster.prepare("m4");
  const client = rawClient(leader.endpoint);
  try {
    await client.memberAdd({ peerURLs: [member.peerUrl], isLearner: true });
  } finally {
    client.close();
  }
  const goal = (await statusOf(leader))?.raftAppliedIndex;
  if (goal === undefined) throw new Error("the leader is unreachable");
  member.launch();
  await reached(member, goal);
}
