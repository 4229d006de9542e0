/**
 * Measures the display width of text on a terminal. East Asian wide characters and emoji take two columns. Combining marks and control
 * characters take none.
 *
 * Creating an `Intl.Segmenter` takes milliseconds. This file is separate from `etcdctl-text.ts` so that only commands with a table or a
 * progress line pay that cost.
 */
const segments = new Intl.Segmenter("en", { granularity: "grapheme" });

const invisible = /^(?:\p{Cc}|\p{Cf}|\p{Mn}|\p{Me}|\p{Cs})+$/u;

const emoji = /\p{Emoji_Presentation}|\p{Emoji}\ufe0f/u;

/** Code point ranges that Unicode classifies as Wide or Fullwidth, excluding emoji. */
const wide: readonly (readonly [first: number, last: number])[] = [
  [0x1100, 0x115f],
  [0x2e80, 0x303e],
  [0x3041, 0x33ff],
  [0x3400, 0x4dbf],
  [0x4e00, 0x9fff],
  [0xa000, 0xa4cf],
  [0xa960, 0xa97c],
  [0xac00, 0xd7a3],
  [0xf900, 0xfaff],
  [0xfe10, 0xfe19],
  [0xfe30, 0xfe6b],
  [0xff01, 0xff60],
  [0xffe0, 0xffe6],
  [0x1b000, 0x1b2fb],
  [0x20000, 0x3fffd],
];

// oxlint-disable-next-line no-control-regex -- escape sequences start with the control character ESC
const escapeSequences = /\u001b\[[\d;:?]*[@-~]/g;

/** Returns the width of one line in columns, ignoring colour escape sequences. */
export function cellWidth(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length;
  let columns = 0;
  for (const { segment } of segments.segment(text.replace(escapeSequences, ""))) columns += characterWidth(segment);
  return columns;
}

/** Truncates a line to `columnsMax` columns without splitting a character. */
export function cutToWidth(text: string, columnsMax: number): string {
  let columns = 0;
  let cut = "";
  for (const { segment } of segments.segment(text)) {
    columns += characterWidth(segment);
    if (columns > columnsMax) break;
    cut += segment;
  }
  return cut;
}

function characterWidth(segment: string): number {
  if (invisible.test(segment)) return 0;
  const code = segment.codePointAt(0) ?? 0;
  return emoji.test(segment) || wide.some(([first, last]) => code >= first && code <= last) ? 2 : 1;
}
