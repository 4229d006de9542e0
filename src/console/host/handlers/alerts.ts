/** Selects the findings of the `doctor` checks that the console shows as alerts, and adds alerts for outages of its own. No I/O. */
import type { ConnectedCluster } from "../../../admin/connected-cluster.js";
import { describeAlarms } from "../../../admin/health/alarm-checks.js";
import { isResponding } from "../../../admin/health/check-support.js";
import { diagnose } from "../../../admin/health/diagnosis.js";
import { getQuorum } from "../../../admin/health/quorum-checks.js";
import { type Facts, type Finding, unknown } from "../../../admin/health/types.js";
import { shellQuote } from "../../../base/text/shell-quote.js";
import type { Alert, BackupView, CertificateView } from "../../cluster-messages.js";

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

export function loginAlert(problem: string, target: ClusterTarget): Alert {
  const remedy =
    "The cluster is running. Restart litectl console with a valid user and password, or a valid certificate.";
  return {
    level: "critical",
    what: `The login failed: ${problem.replace("cannot log in: ", "")}`,
    remedy,
    commands: commandsFor(target, "auth status"),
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

/** Returns the alerts for a working cluster whose members are hidden by a gRPC proxy. `alarms` is an error message if the listing failed. */
export function buildProxyAlerts(
  alarms: Parameters<typeof describeAlarms>[0] | string,
  target: ClusterTarget,
): readonly Alert[] {
  if (typeof alarms === "string") {
    const what = `Failed to list alarms: ${alarms}`;
    return [{ level: "warning", what, remedy: "An alarm may be active.", commands: commandsFor(target, "alarm list") }];
  }
  const hidden = unknown("hidden by the proxy");
  const facts = {
    nowMs: 0,
    members: [],
    clusters: [],
    unreachableEndpoints: [],
    leases: hidden,
    writes: hidden,
    hotspots: undefined,
    keys: undefined,
    ownCertificate: undefined,
  };
  return describeAlarms(alarms, facts).map((finding) => toAlert(finding, "critical", target));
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

/**
 * The Cluster view shows the first two. The others would keep a banner open for a tunnel or a deliberate learner, or make it flicker. "Run
 * all checks" shows them.
 */
const unsuited =
  /^(?:client-certificate-expires|check-failed|url-unreachable|learner|disk-slow|client-dominates|client-limited)$/;

/** Returns the alerts, most severe first. A lost quorum is reported alone, because nothing else can be fixed without a quorum. */
export function buildAlerts(facts: Facts, target: ClusterTarget): readonly Alert[] {
  const { state } = getQuorum(facts);
  const findings = diagnose(facts).findings.filter(({ name }) =>
    state === "lost" ? name === "no-quorum" : !unsuited.test(name),
  );
  if (!facts.members.some(isResponding)) return [unreachableAlert(target)];
  // The page shows "critical" as "Unavailable", whereas a critical finding may only threaten an outage.
  const isOutage = (name: string): boolean =>
    /^(?:alarm|disk-stalled)$/.test(name) || (state !== "working" && /^(?:no-quorum|no-leader|apply-slow)$/.test(name));
  return findings
    .toSorted((one, other) => Number(isOutage(other.name)) - Number(isOutage(one.name)))
    .map((finding) => toAlert(finding, isOutage(finding.name) ? "critical" : "warning", target));
}

function toAlert({ what, meaning, help }: Finding, level: Alert["level"], target: ClusterTarget): Alert {
  return { level, what, remedy: `${meaning} ${help}`, commands: commandsFor(target, "doctor") };
}
