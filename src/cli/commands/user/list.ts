/** `user list`: lists the names of all users. */

import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class UserList extends BaseCommand<typeof UserList> {
  static override summary = "Lists all users";
  static override isDestructive = false;

  protected async execute({ args }: Call<typeof UserList>): Promise<void> {
    if (args.length > 0) throw badArguments("user list command requires no arguments");
    await using session = await this.connect("userList");
    const response = await session.raw.auth.userList({}, noDeadline);
    await session.print({ kind: "userList", response });
  }
}
