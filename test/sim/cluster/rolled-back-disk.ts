/**
 * Restores a member's disk from an older copy, as a VM snapshot does. The leader's next heartbeat must stop the member, and the member must
 * stay out afterwards, whoever leads. Every run also checks the converse: a member with an intact disk that stops is a violation.
 *
 * Until a leader has shown the loss, nothing can keep the member from voting, and Raft is unsafe. During that time, the member therefore
 * receives only the messages of the leader that has its acknowledgements.
 */
import type { Message } from "../../../src/server/raft/types.js";
import { name } from "../checks/raft-checks.js";
import { copyDisk, losePower, restoreDisk } from "../disk/faults.js";
import type { RandomStream } from "../world/random.js";
import { Violation } from "../world/world.js";
import type { SimCluster } from "./cluster.js";
import type { SimMember } from "./member.js";
import type { Operator } from "./operator.js";

interface Rollback {
  readonly cluster: SimCluster;
  readonly operator: Operator;
  readonly random: RandomStream;
  /** Whether the cluster can afford to lose the member now. */
  readonly mayLose: () => boolean;
  /** Whether the run expects a stable leader by now. An election would extend the leases. */
  readonly isSettling: () => boolean;
}

/** Longer than a member needs to report the loss and stop. */
const noticeMs = 15_000;

export async function rollBackDisk(member: SimMember, rollback: Rollback): Promise<void> {
  const { cluster, operator, random, mayLose, isSettling } = rollback;
  const { world } = cluster.shared;
  const old = member.parts?.core;
  // A sole voter elects itself without a message.
  if (old === undefined || old.membership.voters.length < 2) return;
  const [copy, copiedIndex] = [copyDisk(member.dir), old.lastIndex];
  await world.sleep(random.around(random.pick([300, 3000])));
  const leader = cluster.leader?.parts?.core;
  const acknowledged = Math.min(leader?.peer(member.id)?.match ?? 0, leader?.commitIndex ?? 0);
  if (leader === undefined || acknowledged <= copiedIndex || !member.isIntact || !mayLose()) return;

  member.wipe();
  restoreDisk(copy);
  const { term } = leader;
  const seen = { proof: false };
  member.receives = (message: Message) => {
    if (message.term !== term || (message.kind !== "heartbeat" && message.kind !== "append")) return false;
    seen.proof ||= message.kind === "heartbeat" && message.commit > (member.parts?.core.lastIndex ?? Infinity);
    return true;
  };
  startAgain(member);
  await world.sleep(noticeMs);
  if (member.state === "removed") return;
  if (!seen.proof || String(member.lastFailure).includes("recording this failed")) {
    world.tally("rollback unnoticed");
    return member.wipe();
  }

  member.kill("process");
  losePower(member.dir, random);
  if (!isSettling()) await operator.moveLeader();
  member.receives = () => true;
  startAgain(member);
  await world.sleep(1);
  if (member.state === "up") throw new Violation("rolled-back disk", `${name(member.id)} runs despite lost entries`);
  world.tally("rollback refused");
}

function startAgain(member: SimMember): void {
  member.state = "down";
  member.start();
}
