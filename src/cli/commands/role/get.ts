/** `role get`: prints the permissions of a role. */

import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

const flags = {} as const;

export default class RoleGet extends BaseCommand<typeof flags> {
  static override summary = "Gets detailed information of a role";
  static override usage = "role get <role name>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const [role] = args;
    if (role === undefined || args.length !== 1)
      throw badArguments("role get command requires role name as its argument");
    await using session = await this.connect("roleGet");
    const response = await session.raw.auth.roleGet({ role }, noDeadline);
    await session.print({ kind: "roleGet", response, role });
  }
}
