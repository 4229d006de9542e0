/** Recursive directory creation. */
import { existsSync, mkdirSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";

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
