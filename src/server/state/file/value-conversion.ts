/** Gives the values in a copy of the state the form that a cluster version needs: compressed if it allows that, and otherwise plain. */
import type { RowConversion } from "../../sqlite/copy-rows.js";
import { compressedBytesMin, supportsCompression } from "../kv/compression.js";
import { compressedPair, plainPair } from "../kv/key-value-codec.js";
import { type RevisionRow, type RevisionTable, rewrittenColumns } from "../kv/revision-table.js";

export class ValueConversion implements RowConversion {
  readonly table = "rev";
  readonly kept: readonly string[] = ["id", "prev", "del"];
  readonly replaced: readonly string[] = ["crc", "kv", "size"];
  readonly where: string;
  /** The bytes that the converted rows have lost. Negative if they have grown. */
  savedBytes = 0;
  readonly #revisions: RevisionTable;
  readonly #compresses: boolean;

  constructor(revisions: RevisionTable, clusterVersion: string) {
    this.#revisions = revisions;
    this.#compresses = supportsCompression(clusterVersion);
    this.where = this.#compresses ? `size IS NULL AND octet_length(kv) > ${compressedBytesMin}` : "size IS NOT NULL";
  }

  /** Verifies the row first, because the new checksum would hide damage. */
  convert(row: readonly unknown[]): readonly unknown[] {
    const change = this.#revisions.checked(row as RevisionRow);
    const kv = (this.#compresses ? compressedPair : plainPair)(change.kv);
    this.savedBytes += change.kv.length - kv.length;
    return rewrittenColumns(change, kv);
  }
}
