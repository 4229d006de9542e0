/** `user add`: creates a user, with or without a password. */

import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { boolean, type FlagValues, text } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { assertValidUtf8, promptForNewPassword, readPassword } from "../../terminal/passwords.js";

const flags = {
  interactive: boolean("prompt for the password; if false, read it from stdin", { initial: true }),
  "new-user-password": text("password of the new user"),
  "no-password": boolean("create a user without a password (certificate login only)"),
} as const;

export default class UserAdd extends BaseCommand<typeof flags> {
  static override summary = "Adds a new user";
  static override description =
    "Adds a new user.\n\n" +
    "With --interactive=false, the password is the whole first line of stdin. Unlike in etcdctl, it may contain spaces.";
  static override usage = "user add <user name or user:password> [options]";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: given }: Call<typeof flags>): Promise<void> {
    const [argument] = args;
    if (argument === undefined || args.length !== 1) {
      throw badArguments("user add command requires user name as its argument");
    }
    const { name, password } = await newUser(argument, given);
    assertValidUtf8(password);
    await using session = await this.connect("change");
    const request = { name, password, options: { noPassword: given["no-password"] } };
    const response = await session.raw.auth.userAdd(request, noDeadline);
    await session.print({ kind: "change", response, message: `User ${name} created` });
  }
}

async function newUser(argument: string, given: FlagValues<typeof flags>) {
  if (given["no-password"]) return { name: argument, password: "" };
  if (given["new-user-password"] !== "") return { name: argument, password: given["new-user-password"] };
  const colon = argument.indexOf(":");
  if (colon === 0) throw badArguments("empty user name is not allowed");
  if (colon > 0) return { name: argument.slice(0, colon), password: argument.slice(colon + 1) };
  return { name: argument, password: await (given.interactive ? promptForNewPassword(argument) : readPassword()) };
}
