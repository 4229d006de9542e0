/** `user revoke-role`: revokes a role from a user. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class UserRevokeRole extends BaseCommand<typeof UserRevokeRole> {
  static override summary = "Revokes a role from a user";
  static override args = { "user name": Args.string({ required: true }), "role name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof UserRevokeRole>): Promise<void> {
    const [user, role] = args;
    if (user === undefined || role === undefined || args.length !== 2) {
      throw badArguments("user revoke-role requires user name and role name as its argument");
    }
    await using session = await this.connect("change");
    const response = await session.raw.auth.userRevokeRole({ name: user, role }, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${role} is revoked from user ${user}` });
  }
}
