/** `auth disable`: disables authentication. */

import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { writeOut } from "../../terminal/streams.js";

export default class AuthDisable extends BaseCommand<typeof AuthDisable> {
  static override summary = "Disables authentication";

  protected async execute({ args }: Call<typeof AuthDisable>): Promise<void> {
    if (args.length > 0) throw badArguments("auth disable command does not accept any arguments");
    await using session = await this.connect();
    await session.raw.auth.authDisable({}, session.deadline());
    await writeOut("Authentication Disabled\n");
  }
}
