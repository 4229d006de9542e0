/** `help`: prints the help of a command or topic. */
import * as Args from "@oclif/core/args";
import { BaseCommand } from "../base-command.js";
import { resolveCommand } from "../command-line/etcdctl-grammar.js";
import { subcommands } from "../command-line/subcommands.js";
import { hintUnknownCommand } from "../hooks/command-not-found.js";
import { showHelp } from "../program.js";
import { writeError } from "../terminal/streams.js";

export default class Help extends BaseCommand<typeof Help> {
  static override summary = "Help about any command";
  static override description =
    "Prints the description and flags of a command. Without an argument, lists the commands.";
  static override args = { command: Args.string(), subcommand: Args.string() };

  /** Ignores the flags after the command, so that `help` can be put in front of any command line. */
  override run(): Promise<void> {
    return this.execute();
  }

  protected async execute(): Promise<void> {
    const parent = String(this.id).split(":");
    const program = parent.slice(0, -1);
    const words = this.argv.filter((word) => !word.startsWith("-"));
    const [word = ""] = this.argv.filter((typed) => typed !== "--help" && typed !== "-h");
    if (subcommands(this.config, program).some(({ name }) => name.startsWith(word))) {
      const { path, unknown } = resolveCommand(this.config, [...program, ...words]);
      return showHelp(this.config, path, unknown);
    }
    await writeError(`Unknown help topic [${this.argv.map((typed) => `\`${typed}\``).join(" ")}]`);
    await showHelp(this.config, program);
    await hintUnknownCommand(this.config, { path: program, parent, word });
  }
}
