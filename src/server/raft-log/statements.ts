/** The prepared SQL statements of raft.db. */

import { BulkInsert } from "../sqlite/bulk-insert.js";
import type { EntryRow } from "../sqlite/checksum.js";
import type { Database, Statement } from "../sqlite/database.js";
import type { BaseRow, HardRow, IdentityRow } from "./schema.js";

export interface Statements {
  /** A row consists of the index, term, kind, checksum and data. */
  readonly insert: BulkInsert;
  readonly clear: Statement<[]>;
  readonly truncate: Statement<[from: number]>;
  readonly dropUpTo: Statement<[index: number]>;
  readonly entry: Statement<[index: number], EntryRow>;
  readonly entries: Statement<[], EntryRow>;
  readonly after: Statement<[index: number, rowsMax: number], EntryRow>;
  readonly bytesAfter: Statement<[index: number], { readonly bytes: number }>;
  readonly hard: Statement<[], HardRow>;
  readonly putHard: Statement<[HardRow]>;
  readonly base: Statement<[], BaseRow>;
  readonly putBase: Statement<[BaseRow]>;
  readonly identity: Statement<[], IdentityRow>;
  readonly putIdentity: Statement<
    [clusterId: Uint8Array, memberId: Uint8Array, initialMembers: string, createdSeconds: number]
  >;
  readonly countBoot: Statement<[boot: number, crc: number]>;
}

export function prepareStatements(database: Database): Statements {
  return {
    insert: new BulkInsert(
      database,
      5,
      (values) => `INSERT OR FAIL INTO log(idx, term, kind, crc, data) VALUES ${values}`,
    ),
    clear: database.statement("DELETE FROM log"),
    truncate: database.statement("DELETE FROM log WHERE idx >= ?"),
    dropUpTo: database.statement("DELETE FROM log WHERE idx <= ?"),
    entry: database.statement("SELECT idx, term, kind, crc, data FROM log WHERE idx = ?"),
    entries: database.statement("SELECT idx, term, kind, crc, data FROM log ORDER BY idx"),
    after: database.statement("SELECT idx, term, kind, crc, data FROM log WHERE idx > ? ORDER BY idx LIMIT +?"),
    bytesAfter: database.statement("SELECT total(octet_length(data)) AS bytes FROM log WHERE idx > ?"),
    hard: database.statement("SELECT term, vote, commit_hint, crc FROM hard"),
    putHard: database.statement(
      "REPLACE INTO hard(one, term, vote, commit_hint, crc) VALUES (1, @term, @vote, @commit_hint, @crc)",
    ),
    base: database.statement("SELECT first_index, prev_term, members, state_file, crc FROM base"),
    putBase: database.statement(
      "REPLACE INTO base(one, first_index, prev_term, members, state_file, crc) VALUES (1, @first_index, @prev_term, @members, @state_file, @crc)",
    ),
    identity: database.statement("SELECT cluster_id, member_id, founders, boot, crc FROM ident"),
    putIdentity: database.statement(
      "INSERT INTO ident(one, cluster_id, member_id, founders, created, boot) VALUES (1, ?, ?, ?, ?, 0)",
    ),
    countBoot: database.statement("UPDATE ident SET boot = ?, crc = ?"),
  };
}
