/** Reads a trace of a Kubernetes API server's changes from the file in LITECD_BENCH_TRACE, or generates one. */
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { basename } from "node:path";
import { promisify } from "node:util";
import { UsageError } from "../settings.js";
import { generateChanges } from "./generator.js";

export interface Change {
  readonly key: string;
  /** Undefined for a deletion. */
  readonly value: Buffer | undefined;
  readonly leased: boolean;
}

export interface Trace {
  /** The origin of the changes, for the report. */
  readonly source: string;
  readonly changes: readonly Change[];
}

/** A transaction has the key three times, and must fit in a stream's initial flow-control window. */
const [keyBytesMax, valueBytesMax] = [1_000, 60_000];

/** Throws a UsageError if the file cannot be read or is invalid. */
export async function loadTrace(): Promise<Trace> {
  const path = process.env["LITECD_BENCH_TRACE"];
  if (path === undefined || path === "") return { source: "the generator", changes: generateChanges(1) };
  try {
    const bytes = path.endsWith(".xz")
      ? (await promisify(execFile)("xz", ["-dc", "--", path], { encoding: "buffer", maxBuffer: 2 ** 31 })).stdout
      : await readFile(path);
    return { source: basename(path), changes: parseTrace(bytes) };
  } catch (error) {
    throw new UsageError(`failed to read the trace ${path} in LITECD_BENCH_TRACE: ${(error as Error).message.trim()}`);
  }
}

/** Omits the deletion of a key that is older than the trace, because replaying it would change nothing. */
function parseTrace(bytes: Buffer): Change[] {
  const changes: Change[] = [];
  const liveKeys = new Set<string>();
  for (let [at, number] = [0, 1]; at < bytes.length; number++) {
    const newline = bytes.indexOf("\n", at);
    const end = newline === -1 ? bytes.length : newline;
    const line = bytes.toString("utf8", at, end).trim();
    at = end + 1;
    if (line === "") continue;
    const change = parseChange(line);
    if (typeof change === "string") throw new Error(`line ${number} ${change}`);
    if (change.value !== undefined) liveKeys.add(change.key);
    else if (!liveKeys.delete(change.key)) continue;
    changes.push(change);
  }
  if (changes.length === 0) throw new Error("the file has no puts");
  return changes;
}

/** Returns the change, or what is wrong with the line. */
function parseChange(line: string): Change | string {
  let fields: Record<string, unknown>;
  try {
    fields = { ...(JSON.parse(line) as object) };
  } catch {
    return "is not JSON";
  }
  const { key, value, deleted, leased } = fields;
  if (typeof key !== "string" || key === "" || Buffer.byteLength(key) > keyBytesMax)
    return `needs a "key" of 1 to ${keyBytesMax} bytes`;
  if (deleted === true && value === undefined) return { key, value: undefined, leased: false };
  if (deleted === true || typeof value !== "string") return 'needs either a "value" or "deleted": true';
  const bytes = Buffer.from(value, "base64");
  if (bytes.toString("base64") !== value) return 'has a "value" that is not base64';
  if (bytes.length > valueBytesMax) return `has a value of ${bytes.length} bytes; the limit is ${valueBytesMax}`;
  return { key, value: bytes, leased: Boolean(leased) };
}
