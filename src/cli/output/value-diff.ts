/** Line diffs of two values as they are displayed, for `watch`, `history` and `diff --values`. */
import type { Decoding } from "../../admin/values/decode-for-display.js";
import { diffLines, diffStyles } from "../../admin/values/line-diff.js";
import { escapeControls } from "../terminal/control-characters.js";
import { type PairView, pairView } from "./decode-flag.js";
import { hexBytes } from "./etcdctl-text.js";
import type { OutputSettings, TextFormatter } from "./report.js";

/** Returns the text that represents a value in a diff. */
export type ValueText = (key: Uint8Array, value: Uint8Array) => string;

export function textInView(view: PairView): ValueText {
  return (key, value) => Buffer.from(view({ key, value }).value).toString();
}

/** Returns the conversion for `--decode` and `--hex`. By default, JSON is indented and a binary value is described, also in a pipe. */
export async function valueTextFor(output: OutputSettings, decoding: Decoding | undefined): Promise<ValueText> {
  if (!output.values.hex) return textInView(await pairView(output, decoding, "always"));
  const view = await pairView(output, decoding);
  return (key, value) => hexBytes(view({ key, value }).value);
}

export interface ValueDiff {
  /** The unified diff, with hunk headers. */
  readonly lines: readonly string[];
  /** Explains a diff that has no lines, or only an empty one. Otherwise empty. */
  readonly note: string;
}

/** Compares two values of a key. Undefined stands for an absent value. */
export function diffValues(
  toText: ValueText,
  key: Uint8Array,
  { before, after }: Record<"before" | "after", Uint8Array | undefined>,
): ValueDiff {
  const [old, next] = [before ? toText(key, before) : "", after ? toText(key, after) : ""];
  const lines = diffLines(old, next);
  if (before && after && (`${old}\n` === next || old === `${next}\n`))
    return { lines, note: `(${next.length > old.length ? "adds" : "removes"} a final line feed)` };
  if (lines.length > 0) return { lines, note: "" };
  if (before === undefined || after === undefined) return { lines, note: (before ?? after) ? "(empty value)" : "" };
  const isSame = Buffer.compare(before, after) === 0;
  return {
    lines,
    note: isSame ? "(the same value)" : "(the bytes differ, but the displayed value is the same)",
  };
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
  return [...painted, ...(note === "" ? [] : [formatter(note, "dim")])].map((line) => `  ${line}\n`).join("");
}
