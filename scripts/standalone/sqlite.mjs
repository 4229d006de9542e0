/** Loads better-sqlite3 in the standalone binary, where the system's dynamic loader cannot read the embedded addon directly. */
import { dlopen } from "bun:ffi";
import { existsSync, readdirSync, readFileSync, readlinkSync, writeSync } from "node:fs";

/**
 * Returns the SQLite driver. `addons` are the embedded addons: the package's prebuilt one and, on some platforms, a fallback with static
 * libstdc++. `load` loads an addon through Bun, which leaves a copy in the temporary directory. `libc` is the name of the C library on
 * Linux.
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

/** src/server/sqlite/driver.ts recognizes this error code and reports the message instead of its npm hint. */
function loadError(cause, advice) {
  const message = `the standalone binary cannot load its embedded SQLite library: ${advice} (${cause.message})`;
  return Object.assign(new Error(message, { cause }), { code: "ERR_EMBEDDED_SQLITE" });
}

function remedy({ lacksLibrary, isFromMemory, isLinux }) {
  if (lacksLibrary) return "install libstdc++";
  if (isFromMemory) return "allow the process to create and execute in-memory files (memfd_create)";
  const directory = "set TMPDIR to a writable directory that allows executable files";
  return isLinux ? `mount /proc, or ${directory}` : `${directory} (TEMP on Windows)`;
}

const folder = "/proc/self/fd";
const closeOnExec = 1;

/**
 * Loads the addon from a memfd on Linux, so that no writable directory is needed. All threads reuse the first thread's memfd, because two
 * copies of SQLite in one process would release each other's file locks.
 */
function fromMemory(addon, libc) {
  const name = `litecd-${addon.split("/").at(-1)}`;
  const found = readdirSync(folder).find((file) => readDescriptorLink(file).startsWith(`/memfd:${name}`));
  const loaded = { exports: {} };
  process.dlopen(loaded, `${folder}/${found ?? createMemfd(name, addon, libc)}`);
  return loaded.exports;
}

function readDescriptorLink(file) {
  try {
    return readlinkSync(`${folder}/${file}`);
  } catch {
    return ""; // closed after the directory was listed
  }
}

function createMemfd(name, addon, libc) {
  const { symbols } = dlopen(libc, { memfd_create: { args: ["cstring", "u32"], returns: "i32" } });
  const descriptor = symbols.memfd_create(Buffer.from(`${name}\0`), closeOnExec);
  if (descriptor < 0) throw new Error("failed to create an in-memory file for the SQLite library");
  const bytes = readFileSync(addon);
  for (let at = 0; at < bytes.length; ) at += writeSync(descriptor, bytes, at);
  return descriptor;
}
