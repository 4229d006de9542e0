/** Detects what a test file leaves behind in its process, where it could affect the next file. */
import { setTimeout as delay } from "node:timers/promises";

/** The test files that this process has started, in order. */
export const filesInProcess: string[] = [];

/** A large process starts other programs slowly. */
const residentBytesMax = 1 << 30;

/** Libraries set these once per process. */
const libraryGlobals = /^(?:__|oclif$)/;

function describeState(): string {
  // vitest has timers and pipes of its own.
  const handles = process.getActiveResourcesInfo().filter((kind) => /^(?:TCP|UDP|Process|Message|Worker)/.test(kind));
  const streams = [process.stdout, process.stderr].map(({ isTTY, columns }) => [isTTY, columns]);
  const env = Object.entries(process.env).map(String).toSorted();
  const globals = Object.keys(globalThis).filter((name) => !libraryGlobals.test(name));
  // oxlint-disable-next-line typescript/unbound-method -- only their text is compared
  const builtins = [Date, Date.now, Math.random, performance.now, setTimeout, fetch].map(String);
  return JSON.stringify([globals, builtins, handles, streams, process.cwd(), process.exitCode ?? 0, env]);
}

/** Returns a function that resolves to whether the process is in the same state as now. */
export function rememberState(): () => Promise<boolean> {
  const before = describeState();
  return async () => {
    // Sockets close asynchronously.
    for (let attempt = 0; attempt < 5 && describeState() !== before; attempt += 1) await delay(10);
    return describeState() === before && process.memoryUsage.rss() < residentBytesMax;
  };
}
