/** Finds the last log entry in a member's continuous backup. Reads only listings, so it needs no identity. */
import { unlessAborted } from "../base/async/abort.js";
import type { LogEnd } from "../base/revisions/log-end.js";
import { listTimelines, readTimeline } from "./format/catalog.js";
import { lastIndex } from "./format/chains.js";
import { isAgentTimeline } from "./format/names.js";
import { openStore } from "./store/open.js";
import type { ObjectStore } from "./store/types.js";

/** The timeline that a member's state names, and the last clock reading in that state. */
export interface OwnHistory {
  readonly timeline: string | undefined;
  readonly timeMs: number;
}

/**
 * Resolves to undefined if nothing was ever backed up. Rejects if the store cannot be read within `timeoutMs`, if it lacks the member's
 * timeline, or if another timeline is newer, because the log positions of two timelines cannot be compared.
 */
export async function readBackupEnd(url: string, own: OwnHistory, timeoutMs = 30_000): Promise<LogEnd | undefined> {
  const store = await openStore(url, { env: process.env, retryMs: timeoutMs / 10 });
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const { found, newer } = await unlessAborted(findTimelines(store, own, signal), signal);
    if (newer !== undefined) throw new Error(`its timeline ${newer.id} was written later than this data`);
    if (found === undefined && own.timeline !== undefined) throw new Error(`it has no timeline ${own.timeline}`);
    return found && { ...found.end, timeline: found.id };
  } finally {
    store.close();
  }
}

/** Returns the state's own timeline, and one in which the cluster may have gone on. */
export async function findTimelines(store: ObjectStore, own: OwnHistory, signal: AbortSignal) {
  const ids = (await listTimelines(store, signal)).filter((id) => !isAgentTimeline(id));
  const ends = (await Promise.all(ids.map((id) => timelineEnd(store, id, signal)))).flat();
  const found = ends.find(({ id }) => id === own.timeline);
  return { found, newer: ends.find(({ timeMs }) => timeMs > Math.max(own.timeMs, found?.timeMs ?? 0)) };
}

/** An object after a gap counts too: its writes were acknowledged, even if they cannot be restored. */
async function timelineEnd(store: ObjectStore, id: string, signal: AbortSignal) {
  const listing = await readTimeline(store, id, { fromIndex: ({ snapshots }) => snapshots.at(-1)?.index ?? 0, signal });
  const objects = [...listing.snapshots, ...listing.segments, ...listing.damaged.map(({ object }) => object)];
  objects.sort((a, b) => lastIndex(a) - lastIndex(b));
  const last = objects.at(-1);
  if (last === undefined) return [];
  // A segment may lack its revision. An entry creates at most one.
  const counted = objects.findLast(({ revision }) => revision > 0);
  const [index, revision] = [lastIndex(last), counted?.revision ?? 1];
  const end = { term: last.term, index, revision, revisionMax: revision + index - (counted ? lastIndex(counted) : 0) };
  const timeMs = objects.reduce((latest, one) => Math.max(latest, "toMs" in one ? one.toMs : one.timeMs), 0);
  return [{ id, end, timeMs }];
}
