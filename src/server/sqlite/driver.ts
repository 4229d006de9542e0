/** The native driver of SQLite, loaded at its first use: the client does without it. Says what to do if it cannot be loaded. */
import { createRequire } from "node:module";
import type BetterSqlite3 from "better-sqlite3";
import { asFailure, StorageRefused } from "./failure.js";

type Driver = typeof BetterSqlite3;

const load = createRequire(import.meta.url);

const advice =
  "The litecd server stores its data with better-sqlite3, an optional dependency. " +
  "Install it with `npm install better-sqlite3` (on npm 12 or later: `npm install --allow-scripts=better-sqlite3`), " +
  "on Node 20 in version 12.";

/** For a driver that is there: it was left behind by a change of Node's version, or copied from another machine. */
const rebuildAdvice =
  "better-sqlite3 is installed, but was built for another version of Node or another system. " +
  "Build it for this one with `npm rebuild better-sqlite3`.";

/** For a driver that was installed without its install script. */
const buildAdvice =
  "better-sqlite3 is installed, but its native part was not built. " +
  "Build it with `npm rebuild better-sqlite3` (on npm 12 or later, first allow its install script).";

const notBuilt = "Could not locate the bindings";

/** Code of the standalone binary's load errors, whose messages have their own advice. */
const embeddedFailure = "ERR_EMBEDDED_SQLITE";

/** First Node-API version that better-sqlite3 13 needs; loading it on an older one ends the process with SIGSEGV. */
const napiVersionMin = 10;

const napiDriverMajor = 13;

let driver: Driver | undefined;

/** Whether a connection may change what it opens. A reader needs a file that is there. */
export type Access = "readWrite" | "readOnly";

/** Opens a database file; throws {@link StorageRefused} `missingDriver` if the driver can not be loaded. */
export function openSqlite(path: string, access: Access = "readWrite"): BetterSqlite3.Database {
  driver ??= loadDriver();
  try {
    return new driver(path, { readonly: access === "readOnly", fileMustExist: access === "readOnly" });
  } catch (error) {
    // The native part is loaded by the first constructor call, not by the import.
    if (isLoadError(error)) throw missingDriver(error);
    throw error;
  }
}

/**
 * Takes SQLite's shared lock on a database, without creating a file and without write permission. Returns the function that releases
 * it, or undefined if another connection holds the exclusive lock. Throws StorageFailure.
 */
export function lockShared(path: string): (() => void) | undefined {
  let connection: BetterSqlite3.Database | undefined;
  try {
    connection = openSqlite(path, "readOnly");
    connection.pragma("busy_timeout = 0");
    // In this mode SQLite never releases a lock. On Windows, it would take the exclusive one; there the open WAL keeps the shared one.
    if (process.platform !== "win32") connection.pragma("locking_mode = EXCLUSIVE");
    connection.pragma("user_version");
  } catch (error) {
    // Expected in WAL mode: SQLite has the shared lock, and fails to raise it on a read-only descriptor before it opens the WAL.
    if (codeOf(error) !== "SQLITE_IOERR_LOCK") {
      connection?.close();
      if (String(codeOf(error)).startsWith("SQLITE_BUSY")) return undefined;
      throw asFailure(error, path);
    }
  }
  return () => void connection?.close();
}

function loadDriver(): Driver {
  try {
    const { version } = load("better-sqlite3/package.json") as { version: string };
    assertLoadable(version, Number(process.versions["napi"]), runtime());
    return load("better-sqlite3") as Driver;
  } catch (error) {
    if (error instanceof StorageRefused) throw error;
    throw missingDriver(error);
  }
}

/** What runs this program: only Node itself has the interface of drivers before version 13. */
type Runtime = "Node" | "Bun" | "Deno";

function runtime(): Runtime {
  const { bun, deno } = process.versions as Readonly<Record<string, string | undefined>>;
  if (bun !== undefined) return "Bun";
  return deno === undefined ? "Node" : "Deno";
}

/** Refuses a driver that this runtime cannot load, or that would crash it. `driverVersion` is the x.y.z of better-sqlite3. */
export function assertLoadable(driverVersion: string, napiVersion: number, loader: Runtime = "Node"): void {
  const major = Number(driverVersion.split(".")[0]);
  if (major < napiDriverMajor && loader !== "Node") {
    const text = `${loader} cannot load better-sqlite3 ${driverVersion}: install better-sqlite3@${napiDriverMajor}`;
    throw new StorageRefused("missingDriver", text);
  }
  if (major < napiDriverMajor || napiVersion >= napiVersionMin) return;
  throw new StorageRefused(
    "missingDriver",
    `better-sqlite3 ${driverVersion} needs Node-API ${napiVersionMin}, this Node has ${napiVersion}. ${advice}`,
  );
}

function missingDriver(cause: unknown): StorageRefused {
  const text = cause instanceof Error ? cause.message : String(cause);
  if (codeOf(cause) === embeddedFailure) return new StorageRefused("missingDriver", text, { cause });
  if (codeOf(cause) === "ERR_DLOPEN_FAILED") {
    // Node's own advice, which ends the text, is not for this package alone.
    const reason = text.replace(/ Please try[^]*$/, "").replaceAll("\n", " ");
    return new StorageRefused("missingDriver", `${rebuildAdvice} (${reason})`, { cause });
  }
  if (text.startsWith(notBuilt)) return new StorageRefused("missingDriver", buildAdvice, { cause });
  return new StorageRefused("missingDriver", `${advice} (${text.split("\n")[0]})`, { cause });
}

function codeOf(error: unknown): unknown {
  return error instanceof Error && "code" in error ? error.code : undefined;
}

function isLoadError(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const code = codeOf(error);
  if (code === embeddedFailure) return true;
  return code === "ERR_DLOPEN_FAILED" || code === "MODULE_NOT_FOUND" || error.message.startsWith(notBuilt);
}
