/** The setup of tests that run litectl on a pseudo-terminal. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll } from "vitest";
import { startTestServer } from "../../../src/server/testing/index.js";
import { bundledLitectl } from "../bundled.js";
import { onTerminal, type Typing } from "../on-terminal.js";

/** Starts a server and cleans up after the test file. `folder` is TMPDIR, where `edit` keeps unwritten drafts. */
export async function terminalSetup(defaults: Record<string, string> = {}) {
  const folder = mkdtempSync(join(tmpdir(), "litectl-terminal-"));
  const [bundled, server] = await Promise.all([bundledLitectl(), startTestServer()]);
  afterAll(async () => {
    await server.close();
    await bundled[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true });
  });
  const litectl = (args: readonly string[], typings: readonly Typing[] = [], env: Record<string, string> = {}) =>
    onTerminal([bundled.litectl, ...args], {
      env: { ETCDCTL_ENDPOINTS: server.endpoint, TMPDIR: folder, ...defaults, ...env },
      typings,
    });
  return { folder, bundled, server, client: server.client(), litectl };
}
