/** `__complete`: the hidden command that completion scripts call with the words up to the cursor, as in etcdctl. */
import { BaseCommand } from "../base-command.js";
import { complete, formatCompletions } from "../completion/complete.js";
import { writeOut } from "../terminal/streams.js";

export default class Complete extends BaseCommand<typeof Complete> {
  static override hidden = true;
  protected readonly output: "notes" | "words" = "notes";

  /** Does not parse the words, because they belong to the line being typed. */
  override run(): Promise<void> {
    return this.execute();
  }

  protected async execute(): Promise<void> {
    await writeOut(formatCompletions(await complete(this.config, this.argv), this.output));
  }
}
