/** Implements `history --prefix`, and the history of one key from a time or revision onwards. */
import { type ChangeSource, type KeyChange, startOfRevision } from "../../admin/changes/change.js";
import { currentRevision, readChanges } from "../../admin/changes/change-log.js";
import { MomentReader } from "../../admin/changes/moment-reader.js";
import { toEntry } from "../../admin/changes/whole-history.js";
import type { HistoryEntry } from "../../admin/keys/key-history.js";
import { clipIntervals } from "../../admin/keys/readable-keys.js";
import { type Interval, keyBytes } from "../../base/keys/keys.js";
import { ExitCode, Failure } from "../failure.js";
import { printReport, type ReportItem } from "../output/report.js";
import { readableIntervals } from "../session/readable-keys.js";
import type { Session } from "../session/session.js";

interface HistoryPlan {
  readonly keys: Interval;
  /** The first revision to print. */
  readonly from: bigint;
  readonly report: (entry: HistoryEntry, key: Uint8Array) => ReportItem;
}

/**
 * Prints the changes up to the revision at which the command started. Returns whether anything was printed. Throws Failure (exit code 1)
 * if the store has not reached the revision before `from`.
 */
export async function printChanges(session: Session, { keys, from, report }: HistoryPlan): Promise<boolean> {
  const intervals = clipIntervals(await readableIntervals(session, keys), keys);
  const source: ChangeSource = { client: session.client, intervals, options: session.longDeadline() };
  const revision = await currentRevision(source);
  if (from > revision + 1n)
    throw new Failure(ExitCode.Error, `revision ${from} is in the future: the current revision is ${revision}`);
  const moments = new MomentReader(session.client, intervals);
  const span = { after: startOfRevision(from), before: startOfRevision(revision + 1n) };
  let hasPrinted = false;
  for await (const part of readChanges(source, span)) {
    hasPrinted = true;
    if (part.kind === "compacted") {
      await printReport(session, [report(part, keyBytes(keys.start))]);
      continue;
    }
    const known = await moments.read(part.changes, source.options);
    for (const changes of inWrites(part.changes)) {
      const items = changes.map((change) => report(toEntry(change, known.get(change.revision)), keyBytes(change.key)));
      await printReport(session, items);
    }
  }
  return hasPrinted;
}

/** Approximate size of one write to stdout. A single revision can have any number of changes. */
const writeBytesMax = 256 * 1024;
const lineBytes = 200;

function* inWrites(changes: readonly KeyChange[]): Generator<readonly KeyChange[]> {
  let [start, size] = [0, 0];
  for (const [at, { before, after }] of changes.entries()) {
    size += lineBytes + (before?.length ?? 0) + (after?.value.length ?? 0);
    if (size < writeBytesMax && at < changes.length - 1) continue;
    yield changes.slice(start, at + 1);
    [start, size] = [at + 1, 0];
  }
}
