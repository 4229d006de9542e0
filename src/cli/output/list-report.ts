/** Prints rows whose cells other programs have chosen. Such text is escaped in a pipe as well. */
import type { ReportData } from "../../admin/values/report-json.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { aligned } from "./figures.js";
import type { ResultOf } from "./results.js";

export function shown(text: string | Uint8Array | undefined = ""): string {
  return escapeToOneLine(typeof text === "string" ? Buffer.from(text) : text) || "-";
}

export function listReport(
  columns: readonly string[],
  rows: readonly (readonly string[])[],
  data: ReportData,
): ResultOf<"report"> {
  const lines = aligned(
    [columns, ...rows],
    columns.map(() => "left"),
  );
  return { kind: "report", text: `${lines.join("\n")}\n`, data, table: { columns, rows } };
}
