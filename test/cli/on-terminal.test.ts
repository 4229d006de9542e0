/** Tests the timeout of the terminal harness. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { waitedOutMs } from "../support/timing.js";
import { onTerminal } from "./on-terminal.js";

it("does not kill a program when the wall clock jumps forward", async () => {
  const folder = await mkdtemp(join(tmpdir(), "litectl-terminal-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  // Python imports this module at startup. Each reading of the wall clock is then an hour after the previous one.
  await writeFile(
    join(folder, "sitecustomize.py"),
    "import itertools, time\ntime.time = itertools.count(0, 3600).__next__",
  );
  vi.stubEnv("PYTHONPATH", folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  const result = await onTerminal(["sh", "-c", 'echo code?; read code; exit "$code"'], { typings: [["code?", "1\n"]] });
  expect(result).toEqual({ exitCode: 1, isSane: true, output: "code?\n1\n" });
});

it("reports the expected text, the output and the threads of a program that does not exit", async () => {
  const running = onTerminal(["cat"], {
    typings: [
      ["", "echoed\n"],
      ["never shown", "y"],
    ],
    timeoutMs: waitedOutMs,
  });
  await expect(running).rejects.toThrow(
    /^cat did not exit within 3 s\nstill expected: \["never shown"]\nlast output: "echoed\\n/,
  );
  if (process.platform === "linux") await expect(running).rejects.toThrow(/\nthreads: \S+ [RSD] /);
});

it("times out if a program survives a hang-up", async () => {
  const argv = ["sh", "-c", 'trap "" HUP; echo ready; exec sleep 100'];
  await expect(onTerminal(argv, { typings: [["ready", "HANGUP"]], timeoutMs: waitedOutMs })).rejects.toThrow(
    /did not exit.*\nstill expected: \[]/,
  );
});

it("does not mistake another process's SIGKILL for a timeout", async () => {
  expect(await onTerminal(["sh", "-c", "kill -9 $$"])).toMatchObject({ exitCode: 137 });
});
