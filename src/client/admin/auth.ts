/** Implements `client.auth`: users, roles and permissions. */

import { isUtf8 } from "node:buffer";
import { Permission_Type, type Permission as WirePermission } from "../../../proto/gen/etcd/auth.js";
import { isOpenEnd, keyText } from "../../base/keys/keys.js";
import { optionNames } from "../../base/option-names.js";
import { type Bytes, type Key, sameBytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import { authMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { isEtcdError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { copyBytes } from "../kv/convert.js";
import { type KeyRange, type WireRange, wireRange } from "../ranges.js";
import type { AuthAdmin, AuthStatus, Permission, Role, RoleAdmin, User, UserAdmin, UserLogin } from "./admin-types.js";

const knownPermission = optionNames<Permission>()("a permission", ["kind", "range"]);
const kinds = {
  read: Permission_Type.READ,
  write: Permission_Type.WRITE,
  readwrite: Permission_Type.READWRITE,
} as const;

export class AuthCalls implements AuthAdmin {
  readonly users: UserAdmin;
  readonly roles: RoleAdmin;
  private readonly calls: Calls;

  constructor(calls: Calls) {
    this.calls = calls;
    this.users = new UserCalls(calls);
    this.roles = new RoleCalls(calls);
  }

  async enable(options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.authEnable, {}, options);
  }

  async disable(options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.authDisable, {}, options);
  }

  async status(options: CallOptions = {}): Promise<AuthStatus> {
    const { enabled, authRevision } = await this.calls.unary(authMethods.authStatus, {}, options);
    return withJson({ enabled, revision: authRevision });
  }
}

class UserCalls implements UserAdmin {
  private readonly calls: Calls;

  constructor(calls: Calls) {
    this.calls = calls;
  }

  async list(options: CallOptions = {}): Promise<string[]> {
    return (await this.calls.unary(authMethods.userList, {}, options)).users;
  }

  async get(name: string, options: CallOptions = {}): Promise<User | undefined> {
    try {
      const { roles } = await this.calls.unary(authMethods.userGet, { name }, options);
      return { name, roles };
    } catch (error) {
      if (isEtcdError(error, "UserNotFound")) return undefined;
      throw error;
    }
  }

  async add(name: string, login: UserLogin, options: CallOptions = {}): Promise<void> {
    const password = "password" in login ? login.password : "";
    const request = { name, password, options: { noPassword: "noPassword" in login } };
    await this.calls.unary(authMethods.userAdd, request, options);
  }

  async delete(name: string, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.userDelete, { name }, options);
  }

  async changePassword(name: string, password: string, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.userChangePassword, { name, password }, options);
  }

  async grant(name: string, roles: string | readonly string[], options: CallOptions = {}): Promise<void> {
    for (const role of [roles].flat()) {
      await this.calls.unary(authMethods.userGrantRole, { user: name, role }, options);
    }
  }

  async revoke(name: string, roles: string | readonly string[], options: CallOptions = {}): Promise<void> {
    for (const role of [roles].flat()) {
      await this.calls.unary(authMethods.userRevokeRole, { name, role }, options);
    }
  }
}

class RoleCalls implements RoleAdmin {
  private readonly calls: Calls;

  constructor(calls: Calls) {
    this.calls = calls;
  }

  async list(options: CallOptions = {}): Promise<string[]> {
    return (await this.calls.unary(authMethods.roleList, {}, options)).roles;
  }

  async get(name: string, options: CallOptions = {}): Promise<Role | undefined> {
    try {
      const { perm } = await this.calls.unary(authMethods.roleGet, { role: name }, options);
      return { name, permissions: perm.map(toPermission) };
    } catch (error) {
      if (isEtcdError(error, "RoleNotFound")) return undefined;
      throw error;
    }
  }

  async add(name: string, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.roleAdd, { name }, options);
  }

  async delete(name: string, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(authMethods.roleDelete, { role: name }, options);
  }

  async grant(name: string, permissions: Permission | readonly Permission[], options: CallOptions = {}): Promise<void> {
    // Convert all permissions first, so that none is granted if any is invalid.
    const perms = [permissions].flat().map((permission) => {
      knownPermission.check(permission);
      return { permType: kinds[permission.kind], ...wireRange(permission.range) };
    });
    for (const perm of perms) await this.calls.unary(authMethods.roleGrantPermission, { name, perm }, options);
  }

  async revoke(name: string, ranges: KeyRange | readonly KeyRange[], options: CallOptions = {}): Promise<void> {
    const requests = toRangeList(ranges).map((range) => ({ role: name, ...wireRange(range) }));
    for (const request of requests) await this.calls.unary(authMethods.roleRevokePermission, request, options);
  }
}

/** Wraps a single range in an array. `flat()` cannot be used here, because TypeScript treats a byte key as an array. */
function toRangeList(ranges: KeyRange | readonly KeyRange[]): readonly KeyRange[] {
  return isList(ranges) ? ranges : [ranges];
}

function isList(ranges: KeyRange | readonly KeyRange[]): ranges is readonly KeyRange[] {
  return Array.isArray(ranges);
}

function toPermission({ permType, key, rangeEnd }: WirePermission): Permission {
  const range = toKeyRange({ key: copyBytes(key), rangeEnd: copyBytes(rangeEnd) });
  return withJson({ kind: toPermissionKind(permType), range });
}

function toPermissionKind(type: Permission_Type): Permission["kind"] {
  switch (type) {
    case Permission_Type.READ:
      return "read";
    case Permission_Type.WRITE:
      return "write";
    case Permission_Type.READWRITE:
      return "readwrite";
  }
  throw new RangeError(`the server returned an unknown permission type: ${String(type)}`);
}

/**
 * Converts a permission's wire range to an equivalent `KeyRange`, preferring a key or a prefix. Keys are returned as
 * strings if they are valid UTF-8, and as bytes otherwise.
 */
export function toKeyRange({ key, rangeEnd }: WireRange): KeyRange {
  if (rangeEnd.length === 0) return decodeKey(key);
  if (isOpenEnd(rangeEnd)) return keyText(key) === "\0" ? { all: true } : { from: decodeKey(key) };
  if (sameBytes(wireRange({ prefix: key }).rangeEnd, rangeEnd)) return { prefix: decodeKey(key) };
  return { from: decodeKey(key), to: decodeKey(rangeEnd) };
}

/** A string cannot represent invalid UTF-8 exactly, so such a key stays in bytes. */
function decodeKey(bytes: Bytes): Key {
  return isUtf8(bytes) ? Buffer.from(bytes).toString() : bytes;
}
