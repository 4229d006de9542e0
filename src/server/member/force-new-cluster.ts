/**
 * Implements `--force-new-cluster`. The flag is ignored if the previous start also used it. The safety checks are in force-checks.ts, and
 * the Raft log is rewritten in state/file/offline-raft-log-rewrite.ts.
 */
import { systemRandom } from "../../runtime/clock.js";
import {
  forcedOrigin,
  isForcedOrigin,
  type OriginRecord,
  readOriginRecord,
  writeOriginRecord,
} from "../peer/origin.js";
import type { PeerOptions } from "../peer/types.js";
import { forceNewCluster, forciblyRemovedMembers } from "../state/file/offline-raft-log-rewrite.js";
import type { Durable } from "../workers/threaded-runners.js";
import type { BootstrapOptions } from "./bootstrap.js";
import { type DurableOptions, openStores } from "./data-directory.js";
import { checkBeforeForcing } from "./force-checks.js";
import { clearLostEntries } from "./lost-entries-record.js";

/** Calls {@link force}, unless the previous start also had the flag. */
export async function forceOnce(
  options: BootstrapOptions,
  durable: DurableOptions,
  seedUrls: readonly string[],
): Promise<void> {
  const { logger } = options;
  if (readOriginRecord(durable.dir).forceFlagUsed === true) {
    logger.warn("ignoring --force-new-cluster because the flag was also set on the previous start", {
      hint: "remove --force-new-cluster from the configuration; to force a new cluster again, restart without the flag and then with it",
    });
    return;
  }
  await force(options, durable, seedUrls);
}

/** Makes this member the only member of its cluster. Rejects with ForceRefused, StorageRefused, StorageFailure or the signal's reason. */
export async function force(
  options: BootstrapOptions,
  durable: DurableOptions,
  seedUrls: readonly string[],
): Promise<void> {
  const { logger } = options;
  const { log, state } = openStores(durable);
  try {
    await checkBeforeForcing(options, { initial: log.initial, state: state.reader }, seedUrls);
    const forgotten = forceNewCluster(log, state.reader);
    clearLostEntries(durable.dir);
    // The origin is an ID for the data's history, and peers reject a member whose origin differs from theirs. Write the new origin only
    // after rewriting the log. Otherwise a crash could leave the new origin with the old log, which would lock this member out of its
    // cluster.
    await writeOriginRecord(durable.dir, { origin: forcedOrigin(systemRandom.below(2 ** 32)), forceFlagUsed: true });
    logger.warn("forced a new cluster that contains only this member", { "forgotten-members": forgotten });
  } finally {
    state.close();
    log.close();
  }
}

/**
 * Records in origin.json whether this start uses `--force-new-cluster`, and returns the updated record. The caller must hold the
 * directory's lock.
 */
export async function recordForceFlag(dir: string, isSet: boolean): Promise<OriginRecord> {
  const stored = readOriginRecord(dir);
  if ((stored.forceFlagUsed === true) === isSet) return stored;
  const record = { origin: stored.origin, forceFlagUsed: isSet };
  await writeOriginRecord(dir, record);
  return record;
}

/**
 * Returns the peer options that reject members of the old cluster after `--force-new-cluster`. Call this before the Raft core takes
 * ownership of the log's entries.
 *
 * After a new cluster is forced, this member's log differs from the logs of the old members, yet all of its entries count as committed. Any
 * Raft message to or from an old member could violate an invariant on either side. The old members are therefore rejected as soon as this
 * member starts, even before their removal has been applied. They do not get the grace period of a normal removal.
 */
export function peerAdmission(
  { initial, state }: Durable,
  origin: string | undefined,
): Pick<PeerOptions, "origin" | "forgotten" | "isNonMember"> {
  return {
    origin,
    forgotten: new Set(forciblyRemovedMembers(initial.entries)),
    // The old cluster may have added members that this member never saw. While this member is the only voter, no member can join the new
    // cluster without its vote. An id that is missing from its member list must therefore belong to the old cluster.
    isNonMember: (id) => {
      if (!isForcedOrigin(origin)) return false;
      const members = state.reader.members();
      const others = members.filter((member) => member.id !== initial.identity.memberId);
      return members.length > 0 && others.every((member) => member.learner && member.id !== id);
    },
  };
}
