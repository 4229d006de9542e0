/** Turns the state file of a litecd snapshot into that of a new cluster. */

import { bumpFor } from "../../../base/revisions/revision-bump.js";
import { crc32 } from "../../sqlite/checksum.js";
import { removeTimeline } from "../backup-metadata.js";
import { hashAll, hashMetadata } from "../checks/hash.js";
import { compact } from "../kv/compaction-step.js";
import { openGap } from "../time/history-gaps.js";
import type { Member } from "../types.js";
import { StateStore } from "./state-file-connection.js";

/** The maximum revision. A row id has 63 bits, and 20 of them hold a change's position within its revision, which leaves 43 bits. */
export const revisionMax = 2 ** 43 - 1;

/** Thrown if a revision bump would exceed the maximum revision. */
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
   * Amount to add to the revision. All history up to the new revision is then marked as compacted. As a result, a watcher that is ahead of
   * the snapshot gets a compaction error instead of silently resuming. With 0, the revision is unchanged and nothing is compacted.
   */
  readonly bumpRevision: bigint;
  /**
   * The timeline, if the state comes from a continuous backup. A timeline has one initial state, and the rolling hash covers every later
   * change, so the digest then does not need to read the keys.
   */
  readonly timeline?: string | undefined;
}

/**
 * Identifies the content of a restored state. The digest does not depend on the file's layout or on the progress of physical compaction.
 */
export interface RestoredDigest {
  readonly revision: number;
  readonly hash: number;
}

/**
 * Durably rewrites a snapshot's state for a new cluster. The result has the same keys, leases and users, but new members. Its applied index
 * and term are both 1, like those of an initial member. Alarms are dropped, because they refer to the old members. Throws RevisionLimit,
 * StorageRefused or StorageFailure.
 */
export function restoreState(options: RestoreStateOptions): RestoredDigest {
  return withStore(options, (store) => {
    assertBumpFits(store, options.bumpRevision);
    store.writeDurably(() => rewrite(store, options));
    return store.read(() => digest(store, options.timeline));
  });
}

/** Returns the amount for a restore that was given none. It is 0 for a file from {@link raiseRevision}, which no cluster has served. */
export function defaultBump(options: Pick<RestoreStateOptions, "dir" | "file">): bigint {
  return withStore(options, (store) =>
    store.read(() => {
      const revision = store.tables.meta.number("revision") ?? 1;
      return store.tables.meta.text("raised_to") === `${revision}` ? 0n : bumpFor(revision);
    }),
  );
}

/** Bumps the revision as {@link restoreState} does, and records that for {@link defaultBump}. Throws the same errors. */
export function raiseRevision(options: Pick<RestoreStateOptions, "dir" | "file" | "bumpRevision">): void {
  withStore(options, (store) => {
    assertBumpFits(store, options.bumpRevision);
    store.write(() => store.tables.meta.putText("raised_to", `${bump(store, Number(options.bumpRevision))}`));
  });
}

function withStore<T>({ dir, file }: Pick<RestoreStateOptions, "dir" | "file">, work: (store: StateStore) => T): T {
  const store = new StateStore({ dir, file, mode: "existing" });
  try {
    const result = work(store);
    store.close();
    return result;
  } finally {
    // After a failure, only this closes the file, so that deleting it frees its space.
    store.abandon();
  }
}

function assertBumpFits(store: StateStore, by: bigint): void {
  const revision = store.read(() => store.tables.meta.number("revision") ?? 1);
  if (BigInt(revision) + by <= BigInt(revisionMax)) return;
  throw new RevisionLimit(`cannot raise revision ${revision} by ${by}: the maximum revision is ${revisionMax}`);
}

/**
 * Computes the digest of a restored state. The result for a given snapshot must never change, because the members of one cluster may be
 * restored by different versions of litectl.
 */
function digest(store: StateStore, timeline: string | undefined): RestoredDigest {
  const { meta } = store.tables;
  const revision = meta.number("revision") ?? 1;
  const readable = { revision, compactRevision: meta.number("compact_revision") ?? -1 };
  const hash = timeline === undefined ? hashAll(store, readable) : hashMetadata(store, readable, crc32(timeline));
  return { revision, hash };
}

function rewrite(store: StateStore, { clusterId, members, bumpRevision }: RestoreStateOptions): void {
  const { tables } = store;
  tables.meta.putClusterId(clusterId);
  tables.meta.putNumber("applied_index", 1);
  tables.meta.putNumber("applied_term", 1);
  tables.meta.putNumber("durable_index", 1);
  // The new members negotiate their own cluster version.
  tables.meta.removeText("cluster_version");
  tables.meta.removeText("downgrade_target");
  tables.meta.removeText("raised_to");
  // The new cluster must not continue the old cluster's backup.
  removeTimeline(tables.meta);
  // Drop the stored values of the rolling hash, because they refer to indexes in the old log.
  tables.marks.clear();
  for (const { id } of tables.members.all()) tables.members.remove(id);
  tables.removed.clear();
  for (const alarm of tables.alarms.all()) tables.alarms.remove(alarm);
  for (const member of members) tables.members.put(member);
  openGap(tables.meta);
  if (bumpRevision > 0n) bump(store, Number(bumpRevision));
}

/** Returns the new revision. */
function bump(store: StateStore, by: number): number {
  const { meta } = store.tables;
  const revision = (meta.number("revision") ?? 1) + by;
  meta.putNumber("revision", revision);
  compact(store, { revision, compactRevision: meta.number("compact_revision") ?? -1 }, BigInt(revision));
  return revision;
}
