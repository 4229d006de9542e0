/** Checks that every point of the retention period can be restored. An inspection covers only the newest chain, and reads no data. */
import {
  type Damage,
  listSnapshots,
  listStartMarkers,
  type SnapshotListing,
  sizeDamage,
  type Timeline,
  withDamage,
} from "../../backup/format/catalog.js";
import { explainEnd, type Finding, followChain, lastIndex, lostSnapshots } from "../../backup/format/chains.js";
import { type DamagedObject, describePoint, describeRetrieved, type RestorePoint } from "../../backup/format/errors.js";
import { logFolder, parseSegmentName, type Segment, type Snapshot, segmentsFrom } from "../../backup/format/names.js";
import { markStart } from "../../backup/format/retention.js";
import { explainShortenedChain, findManifest, type Manifest } from "../../backup/format/snapshot.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { OpenChain } from "./open-chain.js";
import type { ShipperOptions } from "./types.js";

export interface Audit {
  readonly timeline: string;
  readonly hasRead: boolean;
  /** The number of listed segments. */
  readonly objects: number;
  /** The start of the newest unbroken span. */
  readonly since: RestorePoint | undefined;
  /** Why the newest snapshot or a later segment cannot be read. Another snapshot repairs that. */
  readonly newestDamage: string | undefined;
  /** The newest loss of restore points within the period. */
  readonly loss: string | undefined;
  readonly warnings: readonly string[];
}

interface Scan extends Timeline {
  readonly objects: number;
  readonly newestDamage: string | undefined;
}

interface AuditRun {
  /** Whether objects are downloaded, and not only listed. Those whose last read failed always are. */
  readonly reads: boolean;
  readonly signal: AbortSignal;
}

const warningsMax = 5;

/** Rejects with StoreError. */
export async function auditTimeline(
  options: ShipperOptions,
  chain: OpenChain,
  { reads, signal }: AuditRun,
): Promise<Audit> {
  const { store, members, config, clock } = options;
  const { longestMs, isKnown } = members.retention(config.retentionMs);
  const fromMs = longestMs === 0 ? 0 : clock.wallMs() - longestMs;
  const scan = await scanTimeline(options, chain, { reads, signal });
  const { id, objects, newestDamage, startIndex } = scan;
  const warnings: string[] = [];
  let [since, end, loss]: [Snapshot?, RestorePoint?, string?] = [];
  for (const snapshot of scan.snapshots) {
    if (snapshot.index <= (end?.index ?? -1)) continue;
    if (snapshot.timeMs > fromMs && snapshot.index > startIndex) {
      const finding = explainBreak(scan, end, snapshot, await findManifest(snapshot, { store, signal }));
      const range = end ? `between ${describePoint(end)} and` : "before";
      const command = `litectl backup accept-loss ${shellQuote(config.url)} --timeline ${id} --before-rev ${snapshot.revision} --index ${snapshot.index}`;
      if (finding?.severity === "warning") warnings.push(finding.message);
      else if (finding !== undefined)
        loss = `the points ${range} ${describePoint(snapshot)} cannot be restored: ${finding.message}. If the objects cannot be recovered, run: ${command}`;
    }
    [since, end] = [snapshot, followChain(scan, snapshot).end];
  }
  for (const { object, message } of newestDamage === undefined ? scan.damaged : []) {
    if (lastIndex(object) < Math.max(since?.index ?? 0, startIndex) || loss !== undefined) continue;
    const isBridged = "index" in object && (since?.index ?? 0) < object.index && object.index <= (end?.index ?? 0);
    const advice =
      "until the snapshot is recovered or expires, 'litectl backup verify' fails, and its restore points need older objects and any key that encrypted them";
    warnings.push(isBridged ? `${message}; ${advice}` : message);
  }
  if (since !== undefined && isFromEarlierRelease(await findManifest(since, { store, signal }))) {
    // Once no member deletes without a marker, a marker at the present start reveals every later deletion.
    if (isKnown && startIndex === 0 && since === scan.snapshots[0] && loss === undefined && warnings.length === 0)
      await markStart(since.index, { store, timeline: id, signal });
    warnings.push(
      "an earlier release stored the oldest points, and could miss a rollback: 'litectl backup verify' checks them",
    );
  }
  if (chain.readBack.retrieved > 0) warnings.push(describeRetrieved(chain.readBack.retrieved));
  return { timeline: id, hasRead: reads, objects, since, newestDamage, loss, warnings: warnings.slice(-warningsMax) };
}

/** Explains why no chain leads up to a snapshot. `end` is that of the previous chain, if there is one. */
function explainBreak(
  scan: Scan,
  end: RestorePoint | undefined,
  snapshot: Snapshot,
  manifest: Manifest | undefined,
): Finding | undefined {
  const finding = end === undefined ? explainStart(scan, snapshot, manifest) : explainEnd(scan, end);
  const loss = explainShortenedChain(manifest, end);
  if (loss === undefined || finding?.severity === "error") return finding;
  return { severity: "error", message: lostSnapshots(scan, end?.index, snapshot.index).at(-1) ?? loss };
}

/** Explains why the oldest usable snapshot lies within the period. A timeline begins with a `base` snapshot or at a start marker. */
function explainStart(scan: Scan, oldest: Snapshot, manifest: Manifest | undefined): Finding | undefined {
  const lost = scan.damaged.flatMap(({ object }) => ("index" in object && object.index <= oldest.index ? object : []));
  // The snapshot replaces one with the same keys.
  if (lost.length > 0 && lost.every(({ revision }) => revision === oldest.revision)) return undefined;
  const hasRemains = lost.length > 0 || scan.startIndex > 0;
  const cause =
    lostSnapshots(scan, -1, oldest.index).at(-1) ??
    manifest?.restartReason ??
    "older objects were deleted, for example by a lifecycle rule or by a leader of an earlier release";
  const warning = { severity: "warning", message: `the backup begins at ${describePoint(oldest)}: ${cause}` } as const;
  // The leader that started this chain has reported the gap.
  if (oldest.kind === "base") return hasRemains || manifest?.restartReason !== undefined ? warning : undefined;
  // An earlier release wrote no marker, and the retention may have been shorter then.
  const isExplained = !hasRemains && isFromEarlierRelease(manifest);
  return isExplained ? warning : { severity: "error", message: cause };
}

function isFromEarlierRelease(manifest: Manifest | undefined): boolean {
  return manifest !== undefined && manifest.writer === undefined;
}

/** Lists and reads the timeline. It can have millions of segments, so each run of adjacent ones is merged into one. */
async function scanTimeline(options: ShipperOptions, chain: OpenChain, { reads, signal }: AuditRun): Promise<Scan> {
  const { store, clock } = options;
  const [id, readBack] = [chain.timeline, reads ? chain.readBack : undefined];
  const access = { store, signal };
  const readStart = async (): Promise<number> => (await listStartMarkers(store, id, signal)).at(-1) ?? 0;
  const listing = fromStart(await listSnapshots(store, id, signal), await readStart());
  const [oldest, newest] = [listing.snapshots[0], listing.snapshots.at(-1)];
  const [segments, damaged, unreadable] = [[] as Segment[], [...listing.damaged], new Map<string, string>()];
  let [objects, newestDamage]: [number, string?] = [0];
  if (oldest === undefined || newest === undefined)
    return { ...listing, id, segments, startIndex: 0, objects, newestDamage };
  chain.readBack.begin(newest, clock.monotonicMs());
  for (const snapshot of listing.snapshots) {
    const isArchived = [snapshot.name, snapshot.manifestName].some((name) => listing.archived.includes(name));
    const listed = { isArchived, modifiedMs: Math.max(snapshot.storedMs, snapshot.dataStoredMs ?? 0) };
    const isRead = reads || chain.readBack.unreadable.has(snapshot.name);
    let damage = isRead ? await chain.readBack.checkSnapshot(snapshot, listed, access) : undefined;
    if (snapshot === oldest || snapshot === newest) damage ??= await readBack?.checkAccess(snapshot, access);
    if (damage !== undefined) unreadable.set(snapshot.name, damage.message);
    // If the clock was set back, a replacement sorts before the damaged snapshot with the same index.
    const isReplaced = listing.snapshots.some(({ index, name }) => index === newest.index && !unreadable.has(name));
    if (snapshot === newest && !isReplaced) newestDamage = damage?.message;
  }
  readBack?.beginSegments();
  let previous: Damage | undefined;
  for await (const listed of store.list(logFolder(id), { after: segmentsFrom(id, oldest.index + 1), signal })) {
    const segment = parseSegmentName(listed.name);
    if (segment === undefined) continue;
    objects++;
    let damage = sizeDamage(segment, listed.sizeBytes);
    const follows = ({ index }: Snapshot): boolean => segment.first <= index + 1 && index < segment.last;
    // Rules that archive by age reach the first segment of a chain first.
    const read = (): Promise<DamagedObject | undefined> =>
      readBack?.checkSegment(segment, listed, access, follows(oldest) || follows(newest)) ??
      chain.readBack.recheck(segment, access);
    const failure = damage === undefined ? await read() : undefined;
    if (failure !== undefined) damage = { name: segment.name, message: failure.message, object: segment };
    if (failure !== undefined && segment.last > newest.index) newestDamage ??= failure.message;
    if (damage === undefined) append(segments, segment);
    else if (previous === undefined || listing.snapshots.some(follows)) damaged.push(damage);
    previous = damage;
  }
  readBack?.end();
  segments.sort((a, b) => a.first - b.first);
  // Retention may have run meanwhile.
  const timeline = { ...listing, id, segments, damaged, startIndex: await readStart() };
  return {
    ...withDamage(timeline, unreadable),
    objects,
    newestDamage: newest.index < timeline.startIndex ? undefined : newestDamage,
  };
}

/** Leaves out the snapshots that have expired or were given up. */
function fromStart(listing: SnapshotListing, startIndex: number): SnapshotListing {
  const first = listing.snapshots.findLast(({ index }) => index <= startIndex)?.index ?? 0;
  return {
    ...listing,
    snapshots: listing.snapshots.filter(({ index }) => index >= first),
    damaged: listing.damaged.filter(({ object }) => lastIndex(object) >= first),
  };
}

function append(runs: Segment[], segment: Segment): void {
  const run = runs.at(-1);
  if (run === undefined || segment.first > run.last + 1 || segment.first < run.first) return void runs.push(segment);
  const { last, term, revision, toMs } = segment;
  runs[runs.length - 1] = { ...run, last, term, revision: revision || run.revision, toMs: toMs || run.toMs };
}
