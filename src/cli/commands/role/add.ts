/** `role add`: creates a role. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class RoleAdd extends BaseCommand<typeof RoleAdd> {
  static override summary = "Adds a new role";
  static override args = { "new role name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof RoleAdd>): Promise<void> {
    const name = singleArgument(args, "role add command requires role name as its argument");
    await using session = await this.connect("change");
    const response = await session.raw.auth.roleAdd({ name }, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${name} created` });
  }
}
