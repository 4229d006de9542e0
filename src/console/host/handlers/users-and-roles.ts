/** Lists users and roles, with a description of their permissions. */
import type { Permission } from "../../../../proto/gen/etcd/auth.js";
import { effectiveUser, rangeText } from "../../../admin/keys/readable-keys.js";
import { mapConcurrently } from "../../../base/async/map-concurrently.js";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import { intersectIntervals, isEmpty, rangeToInterval } from "../../../base/keys/keys.js";
import type { Access, Grant, WritePermission } from "../../messages.js";
import { intervalOfPart, type RequestContext } from "../request-context.js";

/** Returns the users and roles. A user without the root role sees only their own account. */
export async function getAccess(context: RequestContext): Promise<Access> {
  const { scope, client, options } = context;
  const { auth } = client.raw;
  const status = await auth.authStatus({}, options).catch(() => undefined);
  const self = effectiveUser(scope.cluster);
  const problem = scope.isRoot ? undefined : "Not all users are shown, because that needs the root role.";
  const names = scope.isRoot ? (await auth.userList({}, options)).users : [self];
  const users = await mapConcurrently(names, async (name) => ({ name, ...(await auth.userGet({ name }, options)) }));
  const listed = problem === undefined ? (await auth.roleList({}, options)).roles : users.flatMap(({ roles }) => roles);
  const roles = await mapConcurrently([...new Set(listed)], async (role): Promise<Grant> => {
    const rights = role === root ? [fullAccess] : (await auth.roleGet({ role }, options)).perm.map(describePermission);
    return { name: role, roles: [], rights };
  });
  const rolePermissions = (name: string): readonly string[] => roles.find((role) => role.name === name)?.rights ?? [];
  return {
    isEnabled: status?.enabled,
    users: users.map((user) => ({
      name: user.name,
      roles: user.roles,
      rights: user.roles.includes(root) ? [fullAccess] : [...new Set(user.roles.flatMap(rolePermissions))],
    })),
    roles,
    problem,
  };
}

/** The root role. A user can have it even if it was never created with `role add`. */
const root = "root";
const fullAccess = "full access";

const verbs = ["read", "write", "read and write"];

function describePermission({ permType, key, rangeEnd }: Permission): string {
  return `${verbs[permType] ?? "use"} ${rangeText(rangeToInterval(key, rangeEnd))}`;
}

export function getWritePermission({ scope }: RequestContext, part: KeyPart): WritePermission {
  const wanted = intervalOfPart(part);
  const granted = scope.writable.map((one) => intersectIntervals(one, wanted)).filter((one) => !isEmpty(one));
  const isAll = granted.some(({ start, end }) => start === wanted.start && end === wanted.end);
  return { writes: isAll ? "all" : granted.length > 0 ? "some" : "none" };
}
