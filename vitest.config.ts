/** Runs the suites defined in test/suites.ts. */
import { spawnSync } from "node:child_process";
import { defineConfig } from "vitest/config";
import { nightlyOnly, stages, suites } from "./test/suites.js";
import { isNightly, usesGrpcJs } from "./test/support/settings.js";
import { OwnProcessesFirst, sharedProcesses } from "./test/support/shared-processes.js";

const head = spawnSync("git", ["rev-parse", "HEAD"], { encoding: "utf8" });
if (head.status === 0) process.env["LITECD_TEST_COMMIT_SEED"] ||= String(Number.parseInt(head.stdout.slice(0, 7), 16));

export default defineConfig({
  test: {
    sequence: { sequencer: OwnProcessesFirst },
    // All cores are busy with tests, so concurrent garbage collection only adds overhead.
    execArgv: ["--single-threaded-gc"],
    // Otherwise each suite transforms the same source files again.
    experimental: { fsModuleCache: true },
    setupFiles: ["test/support/before-each-file.ts"],
    // Timeouts only catch hung tests. They are generous so that a busy machine does not cause failures.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000, interval: 20 } },
    projects: [...suites, ...(isNightly ? nightlyOnly : [])].map(({ name, files, stage, env = {} }) => ({
      extends: true,
      test: {
        name,
        include: [...files],
        env,
        pool: sharedProcesses,
        // With one worker, vitest would put all files in one process without asking the pool. A mocked transport lasts one file.
        isolate: isNightly || stages[stage] === 1 || usesGrpcJs || "LITECD_TEST_GRPC_JS" in env,
        maxWorkers: stages[stage],
        sequence: { groupOrder: Object.keys(stages).indexOf(stage) },
      },
    })),
  },
});
