/** `user revoke-role`: revokes a role from a user. */

import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

const flags = {} as const;

export default class UserRevokeRole extends BaseCommand<typeof flags> {
  static override summary = "Revokes a role from a user";
  static override usage = "user revoke-role <user name> <role name>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const [user, role] = args;
    if (user === undefined || role === undefined || args.length !== 2) {
      throw badArguments("user revoke-role requires user name and role name as its argument");
    }
    await using session = await this.connect("change");
    const response = await session.raw.auth.userRevokeRole({ name: user, role }, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${role} is revoked from user ${user}` });
  }
}
