/**
 * Makes the cluster's users match those in a release's values. A declared user has a role named `helm:USER`. That role is created first and
 * deleted last, so it identifies the users that the agent may change, even after an interruption.
 */
import { randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import type { EtcdClient, Permission } from "../client/index.js";
import type { Logger } from "../runtime/logger.js";
import type { DeclaredUser, Pass } from "./release.js";

const rolePrefix = "helm:";

export function createPassword(): string {
  return randomBytes(24).toString("hex");
}

/** Returns whether the user was added. */
export async function syncUser(
  { auth }: EtcdClient,
  name: string,
  declared: DeclaredUser,
  logger: Logger,
): Promise<boolean> {
  const roleName = rolePrefix + name;
  const [role, user] = [await auth.roles.get(roleName), await auth.users.get(name)];
  if (role === undefined && user !== undefined)
    throw new Error(
      `user ${name} was not created from the values; to replace its roles and password, run 'litectl role add ${roleName}'`,
    );
  if (role === undefined) await auth.roles.add(roleName);
  // A user without a password could not be given one later.
  if (user === undefined) await auth.users.add(name, { password: createPassword() });
  const wanted = Object.entries(declared.prefixes).map(
    ([prefix, kind]): Permission => ({ kind, range: prefix === "" ? { all: true } : { prefix } }),
  );
  const stored = (role?.permissions ?? []).map(({ kind, range }) => ({ kind, range }));
  const permissions = { added: without(wanted, stored), removed: without(rangesOf(stored), rangesOf(wanted)) };
  const wantedRoles = declared.root ? [roleName, "root"] : [roleName];
  const roles = { added: without(wantedRoles, user?.roles ?? []), removed: without(user?.roles ?? [], wantedRoles) };
  // Grant first, so that a client keeps the keys that both the old and the new values allow.
  await auth.roles.grant(roleName, permissions.added);
  await auth.users.grant(name, roles.added);
  await auth.roles.revoke(roleName, permissions.removed);
  await auth.users.revoke(name, roles.removed);
  if ([permissions, roles].some(({ added, removed }) => added.length + removed.length > 0))
    logger.info("set the permissions of a user", { user: name });
  return user === undefined;
}

/** Also revokes the users' certificates, which closes their connections. */
export async function removeUndeclaredUsers({ auth, raw }: EtcdClient, { release, logger }: Pass): Promise<void> {
  for (const role of await auth.roles.list()) {
    const name = role.slice(rolePrefix.length);
    if (!role.startsWith(rolePrefix) || name === "root" || Object.hasOwn(release.users, name)) continue;
    const { certificates } = await raw.trust.trustStatus({});
    for (const { user, serial, revoked } of certificates)
      if (user === name && !revoked) await raw.trust.certificateRevoke({ serial });
    if ((await auth.users.get(name)) !== undefined) await auth.users.delete(name);
    await auth.roles.delete(role);
    logger.info("deleted a user that is no longer declared", { user: name });
  }
}

function rangesOf(permissions: readonly Permission[]): readonly Permission["range"][] {
  return permissions.map(({ range }) => range);
}

function without<Item>(items: readonly Item[], others: readonly Item[]): readonly Item[] {
  return items.filter((item) => !others.some((other) => isDeepStrictEqual(item, other)));
}
