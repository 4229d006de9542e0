/** The `doctor` checks that name a client: one that dominates the load, leaks watches or leases, or is at a limit. */
import { goQuote } from "../../base/go/go-formats.js";
import { hexId } from "../../base/text/format-numbers.js";
import { type Client, clientsNotCounted, mergeClients, sortClients } from "../members/cluster-clients.js";
import { memberName } from "../members/member-name.js";
import { type Check, findPerMember, found, isResponding, metricOf, noFindings, skipped } from "./check-support.js";
import { type Facts, type Finding, knownValue, type Outcome } from "./types.js";

/** A client dominates a member if it causes this share of the cost, and this much cost in ms per second. */
const dominant = { shareMin: 0.5, costMsMin: 150 } as const;
/** A count is a leak if it is this high, and has reached a new maximum this recently. */
const leak = { countMin: 1000, peakSecondsMax: 300 } as const;
const findingsMax = 3;

/** Quotes the names, which the client chose. */
function describeClient({ user, address, userAgent }: Client): string {
  const who = user === "" ? "The client" : `User ${goQuote(Buffer.from(user))}`;
  return `${who} at ${address}${userAgent === "" ? "" : ` (${goQuote(Buffer.from(userAgent))})`}`;
}

/** Adds the members whose clients are unknown. A server that lacks the feature is not worth a line. */
function withUnseen(run: (facts: Facts) => Outcome): Check["run"] {
  return (facts) => {
    const unseen = facts.members.filter(isResponding).flatMap((member) => {
      const { clients } = member;
      return clients?.kind === "unknown" && clients.why !== clientsNotCounted
        ? skipped(clients, memberName(member)).unseen
        : [];
    });
    return { findings: run(facts).findings, unseen };
  };
}

function dominates({ members }: Facts): Outcome {
  return findPerMember(members, (member) => {
    const { clients, costMs, prefixes } = mergeClients([member]);
    const [first] = clients;
    if (first === undefined || first.recent.costMs < Math.max(dominant.costMsMin, dominant.shareMin * costMs))
      return undefined;
    const prefix = prefixes.find(({ user, address }) => user === first.user && address === first.address);
    const isMost = prefix !== undefined && prefix.costMs >= first.recent.costMs / 2;
    const keys = isMost ? `, mostly under the prefix ${goQuote(prefix.prefix)}` : "";
    const share = Math.round((100 * first.recent.costMs) / costMs);
    const rates = (["calls", "errors", "connects"] as const).map((name) => Math.round(first.recent[name]));
    return {
      level: "warning",
      what: `${describeClient(first)} causes ${share}% of the load on ${memberName(member)}${keys}`,
      meaning: `Other clients of the member may be slower. Per second: ${rates[0]} calls, of which ${rates[1]} fail, and ${rates[2]} new connections.`,
      help: loadAdvice(first),
    };
  });
}

function loadAdvice({ user, connections, recent: { calls, errors, connects } }: Client): string {
  if (user === "" && errors > calls / 2)
    return `Most of its calls fail. It may retry a stale password or token: search the member's log for "authentication failed".`;
  // A client that has just started has many new connections too, but they are still open.
  if (connects > calls / 4 && connects > connections)
    return "It opens a connection for almost every call. Make the client reuse its connection.";
  return (
    "'litectl top' shows its keys, and 'litectl clients --slow' its large requests. If this load is not intended, fix the " +
    "client, or restart the members with --max-client-read-rate or --max-client-write-rate."
  );
}

const leaks = {
  watches: {
    age: "watchPeakSeconds",
    meaning:
      "Every watch takes memory, and work for each event. A client that never cancels its watches exhausts the member.",
    help: "'litectl clients --connections --sort watches' shows the connection. Make the client cancel its watches, or set --max-client-watches.",
  },
  leases: {
    age: "leasePeakSeconds",
    meaning: "Every lease takes memory on all members, and its expiry is a write.",
    help: "Make the client reuse or revoke its leases. 'litectl clients --sort leases' shows whether their number still grows.",
  },
} as const;

function leaking(things: keyof typeof leaks): (facts: Facts) => Outcome {
  const { age, meaning, help } = leaks[things];
  return ({ members }) => {
    const growing = mergeClients(members).clients.filter(
      (one) => one[things] >= leak.countMin && one[age] <= leak.peakSecondsMax,
    );
    const finding = (client: Client): Finding => {
      const what = `${describeClient(client)} holds ${client[things]} ${things}, a number that last grew ${Math.round(client[age])} s ago`;
      return { level: "warning", what, meaning, help };
    };
    return found(...sortClients(growing, things).slice(0, findingsMax).map(finding));
  };
}

const limitedFinding = (client: Client): Finding => ({
  level: "warning",
  what: `${describeClient(client)} is at a limit: ${client.total.delayed} delayed and ${client.total.refused} refused so far`,
  meaning: 'Its calls time out, or they or its new watches fail with "too many requests".',
  help: 'The log line "a client exceeded a limit" names the flag. Fix the client, or give its user a higher limit.',
});

function limited({ members }: Facts): Outcome {
  const enforcing = members.filter(({ clients }) => knownValue(clients)?.reportOnly === false);
  const failing = mergeClients(enforcing).clients.filter(
    ({ recent }) => recent.refused > 0 || (recent.delayed > 0 && recent.errors > 0),
  );
  return found(...sortClients(failing, "limited").slice(0, findingsMax).map(limitedFinding));
}

function accessLogFails({ members }: Facts): Outcome {
  return findPerMember(members, (member) => {
    if (metricOf(member, "litecd_access_log_failing") !== 1) return undefined;
    return {
      level: "warning",
      what: `${memberName(member)} cannot write its access log`,
      meaning: "Requests are not delayed, but their lines are lost once the buffer is full.",
      help: "The member's log has the cause. Check that the directory of --access-log exists, and that its disk is neither full nor slow.",
    };
  });
}

function guardRuns({ guardedLeases }: Facts): Outcome {
  if (guardedLeases === undefined) return noFindings;
  const named = guardedLeases.length === 0 ? "" : `, including ${guardedLeases.map(hexId).join(" ")}`;
  return found({
    level: "warning",
    what: `The guard of a live move keeps the old cluster's leases alive here${named}`,
    meaning: "Once the old cluster is stopped, the locks and registrations of clients that have died never end.",
    help: "Stop the old members for good, and then end 'litectl make-mirror' with Ctrl-C.",
  });
}

export const clientChecks: readonly Check[] = [
  { name: "client-dominates", needs: "more", run: withUnseen(dominates) },
  { name: "watch-leak", needs: "more", run: withUnseen(leaking("watches")) },
  { name: "lease-leak", needs: "more", run: withUnseen(leaking("leases")) },
  { name: "guard-runs", needs: "api", run: guardRuns },
  { name: "client-limited", needs: "more", run: withUnseen(limited) },
  { name: "access-log-fails", needs: "more", run: accessLogFails },
];
