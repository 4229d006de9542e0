/** `shell`: an interactive shell that runs commands over one connection. etcdctl has no such command. */

import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, quietFailure } from "../failure.js";

export default class Shell extends BaseCommand<typeof Shell> {
  static override summary = "Starts an interactive shell that reuses one connection";
  static override description =
    "Type commands without the leading 'litectl', using shell quoting. Tab completes commands, flags and keys. Ctrl-C stops\n" +
    "a command, and Ctrl-D or 'exit' quits. Flags given before 'shell' apply to every command.\n\n" +
    "'del' asks for confirmation unless you pass --yes. History is saved in a file that only you can read. Lines that may\n" +
    "contain a password or that start with a space are not saved.\n\n" +
    "With piped input there are no prompts. The shell stops at the first failed command and returns its exit code.";
  static override examples = ["litectl shell", "litectl shell < commands.txt"];

  protected async execute({ args }: Call<typeof Shell>): Promise<void> {
    if (args.length > 0) throw badArguments("'shell' takes no arguments: it reads commands from stdin");
    const { runShell } = await import("../shell/shell.js");
    const exitCode = await runShell(this.config, this.given);
    if (exitCode !== 0) throw quietFailure(exitCode, `exit status ${exitCode}`);
  }
}
