/**
 * The record of how far the key index lags behind the history. It is stored in `meta`, in the same transaction as the index rows that it
 * describes. The memtables can be rebuilt from this record and the tail of `rev`.
 */
import { crc32 } from "../../sqlite/checksum.js";
import type { Database } from "../../sqlite/database.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import type { MetaTable } from "../file/small-tables.js";
import { decodeStored } from "../kv/key-value-codec.js";
import { type RevisionTable, revisionId, revisionOf } from "../kv/revision-table.js";
import { follows, lastWritten } from "../kv/skipped-revisions.js";
import type { KeyChange } from "./memtable.js";

export interface IndexLag {
  /** The watermark: the index includes all changes up to this revision. */
  readonly indexedRevision: number;
  /** The merge in progress. It covers the changes up to `revision`, and has written all keys up to and including `key`. */
  readonly merge: { readonly revision: number; readonly key: Uint8Array | undefined } | undefined;
  /** See {@link withChecksum}. */
  readonly checksum: number | undefined;
}

/**
 * Completes a record. `changeCount` is the number of changes after the watermark. Row checksums cannot show that a row is missing, so this
 * checksum covers which rows the record has, and how many rows the tail of `rev` has.
 */
export function withChecksum({ indexedRevision, merge }: Omit<IndexLag, "checksum">, changeCount: number): IndexLag {
  const checksum = crc32([indexedRevision, merge?.revision, merge?.key?.length, changeCount].join());
  return { indexedRevision, merge, checksum };
}

/** The parts of a state file that describe the lag. */
export interface LagSource {
  readonly database: Database;
  readonly meta: MetaTable;
  readonly revisions: RevisionTable;
}

/** Returns undefined if the index is up to date. */
export function readLag({ meta }: Pick<LagSource, "meta">): IndexLag | undefined {
  const indexedRevision = meta.number("indexed_revision");
  if (indexedRevision === undefined) return undefined;
  const revision = meta.number("merge_revision");
  const merge = revision === undefined ? undefined : { revision, key: meta.bytes("merge_key") };
  return { indexedRevision, merge, checksum: meta.number("lag_checksum") };
}

/** Like {@link readLag}, but throws StorageFailure `corrupt` if damage has hidden a part of the record or of the changes after it. */
export function readVerifiedLag({ database, meta, revisions }: LagSource): IndexLag | undefined {
  const fail = (problem: string): never => {
    throw new StorageFailure("corrupt", `${database.path}: ${problem}; replace this member`);
  };
  meta.verify();
  const lag = readLag({ meta });
  if (lag === undefined)
    return meta.number("lag_checksum") === undefined ? undefined : fail("its record of unmerged changes is incomplete");
  const { checksum } = withChecksum(lag, revisions.countFrom(revisionId(lag.indexedRevision + 1, 0)));
  return checksum === lag.checksum ? lag : fail("its most recent changes do not match their checksum");
}

/** Replaces the stored record `before` with `lag`. Must be called inside a write transaction. */
export function writeLag({ meta }: LagSource, before: IndexLag | undefined, lag: IndexLag | undefined): void {
  if (lag?.indexedRevision !== before?.indexedRevision) meta.putOrRemove("indexed_revision", lag?.indexedRevision);
  if (lag?.merge?.revision !== before?.merge?.revision) meta.putOrRemove("merge_revision", lag?.merge?.revision);
  if (lag?.merge?.key !== before?.merge?.key) meta.putOrRemove("merge_key", lag?.merge?.key);
  if (lag?.checksum !== before?.checksum) meta.putOrRemove("lag_checksum", lag?.checksum);
}

/** Yields the changes after revision `after`, up to revision `through`. Throws StorageFailure `corrupt` if any of them is missing. */
export function* changesBetween(
  { meta, revisions }: Pick<LagSource, "meta" | "revisions">,
  after: number,
  through: number,
): Generator<KeyChange> {
  let preceding = revisionId(after + 1, 0) - 1n;
  for (const { id, previous, deleted, kv } of revisions.between(preceding + 1n, revisionId(through + 1, 0))) {
    if (!follows(meta, id, preceding)) revisions.missing(preceding + 1n);
    preceding = id;
    const { key, createRevision, version, lease } = decodeStored(kv);
    yield { key, row: { id, createRevision, version, lease, dead: deleted }, previous, pairBytes: kv.length };
  }
  if (revisionOf(preceding) < lastWritten(meta, through)) revisions.missing(revisionId(through, 0));
}
