/** Finds the leader of a running cluster and waits for its members to catch up. */
import { setTimeout as delay } from "node:timers/promises";
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Cluster } from "../cluster.js";
import type { Member } from "../member.js";
import { rawClient } from "./raw-client.js";

const statusTimeoutMs = 500;
const pauseMs = 20;

/** Returns a member's status, or undefined if it is dead, paused or unreachable. */
export async function getStatus({ endpoint }: Member): Promise<StatusResponse | undefined> {
  const client = rawClient(endpoint);
  try {
    return await client.status({}, { timeoutMs: statusTimeoutMs });
  } catch {
    // Treat every error as no response.
    return undefined;
  } finally {
    client.close();
  }
}

/** Returns the member that claims leadership in the highest term, or undefined if none claims it. */
export async function findLeader({ members }: Pick<Cluster, "members">): Promise<Member | undefined> {
  const responses = await Promise.all(members.map(async (member) => ({ member, status: await getStatus(member) })));
  const leading = responses.filter(({ status }) => status !== undefined && status.leader === status.header?.memberId);
  leading.sort((a, b) => Number((b.status?.raftTerm ?? 0n) - (a.status?.raftTerm ?? 0n)));
  return leading[0]?.member;
}

/**
 * Waits until every member responds, reports the same leader and has reached that leader's applied index. Resolves to the leader, or
 * rejects after `msMax`.
 */
export async function settled({ members }: Pick<Cluster, "members">, msMax = 30_000): Promise<Member> {
  const deadlineMs = performance.now() + msMax;
  for (;;) {
    const statuses = await Promise.all(members.map(getStatus));
    const leader = leaderIn(members, statuses);
    if (leader !== undefined) return leader;
    if (performance.now() > deadlineMs) {
      const states = statuses.map((status) => `leader ${status?.leader}, applied ${status?.raftAppliedIndex}`);
      throw new Error(`the members did not settle within ${msMax} ms: ${states.join("; ")}`);
    }
    await delay(pauseMs);
  }
}

function leaderIn(members: readonly Member[], statuses: readonly (StatusResponse | undefined)[]): Member | undefined {
  const position = statuses.findIndex((status) => status !== undefined && status.leader === status.header?.memberId);
  const leader = statuses[position];
  if (leader === undefined) return undefined;
  const follows = (status: StatusResponse | undefined): boolean =>
    status?.leader === leader.leader && status.raftAppliedIndex >= leader.raftAppliedIndex;
  return statuses.every(follows) ? members[position] : undefined;
}
