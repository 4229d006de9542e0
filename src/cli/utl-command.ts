/** The base class of the `utl` commands, which replace etcdutl. */
import { BaseCommand } from "./base-command.js";
import { duration, type FlagTable, type FlagValues, text } from "./command-line/flags.js";
import { flagValues } from "./command-line/parse-flags.js";
import { loadPrinter, parseFormat, ResultPrinter } from "./output/formats.js";
import type { ResultKind } from "./output/results.js";

/** The global flags of etcdutl. */
export const utlGlobalFlags = {
  timeout: duration("time to wait for a database locked by another process; 0 waits forever", 10n),
  "write-out": text("output format: simple, fields, json, protobuf, table, or wide (all columns)", {
    short: "w",
    initial: "simple",
  }),
} as const satisfies FlagTable;

/** Base class of the `utl` commands. They work on files and ignore the ETCDCTL_* variables. */
export abstract class UtlCommand<Table extends FlagTable = FlagTable> extends BaseCommand<Table> {
  protected override readonly globals: FlagTable = utlGlobalFlags;

  /** Returns the printer. Throws Failure (exit code 4) if the format is unknown or does not support `kind`. */
  protected async printer(kind: ResultKind): Promise<ResultPrinter> {
    const format = parseFormat(this.globalValues["write-out"]);
    const printer = new ResultPrinter(format, await loadPrinter(format), { hex: false });
    printer.mustSupport(kind);
    return printer;
  }

  /** `--timeout` in milliseconds. */
  protected get waitMs(): number {
    const { timeout } = this.globalValues;
    return timeout === 0n ? Infinity : Number(timeout / 1_000_000n);
  }

  /** Throws unless all of these flags were given. */
  protected async requireFlags(...names: readonly string[]): Promise<void> {
    const missing = names.filter((name) => !this.given.has(name));
    if (missing.length === 0) return;
    throw await this.usageError(`required flag(s) ${missing.map((name) => `"${name}"`).join(", ")} not set`);
  }

  private get globalValues(): FlagValues<typeof utlGlobalFlags> {
    return flagValues(utlGlobalFlags, this.given);
  }
}
