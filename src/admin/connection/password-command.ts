/** Gets a password from a user-supplied command, such as a password manager. The command is run without a shell. */
import { type ChildProcess, spawn } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { byteText } from "../../base/go/go-formats.js";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { onFatalSignal } from "../../base/signals.js";
import { OperationError } from "../operation-error.js";

/** Timeout for the password command. It is long enough for the user to unlock a password manager. */
export const timeLimitMs = 60_000;
/** Maximum output size. Longer output cannot be a password. */
export const sizeBytesMax = 4096;

/**
 * Returns the first line of the command's output. The command may use the terminal and stderr. Throws OperationError if the command
 * cannot be started, fails, prints nothing, or runs longer than `limitMs`.
 */
export async function passwordFrom(command: readonly string[], limitMs = timeLimitMs): Promise<string> {
  const [program = "", ...args] = command;
  const failed = (what: string): OperationError => {
    return new OperationError("connection", `the password command ${JSON.stringify(program)} ${what}`);
  };
  // Piped stdin is meant for litectl, so the command inherits stdin only if it is a terminal.
  const child = spawn(program, args, { stdio: [process.stdin.isTTY ? "inherit" : "ignore", "pipe", "inherit"] });
  const unregister = onFatalSignal(() => child.kill("SIGKILL"));
  const timer = new AbortController();
  try {
    const timeout = delay(limitMs, undefined, { signal: timer.signal }).then(() => {
      throw failed(`timed out after ${limitMs / 1_000} s`);
    });
    const [line = ""] = byteText(await Promise.race([readOutput(child, failed), timeout])).split(/\r?\n/, 1);
    if (line === "") throw failed("printed no password on its first line");
    return line;
  } finally {
    timer.abort();
    unregister();
    child.kill("SIGKILL");
    child.stdout?.destroy(); // a leftover child process may still hold the pipe open
  }
}

function readOutput(child: ChildProcess, failed: (what: string) => OperationError): Promise<Buffer> {
  const parts: Buffer[] = [];
  let sizeBytes = 0;
  return new Promise((resolve, reject) => {
    child.once("error", (error) => reject(failed(`failed to start: ${systemErrorMessage(error)}`)));
    child.stdout?.on("data", (part: Buffer) => {
      parts.push(part);
      sizeBytes += part.length;
      if (sizeBytes > sizeBytesMax)
        reject(failed(`printed more than ${sizeBytesMax} bytes, which is too long for a password`));
    });
    child.once("close", (code, signal) => {
      if (code === 0) resolve(Buffer.concat(parts));
      else reject(failed(code === null ? `was killed by ${signal}` : `failed with exit code ${code}`));
    });
  });
}
