/** The `table` and `wide` output formats. Tables are drawn with box characters, with centred headings and right-aligned cells. */
import Table from "cli-table3";
import { byteTextToBytes } from "../../base/go-formats.js";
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

/** Maximum number of rows to render with the table library. The library takes quadratic time, so larger tables use {@link boxTable}. */
export const libraryRowsMax = 1_000;

/**
 * Renders a table. Each row lists its cells in the order of `columns`. On a terminal, control characters are escaped before widths are
 * measured.
 */
export function table(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const cells = process.stdout.isTTY
    ? rows.map((row) => row.map((cell) => escapeToOneLine(byteTextToBytes(cell))))
    : rows;
  // In a pipe, control characters are printed raw, as in etcdctl. The library would alter them, so a table that contains any uses
  // `boxTable`.
  const isPlain = cells.every((row) => row.every((text) => !/\p{Cc}/u.test(text)));
  return isPlain && rows.length <= libraryRowsMax
    ? libraryTable(columns, cells)
    : [...boxTable(columns, cells)].join("");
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
  return [
    ...boxTable(
      shown.map((at) => columns[at]?.heading ?? ""),
      cells.map((row) => shown.map((at) => wrapped(row[at] ?? "", widths[at] ?? 0))),
    ),
  ].join("");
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

function libraryTable(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const library = new Table({
    head: columns.map((content) => ({ content, hAlign: "center" as const })) as unknown as string[],
    colAligns: columns.map(() => "right" as const),
    style: { head: [], border: [], compact: true },
  });
  library.push(...rows.map((row) => [...row]));
  return `${library.toString()}\n`;
}

/** Renders the same table as the library, in linear time. Yields lines, each with its line feed. */
export function* boxTable(columns: readonly string[], rows: readonly (readonly string[])[]): Generator<string> {
  const widths = columns.map((column, at) => {
    return rows.reduce((widest, row) => Math.max(widest, ...cellLines(row[at]).map(cellWidth)), cellWidth(column));
  });
  const rule = ([left, middle, right]: readonly [string, string, string]): string => {
    return `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  };
  yield rule(["┌", "┬", "┐"]);
  yield line(columns.map((column, at) => centred(column, widths[at] ?? 0)));
  if (rows.length > 0) yield rule(["├", "┼", "┤"]);
  for (const row of rows) {
    const cells = widths.map((_, at) => cellLines(row[at]));
    const height = Math.max(...cells.map((lines) => lines.length));
    for (let at = 0; at < height; at++) {
      yield line(cells.map((lines, column) => rightAligned(lines[at] ?? "", widths[column] ?? 0)));
    }
  }
  yield rule(["└", "┴", "┘"]);
}

function line(cells: readonly string[]): string {
  return `│${cells.map((cell) => ` ${cell} `).join("│")}│\n`;
}

/** etcdctl's table library expands a tab to 8 spaces. */
const tab = " ".repeat(8);

/** Splits a cell into one or more lines. A trailing line feed does not start another line. */
function cellLines(cell = ""): readonly string[] {
  return cell.replaceAll("\t", tab).replace(/\n$/, "").split("\n");
}

function rightAligned(text: string, width: number): string {
  return " ".repeat(width - cellWidth(text)) + text;
}

/** Centres the text. If the padding is odd, the extra space goes on the right. */
function centred(text: string, width: number): string {
  const padding = width - cellWidth(text);
  const left = Math.floor(padding / 2);
  return " ".repeat(left) + text + " ".repeat(padding - left);
}
