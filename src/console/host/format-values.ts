/** Formats values for display: JSON, YAML, text, Kubernetes objects, gzip and hex dumps. Also flags values that look like secrets. */

import { constants, gunzipSync } from "node:zlib";
import { decodeObject, formatObject, summarizeObjects } from "../../admin/kubernetes/objects.js";
import { changeSummary } from "../../admin/values/change-summary.js";
import { describeBinary, gunzip, isGzip, isText, shownValue } from "../../admin/values/decode-for-display.js";
import { diffLines } from "../../admin/values/line-diff.js";
import { hasSecret } from "../../admin/values/secrets.js";
import { detectSyntax, jsonProblem } from "../../admin/values/syntax.js";
import { humanSize } from "../../base/text/format-numbers.js";
import type { ChangeSummary, DisplayValue, ValuePreview } from "../messages.js";

/** Maximum number of bytes in the hex dump of a binary value. */
const hexBytesMax = 4_096;
/** Larger values are not checked for YAML syntax: parsing takes seconds and blocks all other requests. */
const yamlBytesMax = 64 * 1024;
/** Maximum size of an unpacked gzip value, which the browser must hold and render. */
const unpackedBytesMax = 8_000_000;

export async function formatForDisplay(key: string, value: Uint8Array): Promise<DisplayValue> {
  const content = isGzip(value) ? gunzip(value, unpackedBytesMax) : value;
  if (typeof content === "string") {
    const stored = await formatContent(value);
    return { ...stored, about: `${stored.about}, not unpacked: ${content}`, ...secretFlag(key, value) };
  }
  const shown = { ...(await formatContent(content)), ...secretFlag(key, content) };
  // The editor would save the text without compressing it, so a gzip value has no editable form.
  return content === value
    ? shown
    : { ...shown, about: `${shown.about}, unpacked from ${formatSize(value)} of gzip`, raw: undefined };
}

/** Returns the field that makes the page mask a value, if one of the values looks like a secret. */
export function secretFlag(key: string, ...values: readonly Uint8Array[]): Pick<ValuePreview, "isSecret"> {
  const objects = values.map(decodeObject).filter((object) => object !== undefined);
  // Protobuf lacks the field names by which secrets are recognized.
  const decoded = objects.map((object) => Buffer.from(formatObject(object, "k8s")));
  const isSecret = objects.some(({ kind }) => kind === "Secret") || hasSecret(key, [...values, ...decoded]);
  return isSecret ? { isSecret } : {};
}

async function formatContent(value: Uint8Array): Promise<DisplayValue> {
  if (isText(value)) {
    const raw = Buffer.from(value).toString();
    const syntax = value.length <= yamlBytesMax ? await detectSyntax(raw) : detectLargeJson(raw);
    const text = syntax === "JSON" ? displayText(value) : raw;
    return { syntax: syntax ?? "text", about: `${syntax ?? "text"}, ${formatSize(value)}`, text, raw };
  }
  const syntax = decodeObject(value) === undefined ? "hex" : "YAML";
  return { syntax, about: describeBinary(value), text: displayText(value), raw: undefined };
}

function detectLargeJson(text: string): "JSON" | undefined {
  return /^\s*[[{]/.test(text) && jsonProblem(text) === undefined ? "JSON" : undefined;
}

function displayText(value: Uint8Array): string {
  if (isText(value)) return Buffer.from(shownValue({ key: new Uint8Array(), value }, "json", false)).toString();
  const object = decodeObject(value);
  return object === undefined ? hexDump(value) : formatObject(object, "yaml");
}

function formatSize(value: Uint8Array): string {
  return humanSize(BigInt(value.length));
}

/** Returns a hex dump with 16 bytes per line, each with its offset and its ASCII form. */
function hexDump(value: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(value.length, hexBytesMax); at += 16) {
    const bytes = [...value.subarray(at, at + 16)];
    const hex = bytes.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = bytes.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${text}`);
  }
  if (value.length > hexBytesMax) lines.push(`… and ${humanSize(BigInt(value.length - hexBytesMax))} more`);
  return lines.join("\n");
}

// oxlint-disable-next-line no-control-regex -- control characters are what is looked for
const unreadable = /[\ufffd\u0000-\u0008]/;

const previewBytes = 120;
/** A preview is checked for secrets up to here, because some formats are recognized by text that follows the shown part. */
const inspectedBytes = 1_024;

/** A preview unpacks at most this much of a gzip value. Damage beyond this point is reported only in the key's own view. */
const verifiedBytesMax = 1_000_000;

/** Returns the start of a value as a single line. The cost is bounded, whatever the value's size. */
export function previewValue(key: string, value: Uint8Array): ValuePreview {
  const content = isGzip(value) ? unpackStart(value) : value;
  if (content === undefined) return { value: `binary, ${formatSize(value)}, damaged gzip` };
  const start = content.subarray(0, inspectedBytes);
  // Streaming mode drops a multi-byte character that is cut off at the end.
  const text = new TextDecoder().decode(start.subarray(0, previewBytes), { stream: true });
  // The description of a binary value discloses nothing.
  if (unreadable.test(text)) return { value: describeBinary(value) };
  const gzipFlag = content === value ? {} : ({ isGzip: true } as const);
  return { value: text.replaceAll(/\s+/g, " "), ...gzipFlag, ...secretFlag(key, start) };
}

/** Unpacks a gzip value, or only its start if the content is large. Returns undefined if the value is damaged. */
function unpackStart(value: Uint8Array): Uint8Array | undefined {
  try {
    return gunzipSync(value, { maxOutputLength: verifiedBytesMax });
  } catch (error) {
    if (!(error instanceof RangeError)) return undefined;
  }
  try {
    // This much input yields at most about 1 MB. It yields nothing if the header is longer.
    const start = gunzipSync(value.subarray(0, inspectedBytes), { finishFlush: constants.Z_SYNC_FLUSH });
    return start.length === 0 ? value : start;
  } catch {
    return undefined;
  }
}

/** A change gets a summary only if the old and new values together have at most this many bytes. */
const summarizedBytesMax = 16 * 1024;
/** The same limit for Kubernetes' objects, which are compared without a line diff. */
const objectBytesMax = 128 * 1024;

/** Returns a short summary of a change, if there is a short way to describe it. */
export function summarizeChange(
  key: string,
  { before, after }: Record<"before" | "after", Uint8Array | undefined>,
): ChangeSummary {
  const [old, next] = [before, after].map((value) => {
    return value !== undefined && isGzip(value) ? gunzip(value, summarizedBytesMax) : value;
  });
  if (typeof old !== "object" || typeof next !== "object") return { summary: undefined };
  const bytes = old.length + next.length;
  const summary =
    (bytes > objectBytesMax ? undefined : summarizeObjects(old, next)) ??
    (bytes > summarizedBytesMax ? undefined : changeSummary(displayText(old), displayText(next)));
  return summary === undefined ? { summary } : { summary, ...secretFlag(key, old, next) };
}

const plannedLinesMax = 40;

/** Returns the changed lines of a value as stored, with their diff markers. The result is empty only if the values are equal. */
export function changedLines(before: Uint8Array, after: Uint8Array): readonly string[] {
  if (Buffer.compare(before, after) === 0) return [];
  if (!isText(before) || !isText(after))
    return [`-${formatSize(before)}`, `+${formatSize(after)}, binary`].slice(before.length === 0 ? 1 : 0);
  const lines = diffLines(Buffer.from(before).toString(), Buffer.from(after).toString()).filter((line) =>
    /^[-+]/.test(line),
  );
  const left = lines.length - plannedLinesMax;
  return left > 0 ? [...lines.slice(0, plannedLinesMax), ` and ${left} more lines`] : lines;
}
