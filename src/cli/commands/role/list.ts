/** `role list`: lists the names of all roles. */

import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class RoleList extends BaseCommand<typeof RoleList> {
  static override summary = "Lists all roles";
  static override isDestructive = false;

  protected async execute({ args }: Call<typeof RoleList>): Promise<void> {
    if (args.length > 0) throw badArguments("role list command requires no arguments");
    await using session = await this.connect("roleList");
    const response = await session.raw.auth.roleList({}, noDeadline);
    await session.print({ kind: "roleList", response });
  }
}
