/**
 * Creates test projects that install the packed package as a user would, without optional dependencies. Other packages come from the
 * registry or from npm's cache.
 */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readdir, rename, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const run = promisify(execFile);
/** The repository root. */
export const root = fileURLToPath(new URL("../..", import.meta.url));

export interface Project extends AsyncDisposable {
  readonly directory: string;
  /** The tarball that would be published. */
  readonly tarball: string;
  /** Writes a file, runs it with Node, and resolves to its output. Rejects if it fails. */
  node(file: string, code: string, flags?: readonly string[]): Promise<{ stdout: string; stderr: string }>;
  command(
    program: string,
    args: readonly string[],
    env?: Readonly<Record<string, string>>,
  ): Promise<{ stdout: string; stderr: string }>;
}

/** A project that has installed the packed package with `--omit=optional`. `dist` must be built. */
export function sdkOnlyProject(): Promise<Project> {
  return projectWith(async (project) => {
    const about = { name: "user", private: true, type: "module" };
    await writeFile(join(project.directory, "package.json"), JSON.stringify(about));
    await project.command("npm", ["install", ...withoutOptional, project.tarball]);
  });
}

/** A project that has installed `litecd-client` with `--ignore-scripts`. `dist` must be built. */
export function clientProject(): Promise<Project> {
  const pack = 'await (await import("./scripts/release/npm-packages.mjs")).packClient(process.argv[1])';
  const install = async (project: Project): Promise<void> => {
    await writeFile(join(project.directory, "package.json"), JSON.stringify({ name: "user", private: true }));
    await project.command("npm", ["install", "--ignore-scripts", "--offline", "--no-audit", project.tarball]);
  };
  return projectWith(install, [process.execPath, "--input-type=module", "--eval", pack]);
}

/** A project that contains the tarball but has installed nothing. */
export function packedProject(): Promise<Project> {
  return projectWith(() => Promise.resolve());
}

/** A project with the unpacked package and symlinks to this repository's dependencies, which avoids a slow installation. */
export function linkedProject(): Promise<Project> {
  return projectWith(async (project) => {
    const { directory, tarball } = project;
    const modules = join(directory, "node_modules");
    await mkdir(join(modules, "litecd"), { recursive: true });
    await project.command("tar", ["-xzf", tarball, "--strip-components=1", "-C", join(modules, "litecd")]);
    const locations = new Map<string, string>();
    // The tests' own packages take precedence: ts-jest needs a TypeScript version that has a compiler API.
    for (const home of [join(root, "node_modules"), join(root, "test/node_modules")]) {
      for (const name of await readdir(home)) locations.set(name, join(home, name));
    }
    const others = [...locations].filter(([name]) => !/^(?:\.|litecd$)/.test(name));
    await Promise.all(others.map(([name, location]) => symlink(location, join(modules, name))));
  });
}

const packLitecd = ["npm", "pack", "--ignore-scripts", "--silent", "--pack-destination"];

/** The project's directory is appended to the command that packs. */
async function projectWith(
  install: (project: Project) => Promise<void>,
  [packer = "", ...args]: readonly string[] = packLitecd,
): Promise<Project> {
  const directory = await mkdtemp(join(tmpdir(), "litecd-package-"));
  const project = projectIn(directory);
  try {
    await run(packer, [...args, directory], { cwd: root });
    await rename(join(directory, await packedName(directory)), project.tarball);
    await install(project);
    return project;
  } catch (error) {
    await project[Symbol.asyncDispose]();
    throw error;
  }
}

async function packedName(directory: string): Promise<string> {
  const name = (await readdir(directory)).find((file) => file.endsWith(".tgz"));
  if (name === undefined) throw new Error("npm pack produced no tarball");
  return name;
}

const withoutOptional = ["--omit=optional", "--no-audit", "--no-fund", "--prefer-offline", "--silent"];

/**
 * Installs the project's copy of the package globally under a new prefix, and resolves to that prefix. npm links executables and man pages
 * as it does for a tarball, but uses the project's dependencies.
 */
export async function globalPrefix(project: Project): Promise<string> {
  const prefix = join(project.directory, "global");
  const flags = ["--global", "--prefix", prefix, "--ignore-scripts", ...withoutOptional];
  await project.command("npm", ["install", ...flags, "./node_modules/litecd"]);
  return prefix;
}

function projectIn(directory: string): Project {
  const command: Project["command"] = (program, args, env = {}) =>
    run(program, [...args], { cwd: directory, timeout: 600_000, env: { ...process.env, ...env } });
  return {
    directory,
    tarball: join(directory, "litecd-packed.tgz"),
    command,
    async node(file, code, flags = []) {
      await writeFile(join(directory, file), code);
      return command(process.execPath, [...flags, file]);
    },
    async [Symbol.asyncDispose]() {
      await rm(directory, { recursive: true, force: true });
    },
  };
}
