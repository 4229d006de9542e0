/**
 * Repairs what a state file stores although it follows from the values or from the program: the column `size`, `saved_bytes`, and the copy of
 * the dictionary. No value depends on them, so their damage neither stops a member nor prevents a restore. The scrubber finds it.
 */
import type { Database } from "../../sqlite/database.js";
import type { StateStore } from "../file/state-file-connection.js";
import { dictionaryNumber } from "../kv/compression.js";
import { dictionary } from "../kv/dictionary.js";
import { sizeColumn } from "../kv/revision-table.js";
import type { Repairs } from "../types.js";

export function hasDictionary(database: Database): boolean {
  const sql = "SELECT count(*) FROM dictionary WHERE number = ? AND bytes = ?";
  return (
    Number(database.rawStatement<[number, Uint8Array], [bigint]>(sql).get(dictionaryNumber, dictionary)?.[0]) === 1
  );
}

export function repair({ database, writer }: StateStore, repairs: Repairs): void {
  writer.write(() => {
    for (const id of repairs.sizes ?? []) {
      // A compaction may have deleted the change.
      const change = writer.tables.revisions.find(id);
      if (change) database.statement("UPDATE rev SET size = ? WHERE id = ?").run(sizeColumn(change.kv), id);
    }
    writer.addSavedBytes(repairs.savedBytes ?? 0);
    if (repairs.dictionary === true)
      database.statement("REPLACE INTO dictionary VALUES (?, ?)").run(dictionaryNumber, dictionary);
  });
}
