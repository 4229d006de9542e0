/** Adds a fourth member to a large three-member cluster. Measures its catch-up time and the leader's put latency meanwhile. */
import { setTimeout as delay } from "node:timers/promises";
import { getStatus } from "../../test/support/clients/leader.js";
import { rawClient } from "../../test/support/clients/raw-client.js";
import { Cluster } from "../../test/support/cluster.js";
import type { Member } from "../../test/support/member.js";
import { waitForAppliedIndex } from "../failover/catch-up.js";
import { puts, randomNumbers } from "../keyspace.js";
import { SteadyLoad } from "../load.js";
import { percentile, type Row } from "../report.js";
import { inFlight, type Progress, seconds, warmUpSecondsFor } from "../rounds.js";
import type { Contender } from "../runtimes.js";
import { flags, ServerUnderTest } from "../server-under-test.js";
import { withDiskSpaceGuard } from "./disk-space.js";
import { longSeconds, steadyRate, value, valueBytes } from "./store.js";

export async function newMemberRows({ name, program }: Contender, keys: number, progress: Progress): Promise<Row[]> {
  await using cluster = await Cluster.start({ program, size: 3, flags });
  const server = await ServerUnderTest.fromCluster(name, cluster);
  return await withDiskSpaceGuard(cluster.members, async () => {
    const writtenMs = await server.writeAll({ keys, valueBytes, value });
    progress(`three members, ${keys} keys: written in ${Math.round(writtenMs)} ms`);
    const next = puts({ keys, random: randomNumbers(1) }, value);
    await server.measure({ next, inFlight: inFlight.many, seconds, warmUpSeconds: warmUpSecondsFor(inFlight.many, 0) });
    const { endpoint } = server.leader;
    const steady = await SteadyLoad.start({ endpoint, next, perSecond: steadyRate });
    try {
      const quiet = await steady.latenciesDuring(delay(longSeconds * 1000));
      const startedMs = performance.now();
      const busy = await steady.latenciesDuring(addMember(cluster, server.leader));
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

function row(name: string, unit: Row["unit"], sample: number): Row {
  return { name, unit, samples: [[sample]] };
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
  const goal = (await getStatus(leader))?.raftAppliedIndex;
  if (goal === undefined) throw new Error("the leader is unreachable");
  member.launch();
  await waitForAppliedIndex(member, goal);
}
