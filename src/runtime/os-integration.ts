/** Process and OS integration: systemd notification, the open file limit, the default address and the working directory. */
import { spawn } from "node:child_process";
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { networkInterfaces } from "node:os";
import type { Logger } from "./logger.js";

const notifyArguments = {
  ready: ["READY=1", "STATUS=serving clients"],
  stopping: ["STOPPING=1", "STATUS=finishing calls in flight"],
} as const;

/**
 * Notifies systemd that the member is ready or stopping, if the unit has `Type=notify`. Never rejects; failures are logged.
 *
 * Node cannot write to Unix datagram sockets, so this function runs `systemd-notify`. systemd silently ignores that program's notification
 * unless the unit has `NotifyAccess=all`, so the log message mentions the setting.
 */
export function notifySystemd(
  news: keyof typeof notifyArguments,
  { env, logger }: { readonly env: Readonly<Record<string, string | undefined>>; readonly logger: Logger },
): Promise<void> {
  if (env["NOTIFY_SOCKET"] === undefined) return Promise.resolve();
  return new Promise((resolve) => {
    const program = spawn("systemd-notify", notifyArguments[news], { env, stdio: "ignore" });
    const settle = (problem?: string): void => {
      if (problem !== undefined) logger.warn("failed to notify systemd", { news, problem });
      else logger.info("notified systemd; the notification is ignored unless the unit has NotifyAccess=all", { news });
      resolve();
    };
    program.once("error", (error) => settle(error.message));
    program.once("exit", (code, signal) =>
      settle(code === 0 ? undefined : `systemd-notify exited with ${code ?? signal}`),
    );
  });
}

/** Returns the process's open file limit, or Infinity if there is no limit. Returns undefined if Linux's /proc is not available. */
export function openFilesMax(): number | undefined {
  if (!existsSync("/proc/self/limits")) return undefined;
  const limit = /^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1];
  return Number(limit ?? Infinity);
}

/** RTF_UP and RTF_GATEWAY in the flags of a route. */
const upAndGateway = 0x3;

/**
 * Returns the IPv4 address of the interface with the default route, which other machines can most likely reach. Returns undefined if there
 * is no default route, or on systems other than Linux.
 */
export function defaultHost(): string | undefined {
  const name = defaultInterface();
  const addresses = name === undefined ? [] : (networkInterfaces()[name] ?? []);
  return addresses.find(({ family, internal }) => family === "IPv4" && !internal)?.address;
}

function defaultInterface(): string | undefined {
  try {
    const routes = readFileSync("/proc/net/route", "latin1").split("\n").slice(1);
    const fields = routes.map((line) => line.trim().split(/\s+/));
    const found = fields.find(([, destination, , flags = "0"]) => {
      return destination === "00000000" && (Number.parseInt(flags, 16) & upAndGateway) === upAndGateway;
    });
    return found?.[0];
  } catch {
    // Not Linux, or no permission to read the routing table.
    return undefined;
  }
}

/**
 * Whether the Raft log and the state machine run on worker threads or on the main thread. The type is declared here so that the public
 * types do not depend on the database code.
 */
export type DurableMode = "threads" | "inline";

/**
 * Changes to the root directory if the working directory has been deleted, for example by an upgrade. Node cannot start threads without a
 * working directory, so call this before starting a thread. Paths that are used afterwards must be absolute.
 */
export function ensureWorkingDirectory(): void {
  try {
    realpathSync.native(".");
  } catch {
    process.chdir("/");
  }
}

/** Returns the memory limit of this process's container. Without a limit, returns 0 or a number that is at least the machine's memory. */
export function memoryLimitBytes(): number {
  return process.constrainedMemory() || 0;
}
