/** Presents the findings of the `doctor` checks as the console's alerts: a problem, its impact, and commands that help to fix it. No I/O. */
import type { ConnectedCluster } from "../../../admin/connected-cluster.js";
import {
  hasAutoMaintenance,
  highQuotaUsage,
  isResponding,
  listed,
  percent,
} from "../../../admin/health/check-support.js";
import { diagnose } from "../../../admin/health/diagnosis.js";
import { forceNewClusterAdvice, getQuorum, type Quorum } from "../../../admin/health/quorum-checks.js";
import { knownValue, type MemberFacts } from "../../../admin/health/types.js";
import { isLeader, slowRequests } from "../../../admin/health/write-checks.js";
import { isPaused } from "../../../admin/members/disk-shortage.js";
import type { Measurement } from "../../../admin/members/load-sampler.js";
import { memberName } from "../../../admin/members/member-name.js";
import { explainFence, isFence } from "../../../admin/transfer/fence.js";
import { hexId } from "../../../base/text/format-numbers.js";
import { shellQuote } from "../../../base/text/shell-quote.js";
import type { Alert, BackupView, CertificateView } from "../../cluster-messages.js";

/** The active alarms, or the error message if they could not be listed. */
export type Alarms =
  | readonly { readonly alarm: string; readonly member: string; readonly memberId?: bigint }[]
  | string;

type ClusterTarget = Pick<ConnectedCluster, "name" | "endpoints">;

/**
 * Builds complete litectl command lines for this cluster from subcommands. Each line names the cluster explicitly, so it can be pasted into
 * any terminal.
 */
function commandsFor({ name, endpoints }: ClusterTarget, ...lines: readonly string[]): readonly string[] {
  const targetFlag =
    name === undefined ? `--endpoints ${shellQuote(endpoints.join(","))}` : `--context ${shellQuote(name)}`;
  return lines.map((line) => `litectl ${line} ${targetFlag}`);
}

export function unreachableAlert(target: ClusterTarget): Alert {
  return {
    level: "critical",
    what: "No member is reachable: reads and writes are unavailable",
    remedy:
      "Start a majority of the members, or check the network. Showing the last known state; reconnecting automatically.",
    commands: commandsFor(target, "endpoint health"),
  };
}

/**
 * Returns the alert for a cluster whose members respond but have no leader. Without a leader, the console may be unable to log in and read
 * the members' status. `what` describes the lost quorum.
 */
export function lockedOutAlert(what: string, target: ClusterTarget): Alert {
  return {
    level: "critical",
    what,
    remedy:
      "Start the missing members or check the network. Logging in needs a quorum, so if the console's login has expired, " +
      "keys are unreadable until the quorum is restored. Reconnecting automatically.",
    commands: commandsFor(target, "doctor"),
  };
}

/** Returns the alert for a gRPC proxy that responds, but fails a linearizable read. */
export function proxyOutageAlert(target: ClusterTarget): Alert {
  return {
    level: "critical",
    what: "The gRPC proxy responds, but its members are down or have no quorum: writes are unavailable",
    remedy: "Check the members, and the network between them and the proxy. Reconnecting automatically.",
    commands: commandsFor(target, "endpoint health"),
  };
}

/** Returns the alerts for a working cluster whose members are hidden by a gRPC proxy. */
export function buildProxyAlerts(alarms: Alarms, target: ClusterTarget): readonly Alert[] {
  if (typeof alarms === "string") return [unknownAlarmsAlert(alarms, target)];
  return alarmAlerts(alarms, commandsToReclaim(undefined), target);
}

export function backupAlerts(backup: BackupView | undefined, target: ClusterTarget): readonly Alert[] {
  if (backup?.state !== "unhealthy") return [];
  const what = "The backup is unhealthy: data may not be restorable";
  const remedy =
    backup.faults.length > 0
      ? "The Cluster view shows the cause."
      : "A user with the root role can see the cause with this command.";
  return [{ level: "warning", what, remedy, commands: commandsFor(target, "backup status") }];
}

/** Returns one alert, for the most urgent certificate. */
export function certificateAlerts(certificates: readonly CertificateView[], target: ClusterTarget): readonly Alert[] {
  const [first, ...others] = certificates.filter(({ level }) => level !== undefined);
  if (first === undefined) return [];
  const remedy = `${first.help}${others.length === 0 ? "" : " The Cluster view lists further certificates that expire soon."}`;
  return [{ level: "warning", what: first.what, remedy, commands: commandsFor(target, "doctor") }];
}

function commandsToReclaim(revision: bigint | undefined): readonly string[] {
  return ["tree --sort history", `compaction ${revision ?? "REVISION"}`, "defrag --cluster"];
}

/** The findings for which the console has its own wording. `check-failed` is about the console's requests, which the Cluster view shows. */
const worded =
  /^(?:alarm|disk-stalled|apply-slow|member-(?:silent|unstarted)|space-low|client-certificate-expires|check-failed)$/;
/** These would keep a banner open for a tunnel or a deliberate learner, or make it flicker. "Run all checks" shows them. */
const unsuited = /^(?:url-unreachable|learner|disk-slow|client-dominates|client-limited)$/;

/** Returns the alerts, most severe first. A lost quorum is reported alone, because nothing else can be fixed without a quorum. */
export function buildAlerts(
  { facts, revision }: Pick<Measurement, "facts" | "revision">,
  alarms: Alarms,
  target: ClusterTarget,
): readonly Alert[] {
  const { members } = facts;
  const { findings } = diagnose(facts);
  const affectedBy = (...checks: readonly string[]): readonly MemberFacts[] =>
    members.filter((one) => findings.some(({ name, member }) => checks.includes(name) && member === memberName(one)));
  const quorum = getQuorum(facts);
  const commands = commandsFor(target, "doctor");
  const bottlenecks = bottleneckTexts.flatMap(({ check, level, cause, remedy }) => {
    const names = listed(affectedBy(check).map(memberName));
    return names === ""
      ? []
      : { level, what: `${cause} on ${names}: writes and linearizable reads wait`, remedy, commands };
  });
  if (quorum.state !== "working")
    return [outageAlert(quorum, members, target), ...(quorum.state === "lost" ? [] : bottlenecks)];
  // The page shows "critical" as "Unavailable", so these are warnings. The advice is left to `doctor`, which has more facts.
  const others = (severity: Alert["level"]): readonly Alert[] =>
    findings
      .filter(({ name, level }) => level === severity && !worded.test(name) && !unsuited.test(name))
      .map(({ what, meaning }): Alert => ({ level: "warning", what, remedy: meaning, commands }));
  const reclaimCommands = commandsToReclaim(revision);
  const raised = typeof alarms === "string" ? [] : alarms;
  const isMaintained = members.filter(isResponding).every(hasAutoMaintenance);
  const isFull = raised.some(({ alarm }) => alarm === "NOSPACE");
  return [
    ...alarmAlerts(raised, isMaintained ? undefined : reclaimCommands, target),
    ...bottlenecks,
    ...others("critical"),
    ...unreachableMemberAlerts(
      quorum,
      affectedBy("member-silent", "member-unstarted").filter((one) => !isResponding(one)),
      target,
    ),
    ...(isFull ? [] : quotaAlerts(affectedBy("space-low"), reclaimCommands, target)),
    ...others("warning"),
    ...(typeof alarms === "string" ? [unknownAlarmsAlert(alarms, target)] : []),
  ];
}

function outageAlert(
  { state, voters, available, needed }: Quorum,
  members: readonly MemberFacts[],
  target: ClusterTarget,
): Alert {
  const missing = members.filter((member) => !member.isLearner && !isResponding(member));
  const commands = commandsFor(target, "doctor", "endpoint status --cluster");
  const paused = members.filter((member) => !member.isLearner && isPaused(member)).map(memberName);
  if (state === "lost" && paused.length > 0) {
    const what = `The cluster has no quorum, and ${listed(paused)} paused for lack of disk space: writes are unavailable`;
    return {
      level: "critical",
      what,
      remedy: "Free disk space on a paused member, and restart any stopped ones.",
      commands,
    };
  }
  if (available === 0) return unreachableAlert(target);
  if (state === "no-leader" && members.some(isLeader)) {
    const remedy = "The members are probably overloaded, or the network between them drops packets.";
    return {
      level: "critical",
      what: "Linearizable reads time out, although the cluster has a leader",
      remedy,
      commands,
    };
  }
  if (state === "no-leader") {
    const remedy =
      "An election normally takes a few seconds. If this persists, check the members' logs and the network between them.";
    return { level: "critical", what: "The cluster has no leader: writes are unavailable", remedy, commands };
  }
  return {
    level: "critical",
    what: `Only ${available} of ${voters} members ${available === 1 ? "is" : "are"} reachable, but a quorum needs ${needed}: writes are unavailable`,
    remedy: `Restart ${listed(missing.map(memberName))}. If a majority is permanently lost, ${forceNewClusterAdvice}`,
    commands,
  };
}

const bottleneckTexts = [
  {
    check: "disk-stalled",
    level: "critical",
    cause: "The disk has stalled",
    remedy: "Check the disk with 'dmesg' and 'iostat -x 1'.",
  },
  { check: "apply-slow", level: "warning", cause: "Requests take long to apply", remedy: slowRequests },
] as const;

const deleteKeysRemedy = "Find what uses the space, and delete keys or raise the quota.";

/** `reclaimCommands` is undefined if the members reclaim space by themselves. */
function alarmAlerts(
  raised: Exclude<Alarms, string>,
  reclaimCommands: readonly string[] | undefined,
  target: ClusterTarget,
): readonly Alert[] {
  const fence = explainFence(raised.map(({ memberId = 0n }) => memberId));
  const alarms = raised.filter(({ memberId = 0n }) => !isFence(memberId));
  const fenced: Alert[] =
    fence === undefined
      ? []
      : [{ level: "critical", what: fence.what, remedy: fence.help, commands: commandsFor(target, "doctor") }];
  const others = [...new Set(alarms.map(({ alarm }) => alarm))].map((kind): Alert => {
    const who = listed(alarms.filter(({ alarm }) => alarm === kind).map(({ member }) => member));
    if (kind === "NOSPACE") {
      return {
        level: "critical",
        what: `Storage quota exceeded on ${who}: keys can be read and deleted, but not written`,
        ...(reclaimCommands === undefined
          ? { remedy: `${deleteKeysRemedy} The alarm then clears itself.`, commands: commandsFor(target, "doctor") }
          : {
              remedy: "Find what uses the space, compact the history, defragment, and then disarm the alarm.",
              commands: commandsFor(target, ...reclaimCommands, "alarm disarm"),
            }),
      };
    }
    return {
      level: "critical",
      what: `Alarm ${kind} on ${who}: the cluster refuses writes until the alarm is disarmed`,
      remedy: "Find the member with corrupt data, and replace it before you disarm the alarm.",
      commands: commandsFor(target, "doctor", "endpoint hashkv --cluster"),
    };
  });
  return [...fenced, ...others];
}

function unreachableMemberAlerts(
  { spare }: Quorum,
  silent: readonly MemberFacts[],
  target: ClusterTarget,
): readonly Alert[] {
  const [first] = silent;
  if (first === undefined) return [];
  const who = `${listed(silent.map(memberName))} ${silent.length === 1 ? "is" : "are"} unreachable`;
  if (spare < 0) {
    const remedy =
      "The console cannot reach these members' advertised URLs. This can happen when it connects through a tunnel.";
    return [
      {
        level: "warning",
        what: `${who} from the console, but the cluster is available`,
        remedy,
        commands: commandsFor(target, "member list"),
      },
    ];
  }
  return [
    {
      level: "warning",
      what: `${who}: ${spare === 0 ? "if one more member fails, writes become unavailable" : "the other members still have a quorum"}`,
      remedy:
        "Check the member's log, and restart it. If its data is lost or rolled back, remove the member and add it again.",
      commands: commandsFor(target, "doctor", `member remove ${hexId(first.id)}`),
    },
  ];
}

function quotaUsage(member: MemberFacts): number {
  return knownValue(highQuotaUsage(member)) ?? 0;
}

function quotaAlerts(
  members: readonly MemberFacts[],
  reclaimCommands: readonly string[],
  target: ClusterTarget,
): readonly Alert[] {
  const [fullest] = members.toSorted((one, other) => quotaUsage(other) - quotaUsage(one));
  if (fullest === undefined) return [];
  const isMaintained = hasAutoMaintenance(fullest);
  const what = `${memberName(fullest)} uses ${percent(quotaUsage(fullest))} of its quota: writes ${isMaintained ? "wait" : "fail"} at 100 %`;
  if (isMaintained) {
    const remedy = `Writes fail if compaction and defragmentation then free too little. ${deleteKeysRemedy}`;
    return [{ level: "warning", what, remedy, commands: commandsFor(target, "doctor") }];
  }
  const remedy = "Find what uses the space, compact the history, and defragment.";
  return [{ level: "warning", what, remedy, commands: commandsFor(target, ...reclaimCommands) }];
}

function unknownAlarmsAlert(why: string, target: ClusterTarget): Alert {
  const what = `Failed to list alarms: ${why}`;
  return { level: "warning", what, remedy: "An alarm may be active.", commands: commandsFor(target, "alarm list") };
}
