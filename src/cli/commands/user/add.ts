/** `user add`: creates a user, with or without a password. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import type { FlagValues } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { assertValidUtf8, promptForNewPassword, readPassword } from "../../terminal/passwords.js";

export default class UserAdd extends BaseCommand<typeof UserAdd> {
  static override summary = "Adds a new user";
  static override description =
    "Adds a new user.\n\n" +
    "With --interactive=false, the password is the whole first line of stdin. Unlike in etcdctl, it may contain spaces.";
  static override args = { "user name or user:password": Args.string({ required: true }) };
  static override flags = {
    interactive: Flags.boolean({ summary: "prompt for the password; if false, read it from stdin", default: true }),
    "new-user-password": Flags.string({ summary: "password of the new user", default: "" }),
    "no-password": Flags.boolean({ summary: "create a user without a password (certificate login only)" }),
  };

  protected async execute({ args, flags: given }: Call<typeof UserAdd>): Promise<void> {
    const argument = singleArgument(args, "user add command requires user name as its argument");
    const { name, password } = await newUser(argument, given);
    assertValidUtf8(password);
    await using session = await this.connect("change");
    const request = { name, password, options: { noPassword: given["no-password"] } };
    const response = await session.raw.auth.userAdd(request, noDeadline);
    await session.print({ kind: "change", response, message: `User ${name} created` });
  }
}

async function newUser(argument: string, given: FlagValues<typeof UserAdd.flags>) {
  if (given["no-password"]) return { name: argument, password: "" };
  if (given["new-user-password"] !== "") return { name: argument, password: given["new-user-password"] };
  const colon = argument.indexOf(":");
  if (colon === 0) throw badArguments("empty user name is not allowed");
  if (colon > 0) return { name: argument.slice(0, colon), password: argument.slice(colon + 1) };
  return { name: argument, password: await (given.interactive ? promptForNewPassword(argument) : readPassword()) };
}
