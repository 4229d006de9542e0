/** The output formats (etcdctl's five, plus `wide`) and their printers. */
import { badFeature } from "../failure.js";
import { writeBytes, writeOut } from "../terminal/streams.js";
import type { Printer, Result, ResultKind, ResultOf, Style } from "./results.js";

export const formats = ["simple", "fields", "json", "protobuf", "table", "wide"] as const;
export type Format = (typeof formats)[number];

/** Parses the value of `--write-out`. Throws Failure (exit code 4) for an unknown format. */
export function parseFormat(name: string): Format {
  const format = formats.find((known) => known === name);
  if (format === undefined) throw badFeature("unsupported output format");
  return format;
}

/** Loads the printer of a format. Printers are loaded on demand, because a command uses only one and some of them import libraries. */
export async function loadPrinter(format: Format): Promise<Printer> {
  switch (format) {
    case "simple":
      return (await import("./simple.js")).simplePrinter;
    case "fields":
      return (await import("./fields.js")).fieldsPrinter;
    case "json":
      return (await import("./json.js")).jsonPrinter;
    case "protobuf":
      return (await import("./protobuf.js")).protobufPrinter;
    case "table":
      return (await import("./table.js")).tablePrinter;
    case "wide":
      return (await import("./table.js")).widePrinter;
  }
}

/** Prints a command's results in the selected format and style. */
export class ResultPrinter {
  readonly format: Format;
  private readonly printer: Printer;
  private readonly style: Style;

  constructor(format: Format, printer: Printer, style: Style) {
    this.format = format;
    this.printer = printer;
    this.style = style;
  }

  /** Loads the printer for a value of `--write-out`. Throws Failure (exit code 4) if the format is unknown or cannot show `kind`. */
  static async load(name: string, kind?: ResultKind, style: Style = { hex: false }): Promise<ResultPrinter> {
    const format = parseFormat(name);
    const printer = new ResultPrinter(format, await loadPrinter(format), style);
    if (kind !== undefined) printer.mustSupport(kind);
    return printer;
  }

  /** Throws Failure (exit code 4) if the format cannot show results of this kind. Call this method before sending the request. */
  mustSupport(kind: ResultKind): void {
    if (this.printer[kind] === undefined) throw badFeature(`${this.format} not supported as output format`);
  }

  print<Kind extends ResultKind>(result: ResultOf<Kind> & Result): string | Uint8Array {
    this.mustSupport(result.kind);
    const render = this.printer[result.kind] as (result: Result, style: Style) => string | Uint8Array;
    return render(result, this.style);
  }

  /** Writes a result to stdout. */
  async write(result: Result): Promise<void> {
    const printed = this.print(result);
    await (typeof printed !== "string" && this.format === "protobuf" ? writeBytes(printed) : writeOut(printed));
  }
}
