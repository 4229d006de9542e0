/**
 * Builds a simulated next release for upgrade tests: the current source, patched to have the next minor member version and one more schema
 * step in both database files. It reports the same etcd version to clients as the current release. Each patch must match exactly once, so
 * that a stale patch fails instead of doing nothing.
 */
import { mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "esbuild";
import { memberVersion } from "../../src/base/versions.js";
import type { Program } from "../support/member.js";
import { memberVersionAt } from "../support/versions.js";

const root = fileURLToPath(new URL("../..", import.meta.url));
const threads = "src/server/workers";

interface Patch {
  readonly find: string;
  readonly replace: string;
  /** Text to append to the file. */
  readonly append?: string;
}

/** Returns a patch for schema version N + 1. It adds a column that must be dropped before the older litecd can open the file. */
function addSchemaStep(name: string, table: string): Patch {
  const forward = `ALTER TABLE ${table} ADD COLUMN later TEXT NOT NULL DEFAULT 'new'`;
  const back = `ALTER TABLE ${table} DROP COLUMN later`;
  return {
    find: `export const ${name}: Schema =`,
    replace: "const before: Schema =",
    append: `
      export const ${name}: Schema = {
        ...before,
        create: before.create + "; ${forward}",
        steps: [...before.steps, {
          forward: (database) => database.exec("${forward}"),
          downMigration: { lastWithout: "${memberVersion}", back: (database) => database.exec("${back}") },
        }],
      };`,
  };
}

const patches: Readonly<Record<string, Patch>> = {
  "src/base/versions.ts": {
    find: `export const memberVersion = "${memberVersion}"`,
    replace: `export const memberVersion = "${memberVersionAt(1)}"`,
  },
  "src/server/state/schema.ts": addSchemaStep("stateSchema", "lease"),
  "src/server/raft-log/schema.ts": addSchemaStep("logSchema", "ident"),
};

/** Builds the next version into a temporary directory, which is deleted on disposal. */
export async function buildNextVersion(): Promise<Program & AsyncDisposable> {
  const directory = await mkdtemp(join(tmpdir(), "litecd-next-"));
  const applied = new Set<string>();
  await build({
    absWorkingDir: root,
    entryPoints: {
      main: "src/litecd/main.ts",
      "store-thread": `${threads}/store-thread.ts`,
      "helper-thread": `${threads}/helper-thread.ts`,
      "range-thread": `${threads}/range-thread.ts`,
    },
    outdir: directory,
    bundle: true,
    splitting: true,
    packages: "external",
    platform: "node",
    target: "node20",
    format: "esm",
    logLevel: "warning",
    plugins: [patchPlugin(applied)],
  });
  const missed = Object.keys(patches).filter((file) => !applied.has(file));
  if (missed.length > 0) throw new Error(`the server does not contain ${missed.join(", ")}`);
  await symlink(join(root, "node_modules"), join(directory, "node_modules"));
  await writeFile(join(directory, "package.json"), '{ "type": "module" }');
  const start = join(directory, "start.js");
  await writeFile(start, 'import { main } from "./main.js"; void main(process);');
  const dispose = (): Promise<void> => rm(directory, { recursive: true, force: true });
  return { name: "litecd-next", command: process.execPath, args: [start], [Symbol.asyncDispose]: dispose };
}

function patchPlugin(applied: Set<string>): Plugin {
  return {
    name: "next-version",
    setup: (setup) => {
      setup.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const file = relative(root, path);
        const patch = patches[file];
        if (patch === undefined) return undefined;
        const parts = (await readFile(path, "utf8")).split(patch.find);
        if (parts.length !== 2) throw new Error(`${file} contains ${patch.find} ${parts.length - 1} times, not once`);
        applied.add(file);
        return { contents: parts.join(patch.replace) + (patch.append ?? ""), loader: "ts" };
      });
    },
  };
}
