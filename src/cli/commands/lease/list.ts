/** `lease list`: lists the IDs of all leases. */

import { BaseCommand, oclifFlags } from "../../base-command.js";
import { ExitCode } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

const flags = {} as const;

export default class LeaseList extends BaseCommand<typeof flags> {
  static override summary = "List all active leases";
  static override usage = "lease list";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute(): Promise<void> {
    await using session = await this.connect("leaseList");
    try {
      const response = await session.raw.lease.leaseLeases({}, noDeadline);
      await session.print({ kind: "leaseList", response });
    } catch (error) {
      throw session.failure(error, ExitCode.BadConnection);
    }
  }
}
