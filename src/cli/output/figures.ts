/** Formats the figures and columns of `top` and `clients`. */
import { humanSize } from "../../base/text/format-numbers.js";
import { cellWidth } from "../terminal/display-width.js";

const absent = "-";

/** Rates below 10 get one decimal place. */
export function rate(perSecond: number | undefined): string {
  return perSecond === undefined ? absent : perSecond.toFixed(perSecond > 0 && perSecond < 10 ? 1 : 0);
}

export function inMs(ms: number | undefined): string {
  return ms === undefined ? absent : `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
}

export function size(bytes: bigint | number | undefined): string {
  return bytes === undefined ? absent : humanSize(typeof bytes === "number" ? BigInt(Math.round(bytes)) : bytes);
}

/** Aligns columns, separated by two spaces. Columns that `sides` does not list are numeric and right-aligned. */
export function aligned(rows: readonly (readonly string[])[], sides: readonly ("left" | "right")[]): readonly string[] {
  const widths = rows[0]?.map((_, at) => Math.max(...rows.map((row) => cellWidth(row[at] ?? "")))) ?? [];
  return rows.map((row) => {
    const cells = row.map((cell, at) => {
      const padding = " ".repeat((widths[at] ?? 0) - cellWidth(cell));
      return sides[at] === "left" ? cell + padding : padding + cell;
    });
    return cells.join("  ").trimEnd();
  });
}

export function rounded<Value extends number | undefined>(value: Value, decimals: number = 3): Value {
  return (value === undefined ? value : Math.round(value * 10 ** decimals) / 10 ** decimals) as Value;
}
