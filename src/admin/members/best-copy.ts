/** Ranks the copies of a cluster's data after its quorum was lost, and words the steps that recover the cluster from the best one. */

import { compareLogEnds, describeLogEnd, type LogEnd, type MemberPosition } from "../../base/revisions/log-end.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { knownValue } from "../health/types.js";
import type { ReportData } from "../values/report-json.js";
import { diagnoseConnection } from "./endpoint-probe.js";
import { readPage } from "./http-pages.js";
import { metricsAt } from "./leader-from-metrics.js";
import { tryFetch } from "./member-reachability.js";

/** A running member, or the data directory of a stopped one. */
export interface Copy {
  readonly name: string;
  /** A string is the reason why the position is unknown. */
  readonly position: MemberPosition | string;
  /** Set if the member responds without a position, as etcd does. */
  readonly isOpaque?: boolean;
}

export interface Ranking {
  readonly lines: readonly string[];
  readonly data: ReportData;
}

/** Asks a running member for its position. Falls back to what its metrics show. */
export async function fetchCopy(cluster: ConnectedCluster, endpoint: string, name: string): Promise<Copy> {
  const [web, { timeoutMs }] = [cluster.web(endpoint), cluster.deadline()];
  const problem = await diagnoseConnection(web.url);
  if (problem !== undefined) return { name, position: problem };
  const [page, { metrics }] = await Promise.all([
    tryFetch(readPage(web, "/position", timeoutMs).then(({ text }) => JSON.parse(text) as MemberPosition)),
    metricsAt(endpoint, web, timeoutMs),
  ]);
  if (page.kind === "known") return { name, position: page.value };
  const index = knownValue(metrics)?.sum("etcd_server_proposals_committed_total");
  const revision = knownValue(metrics)?.sum("etcd_debugging_mvcc_current_revision");
  if (index === undefined) return { name, position: page.why, isOpaque: page.isFailure !== true };
  return { name, position: `it reports only committed index ${index} and revision ${revision}`, isOpaque: true };
}

const backupName = "the backup";
/** An unknown position sorts last. */
const toEnd = (position: LogEnd | string) => (typeof position === "string" ? { term: -1, index: 0 } : position);

/** `backupUrl` is quoted for a shell. A member does not disclose its own. */
export function rankCopies(copies: readonly Copy[], backupUrl = "BACKUP-URL"): Ranking {
  const positions = copies.flatMap(({ position }) => (typeof position === "string" ? [] : position));
  // The best member is the most likely to know the backup's current timeline.
  const backups = positions.toSorted((a, b) => compareLogEnds(b, a)).flatMap(({ backup }) => backup ?? []);
  const backup = backups.find((end) => typeof end !== "string") ?? backups[0];
  const all: { name: string; position: LogEnd | string }[] = [...copies];
  if (backup !== undefined) all.push({ name: backupName, position: backup });
  all.sort((a, b) => compareLogEnds(toEnd(b.position), toEnd(a.position)));
  const doubt = findDoubt(copies, positions);
  const best = doubt === undefined ? all[0]?.name : undefined;
  const timeline = typeof backup === "object" && backup.timeline ? ` --timeline ${shellQuote(backup.timeline)}` : "";
  const advice = doubt ?? recoverySteps(best ?? "", positions[0]?.isManaged === true, backupUrl + timeline);
  const rows = all.map(({ name, position }) => {
    if (typeof position === "string") return { line: `  ${name}: unknown: ${position}`, data: { name, why: position } };
    const { term, index, revision, revisionMax } = position;
    const data = { name, term, index, revision, revision_max: revisionMax };
    return { line: `  ${name}: ${describeLogEnd(position)}`, data };
  });
  const title = `Copies of the data${best === undefined ? "" : ", best first"}:`;
  return {
    lines: [title, ...rows.map(({ line }) => line), ...advice],
    data: { copies: rows.map(({ data }) => data), best, advice },
  };
}

/** Returns why no copy can be called the best, if so. */
function findDoubt(copies: readonly Copy[], positions: readonly MemberPosition[]): readonly string[] | undefined {
  const differ = (field: "clusterId" | "origin"): boolean =>
    new Set(positions.flatMap((position) => position[field] ?? [])).size > 1;
  if (differ("clusterId") || differ("origin"))
    return ["These copies cannot be ranked: they belong to different clusters, or one was restored or forced."];
  if (positions.length > 0 && !copies.some(({ isOpaque }) => isOpaque === true)) return undefined;
  return [
    "The best copy is unknown, because not every member reports the end of its log.",
    "For litecd, stop the members and run 'litectl utl status DATA-DIR' for each. For etcd, prefer the highest committed index.",
  ];
}

function recoverySteps(best: string, isManaged: boolean, backupSource: string): readonly string[] {
  const first = [
    "If the missing members still have their data, start them: that loses nothing.",
    "A member that is not ranked here may have a better copy: stop it, and run 'litectl utl status DATA-DIR'.",
    `Otherwise make sure that the missing members stay down, and recover from ${best}:`,
  ];
  const join = "start it with its usual 'litecd join' command and a valid token ('litectl token create')";
  const add = "run 'litectl member add NAME --peer-urls URL', and start it with the printed settings";
  if (best !== backupName)
    return [
      ...first,
      "  1. Start that member with --force-new-cluster added to its command. Remove the flag afterwards.",
      `  2. For each other member in turn: stop it, move its data directory away, ${isManaged ? join : add}.`,
    ];
  return [
    ...first,
    "  1. Stop all members, move their data directories away, and run, with --identity KEY-FILE if the backup is encrypted:",
    `       litectl backup restore ${backupSource} --output restored.db`,
    isManaged
      ? "  2. On one machine, add '--snapshot restored.db --ca-keys ca.json' to its 'litecd init' command. Then join the others with its new join-token."
      : "  2. For each member, run this with its own flags, and start it:\n" +
        "       litectl snapshot restore restored.db --data-dir DIR --name NAME --initial-cluster MEMBERS --initial-advertise-peer-urls URL",
  ].flatMap((line) => line.split("\n"));
}
