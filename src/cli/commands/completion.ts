/** `completion`: prints the shell completion script for litectl. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../base-command.js";
import { scriptFor } from "../completion/shell-scripts.js";
import { writeOut } from "../terminal/streams.js";

export default class Completion extends BaseCommand<typeof Completion> {
  static override summary = "Generate completion script";
  static override description =
    "Prints a script that completes commands, flags, flag values, keys (up to the next slash), members, leases, users and\n" +
    "roles. Cluster lookups use the connection flags on the line being typed. Completion times out after 900 ms, including\n" +
    "startup time. If startup is slow, the lookup still gets 500 ms. To change the limit, set LITECTL_COMPLETION_TIMEOUT,\n" +
    "for example to 3s; 0 disables lookups.";
  static override examples = [
    "source <(litectl completion bash)",
    "source <(litectl completion zsh)",
    "litectl completion fish | source",
    "litectl completion powershell | Out-String | Invoke-Expression",
  ];
  static override args = { shell: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof Completion>): Promise<void> {
    const result = scriptFor(args, { name: "litectl", prefix: [] }, "etcdctl");
    if (result.kind === "refused") throw await this.usageError(result.message);
    await writeOut(result.text);
  }
}
