/**
 * Applies auth commands, which change users, roles and permissions, or enable or disable authentication. The Raft log holds only the bcrypt
 * hash of a password and the digest of a token's secret. Every member can therefore verify credentials, but nobody can recover the
 * credentials from the log.
 */
import type {
  AuthRoleGrantPermissionRequest,
  AuthRoleRevokePermissionRequest,
  AuthUserGrantRoleRequest,
  AuthUserRevokeRoleRequest,
} from "../../../../proto/gen/etcd/rpc.js";
import type {
  Auth as AuthCommand,
  TokenAssign,
  UserAdd,
  UserChangePassword,
} from "../../../../proto/gen/internal/command.js";
import { status, WireError, type WireStatus } from "../../../../proto/status.js";
import { invariant } from "../../../base/invariant.js";
import type { HashedField, StateHash } from "../checks/hash.js";
import type { StateStore } from "../file/state-file-connection.js";
import { type Auth, isRoot, permissionTypes, rootName } from "./auth-store.js";
import type { AuthChange, User } from "./auth-types.js";
import { isGrantable } from "./permissions.js";

/** The state that auth commands modify. */
export interface AuthContext {
  readonly store: StateStore;
  readonly hash: StateHash;
  readonly auth: Auth;
}

/** Applies an auth command and returns its effect, or undefined for a no-op. A command that throws WireError changes nothing. */
export function applyAuth(context: AuthContext, { op }: AuthCommand): AuthChange | undefined {
  // Halt on a command from a newer litecd, because skipping the command would make the members diverge.
  invariant(op !== undefined, "a log entry contains an auth command that this version does not support");
  switch (op.$case) {
    case "enable":
      return enable(context);
    case "disable":
      return disable(context);
    case "userAdd":
      return userAdd(context, op.value);
    case "userDelete":
      return userDelete(context, op.value.name);
    case "userChangePassword":
      return userChangePassword(context, op.value);
    case "userGrantRole":
      return userGrantRole(context, op.value);
    case "userRevokeRole":
      return userRevokeRole(context, op.value);
    case "roleAdd":
      return roleAdd(context, op.value.name);
    case "roleDelete":
      return roleDelete(context, op.value.role);
    case "roleGrantPermission":
      return roleGrantPermission(context, op.value);
    case "roleRevokePermission":
      return roleRevokePermission(context, op.value);
    case "tokenAssign":
      return tokenAssign(context, op.value);
  }
}

/** Enables authentication. This is the only change that does not increment the auth revision. */
function enable({ store, hash, auth }: AuthContext): AuthChange | undefined {
  if (auth.enabled) return undefined;
  const root = required(auth.user(rootName), status.RootUserNotExist);
  ensure(isRoot(root), status.RootRoleNotExist);
  store.tables.meta.putNumber("auth_enabled", 1);
  hash.record("authEnabled");
  reload(store, auth);
  return { kind: "changed" };
}

function disable(context: AuthContext): AuthChange | undefined {
  if (!context.auth.enabled) return undefined;
  context.store.tables.meta.putNumber("auth_enabled", 0);
  recordChange(context, "authDisabled");
  return { kind: "allTokensVoid" };
}

function userAdd(context: AuthContext, { name, passwordHash, noPassword }: UserAdd): AuthChange {
  ensure(name !== "", status.UserEmpty);
  ensure(context.auth.user(name) === undefined, status.UserAlreadyExist);
  return putUser(context, { name, passwordHash, noPassword, roles: [] });
}

function userDelete(context: AuthContext, name: string): AuthChange {
  ensure(!context.auth.enabled || name !== rootName, status.InvalidAuthMgmt);
  required(context.auth.user(name), status.UserNotFound);
  context.store.tables.users.remove(name);
  recordChange(context, "userDeleted", name);
  return { kind: "userTokensVoid", user: name, isDeleted: true };
}

/** If the user was created with the `noPassword` option, the new password is ignored. */
function userChangePassword(context: AuthContext, { name, passwordHash }: UserChangePassword): AuthChange {
  const user = required(context.auth.user(name), status.UserNotFound);
  putUser(context, user.noPassword ? user : { ...user, passwordHash });
  return { kind: "userTokensVoid", user: name };
}

/** Grants a role to a user. The root role can be granted even if it was never created with RoleAdd. */
function userGrantRole(context: AuthContext, { user: name, role }: AuthUserGrantRoleRequest): AuthChange | undefined {
  const user = required(context.auth.user(name), status.UserNotFound);
  if (role !== rootName) required(context.auth.role(role), status.RoleNotFound);
  if (user.roles.includes(role)) return undefined;
  return putUser(context, { ...user, roles: sortBytewise([...user.roles, role]) });
}

function userRevokeRole(context: AuthContext, { name, role }: AuthUserRevokeRoleRequest): AuthChange {
  ensure(!context.auth.enabled || name !== rootName || role !== rootName, status.InvalidAuthMgmt);
  const user = required(context.auth.user(name), status.UserNotFound);
  ensure(user.roles.includes(role), status.RoleNotGranted);
  return putUser(context, withoutRole(user, role));
}

function roleAdd(context: AuthContext, name: string): AuthChange {
  ensure(name !== "", status.RoleEmpty);
  ensure(context.auth.role(name) === undefined, status.RoleAlreadyExist);
  context.store.tables.roles.insert(name);
  return recordChange(context, "roleAdded", name);
}

/** Deletes a role and revokes it from all users. */
function roleDelete(context: AuthContext, name: string): AuthChange {
  const { auth, store } = context;
  ensure(!auth.enabled || name !== rootName, status.InvalidAuthMgmt);
  required(auth.role(name), status.RoleNotFound);
  store.tables.permissions.removeByRole(name);
  store.tables.roles.remove(name);
  for (const user of auth.users()) if (user.roles.includes(name)) store.tables.users.put(withoutRole(user, name));
  return recordChange(context, "roleDeleted", name);
}

/**
 * Grants a permission to a role. If the role already has a permission for the same range, the new permission type replaces the old type.
 */
function roleGrantPermission(context: AuthContext, { name, perm }: AuthRoleGrantPermissionRequest): AuthChange {
  if (perm === undefined) throw new WireError(status.PermissionNotGiven);
  ensure(isGrantable(perm) && permissionTypes[perm.permType] !== undefined, status.InvalidAuthMgmt);
  required(context.auth.role(name), status.RoleNotFound);
  const { key, rangeEnd, permType: type } = perm;
  context.store.tables.permissions.put({ role: name, key, rangeEnd, type });
  return recordChange(context, "permissionGranted", name, hex(key), hex(rangeEnd), type);
}

function roleRevokePermission(
  context: AuthContext,
  { role: name, key, rangeEnd }: AuthRoleRevokePermissionRequest,
): AuthChange {
  const { permissions } = required(context.auth.role(name), status.RoleNotFound);
  const granted = permissions.some(
    (one) => Buffer.compare(one.key, key) === 0 && Buffer.compare(one.rangeEnd, rangeEnd) === 0,
  );
  ensure(granted, status.PermissionNotGranted);
  context.store.tables.permissions.remove({ role: name, key, rangeEnd });
  return recordChange(context, "permissionRevoked", name, hex(key), hex(rangeEnd));
}

/**
 * Issues a token. The user's password was verified at `authRevision`. The command fails if the auth store has changed since then, because
 * the password may have changed too.
 */
function tokenAssign({ auth }: AuthContext, { user, secretDigest, authRevision }: TokenAssign): AuthChange {
  ensure(auth.enabled, status.AuthNotEnabled);
  ensure(BigInt(auth.revision) === authRevision, status.AuthOldRevision);
  required(auth.user(user), status.AuthFailed);
  return { kind: "tokenAssigned", user, secretDigest: secretDigest.slice() };
}

function putUser(context: AuthContext, user: User): AuthChange {
  context.store.tables.users.put(user);
  return recordChange(context, "user", user.name, user.passwordHash, user.noPassword, user.roles);
}

/** Adds a change to the state hash, and increments the auth revision. */
function recordChange({ store, hash, auth }: AuthContext, ...fields: readonly HashedField[]): AuthChange {
  hash.record(...fields);
  store.tables.meta.putNumber("auth_revision", auth.revision + 1);
  reload(store, auth);
  return { kind: "changed" };
}

function reload(store: StateStore, auth: Auth): void {
  store.tables.meta.putNumber("auth_version", auth.version + 1);
  auth.load();
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((name) => name !== role) };
}

function sortBytewise(names: readonly string[]): readonly string[] {
  return names.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}

function required<T>(value: T | undefined, otherwise: WireStatus): T {
  if (value === undefined) throw new WireError(otherwise);
  return value;
}

function ensure(condition: boolean, otherwise: WireStatus): void {
  if (!condition) throw new WireError(otherwise);
}
