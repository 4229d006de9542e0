/** Builds the cluster alerts: each has a problem, its impact, and the commands that help. Pure functions. */
import { hexId } from "../../../base/shown-numbers.js";
import { listed, word } from "../../../explore/health/judging.js";
import type { Measurement, MemberLoad } from "../../../explore/members/load.js";
import { memberName } from "../../../explore/members/member-name.js";
import type { ReachedCluster } from "../../../explore/reached-cluster.js";
import type { Trouble } from "../../messages.js";

/** The active alarms, or the error message if they could not be listed. */
export type Alarms = readonly { readonly alarm: string; readonly member: string }[] | string;

/** Fraction of the quota above which a warning is shown. */
export const fullShare = 0.8;

type Place = Pick<ReachedCluster, "name" | "endpoints">;

/** Turns subcommands into litectl command lines for this cluster that work in any shell. */
function commandsFor({ name, endpoints }: Place, ...lines: readonly string[]): readonly string[] {
  const aim = name === undefined ? `--endpoints ${word(endpoints.join(","))}` : `--context ${word(name)}`;
  return lines.map((line) => `litectl ${line} ${aim}`);
}

export function unreached(place: Place): Trouble {
  return {
    level: "critical",
    what: "No member is reachable: reads and writes are unavailable",
    remedy: "Start the members or check the network. Showing the last known state; reconnecting automatically.",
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

/** Returns the alerts, most severe first. A lost quorum is reported alone, because nothing else can be fixed without a quorum. */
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
  // A successful linearizable read proves a quorum, even if the other members are unreachable from here, for example through a tunnel.
  if (members.some(({ readMs }) => readMs !== undefined)) return undefined;
  const voters = members.filter(({ isLearner }) => !isLearner);
  const missing = voters.filter(({ role }) => role === "silent");
  const [there, needed] = [voters.length - missing.length, Math.floor(voters.length / 2) + 1];
  const commands = commandsFor(place, "doctor", "endpoint status --cluster");
  if (there === 0) return unreached(place);
  if (there >= needed) {
    const remedy =
      "An election normally takes a few seconds. If this persists, check the members' logs and the network between them.";
    return { level: "critical", what: "The cluster has no leader: writes are unavailable", remedy, commands };
  }
  return {
    level: "critical",
    what: `${there} of ${voters.length} members ${there === 1 ? "is" : "are"} reachable, a quorum needs ${needed}: writes are unavailable`,
    remedy:
      `Restart ${listed(missing.map(memberName))}. ` +
      "If they are permanently lost, start one surviving member once with --force-new-cluster.",
    commands,
  };
}

function alarmTroubles(alarms: Exclude<Alarms, string>, making: readonly string[], place: Place): readonly Trouble[] {
  return [...new Set(alarms.map(({ alarm }) => alarm))].map((kind): Trouble => {
    const who = listed(alarms.filter(({ alarm }) => alarm === kind).map(({ member }) => member));
    if (kind === "NOSPACE") {
      return {
        level: "critical",
        what: `Storage quota exceeded on ${who}: keys can be read and deleted, but not written`,
        remedy: "Find what uses the space, compact the history, defragment, and then disarm the alarm.",
        commands: commandsFor(place, ...making, "alarm disarm"),
      };
    }
    return {
      level: "critical",
      what: `Alarm ${kind} on ${who}: the cluster rejects requests until the alarm is disarmed`,
      remedy: "Find the member with corrupt data, and replace it before you disarm the alarm.",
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
  const who = `${listed(silent.map(memberName))} ${silent.length === 1 ? "is" : "are"} unreachable`;
  if (spare < 0) {
    const remedy =
      "Their advertised URLs cannot be reached from here, for example because the console connects through a tunnel.";
    return [
      {
        level: "warning",
        what: `${who} from the console, but the cluster is available`,
        remedy,
        commands: commandsFor(place, "member list"),
      },
    ];
  }
  return [
    {
      level: "warning",
      what: `${who}: ${spare === 0 ? "if one more member fails, writes become unavailable" : "the other members still have a quorum"}`,
      remedy: "Restart the member and check its log. Remove it and add it again only if its data is lost.",
      commands: commandsFor(place, "doctor", `member remove ${hexId(first.id)}`),
    },
  ];
}

/** Returns the fraction of its quota that a member uses, or 0 if unknown. */
export function shareOf({ sizeBytes, quotaBytes }: MemberLoad): number {
  return Number(sizeBytes ?? 0n) / Number(quotaBytes ?? Infinity);
}

function shortage(members: readonly MemberLoad[], commands: readonly string[]): readonly Trouble[] {
  const [fullest] = members.toSorted((one, other) => shareOf(other) - shareOf(one));
  if (fullest === undefined || shareOf(fullest) <= fullShare) return [];
  const what = `${memberName(fullest)} uses ${Math.round(shareOf(fullest) * 100)} % of its quota: writes fail at 100 %`;
  return [
    {
      level: "warning",
      what,
      remedy: "Find what uses the space, compact the history, and defragment.",
      commands,
    },
  ];
}

function unknownAlarms(why: string, place: Place): Trouble {
  const what = `Failed to list alarms: ${why}`;
  return { level: "warning", what, remedy: "An alarm may be active.", commands: commandsFor(place, "alarm list") };
}
