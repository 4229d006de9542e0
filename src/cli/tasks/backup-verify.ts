/** Runs `backup verify`, and builds its report. */
import { tmpdir } from "node:os";
import { listSnapshots } from "../../backup/format/catalog.js";
import type { Finding, Span } from "../../backup/format/chains.js";
import { describePoint } from "../../backup/format/errors.js";
import { startingSnapshot, type Target } from "../../backup/format/plan.js";
import type { ObjectStore } from "../../backup/store/types.js";
import { formatCount } from "../../base/format-numbers.js";
import { mapConcurrently } from "../../base/map-concurrently.js";
import type { Verification } from "../../server/offline/index.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { findingLine, findingsData, joinLines, pointData, type Report, spanData, timeData } from "./backup-report.js";
import { type BackupSource, loadIdentities, withBackupProgress, withBackupStore } from "./backup-source.js";
import {
  chooseTimeline,
  describeSpan,
  findTimelines,
  neverAborted,
  readTimelineEnd,
  suggestTimelines,
} from "./backup-timelines.js";
import { ageProblem } from "./max-age.js";

export interface VerifyFlags {
  readonly restores: boolean;
  readonly checksAll: boolean;
  /** Empty for the system's temporary directory. */
  readonly tempDir: string;
  /** 0 is no limit. */
  readonly ageNsMax: bigint;
}

interface Choice {
  readonly id: string;
  /** The number of timelines that `id` was chosen from. */
  readonly among: number;
}

export async function verifyBackup(
  { url, identity, timeline: prefix, target }: BackupSource,
  { restores, checksAll, tempDir, ageNsMax }: VerifyFlags,
): Promise<{ readonly report: Report; readonly isSound: boolean }> {
  return await withBackupStore(url, async (store) => {
    const identities = restores ? await loadIdentities(identity) : [];
    const choice = prefix === "" ? await newestTimeline(store) : { id: await chooseTimeline(store, prefix), among: 1 };
    if (restores && identities.length === 0) await assertPlaintext(store, choice.id, target);
    const options = { checksAll, tempDir: restores ? tempDir || tmpdir() : undefined };
    // The age is that at the time of the listing. The check itself can take long.
    const startedMs = Date.now();
    const result = await withBackupProgress((tools, controls) =>
      tools.verifyBackup({ store, identities, target, timeline: choice.id, ...controls }, options),
    ).catch((error: unknown) => {
      // A failure of this machine, such as a full disk, must not look like a damaged backup.
      throw error instanceof Failure ? new Failure(ExitCode.BadConnection, error.message, { cause: error }) : error;
    });
    const advice =
      restores && result.point === undefined ? await suggestTimelines(store, choice.id, target) : undefined;
    const findings: readonly Finding[] = [
      ...result.findings,
      ...(advice === undefined ? [] : [{ severity: "warning", message: advice } as const]),
      ...checkAge(result.spans, startedMs, ageNsMax),
    ];
    const isSound = findings.every(({ severity }) => severity !== "error");
    return { report: toReport(choice, { ...result, findings }), isSound };
  });
}

/** A missing flag must not look like a damaged backup. */
async function assertPlaintext(store: ObjectStore, timeline: string, target: Target): Promise<void> {
  if (startingSnapshot(await listSnapshots(store, timeline, neverAborted()), target)?.isEncrypted !== true) return;
  throw badArguments(
    "the backup is encrypted: pass the file with its age identity as --identity, or use --skip-restore",
  );
}

/** A monitor cannot reply to a prompt. */
async function newestTimeline(store: ObjectStore): Promise<Choice> {
  const ids = await findTimelines(store, "");
  if (ids.length === 1) return { id: ids[0] as string, among: 1 };
  const ends = await mapConcurrently(ids, (id) => readTimelineEnd(store, id));
  return { id: ends.reduce((newest, end) => (end.timeMs > newest.timeMs ? end : newest)).id, among: ids.length };
}

function checkAge(spans: readonly Span[], nowMs: number, ageNsMax: bigint): readonly Finding[] {
  const newest = spans.at(-1)?.to;
  if (newest === undefined) return [];
  const problem = ageProblem(nowMs - newest.timeMs, ageNsMax);
  if (problem === undefined) return [];
  return [{ severity: "error", message: `the newest point, ${describePoint(newest)}, ${problem}` }];
}

function toReport({ id, among }: Choice, { findings, spans, objects, checked, point }: Verification): Report {
  const problems = findings.filter(({ severity }) => severity === "error").length;
  const replayed = point && `${point.entries} log ${point.entries === 1 ? "entry" : "entries"} replayed`;
  const matched = point && `${point.hashes} recorded ${point.hashes === 1 ? "hash" : "hashes"} matched`;
  const passed =
    findings.length === 0 ? "No problem found." : `Passed with ${formatCount(findings.length, "warning")}.`;
  const text = joinLines([
    among === 1
      ? `Timeline ${id}`
      : `Timeline ${id}, which has the newest write of ${among} timelines; use --timeline for another`,
    ...spans.map((span) => `  ${describeSpan(span)}`),
    `Checksums: ${checked} of ${formatCount(objects, "object")} verified`,
    ...(point === undefined ? [] : [`Trial restore: ${describePoint(point)}; ${replayed}, ${matched}`]),
    ...findings.map(findingLine),
    problems === 0 ? passed : `${formatCount(problems, "problem")} found.`,
  ]);
  const restored = point && { ...pointData(point), entries: point.entries, hashes: point.hashes };
  const data = {
    timeline: id,
    timelines: among,
    sound: problems === 0,
    spans: spans.map(spanData),
    objects,
    checked,
    restored,
  };
  const row = [id, point?.revision, point && timeData(point.timeMs), point?.hashes, `${checked} of ${objects}`];
  const table = {
    columns: ["TIMELINE", "REVISION", "TIME", "HASHES", "CHECKSUMS", "RESULT"],
    rows: (findings.length === 0 ? ["No problem found."] : findings.map(findingLine)).map((result, at) => [
      ...row.map((cell) => (at === 0 ? String(cell ?? "-") : "")),
      result,
    ]),
  };
  return { kind: "report", text, data: { ...data, ...findingsData(findings) }, table };
}
