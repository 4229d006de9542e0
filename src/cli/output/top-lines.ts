/** Formats a measurement of `litectl top` as text, JSON or a table. */

import type { PrefixWrites } from "../../admin/keys/write-counter.js";
import { missingLines } from "../../admin/members/cluster-clients.js";
import type { Measurement, MemberLoad } from "../../admin/members/load-sampler.js";
import { memberName } from "../../admin/members/member-name.js";
import type { ReportData } from "../../admin/values/report-json.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { oneLineOnTerminal } from "../terminal/streams.js";
import { busiestClientLines, busiestPrefixLines, clientData, prefixData } from "./client-lines.js";
import { aligned, inMs, rate, rounded, size } from "./figures.js";
import type { ResultOf } from "./results.js";

const memberColumns = ["MEMBER", "ROLE", "CALLS/S", "READ", "FSYNC", "SIZE", "IN USE", "QUOTA"];

/** Formats the cluster summary, the members, and the busiest clients and key prefixes, for a screen with `rowsMax` rows. */
export function measurementLines(measurement: Measurement, rowsMax: number): readonly string[] {
  const { members, clients } = measurement;
  const clientLines =
    clients.reported === 0 ? [] : [...busiestClientLines(clients, Math.max(5, Math.floor(rowsMax / 3))), ""];
  const unreported = clients.missing.filter(({ member }) =>
    members.some((one) => memberName(one) === member && one.role !== "silent"),
  );
  return [
    headline(measurement),
    "",
    ...aligned([memberColumns, ...members.map(memberCells)], ["left", "left"]),
    ...members.flatMap((member) => (member.problem === undefined ? [] : [`${memberName(member)}: ${member.problem}`])),
    ...(clients.reported === 0 ? [] : missingLines({ ...clients, missing: unreported })),
    "",
    ...clientLines,
    ...(measurement.seesAllClients ? busiestPrefixLines(clients, rowsMax) : prefixLines(measurement, rowsMax)),
  ].map(oneLineOnTerminal);
}

function prefixLines({ parts, partsProblem, seconds }: Measurement, prefixesMax: number): readonly string[] {
  if (partsProblem !== undefined) return [`Cannot count writes per prefix: ${partsProblem}`];
  if (parts.length === 0) return ["No keys were written."];
  return aligned(
    [["WRITES/S", "KEYS"], ...parts.slice(0, prefixesMax).map((part) => prefixCells(part, seconds))],
    ["right", "left"],
  );
}

function headline({ members, revision, revisionsPerSecond, time }: Measurement): string {
  const leader = members.find(({ role }) => role === "leader");
  const isUnknown = members.some(({ role }) => role === "unknown");
  return [
    `${time.toISOString().slice(11, 19)}  ${formatCount(members.length, "member")}`,
    ...(leader === undefined ? [isUnknown ? "unknown leader" : "no leader"] : [`leader ${memberName(leader)}`]),
    ...(revision === undefined ? [] : [`revision ${revision}`]),
    ...(revisionsPerSecond === undefined ? [] : [`${rate(revisionsPerSecond)} revisions/s`]),
  ].join(", ");
}

function memberCells(member: MemberLoad): readonly string[] {
  const { role, callsPerSecond, readMs, fsyncMs, sizeBytes, inUseBytes, quotaBytes } = member;
  return [
    memberName(member),
    role,
    rate(callsPerSecond),
    inMs(readMs),
    inMs(fsyncMs),
    ...[sizeBytes, inUseBytes, quotaBytes].map(size),
  ];
}

function prefixCells({ prefix, writes }: PrefixWrites, seconds: number): readonly string[] {
  return [rate(writes / seconds), prefix === undefined ? "(others)" : escapeToOneLine(prefix)];
}

/** Maximum number of clients and of key prefixes printed outside full-screen mode. */
const printedPrefixesMax = 10;

export function measurementReport(measurement: Measurement): ResultOf<"report"> {
  const { time, seconds, revision, revisionsPerSecond, members, parts, partsProblem, clients } = measurement;
  const hasClients = clients.reported > 0;
  const data: ReportData = {
    time: time.toISOString(),
    seconds: rounded(seconds),
    revision,
    revisions_per_second: rounded(revisionsPerSecond),
    members: members.map(memberData),
    keys: parts.slice(0, printedPrefixesMax).map(({ prefix, writes }) => {
      return { prefix, writes_per_second: rounded(writes / seconds) };
    }),
    keys_error: partsProblem,
    clients: hasClients ? clients.clients.slice(0, printedPrefixesMax).map(clientData) : undefined,
    prefixes: hasClients ? clients.prefixes.slice(0, printedPrefixesMax).map(prefixData) : undefined,
    clients_error: hasClients ? missingLines(clients).join("; ") || undefined : undefined,
  };
  return {
    kind: "report",
    text: `${measurementLines(measurement, printedPrefixesMax).join("\n")}\n`,
    data,
    table: { columns: memberColumns, rows: members.map(memberCells) },
  };
}

function memberData(member: MemberLoad): ReportData {
  const { id, name, role, problem, callsPerSecond, readMs, fsyncMs, sizeBytes, inUseBytes, quotaBytes } = member;
  return {
    id: String(id),
    name,
    role,
    error: problem,
    calls_per_second: rounded(callsPerSecond),
    read_ms: rounded(readMs),
    // On tmpfs, an fsync takes less than a microsecond.
    fsync_ms: rounded(fsyncMs, 6),
    size_bytes: sizeBytes,
    in_use_bytes: inUseBytes,
    quota_bytes: quotaBytes,
  };
}
