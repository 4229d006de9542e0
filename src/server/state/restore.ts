/** State files for a new cluster: from a snapshot of ours, or filled with the history that another store has kept. */
import { invariant } from "../../base/invariant.js";
import type { StoredPermission, StoredUser } from "./auth.js";
import { compact } from "./compact.js";
import { hashAll } from "./hash.js";
import { openGap } from "./history-gaps.js";
import { encodePair, type Pair, tombstonePair } from "./key-value.js";
import { revisionChangesMax, revisionId } from "./revisions.js";
import type { StoredLease } from "./small-tables.js";
import { StateStore } from "./store.js";
import type { Member } from "./types.js";

/** Revisions are numbered with 43 bits: a change is its revision and its position, in the 63 bits of a row's id. */
export const revisionMax = 2 ** 43 - 1;

/** The revision cannot be raised so far. */
export class RevisionLimit extends Error {
  override readonly name = "RevisionLimit";
}

export interface RestoreStateOptions {
  readonly dir: string;
  /** File name in `dir`; no other connection has it open. */
  readonly file: string;
  readonly clusterId: bigint;
  readonly members: readonly Member[];
  /**
   * Added to the revision; all history up to the new one counts as compacted then, so that a watcher that has seen more than
   * the snapshot holds cannot go on as if nothing had happened. 0 leaves both as they are.
   */
  readonly bumpRevision: bigint;
}

/** Identifies the content of a restored state, independently of the file's layout and of how far physical compaction has come. */
export interface RestoredDigest {
  readonly revision: number;
  readonly hash: number;
}

/**
 * Makes the state of a snapshot that of a new cluster, durably: same keys, leases and users, other members. It stands for entry 1
 * of term 1 afterwards, as a founder's does. Alarms go: they speak of members that are no more. Throws RevisionLimit,
 * StorageRefused and StorageFailure.
 */
export function restoreState(options: RestoreStateOptions): RestoredDigest {
  const store = new StateStore({ dir: options.dir, file: options.file, mode: "existing" });
  try {
    const revision = store.read(() => store.tables.meta.number("revision") ?? 1);
    if (BigInt(revision) + options.bumpRevision > BigInt(revisionMax)) {
      throw new RevisionLimit(
        `revision ${revision} cannot be raised by ${options.bumpRevision}: at most ${revisionMax}`,
      );
    }
    store.writeDurably(() => rewrite(store, options));
    return store.read(() => digest(store));
  } finally {
    store.close();
  }
}

/** Members may be restored by different versions of litectl, so the result for a given snapshot must never change. */
function digest(store: StateStore): RestoredDigest {
  const { meta } = store.tables;
  const revision = meta.number("revision") ?? 1;
  return { revision, hash: hashAll(store, { revision, compactRevision: meta.number("compact_revision") ?? -1 }) };
}

function rewrite(store: StateStore, { clusterId, members, bumpRevision }: RestoreStateOptions): void {
  const { tables } = store;
  tables.meta.putClusterId(clusterId);
  tables.meta.putNumber("applied_index", 1);
  tables.meta.putNumber("applied_term", 1);
  tables.meta.putNumber("durable_index", 1);
  // The new members agree on a version of their own.
  tables.meta.removeText("cluster_version");
  tables.meta.removeText("downgrade_target");
  // Marks are named by entries of the former log.
  tables.marks.clear();
  for (const { id } of tables.members.all()) tables.members.remove(id);
  tables.removed.clear();
  for (const alarm of tables.alarms.all()) tables.alarms.remove(alarm);
  for (const member of members) tables.members.put(member);
  openGap(tables.meta);
  if (bumpRevision > 0n) bump(store, Number(bumpRevision));
}

function bump(store: StateStore, by: number): void {
  const { meta } = store.tables;
  const revision = (meta.number("revision") ?? 1) + by;
  meta.putNumber("revision", revision);
  compact(store, { revision, compactRevision: meta.number("compact_revision") ?? -1 }, BigInt(revision));
}

/** A change as it once happened; `position` counts those of its revision. */
export interface LoadedChange {
  readonly kind: "put" | "delete";
  readonly position: number;
  /** Of a deletion, key and mod revision count. */
  readonly pair: Pair;
}

/** Everything but the history. */
export interface LoadedRest {
  /** The newest, which may be beyond the last change. */
  readonly revision: number;
  /** -1 if there was no compaction. What it has left to delete, the member that starts from the file deletes. */
  readonly compactRevision: number;
  readonly leases: Iterable<StoredLease>;
  readonly auth: LoadedAuth;
}

export interface LoadedAuth {
  readonly enabled: boolean;
  readonly revision: number;
  readonly users: readonly StoredUser[];
  readonly roles: readonly string[];
  readonly permissions: readonly StoredPermission[];
}

/** Whether a change has a place here: revisions and positions are numbered with fewer bits than in etcd. */
export function hasRoomFor(revision: number, position: number): boolean {
  return revision <= revisionMax && position < revisionChangesMax;
}

/**
 * Fills a new state file with a history that another store has kept: same revisions, same versions, same leases. Owns the file,
 * which is of no use before {@link StateLoader.finish} has returned.
 */
export class StateLoader {
  readonly #store: StateStore;

  /** The file must not exist. Throws StorageRefused and StorageFailure, as all methods do. */
  constructor(file: { readonly dir: string; readonly file: string }) {
    this.#store = new StateStore({ ...file, mode: "create" });
  }

  /** The next changes, oldest first, in one transaction. */
  add(changes: readonly LoadedChange[]): void {
    this.#store.write(() => {
      for (const change of changes) this.#insert(change);
    });
  }

  /** The rest; all of it is on disk when this returns. */
  finish({ revision, compactRevision, leases, auth }: LoadedRest): void {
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
    const { keys, revisions } = this.#store.tables;
    const { key, modRevision, createRevision, version, lease } = pair;
    invariant(hasRoomFor(modRevision, position), "a loaded change has no place", { modRevision, position });
    const id = revisionId(modRevision, position);
    const current = keys.get(key);
    invariant(current === undefined || current.id < id, "loaded changes are out of order", { id });
    const deleted = kind === "delete";
    const stored = deleted ? tombstonePair(key, modRevision) : pair;
    revisions.insert({ id, previous: current?.id, deleted, kv: encodePair(stored) });
    const row = { id, createRevision: BigInt(createRevision), version: BigInt(version), lease };
    if (current === undefined) keys.insert(key, row);
    else if (!deleted) keys.update(key, row);
    // Compaction may have left the tombstone alone.
    if (deleted) keys.bury(key, id);
  }
}
