/** Detects which external programs are available to tests. */
import { execFileSync } from "node:child_process";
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

let pythonPath: string | undefined;

/** Returns the path of Python's interpreter, because `python3` can be a shim that searches for it on every start. */
export function python(): string {
  pythonPath ??= execFileSync("python3", ["-c", "import sys; print(sys.executable)"], { encoding: "utf8" }).trim();
  return pythonPath;
}

function has(directory: string, program: string): boolean {
  try {
    accessSync(join(directory, program), constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
