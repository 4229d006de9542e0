/** `lease timetolive`: prints a lease's remaining TTL and the keys attached to it. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { leaseIdArgument, singleArgument } from "../../command-line/argument-checks.js";
import { ExitCode } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class LeaseTimeToLive extends BaseCommand<typeof LeaseTimeToLive> {
  static override summary = "Get lease information";
  static override isDestructive = false;
  static override args = { leaseID: Args.string({ required: true }) };
  static override flags = { keys: Flags.boolean({ summary: "get the keys attached to this lease" }) };

  protected async execute({ args, flags: { keys } }: Call<typeof LeaseTimeToLive>): Promise<void> {
    const ID = leaseIdArgument(singleArgument(args, "lease timetolive command needs lease ID as argument"));
    await using session = await this.connect("leaseTimeToLive");
    try {
      const response = await session.raw.lease.leaseTimeToLive({ ID, keys }, noDeadline);
      await session.print({ kind: "leaseTimeToLive", response, withKeys: keys });
    } catch (error) {
      throw session.failure(error, ExitCode.BadConnection);
    }
  }
}
