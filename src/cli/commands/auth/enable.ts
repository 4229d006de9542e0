/** `auth enable`: enables authentication. First grants the root role to the root user, if the user lacks that role. */

import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { writeOut } from "../../terminal/streams.js";

const root = "root";

export default class AuthEnable extends BaseCommand<typeof AuthEnable> {
  static override summary = "Enables authentication";

  protected async execute({ args }: Call<typeof AuthEnable>): Promise<void> {
    if (args.length > 0) throw badArguments("auth enable command does not accept any arguments");
    await using session = await this.connect();
    await enable(session);
    await writeOut("Authentication Enabled\n");
  }
}

async function enable(session: Session): Promise<void> {
  const { auth } = session.raw;
  try {
    await auth.authEnable({}, session.deadline());
  } catch (error) {
    if (!session.isError(error, "RootRoleNotExist")) throw error;
    await grantRootRole(session);
    await auth.authEnable({}, session.deadline());
  }
}

/** Creates the root role if it does not exist, and grants it to the root user. */
async function grantRootRole(session: Session): Promise<void> {
  const { auth } = session.raw;
  try {
    await auth.roleAdd({ name: root }, session.deadline());
  } catch (error) {
    if (!session.isError(error, "RoleAlreadyExist")) throw error;
  }
  await auth.userGrantRole({ user: root, role: root }, session.deadline());
}
