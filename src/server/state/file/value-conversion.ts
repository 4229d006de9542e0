/** Compresses the plain values in a copy of the state. */
import type { RowConversion } from "../../sqlite/copy-rows.js";
import { compressedBytesMin } from "../kv/compression.js";
import { compressedPair } from "../kv/key-value-codec.js";
import { type RevisionRow, type RevisionTable, rewrittenColumns } from "../kv/revision-table.js";

export class ValueConversion implements RowConversion {
  readonly table = "rev";
  readonly kept: readonly string[] = ["id", "prev", "del"];
  readonly replaced: readonly string[] = ["crc", "kv", "size"];
  readonly where: string = `size IS NULL AND octet_length(kv) > ${compressedBytesMin}`;
  /** The bytes that the converted rows have lost. */
  savedBytes = 0;
  readonly #revisions: RevisionTable;

  constructor(revisions: RevisionTable) {
    this.#revisions = revisions;
  }

  /** Verifies the row first, because the new checksum would hide damage. */
  convert(row: readonly unknown[]): readonly unknown[] {
    const change = this.#revisions.checked(row as RevisionRow);
    const kv = compressedPair(change.kv);
    this.savedBytes += change.kv.length - kv.length;
    return rewrittenColumns(change, kv);
  }
}
