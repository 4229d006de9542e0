/** The schema of a state file, and its migrations. */
import { type KeyRow, keyChecksum, rowChecksum } from "../sqlite/checksum.js";
import type { MigrationConnection, Schema, SchemaStep } from "../sqlite/migrations.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import { dictionaryNumber } from "./kv/compression.js";
import { dictionary } from "./kv/dictionary.js";

const revisionTable = `CREATE TABLE rev(
    id INTEGER PRIMARY KEY, prev INTEGER, del INTEGER NOT NULL, crc INTEGER NOT NULL, kv BLOB NOT NULL, size INTEGER
  ) STRICT`;
const spanTable = "moment_ms(first INTEGER PRIMARY KEY, span INTEGER NOT NULL, crc INTEGER NOT NULL) STRICT";
const dictionaryTable = `CREATE TABLE dictionary(number INTEGER PRIMARY KEY, bytes BLOB NOT NULL) STRICT;
  INSERT INTO dictionary VALUES (${dictionaryNumber}, x'${dictionary.toString("hex")}')`;

/**
 * The tables of the latest schema:
 *
 * - `rev` (the MVCC history): one row per change. `id` is revision * 2^20 + the position within the revision. `prev` is the
 *   id of the key's previous change, which may have been compacted. `del` is 1 for a tombstone. `kv` is the encoded KeyValue. A tombstone's
 *   KeyValue has only key and mod_revision. `crc` is a checksum of all these columns. If the value is compressed (see
 *   kv/key-value-codec.ts), `size` is the length that `kv` would have otherwise.
 * - `dictionary`: the dictionaries of the compression, for other programs. litecd reads its built-in copy.
 * - `cur` (the key index): one row per key, which exists until the key's tombstone is compacted. `id` is the key's latest change in `rev`,
 *   `crt` is the create revision, and `ver` is the version. `lease` is the lease ID or 0. `dead` is 1 for a tombstone. While a member runs,
 *   `cur` may lack the changes after `indexed_revision` in `meta`.
 * - `meta`: named values such as applied_index, applied_term, revision, compact_revision, compact_cursor and cluster_id (8 bytes). It also
 *   holds auth_enabled, auth_revision and auth_version. Every auth change increments auth_version. A cluster created with `litecd init`
 *   also has trust and trust_version. A cluster with continuous backup has backup_timeline. A cluster that has moved has
 *   moved, which is the member ID of its alarm in decimal, a space, and the destination. saved_bytes is the sum of `size` minus the length of `kv`.
 *   skips and planned_skip are JSON; see kv/skipped-revisions.ts.
 * - `moment` (revision timestamps): each row covers the revisions from its `first` up to the next row's `first`. `time` is when those
 *   revisions were written, in Unix seconds (0 if unknown). Their author is either `user` or the expiry of `lease`. `doubt` is 1 if a clock
 *   was wrong or the time is unknown.
 * - `moment_ms`: millisecond precision for the timestamps. `span` packs a time interval into one
 *   number: 100 * start (Unix ms) + length (ms). A length of 0 means until the end of the second.
 * - `lease`: `ttl` and `remaining` are in seconds. If `remaining` is 0, the lease has its full TTL.
 * - `member`, `removed` and `alarm`: IDs are 8 bytes, and URLs are JSON arrays. Removed members stay in `removed` permanently.
 * - `mark`: the value of the rolling state hash after entry `idx` was applied. The last few values are retained for comparing members. The
 *   current value is in `meta`.
 * - `auth_user`: `roles` is a JSON array.
 * - `auth_permission`: `range_end` is empty for one key, a single 0 byte for an open-ended range, and otherwise an exclusive end. `type` is
 *   0 for READ, 1 for WRITE or 2 for READWRITE.
 *
 * In tables other than `rev` and `dictionary`, `crc` is the row's checksum (see checksum.ts), or null if an older litecd wrote the row.
 */
const tables = `
  ${revisionTable};
  ${dictionaryTable};
  CREATE TABLE cur(
    key BLOB PRIMARY KEY NOT NULL, id INTEGER NOT NULL, crt INTEGER NOT NULL, ver INTEGER NOT NULL,
    lease INTEGER NOT NULL, dead INTEGER NOT NULL, crc INTEGER
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX cur_lease ON cur(lease) WHERE lease <> 0;
  CREATE TABLE meta(k TEXT PRIMARY KEY NOT NULL, v ANY NOT NULL, crc INTEGER) STRICT, WITHOUT ROWID;
  CREATE TABLE moment(
    first INTEGER PRIMARY KEY, time INTEGER NOT NULL, doubt INTEGER NOT NULL, user TEXT NOT NULL, lease INTEGER NOT NULL, crc INTEGER
  ) STRICT;
  CREATE INDEX moment_time ON moment(time) WHERE doubt = 0;
  CREATE TABLE ${spanTable};
  CREATE TABLE lease(id INTEGER PRIMARY KEY, ttl INTEGER NOT NULL, remaining INTEGER NOT NULL, crc INTEGER) STRICT;
  CREATE TABLE member(
    id BLOB PRIMARY KEY NOT NULL, name TEXT NOT NULL, peer_urls TEXT NOT NULL, client_urls TEXT NOT NULL,
    learner INTEGER NOT NULL, crc INTEGER
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE removed(id BLOB PRIMARY KEY NOT NULL, crc INTEGER) STRICT, WITHOUT ROWID;
  CREATE TABLE mark(idx INTEGER PRIMARY KEY, hash INTEGER NOT NULL, crc INTEGER) STRICT;
  CREATE TABLE alarm(member BLOB NOT NULL, type INTEGER NOT NULL, crc INTEGER, PRIMARY KEY (member, type)) STRICT, WITHOUT ROWID;
  CREATE TABLE auth_user(
    name TEXT PRIMARY KEY NOT NULL, password_hash TEXT NOT NULL, no_password INTEGER NOT NULL, roles TEXT NOT NULL,
    crc INTEGER
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE auth_role(name TEXT PRIMARY KEY NOT NULL, crc INTEGER) STRICT, WITHOUT ROWID;
  CREATE TABLE auth_permission(
    role TEXT NOT NULL, key BLOB NOT NULL, range_end BLOB NOT NULL, type INTEGER NOT NULL, crc INTEGER,
    PRIMARY KEY (role, key, range_end)
  ) STRICT, WITHOUT ROWID`;

/** The tables whose size does not depend on the number of keys or changes. */
export const smallTables = [
  "meta",
  "lease",
  "member",
  "removed",
  "mark",
  "alarm",
  "auth_user",
  "auth_role",
  "auth_permission",
];

/** Version 4 adds `young`, the staging table for new keys in a large store. */
const addStagingTable: SchemaStep = {
  forward: (database) =>
    database.exec(`
      CREATE TABLE young(
        key BLOB PRIMARY KEY NOT NULL, id INTEGER NOT NULL, crt INTEGER NOT NULL, ver INTEGER NOT NULL,
        lease INTEGER NOT NULL, dead INTEGER NOT NULL, crc INTEGER
      ) STRICT, WITHOUT ROWID;
      CREATE INDEX young_lease ON young(lease) WHERE lease <> 0`),
};

/** Version 5 adds `moment`, the timestamps and authors of revisions. */
const addTimestamps: SchemaStep = {
  forward: (database) =>
    database.exec(`
      CREATE TABLE moment(
        first INTEGER PRIMARY KEY, time INTEGER NOT NULL, doubt INTEGER NOT NULL, user TEXT NOT NULL, lease INTEGER NOT NULL,
        crc INTEGER
      ) STRICT;
      CREATE INDEX moment_time ON moment(time) WHERE doubt = 0`),
};

/**
 * Version 6 allows compressed values. It also drops `young`, and always has a complete `moment_ms`. Version 5 creates that table on demand,
 * and records in `time_ms_until` up to which revision it is complete.
 */
const addCompression: SchemaStep = {
  forward: (database) => {
    assertStagedKeysIntact(database);
    database.exec(`INSERT INTO cur(key, id, crt, ver, lease, dead, crc) SELECT key, id, crt, ver, lease, dead, crc FROM young;
      DROP TABLE young; CREATE TABLE IF NOT EXISTS ${spanTable}; ${dictionaryTable}`);
    const until = readMeta(database, "time_ms_until") ?? 0;
    if (until < (readMeta(database, "revision") ?? 1)) {
      database
        .prepare("REPLACE INTO moment_ms(first, span, crc) VALUES (?, 0, ?)")
        .run(until + 1, rowChecksum([until + 1, 0]));
      database.exec("DELETE FROM meta WHERE k = 'time_ms'");
    }
    database.exec("DELETE FROM meta WHERE k = 'time_ms_until'");
    // ALTER TABLE would read every row of a STRICT table. SQLite documents this way for changes that leave the rows as they are.
    database.unsafeMode(true).exec("PRAGMA writable_schema = ON");
    database.prepare("UPDATE sqlite_schema SET sql = ? WHERE name = 'rev'").run(revisionTable);
    database.exec("PRAGMA writable_schema = RESET").unsafeMode(false);
  },
};

/** Version 7 allows skipped revisions. Lowering the cluster version has compacted them, so version 6 needs no record of them. */
const addSkippedRevisions: SchemaStep = {
  forward: () => undefined,
  downMigration: { lastWithout: "3.9", back: (database) => database.exec("DELETE FROM meta WHERE k = 'skips'") },
};

/** A damaged key would be inserted at the wrong position, where no lookup notices it. A torn file can have a key in both tables. */
function assertStagedKeysIntact(database: MigrationConnection): void {
  const fail = (problem: string): never => {
    throw new StorageFailure("corrupt", `${database.name}: ${problem}; replace this member`);
  };
  if (database.prepare("SELECT 1 FROM young CROSS JOIN cur USING (key)").get() !== undefined)
    fail("a key is stored twice");
  const select = "SELECT key, id, crt AS createRevision, ver AS version, lease, dead, crc FROM young";
  type Row = Omit<KeyRow, "dead"> & { readonly key: Buffer; readonly dead: bigint; readonly crc: bigint };
  for (const row of database.prepare<[], Row>(select).safeIntegers().iterate()) {
    if (Number(row.crc) !== keyChecksum(row.key, { ...row, dead: row.dead !== 0n })) fail("a key has a wrong checksum");
  }
}

function readMeta(database: MigrationConnection, key: string): number | undefined {
  return database.prepare<[string], number>("SELECT v FROM meta WHERE k = ?").pluck().get(key);
}

export const stateSchema: Schema = {
  create: tables,
  oldest: 3,
  steps: [addStagingTable, addTimestamps, addCompression, addSkippedRevisions],
};
