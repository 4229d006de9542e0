/** Runs the suites defined in test/suites.ts. */
import { spawnSync } from "node:child_process";
import { parseArgs } from "node:util";
import { defineConfig } from "vitest/config";
import { nightlyOnly, stages, suites } from "./test/suites.js";
import { OwnProcessesFirst, sharedProcesses } from "./test/support/runner/shared-processes.js";
import { isNightly, ownBinaryDirectory, programsDirectory, usesGrpcJs } from "./test/support/settings.js";

const head = spawnSync("git", ["rev-parse", "HEAD"], { encoding: "utf8" });
if (head.status === 0) process.env["LITECD_TEST_COMMIT_SEED"] ||= String(Number.parseInt(head.stdout.slice(0, 7), 16));

const available = [...suites, ...(isNightly ? nightlyOnly : [])];

// vitest ignores a misspelled suite if another name matches.
const { project = [] } = parseArgs({ strict: false, options: { project: { type: "string", multiple: true } } }).values;
for (const wanted of project.map(String).filter((pattern) => !/[!*]/.test(pattern))) {
  if (available.some(({ name }) => name === wanted)) continue;
  const [always, nightly] = [suites, nightlyOnly].map((list) => list.map(({ name }) => name).join(", "));
  throw new Error(`unknown suite "${wanted}": use ${always}; or, with LITECD_NIGHTLY=1, ${nightly}`);
}

function runsOwnBinary(env: Readonly<Record<string, string>>): boolean {
  return "LITECD_TEST_BINARY" in env || (env["LITECD_TEST_PROGRAMS"] ?? programsDirectory) === ownBinaryDirectory;
}

export default defineConfig({
  test: {
    sequence: { sequencer: OwnProcessesFirst },
    // All cores are busy with tests, so concurrent garbage collection only adds overhead.
    execArgv: ["--single-threaded-gc"],
    // Otherwise each suite transforms the same source files again.
    experimental: { fsModuleCache: true },
    setupFiles: ["test/support/runner/before-each-file.ts"],
    // Timeouts only catch hung tests. They are generous so that a busy machine does not cause failures.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000, interval: 20 } },
    projects: available.map(({ name, files, stage, env = {} }) => ({
      extends: true,
      test: {
        name,
        include: [...files],
        env: { LITECD_TEST_BINARY: "0", ...env },
        globalSetup: runsOwnBinary(env) ? ["test/support/build-binary.ts"] : [],
        pool: sharedProcesses,
        // With one worker, vitest would put all files in one process without asking the pool. A mocked transport lasts one file.
        isolate: isNightly || stages[stage] === 1 || usesGrpcJs || "LITECD_TEST_GRPC_JS" in env,
        maxWorkers: stages[stage],
        sequence: { groupOrder: Object.keys(stages).indexOf(stage) },
      },
    })),
  },
});
