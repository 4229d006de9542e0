/** `utl completion`: prints a shell completion script for the name `etcdutl`, for users who alias that name to `litectl utl`. */
import { type Call, oclifFlags } from "../../base-command.js";
import { scriptFor } from "../../completion/shell-scripts.js";
import { writeOut } from "../../terminal/streams.js";
import { UtlCommand, utlGlobalFlags } from "../../utl-command.js";

const flags = {} as const;

export default class UtlCompletion extends UtlCommand<typeof flags> {
  static override summary = "Generate completion script";
  static override usage = "utl completion <shell>";
  static override examples = ["source <(litectl utl completion bash)"];
  static override flags = oclifFlags({ ...utlGlobalFlags, ...flags });
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const result = scriptFor(args, { name: "etcdutl", prefix: ["utl"] }, "etcdutl");
    if (result.kind === "refused") throw await this.usageError(result.message);
    await writeOut(result.text);
  }
}
