/**
 * The change log: the puts and deletes in a set of key intervals, read forwards for `litectl history`, and backwards in pages for the web
 * console. Both directions return the same changes.
 */
import { keyBytes } from "../../base/keys/keys.js";
import { CompactedError } from "../../client/index.js";
import {
  type ChangeSource,
  type KeyChange,
  lastRevision,
  type Position,
  type Span,
  startOfRevision,
} from "./change.js";
import { loadChanges } from "./load-changes.js";
import { replayChanges } from "./replay.js";
import { findRetained } from "./retained.js";

/** Returns the store's revision. Needs no permission beyond the source's intervals. Returns 0n if there are no intervals. */
export async function currentRevision({ client, intervals: [first], options }: ChangeSource): Promise<bigint> {
  if (first === undefined) return 0n;
  return (await client.list(keyBytes(first.start || "\0"), { ...options, keysOnly: true })).header.revision;
}

/**
 * A batch of changes, or a compaction marker. After a marker, the only changes up to its revision are the last puts of the keys that
 * existed at that revision.
 */
export type LogPart =
  | { readonly kind: "changes"; readonly changes: readonly KeyChange[] }
  | { readonly kind: "compacted"; readonly revision: bigint };

/**
 * Yields the changes in the span, oldest first. Continues after a compaction, also after one that happens during the read. A scan for
 * retained changes selects at most `retainedPerScan` of them, which bounds the memory. Propagates RPC errors.
 */
export async function* readChanges(
  source: ChangeSource,
  span: Span,
  retainedPerScan = 200_000,
): AsyncGenerator<LogPart> {
  let { after } = span;
  for (let compactRevision = 0n; ; ) {
    try {
      for await (const changes of changesAfterCompaction(
        source,
        { ...span, after },
        compactRevision,
        retainedPerScan,
      )) {
        const { revision, key } = changes.at(-1) ?? after;
        after = { revision, key };
        yield { kind: "changes", changes };
      }
      return;
    } catch (error) {
      compactRevision = laterCompaction(error, compactRevision);
      yield { kind: "compacted", revision: compactRevision };
    }
  }
}

/** Yields the retained changes up to the compact revision, and then all later changes. */
async function* changesAfterCompaction(
  source: ChangeSource,
  span: Span,
  compactRevision: bigint,
  countMax: number,
): AsyncGenerator<readonly KeyChange[]> {
  let { after } = span;
  while (after.revision <= compactRevision) {
    const selection = { compactRevision, span: { ...span, after }, end: "oldest", countMax } as const;
    const positions = await findRetained(source, selection);
    yield* loadChanges(source, compactRevision, positions);
    after = positions[countMax - 1] ?? startOfRevision(compactRevision + 1n);
  }
  yield* replayChanges(source, { ...span, after }, { previous: true });
}

/** Returns the compact revision of a CompactedError. Rethrows any other error, and a compaction that was already handled. */
function laterCompaction(error: unknown, handled: bigint): bigint {
  if (error instanceof CompactedError && error.compactRevision > handled) return error.compactRevision;
  throw error;
}

interface PageRequest<Row> {
  readonly span: Span;
  /** The store's revision. */
  readonly revision: bigint;
  readonly countMax: number;
  /** Converts a change to a small row, so that a page does not hold whole values. */
  readonly toRow: (change: KeyChange) => Row;
}

interface ChangePage<Row> {
  /** Newest first. May be empty even if older changes exist. */
  readonly rows: readonly Row[];
  /** The `before` bound of the next page. Undefined if the span has no older changes. */
  readonly next: Position | undefined;
  /** The compact revision, if the page reaches into compacted history. */
  readonly compacted: bigint | undefined;
}

/**
 * A watch can only read forwards, so a page is read from a window of revisions. The windows grow with their distance from the present,
 * so that a few of them cover a long history. A span that starts after the first revision is read as one window.
 */
const windowSize = { revisionsMin: 1_000n, growth: 3n };

/** Returns the newest changes in the span. Propagates RPC errors. */
export async function readLatestChanges<Row>(
  source: ChangeSource,
  request: PageRequest<Row>,
): Promise<ChangePage<Row>> {
  for (let compactRevision = 0n, isWhole = false; ; isWhole = true) {
    try {
      return await readPage(source, request, compactRevision, isWhole);
    } catch (error) {
      const reported = laterCompaction(error, compactRevision);
      // A window may start in revisions that a recovery has skipped. Only a read of the whole span shows whether older ones are compacted.
      if (isWhole) compactRevision = reported;
    }
  }
}

async function readPage<Row>(
  source: ChangeSource,
  { span, revision, countMax, toRow }: PageRequest<Row>,
  compactRevision: bigint,
  isWhole: boolean,
): Promise<ChangePage<Row>> {
  const until = lastRevision(span);
  const start = until - windowSize.revisionsMin - windowSize.growth * (revision - until);
  const isCompacted = span.after.revision <= compactRevision;
  const isLastWindow = isWhole || span.after.revision > 1n || start <= 1n;
  const after = isCompacted
    ? startOfRevision(compactRevision + 1n)
    : isLastWindow
      ? span.after
      : startOfRevision(start);
  // Newest first. One position beyond the page shows whether there is another page.
  let positions: readonly Position[] = [];
  for await (const changes of replayChanges(source, { ...span, after }, { previous: false })) {
    const newest = changes.slice(-countMax - 1).map((change) => ({ revision: change.revision, key: change.key }));
    positions = [...newest.toReversed(), ...positions].slice(0, countMax + 1);
  }
  const readsRetained = isCompacted && positions.length <= countMax;
  if (readsRetained) {
    const selection = { compactRevision, span, end: "newest", countMax: countMax + 1 - positions.length } as const;
    positions = [...positions, ...(await findRetained(source, selection)).toReversed()];
  }
  const rows: Row[] = [];
  for await (const changes of loadChanges(source, compactRevision, positions.slice(0, countMax)))
    rows.push(...changes.map(toRow));
  const next = positions.length > countMax ? positions[countMax - 1] : isLastWindow ? undefined : after;
  return { rows, next, compacted: readsRetained ? compactRevision : undefined };
}
