/** The tables of users, roles and permissions in the state file. */
import { RowCheck, rowChecksum } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";
import type { User } from "./auth-types.js";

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
    this.#all = database.statement("SELECT name, password_hash, no_password, roles, crc FROM auth_user ORDER BY name");
    this.#put = database.statement(
      "REPLACE INTO auth_user(name, password_hash, no_password, roles, crc) VALUES (?, ?, ?, ?, ?)",
    );
    this.#remove = database.statement("DELETE FROM auth_user WHERE name = ?");
  }

  /** Sorted bytewise by name. */
  all(): readonly User[] {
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

  put({ name, passwordHash, noPassword, roles }: User): void {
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
    this.#all = database.statement("SELECT name, crc FROM auth_role ORDER BY name");
    this.#insert = database.statement("INSERT INTO auth_role(name, crc) VALUES (?, ?)");
    this.#remove = database.statement("DELETE FROM auth_role WHERE name = ?");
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
    this.#all = database.statement(
      "SELECT role, key, range_end, type, crc FROM auth_permission ORDER BY role, key, range_end",
    );
    this.#put = database.statement(
      "REPLACE INTO auth_permission(role, key, range_end, type, crc) VALUES (?, ?, ?, ?, ?)",
    );
    this.#remove = database.statement("DELETE FROM auth_permission WHERE role = ? AND key = ? AND range_end = ?");
    this.#removeRole = database.statement("DELETE FROM auth_permission WHERE role = ?");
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
