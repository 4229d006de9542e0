/** `completion`: prints the shell completion script for litectl. */
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { scriptFor } from "../completion/shell-scripts.js";
import { writeOut } from "../terminal/streams.js";

const flags = {} as const;

export default class Completion extends BaseCommand<typeof flags> {
  static override summary = "Generate completion script";
  static override description =
    "Prints a script that completes commands, flags and their values, and the cluster's keys, members, leases, users and\n" +
    "roles. Keys are completed up to the next slash. Lookups use the connection flags on the line being typed. They time\n" +
    "out after 900 ms in total, but get at least 500 ms on a busy machine, and the shell reports the timeout. Set\n" +
    "LITECTL_COMPLETION_TIMEOUT to another limit, such as 3s, or to 0 to disable lookups.";
  static override usage = "completion <shell>";
  static override examples = [
    "source <(litectl completion bash)",
    "source <(litectl completion zsh)",
    "litectl completion fish | source",
    "litectl completion powershell | Out-String | Invoke-Expression",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const result = scriptFor(args, { name: "litectl", prefix: [] }, "etcdctl");
    if (result.kind === "refused") throw await this.usageError(result.message);
    await writeOut(result.text);
  }
}
