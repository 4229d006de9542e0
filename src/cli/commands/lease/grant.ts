/** `lease grant`: creates a lease. */

import * as Args from "@oclif/core/args";
import { parseInteger } from "../../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { badArguments, ExitCode } from "../../failure.js";

export default class LeaseGrant extends BaseCommand<typeof LeaseGrant> {
  static override summary = "Creates leases";
  static override isDestructive = false;
  static override examples = ["litectl lease grant 60"];
  static override args = { ttl: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof LeaseGrant>): Promise<void> {
    const ttl = singleArgument(args, "lease grant command needs TTL argument");
    const TTL = parseInteger(ttl, { base: 10, sign: "signed" }, (problem) => badArguments(`bad TTL (${problem})`));
    await using session = await this.connect("leaseGrant");
    try {
      const response = await session.raw.lease.leaseGrant({ TTL }, session.deadline());
      await session.print({ kind: "leaseGrant", response });
    } catch (error) {
      throw session.failure(error, ExitCode.Error, (text) => `failed to grant lease (${text})`);
    }
  }
}
