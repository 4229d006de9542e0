/** better-sqlite3 inside of the single file: its native part lies where a system's loader cannot read it. */
import { dlopen } from "bun:ffi";
import { existsSync, readdirSync, readFileSync, readlinkSync, writeSync } from "node:fs";

/**
 * The driver. `addons` are files inside: the package's own native part and, for some systems, one that needs no library of C++. `load` has
 * Bun load one, from a copy that stays in the temporary directory. `libc` is the name of the C library, on Linux.
 */
export function driverOf({ createDatabase, SqliteError, addons, load, libc }) {
  const isFromMemory = libc !== undefined && existsSync(folder);
  const native = ([addon, ...others]) => {
    try {
      return isFromMemory ? fromMemory(addon, libc) : load(addon);
    } catch (error) {
      const lacksLibrary = /libstdc\+\+|GLIBCXX|CXXABI/.test(error.message);
      if (lacksLibrary && others.length > 0) return native(others);
      throw loadError(error, remedy({ lacksLibrary, isFromMemory, isLinux: libc !== undefined }));
    }
  };
  return Object.assign(
    createDatabase(() => native(addons), false),
    { SqliteError },
  );
}

/** src/server/sqlite/driver.ts recognizes the code, and reports the message in place of its advice for npm. */
function loadError(cause, advice) {
  const message = `the standalone binary cannot load its embedded SQLite library: ${advice} (${cause.message})`;
  return Object.assign(new Error(message, { cause }), { code: "ERR_EMBEDDED_SQLITE" });
}

function remedy({ lacksLibrary, isFromMemory, isLinux }) {
  if (lacksLibrary) return "install libstdc++";
  if (isFromMemory) return "allow the process to create and execute in-memory files (memfd_create)";
  const directory = "set TMPDIR to a writable directory whose files may be executed";
  return isLinux ? `mount /proc, or ${directory}` : `${directory} (TEMP on Windows)`;
}

const folder = "/proc/self/fd";
const closeOnExec = 1;

/**
 * Linux takes it from memory, so that no directory has to be writable. Each thread finds the file that the first one has made: two copies
 * of SQLite would drop each other's locks.
 */
function fromMemory(addon, libc) {
  const name = `litecd-${addon.split("/").at(-1)}`;
  const found = readdirSync(folder).find((file) => linkOf(file).startsWith(`/memfd:${name}`));
  const loaded = { exports: {} };
  process.dlopen(loaded, `${folder}/${found ?? newFile(name, addon, libc)}`);
  return loaded.exports;
}

function linkOf(file) {
  try {
    return readlinkSync(`${folder}/${file}`);
  } catch {
    return ""; // closed since the folder was read
  }
}

function newFile(name, addon, libc) {
  const { symbols } = dlopen(libc, { memfd_create: { args: ["cstring", "u32"], returns: "i32" } });
  const descriptor = symbols.memfd_create(Buffer.from(`${name}\0`), closeOnExec);
  if (descriptor < 0) throw new Error("the system gives no file in memory to load SQLite from");
  const bytes = readFileSync(addon);
  for (let at = 0; at < bytes.length; ) at += writeSync(descriptor, bytes, at);
  return descriptor;
}
