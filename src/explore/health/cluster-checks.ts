/** Checks of the members together: who is there, who leads, and whether they agree. */

import { hexId } from "../../base/shown-numbers.js";
import { isPaused } from "../members/disk-report.js";
import { memberName } from "../members/member-name.js";
import type { Facts, Finding, MemberFacts, Outcome } from "./facts.js";
import {
  answers,
  type Check,
  found,
  grouped,
  highShare,
  listed,
  makeSpace,
  newestIndex,
  nothing,
  ofEach,
  quorumFirst,
  statuses,
  whatTakesSpace,
  withStatus,
} from "./judging.js";

/** Whether anything can be written: a read that needs a quorum was answered, or enough members are there. */
export function hasQuorum(facts: Facts): boolean {
  const { there, quorum, isReadable } = voting(facts);
  return isReadable || there >= quorum;
}

/** Voters, how many of them respond and are not paused, and how many it takes. */
function voting({ members }: Facts) {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const there = voters.filter((voter) => answers(voter) && !isPaused(voter)).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  return { voters: voters.length, there, quorum, isReadable: voters.some(({ read }) => read.kind === "known") };
}

function noQuorum(facts: Facts): Outcome {
  if (hasQuorum(facts)) return nothing;
  const { voters, there, quorum } = voting(facts);
  const paused = facts.members.filter((member) => !member.isLearner && isPaused(member)).map(memberName);
  const without = paused.length === 0 ? "" : `, not counting ${paused.join(", ")} (paused for lack of disk space)`;
  const free = paused.length === 0 ? "" : "Free disk space on a paused member. ";
  return found({
    level: "critical",
    what: `${there} of ${voters} voters ${there === 1 ? "answers" : "answer"}${without}; it takes ${quorum}`,
    meaning: "Nothing can be written, and nothing be read but stale data.",
    help: `${free}Start the others again. If they are gone for good, start one that is left with --force-new-cluster, once.`,
  });
}

function noLeader(facts: Facts): Outcome {
  const { there, quorum, isReadable } = voting(facts);
  if (there < quorum && !isReadable) return nothing; // said by noQuorum
  const cutOff = facts.members.flatMap((member): Finding[] => {
    if (!answers(member) || member.isLearner || member.read.kind === "known" || isPaused(member)) return [];
    return [
      {
        level: "critical",
        member: memberName(member),
        what: `${memberName(member)} answers, but not a read that needs the leader: ${member.read.why}`,
        meaning: "It is cut off from the others, or there is no leader. Its clients can write nothing.",
        help: "Look at the network between the members, and at its log. 'litectl endpoint status --cluster' shows who leads.",
      },
    ];
  });
  return found(...cutOff);
}

function clustersDiffer({ clusters }: Facts): Outcome {
  const [first, ...others] = clusters;
  const strangers = others.filter(({ clusterId }) => clusterId !== first?.clusterId);
  if (first === undefined || strangers.length === 0) return nothing;
  return found({
    level: "critical",
    what: `${listed(strangers.map(({ endpoint }) => endpoint))} and ${first.endpoint} belong to different clusters`,
    meaning: `Clients with all of these endpoints see one cluster's keys or the other's. Looked at is that of ${first.endpoint}.`,
    help: "Name the endpoints of one cluster. Members that were to be one have been founded apart: see --initial-cluster.",
  });
}

function separateStores({ separateStores: pairs = [] }: Facts): Outcome {
  const [first, ...more] = pairs;
  if (first === undefined) return nothing;
  const others = more.map(({ endpoints }) => endpoints.join(" and ")).join("; ");
  return found({
    level: "critical",
    what:
      `${first.endpoints.join(" and ")} are separate stores with the same cluster id: ${first.reason}` +
      (others === "" ? "" : `. So are ${others}`),
    meaning:
      "A write reaches only one of them, and reads from the others miss it. Usually each member first started alone, so that " +
      "--initial-cluster has been ignored since, or --force-new-cluster has split the cluster.",
    help:
      "Save each store with 'litectl snapshot save'. Keep one, and add the other members to it with 'litectl member add' and " +
      "empty data directories. Or restore all members from one snapshot.",
  });
}

function endpointSilent({ strangers }: Facts): Outcome {
  return found(
    ...strangers.map(({ endpoint, why }): Finding => {
      return {
        level: "warning",
        what: `${endpoint}, an endpoint of the command line, does not answer: ${why}`,
        meaning: "No member advertises it. Clients that have it lose time there.",
        help: "'litectl member list' has the endpoints of the members.",
      };
    }),
  );
}

function memberSilent(facts: Facts): Outcome {
  const silent = facts.members.filter((member) => !answers(member) && member.name !== "");
  return found(
    ...silent.map((member): Finding => {
      const urls = listed(member.urls.map(({ url }) => url)) || "any URL";
      return {
        ...withoutMember(facts, member),
        member: member.name,
        what: `${member.name} does not answer at ${urls}: ${member.status.kind === "unknown" ? member.status.why : ""}`,
        help:
          `Start it again, and look at its log. If its data is lost: 'litectl member remove ${hexId(member.id)}', ` +
          "then 'litectl member add'.",
        helpAlone: "Start it again, and look at its log.",
      };
    }),
  );
}

/** What it means for the cluster that this one is missing. */
function withoutMember(facts: Facts, { isLearner }: MemberFacts): Pick<Finding, "level" | "meaning"> {
  const { there, quorum, isReadable } = voting(facts);
  if (isLearner) return { level: "warning", meaning: "It is a learner: the cluster goes on without it." };
  if (!isReadable) return { level: "critical", meaning: "The cluster needs it for its quorum." };
  if (there < quorum) return { level: "warning", meaning: "Others reach it, since there is a quorum." };
  return there === quorum
    ? { level: "critical", meaning: "The cluster goes on, but stops when one more fails." }
    : { level: "warning", meaning: `The cluster goes on, and ${there - quorum} more may fail.` };
}

const joinHelp =
  "If it is not running, start it with what 'litectl member add' has printed. If it is running, its log and the leader's give " +
  "the reason, such as data restored from another snapshot, or a disk that is too small for the leader's snapshot.";

function memberUnstarted({ members }: Facts): Outcome {
  return found(
    ...members.map((member): Finding | undefined => {
      if (member.name !== "" || answers(member)) return undefined;
      const id = hexId(member.id);
      return {
        level: "warning",
        member: id,
        what: `The member ${id} has not joined the cluster yet`,
        meaning: member.isLearner ? "It has no vote yet." : "It counts for the quorum as one that has failed.",
        help: `${joinHelp} To take it back: 'litectl member remove ${id}'.`,
        helpAlone: joinHelp,
      };
    }),
  );
}

function urlUnreachable({ members }: Facts): Outcome {
  const wrong = members.filter(answers).flatMap((member) => {
    return member.urls.flatMap(({ url, problem }): Finding[] => {
      if (problem === undefined) return [];
      return [
        {
          level: "warning",
          member: memberName(member),
          what: `${memberName(member)} advertises ${url}, where it cannot be reached from here: ${problem}`,
          meaning: "Clients that take their endpoints from the member list do not find it there.",
          help: "Start it with --advertise-client-urls as its clients have to write them: no localhost, no 0.0.0.0.",
        },
      ];
    });
  });
  return found(...wrong);
}

function twoVoters(facts: Facts): Outcome {
  if (voting(facts).voters !== 2) return nothing;
  return found({
    level: "warning",
    what: "The cluster has two voters",
    meaning: "It stops as soon as one of them fails, which is worse than having one.",
    help: "Add a third: 'litectl member add'.",
    helpAlone: quorumFirst,
  });
}

function learner(facts: Facts): Outcome {
  const newest = newestIndex(facts.members);
  const ready = statuses(facts).filter(([member, { raftAppliedIndex }]) => {
    return member.isLearner && !isPaused(member) && raftAppliedIndex * 10n >= newest * 9n;
  });
  return found(
    ...ready.map(([member]): Finding => {
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} is a learner and has caught up`,
        meaning: "It has the data but no vote, so it does not help when another member fails.",
        help: `'litectl member promote ${hexId(member.id)}' gives it a vote.`,
        helpAlone: quorumFirst,
      };
    }),
  );
}

type AlarmHelp = Pick<Finding, "meaning" | "help">;

/** Older versions of litecd also raised this alarm for a nearly full disk, and the alarm does not record its cause. */
function noSpaceHelp(facts: Facts, member: MemberFacts | undefined): AlarmHelp {
  const share = member === undefined ? undefined : highShare(member);
  const refusal = "The whole cluster refuses writes until the alarm is disarmed.";
  if (share?.kind === "known" && share.value === undefined) {
    return {
      meaning:
        `${refusal} The member's database is well below its quota: either it has shrunk since, or an older litecd raised ` +
        `the alarm because the disk was nearly full.${whatTakesSpace(facts)}`,
      help: "Check the free space on the disk of the member's data directory. Then 'litectl alarm disarm'.",
    };
  }
  return {
    meaning: `Its space has run out. ${refusal}${whatTakesSpace(facts)}`,
    help: `${makeSpace(facts)} Then 'litectl alarm disarm'.`,
  };
}

const alarmHelp: Readonly<Record<string, (facts: Facts, member: MemberFacts | undefined) => AlarmHelp>> = {
  NOSPACE: noSpaceHelp,
  CORRUPT: () => ({
    meaning: "Its data differs from that of the others, and the cluster refuses all requests for keys.",
    help:
      "Find the one that is wrong with 'litectl endpoint hashkv --cluster', remove it and add it again without its data. " +
      "Then 'litectl alarm disarm'.",
  }),
};

/** Every member lists all alarms among its errors, also without a quorum, in protobuf's text form. */
function alarm(facts: Facts): Outcome {
  const texts = statuses(facts).flatMap(([, { errors }]) => errors);
  const alarms = new Map<string, Finding>();
  for (const text of texts) {
    const [, kind] = /\balarm:\s*(\w+)/.exec(text) ?? [];
    if (kind === undefined) continue;
    const id = BigInt(/\bmemberID:\s*(\d+)/.exec(text)?.[1] ?? 0);
    const alarmed = facts.members.find((one) => one.id === id);
    const member = memberName(alarmed ?? { id, name: "" });
    const advice = alarmHelp[kind]?.(facts, alarmed) ?? {
      meaning: "The cluster may refuse work.",
      help: "See 'litectl alarm list'.",
    };
    const what = `${member} has the alarm ${kind}`;
    alarms.set(`${id} ${kind}`, { level: "critical", member, what, ...advice, helpAlone: quorumFirst });
  }
  return found(...alarms.values());
}

function dataDiffers(facts: Facts): Outcome {
  const compared = facts.members.filter((member) => answers(member) && !isPaused(member));
  if (compared.length < 2) return nothing;
  const { unseen } = ofEach(
    { ...facts, members: compared },
    ({ hash }) => hash,
    () => undefined,
  );
  const groups = new Map<string, MemberFacts[]>();
  for (const member of facts.members) {
    if (member.hash.kind === "unknown") continue;
    const { hash, compactRevision } = member.hash.value;
    const group = `${compactRevision} ${hash}`;
    groups.set(group, [...(groups.get(group) ?? []), member]);
  }
  const compactions = new Set([...groups.keys()].map((group) => group.split(" ")[0]));
  // The same data has another hash while a compaction is under way.
  if (compactions.size > 1) return { findings: [], unseen: [{ why: "the members are being compacted" }] };
  const [most = [], ...others] = [...groups.values()].toSorted((left, right) => right.length - left.length);
  if (others.length === 0) return { findings: [], unseen };
  const odd = others.flat().map(memberName);
  const finding: Finding = {
    level: "critical",
    what: `The data of ${listed(odd)} differs from that of ${listed(most.map(memberName))} at the same revision`,
    meaning: "Reads give one answer or the other. This must not happen, and does not heal by itself.",
    help:
      "Save what each of them has, with 'litectl snapshot save'. Then remove the one that is wrong, and add it again without " +
      "its data.",
    helpAlone: `Save what each of them has, with 'litectl snapshot save'. ${quorumFirst}`,
  };
  return { findings: [finding], unseen };
}

function memberLags({ members }: Facts): Outcome {
  const newest = newestIndex(members);
  return found(
    ...members.map((member): Finding | undefined => {
      const { later } = member;
      if (later === undefined || later.raftAppliedIndex >= newest || isPaused(member)) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} is more than a second behind the others: ${grouped(newest - later.raftAppliedIndex)} entries of the log`,
        meaning: "Its watchers and serializable reads get old data, and it cannot help if another member fails.",
        help: "Look at its disk, its processor and its network. A member that never catches up has too little of one.",
      };
    }),
  );
}

function versionsDiffer(facts: Facts): Outcome {
  const known = statuses(facts);
  if (new Set(known.map(([, { version }]) => version)).size < 2) return nothing;
  return found({
    level: "warning",
    what: `The members have different versions: ${known.map(([member, { version }]) => `${memberName(member)} ${version}`).join(", ")}`,
    meaning: "That is for the time of an upgrade. What the oldest one does not know, the cluster does not use.",
    help: "Upgrade the others, one at a time: 'litectl endpoint status --cluster' shows who is left.",
  });
}

function downgradeOpen(facts: Facts): Outcome {
  const target = statuses(facts).find(([, { downgradeInfo }]) => downgradeInfo?.enabled === true)?.[1].downgradeInfo;
  if (target === undefined) return nothing;
  return found({
    level: "warning",
    what: `A downgrade to ${target.targetVersion} is under way`,
    meaning: "Until it ends, the cluster is neither upgraded nor uses what is new.",
    help: "Start the members with the version before theirs, one at a time, or call it off: 'litectl downgrade cancel'.",
    helpAlone: quorumFirst,
  });
}

export const clusterChecks: readonly Check[] = [
  { name: "no-quorum", needs: "api", look: noQuorum },
  { name: "no-leader", needs: "api", look: noLeader },
  { name: "alarm", needs: "api", look: withStatus(alarm) },
  { name: "clusters-differ", needs: "api", look: clustersDiffer },
  { name: "separate-stores", needs: "api", look: separateStores },
  { name: "data-differs", needs: "api", look: dataDiffers },
  { name: "endpoint-silent", needs: "api", look: endpointSilent },
  { name: "member-silent", needs: "api", look: memberSilent },
  { name: "member-unstarted", needs: "api", look: memberUnstarted },
  { name: "member-lags", needs: "api", look: withStatus(memberLags) },
  { name: "learner", needs: "api", look: withStatus(learner) },
  { name: "two-voters", needs: "api", look: twoVoters },
  { name: "url-unreachable", needs: "api", look: urlUnreachable },
  { name: "versions-differ", needs: "api", look: withStatus(versionsDiffer) },
  { name: "downgrade-open", needs: "api", look: withStatus(downgradeOpen) },
];
