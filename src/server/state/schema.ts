/** Tables of a state file, and how older ones are brought up to date. */
import type { Schema, SchemaStep } from "../sqlite/migrations.js";

/**
 * `rev`: one row a change, never updated. id = revision * 2^20 + position inside the revision; prev = id of the former change of
 * the same key (it may be compacted); del = 1 for a tombstone; kv = the KeyValue as it goes on the wire (a tombstone's holds
 * key and mod_revision); crc over all of it.
 * `cur` and `young`: one row, in one of them, for each key that exists or whose tombstone is not compacted yet. id points into
 * `rev`; crt = create revision; ver = version; lease = lease id or 0; dead = 1 for a tombstone.
 * `meta`: applied_index, applied_term, revision, compact_revision, compact_cursor, cluster_id (8 bytes) and so on.
 * `moment`: from the revision `first` on, up to the next row, all were written at this time (seconds since 1970, 0: not known), by
 * this user, or by the end of this lease; doubt = 1 where a clock was wrong or the time is not known.
 * `moment_ms` has the milliseconds; milliseconds.ts creates it. Its span is 100 * the first ms since 1970 + the length in ms.
 * `lease`: ttl and remaining in seconds (remaining = 0: full). `member`, `removed` and `alarm`: ids are 8 bytes, URLs are
 * JSON lists; removed members stay in `removed` for ever. `mark`: the rolling hash of the state (`meta` has the newest) as
 * it was when the entry idx was applied; the last few are kept, for comparing members.
 * `auth_user`: roles is a JSON list; `auth_permission`: range_end is empty for one key, a single 0 byte for "from key on", else
 * excluded; type is 0 READ, 1 WRITE, 2 READWRITE. `meta` has auth_enabled, auth_revision, and auth_version, which moves
 * with every change of all this.
 * `crc` of every other table: checksum of the row (checksum.ts); null in a row of an older litecd, which gave it none.
 */
const tables = `
  CREATE TABLE rev(
    id INTEGER PRIMARY KEY, prev INTEGER, del INTEGER NOT NULL, crc INTEGER NOT NULL, kv BLOB NOT NULL
  ) STRICT;
  CREATE TABLE cur(
    key BLOB PRIMARY KEY NOT NULL, id INTEGER NOT NULL, crt INTEGER NOT NULL, ver INTEGER NOT NULL,
    lease INTEGER NOT NULL, dead INTEGER NOT NULL, crc INTEGER
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX cur_lease ON cur(lease) WHERE lease <> 0;
  CREATE TABLE young(
    key BLOB PRIMARY KEY NOT NULL, id INTEGER NOT NULL, crt INTEGER NOT NULL, ver INTEGER NOT NULL,
    lease INTEGER NOT NULL, dead INTEGER NOT NULL, crc INTEGER
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX young_lease ON young(lease) WHERE lease <> 0;
  CREATE TABLE meta(k TEXT PRIMARY KEY NOT NULL, v ANY NOT NULL, crc INTEGER) STRICT, WITHOUT ROWID;
  CREATE TABLE moment(
    first INTEGER PRIMARY KEY, time INTEGER NOT NULL, doubt INTEGER NOT NULL, user TEXT NOT NULL, lease INTEGER NOT NULL, crc INTEGER
  ) STRICT;
  CREATE INDEX moment_time ON moment(time) WHERE doubt = 0;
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

/** All that hold neither keys nor changes. */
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

/**
 * Version 2 has users, roles and their permissions. The first builds that wrote version 1 had no removed members and no marks
 * yet.
 */
const addAuth: SchemaStep = {
  forward: (database) =>
    database.exec(`
      CREATE TABLE IF NOT EXISTS removed(id BLOB PRIMARY KEY NOT NULL) STRICT, WITHOUT ROWID;
      CREATE TABLE IF NOT EXISTS mark(idx INTEGER PRIMARY KEY, hash INTEGER NOT NULL) STRICT;
      CREATE TABLE auth_user(
        name TEXT PRIMARY KEY NOT NULL, password_hash TEXT NOT NULL, no_password INTEGER NOT NULL, roles TEXT NOT NULL
      ) STRICT, WITHOUT ROWID;
      CREATE TABLE auth_role(name TEXT PRIMARY KEY NOT NULL) STRICT, WITHOUT ROWID;
      CREATE TABLE auth_permission(
        role TEXT NOT NULL, key BLOB NOT NULL, range_end BLOB NOT NULL, type INTEGER NOT NULL,
        PRIMARY KEY (role, key, range_end)
      ) STRICT, WITHOUT ROWID`),
};

/** Those of version 2, for good: a step that has landed never changes. */
const checksummedTables = [
  "cur",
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

/** Version 3 has a checksum in every row. Rows that are there already get theirs when they change. */
const addChecksums: SchemaStep = {
  forward: (database) => {
    for (const table of checksummedTables) database.exec(`ALTER TABLE ${table} ADD COLUMN crc INTEGER`);
  },
};

/** Version 4 keeps new keys of a large store in a table of their own. */
const addYoungKeys: SchemaStep = {
  forward: (database) =>
    database.exec(`
      CREATE TABLE young(
        key BLOB PRIMARY KEY NOT NULL, id INTEGER NOT NULL, crt INTEGER NOT NULL, ver INTEGER NOT NULL,
        lease INTEGER NOT NULL, dead INTEGER NOT NULL, crc INTEGER
      ) STRICT, WITHOUT ROWID;
      CREATE INDEX young_lease ON young(lease) WHERE lease <> 0`),
  wayBack: {
    lastWithout: "3.7",
    back: (database) =>
      database.exec(`
        INSERT INTO cur(key, id, crt, ver, lease, dead, crc) SELECT key, id, crt, ver, lease, dead, crc FROM young ORDER BY key;
        DROP TABLE young`),
  },
};

/** Version 5 knows when revisions were written, and by whom. */
const addMoments: SchemaStep = {
  forward: (database) =>
    database.exec(`
      CREATE TABLE moment(
        first INTEGER PRIMARY KEY, time INTEGER NOT NULL, doubt INTEGER NOT NULL, user TEXT NOT NULL, lease INTEGER NOT NULL,
        crc INTEGER
      ) STRICT;
      CREATE INDEX moment_time ON moment(time) WHERE doubt = 0`),
  wayBack: {
    lastWithout: "3.7",
    back: (database) =>
      database.exec("DROP TABLE moment; DELETE FROM meta WHERE k IN ('time', 'time_sure', 'time_waiting')"),
  },
};

export const stateSchema: Schema = { create: tables, steps: [addAuth, addChecksums, addYoungKeys, addMoments] };
