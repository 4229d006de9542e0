/** `options`: prints the global flags. */
import { BaseCommand } from "../base-command.js";
import { contextFlags, globalFlags } from "../command-line/flags.js";
import { flagLines, maxLineWidth } from "../output/help-text.js";
import { writeOut } from "../terminal/streams.js";

export default class Options extends BaseCommand<typeof Options> {
  static override strict = true;
  static override summary = "Prints the flags that every command accepts";

  protected async execute(): Promise<void> {
    const lines = flagLines({ ...globalFlags, ...contextFlags }, maxLineWidth("stdout"));
    await writeOut(`The following options can be passed to any command:\n\n${lines}`);
  }
}
