/** `lease timetolive`: prints a lease's remaining TTL and the keys attached to it. */

import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { leaseIdArgument } from "../../command-line/argument-checks.js";
import { boolean } from "../../command-line/flags.js";
import { badArguments, ExitCode } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

const flags = { keys: boolean("get the keys attached to this lease") } as const;

export default class LeaseTimeToLive extends BaseCommand<typeof flags> {
  static override summary = "Get lease information";
  static override usage = "lease timetolive <leaseID> [options]";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: { keys } }: Call<typeof flags>): Promise<void> {
    const [text] = args;
    if (text === undefined || args.length !== 1) {
      throw badArguments("lease timetolive command needs lease ID as argument");
    }
    const ID = leaseIdArgument(text);
    await using session = await this.connect("leaseTimeToLive");
    try {
      const response = await session.raw.lease.leaseTimeToLive({ ID, keys }, noDeadline);
      await session.print({ kind: "leaseTimeToLive", response, withKeys: keys });
    } catch (error) {
      throw session.failure(error, ExitCode.BadConnection);
    }
  }
}
