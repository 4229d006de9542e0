/** What is wrong with a cluster, what follows from that, and which commands help. Pure. */
import { hexId } from "../../../base/shown-numbers.js";
import { listed, word } from "../../../explore/health/judging.js";
import type { Measurement, MemberLoad } from "../../../explore/members/load.js";
import { memberName } from "../../../explore/members/member-name.js";
import type { ReachedCluster } from "../../../explore/reached-cluster.js";
import type { Trouble } from "../../messages.js";

/** Those that are raised, or why they are not known. */
export type Alarms = readonly { readonly alarm: string; readonly member: string }[] | string;

/** Of the quota: from here on there is reason to worry. */
export const fullShare = 0.8;

type Place = Pick<ReachedCluster, "name" | "endpoints">;

/** The words as commands for this cluster, in any shell. */
function commandsFor({ name, endpoints }: Place, ...lines: readonly string[]): readonly string[] {
  const aim = name === undefined ? `--endpoints ${word(endpoints.join(","))}` : `--context ${word(name)}`;
  return lines.map((line) => `litectl ${line} ${aim}`);
}

export function unreached(place: Place): Trouble {
  return {
    level: "critical",
    what: "No member answers: nothing can be read or written",
    remedy:
      "Start the members, or mend the way to them. What you see is what was there last; the page goes on by itself.",
    commands: commandsFor(place, "endpoint health"),
  };
}

/** For members that run without a leader, but do not let the console read their status. `what` describes the lost quorum. */
export function lockedOut(what: string, place: Place): Trouble {
  return {
    level: "critical",
    what,
    remedy:
      "Start the missing members or check the network. If the console's login has expired, no keys can be read until then, " +
      "because a login needs a quorum. Reconnecting automatically.",
    commands: commandsFor(place, "doctor"),
  };
}

/** The worst comes first. Without a quorum nothing else can be mended, and nothing else is told. */
export function troublesOf(
  { members, revision }: Pick<Measurement, "members" | "revision">,
  alarms: Alarms,
  place: Place,
): readonly Trouble[] {
  const standstill = standstillOf(members, place);
  if (standstill !== undefined) return [standstill];
  const making = ["tree --sort history", `compaction ${revision ?? "REVISION"}`, "defrag --cluster"];
  const raised = typeof alarms === "string" ? [] : alarms;
  const isFull = raised.some(({ alarm }) => alarm === "NOSPACE");
  return [
    ...alarmTroubles(raised, making, place),
    ...silence(members, place),
    ...(isFull ? [] : shortage(members, commandsFor(place, ...making))),
    ...(typeof alarms === "string" ? [unknownAlarms(alarms, place)] : []),
  ];
}

function standstillOf(members: readonly MemberLoad[], place: Place): Trouble | undefined {
  // A read that needs a quorum proves one, also of members that cannot be reached from here, as through a tunnel.
  if (members.some(({ readMs }) => readMs !== undefined)) return undefined;
  const voters = members.filter(({ isLearner }) => !isLearner);
  const missing = voters.filter(({ role }) => role === "silent");
  const [there, needed] = [voters.length - missing.length, Math.floor(voters.length / 2) + 1];
  const commands = commandsFor(place, "doctor", "endpoint status --cluster");
  if (there === 0) return unreached(place);
  if (there >= needed) {
    const remedy =
      "An election takes seconds. If it lasts, look at the network between the members, and at their logs.";
    return { level: "critical", what: "The members agree on no leader: nothing can be written", remedy, commands };
  }
  return {
    level: "critical",
    what: `${there} of ${voters.length} members ${there === 1 ? "answers" : "answer"}, ${needed} are needed: nothing can be written`,
    remedy: `Start ${listed(missing.map(memberName))} again. If they are gone for good, start one that is left with --force-new-cluster, once.`,
    commands,
  };
}

function alarmTroubles(alarms: Exclude<Alarms, string>, making: readonly string[], place: Place): readonly Trouble[] {
  return [...new Set(alarms.map(({ alarm }) => alarm))].map((kind): Trouble => {
    const who = listed(alarms.filter(({ alarm }) => alarm === kind).map(({ member }) => member));
    if (kind === "NOSPACE") {
      return {
        level: "critical",
        what: `The space of ${who} has run out: keys can be read and deleted, but not written`,
        remedy: "See what takes it, give up the history, give the space back, and then disarm the alarm.",
        commands: commandsFor(place, ...making, "alarm disarm"),
      };
    }
    return {
      level: "critical",
      what: `Alarm ${kind} at ${who}: the cluster refuses work until it is disarmed`,
      remedy: "Find out whose data is wrong, and replace that member before you disarm it.",
      commands: commandsFor(place, "doctor", "endpoint hashkv --cluster"),
    };
  });
}

function silence(members: readonly MemberLoad[], place: Place): readonly Trouble[] {
  const silent = members.filter(({ role }) => role === "silent");
  const [first] = silent;
  if (first === undefined) return [];
  const voters = members.filter(({ isLearner }) => !isLearner);
  const spare = voters.filter(({ role }) => role !== "silent").length - (Math.floor(voters.length / 2) + 1);
  const who = `${listed(silent.map(memberName))} ${silent.length === 1 ? "does" : "do"} not answer`;
  if (spare < 0) {
    const remedy = "They cannot be reached at the URLs that they advertise, as through a tunnel.";
    return [
      {
        level: "warning",
        what: `${who} here, but the cluster works`,
        remedy,
        commands: commandsFor(place, "member list"),
      },
    ];
  }
  return [
    {
      level: "warning",
      what: `${who}: ${spare === 0 ? "if one more member fails, nothing can be written" : "the others carry on"}`,
      remedy: "Start it again, and look at its log. Only if its data is lost, remove it and add it anew.",
      commands: commandsFor(place, "doctor", `member remove ${hexId(first.id)}`),
    },
  ];
}

/** How much of its quota a member uses; 0 if that is not known. */
export function shareOf({ sizeBytes, quotaBytes }: MemberLoad): number {
  return Number(sizeBytes ?? 0n) / Number(quotaBytes ?? Infinity);
}

function shortage(members: readonly MemberLoad[], commands: readonly string[]): readonly Trouble[] {
  const [fullest] = members.toSorted((one, other) => shareOf(other) - shareOf(one));
  if (fullest === undefined || shareOf(fullest) <= fullShare) return [];
  const what = `${memberName(fullest)} uses ${Math.round(shareOf(fullest) * 100)} % of its quota: at 100 % nothing can be written`;
  return [
    {
      level: "warning",
      what,
      remedy: "See what takes the space, give up the history, and give the space back.",
      commands,
    },
  ];
}

function unknownAlarms(why: string, place: Place): Trouble {
  const what = `Alarms are not known: ${why}`;
  return { level: "warning", what, remedy: "One may be raised.", commands: commandsFor(place, "alarm list") };
}
