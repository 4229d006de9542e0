/** Turns the state file of a litecd snapshot into that of a new cluster. */

import { crc32 } from "../../sqlite/checksum.js";
import { removeTimeline } from "../backup-metadata.js";
import { hashAll, hashMetadata } from "../checks/hash.js";
import { compact } from "../kv/compaction-step.js";
import { assertRaiseFits, planSkip, readPlannedSkip } from "../kv/skipped-revisions.js";
import { openGap } from "../time/history-gaps.js";
import type { Member } from "../types.js";
import { StateStore } from "./state-file-connection.js";

/**
 * How a restore raises the revision. An amount is added as by etcdutl, which marks all history as compacted, and 0 keeps the revision.
 * Otherwise the new cluster skips far beyond `known`, and keeps the history; see kv/skipped-revisions.ts.
 */
export type RevisionBump = bigint | { readonly known: number };

export interface RestoreStateOptions {
  readonly dir: string;
  /** File name in `dir`; no other connection has it open. */
  readonly file: string;
  readonly clusterId: bigint;
  readonly members: readonly Member[];
  readonly bumpRevision: RevisionBump;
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
  readonly willSkip: boolean;
}

/**
 * Durably rewrites a snapshot's state for a new cluster. The result has the same keys, leases and users, but new members. Its applied index
 * and term are both 1, like those of an initial member. Alarms are dropped, because they refer to the old members. Throws RevisionLimit,
 * StorageRefused or StorageFailure.
 */
export function restoreState(options: RestoreStateOptions): RestoredDigest {
  return withStore(options, (store) => {
    store.writeDurably(() => rewrite(store, options));
    return store.read(() => digest(store, options.timeline));
  });
}

/** Raises the revision of a snapshot file as {@link restoreState} does, and throws the same errors. */
export function raiseRevision(options: Pick<RestoreStateOptions, "dir" | "file" | "bumpRevision">): void {
  withStore(options, (store) => store.write(() => bump(store, options.bumpRevision)));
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

/**
 * Computes the digest of a restored state. The result for a given snapshot must never change, because the members of one cluster may be
 * restored by different versions of litectl.
 */
function digest(store: StateStore, timeline: string | undefined): RestoredDigest {
  const { meta } = store.tables;
  const revision = meta.number("revision") ?? 1;
  const readable = { revision, compactRevision: meta.number("compact_revision") ?? -1 };
  const hash = timeline === undefined ? hashAll(store, readable) : hashMetadata(store, readable, crc32(timeline));
  return { revision, hash, willSkip: readPlannedSkip(meta) !== undefined };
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
  // The new cluster must not continue the old cluster's backup.
  removeTimeline(tables.meta);
  // Drop the stored values of the rolling hash, because they refer to indexes in the old log.
  tables.marks.clear();
  for (const { id } of tables.members.all()) tables.members.remove(id);
  tables.removed.clear();
  for (const alarm of tables.alarms.all()) tables.alarms.remove(alarm);
  for (const member of members) tables.members.put(member);
  openGap(tables.meta);
  bump(store, bumpRevision);
  tables.meta.removeText("raised_to");
}

function bump(store: StateStore, by: RevisionBump): void {
  const { meta } = store.tables;
  const before = meta.number("revision") ?? 1;
  if (typeof by !== "bigint") return planSkip(meta, by.known);
  if (by === 0n) return meta.removeText("planned_skip");
  assertRaiseFits(before, by);
  const revision = before + Number(by);
  meta.putNumber("revision", revision);
  compact(store, { revision, compactRevision: meta.number("compact_revision") ?? -1 }, BigInt(revision));
}
