/** The `doctor` checks of the quorum and the leader. */
import { isPaused } from "../members/disk-shortage.js";
import { memberName } from "../members/member-name.js";
import { type Check, findPerMember, found, isBlocked, isResponding, mtuAdvice, noFindings } from "./check-support.js";
import type { Facts, Outcome } from "./types.js";

export interface Quorum {
  /** "working" if a linearizable read succeeded. Otherwise "no-leader" if enough voters are available, and "lost" if not. */
  readonly state: "working" | "no-leader" | "lost";
  readonly voters: number;
  /** The number of voters that respond and are not paused. */
  readonly available: number;
  /** The number of voters that form a quorum. */
  readonly needed: number;
  /**
   * How many more voters may fail. A negative number in a working cluster means that some voters are unreachable only from this machine,
   * for example through a tunnel.
   */
  readonly spare: number;
}

export function getQuorum({ members }: Facts): Quorum {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const available = voters.filter((voter) => isResponding(voter) && !isPaused(voter)).length;
  const needed = Math.floor(voters.length / 2) + 1;
  const failure = available < needed ? "lost" : "no-leader";
  const state = voters.some(({ read }) => read.kind === "known") ? "working" : failure;
  return { state, voters: voters.length, available, needed, spare: available - needed };
}

/** The last resort after a quorum is permanently lost. Continues a sentence that states that condition. */
export const forceNewClusterAdvice =
  "recover from the best copy, with --force-new-cluster or from the backup. 'litectl doctor' ranks running members, and 'litectl utl status' stopped ones.";

function noQuorum(facts: Facts): Outcome {
  const { state, voters, available, needed } = getQuorum(facts);
  if (state !== "lost") return noFindings;
  const paused = facts.members.filter((member) => !member.isLearner && isPaused(member)).map(memberName);
  const without = paused.length === 0 ? "" : `, not counting ${paused.join(", ")} (paused for lack of disk space)`;
  const free = paused.length === 0 ? "" : "Free disk space on a paused member. ";
  return found({
    level: "critical",
    what: `${available} of ${voters} voters ${available === 1 ? "is" : "are"} responding${without}; a quorum needs ${needed}`,
    meaning: "All writes and linearizable reads fail. Only serializable reads, which may be stale, still work.",
    help: `${free}Restart the missing members. If they are permanently lost, ${forceNewClusterAdvice}`,
  });
}

function noLeader(facts: Facts): Outcome {
  if (getQuorum(facts).state === "lost") return noFindings; // reported by noQuorum
  return findPerMember(facts.members, (member) => {
    if (!isResponding(member) || member.isLearner || member.read.kind === "known") return undefined;
    if (isPaused(member) || isBlocked(member)) return undefined;
    return {
      level: "critical",
      what: `${memberName(member)} responds, but a linearizable read failed: ${member.read.why}`,
      meaning: "The member is partitioned from the others, or there is no leader. Its clients cannot write.",
      help: `Check this member's log and the network between the members. 'litectl endpoint status --cluster' shows the leader. ${mtuAdvice}`,
    };
  });
}

export const quorumChecks: readonly Check[] = [
  { name: "no-quorum", needs: "api", run: noQuorum },
  { name: "no-leader", needs: "api", run: noLeader },
];
