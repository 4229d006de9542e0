/** `queue jobs`: lists the jobs of a work queue. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { integer } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";

export default class QueueJobs extends BaseCommand<typeof QueueJobs> {
  static override summary = "Lists the jobs of a work queue";
  static override description =
    `Lists the dead jobs with their errors, the running ones with their workers, the waiting ones in their order, and the
delayed ones with their times. The states are read one after another, so a job that moves on can be missing or appear twice.
-w json prints {jobs: [{id, state, attempts, worker, due, error, data}], more}, with the whole data.`;
  static override isDestructive = false;
  static override examples = ["litectl queue jobs mail/outbox --state dead"];
  static override args = { queue: Args.string({ required: true }) };
  static override flags = {
    state: Flags.string({ summary: "list only the jobs that are dead, running, waiting or delayed", default: "" }),
    limit: integer({ summary: "maximum number of jobs; 0 for no limit", default: 100n }),
  };

  protected async execute({ args, flags: { state, limit } }: Call<typeof QueueJobs>): Promise<void> {
    const name = singleArgument(args, "'queue jobs' takes the name of a queue");
    const { jobStates, printJobs } = await import("../../queue/queue-commands.js");
    const states = jobStates.filter((one) => state === "" || one === state);
    if (states.length === 0)
      throw badArguments(`invalid --state ${JSON.stringify(state)}: use ${jobStates.join(", ")}`);
    if (limit < 0n) throw badArguments("--limit must be a positive number, or 0 for no limit");
    await using session = await this.connect("report");
    await printJobs(session, name, states, Number(limit) || Number.POSITIVE_INFINITY);
  }
}
