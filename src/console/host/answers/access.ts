/** Lists users and roles, with a description of their permissions. */
import type { Permission } from "../../../../proto/gen/etcd/auth.js";
import { forEach } from "../../../base/concurrently.js";
import type { Part } from "../../../base/key-parts.js";
import { common, intervalOf, isEmpty } from "../../../base/keys.js";
import { rangeText, userOf } from "../../../explore/keys/readable-keys.js";
import type { Access, Grant, Rights } from "../../messages.js";
import { type Asking, intervalOfPart, wordsOf } from "../question.js";

/** A user without the root role sees only their own account. */
export async function accessOf(asking: Asking): Promise<Access> {
  const { scope, client, options } = asking;
  const { auth } = client.raw;
  const status = await auth.authStatus({}, options).catch(() => undefined);
  const self = userOf(scope.cluster);
  let problem: string | undefined;
  const names = await auth.userList({}, options).then(
    ({ users }) => users,
    (error: unknown) => {
      problem = `Not all users are shown: ${wordsOf(error)}`;
      return self === "" ? [] : [self];
    },
  );
  const users = await forEach(names, async (name) => ({ name, ...(await auth.userGet({ name }, options)) }));
  const listed = problem === undefined ? (await auth.roleList({}, options)).roles : users.flatMap(({ roles }) => roles);
  const roles = await forEach([...new Set(listed)], async (role): Promise<Grant> => {
    const rights = role === root ? [everything] : (await auth.roleGet({ role }, options)).perm.map(inWords);
    return { name: role, roles: [], rights };
  });
  const rightsOf = (name: string): readonly string[] => roles.find((role) => role.name === name)?.rights ?? [];
  return {
    isEnabled: status?.enabled,
    users: users.map((user) => ({
      name: user.name,
      roles: user.roles,
      rights: user.roles.includes(root) ? [everything] : [...new Set(user.roles.flatMap(rightsOf))],
    })),
    roles,
    problem,
  };
}

/** A user can have this role even if it was never created with `role add`. */
const root = "root";
const everything = "full access";

const verbs = ["read", "write", "read and write"];

function inWords({ permType, key, rangeEnd }: Permission): string {
  return `${verbs[permType] ?? "use"} ${rangeText(intervalOf(key, rangeEnd))}`;
}

export async function rightsOn({ scope }: Asking, part: Part): Promise<Rights> {
  const wanted = intervalOfPart(part);
  const granted = (await scope.writable()).map((one) => common(one, wanted)).filter((one) => !isEmpty(one));
  const isAll = granted.some(({ start, end }) => start === wanted.start && end === wanted.end);
  return { writes: isAll ? "all" : granted.length > 0 ? "some" : "none" };
}
