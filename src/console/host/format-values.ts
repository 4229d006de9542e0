/** Formats values for display: JSON, YAML, text, Kubernetes objects and hex dumps. */

import { describeBinary, isText, shownValue } from "../../admin/values/decode-for-display.js";
import { kubernetesObject } from "../../admin/values/kubernetes.js";
import { detectSyntax, syntaxProblem } from "../../admin/values/syntax.js";
import { humanSize } from "../../base/format-numbers.js";
import type { DisplayValue } from "../messages.js";

/** Maximum number of bytes in the hex dump of a binary value. */
const hexBytesMax = 4_096;
/** Larger values are not checked for YAML syntax: parsing takes seconds and blocks all other requests. */
const yamlBytesMax = 64 * 1024;

export async function formatForDisplay(value: Uint8Array): Promise<DisplayValue> {
  if (isText(value)) {
    const raw = Buffer.from(value).toString();
    const syntax = value.length <= yamlBytesMax ? await detectSyntax(raw) : await detectLargeJson(raw);
    const text = syntax === "JSON" ? indentJson(value) : raw;
    return { syntax: syntax ?? "text", about: `${syntax ?? "text"}, ${formatSize(value)}`, text, raw };
  }
  const about = describeBinary(value);
  if (kubernetesObject(value) !== undefined) {
    const text = Buffer.from(shownValue({ key: new Uint8Array(), value }, "k8s", false)).toString();
    return { syntax: "JSON", about, text, raw: undefined };
  }
  return { syntax: "hex", about, text: hexDump(value), raw: undefined };
}

async function detectLargeJson(text: string): Promise<"JSON" | undefined> {
  const isJson = /^\s*[[{]/.test(text) && (await syntaxProblem("JSON", text)) === undefined;
  return isJson ? "JSON" : undefined;
}

function indentJson(value: Uint8Array): string {
  return Buffer.from(shownValue({ key: new Uint8Array(), value }, "json", false)).toString();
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

/** Returns the start of a value as a single line. */
export function previewValue(value: Uint8Array): string {
  const beginning = value.subarray(0, 120);
  // Streaming mode drops a multi-byte character that is cut off at the end.
  const text = new TextDecoder().decode(beginning, { stream: true });
  return unreadable.test(text) ? describeBinary(value) : text.replaceAll(/\s+/g, " ");
}
