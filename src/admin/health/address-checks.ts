/** The `doctor` checks for members that have moved, copies of a data directory, and slow DNS lookups between members. */
import { shellQuote } from "../../base/text/shell-quote.js";
import { memberName } from "../members/member-name.js";
import { type Check, findPerMember, found, listed, metricOf } from "./check-support.js";
import type { Finding, MemberFacts } from "./types.js";

interface Problem {
  readonly name: string;
  readonly reporters: string;
  /** The peer URLs of the reported process. */
  readonly urls: string;
  /** The advice to store these URLs, as a clause. */
  readonly update: string;
  /** Whether a peer is connected to this member at a new URL. */
  readonly hasMoved: boolean;
}

type ProblemKind = "moved" | "refused" | "duplicate";

function reportsOf(
  id: string,
  kind: ProblemKind,
  peers: readonly MemberFacts[],
): Record<"urls" | "reporter", string>[] {
  const matching = new RegExp(`^(?=.*Remote="${id}")(?=.*problem="${kind}")`);
  return peers.flatMap((peer) => {
    if (peer.metrics.kind === "unknown") return [];
    const values = peer.metrics.value.byLabel("litecd_peer_address_problem", "urls", matching);
    return [...values].flatMap(([urls, value]) => (value === 1 ? { urls, reporter: memberName(peer) } : []));
  });
}

/** Returns a check that describes each member of which other members report this problem. Other checks report unavailable metrics. */
function reportedByPeers(kind: ProblemKind, describe: (problem: Problem) => Finding): Check["run"] {
  const check = (member: MemberFacts, peers: readonly MemberFacts[]): Finding | undefined => {
    const id = member.id.toString(16);
    const reports = reportsOf(id, kind, peers);
    const urls = reports[0]?.urls;
    if (urls === undefined) return undefined;
    const [name, reporters] = [memberName(member), listed([...new Set(reports.map(({ reporter }) => reporter))])];
    const update =
      `'litectl member update ${id} --peer-urls ${shellQuote(urls)}'. If another member is listed with that URL, ` +
      "first update that member to any unused URL, or remove it if it is gone";
    const hasMoved = reportsOf(id, "moved", peers).length > 0;
    return { member: name, ...describe({ name, reporters, urls: shellQuote(urls), update, hasMoved }) };
  };
  return ({ members }) => found(...members.map((member) => check(member, members)));
}

const moved = reportedByPeers("moved", ({ name, update }) => ({
  level: "warning",
  what: `Member ${name} runs at another peer URL than the one in the member list`,
  meaning: "New members, and members that have not reached it since it moved, look for it at the old URL.",
  help: `Run ${update}.`,
}));

const refused = reportedByPeers("refused", ({ name, reporters, urls, update, hasMoved }) => ({
  level: "critical",
  what: `Member ${name} is refused at ${hasMoved ? "a second" : "a new"} peer URL by ${reporters}`,
  meaning: "Another process of this member still responds.",
  help: hasMoved
    ? `The member has moved. Stop the process at ${urls}, which runs on the outdated copy.`
    : `If two processes run, stop the one on the outdated copy. Otherwise run ${update}.`,
}));

const duplicate = reportedByPeers("duplicate", ({ name, reporters, urls }) => ({
  level: "warning",
  what: `A second process was started as member ${name} in the last 15 minutes, according to ${reporters}`,
  meaning: `A data directory or a machine was copied. The process with the peer URL ${urls} was refused, and does not start again.`,
  help: "Check that the cluster has your latest writes before you delete that copy. To move a member, stop it before you copy its data.",
}));

const slowLookupSeconds = 1;

function slowLookup(member: MemberFacts): Finding | undefined {
  const seconds = metricOf(member, "litecd_peer_lookup_seconds") ?? 0;
  if (seconds < slowLookupSeconds) return undefined;
  return {
    level: "warning",
    what: `The last DNS lookup of a peer took ${seconds.toFixed(1)} s on member ${memberName(member)}`,
    meaning: "A name server is slow or down. A restarted member takes that much longer to rejoin.",
    help: "On that machine, time 'getent hosts PEER-HOST', and fix or remove the failing name server in /etc/resolv.conf.",
  };
}

export const addressChecks: readonly Check[] = [
  { name: "member-moved", needs: "more", run: moved },
  { name: "member-address-refused", needs: "more", run: refused },
  { name: "member-copied", needs: "more", run: duplicate },
  { name: "dns-slow", needs: "more", run: ({ members }) => findPerMember(members, slowLookup) },
];
