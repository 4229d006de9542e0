/** Support for file names that are not valid UTF-8. */
import { existsSync, fstatSync, openSync, statSync } from "node:fs";
import { byteTextToBytes } from "../go/go-formats.js";

/** File descriptor of stdout. */
const standardOutput = 1;

/** Converts a name for Node's fs functions: a string if it is valid UTF-8, otherwise its bytes. */
export function fileName(name: string): string | Buffer {
  const bytes = Buffer.from(byteTextToBytes(name));
  return bytes.toString() === name ? name : bytes;
}

/**
 * Returns a valid UTF-8 path to the file or directory, for APIs that only accept strings, such as SQLite. Opens the file, leaves it open,
 * and returns its path under /proc/self/fd. Returns `name` unchanged if the name is valid UTF-8 or the file does not exist.
 */
export function utf8Path(name: string): string {
  const bytes = fileName(name);
  if (typeof bytes === "string" || !existsSync(bytes)) return name;
  return `/proc/self/fd/${openSync(bytes, "r")}`;
}

/** Whether a name refers to stdout: `-`, or a path such as /dev/stdout. */
export function isStandardOutput(name: string): boolean {
  if (name === "-") return true;
  const own = fstatSync(standardOutput, { bigint: true });
  try {
    const found = statSync(fileName(name), { bigint: true });
    return found.ino === own.ino && found.dev === own.dev;
  } catch {
    return false; // the file does not exist yet, or opening it will report the error
  }
}
