/** The auth store: an in-memory copy of the auth tables, used for permission checks. */

import { status, WireError } from "../../../../proto/status.js";
import type { StateSource } from "../file/state-tables.js";
import type { StoredPermission } from "./auth-tables.js";
import type {
  Access,
  AccessType,
  AuthSource,
  AuthView,
  Caller,
  KeyRange,
  Permission,
  Role,
  User,
} from "./auth-types.js";
import { KeySet } from "./permissions.js";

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
