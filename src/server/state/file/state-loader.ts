/** Builds the state file of a new cluster by importing another store's history. */
import { invariant } from "../../../base/invariant.js";
import type { StoredPermission } from "../auth/auth-tables.js";
import type { User } from "../auth/auth-types.js";
import { compact } from "../kv/compaction-step.js";
import { encodePair, type Pair, toKeyValue, tombstonePair } from "../kv/key-value-codec.js";
import { revisionChangesMax, revisionId } from "../kv/revision-table.js";
import { revisionMax } from "../kv/skipped-revisions.js";
import type { Lease } from "../types.js";
import { StateStore } from "./state-file-connection.js";

/** A change to import. `position` is its index within its revision. */
export interface LoadedChange {
  readonly kind: "put" | "delete";
  readonly position: number;
  /** For a deletion, only the key and mod revision are used. */
  readonly pair: Pair;
}

/** All imported state other than the history. */
export interface LoadedMetadata {
  /** The latest revision, which may be greater than that of the last change. */
  readonly revision: number;
  /** -1 if the store was never compacted. If compacted changes remain in the file, the member deletes them after it starts. */
  readonly compactRevision: number;
  readonly leases: Iterable<Lease>;
  readonly auth: LoadedAuth;
}

export interface LoadedAuth {
  readonly enabled: boolean;
  readonly revision: number;
  readonly users: readonly User[];
  readonly roles: readonly string[];
  readonly permissions: readonly StoredPermission[];
}

/** Whether a change can be stored. litecd uses fewer bits than etcd for revisions and positions. */
export function fitsInRowId(revision: number, position: number): boolean {
  return revision <= revisionMax && position < revisionChangesMax;
}

/**
 * Imports another store's history into a new state file, preserving revisions, versions and leases. The loader owns the file, and the file
 * is unusable until {@link StateLoader.finish} returns.
 */
export class StateLoader {
  readonly #store: StateStore;

  /** The file must not exist. The constructor and all methods may throw StorageRefused or StorageFailure. */
  constructor(file: { readonly dir: string; readonly file: string }) {
    this.#store = new StateStore({ ...file, mode: "create" });
  }

  /** Appends changes, oldest first, in one transaction. */
  add(changes: readonly LoadedChange[]): void {
    this.#store.write(() => {
      for (const change of changes) this.#insert(change);
    });
  }

  /** Writes the remaining state. The whole file is durable on return. */
  finish({ revision, compactRevision, leases, auth }: LoadedMetadata): void {
    this.#store.writeDurably(() => {
      const { tables } = this.#store;
      tables.meta.putNumber("revision", revision);
      tables.meta.putNumber("gaps_until", revision);
      if (compactRevision > 0) compact(this.#store, { revision, compactRevision: -1 }, BigInt(compactRevision));
      for (const lease of leases) tables.leases.insert(lease);
      tables.meta.putNumber("auth_enabled", auth.enabled ? 1 : 0);
      tables.meta.putNumber("auth_revision", auth.revision);
      tables.meta.putNumber("auth_version", 1);
      for (const user of auth.users) tables.users.put(user);
      for (const role of auth.roles) tables.roles.insert(role);
      for (const permission of auth.permissions) tables.permissions.put(permission);
    });
  }

  close(): void {
    this.#store.close();
  }

  #insert({ kind, position, pair }: LoadedChange): void {
    const { keys } = this.#store.tables;
    const { key, modRevision } = pair;
    invariant(
      fitsInRowId(modRevision, position),
      "the revision and position of an imported change must fit in a row id",
      {
        modRevision,
        position,
      },
    );
    const id = revisionId(modRevision, position);
    const current = keys.get(key);
    invariant(current === undefined || current.id < id, "changes must be imported oldest first", { id });
    const deleted = kind === "delete";
    const stored = deleted ? tombstonePair(key, modRevision) : pair;
    this.#store.writer.addChange(
      { id, previous: current?.id ?? 0n, deleted, kv: encodePair(stored) },
      toKeyValue(stored),
    );
  }
}
