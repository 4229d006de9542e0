/**
 * Recovers the exact bytes of command-line arguments and environment variables. Node decodes both as UTF-8 and replaces invalid bytes with
 * U+FFFD, which would change a binary key. Linux exposes the original bytes in /proc. The results are byte text: strings that can hold
 * arbitrary bytes (see go-formats.ts).
 */
import { readFileSync } from "node:fs";
import { byteText } from "./go/go-formats.js";

/** Returns the original arguments as byte text, or `words` unchanged if the OS does not expose the bytes. */
export function exactArguments(words: readonly string[], source = "/proc/self/cmdline"): readonly string[] {
  if (!words.some((word) => word.includes(replacement))) return words;
  const typed = readEntries(source).slice(-words.length);
  const isSame = typed.length === words.length && typed.every((bytes, index) => bytes.toString() === words[index]);
  return isSame ? typed.map((bytes) => byteText(bytes)) : words;
}

/** Returns `env` with the original values as byte text, or unchanged if the OS does not expose the bytes. */
export function exactEnvironment(env = process.env, source = "/proc/self/environ"): NodeJS.ProcessEnv {
  const changed = Object.entries(env).filter(([, value]) => value?.includes(replacement) === true);
  if (changed.length === 0) return env;
  const known = new Map(readEntries(source).map((bytes) => [bytes.toString(), bytes]));
  const exact = changed.map(([name, value]) => {
    const bytes = known.get(`${name}=${value}`); // undefined if the variable was set after startup
    return [name, bytes === undefined ? value : byteText(bytes.subarray(bytes.indexOf("=") + 1))] as const;
  });
  return { ...env, ...Object.fromEntries(exact) };
}

const replacement = "\ufffd";

/** Reads the NUL-terminated entries of a file. */
function readEntries(source: string): readonly Buffer[] {
  let remaining = readOrEmpty(source);
  const found: Buffer[] = [];
  for (let end = remaining.indexOf(0); end !== -1; end = remaining.indexOf(0)) {
    found.push(remaining.subarray(0, end));
    remaining = remaining.subarray(end + 1);
  }
  return found;
}

function readOrEmpty(source: string): Buffer {
  try {
    return readFileSync(source);
  } catch {
    return Buffer.alloc(0); // not Linux
  }
}
