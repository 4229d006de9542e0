/** `lease revoke`: revokes a lease, which deletes its keys. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { leaseId } from "../../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { leaseIdArgument, singleArgument } from "../../command-line/argument-checks.js";
import { ExitCode } from "../../failure.js";

export default class LeaseRevoke extends BaseCommand<typeof LeaseRevoke> {
  static override summary = "Revokes leases";
  static override description =
    "Revokes a lease and deletes the keys attached to it.\n\n" +
    "--dry-run -w json prints {endpoints, lease, deleted, first_keys: [{key}, ...], dry_run}.";
  static override args = { leaseID: Args.string({ required: true }) };
  static override flags = {
    "dry-run": Flags.boolean({ summary: "list the keys that would be deleted, but keep the lease" }),
  };

  protected async execute({ args, flags: { "dry-run": isDryRun } }: Call<typeof LeaseRevoke>): Promise<void> {
    const ID = leaseIdArgument(singleArgument(args, "lease revoke command needs 1 argument"));
    if (isDryRun) {
      await using session = await this.connect("report");
      const { dryRunRevocation } = await import("../../keys/dry-run.js");
      return await dryRunRevocation(session, ID);
    }
    await using session = await this.connect("change");
    try {
      const response = await session.raw.lease.leaseRevoke({ ID }, session.deadline());
      await session.print({ kind: "change", response, message: `lease ${leaseId(ID)} revoked` });
    } catch (error) {
      throw session.failure(error, ExitCode.Error, (words) => `failed to revoke lease (${words})`);
    }
  }
}
