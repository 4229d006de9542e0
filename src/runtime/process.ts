/** The lifecycle of a litecd process, whether it runs a member or a proxy: signals, uncaught errors and exit codes. */
import { InvariantError } from "../base/invariant.js";
import type { Logger } from "./logger.js";

/** The parts of `process` that litecd uses. */
export interface World {
  /** The first two elements are the Node executable and the script. */
  readonly argv: readonly string[];
  /** The command that starts another instance of this program. Default: the first two elements of `argv`. */
  readonly program?: { readonly command: string; readonly args: readonly string[] };
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdout: StandardOutput;
  readonly stderr: StandardOutput;
  exitCode?: number | string | null | undefined;
  exit(code: number): void;
  on(event: WorldEvent, listener: (reason: unknown) => void): void;
  /** Sends a message to the parent process, if there is an IPC channel. */
  send?(message: string): unknown;
}

/** `process.stdout`, `process.stderr`, or a test double. */
export interface StandardOutput {
  readonly isTTY?: boolean;
  readonly fd?: number;
  write(text: string): unknown;
  on?(event: "error", listener: (error: NodeJS.ErrnoException) => void): unknown;
}

type WorldEvent =
  | "exit"
  | "SIGTERM"
  | "SIGINT"
  | "SIGHUP"
  | "SIGUSR2"
  | "disconnect"
  | "uncaughtException"
  | "unhandledRejection";

/** Exit code when the member's memory or disk state can no longer be trusted. */
export const exitFatal = 70;
export const exitFailed = 1;
/** Exit code when stdout or stderr is closed. Shells report SIGPIPE with this code. */
export const exitBrokenPipe = 141;

/**
 * Returns an AbortSignal that aborts on a broken pipe (`litecd 2>&1 | head`), and sets the exit code in that case. Other programs are
 * killed by SIGPIPE, but Node ignores SIGPIPE.
 *
 * Also suppresses all other write errors, such as a full disk with `2>log`. The output is then lost, but the process does not crash.
 */
export function watchOutputs(world: World): AbortSignal {
  const controller = new AbortController();
  for (const output of [world.stdout, world.stderr]) {
    output.on?.("error", ({ code }) => {
      if (code !== "EPIPE") return;
      world.exitCode = exitBrokenPipe;
      controller.abort();
    });
  }
  return controller.signal;
}

/**
 * Makes the process exit on any uncaught error, since in-memory state cannot be trusted after a bug. Returns the error handler, so that the
 * caller can use it for other fatal errors.
 */
export function exitOnUncaughtErrors(world: World, logger: Logger): (error: unknown) => void {
  const onFatal = (error: unknown): void => {
    const evidence = error instanceof InvariantError ? error.details : {};
    logger.error("fatal error; exiting immediately", { ...evidence, error: formatError(error) });
    world.exit(exitFatal);
  };
  world.on("uncaughtException", onFatal);
  world.on("unhandledRejection", onFatal);
  return onFatal;
}

const signals = [
  { name: "SIGTERM", number: 15 },
  { name: "SIGINT", number: 2 },
] as const;

/**
 * Returns an AbortSignal that aborts on SIGTERM or SIGINT, or when stdout or stderr is closed. It also aborts when the IPC channel to the
 * parent process closes, so that `--dev` members do not outlive their parent. A second SIGTERM or SIGINT ends the process immediately.
 */
export function shutdownSignal(world: World, unread: AbortSignal, logger?: Logger): AbortSignal {
  const controller = new AbortController();
  for (const signal of signals) {
    world.on(signal.name, () => {
      logger?.info("received a signal", { signal: signal.name });
      if (controller.signal.aborted) world.exit(128 + signal.number);
      else controller.abort();
    });
  }
  world.on("disconnect", () => controller.abort());
  if (unread.aborted) controller.abort();
  else unread.addEventListener("abort", () => controller.abort(), { once: true });
  return controller.signal;
}

/**
 * Returns the message of an expected error, or the stack trace of an unexpected one. An error is expected if it has a `code` or `reason`
 * property.
 */
export function formatError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const expected = "reason" in error || "code" in error;
  return expected ? error.message : (error.stack ?? error.message);
}
