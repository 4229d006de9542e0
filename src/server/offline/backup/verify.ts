/** Verifies one timeline of a backup: its listing, the checksums of its objects, and a trial restore. */
import { type Damage, readTimeline, type Timeline, withDamage } from "../../../backup/format/catalog.js";
import { lastIndex, type Survey, surveyTimeline } from "../../../backup/format/chains.js";
import { BackupRefused, DamagedObject } from "../../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../../backup/format/names.js";
import { fetchSegment } from "../../../backup/format/segment.js";
import { checkSnapshot, readManifest } from "../../../backup/format/snapshot.js";
import { formatCount } from "../../../base/format-numbers.js";
import { mapConcurrently } from "../../../base/map-concurrently.js";
import { inTemporaryFolder } from "./destinations.js";
import { KeyCheck } from "./key-check.js";
import { rebuildState } from "./rebuild.js";
import type { BackupRequest, ReachedPoint } from "./types.js";

export interface VerifyOptions {
  /** The directory for the trial restore, or undefined to skip it. */
  readonly tempDir: string | undefined;
  /** Whether to download the objects that the trial restore does not need. */
  readonly checksAll: boolean;
}

/** The spans are what can be restored without the damaged objects. */
export interface Verification extends Survey {
  /** The number of snapshots and segments in the listing, and of those whose checksum has matched. */
  readonly objects: number;
  readonly checked: number;
  /** Undefined if the trial restore was skipped or has failed. */
  readonly point: ReachedPoint | undefined;
}

/** A problem of the backup is a finding. Rejects only if the check cannot be made, for example with StoreError. */
export async function verifyBackup(given: BackupRequest, { tempDir, checksAll }: VerifyOptions): Promise<Verification> {
  const { store, timeline: id, signal } = given;
  const listed = await readTimeline(store, id, { signal });
  const [checked, damaged] = [new Set<string>(), new Map<string, string>()];
  const request = {
    ...given,
    onChecked: (name: string) => checked.add(name),
    onDamage: ({ object, message }: DamagedObject) => damaged.set(object, message),
  };
  const trial = tempDir === undefined ? undefined : await tryRestore(request, listed, tempDir);
  const isDone = (object: Segment | Snapshot): boolean =>
    checked.has(object.name) ||
    damaged.has(object.name) ||
    ("manifestName" in object && damaged.has(object.manifestName));
  const all = [...listed.snapshots, ...listed.segments];
  const isRefused = trial instanceof BackupRefused;
  // A wrong key has already failed the trial restore.
  const keys = trial === undefined || isRefused ? undefined : new KeyCheck(request);
  const others = checksAll ? all.filter((object) => !isDone(object)) : [];
  await checkObjects(request, others, keys);
  const point = isRefused ? undefined : trial;
  const checkedIndex = all.reduce((end, object) => Math.max(end, lastIndex(object)), point?.index ?? 0);
  const { spans, findings } = surveyUpTo(await confirmDamage(request, listed, damaged), checkedIndex);
  const result: Verification = {
    findings: [
      // The refusal quotes the damage that caused it.
      ...findings.filter(({ message }) => !(isRefused && trial.message.includes(message))),
      ...(isRefused ? [{ severity: "error", message: trial.message } as const] : (keys?.findings() ?? [])),
    ],
    spans,
    objects: all.length + listed.damaged.length,
    checked: all.filter(({ name }) => checked.has(name)).length,
    point,
  };
  return checksAll ? explainUnchecked(result) : result;
}

/** Without an error, an object can only have gone unchecked because it was deleted during the run and is no longer needed. */
function explainUnchecked(result: Verification): Verification {
  const { findings, objects, checked } = result;
  if (checked === objects || findings.some(({ severity }) => severity === "error")) return result;
  const message = `${formatCount(objects - checked, "object")} expired during the check`;
  return { ...result, findings: [...findings, { severity: "warning", message }] };
}

async function tryRestore(
  request: BackupRequest,
  listed: Timeline,
  tempDir: string,
): Promise<ReachedPoint | BackupRefused> {
  try {
    return await inTemporaryFolder(tempDir, (dir) => rebuildState(dir, request, listed));
  } catch (error) {
    if (error instanceof BackupRefused) return error;
    throw error;
  }
}

async function checkObjects(
  request: BackupRequest,
  objects: readonly (Segment | Snapshot)[],
  keys: KeyCheck | undefined,
): Promise<void> {
  const total = objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  let done = 0;
  const onBytes = (bytes: number): void => request.onProgress?.({ step: "checksums", done: (done += bytes), total });
  // After a failure, the other downloads end too.
  const failures: unknown[] = [];
  await mapConcurrently(objects, async (object) => {
    if (failures.length > 0) return;
    try {
      request.signal.throwIfAborted();
      if ("first" in object) {
        const stored = await fetchSegment(object, request);
        onBytes(stored.length);
        await keys?.checkSegment(object, stored);
      } else {
        const manifest = await readManifest(object, request);
        await checkSnapshot(object, { ...request, manifest, onBytes });
        await keys?.checkSnapshot(object, manifest);
      }
      request.onChecked?.(object.name);
    } catch (error) {
      if (error instanceof DamagedObject) request.onDamage?.(error);
      else failures.push(error);
    }
  });
  if (failures.length > 0) throw failures[0];
}

/**
 * Returns the timeline without the damaged objects. Retention can delete objects during a listing or a download, and an upload can be about
 * to finish, so a second listing must confirm the findings.
 */
async function confirmDamage(
  request: BackupRequest,
  listed: Timeline,
  damaged: ReadonlyMap<string, string>,
): Promise<Timeline> {
  const first = withDamage(listed, damaged);
  if (damaged.size === 0 && surveyTimeline(first).findings.length === 0) return first;
  const second = withDamage(await readTimeline(request.store, listed.id, request), damaged);
  // Retention deletes nothing after the oldest snapshot. Without this, the loss of the newest object would look like an earlier end.
  const oldest = second.snapshots[0]?.index ?? -1;
  const confirmed = new Set(second.damaged.map(({ object }) => object.name));
  const isLost = ({ object }: Damage): boolean => lastIndex(object) > oldest && !confirmed.has(object.name);
  return { ...second, damaged: [...second.damaged, ...first.damaged.filter(isLost)] };
}

/** The spans end at the last checked index, because objects that were stored during the check are not verified. */
function surveyUpTo(timeline: Timeline, index: number): Survey {
  const isOld = (object: Segment | Snapshot): boolean => lastIndex(object) <= index;
  const old = { ...timeline, snapshots: timeline.snapshots.filter(isOld), segments: timeline.segments.filter(isOld) };
  return { spans: surveyTimeline(old).spans, findings: surveyTimeline(timeline).findings };
}
