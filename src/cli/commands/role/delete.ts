/** `role delete`: removes a role. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class RoleDelete extends BaseCommand<typeof RoleDelete> {
  static override summary = "Deletes a role";
  static override args = { "role name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof RoleDelete>): Promise<void> {
    const role = singleArgument(args, "role delete command requires role name as its argument");
    await using session = await this.connect("change");
    const response = await session.raw.auth.roleDelete({ role }, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${role} deleted` });
  }
}
