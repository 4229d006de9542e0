/** Converts between log entries and their rows in raft.db. `path` names the file in error messages. */
import type { Entry, EntryKind } from "../raft/types.js";
import { type EntryRow, isIntactEntry } from "../sqlite/checksum.js";
import { StorageFailure, StorageRefused } from "../sqlite/storage-errors.js";
import type { LogPosition } from "./sentinel.js";

export const kindCodes: Readonly<Record<EntryKind, number>> = { noop: 0, command: 1, change: 2 };
const kinds: readonly EntryKind[] = ["noop", "command", "change"];

export function assertSound(row: EntryRow, path: string): void {
  if (isIntactEntry(row)) return;
  throw new StorageFailure("corrupt", `${path}: log entry ${row.idx} has a wrong checksum; replace this member`);
}

export function entriesMissing(after: number, path: string): StorageFailure {
  return new StorageFailure("corrupt", `${path}: log entries after ${after} are missing; replace this member`);
}

/** Verifies and converts the rows that follow `start`. Returns as many entries as fit in `bytesMax`, but at least the first. */
export function checkedEntries(
  rows: Iterable<EntryRow>,
  start: LogPosition,
  path: string,
  bytesMax: number = Number.POSITIVE_INFINITY,
): readonly Entry[] {
  const entries: Entry[] = [];
  let bytes = 0;
  for (const row of rows) {
    const entry = checkedEntry(row, entries.at(-1) ?? start, path);
    bytes += entry.data.length;
    if (bytes > bytesMax && entries.length > 0) break;
    entries.push(entry);
  }
  return entries;
}

/** Verifies the rows that follow `start`, and returns the position of the last. */
export function checkedEnd(rows: Iterable<EntryRow>, start: LogPosition, path: string): LogPosition {
  let last = start;
  for (const row of rows) last = checkedEntry(row, last, path);
  return { index: last.index, term: last.term };
}

function checkedEntry(row: EntryRow, last: LogPosition, path: string): Entry {
  const { idx: index, term, kind: kindCode, data } = row;
  assertSound(row, path);
  if (index !== last.index + 1 || term < last.term) {
    const numbers = `entry ${index} of term ${term} follows entry ${last.index} of term ${last.term}`;
    throw new StorageFailure("corrupt", `${path}: the log is out of sequence (${numbers}); replace this member`);
  }
  const kind = kinds[kindCode];
  if (kind === undefined) {
    const message = `${path}: log entry ${index} has kind ${kindCode}, which this version of litecd does not support`;
    throw new StorageRefused("unsupportedVersion", message);
  }
  return { index, term, kind, data };
}
