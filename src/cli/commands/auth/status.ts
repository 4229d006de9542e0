/** `auth status`: prints whether authentication is enabled. */

import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";

export default class AuthStatus extends BaseCommand<typeof AuthStatus> {
  static override summary = "Returns authentication status";
  static override isDestructive = false;

  protected async execute({ args }: Call<typeof AuthStatus>): Promise<void> {
    if (args.length > 0) throw badArguments("auth status command does not accept any arguments");
    await using session = await this.connect("authStatus");
    const response = await session.raw.auth.authStatus({}, session.deadline());
    await session.print({ kind: "authStatus", response });
  }
}
