/** Runs before every test file. */
import { randomUUID } from "node:crypto";
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { afterAll, beforeAll, expect, TestRunner, vi } from "vitest";
import { allowRetries, quarantine } from "../../quarantine.js";
import { filesInProcess, rememberState } from "../process-state.js";
import { isNightly, usesGrpcJs } from "../settings.js";
import { takeCpuSeconds } from "./cpu-time.js";
import { isolate } from "./isolation.js";
import { killIfBlocked } from "./watchdog.js";

// The nightly property tests compute for many minutes without yielding.
killIfBlocked(expect.getState().testPath ?? "a test", isNightly ? 3600 : 300);

const userFiles = join(tmpdir(), `litecd-user-${randomUUID()}`);
isolate(process.env, userFiles);
const earlierFiles = [...filesInProcess];
filesInProcess.push(relative(".", expect.getState().testPath ?? ""));
// Set now, because no hook runs if the file fails to load or its process dies.
Object.assign(TestRunner.getCurrentSuite().file.meta, { earlierFiles });
const isUnchanged = rememberState();

// The hook that is registered first runs last. .ci/vitest-report.mjs and shared-processes.ts read the result.
// oxlint-disable-next-line no-empty-pattern -- vitest requires a destructured context
afterAll(async ({}, file) => {
  vi.useRealTimers().unstubAllEnvs().unstubAllGlobals().restoreAllMocks();
  rmSync(userFiles, { recursive: true, force: true });
  Object.assign(file.meta, { isClean: await isUnchanged(), cpuSeconds: takeCpuSeconds() });
});

if (usesGrpcJs) {
  vi.doMock("../../../src/client/transport/grpc.js", async () => ({
    connectGrpc: (await import("../../../src/client/transport/grpc-js.js")).connectGrpcJs,
  }));
}

// oxlint-disable-next-line no-empty-pattern -- vitest requires a destructured context
beforeAll(({}, file) => allowRetries(file, quarantine));

// A fast path for equal byte arrays. vitest compares them element by element, which takes seconds per megabyte.
if (earlierFiles.length === 0)
  expect.addEqualityTesters([
    (a, b) =>
      (a instanceof Uint8Array &&
        b instanceof Uint8Array &&
        a.constructor === b.constructor &&
        Buffer.compare(a, b) === 0) ||
      undefined,
  ]);
