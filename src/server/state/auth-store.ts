/** The auth store: its tables in the state file, and the in-memory copy used for permission checks. */
import { status, WireError } from "../../../proto/status.js";
import { RowCheck, rowChecksum } from "../sqlite/checksum.js";
import type { Database, Statement } from "../sqlite/database.js";
import type { Access, AccessType, AuthView, Caller, Permission, Role, User } from "./auth-types.js";
import { type KeyRange, KeySet } from "./permissions.js";
import type { AuthSource } from "./reader.js";
import type { StateSource } from "./state-file-connection.js";

/**
 * The name of both the root user and the root role. The user must exist before authentication is enabled. The role grants all permissions.
 */
export const rootName = "root";

/** Auth revision before the first change. */
const firstRevision = 1;

export const permissionTypes: readonly (readonly AccessType[])[] = [["read"], ["write"], ["read", "write"]];

/** Key permissions of the root role. */
const fullAccess: Access = { assert: () => undefined, firstDenied: () => undefined };

/** An in-memory copy of the auth tables, as of the last {@link load}. */
export class Auth implements AuthView {
  readonly #source: StateSource;
  #enabled = false;
  #revision = firstRevision;
  #version = 0;
  #users = new Map<string, User>();
  #roles = new Map<string, Role>();
  readonly #accesses = new Map<string, Access>();

  constructor(source: StateSource) {
    this.#source = source;
  }

  get enabled(): boolean {
    return this.#enabled;
  }

  get revision(): number {
    return this.#revision;
  }

  /** A counter that is incremented on every change to the auth tables. Unlike `revision`, it is also incremented by AuthEnable. */
  get version(): number {
    return this.#version;
  }

  /** Loads the auth tables from the current state file. */
  load(): void {
    const { meta, users, roles, permissions } = this.#source.tables;
    this.#enabled = meta.number("auth_enabled") === 1;
    this.#revision = meta.number("auth_revision") ?? firstRevision;
    this.#version = meta.number("auth_version") ?? 0;
    this.#users = new Map(users.all().map((user) => [user.name, user]));
    const byRole = new Map(roles.all().map((name): [string, StoredPermission[]] => [name, []]));
    for (const permission of permissions.all()) byRole.get(permission.role)?.push(permission);
    this.#roles = new Map([...byRole].map(([name, stored]) => [name, toRole(name, stored)]));
    this.#accesses.clear();
  }

  users(): readonly User[] {
    return [...this.#users.values()];
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  roles(): readonly Role[] {
    return [...this.#roles.values()];
  }

  role(name: string): Role | undefined {
    return this.#roles.get(name);
  }

  isEnforcedFor(caller: Caller): boolean {
    return this.#enabled && caller.kind !== "server";
  }

  access(caller: Caller): Access {
    if (!this.#enabled || caller.kind === "server") return fullAccess;
    if (caller.kind === "anonymous") throw new WireError(status.UserEmpty);
    if (caller.authRevision < this.#revision) throw new WireError(status.AuthOldRevision);
    const user = this.#users.get(caller.name);
    if (user === undefined) throw new WireError(status.PermissionDenied);
    const known = this.#accesses.get(user.name);
    if (known !== undefined) return known;
    const access = isRoot(user) ? fullAccess : new GrantedAccess(user.roles.flatMap((name) => this.#permissions(name)));
    this.#accesses.set(user.name, access);
    return access;
  }

  assertUser(caller: Caller): void {
    if (!this.isEnforcedFor(caller)) return;
    if (caller.kind !== "user") throw new WireError(status.UserEmpty);
    if (!this.#users.has(caller.name)) throw new WireError(status.PermissionDenied);
  }

  isAdmin(caller: Caller): boolean {
    if (!this.isEnforcedFor(caller)) return true;
    const user = caller.kind === "user" ? this.#users.get(caller.name) : undefined;
    return user !== undefined && isRoot(user);
  }

  assertAdmin(caller: Caller): void {
    if (!this.#enabled || caller.kind === "server") return;
    if (caller.kind === "anonymous") throw new WireError(status.UserEmpty);
    const user = this.#users.get(caller.name);
    if (user === undefined) throw new WireError(status.UserNotFound);
    if (!isRoot(user)) throw new WireError(status.PermissionDenied);
  }

  /** A role that was deleted grants nothing. */
  #permissions(role: string): readonly Permission[] {
    return this.#roles.get(role)?.permissions ?? [];
  }
}

export function isRoot({ roles }: User): boolean {
  return roles.includes(rootName);
}

function toRole(name: string, stored: readonly StoredPermission[]): Role {
  const permissions = stored.map(({ key, rangeEnd, type }) => ({
    key,
    rangeEnd,
    accessTypes: permissionTypes[type] ?? [],
  }));
  return { name, permissions };
}

/** The union of the permissions of all of a user's roles. */
class GrantedAccess implements Access {
  readonly #sets: Readonly<Record<AccessType, KeySet>>;

  constructor(permissions: readonly Permission[]) {
    const keysWith = (accessType: AccessType): KeySet =>
      new KeySet(permissions.filter(({ accessTypes }) => accessTypes.includes(accessType)));
    this.#sets = { read: keysWith("read"), write: keysWith("write") };
  }

  assert(accessType: AccessType, range: KeyRange): void {
    if (!this.#sets[accessType].covers(range)) throw new WireError(status.PermissionDenied);
  }

  firstDenied(accessType: AccessType, from: Uint8Array): Uint8Array | undefined {
    return this.#sets[accessType].firstOutside(from);
  }
}

export interface StoredUser {
  readonly name: string;
  /** A bcrypt hash, or empty for a user without a password. */
  readonly passwordHash: string;
  readonly noPassword: boolean;
  /** Sorted bytewise. */
  readonly roles: readonly string[];
}

interface UserRow {
  readonly name: string;
  readonly password_hash: string;
  readonly no_password: number;
  readonly roles: string;
  readonly crc: number | null;
}

export class UserTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], UserRow>;
  readonly #put: Statement<[string, string, number, string, number]>;
  readonly #remove: Statement<[string]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "auth_user");
    this.#all = database.statement(authSql.users);
    this.#put = database.statement(authSql.putUser);
    this.#remove = database.statement(authSql.removeUser);
  }

  /** Sorted bytewise by name. */
  all(): readonly StoredUser[] {
    this.#check.assertPages();
    return this.#all.all().map(({ name, password_hash, no_password, roles, crc }) => {
      this.#check.assert(crc, [name, password_hash, no_password, roles]);
      return {
        name,
        passwordHash: password_hash,
        noPassword: no_password === 1,
        roles: JSON.parse(roles) as string[],
      };
    });
  }

  put({ name, passwordHash, noPassword, roles }: StoredUser): void {
    const fields = [name, passwordHash, noPassword ? 1 : 0, JSON.stringify(roles)] as const;
    this.#put.run(...fields, rowChecksum(fields));
  }

  remove(name: string): void {
    this.#remove.run(name);
  }
}

export class RoleTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], { readonly name: string; readonly crc: number | null }>;
  readonly #insert: Statement<[string, number]>;
  readonly #remove: Statement<[string]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "auth_role");
    this.#all = database.statement(authSql.roles);
    this.#insert = database.statement(authSql.insertRole);
    this.#remove = database.statement(authSql.removeRole);
  }

  /** Returns the role names, sorted bytewise. */
  all(): readonly string[] {
    this.#check.assertPages();
    return this.#all.all().map(({ name, crc }) => {
      this.#check.assert(crc, [name]);
      return name;
    });
  }

  insert(name: string): void {
    this.#insert.run(name, rowChecksum([name]));
  }

  remove(name: string): void {
    this.#remove.run(name);
  }
}

/**
 * A permission as stored. `type` is the protobuf enum value. `rangeEnd` is empty for one key, a single 0 byte for an open-ended range, and
 * otherwise an exclusive end.
 */
export interface StoredPermission {
  readonly role: string;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly type: number;
}

interface PermissionRow {
  readonly role: string;
  readonly key: Buffer;
  readonly range_end: Buffer;
  readonly type: number;
  readonly crc: number | null;
}

export class PermissionTable {
  readonly #check: RowCheck;
  readonly #all: Statement<[], PermissionRow>;
  readonly #put: Statement<[string, Uint8Array, Uint8Array, number, number]>;
  readonly #remove: Statement<[string, Uint8Array, Uint8Array]>;
  readonly #removeRole: Statement<[string]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "auth_permission");
    this.#all = database.statement(authSql.permissions);
    this.#put = database.statement(authSql.putPermission);
    this.#remove = database.statement(authSql.removePermission);
    this.#removeRole = database.statement(authSql.removeRolePermissions);
  }

  /** Sorted by role, key and range end. */
  all(): readonly StoredPermission[] {
    this.#check.assertPages();
    return this.#all.all().map(({ role, key, range_end, type, crc }) => {
      this.#check.assert(crc, [role, key, range_end, type]);
      return { role, key, rangeEnd: range_end, type };
    });
  }

  put({ role, key, rangeEnd, type }: StoredPermission): void {
    this.#put.run(role, key, rangeEnd, type, rowChecksum([role, key, rangeEnd, type]));
  }

  remove({ role, key, rangeEnd }: Omit<StoredPermission, "type">): void {
    this.#remove.run(role, key, rangeEnd);
  }

  /** Removes all permissions of a role. */
  removeByRole(role: string): void {
    this.#removeRole.run(role);
  }
}

export const authSql = {
  users: "SELECT name, password_hash, no_password, roles, crc FROM auth_user ORDER BY name",
  putUser: "REPLACE INTO auth_user(name, password_hash, no_password, roles, crc) VALUES (?, ?, ?, ?, ?)",
  removeUser: "DELETE FROM auth_user WHERE name = ?",
  roles: "SELECT name, crc FROM auth_role ORDER BY name",
  insertRole: "INSERT INTO auth_role(name, crc) VALUES (?, ?)",
  removeRole: "DELETE FROM auth_role WHERE name = ?",
  permissions: "SELECT role, key, range_end, type, crc FROM auth_permission ORDER BY role, key, range_end",
  putPermission: "REPLACE INTO auth_permission(role, key, range_end, type, crc) VALUES (?, ?, ?, ?, ?)",
  removePermission: "DELETE FROM auth_permission WHERE role = ? AND key = ? AND range_end = ?",
  removeRolePermissions: "DELETE FROM auth_permission WHERE role = ?",
} as const;

/** The auth store for a read-only thread. The cached copy is reloaded lazily, and only if the auth tables have changed. */
export class CachedAuth implements AuthSource {
  readonly #source: StateSource;
  readonly #auth: Auth;
  /** Whether `auth_version` has been checked since this thread last saw a new SQLite commit. */
  #versionChecked = false;
  /** Whether this thread was notified of an auth change and has not checked `auth_version` since. */
  #changeNotified = true;

  constructor(source: StateSource) {
    this.#source = source;
    this.#auth = new Auth(source);
  }

  /** Call when a read sees a different SQLite commit than the previous read did. */
  commitChanged(): void {
    this.#versionChecked = false;
  }

  /** Call when the auth store has changed or may have changed. */
  changeNotified(): void {
    this.#changeNotified = true;
  }

  known(): AuthView {
    if (this.#changeNotified) this.#source.read(() => this.current());
    return this.#auth;
  }

  current(): AuthView {
    this.#changeNotified = false;
    if (this.#versionChecked) return this.#auth;
    this.#versionChecked = true;
    const version = this.#source.tables.meta.number("auth_version") ?? 0;
    if (version !== this.#auth.version) this.#auth.load();
    return this.#auth;
  }
}
