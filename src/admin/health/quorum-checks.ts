import { isPaused } from "../members/disk-shortage.js";
import { memberName } from "../members/member-name.js";
import { type Check, found, isBlocked, isResponding, mtuAdvice, noFindings } from "./check-support.js";
import type { Facts, Finding, Outcome } from "./facts-and-findings.js";
import { assessQuorum, forceNewClusterAdvice, type Quorum } from "./rules.js";

export function getQuorum({ members }: Facts): Quorum {
  return assessQuorum(
    members.map((member) => ({
      isLearner: member.isLearner,
      isResponding: isResponding(member),
      isPaused: isPaused(member),
      isReadable: member.read.kind === "known",
    })),
  );
}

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
  const partitioned = facts.members.flatMap((member): Finding[] => {
    if (!isResponding(member) || member.isLearner || member.read.kind === "known") return [];
    if (isPaused(member) || isBlocked(member)) return [];
    return [
      {
        level: "critical",
        member: memberName(member),
        what: `${memberName(member)} responds, but a linearizable read failed: ${member.read.why}`,
        meaning: "The member is partitioned from the others, or there is no leader. Its clients cannot write.",
        help: `Check this member's log and the network between the members. 'litectl endpoint status --cluster' shows the leader. ${mtuAdvice}`,
      },
    ];
  });
  return found(...partitioned);
}

export const quorumChecks: readonly Check[] = [
  { name: "no-quorum", needs: "api", run: noQuorum },
  { name: "no-leader", needs: "api", run: noLeader },
];
