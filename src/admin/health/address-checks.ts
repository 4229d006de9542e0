/** The `doctor` checks for members that have moved, copies of a data directory, and slow DNS lookups between members. */
import { shellQuote } from "../../base/shell-quote.js";
import { memberName } from "../members/member-name.js";
import { type Check, found, listed } from "./check-support.js";
import type { Facts, Finding, MemberFacts } from "./facts-and-findings.js";

/** Returns the labels of the series that have the value 1. Other checks report metrics that are unavailable. */
function present({ metrics }: MemberFacts, series: { name: string; label: string; matching?: RegExp }): string[] {
  if (metrics.kind === "unknown") return [];
  const values = metrics.value.byLabel(series.name, series.label, series.matching);
  return [...values].flatMap(([label, value]) => (value === 1 ? label : []));
}

/** Returns a check that describes each member of which other members report this problem. */
function reportedByPeers(
  problem: "moved" | "refused" | "duplicate",
  describe: (member: MemberFacts, reporters: string, facts: Facts) => Finding,
): Check["run"] {
  const series = { name: "litecd_peer_address_problem", label: "Remote", matching: new RegExp(`problem="${problem}"`) };
  return (facts) =>
    found(
      ...facts.members.map((member) => {
        const reporters = facts.members.filter((peer) => present(peer, series).includes(member.id.toString(16)));
        if (reporters.length === 0) return undefined;
        return { member: memberName(member), ...describe(member, listed(reporters.map(memberName)), facts) };
      }),
    );
}

function updateCommand(member: MemberFacts): string {
  const [urls = "NEW-PEER-URL"] = present(member, { name: "litecd_peer_urls_changed", label: "urls" });
  return `'litectl member update ${member.id.toString(16)} --peer-urls ${shellQuote(urls)}'`;
}

const moved = reportedByPeers("moved", (member) => ({
  level: "warning",
  what: `Member ${memberName(member)} runs at another peer URL than the one in the member list`,
  meaning:
    "It works, but new members are given the old URL, and a copy of its data directory at the old URL would take precedence.",
  help: `Run ${updateCommand(member)}, and delete any copy of its data directory.`,
}));

const refused = reportedByPeers("refused", (member, reporters) => ({
  level: "critical",
  what: `Member ${memberName(member)} is refused at a new peer URL by ${reporters}`,
  meaning: "Another process of this member still responds, or a member of an earlier release cannot rule that out.",
  help: `If two processes run, stop the one on the copied data directory. Otherwise run ${updateCommand(member)}.`,
}));

const duplicate = reportedByPeers("duplicate", (member, reporters) => ({
  level: "warning",
  what: `A second process was started as member ${memberName(member)} in the last 15 minutes, according to ${reporters}`,
  meaning: "A data directory or a machine was copied. The second process was refused, and does not start again.",
  help:
    `Find its address in the log of ${reporters} ("another process is running"), and delete its data directory. ` +
    "To move a member, stop it before you copy its data.",
}));

const slowLookupSeconds = 1;

function slowLookup(member: MemberFacts): Finding | undefined {
  const { metrics } = member;
  const seconds = metrics.kind === "known" ? (metrics.value.sum("litecd_peer_lookup_seconds") ?? 0) : 0;
  if (seconds < slowLookupSeconds) return undefined;
  return {
    level: "warning",
    member: memberName(member),
    what: `The last DNS lookup of a peer took ${seconds.toFixed(1)} s on member ${memberName(member)}`,
    meaning: "A name server is slow or down. A restarted member takes that much longer to rejoin.",
    help: "On that machine, time 'getent hosts PEER-HOST', and fix or remove the failing name server in /etc/resolv.conf.",
  };
}

export const addressChecks: readonly Check[] = [
  { name: "member-moved", needs: "more", run: moved },
  { name: "member-address-refused", needs: "more", run: refused },
  { name: "member-copied", needs: "more", run: duplicate },
  { name: "dns-slow", needs: "more", run: ({ members }) => found(...members.map(slowLookup)) },
];
