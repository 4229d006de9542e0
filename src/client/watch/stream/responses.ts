/** Interprets the responses on a watch stream: which watchers a progress response covers, and how fragments form whole revisions. */
import type { WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import { rawEventRevision } from "../../../base/revisions/event-revision.js";

/**
 * Whether a progress response applies to a watcher. A response covers the watchers that were on the stream when the server created the
 * response. Coverage is "unclear" if the watcher may have joined later.
 */
export type Coverage = "covered" | "unclear";

/** The watch id of a response to a progress request, which applies to all watchers on the stream. */
export const broadcastId = -1n;

/**
 * Reassembles complete revisions from one watcher's fragments. Each revision is delivered as soon as it is complete, because the whole
 * fragmented response may not fit in memory. Only the last revision of a fragment waits for the next fragment. If the stream ends while a
 * revision is incomplete, the server sends that revision again on the next stream.
 */
export class FragmentAssembler {
  /** Events of the last revision, which may continue in the next fragment. */
  private tail: WatchResponse["events"] = [];

  /** Adds a fragment and returns the revisions that are complete, or undefined if there are none. */
  join(response: WatchResponse): WatchResponse | undefined {
    const { events, fragment } = response;
    if (!fragment && this.tail.length === 0) return response;
    const joined = this.tail;
    // Do not use `push(...events)`: a revision may have more events than a function call can have arguments.
    for (const event of events) joined.push(event);
    this.tail = fragment ? joined.splice(lastRevisionIndex(joined)) : [];
    return joined.length === 0 && fragment ? undefined : { ...response, events: joined, fragment: false };
  }
}

/** Returns the index of the first event of the last revision. */
function lastRevisionIndex(events: WatchResponse["events"]): number {
  const last = rawEventRevision(events.at(-1));
  let index = events.length;
  while (index > 0 && rawEventRevision(events[index - 1]) === last) index--;
  return index;
}

/** Whether a create request was refused because the client has too many watches or connections. */
export function isRefusedForLimit({ canceled, cancelReason }: WatchResponse): boolean {
  return canceled && cancelReason === status.TooManyRequests.message;
}
