/**
 * Replaces `sqlite/driver.ts` in the simulator. Each database is an in-memory SQLite database that belongs to a file of virtual-fs.ts,
 * outlives its process and is shared by all connections to that file. In-memory databases have no WAL, so WAL pragmas return what they
 * would for a file.
 */
import { dirname } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { namesSynced } from "./directory-entries.js";
import { createFileAt, type DatabaseContent, disk, fileAt, type VirtualFile } from "./virtual-fs.js";

const emulatedPragmas: Readonly<Record<string, string | number>> = {
  journal_mode: "wal",
  mmap_size: 0,
  query_only: 1,
  busy_timeout: 0,
  locking_mode: "normal",
};
const synchronousCodes = { OFF: 0, NORMAL: 1, FULL: 2 } as const;
const copyCountMax = 3;

/** Opens the file at `path`, creating it if necessary. The file must be empty or contain a database. */
export function openSqlite(path: string): BetterSqlite3.Database {
  const file = fileAt(path) ?? createFileAt(path);
  file.database ??= load(file);
  return new SharedConnection(file, path) as unknown as BetterSqlite3.Database;
}

/** Replaces the production check of the driver's version, which does not apply here. */
export function assertLoadable(): void {
  return undefined;
}

/** Loads a file as a database. Contents that were unsynced at this point may be lost in a power failure. */
function load({ bytes, synced, former }: VirtualFile): DatabaseContent {
  const copies = synced ? [bytes] : [former[0] ?? bytes];
  return { connection: openInMemory(bytes), synchronous: "NORMAL", namesSynced: false, copies, openConnections: 0 };
}

/** Opens an in-memory database with the given file contents. */
export function openInMemory(content: Buffer): BetterSqlite3.Database {
  return content.length > 0 ? new BetterSqlite3(content) : new BetterSqlite3(":memory:");
}

/** Runs queries on a file, including its open transaction, without affecting the simulation. Returns undefined if the file has no tables. */
export function inspectDatabase<T>(path: string, work: (database: BetterSqlite3.Database) => T): T | undefined {
  const file = fileAt(path);
  if (file === undefined) return undefined;
  const database = file.database?.connection ?? openInMemory(file.bytes);
  try {
    return database.pragma("user_version", { simple: true }) === 0 ? undefined : work(database);
  } finally {
    if (file.database === undefined) database.close();
  }
}

interface Pragma {
  readonly name: string;
  readonly value: string | undefined;
}

const knownPragmas = new Map<string, Pragma>();

function parsePragma(source: string): Pragma {
  let pragma = knownPragmas.get(source);
  if (pragma === undefined) {
    const [name = "", value] = source.split("=").map((part) => part.trim());
    knownPragmas.set(source, (pragma = { name, value }));
  }
  return pragma;
}

class SharedConnection {
  private readonly file: VirtualFile;
  private readonly path: string;
  private readonly pragmas = new Map<string, string | number>();
  /** The file that the attached database is written to. */
  private copyPath: string | undefined;
  open = true;

  constructor(file: VirtualFile, path: string) {
    this.file = file;
    this.path = path;
    this.content.openConnections += 1;
    // The transaction belongs to a process that has crashed.
    if (this.connection.inTransaction) this.connection.exec("ROLLBACK");
  }

  private get content(): DatabaseContent {
    const { database } = this.file;
    if (database === undefined) throw new Error(`the database ${this.path} no longer exists`);
    return database;
  }

  private get connection(): BetterSqlite3.Database {
    return this.content.connection;
  }

  get inTransaction(): boolean {
    return this.connection.inTransaction;
  }

  prepare(sql: string): unknown {
    if (sql === "COMMIT") return this.commit();
    if (sql === "ATTACH ? AS copy") return { run: (path: string) => this.attachCopy(path) };
    return this.connection.prepare(sql);
  }

  exec(sql: string): this {
    if (sql === "DETACH copy") this.storeCopy();
    this.connection.exec(sql);
    if (sql.includes("COMMIT") && this.copyPath === undefined) this.committed();
    return this;
  }

  unsafeMode(isOn: boolean): this {
    this.connection.unsafeMode(isOn);
    return this;
  }

  function(...args: Parameters<BetterSqlite3.Database["function"]>): void {
    this.connection.function(...args);
  }

  pragma(source: string, options?: { simple?: boolean }): unknown {
    const { name, value } = parsePragma(source);
    if (name.startsWith("wal_checkpoint")) return options?.simple === true ? 0 : [{ busy: 0, log: 0, checkpointed: 0 }];
    if (name === "synchronous") {
      if (value !== undefined) this.content.synchronous = value as DatabaseContent["synchronous"];
      return synchronousCodes[this.content.synchronous];
    }
    if (name in emulatedPragmas) {
      if (value !== undefined) this.pragmas.set(name, /^\d+$/.test(value) ? Number(value) : value === "ON" ? 1 : value);
      return this.pragmas.get(name) ?? emulatedPragmas[name];
    }
    return this.connection.pragma(source, options);
  }

  /** Leaves the underlying database open, since it belongs to the file. */
  close(): void {
    if (this.open) this.content.openConnections -= 1;
    this.open = false;
  }

  private commit(): { run(): void } {
    const statement = this.connection.prepare("COMMIT");
    return {
      run: () => {
        disk.beforeWrite(this.path);
        statement.run();
        this.committed();
      },
    };
  }

  /** Saves copies that a power loss may revert to. The Raft log needs none, because all its commits are durable. */
  private committed(): void {
    const { content } = this;
    if (content.synchronous === "FULL" && !content.namesSynced) {
      // SQLite syncs the directory when it syncs a WAL that it has created.
      content.namesSynced = true;
      namesSynced(dirname(this.path));
    }
    if (this.path.endsWith("raft.db") || disk.copyChance === 0) return;
    if (content.synchronous === "FULL") content.copies = [this.connection.serialize()];
    else if (disk.random?.chance(disk.copyChance) === true) {
      content.copies.push(this.connection.serialize());
      if (content.copies.length > copyCountMax) content.copies.splice(1, 1);
    }
  }

  private attachCopy(path: string): void {
    disk.beforeWrite(path);
    this.connection.exec("ATTACH ':memory:' AS copy");
    this.copyPath = path;
  }

  private storeCopy(): void {
    const path = this.copyPath ?? "";
    this.copyPath = undefined;
    const target = fileAt(path) ?? createFileAt(path);
    target.former.push(target.bytes);
    target.bytes = this.connection.serialize({ attached: "copy" });
    target.synced = false;
  }
}
