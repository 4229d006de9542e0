/** The `table` and `wide` output formats. Tables are drawn with box characters, with centred headings and right-aligned cells. */
import Table from "cli-table3";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { cellWidth, cutToWidth } from "../terminal/display-width.js";
import { isAtTerminal } from "../terminal/streams.js";
import {
  endpointHashColumns,
  endpointHashRows,
  endpointHealthColumns,
  endpointHealthRows,
  endpointStatusColumns,
  endpointStatusRows,
  fileHashColumns,
  fileHashRow,
  memberColumns,
  memberRows,
  type NarrowColumn,
  narrowMemberColumns,
  narrowMemberRows,
  narrowStatusColumns,
  narrowStatusRows,
  snapshotColumns,
  snapshotRow,
} from "./etcdctl-text.js";
import type { Printer } from "./results.js";

/** The printer of `-w wide`, and of `-w table` when the output is not a terminal. */
export const widePrinter: Printer = {
  memberList: ({ response }) => table(memberColumns, memberRows(response.members)),
  endpointHealth: ({ endpoints }) => table(endpointHealthColumns, endpointHealthRows(endpoints)),
  endpointStatus: ({ endpoints }) => table(endpointStatusColumns(endpoints), endpointStatusRows(endpoints)),
  endpointHash: ({ endpoints }) => table(endpointHashColumns, endpointHashRows(endpoints)),
  snapshotStatus: ({ status }) => table(snapshotColumns, [snapshotRow(status)]),
  hashKv: ({ hash }) => table(fileHashColumns, [fileHashRow(hash)]),
  report: ({ table: rows, text }) => (rows === undefined ? text : table(rows.columns, rows.rows)),
};

/** The printer of `-w table`. On a terminal, the member and status tables omit some columns to fit the screen. */
export const tablePrinter: Printer = {
  ...widePrinter,
  memberList: (result, style) => {
    if (!isAtTerminal()) return widePrinter.memberList?.(result, style) ?? "";
    return narrowTable(narrowMemberColumns, narrowMemberRows(result.response.members));
  },
  endpointStatus: (result, style) => {
    if (!isAtTerminal()) return widePrinter.endpointStatus?.(result, style) ?? "";
    return narrowTable(narrowStatusColumns, narrowStatusRows(result.endpoints, result.names));
  },
};

/**
 * Renders a table. Each row lists its cells in the order of `columns`. On a terminal, control characters are escaped before widths are
 * measured.
 */
export function table(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const cells = process.stdout.isTTY
    ? rows.map((row) => row.map((cell) => escapeToOneLine(byteTextToBytes(cell))))
    : rows;
  return draw(columns, cells);
}

/** Renders a table that fits the terminal, unless the terminal is very narrow. Long cells are wrapped. */
function narrowTable(columns: readonly NarrowColumn[], rows: readonly (readonly string[])[]): string {
  // Some terminals report a width of 0.
  const columnsMax = process.stdout.columns || 80;
  const cells = rows.map((row) => row.map((cell) => escapeToOneLine(byteTextToBytes(cell))));
  const widths = columns.map(({ heading }, at) =>
    Math.max(cellWidth(heading), ...cells.map((row) => cellWidth(row[at] ?? ""))),
  );
  let shown = columns.map((_, at) => at).filter((at) => rows.length === 0 || cells.some((row) => row[at] !== ""));
  const surplus = (): number => shown.reduce((sum, at) => sum + (widths[at] ?? 0) + 3, 1) - columnsMax;
  for (const spare of shown.filter((at) => columns[at]?.isSpare)) {
    if (surplus() > 0) shown = shown.filter((at) => at !== spare);
  }
  while (surplus() > 0) {
    const widest = shown.reduce((one, other) => ((widths[other] ?? 0) > (widths[one] ?? 0) ? other : one));
    const width = widths[widest] ?? 0;
    if (width <= cellWidthMin) break;
    widths[widest] = Math.max(cellWidthMin, width - surplus());
  }
  return draw(
    shown.map((at) => columns[at]?.heading ?? ""),
    cells.map((row) => shown.map((at) => wrapped(row[at] ?? "", widths[at] ?? 0))),
  );
}

/** Minimum width to which a column is shrunk. The longest heading fits in this width. */
const cellWidthMin = 12;

/** Wraps text to `columnsMax` columns, at a space where possible. */
function wrapped(text: string, columnsMax: number): string {
  const lines: string[] = [];
  for (let rest = text; rest !== ""; ) {
    const fitting = cutToWidth(rest, columnsMax);
    const space = fitting === rest ? -1 : rest.lastIndexOf(" ", fitting.length);
    const part = space > 0 ? rest.slice(0, space) : fitting;
    lines.push(part);
    rest = rest.slice(part.length).trimStart();
  }
  return lines.join("\n");
}

/**
 * Draws a table. cli-table3 lays out the frame, the headings and one blank row, and each line of text is written over a copy of that row.
 * Given the real rows, the library would take quadratic time, add escape sequences to cells, and count some combining marks as columns.
 */
function draw(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = rows.flatMap((row) => splitRow(columns.map((_, at) => row[at] ?? "")));
  const widths = columns.map((_, at) => lines.map((line) => cellWidth(line[at] ?? "")));
  const library = new Table({
    head: columns.map((content) => ({ content, hAlign: "center" })) as unknown as string[],
    colWidths: columns.map(({ length }, at) => 2 + (widths[at] ?? []).reduce((a, b) => Math.max(a, b), length)),
    colAligns: columns.map(() => "right"),
    style: { head: [], border: [] },
  });
  if (lines.length === 0) return `${library.toString()}\n`;
  // NUL has no width, and marks where the text of each cell ends.
  library.push(columns.map(() => "\0"));
  const [top, heading, rule, blank = "", bottom] = library.toString().split("\n");
  const parts = blank.split("\0");
  const drawn = lines.map((cells, line) =>
    parts.map((part, at) => part.slice(0, part.length - (widths[at]?.[line] ?? 0)) + (cells[at] ?? "")).join(""),
  );
  return `${[top, heading, rule, ...drawn, bottom].join("\n")}\n`;
}

/** Splits a row into one row per line. As in etcdctl, a tab becomes 8 spaces, and a trailing line feed does not start another line. */
function splitRow(row: readonly string[]): (readonly string[])[] {
  const cells = row.map((cell) => cell.replaceAll("\t", " ".repeat(8)).replace(/\n$/, "").split("\n"));
  const height = Math.max(...cells.map((lines) => lines.length));
  return Array.from({ length: height }, (_, at) => cells.map((lines) => lines[at] ?? ""));
}
