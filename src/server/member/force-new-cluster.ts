/**
 * Implements `--force-new-cluster`, and the start of a sole voter from a copy. The flag is ignored if the previous start also used it. Its
 * safety checks are in force-checks.ts, and the Raft log is rewritten in state/file/offline-raft-log-rewrite.ts.
 */
import { memberVersion } from "../../base/versions.js";
import { systemRandom } from "../../runtime/clock.js";
import { repairSoleVoter } from "../offline/torn-directory.js";
import {
  forcedOrigin,
  isForcedOrigin,
  type OriginRecord,
  readOriginRecord,
  writeOriginRecord,
} from "../peer/origin.js";
import type { PeerOptions } from "../peer/types.js";
import type { InitialState } from "../raft-log/types.js";
import { isDamage } from "../sqlite/storage-errors.js";
import { forceNewCluster, forciblyRemovedMembers } from "../state/file/offline-raft-log-rewrite.js";
import type { Durable } from "../workers/threaded-runners.js";
import type { BootstrapOptions } from "./bootstrap.js";
import { versionRefusal } from "./cluster-version.js";
import { isCopy, recordFileIdentity } from "./copy-evidence.js";
import { assertFilesAgree, type DurableOptions, openStores, type Stores } from "./data-directory.js";
import { checkBeforeForcing } from "./force-checks.js";
import { clearLostEntries, recordLostEntries } from "./lost-entries-record.js";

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
  const { log, state } = openOrRepair(durable);
  try {
    const known = await checkBeforeForcing(options, { initial: log.initial, state: state.reader }, seedUrls);
    const forgotten = rewriteLog(options, durable, { log, state }, known);
    clearLostEntries(durable.dir);
    // The origin is an ID for the data's history, and peers reject a member whose origin differs from theirs. Write the new origin only
    // after rewriting the log. Otherwise a crash could leave the new origin with the old log, which would lock this member out of its
    // cluster.
    await writeOriginRecord(durable.dir, { origin: newOrigin(), forceFlagUsed: true });
    logger.warn("forced a new cluster that contains only this member", { "forgotten-members": forgotten });
  } finally {
    state.close();
    log.close();
  }
}

/** A sole voter cannot be replaced, so its damaged files are repaired. */
function openOrRepair(durable: DurableOptions): Stores {
  const { dir } = durable;
  if (isCopy(dir)) repairSoleVoter(dir);
  let stores: Stores | undefined;
  try {
    stores = openStores({ ...durable, onFatal: () => undefined });
    assertFilesAgree({ initial: stores.log.initial, state: stores.state });
    return stores;
  } catch (error) {
    stores?.state.close();
    stores?.log.close();
    if (!isDamage(error)) throw error;
    // If forcing then fails, the repaired files must not start with their old revision.
    const onRepair = ({ identity: { memberId } }: InitialState): void =>
      void recordLostEntries({ dir, memberId, isManaged: false }, "entries-lost", error.message);
    if (!repairSoleVoter(dir, onRepair)) throw error;
    return openStores(durable);
  }
}

/** If the directory is a copy of a sole voter's, which may have gone on writing, repairs it and raises the revision. Rejects like {@link force}. */
export async function recoverCopy(options: BootstrapOptions, durable: DurableOptions): Promise<void> {
  if (!isCopy(durable.dir) || !repairSoleVoter(durable.dir)) return;
  const { log, state } = openStores(durable);
  try {
    // kubeadm puts a copy back unattended, and uses no authentication. With it, the copy could revive credentials that the backup revokes.
    const own = { initial: log.initial, state: state.reader };
    const known = state.reader.auth().enabled ? await checkBeforeForcing(options, own, [], "to start on a copy") : 0;
    const forgotten = rewriteLog(options, durable, { log, state }, known);
    // Otherwise the origin stays, so that members which the original has added since can still stop this one.
    if (forgotten.length > 0) await writeOriginRecord(durable.dir, { origin: newOrigin() });
    options.logger.warn(
      "the data directory is a copy: raising the revision, because later writes to the original are missing",
      {
        revision: state.reader.revision(),
        "forgotten-members": forgotten,
      },
    );
  } finally {
    state.close();
    log.close();
  }
}

/** Returns the IDs of the removed members. The skip is durable before the files count as originals. */
function rewriteLog(
  { clock }: BootstrapOptions,
  { dir }: DurableOptions,
  { log, state }: Stores,
  known: number,
): readonly bigint[] {
  const tooOld = versionRefusal(memberVersion, state.reader.clusterVersion());
  if (tooOld !== undefined) throw tooOld;
  const forgotten = forceNewCluster(log, state, { known, nowMs: clock.wallMs() });
  recordFileIdentity(dir);
  return forgotten;
}

function newOrigin(): string {
  return forcedOrigin(systemRandom.below(2 ** 32));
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
