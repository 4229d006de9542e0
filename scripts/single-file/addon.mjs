/**
 * better-sqlite3's own binary for Linux needs the library of GNU's C++, which a system that has only a C library lacks. Here it is compiled
 * once more with that library inside, for such systems alone: it asks for a newer C library.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, utimesSync } from "node:fs";
import { join, resolve } from "node:path";

/** Debian's names; each is in the package g++ or g++-NAME. */
const compilers = { "linux-x64": "x86_64-linux-gnu", "linux-arm64": "aarch64-linux-gnu" };

const flags = process.env.CFLAGS ?? "-O2";
const optimization = flags.split(" ");

/** Compiles it if it is not there yet. Returns its path, or undefined for a system that needs none. */
export function addonWithLibrary(system, modules) {
  const name = compilers[system];
  if (name === undefined) return undefined;
  const path = resolve(modules, `better-sqlite3${flags.replace(/\W/g, "")}.node`);
  if (existsSync(path)) return path;
  const source = join(modules, "better-sqlite3");
  const directory = mkdtempSync(join(modules, ".addon-"));
  try {
    const object = join(directory, "sqlite3.o");
    run(`${name}-gcc`, [
      "-c",
      "-fPIC",
      "-w",
      ...optimization,
      ...definesOf(source),
      join(source, "deps/sqlite3/sqlite3.c"),
      "-o",
      object,
    ]);
    const built = join(directory, "addon.node");
    run(`${name}-g++`, [
      ...[
        "-std=c++20",
        ...optimization,
        "-fPIC",
        "-shared",
        "-s",
        "-fvisibility=hidden",
        "-fvisibility-inlines-hidden",
      ],
      ...["-static-libstdc++", "-static-libgcc", "-Wl,-Bsymbolic", "-Wl,--exclude-libs,ALL", "-Wl,--build-id=none"],
      // Otherwise the folder of the build would be in it.
      `-ffile-prefix-map=${resolve(modules)}=.`,
      ...["-DNAPI_VERSION=10", "-DNAPI_DISABLE_CPP_EXCEPTIONS", "-DNODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS"],
      ...["node-api-headers/include", "node-addon-api", "better-sqlite3/deps/sqlite3"].map(
        (part) => `-I${join(modules, part)}`,
      ),
      ...[join(source, "src/better_sqlite3.cpp"), object, "-o", built],
    ]);
    utimesSync(built, 0, 0);
    renameSync(built, path);
    return path;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** How the package itself compiles SQLite. */
function definesOf(source) {
  const text = readFileSync(join(source, "deps/defines.gypi"), "utf8");
  return [...text.matchAll(/^\s*'([A-Z]\w+(?:=[^']*)?)',$/gm)].map(([, define]) => `-D${define}`);
}

function run(program, args) {
  try {
    execFileSync(program, args, { stdio: "inherit" });
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
    throw new Error(`${program} is missing: install g++, and for another processor g++-aarch64-linux-gnu`, {
      cause: error,
    });
  }
}
