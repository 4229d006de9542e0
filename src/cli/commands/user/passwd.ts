/** `user passwd`: changes a user's password. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { assertValidUtf8, promptForNewPassword, readPassword } from "../../terminal/passwords.js";

export default class UserPasswd extends BaseCommand<typeof UserPasswd> {
  static override summary = "Changes password of user";
  static override description =
    "Changes a user's password.\n\n" +
    "With --interactive=false, the password is the whole first line of stdin. Unlike in etcdctl, it may contain spaces.";
  static override args = { "user name": Args.string({ required: true }) };
  static override flags = {
    interactive: Flags.boolean({ summary: "prompt for the password; if false, read it from stdin", default: true }),
  };

  protected async execute({ args, flags: { interactive } }: Call<typeof UserPasswd>): Promise<void> {
    const name = singleArgument(args, "user passwd command requires user name as its argument");
    const password = await (interactive ? promptForNewPassword(name) : readPassword());
    assertValidUtf8(password);
    await using session = await this.connect("change");
    const response = await session.raw.auth.userChangePassword({ name, password }, noDeadline);
    await session.print({ kind: "change", response, message: "Password updated" });
  }
}
