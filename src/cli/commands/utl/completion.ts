/** `utl completion`: prints a shell completion script for the name `etcdutl`, for users who alias that name to `litectl utl`. */
import * as Args from "@oclif/core/args";
import type { Call } from "../../base-command.js";
import { scriptFor } from "../../completion/shell-scripts.js";
import { writeOut } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class UtlCompletion extends UtlCommand<typeof UtlCompletion> {
  static override summary = "Generate completion script";
  static override examples = ["source <(litectl utl completion bash)"];
  static override args = { shell: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof UtlCompletion>): Promise<void> {
    const result = scriptFor(args, { name: "etcdutl", prefix: ["utl"] }, "etcdutl");
    if (result.kind === "refused") throw await this.usageError(result.message);
    await writeOut(result.text);
  }
}
