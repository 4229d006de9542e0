/** The base class of the `utl` commands, which replace etcdutl. */
import type { Command } from "@oclif/core/command";
import { BaseCommand } from "./base-command.js";
import { duration, type FlagTable, type FlagValues, flagValues, seconds, writeOutFlag } from "./command-line/flags.js";
import { ResultPrinter } from "./output/formats.js";
import type { ResultKind } from "./output/results.js";

/** The global flags of etcdutl. */
export const utlGlobalFlags = {
  timeout: duration({
    summary: "time to wait for a database locked by another process; 0 waits forever",
    default: seconds(10n),
  }),
  "write-out": writeOutFlag,
};

/** Base class of the `utl` commands. They work on files and ignore the ETCDCTL_* variables. */
export abstract class UtlCommand<Class extends typeof Command> extends BaseCommand<Class> {
  static override baseFlags: FlagTable = utlGlobalFlags;

  /** Returns the printer. Throws Failure (exit code 4) if the format is unknown or does not support `kind`. */
  protected printer(kind: ResultKind): Promise<ResultPrinter> {
    return ResultPrinter.load(this.globalValues["write-out"], kind);
  }

  /** `--timeout` in milliseconds. */
  protected get waitMs(): number {
    const { timeout } = this.globalValues;
    return timeout === 0n ? Infinity : Number(timeout / 1_000_000n);
  }

  private get globalValues(): FlagValues<typeof utlGlobalFlags> {
    return flagValues(utlGlobalFlags, this.given);
  }
}
