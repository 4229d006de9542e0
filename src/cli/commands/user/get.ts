/** `user get`: prints a user's roles and, with `--detail`, their permissions. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { oneLineOnTerminal, writeOut } from "../../terminal/streams.js";

export default class UserGet extends BaseCommand<typeof UserGet> {
  static override summary = "Gets detailed information of a user";
  static override isDestructive = false;
  static override args = { "user name": Args.string({ required: true }) };
  static override flags = {
    detail: Flags.boolean({ summary: "show the permissions of the roles granted to the user" }),
  };

  protected async execute({ args, flags: { detail } }: Call<typeof UserGet>): Promise<void> {
    const user = singleArgument(args, "user get command requires user name as its argument");
    await using session = await this.connect(detail ? "roleGet" : "userGet");
    const { auth } = session.raw;
    const response = await auth.userGet({ name: user }, noDeadline);
    if (!detail) return await session.print({ kind: "userGet", response, user });
    // As in etcdctl, the user name and the blank lines are printed as plain text in every output format.
    await writeOut(`User: ${oneLineOnTerminal(user)}\n`);
    for (const role of response.roles) {
      await writeOut("\n");
      await session.print({ kind: "roleGet", response: await auth.roleGet({ role }, noDeadline), role });
    }
  }
}
