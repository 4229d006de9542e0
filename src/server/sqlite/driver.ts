/**
 * Loads the native SQLite driver (better-sqlite3) on first use, because the client library does not need the driver. If loading fails, the
 * error explains how to fix the installation.
 */

import { readFileSync } from "node:fs";
import type BetterSqlite3 from "better-sqlite3";
import { errorCode, errorMessage, isError } from "../../base/error-values.js";
import { requirePackage, resolvePackage } from "../../base/lazy-packages.js";
import { asFailure, StorageRefused } from "./storage-errors.js";

type Driver = typeof BetterSqlite3;

const advice =
  "The litecd server stores its data with better-sqlite3, an optional dependency. " +
  "Install it with `npm install better-sqlite3` (on npm 12 or later: `npm install --allow-scripts=better-sqlite3`). " +
  "On Node 20 and 23, install version 12.";

/** Advice for a driver that was installed with another Node version, or was copied from another machine. */
const rebuildAdvice =
  "better-sqlite3 is installed, but was built for another version of Node or another system. " +
  "Rebuild it with `npm rebuild better-sqlite3`.";

/** Advice for a driver that was installed without running its install script. */
const buildAdvice =
  "better-sqlite3 is installed, but its native addon was not built. " +
  "Build it with `npm rebuild better-sqlite3` (on npm 12 or later, first allow its install script).";

const notBuilt = "Could not locate the bindings";

/** The error code that the standalone binary uses when it cannot load the driver. That error's message already includes advice. */
const embeddedFailure = "ERR_EMBEDDED_SQLITE";

/** Minimum Node-API version for better-sqlite3 13. With an older Node-API, loading the driver crashes the process with SIGSEGV. */
const napiVersionMin = 10;

const napiDriverMajor = 13;

let driver: Driver | undefined;

/** Whether a connection may write. `readOnly` requires the file to exist. */
export type Access = "readWrite" | "readOnly";

/** Opens a database file. Throws {@link StorageRefused} with reason "missingDriver" if the driver cannot be loaded. */
export function openSqlite(path: string, access: Access = "readWrite"): BetterSqlite3.Database {
  driver ??= loadDriver();
  try {
    return new driver(path, { readonly: access === "readOnly", fileMustExist: access === "readOnly" });
  } catch (error) {
    // The native addon is loaded by the first constructor call, not by the import.
    if (isLoadError(error)) throw missingDriverError(error);
    throw error;
  }
}

/**
 * Takes SQLite's shared lock on a database. Creates no file and needs no write permission. Returns a function that releases the lock, or
 * undefined if another connection holds the exclusive lock. Throws StorageRefused and StorageFailure.
 */
export function lockShared(path: string): (() => void) | undefined {
  let connection: BetterSqlite3.Database | undefined;
  try {
    connection = openSqlite(path, "readOnly");
    connection.pragma("busy_timeout = 0");
    // With `locking_mode = EXCLUSIVE`, SQLite keeps its shared lock after the read below. On Windows this mode would take the exclusive
    // lock, so it is not set. The shared lock stays held there anyway, because the WAL is open.
    if (process.platform !== "win32") connection.pragma("locking_mode = EXCLUSIVE");
    connection.pragma("user_version");
  } catch (error) {
    // SQLITE_IOERR_LOCK is expected for a file in WAL mode. Before opening the WAL, SQLite tries to upgrade its shared lock, which fails on
    // a read-only descriptor. SQLITE_READONLY_ROLLBACK is expected after an interrupted change of the page size (page-size.ts). The shared
    // lock stays held in both cases, so these errors count as success. On Windows, the second error releases the lock.
    const isInterrupted = errorCode(error) === "SQLITE_READONLY_ROLLBACK";
    if (isInterrupted && process.platform === "win32") {
      connection?.close();
      const message = `${path} has an interrupted transaction: start the member once and stop it, then try again`;
      throw new StorageRefused("unusable", message, { cause: error });
    }
    if (errorCode(error) !== "SQLITE_IOERR_LOCK" && !isInterrupted) {
      connection?.close();
      if (errorCode(error).startsWith("SQLITE_BUSY")) return undefined;
      throw asFailure(error, path);
    }
  }
  return () => void connection?.close();
}

function loadDriver(): Driver {
  try {
    const { version } = requirePackage("better-sqlite3/package.json") as { version: string };
    assertLoadable(version, Number(process.versions["napi"]), runtime());
    if (Number.parseInt(version, 10) < napiDriverMajor) assertCollectable(version, process.versions.node, readAddon);
    return requirePackage("better-sqlite3") as Driver;
  } catch (error) {
    if (error instanceof StorageRefused) throw error;
    throw missingDriverError(error);
  }
}

/** The JavaScript runtime. Before version 13, better-sqlite3 uses an addon interface that only Node provides. */
type Runtime = "Node" | "Bun" | "Deno";

function runtime(): Runtime {
  const { bun, deno } = process.versions as Readonly<Record<string, string | undefined>>;
  if (bun !== undefined) return "Bun";
  return deno === undefined ? "Node" : "Deno";
}

/** Throws if this runtime cannot load the driver or would crash loading it. `driverVersion` is better-sqlite3's version, x.y.z. */
export function assertLoadable(driverVersion: string, napiVersion: number, loader: Runtime = "Node"): void {
  const major = Number(driverVersion.split(".")[0]);
  if (major < napiDriverMajor && loader !== "Node") {
    const text = `${loader} cannot load better-sqlite3 ${driverVersion}: install better-sqlite3@${napiDriverMajor}`;
    throw new StorageRefused("missingDriver", text);
  }
  if (major < napiDriverMajor || napiVersion >= napiVersionMin) return;
  throw new StorageRefused(
    "missingDriver",
    `better-sqlite3 ${driverVersion} needs Node-API ${napiVersionMin}, but this Node has ${napiVersion}. ${advice}`,
  );
}

/**
 * Throws if the addon of better-sqlite3 12 would abort the process when a statement is garbage collected (nodejs/node#65446). An addon that
 * was compiled with the headers of Node 24.19+ or 26.4+ then removes a cleanup hook, which only Node 24.22+ and 26.4+ allow at that point.
 */
export function assertCollectable(driverVersion: string, nodeVersion: string, addon: () => Buffer): void {
  const [major, minor = 0] = nodeVersion.split(".").map(Number);
  const safeMinor = major === 24 ? 22 : major === 26 ? 4 : 0;
  if (minor >= safeMinor || !addon().includes("RemoveEnvironmentCleanupHook")) return;
  throw new StorageRefused(
    "missingDriver",
    `this build of better-sqlite3 ${driverVersion} would abort the process on Node ${nodeVersion}: upgrade to Node ` +
      `${major}.${safeMinor} or later, or run \`npm install --no-save better-sqlite3@${napiDriverMajor}\``,
  );
}

/** Returns no bytes if the addon was not built. Opening a database reports that. */
function readAddon(): Buffer {
  try {
    return readFileSync(resolvePackage("better-sqlite3/build/Release/better_sqlite3.node"));
  } catch (error) {
    if (errorCode(error) === "MODULE_NOT_FOUND") return Buffer.alloc(0);
    throw error;
  }
}

function missingDriverError(cause: unknown): StorageRefused {
  const text = errorMessage(cause);
  if (errorCode(cause) === embeddedFailure) return new StorageRefused("missingDriver", text, { cause });
  if (errorCode(cause) === "ERR_DLOPEN_FAILED") {
    // Remove Node's generic advice from the end of the message. `rebuildAdvice` is more specific.
    const reason = text.replace(/ Please try[^]*$/, "").replaceAll("\n", " ");
    return new StorageRefused("missingDriver", `${rebuildAdvice} (${reason})`, { cause });
  }
  if (text.startsWith(notBuilt)) return new StorageRefused("missingDriver", buildAdvice, { cause });
  return new StorageRefused("missingDriver", `${advice} (${text.split("\n")[0]})`, { cause });
}

function isLoadError(error: unknown): boolean {
  if (!isError(error)) return false;
  const code = errorCode(error);
  if (code === embeddedFailure) return true;
  return code === "ERR_DLOPEN_FAILED" || code === "MODULE_NOT_FOUND" || error.message.startsWith(notBuilt);
}
