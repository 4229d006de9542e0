/** Runs the suites of test/suites.ts. Every test file gets a process of its own. */
import { defineConfig } from "vitest/config";
import { nightlyOnly, stages, suites } from "./test/suites.js";
import { isNightly } from "./test/support/settings.js";

export default defineConfig({
  test: {
    pool: "forks",
    // Every core has tests to run, so garbage collection on other threads only adds cost.
    execArgv: ["--single-threaded-gc"],
    setupFiles: ["test/support/before-each-file.ts"],
    // Timeouts end tests that hang. They are generous, so that a busy machine fails no test.
    testTimeout: 180_000,
    hookTimeout: 180_000,
    expect: { poll: { timeout: 30_000, interval: 20 } },
    projects: [...suites, ...(isNightly ? [nightlyOnly] : [])].map(({ name, files, stage, env = {} }) => ({
      extends: true,
      test: {
        name,
        include: [...files],
        env,
        maxWorkers: stages[stage],
        sequence: { groupOrder: Object.keys(stages).indexOf(stage) },
      },
    })),
  },
});
