/** The `doctor` checks of each member's part in the cluster. */

import { mismatchTexts } from "../../base/revisions/separate-stores.js";
import { hexId } from "../../base/text/format-numbers.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { getDiskShortage, isPaused } from "../members/disk-shortage.js";
import { silentMessage } from "../members/endpoint-probe.js";
import { memberName } from "../members/member-name.js";
import {
  type Check,
  checkEachMember,
  describeLostEntries,
  findPerMember,
  found,
  getStatus,
  grouped,
  highestCommitIndex,
  isBlocked,
  isResponding,
  listed,
  lostWrites,
  membersWithLostEntries,
  mtuAdvice,
  noFindings,
  rejoinAdvice,
  restoreQuorumAdvice,
  rolledBackWithoutQuorumAdvice,
  statuses,
  withStatus,
} from "./check-support.js";
import { getQuorum } from "./quorum-checks.js";
import type { Facts, Finding, MemberFacts, Outcome } from "./types.js";

function endpointSilent({ unreachableEndpoints: otherEndpoints }: Facts): Outcome {
  return found(
    ...otherEndpoints.map(({ endpoint, why }): Finding => {
      return {
        level: "warning",
        what: `The configured endpoint ${endpoint} is not responding: ${why}`,
        meaning: "No member advertises this endpoint. Clients that use it lose time on failed connection attempts.",
        help: `'litectl member list' shows the members' endpoints.${why === silentMessage ? ` ${waitingAdvice("ID")}` : ""}`,
      };
    }),
  );
}

function memberRolledBack(facts: Facts): Outcome {
  const ids = membersWithLostEntries(facts.members, "peer");
  const lost = facts.members.filter((member) => !isResponding(member) && ids.has(hexId(member.id)));
  return found(
    ...lost.map((member): Finding => {
      const name = memberName(member);
      return {
        ...impactOfLosing(facts, member),
        member: name,
        what: describeLostEntries(name),
        help:
          facts.isManaged === true
            ? `Replace the member: ${rejoinAdvice(facts)}.`
            : `Replace the member: run 'litectl member remove ${hexId(member.id)}' and 'litectl member add ${shellQuote(name)} ` +
              "--peer-urls URL', and start it with an empty data directory and the printed settings.",
        helpWithoutQuorum: rolledBackWithoutQuorumAdvice,
      };
    }),
  );
}

function writesLost({ members }: Facts): Outcome {
  const names = new Map(members.map((member) => [hexId(member.id), memberName(member)]));
  return found(...lostWrites(members, (id) => names.get(id) ?? id));
}

/** systemd does not restart a member after exit code 70, and a restart does not help in every case. */
const restartAdvice =
  `Read the end of the member's log ('journalctl -u litecd -n 20'). Unless it shows "replace this member" or "acknowledged writes", restart the member ` +
  "('systemctl start litecd'). If it was killed for lack of memory, raise its memory limit first. If its address has " +
  "changed, start it with the new address and those of the other members.";

function waitingAdvice(id: string): string {
  return (
    `The process runs, but has probably not reached a quorum. Search its log for "failed to connect to peer", and check DNS and ` +
    `the firewall. If the member has a new address, run 'litectl member update ${id} --peer-urls URL'. ` +
    `If its log has stopped, restart it.`
  );
}

/** A member with a damaged revocation list refuses `doctor` too, so its metrics cannot be read. */
const refusedAdvice =
  'The member\'s log has the reason, in "rejected connection". If --client-crl-file is damaged, repair it: ' +
  "the member refuses every client until then, and would not start again.";

function memberSilent(facts: Facts): Outcome {
  const rolledBack = membersWithLostEntries(facts.members);
  const silent = facts.members.filter(
    (member) => !isResponding(member) && member.name !== "" && !rolledBack.has(hexId(member.id)),
  );
  return found(
    ...silent.map((member): Finding => {
      const urls = listed(member.urls.map(({ url }) => url)) || "any URL";
      const why = member.status.kind === "unknown" ? member.status.why : "";
      const finding = {
        ...impactOfLosing(facts, member),
        member: member.name,
        what: `${member.name} is not responding at ${urls}: ${why}`,
      };
      if (why === silentMessage) return { ...finding, help: waitingAdvice(hexId(member.id)) };
      if (Object.values<string>(mismatchTexts).includes(why))
        return {
          ...finding,
          help: "The member may be healthy. Add an address that reaches it from here to --endpoints.",
        };
      if (why.includes("may be revoked")) return { ...finding, help: refusedAdvice };
      return {
        ...finding,
        help:
          facts.isManaged === true
            ? `${restartAdvice} To replace the member, ${rejoinAdvice(facts)}. If its machine is gone, ` +
              `run 'litectl member remove ${hexId(member.id)}', then 'litecd join' on a new machine.`
            : `${restartAdvice} To replace the member, run 'litectl member remove ${hexId(member.id)}', ` +
              "then 'litectl member add'.",
        helpWithoutQuorum: restartAdvice,
      };
    }),
  );
}

/** Returns the severity and impact of losing this member. */
function impactOfLosing(facts: Facts, { isLearner }: MemberFacts): Pick<Finding, "level" | "meaning"> {
  const { state, spare } = getQuorum(facts);
  if (isLearner) return { level: "warning", meaning: "The member is a learner, so the cluster works without it." };
  if (state !== "working") return { level: "critical", meaning: "The cluster needs this member for a quorum." };
  if (spare < 0)
    return {
      level: "warning",
      meaning: "The cluster still has a quorum, which shows that the other members can reach this member.",
    };
  // With a nearly full disk, the cluster may refuse writes.
  const status = facts.members.some((member) => getDiskShortage(member) !== undefined) ? "is running" : "is available";
  return spare === 0
    ? { level: "critical", meaning: `The cluster ${status}, but loses its quorum if one more member fails.` }
    : {
        level: "warning",
        meaning: `The cluster ${status} and can tolerate the loss of ${spare} more of its members.`,
      };
}

const managedJoinHelp =
  "If the member is not running, start it with 'litecd join'. Otherwise check the logs of the member and of the leader. Its disk " +
  "may be too small for the leader's snapshot.";

const classicJoinHelp =
  "If the member is not running, start it with the settings that 'litectl member add' printed. Otherwise check the " +
  "logs of the member and of the leader. Possible causes are data restored from a different snapshot, or a disk " +
  "that is too small for the leader's snapshot.";

function memberUnstarted({ members, isManaged }: Facts): Outcome {
  const joinHelp = isManaged === true ? managedJoinHelp : classicJoinHelp;
  const withWrites = membersWithLostEntries(members, "leader");
  return findPerMember(members, (member) => {
    const id = hexId(member.id);
    if (member.name !== "" || isResponding(member) || withWrites.has(id)) return undefined;
    return {
      level: "warning",
      what: `Member ${id} has not joined the cluster yet`,
      meaning: member.isLearner
        ? "The member is a learner, so it does not affect the quorum."
        : "Until the member joins, it counts as a failed voter.",
      help: `${joinHelp} To remove the member, run 'litectl member remove ${id}'.`,
      helpWithoutQuorum: joinHelp,
    };
  });
}

function urlUnreachable({ members, isManaged }: Facts): Outcome {
  const wrong = members.filter(isResponding).flatMap((member) => {
    return member.urls.flatMap(({ url, problem }): Finding[] => {
      if (problem === undefined) return [];
      return [
        {
          level: "warning",
          member: memberName(member),
          what: `${memberName(member)} advertises ${url}, which is unreachable from this machine: ${problem}`,
          meaning: "Clients that discover endpoints from the member list cannot reach the member at this URL.",
          help:
            isManaged === true
              ? "Check the network between this machine and the address in the member's --advertise."
              : "Set --advertise-client-urls to an address that clients can reach, not localhost or 0.0.0.0.",
        },
      ];
    });
  });
  return found(...wrong);
}

function twoVoters(facts: Facts): Outcome {
  if (getQuorum(facts).voters !== 2) return noFindings;
  return found({
    level: "warning",
    what: "The cluster has two voters",
    meaning: "The cluster loses its quorum if either voter fails, so it is less available than a single member.",
    help: `Add a third member with '${facts.isManaged === true ? "litecd join" : "litectl member add"}'.`,
    helpWithoutQuorum: restoreQuorumAdvice,
  });
}

function learner(facts: Facts): Outcome {
  const newest = highestCommitIndex(facts.members);
  return checkEachMember(facts, getStatus, ({ raftAppliedIndex }, member) => {
    if (!member.isLearner || isPaused(member) || raftAppliedIndex * 10n < newest * 9n) return undefined;
    return {
      level: "warning",
      what: `${memberName(member)} is a learner and has caught up`,
      meaning: "A learner has the data but does not vote, so it adds no fault tolerance.",
      help:
        facts.isManaged === true
          ? "The cluster promotes a learner automatically. If this finding persists, check the logs of the member and of the leader."
          : `Make it a voter with 'litectl member promote ${hexId(member.id)}'.`,
      helpWithoutQuorum: restoreQuorumAdvice,
    };
  });
}

function memberLags({ members }: Facts): Outcome {
  const newest = highestCommitIndex(members);
  return findPerMember(members, (member) => {
    const { later } = member;
    if (later === undefined || later.raftAppliedIndex >= newest || isPaused(member)) return undefined;
    if (isBlocked(member)) return undefined;
    return {
      level: "warning",
      what:
        `${memberName(member)} lags the other members by more than a second: ` +
        `${grouped(newest - later.raftAppliedIndex)} log entries`,
      meaning:
        "The member's watches and serializable reads return stale data, and it cannot readily take over from a failed member.",
      help: `Check the member's disk, CPU and network. If the member never catches up, one of them is a bottleneck. ${mtuAdvice}`,
    };
  });
}

function versionsDiffer(facts: Facts): Outcome {
  const known = statuses(facts);
  if (new Set(known.map(([, { version }]) => version)).size < 2) return noFindings;
  return found({
    level: "warning",
    what: `The members run different versions: ${known.map(([member, { version }]) => `${memberName(member)} ${version}`).join(", ")}`,
    meaning:
      "This is expected only during an upgrade. The cluster uses only the features that the oldest version supports.",
    help: "Upgrade the remaining members one at a time. 'litectl endpoint status --cluster' shows their versions.",
  });
}

function downgradeOpen(facts: Facts): Outcome {
  const target = statuses(facts).find(([, { downgradeInfo }]) => downgradeInfo?.enabled === true)?.[1].downgradeInfo;
  if (target === undefined) return noFindings;
  return found({
    level: "warning",
    what: `A downgrade to ${target.targetVersion} is in progress`,
    meaning: "Until the downgrade ends, the cluster version is not upgraded and newer features are disabled.",
    help: "Restart the members on the previous version one at a time, or cancel with 'litectl downgrade cancel'.",
    helpWithoutQuorum: restoreQuorumAdvice,
  });
}

export const memberChecks: readonly Check[] = [
  { name: "endpoint-silent", needs: "api", run: endpointSilent },
  { name: "writes-lost", needs: "more", run: writesLost },
  { name: "member-rolled-back", needs: "more", run: memberRolledBack },
  { name: "member-silent", needs: "api", run: memberSilent },
  { name: "member-unstarted", needs: "api", run: memberUnstarted },
  { name: "member-lags", needs: "api", run: withStatus(memberLags) },
  { name: "learner", needs: "api", run: learner },
  { name: "two-voters", needs: "api", run: twoVoters },
  { name: "url-unreachable", needs: "api", run: urlUnreachable },
  { name: "versions-differ", needs: "api", run: withStatus(versionsDiffer) },
  { name: "downgrade-open", needs: "api", run: withStatus(downgradeOpen) },
];
