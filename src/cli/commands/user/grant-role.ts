/** `user grant-role`: grants a role to a user. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class UserGrantRole extends BaseCommand<typeof UserGrantRole> {
  static override summary = "Grants a role to a user";
  static override args = { "user name": Args.string({ required: true }), "role name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof UserGrantRole>): Promise<void> {
    const [user, role] = args;
    if (user === undefined || role === undefined || args.length !== 2) {
      throw badArguments("user grant command requires user name and role name as its argument");
    }
    await using session = await this.connect("change");
    const response = await session.raw.auth.userGrantRole({ user, role }, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${role} is granted to user ${user}` });
  }
}
