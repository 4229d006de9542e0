/** Makes litectl treat stderr as an interactive terminal. */
import { onTestFinished, vi } from "vitest";

/** Lasts until the end of the current test. */
export function fakeTerminal(): void {
  const { isTTY } = process.stderr;
  process.stderr.isTTY = true;
  vi.stubEnv("TERM", "xterm");
  onTestFinished(() => {
    process.stderr.isTTY = isTTY;
    vi.unstubAllEnvs();
  });
}
