/** The watchdog kills a test process that spins, but not one that waits or yields to the event loop. */
import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { expect, it } from "vitest";

function runWatched(code: string) {
  const contents = `import { killIfBlocked } from "../support/runner/watchdog.js"; killIfBlocked("a.test.ts", 1); ${code}`;
  const stdin = { contents, resolveDir: fileURLToPath(new URL(".", import.meta.url)) };
  const [program] = buildSync({ stdin, bundle: true, platform: "node", write: false }).outputFiles;
  return spawnSync(process.execPath, { input: program?.text, encoding: "utf8", timeout: 120_000 });
}

it.each([
  ["a synchronous loop", "for (;;);"],
  ["a loop of promises", "(async () => { for (;;) await 0; })();"],
])("kills %s, and reports the test file", (_what, code) => {
  expect(runWatched(code)).toMatchObject({
    signal: "SIGKILL",
    stderr: "a.test.ts blocked the event loop for 1 s of CPU time\n",
  });
});

it.each([
  ["a synchronous wait", "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3500);"],
  ["work that yields", "(function work() { if (process.cpuUsage().user < 2.5e6) setImmediate(work); })();"],
])("does not kill %s", (_what, code) => {
  expect(runWatched(code)).toMatchObject({ status: 0, stderr: "" });
});
