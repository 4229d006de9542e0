/** `user delete`: removes a user. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class UserDelete extends BaseCommand<typeof UserDelete> {
  static override summary = "Deletes a user";
  static override args = { "user name": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof UserDelete>): Promise<void> {
    const [name] = args;
    if (name === undefined || args.length !== 1)
      throw badArguments("user delete command requires user name as its argument");
    await using session = await this.connect("change");
    const response = await session.raw.auth.userDelete({ name }, noDeadline);
    await session.print({ kind: "change", response, message: `User ${name} deleted` });
  }
}
