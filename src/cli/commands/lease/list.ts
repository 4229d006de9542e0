/** `lease list`: lists the IDs of all leases. */

import { BaseCommand } from "../../base-command.js";
import { ExitCode } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class LeaseList extends BaseCommand<typeof LeaseList> {
  static override strict = true;
  static override summary = "List all active leases";
  static override isDestructive = false;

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
