/** Disk faults of one member: power loss, and corruption that the member's checks must detect. */
import { dirname } from "node:path";
import type { RandomStream } from "../world/random.js";
import { namesPending, namesSynced } from "./directory-entries.js";
import { openInMemory } from "./sqlite.js";
import {
  createFileAt,
  type DatabaseContent,
  fileAt,
  mkdirSync,
  pathsUnder,
  readContent,
  revertEntry,
  rmSync,
  type VirtualFile,
} from "./virtual-fs.js";

const sectorBytes = 512;

/**
 * Simulates a power loss. Unsynced data may be lost, reverted or partly written, and unsynced directory entries may be reverted. Returns
 * the number of torn files and of reverted entries.
 */
export function losePower(dir: string, random: RandomStream): { readonly torn: number; readonly names: number } {
  let torn = 0;
  for (const path of pathsUnder(dir)) {
    const file = fileAt(path);
    if (file === undefined) continue;
    if (file.database === undefined) torn += loseBytes(file, random);
    else if (!path.endsWith("raft.db")) loseCommits(file.database, random);
  }
  let names = 0;
  for (const [path, onDisk] of namesPending(dir)) {
    if (!random.chance(0.5)) continue;
    revertEntry(path, onDisk);
    names += 1;
  }
  namesSynced(dir);
  return { torn, names };
}

/** Whether a database in `dir` has an open transaction. The next connection to that database rolls it back. */
export function hasOpenTransaction(dir: string): boolean {
  return pathsUnder(dir).some((path) => fileAt(path)?.database?.connection.inTransaction === true);
}

function loseCommits(database: DatabaseContent, random: RandomStream): void {
  if (database.copies.length === 0 || !random.chance(0.8)) return;
  const copy = random.pick(database.copies);
  database.connection.close();
  database.connection = openInMemory(copy);
  database.copies = [copy];
}

/** Keeps, reverts or tears an unsynced file. Each sector is written atomically. Returns 1 if the file was torn, otherwise 0. */
function loseBytes(file: VirtualFile, random: RandomStream): number {
  if (file.synced || file.former.length === 0) return 0;
  const former = random.pick(file.former);
  const outcome = random.below(3);
  if (outcome === 1) file.bytes = former;
  const length = Math.max(file.bytes.length, former.length);
  if (outcome !== 2 || length <= sectorBytes) return 0;
  const mixed = Buffer.alloc(length);
  for (let at = 0; at < length; at += sectorBytes)
    (random.chance(0.5) ? former : file.bytes).subarray(at, at + sectorBytes).copy(mixed, at);
  file.bytes = mixed;
  return 1;
}

/** Flips a bit in a log entry. Returns false if there is no entry. */
export function rotLogEntry(dir: string, random: RandomStream): boolean {
  return rotRow(`${dir}/raft.db`, { table: "log", key: "idx", column: "data" }, random);
}

/** Flips a bit in a revision of the state. Returns false if there is no revision. */
export function rotRevision(dir: string, random: RandomStream): boolean {
  const path = pathsUnder(dir).find((one) => /state-\d+\.db$/.test(one));
  return path !== undefined && rotRow(path, { table: "rev", key: "id", column: "kv" }, random);
}

interface RowLocation {
  readonly table: string;
  readonly key: string;
  readonly column: string;
}

function rotRow(path: string, { table, key, column }: RowLocation, random: RandomStream): boolean {
  const connection = fileAt(path)?.database?.connection;
  if (connection === undefined) return false;
  // The state is damaged while its member runs, so its open transaction must continue.
  if (connection.inTransaction && path.endsWith("raft.db")) connection.exec("ROLLBACK");
  const rows = connection
    .prepare(`SELECT ${key} AS id, ${column} AS data FROM ${table} WHERE length(${column}) > 0 ORDER BY ${key}`)
    .safeIntegers(true)
    .all() as { id: bigint; data: Buffer }[];
  if (rows.length === 0) return false;
  const { id, data } = random.pick(rows);
  const at = random.below(data.length);
  data[at] = (data[at] ?? 0) ^ (1 << random.below(8));
  connection.prepare(`UPDATE ${table} SET ${column} = ? WHERE ${key} = ?`).run(data, id);
  return true;
}

/** Silently drops the last entries of the log, as SQLite does with a damaged WAL. */
export function loseTail(dir: string, random: RandomStream): boolean {
  const connection = fileAt(`${dir}/raft.db`)?.database?.connection;
  if (connection === undefined) return false;
  if (connection.inTransaction) connection.exec("ROLLBACK");
  const row = connection.prepare("SELECT count(*) AS count, max(idx) AS last FROM log").get() as {
    count: number;
    last: number;
  };
  if (row.count === 0) return false;
  connection.prepare("DELETE FROM log WHERE idx > ?").run(row.last - random.between(1, Math.min(3, row.count)));
  return true;
}

export function loseSentinel(dir: string): void {
  rmSync(`${dir}/raft.sentinel`, { force: true });
  namesSynced(dir);
}

/** Deletes all of a member's files durably. */
export function wipeDisk(dir: string): void {
  rmSync(dir, { recursive: true, force: true });
  namesSynced(dir);
}

/** The committed contents of a member's files, by path. */
export type DiskCopy = ReadonlyMap<string, Buffer>;

/** Copies the disk of a running member. */
export function copyDisk(dir: string): DiskCopy {
  return new Map(pathsUnder(dir).map((path) => [path, Buffer.from(committedContent(path))]));
}

/** A database with an open transaction is read as of its last durable commit. */
function committedContent(path: string): Buffer {
  const database = fileAt(path)?.database;
  return database?.connection.inTransaction === true ? (database.copies[0] ?? Buffer.alloc(0)) : readContent(path);
}

/** Writes a copy durably to a wiped disk. */
export function restoreDisk(copy: DiskCopy): void {
  for (const [path, bytes] of copy) {
    mkdirSync(dirname(path));
    Object.assign(createFileAt(path), { bytes, synced: true });
    namesSynced(dirname(path));
  }
}
