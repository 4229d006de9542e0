/** Reads the roles and users of one cluster, and creates them in another. */
import { randomBytes } from "node:crypto";
import type { Permission_Type } from "../../../proto/gen/etcd/auth.js";
import { goQuote } from "../../base/go/go-formats.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { ignoreError } from "../ignore-error.js";
import { OperationError } from "../operation-error.js";
import { type Existing, outcomeIfDifferent, type WriteOutcome } from "./batch-writer.js";
import {
  type PermissionRecord,
  permissionKinds,
  permissionRecord,
  type RoleRecord,
  type UserRecord,
} from "./export-format.js";

/** The root role has all permissions implicitly. */
const rootRole = "root";

/** A password that nobody knows. */
export function randomPassword(): string {
  return randomBytes(32).toString("base64url");
}

/** Yields all roles, then all users. Requires the root role if authentication is enabled. */
export async function* readAuth(cluster: ClusterCalls): AsyncGenerator<RoleRecord | UserRecord> {
  const { auth } = cluster.client.raw;
  for (const name of (await auth.roleList({}, cluster.longDeadline())).roles) {
    const { perm } = await auth.roleGet({ role: name }, cluster.longDeadline());
    yield { kind: "role", name, permissions: perm.map(permissionRecord) };
  }
  for (const name of (await auth.userList({}, cluster.longDeadline())).users) {
    const { roles } = await auth.userGet({ name }, cluster.longDeadline());
    yield { kind: "user", name, roles };
  }
}

/**
 * Keeps the destination's roles and users in sync with the source. Changes and deletes only those that it has created, because
 * other applications at the destination may depend on the rest.
 */
export class AuthMirror {
  private readonly source: ClusterCalls;
  private readonly destination: ClusterCalls;
  private readonly created = { role: new Set<string>(), user: new Set<string>() };
  private copied = { role: new Set<string>(), user: new Set<string>() };

  constructor({ source, destination }: { readonly source: ClusterCalls; readonly destination: ClusterCalls }) {
    this.source = source;
    this.destination = destination;
  }

  /** The numbers of roles and users that the last run copied. */
  get counts(): { readonly roles: number; readonly users: number } {
    return { roles: this.copied.role.size, users: this.copied.user.size };
  }

  /** The users that this mirror created at the destination. They have random passwords, because passwords cannot be copied. */
  get newUsers(): readonly string[] {
    return [...this.created.user];
  }

  /** Throws OperationError before it writes anything if the destination has a different role or user of the same name. */
  async run(): Promise<void> {
    const { destination, created } = this;
    const records: (RoleRecord | UserRecord)[] = [];
    const write = (record: RoleRecord | UserRecord, mode: "dry-run" | "write"): Promise<WriteOutcome> => {
      const existing = created[record.kind].has(record.name) ? "overwrite" : "refuse";
      const importer = new AuthImporter(destination, { existing, mode });
      return record.kind === "role" ? importer.role(record) : importer.user(record);
    };
    for await (const record of readAuth(this.source)) records.push(record);
    const copied = { role: new Set<string>(), user: new Set<string>() };
    for (const mode of ["dry-run", "write"] as const) {
      for (const record of records) {
        const { kind, name } = record;
        const outcome = await write(record, mode);
        if (outcome === "conflict") {
          const problem = `${kind} ${goQuote(name)} already exists at the destination and differs`;
          throw new OperationError("failed", `${problem}: remove it there with '${kind} delete', or omit --auth`);
        }
        if (outcome === "written" && mode === "write") created[kind].add(name);
        copied[kind].add(name);
      }
    }
    const { auth } = destination.client.raw;
    for (const name of missingFrom([...copied.user], [...created.user], String)) {
      await ignoreError(auth.userDelete({ name }, destination.longDeadline()), "UserNotFound");
      created.user.delete(name);
    }
    for (const role of missingFrom([...copied.role], [...created.role], String)) {
      await ignoreError(auth.roleDelete({ role }, destination.longDeadline()), "RoleNotFound");
      created.role.delete(role);
    }
    this.copied = copied;
  }
}

/**
 * Creates roles and users, or updates existing ones to match. Passwords cannot be read from a server, so a new user gets a random password.
 */
export class AuthImporter {
  private readonly cluster: ClusterCalls;
  private readonly existing: Existing;
  private readonly mode: "dry-run" | "write";

  constructor(cluster: ClusterCalls, { existing, mode }: { existing: Existing; mode: "dry-run" | "write" }) {
    this.cluster = cluster;
    this.existing = existing;
    this.mode = mode;
  }

  async role({ name, permissions }: RoleRecord): Promise<WriteOutcome> {
    const { auth } = this.cluster.client.raw;
    const existingRecord = await ignoreError(auth.roleGet({ role: name }, this.cluster.longDeadline()), "RoleNotFound");
    const wanted = name === rootRole ? [] : permissions;
    const granted = name === rootRole ? [] : (existingRecord?.perm ?? []).map(permissionRecord);
    const outcome = this.decideOutcome(
      existingRecord !== undefined,
      sameSet(wanted.map(permissionText), granted.map(permissionText)),
    );
    if (this.mode === "dry-run") return outcome;
    if (outcome === "written") await auth.roleAdd({ name }, this.cluster.longDeadline());
    if (outcome !== "written" && outcome !== "replaced") return outcome;
    for (const { key, rangeEnd } of missingFrom(wanted, granted, permissionText)) {
      await auth.roleRevokePermission({ role: name, key, rangeEnd }, this.cluster.longDeadline());
    }
    for (const { permission, key, rangeEnd } of missingFrom(granted, wanted, permissionText)) {
      const perm = { permType: permissionKinds.indexOf(permission) as Permission_Type, key, rangeEnd };
      await auth.roleGrantPermission({ name, perm }, this.cluster.longDeadline());
    }
    return outcome;
  }

  /** Creates or updates a user. An existing user keeps its password at the destination. */
  async user({ name, roles }: UserRecord): Promise<WriteOutcome> {
    const { auth } = this.cluster.client.raw;
    const existingRecord = await ignoreError(auth.userGet({ name }, this.cluster.longDeadline()), "UserNotFound");
    const granted = existingRecord?.roles ?? [];
    const outcome = this.decideOutcome(existingRecord !== undefined, sameSet(roles, granted));
    if (this.mode === "dry-run") return outcome;
    if (outcome === "written") await auth.userAdd({ name, password: randomPassword() }, this.cluster.longDeadline());
    if (outcome !== "written" && outcome !== "replaced") return outcome;
    for (const role of missingFrom(roles, granted, String)) {
      await auth.userRevokeRole({ name, role }, this.cluster.longDeadline());
    }
    for (const role of missingFrom(granted, roles, String)) {
      await auth.userGrantRole({ user: name, role }, this.cluster.longDeadline());
    }
    return outcome;
  }

  private decideOutcome(exists: boolean, isSame: boolean): WriteOutcome {
    if (!exists) return "written";
    return isSame ? "unchanged" : outcomeIfDifferent[this.existing];
  }
}

function permissionText({ permission, key, rangeEnd }: PermissionRecord): string {
  return [permission, Buffer.from(key).toString("hex"), Buffer.from(rangeEnd).toString("hex")].join(" ");
}

/** Returns the items of `all` that are not in `some`. */
function missingFrom<T>(some: readonly T[], all: readonly T[], toKey: (one: T) => string): readonly T[] {
  const known = new Set(some.map(toKey));
  return all.filter((one) => !known.has(toKey(one)));
}

function sameSet(left: readonly string[], right: readonly string[]): boolean {
  return new Set(left).size === new Set(right).size && missingFrom(left, right, String).length === 0;
}
