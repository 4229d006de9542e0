/** The input formats of `apply` and `import`, and how a file's name and content select one. */
import { utf8Chunks } from "../../base/text/text-encoding.js";
import { isDocument } from "../transfer/json-documents.js";

/** "jsonl" stands for every export: litectl's own, etcd's JSON output and Consul's. The others are configuration formats. */
export const inputFormats = ["yaml", "json", "toml", "env", "properties", "csv", "dir", "jsonl"] as const;
export type InputFormat = (typeof inputFormats)[number];
export type TextFormat = Exclude<InputFormat, "dir" | "jsonl">;

export const exportFormats = ["jsonl", "yaml", "json", "env", "dir"] as const;
export type ExportFormat = (typeof exportFormats)[number];

const namePatterns: readonly (readonly [RegExp, TextFormat])[] = [
  [/\.ya?ml$/i, "yaml"],
  [/\.jsonc?$/i, "json"],
  [/\.toml$/i, "toml"],
  [/\.[ct]sv$/i, "csv"],
  [/\.env(?:\.[^/\\]+)?$/i, "env"],
  [/\.properties(?:\.[^/\\]+)?$/i, "properties"],
];

export function formatByName(path: string): TextFormat | undefined {
  return namePatterns.find(([pattern]) => pattern.test(path))?.[1];
}

/**
 * Determines the format of a file or stream, unless one is `given`. An export is recognized by its content, whatever its name. Returns undefined if neither the
 * name nor the content identifies a format. Such input is read as an export.
 */
export async function detectFormat(
  path: string,
  chunks: AsyncIterable<Uint8Array>,
  given?: InputFormat,
): Promise<InputFormat | undefined> {
  if (given !== undefined && given !== "json") return given;
  const start = (await readStart(chunks)).trimStart();
  // Consul's export is JSON too, and a list cannot be configuration.
  if (given === "json") return start.startsWith("[") && isExport(start, undefined) ? "jsonl" : given;
  const fields = firstLineFields(start);
  if (isExport(start, fields)) return "jsonl";
  const named = formatByName(path);
  // A broken export must not be mistaken for configuration, so JSON is recognized only as one object that is indented or empty.
  const isJson = /^\{(?:\s*\}\s*$|[ \t\r]*\n)/.test(start) && !/\n\}\s*\{/.test(start);
  // Java would read the braces and quotes of JSON as parts of names, which no author of a properties file intends.
  if (isJson && (named === undefined || named === "properties")) return "json";
  if (named !== undefined) return named;
  return looksLikeYaml(start) ? "yaml" : undefined;
}

/** If a line of an export is invalid, the input may be no export. Returns the message with what to do in that case. */
export function withFormatAdvice(
  message: string,
  { name, isRecognized }: { readonly name: string; readonly isRecognized?: boolean },
): string {
  const [, problem] = /invalid export: (line \d.*)/s.exec(message) ?? [];
  if (problem === undefined) return message;
  if (isRecognized === false) {
    const advice = "for a configuration file, set --format to yaml, json, toml, env, properties or csv";
    return `cannot detect the format of ${name}: ${advice}. It is not a valid export: ${problem}`;
  }
  return problem.includes("is not an export record")
    ? `${message}. A configuration file must be a single map of names to values.`
    : message;
}

/** Whether the first line that is not a comment begins a YAML document or a map. */
function looksLikeYaml(text: string): boolean {
  const firstContent = /^(?![ \t]*(?:#|$)).*/m.exec(text.trimStart().slice(0, startBytesMin))?.[0] ?? "";
  return /^(?:---\s*$|%YAML|(?:"[^"]*"|'[^']*'|[^=,;\t{["'][^=,;\t]*):(?: |$))/.test(firstContent);
}

const startBytesMin = 64 * 1024;
/** Enough for the first line of any export. */
const startBytesMax = 64 * 2 ** 20;

/** Returns the start of the input. If the input may be JSON Lines, the result has the whole first line and the start of the second. */
async function readStart(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  const parts: Buffer[] = [];
  let [size, nextCheck] = [0, startBytesMin];
  for await (const chunk of utf8Chunks(chunks)) {
    parts.push(Buffer.from(chunk));
    size += chunk.length;
    if (size < nextCheck) continue;
    nextCheck = 2 * size;
    const text = Buffer.concat(parts).toString().trim();
    const isEnough = text !== "" && (!text.startsWith("{") || isDocument(text) === true || text.includes("\n"));
    if (isEnough || size > startBytesMax) break;
  }
  return Buffer.concat(parts).toString();
}

/** Returns the field names of the first line, if that line is a complete JSON object. */
function firstLineFields(start: string): ReadonlySet<string> | undefined {
  if (!start.startsWith("{")) return undefined;
  const end = start.indexOf("\n");
  try {
    return new Set(Object.keys(JSON.parse(end === -1 ? start : start.slice(0, end)) as object));
  } catch {
    return undefined;
  }
}

/** The fields that identify each kind of line in an export. */
const recordFields = [
  ["key", "value"],
  ["key", "value_base64"],
  ["key_base64"],
  ["lease_id", "granted_ttl"],
  ["role", "permissions"],
  ["user", "roles"],
  ["end", "sha256"],
];

function isExport(start: string, fields: ReadonlySet<string> | undefined): boolean {
  if (/^(?:\[\s*[{\]]|\{\s*"header"\s*:\s*\{\s*"cluster_id")/.test(start)) return true;
  if (start.startsWith("{") && isDocument(start) === true && /"kvs"\s*:\s*\[\s*[{\]]/.test(start)) return true;
  if (/^\{[^\n]*"format"\s*:\s*"litectl-export"/.test(start.slice(0, 1_000))) return true;
  if (fields === undefined) return false;
  return /^[^\n]*\n\s*\{/.test(start) || recordFields.some((names) => names.every((name) => fields.has(name)));
}
