/** Detects which external programs are available to tests. */
import { accessSync, constants } from "node:fs";
import { delimiter, join } from "node:path";

/** Whether the program is in PATH. Always true in CI, so that a missing program fails there instead of skipping tests. */
export function isInstalled(program: string): boolean {
  return process.env["CI"] === "true" || isInPath(program);
}

/** Whether the program is in PATH. For programs that are optional even in CI. */
export function isInPath(program: string): boolean {
  return (process.env["PATH"] ?? "").split(delimiter).some((directory) => has(directory, program));
}

function has(directory: string, program: string): boolean {
  try {
    accessSync(join(directory, program), constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
