/** Finds and chooses the timelines of a backup. Reads only listings and manifests. */
import { listTimelines, readTimeline, type SnapshotListing, type Timeline } from "../../backup/format/catalog.js";
import { type Span, surveyTimeline } from "../../backup/format/chains.js";
import { BackupRefused, DamagedObject, describePoint } from "../../backup/format/errors.js";
import { describeTarget, planRestore, type Target } from "../../backup/format/plan.js";
import { readManifest, type Writer } from "../../backup/format/snapshot.js";
import { type ObjectStore, StoreError } from "../../backup/store/types.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { goQuote } from "../../base/go/go-formats.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { canPrompt, promptForLine } from "../terminal/prompts.js";
import { writeError } from "../terminal/streams.js";

/** A listing has nothing to clean up, so Ctrl-C may kill the process. */
export function neverAborted(): AbortSignal {
  return new AbortController().signal;
}

/** Escapes text that contains object names. Anyone who can write to the store chooses those. */
export function printable(text: string): string {
  return escapeToOneLine(Buffer.from(text));
}

/** Returns the timelines whose id starts with `prefix`. Rejects with Failure if there is none. */
export async function findTimelines(store: ObjectStore, prefix: string): Promise<readonly string[]> {
  const all = await listTimelines(store, neverAborted());
  if (all.length === 0) {
    const advice = "check that this is the --backup-url of the cluster, or the URL of 'snapshot agent'";
    throw new Failure(ExitCode.Error, `no backup found at ${store.url}: ${advice}`);
  }
  const ids = all.filter((id) => id.startsWith(prefix));
  if (ids.length > 0) return ids;
  throw badArguments(
    `${store.url} has no timeline ${goQuote(prefix)}; it has:\n${await describeTimelines(store, all)}`,
  );
}

/** Returns the only timeline that matches `prefix`. If there are several, prompts on a terminal, and otherwise rejects with Failure. */
export async function chooseTimeline(store: ObjectStore, prefix: string): Promise<string> {
  const ids = await findTimelines(store, prefix);
  if (ids.length === 1) return ids[0] as string;
  const several = `${store.url} has ${ids.length} timelines${prefix === "" ? "" : ` that start with ${prefix}`}`;
  const lines = await describeTimelines(store, ids);
  if (!canPrompt()) throw badArguments(`${several}; choose one with --timeline:\n${lines}`);
  await writeError(`${several}:\n${lines}`);
  for (;;) {
    const reply = (await promptForLine("Timeline (the first characters are enough):")) ?? "";
    if (reply === "") throw new Failure(ExitCode.Error, "no timeline was chosen; nothing was changed");
    const [only, other] = ids.filter((id) => id.startsWith(reply));
    if (only !== undefined && other === undefined) return only;
    await writeError(`${goQuote(reply)} matches ${only === undefined ? "no timeline" : "several timelines"}.`);
  }
}

/** For a point that the timeline `chosen` cannot restore: returns advice that names the timelines that have it, if there are any. */
export async function suggestTimelines(
  store: ObjectStore,
  chosen: string,
  target: Target,
): Promise<string | undefined> {
  if (target.kind === "latest") return undefined;
  const others = (await listTimelines(store, neverAborted())).filter((id) => id !== chosen);
  const found = await mapConcurrently(others, async (id) =>
    canRestore(await readTimeline(store, id, { signal: neverAborted() }), target) ? [`--timeline ${id}`] : [],
  );
  const flags = found.flat().join(" or ");
  return flags === "" ? undefined : `another timeline has ${describeTarget(target)}: use ${flags}`;
}

export function canRestore(timeline: Timeline, target: Target): boolean {
  try {
    planRestore(timeline, target);
    return true;
  } catch (error) {
    if (error instanceof BackupRefused) return false;
    throw error;
  }
}

/** Returns one line for each timeline, with the most recent one last. */
async function describeTimelines(store: ObjectStore, ids: readonly string[]): Promise<string> {
  const found = await mapConcurrently(ids, async (id) => {
    const timeline = await readTimeline(store, id, { signal: neverAborted() });
    const { spans } = surveyTimeline(timeline);
    return { id, first: spans[0], last: spans.at(-1), source: await readSource(store, timeline) };
  });
  return found
    .toSorted((a, b) => (a.last?.to.timeMs ?? 0) - (b.last?.to.timeMs ?? 0))
    .map(({ id, first, last, source }) => {
      const span = first && last ? describeSpan({ from: first.from, to: last.to }) : "no complete snapshot";
      return `  ${id}  ${span}${source === undefined ? "" : `; ${describeSource(source)}`}`;
    })
    .join("\n");
}

/** The cluster that wrote a timeline. All of it is untrusted text. */
export interface TimelineSource {
  readonly clusterId: string;
  readonly writer: Writer | undefined;
  /** The writer of the oldest snapshot. A copy of the cluster may have written the newest. */
  readonly firstWriter?: Writer | undefined;
}

const manifestReadsMax = 3;

/** Resolves to undefined if the newest manifests cannot be read, for example with credentials that can only list. */
export async function readSource(
  store: ObjectStore,
  { snapshots }: SnapshotListing,
): Promise<TimelineSource | undefined> {
  const newest = await readAnySource(store, snapshots.slice(-manifestReadsMax).toReversed());
  return newest && { ...newest, firstWriter: (await readAnySource(store, snapshots.slice(0, 1)))?.writer };
}

async function readAnySource(
  store: ObjectStore,
  snapshots: SnapshotListing["snapshots"],
): Promise<TimelineSource | undefined> {
  for (const snapshot of snapshots) {
    try {
      const { clusterId, writer } = await readManifest(snapshot, { store, signal: neverAborted() });
      return { clusterId, writer: Array.isArray(writer?.clientUrls) ? writer : undefined };
    } catch (error) {
      if (!(error instanceof DamagedObject || (error instanceof StoreError && error.kind === "refused"))) throw error;
    }
  }
  return undefined;
}

export function describeSource({ clusterId, writer, firstWriter }: TimelineSource): string {
  const members = [firstWriter, writer].flatMap((one) =>
    one ? `member ${one.name} on ${one.host} (${one.clientUrls.join(", ")})` : [],
  );
  return printable(`cluster ${clusterId}${members.length > 0 ? ", " : ""}${[...new Set(members)].join(", later ")}`);
}

export function describeSpan({ from, to }: Span): string {
  const [first, last] = [describePoint(from), describePoint(to)];
  return first === last ? first : `from ${first} to ${last}`;
}

/**
 * Returns the highest revision that a timeline's names show, including those of damaged objects. It is an upper bound if the last segments
 * have no checkpoint. Lists only the segments after the newest snapshot.
 */
export async function readLastRevision(store: ObjectStore, id: string): Promise<number> {
  const timeline = await readTimeline(store, id, {
    fromIndex: (listing) => listing.snapshots.at(-1)?.index ?? 0,
    signal: neverAborted(),
  });
  const { snapshots, unfinished, segments, damaged } = timeline;
  let [revision, uncounted] = [0, 0];
  for (const object of [...snapshots, ...unfinished, ...segments, ...damaged.map((damage) => damage.object)]) {
    revision = Math.max(revision, object.revision);
    if ("first" in object && object.revision === 0) uncounted += object.last - object.first + 1;
  }
  return revision + uncounted;
}
