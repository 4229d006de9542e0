/** `role grant-permission`: lets a role read or write keys. */
import * as Args from "@oclif/core/args";
import type { Permission } from "../../../../proto/gen/etcd/auth.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { permissionFlags, permissionRange } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";

const types: ReadonlyMap<string, Permission["permType"]> = new Map([
  ["READ", 0],
  ["WRITE", 1],
  ["READWRITE", 2],
]);

export default class RoleGrantPermission extends BaseCommand<typeof RoleGrantPermission> {
  static override summary = "Grants a key to a role";
  static override examples = ["litectl role grant-permission app readwrite /app/ --prefix"];
  static override args = {
    "role name": Args.string({ required: true }),
    "permission type": Args.string({ required: true }),
    key: Args.string({ required: true }),
    endkey: Args.string(),
  };
  static override flags = permissionFlags;

  protected async execute({ args, flags }: Call<typeof RoleGrantPermission>): Promise<void> {
    const [role, typeName, firstKey] = args;
    if (role === undefined || typeName === undefined || firstKey === undefined) {
      throw badArguments("role grant command requires role name, permission type, and key [endkey] as its argument");
    }
    const permType = types.get(typeName.toUpperCase());
    if (permType === undefined) throw badArguments(`invalid permission type: ${typeName}`);
    const range = permissionRange(args.slice(2), flags);
    if (firstKey === "" && range.rangeEnd.length === 0)
      throw badArguments("the key is empty: to grant access to all keys, add --prefix");
    await using session = await this.connect("change");
    const request = { name: role, perm: { permType, ...range } };
    const response = await session.raw.auth.roleGrantPermission(request, noDeadline);
    await session.print({ kind: "change", response, message: `Role ${role} updated` });
  }
}
