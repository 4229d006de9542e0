/** Runs `backup verify`, and builds its report. */
import { tmpdir } from "node:os";
import type { ReportData } from "../../admin/values/report-json.js";
import { listSnapshots, readTimeline } from "../../backup/format/catalog.js";
import type { Finding, Span } from "../../backup/format/chains.js";
import { describePoint } from "../../backup/format/errors.js";
import { describeTarget, startingSnapshot, type Target } from "../../backup/format/plan.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { goQuote } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import type { BackupRequest, Verification } from "../../server/offline/index.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { ageProblem } from "../snapshot/max-age.js";
import {
  findingLine,
  findingsData,
  joinLines,
  pointData,
  type Report,
  sourceData,
  spanData,
  timeData,
} from "./backup-report.js";
import { type BackupSource, loadIdentities, withBackupProgress, withBackupStore } from "./backup-source.js";
import {
  canRestore,
  chooseTimeline,
  describeSource,
  describeSpan,
  findTimelines,
  neverAborted,
  readSource,
  suggestTimelines,
  type TimelineSource,
} from "./backup-timelines.js";

export interface VerifyFlags {
  readonly restores: boolean;
  readonly checksAll: boolean;
  /** The values of `--skip-timeline`. */
  readonly skipped: readonly string[];
  /** Empty for the system's temporary directory. */
  readonly tempDir: string;
  /** 0 is no limit. */
  readonly ageNsMax: bigint;
}

interface Verdict extends Verification {
  readonly id: string;
  readonly source: TimelineSource | undefined;
}

export async function verifyBackup(
  { url, identity, timeline: prefix, target }: BackupSource,
  flags: VerifyFlags,
): Promise<{ readonly report: Report; readonly isSound: boolean }> {
  return await withBackupStore(url, async (store) => {
    const identities = flags.restores ? await loadIdentities(identity) : [];
    const ids =
      prefix === ""
        ? withoutSkipped(await findTimelines(store, ""), flags.skipped)
        : [await chooseTimeline(store, prefix)];
    const exempt = await exemptFromTarget(store, ids, target);
    const requests = ids.map((timeline) => ({
      store,
      identities,
      timeline,
      target: exempt.includes(timeline) ? ({ kind: "latest" } as const) : target,
    }));
    if (flags.restores && identities.length === 0) await mapConcurrently(requests, assertPlaintext);
    const verdicts: Verdict[] = [];
    // One at a time, because each trial restore needs space for a whole state.
    for (const request of requests) {
      const note = `the timeline does not have ${describeTarget(target)}, so its latest state was checked`;
      verdicts.push(await verifyTimeline(request, flags, request.target === target ? [] : [note]));
    }
    verdicts.sort((a, b) => (a.spans.at(-1)?.to.timeMs ?? 0) - (b.spans.at(-1)?.to.timeMs ?? 0));
    return { report: toReport(verdicts), isSound: verdicts.every((verdict) => countProblems(verdict) === 0) };
  });
}

function withoutSkipped(all: readonly string[], prefixes: readonly string[]): readonly string[] {
  const wrong = prefixes.find((prefix) => all.filter((id) => id.startsWith(prefix)).length !== 1);
  if (wrong !== undefined)
    throw badArguments(`--skip-timeline ${goQuote(wrong)} must match exactly one of ${all.join(", ")}`);
  const ids = all.filter((id) => !prefixes.some((prefix) => id.startsWith(prefix)));
  if (ids.length === 0) throw badArguments("--skip-timeline leaves no timeline to check");
  return ids;
}

/** Returns the timelines that need not have a point which another one has. A timeline that ends before a time is not exempt: it may be stale. */
async function exemptFromTarget(
  store: ObjectStore,
  ids: readonly string[],
  target: Target,
): Promise<readonly string[]> {
  if (ids.length === 1 || target.kind === "latest") return [];
  const timelines = await mapConcurrently(ids, (id) => readTimeline(store, id, { signal: neverAborted() }));
  const lacking = timelines.filter((timeline) => !canRestore(timeline, target));
  if (lacking.length === ids.length) return [];
  return lacking
    .filter((timeline) => target.kind === "revision" || startingSnapshot(timeline, target) === undefined)
    .map(({ id }) => id);
}

type TimelineRequest = Omit<BackupRequest, "signal">;

async function verifyTimeline(
  request: TimelineRequest,
  { restores, checksAll, tempDir, ageNsMax }: VerifyFlags,
  notes: readonly string[],
): Promise<Verdict> {
  const { store, timeline: id, target } = request;
  const options = { checksAll, tempDir: restores ? tempDir || tmpdir() : undefined };
  const listing = await listSnapshots(store, id, neverAborted());
  // The age is that at the time of the listing. The check itself can take long.
  const startedMs = Date.now();
  const result = await withBackupProgress((tools, controls) =>
    tools.verifyBackup({ ...request, ...controls }, options),
  ).catch((error: unknown) => {
    // A failure of this machine, such as a full disk, must not look like a damaged backup.
    throw error instanceof Failure ? new Failure(ExitCode.BadConnection, error.message, { cause: error }) : error;
  });
  const advice = restores && result.point === undefined ? await suggestTimelines(store, id, target) : undefined;
  const isEmpty = listing.snapshots.length + listing.damaged.length + result.spans.length === 0;
  const warnings = [
    ...notes,
    advice ?? [],
    isEmpty ? "the first snapshot may still be uploading: see 'litectl backup status'" : [],
  ].flat();
  const findings: readonly Finding[] = [
    ...result.findings,
    ...warnings.map((message) => ({ severity: "warning", message }) as const),
    ...checkAge(result.spans, startedMs, ageNsMax),
  ];
  return { ...result, findings, id, source: await readSource(store, listing) };
}

/** A missing flag must not look like a damaged backup. */
async function assertPlaintext({ store, timeline, target }: TimelineRequest): Promise<void> {
  if (startingSnapshot(await listSnapshots(store, timeline, neverAborted()), target)?.isEncrypted !== true) return;
  throw badArguments(
    `timeline ${timeline} of the backup is encrypted: pass the file with its age identity as --identity, or use --skip-restore`,
  );
}

function checkAge(spans: readonly Span[], nowMs: number, ageNsMax: bigint): readonly Finding[] {
  const newest = spans.at(-1)?.to;
  if (newest === undefined) return [];
  const problem = ageProblem(nowMs - newest.timeMs, ageNsMax);
  if (problem === undefined) return [];
  return [{ severity: "error", message: `the newest point, ${describePoint(newest)}, ${problem}` }];
}

function countProblems({ findings }: Verdict): number {
  return findings.filter(({ severity }) => severity === "error").length;
}

/** The top-level data describes the newest timeline that has failed, or else the newest. Its problems and warnings are those of all. */
function toReport(verdicts: readonly Verdict[]): Report {
  const isSeveral = verdicts.length > 1;
  const failed = verdicts.filter((verdict) => countProblems(verdict) > 0);
  const summary =
    failed.length === 0
      ? [`All ${verdicts.length} timelines passed.`]
      : [
          `${failed.length} of ${verdicts.length} timelines failed: ${failed.map(({ id }) => id).join(", ")}`,
          "If no cluster writes to a timeline any more, pass --skip-timeline ID. Keep its objects: they may be a running cluster's earlier history.",
        ];
  const sections = [...verdicts.map((verdict) => verdictLines(verdict, isSeveral)), ...(isSeveral ? [summary] : [])];
  const all = verdicts.flatMap(({ id, findings }) =>
    findings.map(({ severity, message }) => ({
      severity,
      message: isSeveral ? `timeline ${id}: ${message}` : message,
    })),
  );
  const main = verdictData((failed.at(-1) ?? verdicts.at(-1)) as Verdict);
  return {
    kind: "report",
    text: sections.map(joinLines).join("\n"),
    data: { ...main, ...findingsData(all), timelines: verdicts.length, results: verdicts.map(verdictData) },
    table: {
      columns: ["TIMELINE", "REVISION", "TIME", "HASHES", "CHECKSUMS", "RESULT"],
      rows: verdicts.flatMap(verdictRows),
    },
  };
}

function verdictLines(verdict: Verdict, showsSource: boolean): readonly string[] {
  const { id, source, findings, spans, objects, checked, point } = verdict;
  const problems = countProblems(verdict);
  const replayed = point && `${point.entries} log ${point.entries === 1 ? "entry" : "entries"} replayed`;
  const matched = point && `${point.hashes} recorded ${point.hashes === 1 ? "hash" : "hashes"} matched`;
  const passed =
    findings.length === 0 ? "No problem found." : `Passed with ${formatCount(findings.length, "warning")}.`;
  return [
    `Timeline ${id}${showsSource && source !== undefined ? `: ${describeSource(source)}` : ""}`,
    ...spans.map((span) => `  ${describeSpan(span)}`),
    `Checksums: ${checked} of ${formatCount(objects, "object")} verified`,
    ...(point === undefined ? [] : [`Trial restore: ${describePoint(point)}; ${replayed}, ${matched}`]),
    ...findings.map(findingLine),
    problems === 0 ? passed : `${formatCount(problems, "problem")} found.`,
  ];
}

function verdictData(verdict: Verdict): ReportData {
  const { id, source, findings, spans, objects, checked, point } = verdict;
  const restored = point && { ...pointData(point), entries: point.entries, hashes: point.hashes };
  const facts = { sound: countProblems(verdict) === 0, spans: spans.map(spanData), objects, checked, restored };
  return { timeline: id, ...sourceData(source), ...facts, ...findingsData(findings) };
}

function verdictRows({ id, findings, objects, checked, point }: Verdict): string[][] {
  const row = [id, point?.revision, point && timeData(point.timeMs), point?.hashes, `${checked} of ${objects}`];
  return (findings.length === 0 ? ["No problem found."] : findings.map(findingLine)).map((result, at) => [
    ...row.map((cell) => (at === 0 ? String(cell ?? "-") : "")),
    result,
  ]);
}
