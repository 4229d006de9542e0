/** `role get`: prints the permissions of a role. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class RoleGet extends BaseCommand<typeof RoleGet> {
  static override summary = "Gets detailed information of a role";
  static override isDestructive = false;
  static override args = { "role name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof RoleGet>): Promise<void> {
    const role = singleArgument(args, "role get command requires role name as its argument");
    await using session = await this.connect("roleGet");
    const response = await session.raw.auth.roleGet({ role }, noDeadline);
    await session.print({ kind: "roleGet", response, role });
  }
}
