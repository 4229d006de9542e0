/** Formats a measurement of `litectl top` as text, JSON or a table. */

import type { PrefixWrites } from "../../admin/keys/write-counter.js";
import type { Measurement, MemberLoad } from "../../admin/members/load-sampler.js";
import { memberName } from "../../admin/members/member-name.js";
import type { ReportData } from "../../admin/values/report-json.js";
import { formatCount, humanSize } from "../../base/text/format-numbers.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { cellWidth } from "../terminal/display-width.js";
import { oneLineOnTerminal } from "../terminal/streams.js";
import type { ResultOf } from "./results.js";

const memberColumns = ["MEMBER", "ROLE", "CALLS/S", "READ", "FSYNC", "SIZE", "IN USE", "QUOTA"];

/** Formats the cluster summary, the members, and at most `prefixesMax` key prefixes. */
export function measurementLines(measurement: Measurement, prefixesMax: number): readonly string[] {
  const { members } = measurement;
  return [
    headline(measurement),
    "",
    ...aligned([memberColumns, ...members.map(memberCells)], ["left", "left"]),
    ...members.flatMap((member) => (member.problem === undefined ? [] : [`${memberName(member)}: ${member.problem}`])),
    "",
    ...prefixLines(measurement, prefixesMax),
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

const absent = "-";

/** Rates below 10 get one decimal place. */
function rate(perSecond: number | undefined): string {
  return perSecond === undefined ? absent : perSecond.toFixed(perSecond > 0 && perSecond < 10 ? 1 : 0);
}

function inMs(ms: number | undefined): string {
  return ms === undefined ? absent : `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
}

function size(bytes: bigint | undefined): string {
  return bytes === undefined ? absent : humanSize(bytes);
}

/** Aligns columns, separated by two spaces. Columns that `sides` does not list are numeric and right-aligned. */
function aligned(rows: readonly (readonly string[])[], sides: readonly ("left" | "right")[]): readonly string[] {
  const widths = rows[0]?.map((_, at) => Math.max(...rows.map((row) => cellWidth(row[at] ?? "")))) ?? [];
  return rows.map((row) => {
    const cells = row.map((cell, at) => {
      const padding = " ".repeat((widths[at] ?? 0) - cellWidth(cell));
      return sides[at] === "left" ? cell + padding : padding + cell;
    });
    return cells.join("  ").trimEnd();
  });
}

/** Maximum number of key prefixes printed outside full-screen mode. */
const printedPrefixesMax = 10;

export function measurementReport(measurement: Measurement): ResultOf<"report"> {
  const { time, seconds, revision, revisionsPerSecond, members, parts, partsProblem } = measurement;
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
    id,
    name,
    role,
    error: problem,
    calls_per_second: rounded(callsPerSecond),
    read_ms: rounded(readMs),
    fsync_ms: rounded(fsyncMs),
    size_bytes: sizeBytes,
    in_use_bytes: inUseBytes,
    quota_bytes: quotaBytes,
  };
}

function rounded<Value extends number | undefined>(value: Value): Value {
  return (value === undefined ? value : Math.round(value * 1_000) / 1_000) as Value;
}
