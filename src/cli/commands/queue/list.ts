/** `queue list`: lists the SDK's work queues. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";

export default class QueueList extends BaseCommand<typeof QueueList> {
  static override summary = "Lists the work queues, and counts their jobs";
  static override description =
    `Lists the queues whose keys have the prefix. A queue without jobs, schedules or remembered IDs has no keys.
Each schedule is shown with the time of its next job. If that time is past, no replica runs the schedule.
-w json prints {queues: [{name, pending, waiting, delayed, running, dead, schedules: [{name, until, next}]}]}.`;
  static override isDestructive = false;
  static override examples = ["litectl queue list", "litectl queue list mail/"];
  static override args = { prefix: Args.string() };

  protected async execute({ args }: Call<typeof QueueList>): Promise<void> {
    if (args.length > 1) throw badArguments("'queue list' takes at most one prefix");
    await using session = await this.connect("report");
    const { printQueues } = await import("../../queue/queue-commands.js");
    await printQueues(session, args[0] ?? "");
  }
}
