/** The notifications that a member sends to systemd's notify socket. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { type Logger, silentLogger } from "../../src/runtime/logger.js";
import { notifySystemd } from "../../src/runtime/os-integration.js";
import { isInstalled } from "../support/programs.js";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-notify-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

/**
 * Node has no Unix datagram sockets, so a Python script listens. It closes the descriptors that it receives, because the sender waits for
 * that.
 */
const listener = `
import array, os, socket, sys
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind(sys.argv[1])
print("listening", flush=True)
while True:
    data, fds, _, _ = socket.recv_fds(s, 4096, 8)
    for fd in fds: os.close(fd)
    print(data.decode(), flush=True)
`;

describe("systemd", () => {
  it.skipIf(!isInstalled("systemd-notify"))("is notified when a member is ready and when it is stopping", async () => {
    const socket = join(directory, "notify");
    const python = spawn("/usr/bin/python3", ["-c", listener, socket], { stdio: ["ignore", "pipe", "inherit"] });
    try {
      let received = "";
      python.stdout.on("data", (chunk: Buffer) => (received += chunk.toString()));
      await once(python.stdout, "data");
      const env = { PATH: process.env["PATH"], NOTIFY_SOCKET: socket };
      const messages: string[] = [];
      const logger: Logger = { ...silentLogger, info: (message) => void messages.push(message) };
      await notifySystemd("ready", { env, logger });
      // systemd may silently ignore notifications that do not come from the main process.
      expect(messages).toEqual([expect.stringContaining("NotifyAccess=all")]);
      await expect.poll(() => received).toMatch(/READY=1\nSTATUS=serving clients/);
      await notifySystemd("stopping", { env, logger: silentLogger });
      await expect.poll(() => received).toContain("STOPPING=1");
    } finally {
      python.kill();
    }
  });

  it("is not notified without NOTIFY_SOCKET, and a missing systemd-notify causes a warning", async () => {
    const warnings: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (message) => void warnings.push(message) };
    await notifySystemd("ready", { env: { PATH: directory }, logger });
    expect(warnings).toEqual([]);
    await notifySystemd("ready", { env: { PATH: directory, NOTIFY_SOCKET: "/nowhere" }, logger });
    expect(warnings).toEqual(["failed to notify systemd"]);
  });
});
