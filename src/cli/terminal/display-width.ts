/**
 * Measures and truncates text by its width on a terminal. Loading this file takes about 35 ms, so import it lazily from code that most
 * commands use.
 */
import stringWidth from "string-width";

const segments = new Intl.Segmenter();

/** Returns the width of one line in columns. Control characters and colour escape sequences take none. */
export function cellWidth(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length;
  // A lone surrogate stands for an invalid byte, which a terminal shows as a replacement character. A long text is measured in parts,
  // because splitting it into graphemes takes quadratic time on Node 20.
  const parts = text.replace(/\p{Surrogate}/gu, "\ufffd").match(/.{1,1000}/gsu) ?? [];
  return parts.reduce((columns, part) => columns + stringWidth(part), 0);
}

/** Truncates a line to `columnsMax` columns without splitting a character. */
export function cutToWidth(text: string, columnsMax: number): string {
  let columns = 0;
  for (const { segment, index } of segments.segment(text)) {
    columns += stringWidth(segment);
    if (columns > columnsMax) return text.slice(0, index);
  }
  return text;
}
