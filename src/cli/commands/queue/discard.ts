/** `queue discard`: deletes dead jobs. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";

export default class QueueDiscard extends BaseCommand<typeof QueueDiscard> {
  static override summary = "Deletes dead jobs";
  static override description =
    `Deletes dead jobs and their data. The exit code is 1 if an ID is not that of a dead job.
-w json prints {jobs: [id, ...]}.`;
  static override usage = "queue discard <queue> [id ...]";
  static override examples = ["litectl queue discard mail/outbox order-17", "litectl queue discard mail/outbox --all"];
  static override args = { queue: Args.string({ required: true }), id: Args.string() };
  static override flags = { all: Flags.boolean({ summary: "discard every dead job of the queue" }) };

  protected async execute({ args, flags: { all } }: Call<typeof QueueDiscard>): Promise<void> {
    if (all ? args.length !== 1 : args.length < 2)
      throw badArguments("'queue discard' takes a queue, and either job IDs or --all");
    await using session = await this.connect("report");
    const { endDeadJobs } = await import("../../queue/queue-commands.js");
    await endDeadJobs(session, "discard", args);
  }
}
