/** `queue retry`: adds dead jobs to their queue again. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";

export default class QueueRetry extends BaseCommand<typeof QueueRetry> {
  static override summary = "Queues dead jobs again";
  static override description =
    `Adds dead jobs at the end of their queue, each with a new set of attempts. The exit code is 1 if an ID is not that of a dead job.
-w json prints {jobs: [id, ...]}.`;
  static override usage = "queue retry <queue> [id ...]";
  static override isDestructive = false;
  static override examples = ["litectl queue retry mail/outbox order-17", "litectl queue retry mail/outbox --all"];
  static override args = { queue: Args.string({ required: true }), id: Args.string() };
  static override flags = { all: Flags.boolean({ summary: "retry every dead job of the queue" }) };

  protected async execute({ args, flags: { all } }: Call<typeof QueueRetry>): Promise<void> {
    if (all ? args.length !== 1 : args.length < 2)
      throw badArguments("'queue retry' takes a queue, and either job IDs or --all");
    await using session = await this.connect("report");
    const { endDeadJobs } = await import("../../queue/queue-commands.js");
    await endDeadJobs(session, "retry", args);
  }
}
