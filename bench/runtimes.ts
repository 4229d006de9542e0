/**
 * The runtimes on which litecd is measured: the current Node, Node 24 and the standalone binary. LITECD_BENCH_RUNTIMES overrides them with
 * a list of paths, separated as in PATH. Each path is a Node, a Bun or a standalone litecd binary.
 */
import { execFile } from "node:child_process";
import { cp, mkdir, readdir, symlink, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";
import { onNode, type Program } from "../test/support/member.js";
import { UsageError } from "./settings.js";

/** A server program to measure, which gets a column in the report. */
export interface Contender {
  /** The runtime's name and version, the path of a standalone binary, or "etcd". */
  readonly name: string;
  readonly program: Program;
}

const run = promisify(execFile);
const litecd = onNode("litecd");
const root = dirname(dirname(litecd.args[0] ?? ""));

/** better-sqlite3 13 has binaries for every runtime except Node 20. The package's own copy is built for the Node that installed it. */
const manifest = {
  private: true,
  dependencies: { "better-sqlite3": "13", node: "24" },
  allowScripts: { "better-sqlite3": true, node: true },
};

/** Prepares litecd on each runtime. The `scratch` directory must exist for as long as the servers run. */
export async function litecdOnRuntimes(scratch: string, progress: (line: string) => void): Promise<Contender[]> {
  const configured = process.env["LITECD_BENCH_RUNTIMES"]?.split(delimiter);
  // Done before installing anything, so that a wrong path is reported immediately.
  const known = await Promise.all((configured ?? [process.execPath]).map(describe));
  if (configured !== undefined && known.every(({ program }) => program !== undefined))
    return known.flatMap(({ name, program }) => (program === undefined ? [] : [{ name, program }]));
  progress("installing Node 24 and its SQLite module if necessary, and building the standalone binary");
  const modules = await install();
  const binary = await copyPackage(scratch, modules);
  const others = configured === undefined ? [await describe(join(modules, ".bin/node"))] : [];
  // Skip Node 24 if it is already the current Node.
  const all = [...known, ...others.filter(({ program }) => program === undefined)];
  const contenders = all.map(({ name, path, program }) => {
    return { name, program: program ?? { name: "litecd", command: path, args: [binary] } };
  });
  return configured === undefined
    ? [...contenders, { name: "standalone binary", program: (await buildStandaloneBinary()).litecd }]
    : contenders;
}

/** Builds the standalone binary for this machine. It contains both litecd and litectl. */
export async function buildStandaloneBinary(): Promise<{ readonly litecd: Program; readonly litectl: Program }> {
  await run(process.execPath, [join(root, "scripts/standalone.mjs")], { cwd: root });
  const folder = join(root, "dist/single", `${process.platform}-${process.arch}`);
  const named = (name: string): Program => ({ name, command: join(folder, name), args: [] });
  return { litecd: named("litecd"), litectl: named("litectl") };
}

/** Returns the litectl in the same folder as a litecd. */
export function litectlBeside({ command, args: [script] }: Program): Program {
  return script === undefined
    ? { name: "litectl", command: join(dirname(command), "litectl"), args: [] }
    : { name: "litectl", command, args: [join(dirname(script), "litectl.js")] };
}

interface Runtime {
  readonly name: string;
  readonly path: string;
  /** The litecd to run. Undefined if the runtime cannot load the package's own SQLite module, and so needs a copy of the package. */
  readonly program: Program | undefined;
}

async function describe(path: string): Promise<Runtime> {
  try {
    if (/^litecd Version: /m.test((await run(path, ["--version"])).stdout))
      return { name: path, path, program: { name: "litecd", command: path, args: [] } };
    const { stdout } = await run(path, ["-p", "JSON.stringify(process.versions)"]);
    const { node, bun, modules } = JSON.parse(stdout) as Record<string, string | undefined>;
    const runsPackage = bun === undefined && modules === process.versions.modules;
    const program = runsPackage ? { ...litecd, command: path } : undefined;
    return { name: bun === undefined ? `Node ${node}` : `Bun ${bun}`, path, program };
  } catch (error) {
    throw new UsageError(
      `${JSON.stringify(path)} is neither Node nor Bun nor a standalone litecd: ${(error as Error).message.trim()}`,
    );
  }
}

/** Installs the dependencies of `manifest` and resolves to their node_modules, which is cached for later runs. */
async function install(): Promise<string> {
  const directory = join(process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"), "litecd", "runtimes");
  await mkdir(directory, { recursive: true });
  await writeFile(join(directory, "package.json"), JSON.stringify(manifest));
  await run("npm", ["install", "--prefix", directory, "--no-audit", "--no-fund", "--loglevel=error"], {
    cwd: directory,
  });
  return join(directory, "node_modules");
}

/** Copies the package's programs next to the given node_modules, and resolves to the path of litecd's entry script. */
async function copyPackage(directory: string, modules: string): Promise<string> {
  await symlink(modules, join(directory, "node_modules"));
  for (const part of ["bin", "dist/cli", "dist/server", "oclif.manifest.json", "package.json"]) {
    await cp(join(root, part), join(directory, "litecd", part), { recursive: true });
  }
  const linked = join(directory, "litecd", "node_modules");
  await mkdir(linked);
  for (const name of await readdir(join(root, "node_modules")))
    if (name !== "better-sqlite3") await symlink(join(root, "node_modules", name), join(linked, name));
  return join(directory, "litecd", "bin", "litecd.js");
}
