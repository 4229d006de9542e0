/**
 * Counts the space that each key takes, including its history and including deleted keys. litecd counts the stored bytes itself. On etcd,
 * a watch replays the history, and the sizes are those of the keys and values as read.
 */
import { contains, type Interval, type KeyText, keyBytes, keyText } from "../../base/keys/keys.js";
import { CompactedError, type KeyValue } from "../../client/index.js";
import { type ChangeSource, startOfRevision } from "../changes/change.js";
import { currentRevision } from "../changes/change-log.js";
import { replayChanges } from "../changes/replay.js";
import { ignoreError } from "../ignore-error.js";
import { OperationError } from "../operation-error.js";
import { borrowed, intervalToKeyRange } from "./ranges.js";
import { clipIntervals } from "./readable-keys.js";

export interface Counts {
  /** The keys that exist. */
  keys: number;
  /** The size of those keys and their values, as read. */
  bytes: number;
  /** The same size in the measure of the count. */
  liveBytes: number;
  /** `liveBytes` plus the size of the earlier versions and the deletions that have not been compacted. */
  historyBytes: number;
  /** The puts and deletions since the last compaction. */
  changes: number;
}

export interface KeyCounts extends Counts {
  readonly key: KeyText;
}

export function noCounts(): Counts {
  return { keys: 0, bytes: 0, liveBytes: 0, historyBytes: 0, changes: 0 };
}

export function addCounts(sum: Counts, counts: Counts): void {
  sum.keys += counts.keys;
  sum.bytes += counts.bytes;
  sum.liveBytes += counts.liveBytes;
  sum.historyBytes += counts.historyBytes;
  sum.changes += counts.changes;
}

/** Returns the counts of a key's current version, as read. */
export function liveCounts({ keyBytes: key, value }: KeyValue<Uint8Array>): KeyCounts {
  const bytes = key.length + value.length;
  return { key: keyText(key), keys: 1, bytes, liveBytes: bytes, historyBytes: bytes, changes: 0 };
}

export interface Usage {
  readonly measure: "stored" | "read";
  readonly revision: bigint;
  /** Yields the keys of an interval in key order. Leaves out the keys that are outside the source's intervals. */
  readonly pages: (interval: Interval) => AsyncIterable<readonly KeyCounts[]>;
}

/** Begins a count at a revision, by default the current one. On etcd, this reads the whole history. The source must have an interval. */
export async function openUsage(source: ChangeSource, at = 0n): Promise<Usage> {
  const { client, intervals, options } = source;
  const revision = at > 0n ? at : await currentRevision(source);
  const key = keyBytes(intervals[0]?.start || "\0");
  const isCounted =
    (await ignoreError(client.raw.space.keyUsage({ key, revision }, options), "Unsupported")) !== undefined;
  const past = isCounted ? undefined : await replayHistory(source, key, revision);
  async function* pages(wanted: Interval): AsyncGenerator<readonly KeyCounts[]> {
    for (const interval of clipIntervals(intervals, wanted))
      yield* mergeEntries(past ? readPages(source, interval, revision, past) : storedPages(source, interval, revision));
  }
  return { measure: isCounted ? "stored" : "read", revision, pages };
}

/** Adds up the adjacent entries of one key, also across pages. */
async function* mergeEntries(pages: AsyncIterable<readonly KeyCounts[]>): AsyncGenerator<readonly KeyCounts[]> {
  const merged: KeyCounts[] = [];
  for await (const page of pages) {
    for (const counts of page) {
      const last = merged.at(-1);
      if (last?.key === counts.key) addCounts(last, counts);
      else merged.push({ ...counts });
    }
    yield merged.splice(0, merged.length - 1);
  }
  yield merged;
}

async function* storedPages(
  { client, options }: ChangeSource,
  { start, end }: Interval,
  revision: bigint,
): AsyncGenerator<readonly KeyCounts[]> {
  for (let [nextKey, position] = [keyBytes(start || "\0"), 0n]; nextKey.length > 0; ) {
    const request = { key: nextKey, rangeEnd: keyBytes(end ?? "\0"), revision, position };
    const page = await client.raw.space.keyUsage(request, options);
    ({ nextKey, position } = page);
    yield page.keys.map(({ key, readBytes: bytes, liveBytes, historyBytes, changes }) => {
      return { key: keyText(key), keys: Math.sign(bytes), bytes, liveBytes, historyBytes, changes };
    });
  }
}

/** Interleaves the current keys with the counts of their past, which are sorted by key. */
async function* readPages(
  { client, options }: ChangeSource,
  interval: Interval,
  revision: bigint,
  past: readonly KeyCounts[],
): AsyncGenerator<readonly KeyCounts[]> {
  const earlier = past.filter(({ key }) => contains(interval, key)).toReversed();
  for await (const { kvs } of client
    .as(borrowed)
    .scan(intervalToKeyRange(interval), { ...options, revision })
    .pages()) {
    const page: KeyCounts[] = [];
    for (const live of kvs.map(liveCounts)) {
      for (let last = earlier.at(-1); last !== undefined && last.key <= live.key; last = earlier.at(-1))
        page.push(earlier.pop() ?? last);
      page.push(live);
    }
    yield page;
  }
  yield earlier.toReversed();
}

/** A replay holds an entry for each changed key, about 200 bytes. */
const changedKeysMax = 5_000_000;
/** A replay begins again if a compaction overtakes it. The first attempt finds the compact revision. */
const attemptsMax = 4;

/** Counts the versions that were replaced since the last compaction, and the deletions. Returns them in key order. */
async function replayHistory(source: ChangeSource, key: Uint8Array, revision: bigint): Promise<readonly KeyCounts[]> {
  for (let [attempt, compacted] = [1, 0n]; ; attempt++) {
    const past = new Map<KeyText, KeyCounts>();
    const span = { after: startOfRevision(compacted + 1n), before: startOfRevision(revision + 1n) };
    try {
      // After a compaction at the current revision, there is nothing to replay, and only a read reports it.
      await source.client.list(key, { ...source.options, revision: compacted || 1n, keysOnly: true });
      for await (const changes of replayChanges(source, span, { previous: true })) {
        for (const { key: name, before, after } of changes) {
          const counts = past.get(name) ?? { key: name, ...noCounts() };
          past.set(name, counts);
          counts.historyBytes += (before === undefined ? 0 : name.length + before.length) + (after ? 0 : name.length);
          counts.changes++;
        }
        if (past.size > changedKeysMax)
          throw new OperationError("failed", `more than ${changedKeysMax} keys have a history: choose a longer prefix`);
      }
      return [...past.values()].toSorted((one, other) => (one.key < other.key ? -1 : 1));
    } catch (error) {
      if (!(error instanceof CompactedError) || error.compactRevision > revision || attempt === attemptsMax)
        throw error;
      compacted = error.compactRevision;
    }
  }
}
