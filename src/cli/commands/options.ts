/** `options`: prints the global flags. */
import { BaseCommand, oclifFlags } from "../base-command.js";
import { contextFlags, globalFlags } from "../command-line/flags.js";
import { flagLines, maxLineWidth } from "../output/help.js";
import { writeOut } from "../terminal/streams.js";

const flags = {} as const;

export default class Options extends BaseCommand<typeof flags> {
  static override summary = "Prints the flags that every command accepts";
  static override usage = "options";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute(): Promise<void> {
    const lines = flagLines({ ...globalFlags, ...contextFlags }, maxLineWidth("stdout"));
    await writeOut(`The following options can be passed to any command:\n\n${lines}`);
  }
}
