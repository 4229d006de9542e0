/** The report of `backup list`. */

import type { Timeline } from "../../backup/format/catalog.js";
import { archivedObjects, lastIndex, type Survey, surveyTimeline } from "../../backup/format/chains.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import { readSettledTimeline } from "../../backup/format/settled-listing.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { formatCount, humanSize } from "../../base/text/format-numbers.js";
import { ProgressLine } from "../terminal/progress-line.js";
import { findingLine, findingsData, joinLines, type Report, sourceData, spanData, timeData } from "./backup-report.js";
import { withBackupStore } from "./backup-source.js";
import {
  describeSource,
  describeSpan,
  findTimelines,
  neverAborted,
  printable,
  readSource,
  type TimelineSource,
} from "./backup-timelines.js";

interface Summary extends Survey {
  readonly timeline: Timeline;
  readonly source: TimelineSource | undefined;
  readonly bytes: number;
  readonly encryption: "none" | "age" | "partial";
}

export async function listBackup(
  url: string,
  { timeline: prefix, objects }: { readonly timeline: string; readonly objects: boolean },
): Promise<Report> {
  const all = await withBackupStore(url, async (store) => {
    const ids = await findTimelines(store, prefix);
    const read = async (id: string): Promise<Summary> => {
      const timeline = await readSettledTimeline(store, id, neverAborted());
      return summarize(timeline, await readSource(store, timeline));
    };
    return await ProgressLine.during(
      () => "listing the backup",
      () => mapConcurrently(ids, read),
    );
  });
  all.sort((a, b) => (a.spans.at(-1)?.to.timeMs ?? 0) - (b.spans.at(-1)?.to.timeMs ?? 0));
  return {
    kind: "report",
    text: all.map((summary) => joinLines(summaryLines(summary, objects))).join("\n"),
    data: { timelines: all.map((summary) => summaryData(summary, objects)) },
    table: objects
      ? { columns: objectColumns, rows: all.flatMap(({ timeline }) => objectRows(timeline)) }
      : { columns: spanColumns, rows: all.flatMap(spanRows) },
  };
}

function summarize(timeline: Timeline, source: TimelineSource | undefined): Summary {
  const objects = [...timeline.snapshots, ...timeline.segments];
  const encrypted = objects.filter(({ isEncrypted }) => isEncrypted).length;
  return {
    ...surveyTimeline(timeline),
    timeline,
    source,
    bytes: objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    encryption: encrypted === 0 ? "none" : encrypted === objects.length ? "age" : "partial",
  };
}

const encryptionTexts = { none: "not encrypted", age: "encrypted", partial: "partly encrypted" } as const;

function summaryLines(
  { timeline, source, spans, findings, bytes, encryption }: Summary,
  withObjects: boolean,
): string[] {
  const { id, snapshots, segments } = timeline;
  const facts = [
    formatCount(snapshots.length, "snapshot"),
    isAgentTimeline(id) ? "no log" : formatCount(segments.length, "log segment"),
    humanSize(BigInt(bytes)),
    encryptionTexts[encryption],
  ];
  const objects = (withObjects ? objectRows(timeline) : []).map(
    ([, kind = "", revision = "", time = "", size = "", name]) =>
      `${kind.padEnd(8)}  ${revision.padStart(10)}  ${time.padEnd(24)}  ${size.padStart(6)}  ${name}`,
  );
  const details = [
    ...(source === undefined ? [] : [describeSource(source)]),
    ...spans.map(describeSpan),
    ...findings.map(findingLine),
    ...objects,
  ];
  return [`Timeline ${id}: ${facts.join(", ")}`, ...details.map((line) => `  ${line}`)];
}

function summaryData({ timeline, source, spans, findings, bytes, encryption }: Summary, withObjects: boolean) {
  const { id, snapshots, segments } = timeline;
  return {
    id,
    ...sourceData(source),
    spans: spans.map(spanData),
    snapshots: snapshots.length,
    segments: segments.length,
    bytes,
    encryption,
    ...findingsData(findings),
    objects: withObjects ? objectsData(timeline) : undefined,
  };
}

/** The revision and the time are those at the object's end. A segment may lack either. */
function objectsData(timeline: Timeline) {
  const archived = new Set(archivedObjects(timeline).map(({ object }) => object));
  return [...timeline.segments, ...timeline.snapshots]
    .toSorted((a, b) => lastIndex(a) - lastIndex(b))
    .map((object) => ({
      kind: "first" in object ? "log" : "snapshot",
      revision: object.revision === 0 ? undefined : object.revision,
      time: timeData("first" in object ? object.toMs : object.timeMs),
      bytes: object.sizeBytes,
      name: object.name,
      archived: archived.has(object) || undefined,
    }));
}

const objectColumns = ["TIMELINE", "KIND", "REVISION", "TIME", "SIZE", "NAME"];

function objectRows(timeline: Timeline): string[][] {
  return objectsData(timeline).map(({ kind, revision = "-", time = "-", bytes, name, archived }) => {
    return [
      timeline.id,
      kind,
      String(revision),
      time,
      humanSize(BigInt(bytes)),
      printable(archived ? `${name} (archived)` : name),
    ];
  });
}

const spanColumns = [
  "TIMELINE",
  "FROM",
  "TO",
  "REVISIONS",
  "SNAPSHOTS",
  "SIZE",
  "ENCRYPTION",
  "PROBLEMS",
  "WARNINGS",
  "SOURCE",
];

/** One row for each span. The timeline's totals are in its first row. */
function spanRows({ timeline: { id, snapshots }, source, spans, findings, bytes, encryption }: Summary): string[][] {
  const problems = findings.filter(({ severity }) => severity === "error").length;
  const totals = [
    snapshots.length,
    humanSize(BigInt(bytes)),
    encryption,
    problems,
    findings.length - problems,
    source === undefined ? "-" : describeSource(source),
  ].map(String);
  const cells = spans.map(({ from, to }) => [
    timeData(from.timeMs) ?? "-",
    timeData(to.timeMs) ?? "-",
    `${from.revision}-${to.revision}${to.isRevisionMin === true ? "+" : ""}`,
  ]);
  return (cells.length === 0 ? [["-", "-", "-"]] : cells).map((span, at) => [
    id,
    ...span,
    ...totals.map((total) => (at === 0 ? total : "")),
  ]);
}
