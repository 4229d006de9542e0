/** Implements `history`: the changes of one key, read with a watch that starts in the past and ends at the current revision. */

import { closeWatchAt } from "../../base/revisions/close-watch-at.js";
import { eventRevision } from "../../base/revisions/event-revision.js";
import type { Key } from "../bytes.js";
import type { Kv } from "../client-types.js";
import { CompactedError, isEtcdError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import type { KeyValue } from "../kv/key-value.js";
import { checkKey } from "../ranges.js";
import { abortableIterable } from "./abortable-iterable.js";
import type { Change, HistoryOptions, Moment, Watch, WatchEvent } from "./types.js";

interface Source<V> {
  readonly kv: Pick<Kv<V>, "get" | "list" | "watch">;
  /** Returns the timestamps of revisions. Rejects with an UnsupportedError if the server does not record them. */
  readonly moments: (revisions: readonly bigint[], options: HistoryOptions) => Promise<ReadonlyMap<bigint, Moment>>;
}

/** Returns the iterable for `history`, which reads nothing until it is iterated. Each `for await` loop reads the history again. */
export function startHistory<V>(source: Source<V>, key: Key, options: HistoryOptions): AsyncIterable<Change<V>> {
  checkKey(key, "history() takes a single key, not a range");
  return abortableIterable((signal) => changesWithTimestamps(source, key, { ...options, signal }), options.signal);
}

type Options = HistoryOptions & { readonly signal: AbortSignal };

async function* changesWithTimestamps<V>(
  { kv, moments }: Source<V>,
  key: Key,
  options: Options,
): AsyncGenerator<Change<V>, void, undefined> {
  let hasTimestamps = true;
  for await (const changes of readChanges(kv, key, options)) {
    let known: ReadonlyMap<bigint, Moment> | undefined;
    const revisions = changes.flatMap((change) => (change.type === "compacted" ? [] : eventRevision(change)));
    try {
      if (hasTimestamps && revisions.length > 0) known = await moments(revisions, options);
    } catch (error) {
      if (!isEtcdError(error, "Unsupported")) throw error;
      hasTimestamps = false;
    }
    for (const change of changes) {
      const timestamp = change.type === "compacted" ? undefined : known?.get(eventRevision(change));
      yield timestamp === undefined ? change : Object.assign(change, timestamp);
    }
  }
}

/**
 * Yields the key's changes in batches. First reads the key, to find the revision at which to stop. If the key exists, the watch stops at
 * the key's mod revision. If the key does not exist, the watch runs until it reaches the store's revision at the time of that read.
 */
async function* readChanges<V>(
  source: Source<V>["kv"],
  key: Key,
  options: Options,
): AsyncGenerator<readonly Change<V>[], void, undefined> {
  const { header, kvs } = await source.list(key, options);
  const end = { revision: header.revision, last: kvs[0]?.modRevision };
  let lastYielded = 0n;
  for (let compactedAt: bigint | undefined; ; ) {
    try {
      if (compactedAt !== undefined) {
        const oldest = await source.get(key, { ...options, revision: compactedAt });
        if (oldest !== undefined && oldest.modRevision > lastYielded) {
          lastYielded = oldest.modRevision;
          yield [asEvent(oldest)];
        }
        if (compactedAt >= end.revision || lastYielded === end.last) return;
      }
      const from = (compactedAt ?? 0n) + 1n;
      for await (const events of eventsUntil(() => source.watch(key, { ...options, from }), end, options.signal)) {
        for (const event of events) lastYielded = eventRevision(event);
        yield events;
      }
      return;
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      compactedAt = error.compactRevision;
      yield [withJson({ type: "compacted", revision: compactedAt })];
    }
  }
}

async function* eventsUntil<V>(
  open: () => Watch<V>,
  end: { readonly revision: bigint; readonly last: bigint | undefined },
  signal: AbortSignal,
): AsyncGenerator<readonly WatchEvent<V>[], void, undefined> {
  // Do not move this statement into the caller's loop. After bundling, a `using` statement inside a loop would rethrow one iteration's
  // error in every later iteration.
  await using watch = open();
  // If the key does not exist, close the watch once it reaches the end revision. The loop below can still read events received before the
  // close.
  const closed = end.last === undefined ? closeWatchAt(watch, end.revision, { signal }) : undefined;
  // Avoid an unhandled rejection if the loop returns before `closed` is awaited.
  closed?.catch(() => {});
  for await (const { events } of watch) {
    const wanted = events.filter((event) => eventRevision(event) <= end.revision);
    if (wanted.length > 0) yield wanted;
    const last = wanted.at(-1);
    if (wanted.length < events.length || (last !== undefined && eventRevision(last) === end.last)) return;
  }
  // Throw if the client was closed. Closing the client ends the loop above without an error, even though the history is incomplete.
  await (closed ?? watch.requestProgress({ signal }));
}

function asEvent<V>(kv: KeyValue<V>): WatchEvent<V> {
  return withJson({ type: "put", kv, created: kv.version === 1 });
}
