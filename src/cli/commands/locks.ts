/** `locks`: lists the holders and waiters of locks and elections. etcdctl has no such command. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments } from "../failure.js";

export default class Locks extends BaseCommand<typeof Locks> {
  static override summary = "Lists the holders and waiters of locks and elections";
  static override description =
    `Lists the locks, semaphores and elections whose keys have the prefix, each with its holder first.
WHO is the key's value: the client, host and process for litectl's and the SDK's locks, and the proposal in an election.
Other clients leave it empty. A key that is "in the way" is no claim, but blocks the waiters behind it.
-w json prints {locks: [{name, claims: [{state, who, key, lease}], more}]}.`;
  static override category = "concurrency";
  static override isDestructive = false;
  static override examples = ["litectl locks", "litectl locks deploy"];
  static override args = { prefix: Args.string() };

  protected async execute({ args }: Call<typeof Locks>): Promise<void> {
    if (args.length > 1) throw badArguments("'locks' takes at most one prefix");
    await using session = await this.connect("report");
    const { printLocks } = await import("../lock/list-locks.js");
    await printLocks(session, args[0] ?? "");
  }
}
