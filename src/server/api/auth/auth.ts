/**
 * The Auth service: users, roles, permissions and login. Changes go through the Raft log, and the caller's permissions are checked when the
 * entry is applied. Passwords are hashed before they are proposed. The Raft log never contains a password or a token secret.
 */
import { createHash } from "node:crypto";
import { Permission_Type, type Permission as WirePermission } from "../../../../proto/gen/etcd/auth.js";
import type {
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleGetResponse,
  AuthUserAddRequest,
  AuthUserChangePasswordRequest,
  ResponseHeader,
} from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import type { CallContext } from "../../../serving/grpc/handler-types.js";
import type { AuthView, Caller, Permission, Role } from "../../state/auth/auth-types.js";
import { flushBackup } from "../backup.js";
import { CallOptions } from "../call-options.js";
import type { GuardedDependencies } from "../dependencies.js";
import { type AuthHandlers, headerAt, headerNow } from "../types.js";
import { type AuthChange, describeAuthChange } from "./audit-log.js";
import { passwordBytesMax } from "./passwords.js";
import type { Identity } from "./tokens.js";

export function createAuth(deps: GuardedDependencies): AuthHandlers {
  return {
    authEnable: (value, context) => proposeAuthChange(deps, { $case: "enable", value }, context),
    authDisable: (value, context) => proposeAuthChange(deps, { $case: "disable", value }, context),
    authStatus: async (_request, context) => {
      const { auth, header } = await readAuthState(deps, context);
      return { header, enabled: auth.enabled, authRevision: BigInt(auth.revision) };
    },
    authenticate: (request, context) => authenticate(deps, request, context),

    userAdd: (request, context) => userAdd(deps, request, context),
    userGet: async ({ name }, context) => {
      const { auth, caller, header } = await readAuthState(deps, context);
      if (!isUser(caller, name)) auth.assertAdmin(caller);
      const user = auth.user(name);
      if (user === undefined) throw new WireError(status.UserNotFound);
      return { header, roles: [...user.roles] };
    },
    userList: async (_request, context) => {
      const { auth, caller, header } = await readAuthState(deps, context);
      auth.assertAdmin(caller);
      return { header, users: auth.users().map(({ name }) => name) };
    },
    userDelete: (value, context) => proposeAuthChange(deps, { $case: "userDelete", value }, context),
    userChangePassword: (request, context) => userChangePassword(deps, request, context),
    userGrantRole: (value, context) => proposeAuthChange(deps, { $case: "userGrantRole", value }, context),
    userRevokeRole: (value, context) => proposeAuthChange(deps, { $case: "userRevokeRole", value }, context),

    roleAdd: (value, context) => proposeAuthChange(deps, { $case: "roleAdd", value }, context),
    roleGet: async ({ role: name }, context) => {
      const { auth, caller, header } = await readAuthState(deps, context);
      if (!holdsRole(auth, caller, name)) auth.assertAdmin(caller);
      const role = auth.role(name);
      if (role === undefined) throw new WireError(status.RoleNotFound);
      return { header, perm: rolePermissions(role) };
    },
    roleList: async (_request, context) => {
      const { auth, caller, header } = await readAuthState(deps, context);
      auth.assertAdmin(caller);
      return { header, roles: auth.roles().map(({ name }) => name) };
    },
    roleDelete: (value, context) => proposeAuthChange(deps, { $case: "roleDelete", value }, context),
    roleGrantPermission: (value, context) => proposeAuthChange(deps, { $case: "roleGrantPermission", value }, context),
    roleRevokePermission: (value, context) =>
      proposeAuthChange(deps, { $case: "roleRevokePermission", value }, context),
  };
}

interface ChangeResponse {
  readonly header: ResponseHeader;
}

async function proposeAuthChange(
  deps: GuardedDependencies,
  op: AuthChange,
  context: CallContext,
): Promise<ChangeResponse> {
  const { replica, guard, audit, accounts } = deps;
  if (accounts !== undefined && (op.$case === "userAdd" || op.$case === "userDelete") && op.value.name !== "") {
    await assertAdmin(deps, context);
    await accounts[op.$case === "userAdd" ? "beforeAdd" : "beforeDelete"](op.value.name, context);
  }
  const caller = await guard.caller(context);
  const options = new CallOptions(context, caller);
  const { revision } = await audit.record(describeAuthChange(op), { caller, context }, () =>
    replica.propose<"none">({ $case: "auth", value: { op } }, options),
  );
  if (op.$case === "userDelete" && !(caller.kind === "user" && caller.name === op.value.name)) await flushBackup(deps);
  return { header: headerAt(replica, revision) };
}

/** Waits for a linearizable read, then returns the users and roles, the caller and a response header. */
async function readAuthState(
  { replica, guard }: GuardedDependencies,
  context: CallContext,
): Promise<{ readonly auth: AuthView; readonly caller: Caller; readonly header: ResponseHeader }> {
  const caller = await guard.caller(context);
  await replica.linearizableRead(context);
  return { auth: replica.state.auth(), caller, header: headerNow(replica) };
}

/** Adds a user. An empty password is valid. With the `noPassword` option, the password is ignored. */
async function userAdd(
  deps: GuardedDependencies,
  request: AuthUserAddRequest,
  context: CallContext,
): Promise<ChangeResponse> {
  const { name, password, options } = request;
  const noPassword = options?.noPassword === true;
  const passwordHash = noPassword ? "" : await hashPassword(deps, password, context);
  return proposeAuthChange(deps, { $case: "userAdd", value: { name, passwordHash, noPassword } }, context);
}

/**
 * Changes a user's password. If `password` is empty, stores the base64-decoded `hashedPassword` instead. If both are empty, the user can no
 * longer log in with a password.
 */
async function userChangePassword(
  deps: GuardedDependencies,
  { name, password, hashedPassword }: AuthUserChangePasswordRequest,
  context: CallContext,
): Promise<ChangeResponse> {
  const suppliedHash = Buffer.from(hashedPassword, "base64").toString("latin1");
  const passwordHash = password === "" ? suppliedHash : await hashPassword(deps, password, context);
  return proposeAuthChange(deps, { $case: "userChangePassword", value: { name, passwordHash } }, context);
}

/** Hashes a password. Checks first that the caller is an administrator, so that other callers cannot trigger expensive hashing. */
async function hashPassword(deps: GuardedDependencies, password: string, context: CallContext): Promise<string> {
  if (Buffer.byteLength(password) > passwordBytesMax) throw new WireError(status.PasswordTooLong);
  await assertAdmin(deps, context);
  return deps.passwords.hash(password, context);
}

/**
 * Rejects unless the caller has the root role. This member may not have applied a recent grant of that role yet, so a failed check is
 * repeated after a linearizable read.
 */
async function assertAdmin({ replica, guard }: GuardedDependencies, context: CallContext): Promise<void> {
  const caller = await guard.caller(context);
  try {
    replica.state.auth().assertAdmin(caller);
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    await replica.linearizableRead(context);
    replica.state.auth().assertAdmin(caller);
  }
}

function isUser(caller: Caller, name: string): boolean {
  return caller.kind === "user" && caller.name === name;
}

function holdsRole(auth: AuthView, caller: Caller, role: string): boolean {
  return caller.kind === "user" && auth.user(caller.name)?.roles.includes(role) === true;
}

/** The permission reported for the root role, which has full access and no stored permissions. */
const rootPermission: WirePermission = {
  permType: Permission_Type.READWRITE,
  key: new Uint8Array(),
  rangeEnd: Uint8Array.of(0),
};

function rolePermissions({ name, permissions }: Role): AuthRoleGetResponse["perm"] {
  return name === "root" ? [rootPermission] : permissions.map(wirePermission);
}

function wirePermission({ key, rangeEnd, accessTypes }: Permission): WirePermission {
  const [firstAccessType] = accessTypes;
  const singleType = firstAccessType === "write" ? Permission_Type.WRITE : Permission_Type.READ;
  return { permType: accessTypes.length > 1 ? Permission_Type.READWRITE : singleType, key, rangeEnd };
}

/**
 * Issues a token for a user name and password. If users or roles change during the check, the check is repeated, since the password may
 * have changed. Neither the error nor the response time reveals whether the name or the password was wrong.
 */
async function authenticate(
  deps: GuardedDependencies,
  request: AuthenticateRequest,
  context: CallContext,
): Promise<AuthenticateResponse> {
  const { replica, tokens } = deps;
  context.account?.identified(undefined);
  await replica.linearizableRead(context);
  for (;;) {
    const identity = await checkPassword(deps, request, context);
    context.account?.identified(identity.user);
    try {
      const token = await tokens.assign(identity, context);
      return { header: headerNow(replica), token };
    } catch (error) {
      if (!(error instanceof WireError) || error.message !== status.AuthOldRevision.message) throw error;
    }
  }
}

/** Verifies a user name and password. Rejects with a WireError: AuthNotEnabled, AuthNoPasswordUser or AuthFailed. */
async function checkPassword(
  { replica, passwords, audit }: GuardedDependencies,
  { name, password }: AuthenticateRequest,
  context: CallContext,
): Promise<Identity> {
  const auth = replica.state.auth();
  if (!auth.enabled) throw new WireError(status.AuthNotEnabled);
  const authRevision = auth.revision;
  const user = auth.user(name);
  if (user?.noPassword === true) {
    audit.loginFailed(name, "the user has no password", context);
    throw new WireError(status.AuthNoPasswordUser);
  }
  const hash = user === undefined ? decoyHash(auth, name) : user.passwordHash;
  const matches = await passwords.matches(password, hash, context);
  if (user === undefined || !matches) {
    audit.loginFailed(user?.name, user === undefined ? "unknown user" : "invalid password", context);
    throw new WireError(status.AuthFailed);
  }
  return { user: name, authRevision };
}

/**
 * Returns a password hash to check when the user does not exist, so that the login takes as long as for a real user. The hash is borrowed
 * from an existing user, because stored hashes may have a different cost than the current `--bcrypt-cost`. A given name always gets the
 * same hash.
 */
function decoyHash(auth: AuthView, name: string): string | undefined {
  const hashes = auth
    .users()
    .map(({ passwordHash }) => passwordHash)
    .filter((hash) => hash !== "");
  return hashes[createHash("sha256").update(name).digest().readUInt32BE(0) % hashes.length];
}
