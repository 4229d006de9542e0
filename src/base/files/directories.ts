/** Recursive directory creation, and the search for temporary directories that other processes left behind. */
import { existsSync, mkdirSync, readdirSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { errorCode } from "../error-values.js";

/**
 * Creates a directory and any missing parents, and returns the directories created, deepest first. Throws the system error.
 *
 * Node's recursive mkdir is not used, because it loops forever if the OS keeps reporting a missing parent, as in /proc.
 */
export function makeDirectories(path: string, mode: number): readonly string[] {
  const missing: string[] = [];
  for (let at = resolve(path); !existsSync(at); at = dirname(at)) missing.push(at);
  // If the path is a file, let mkdir throw the system error.
  if (missing.length === 0 && !statSync(path).isDirectory()) mkdirSync(path);
  for (const each of missing.toReversed()) mkdirSync(each, { mode });
  return missing;
}

export function listIfPermitted(dir: string): readonly string[] {
  try {
    return readdirSync(dir);
  } catch (error) {
    // Some systems let users write to the temporary directory, but not list it.
    if (errorCode(error) === "EACCES") return [];
    throw error;
  }
}

export function hasExited(pid: number): boolean {
  try {
    return !process.kill(pid, 0);
  } catch (error) {
    // The other possible error, EPERM, means that the process exists.
    return errorCode(error) === "ESRCH";
  }
}
