/**
 * Compiles better-sqlite3 with libstdc++ linked statically, for Linux systems that lack the library. The package's prebuilt addon is still
 * preferred elsewhere, because this build requires a newer glibc.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, utimesSync } from "node:fs";
import { join, resolve } from "node:path";

/** Debian's compiler prefixes. Each compiler is in the package g++ or g++-NAME. */
const compilers = { "linux-x64": "x86_64-linux-gnu", "linux-arm64": "aarch64-linux-gnu" };

const flags = process.env.CFLAGS ?? "-O2";
const optimization = flags.split(" ");

/** Returns the path of the addon, compiling it if necessary, or undefined if the platform does not need it. */
export function buildStaticAddon(system, modules) {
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
      ...readDefines(source),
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
      // Keep the build directory out of the binary.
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

/** Returns the preprocessor flags with which better-sqlite3 compiles SQLite. */
function readDefines(source) {
  const text = readFileSync(join(source, "deps/defines.gypi"), "utf8");
  return [...text.matchAll(/^\s*'([A-Z]\w+(?:=[^']*)?)',$/gm)].map(([, define]) => `-D${define}`);
}

function run(program, args) {
  try {
    execFileSync(program, args, { stdio: "inherit" });
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
    throw new Error(`${program} not found: install g++, and g++-aarch64-linux-gnu to cross-compile`, {
      cause: error,
    });
  }
}
