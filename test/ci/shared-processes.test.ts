/** A test file's leftovers must not reach the next file. Needs its own process, because these tests leave such state themselves. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { expect, it, vi } from "vitest";
import { filesInProcess, rememberState } from "../support/process-state.js";

it("runs a file that asks for it in a new process", () => {
  expect(filesInProcess).toHaveLength(1);
});

const leftovers = {
  "an environment variable": () => {
    vi.stubEnv("LEFT_OVER", "1");
    return async () => void vi.unstubAllEnvs();
  },
  "a global variable": () => {
    Reflect.set(globalThis, "leftOver", 1);
    return async () => Reflect.deleteProperty(globalThis, "leftOver");
  },
  "a replaced clock": () => {
    const now = vi.spyOn(Date, "now");
    return async () => now.mockRestore();
  },
  "a listening socket": () => {
    const server = createServer().listen(0);
    return () => once(server.close(), "close");
  },
  "a running program": () => {
    const child = spawn(process.execPath, ["-e", "process.stdin.resume()"]);
    return () => Promise.all([once(child, "close"), Promise.resolve(child.kill())]);
  },
};

it.each(Object.entries(leftovers))("notices %s until it is cleaned up", async (_what, leave) => {
  const isUnchanged = rememberState();
  const cleanUp = leave();
  expect(await isUnchanged()).toBe(false);
  await cleanUp();
  await expect.poll(isUnchanged).toBe(true);
});
