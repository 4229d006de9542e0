/** `role revoke-permission`: removes a permission from a role. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { permissionFlags, permissionRange } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";
import { revokedText } from "../../output/etcdctl-text.js";
import { noDeadline } from "../../session/each-endpoint.js";

export default class RoleRevokePermission extends BaseCommand<typeof RoleRevokePermission> {
  static override summary = "Revokes a key from a role";
  static override args = {
    "role name": Args.string({ required: true }),
    key: Args.string({ required: true }),
    endkey: Args.string(),
  };
  static override flags = permissionFlags;

  protected async execute({ args, flags }: Call<typeof RoleRevokePermission>): Promise<void> {
    const [role, key] = args;
    if (role === undefined || key === undefined) {
      throw badArguments("role revoke-permission command requires role name and key [endkey] as its argument");
    }
    const range = permissionRange(args.slice(1), flags);
    await using session = await this.connect("change");
    const response = await session.raw.auth.roleRevokePermission({ role, ...range }, noDeadline);
    await session.print({ kind: "change", response, message: revokedText(role, key, range.rangeEnd) });
  }
}
