/** Line diffs of two values as they are displayed, for `watch`, `history` and `diff --values`. */

import { isCbor, kubernetesEnvelope } from "../../admin/kubernetes/protobuf.js";
import {
  type Decoding,
  DecompressionError,
  describeBinary,
  isGzip,
  isText,
} from "../../admin/values/decode-for-display.js";
import { diffLines, diffStyles } from "../../admin/values/line-diff.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { escapeControls, escapeToOneLine } from "../terminal/control-characters.js";
import { type PairView, pairView } from "./decode-flag.js";
import { hexBytes } from "./etcdctl-text.js";
import type { OutputSettings, TextFormatter } from "./report.js";

/** Returns the text that represents a value in a diff. */
export type ValueText = ((key: Uint8Array, value: Uint8Array) => string) & Pick<PairView, "summarize">;

export function textInView(view: PairView): ValueText {
  const toText: ValueText = (key, value) => Buffer.from(view({ key, value }).value).toString();
  return Object.assign(toText, { summarize: view.summarize });
}

/** Returns the text that stands in for a value that cannot be decompressed. Rethrows any other error. */
function describeFailure(value: Uint8Array, error: unknown): string {
  if (!(error instanceof DecompressionError)) throw error;
  return `(${describeBinary(value)}; failed to decompress: ${error.reason})`;
}

/** Returns a view that describes a value that cannot be decompressed, so that one such value does not end a listing. */
export function withFailuresDescribed(view: PairView): PairView {
  // A view of Kubernetes' objects decompresses nothing.
  if (view.summarize !== undefined) return view;
  return (pair) => {
    try {
      return view(pair);
    } catch (error) {
      return { ...pair, value: Buffer.from(describeFailure(pair.value, error)) };
    }
  };
}

/**
 * Returns the conversion for `--decode` and `--hex`. By default, JSON is indented and a binary value is described, also in a pipe. A value
 * that cannot be decompressed is described too.
 */
export async function valueTextFor(output: OutputSettings, decoding: Decoding | undefined): Promise<ValueText> {
  if (!output.values.hex) return textInView(withFailuresDescribed(await pairView(output, decoding, "always")));
  const view = await pairView(output, decoding);
  return (key, value) => {
    try {
      return hexBytes(view({ key, value }).value);
    } catch (error) {
      return describeFailure(value, error);
    }
  };
}

export interface ValueDiff {
  /** The unified diff, with hunk headers. */
  readonly lines: readonly string[];
  /** Explains a change that the lines do not show. Otherwise empty. */
  readonly note: string;
  /** Whether the note suggests a value for `--decode`. */
  readonly suggestsDecoding?: boolean;
  /** The changed fields of a decoded Kubernetes object, if they are few. */
  readonly summary?: string | undefined;
}

/** Compares two values of a key. Undefined stands for an absent value. Clear `hasDecodeFlag` if the command lacks `--decode`. */
export function diffValues(
  toText: ValueText,
  key: Uint8Array,
  { before, after }: Record<"before" | "after", Uint8Array | undefined>,
  { hasDecodeFlag = true } = {},
): ValueDiff {
  const [old, next] = [before ? toText(key, before) : "", after ? toText(key, after) : ""];
  const lines = diffLines(old, next);
  if (before === undefined || after === undefined)
    return { lines, note: lines.length === 0 && (before ?? after) ? "(empty value)" : "" };
  if (Buffer.compare(before, after) === 0) return { lines, note: "(the same value)" };
  if (`${old}\n` === next || old === `${next}\n`)
    return { lines, note: `(${next.length > old.length ? "adds" : "removes"} a final line feed)` };
  const decoding = hasDecodeFlag ? (missingDecoding(after, next) ?? missingDecoding(before, old)) : undefined;
  const advice = decoding === undefined ? [] : [`use --decode ${decoding} to compare the contents`];
  const remarks = [...(lines.length === 0 ? [describeHiddenChange(after, next)] : []), ...advice];
  const note = remarks.length === 0 ? "" : `(${remarks.join("; ")})`;
  return { lines, note, suggestsDecoding: advice.length > 0, summary: toText.summarize?.(before, after) };
}

/** Returns the decoding that would show the content of a value whose `text` is only its description. */
function missingDecoding(value: Uint8Array, text: string): Decoding | undefined {
  if (!text.startsWith("(binary, ") || text !== `(${describeBinary(value)})`) return undefined;
  return isGzip(value) ? "gzip" : kubernetesEnvelope(value) !== undefined || isCbor(value) ? "k8s" : undefined;
}

/** Describes a change to `value` that left the displayed `text` the same. */
function describeHiddenChange(value: Uint8Array, text: string): string {
  if (!isText(value)) {
    const [, description] = /^\(binary, (.*)\)$/.exec(text) ?? [];
    if (description !== undefined) return `binary value changed: ${description}`;
    // Raw bytes that are not UTF-8 are all displayed as the replacement character.
    if (text.includes("\ufffd")) return "binary value changed";
  }
  return "the bytes differ, but the displayed value is the same";
}

/** Describes a change without disclosing the values. */
export function sizeChange(before: Uint8Array | undefined, after: Uint8Array | undefined): string {
  return `(${before && after ? `${before.length} -> ` : ""}${formatCount((after ?? before)?.length ?? 0, "byte")})`;
}

/** Returns the lines to print. Omits the first hunk header if the hunk starts at the first line. */
export function shownLines({ lines }: ValueDiff): readonly string[] {
  return /^@@ -[01]\b/.test(lines[0] ?? "") ? lines.slice(1) : lines;
}

export function paintLine(formatter: TextFormatter, line: string): string {
  return formatter(line, diffStyles[line[0] as "-"]);
}

/**
 * Formats diff lines and a note below the line that names their key. The lines are indented and their control characters are escaped, also
 * in a pipe, so that a value cannot pass for the next key.
 */
export function indentedDiff(formatter: TextFormatter, lines: readonly string[], note: string): string {
  const painted = lines.map((line) => paintLine(formatter, escapeControls(Buffer.from(line))));
  return [...painted, ...(note === "" ? [] : [formatter(escapeToOneLine(Buffer.from(note)), "dim")])]
    .map((line) => `  ${line}\n`)
    .join("");
}
