/** `user delete`: removes a user. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class UserDelete extends BaseCommand<typeof UserDelete> {
  static override summary = "Deletes a user";
  static override args = { "user name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof UserDelete>): Promise<void> {
    const name = singleArgument(args, "user delete command requires user name as its argument");
    await using session = await this.connect("change");
    const response = await session.raw.auth.userDelete({ name }, noDeadline);
    await session.print({ kind: "change", response, message: `User ${name} deleted` });
  }
}
