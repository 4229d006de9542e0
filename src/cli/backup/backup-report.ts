/** The parts that the reports of `backup list`, `backup verify` and `backup restore` share. */
import type { ReportData } from "../../admin/values/report-json.js";
import type { Finding, Span } from "../../backup/format/chains.js";
import { describeTime, type RestorePoint } from "../../backup/format/errors.js";
import type { Result } from "../output/results.js";
import { printable, type TimelineSource } from "./backup-timelines.js";

export type Report = Extract<Result, { kind: "report" }>;

/** Returns undefined for an unknown time. */
export function timeData(ms: number): string | undefined {
  return ms === 0 ? undefined : describeTime(ms);
}

export function pointData({ revision, timeMs, index, isRevisionMin }: RestorePoint): ReportData {
  return {
    revision,
    time: timeData(timeMs),
    index,
    ...(isRevisionMin === true ? { revision_or_later: true } : {}),
  };
}

export function spanData({ from, to }: Span): ReportData {
  return { from: pointData(from), to: pointData(to) };
}

export function sourceData(source: TimelineSource | undefined): ReportData {
  const [writer, first] = [source?.writer, source?.firstWriter].map(
    (one) => one && { name: one.name, host: one.host, client_urls: one.clientUrls },
  );
  return { cluster_id: source?.clusterId, writer, first_writer: first };
}

export function findingsData(findings: readonly Finding[]): ReportData {
  const messages = (wanted: Finding["severity"]): string[] =>
    findings.filter(({ severity }) => severity === wanted).map(({ message }) => message);
  return { problems: messages("error"), warnings: messages("warning") };
}

export function findingLine({ severity, message }: Finding): string {
  return `${severity === "error" ? "Problem" : "Warning"}: ${printable(message)}`;
}

export function joinLines(lines: readonly string[]): string {
  return lines.map((line) => `${line}\n`).join("");
}
