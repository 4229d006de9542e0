/** Updates a member's metrics. Gauges are read at scrape time, and counters are incremented as events occur. */

import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { countSkipped } from "../../base/revisions/skips.js";
import { parseMinor, serverVersion, versionForClients } from "../../base/versions.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import type { Family, Gauge } from "../../serving/metrics/instruments.js";
import type { CountedCall } from "../api/dependencies.js";
import type { ServerConfig } from "../config/config.js";
import type { PeerObserver } from "../peer/types.js";
import type { LocalReplica } from "../replica/replica.js";
import { encodeLimit } from "../space/policy/limits.js";
import type { Applied, StateReader } from "../state/types.js";
import type { WatchHub } from "../watch/hub.js";

/** Returns an observer that records peer traffic and connection state. */
export function observePeers(metrics: Metrics, memberId: bigint): PeerObserver {
  const Local = memberId.toString(16);
  const sent = perMember((To) => metrics.networkPeerSentBytes.labels({ To }));
  const received = perMember((From) => metrics.networkPeerReceivedBytes.labels({ From }));
  const failures = perMember((To) => metrics.networkPeerSentFailures.labels({ To }));
  const roundTrips = perMember((To) => metrics.networkPeerRoundTripTimeSeconds.labels({ To }));
  return {
    sent: (to, bytes) => sent(to).inc(bytes),
    received: (from, bytes) => received(from).inc(bytes),
    sendFailed: (to) => failures(to).inc(),
    roundTrip: (to, seconds) => roundTrips(to).observe(seconds),
    linked: (to, state) => {
      const link = { Local, Remote: to.toString(16) };
      metrics.networkActivePeers.labels(link).set(toGaugeValue(state === "up"));
      if (state === "down") metrics.networkDisconnectedPeers.labels(link).inc();
    },
  };
}

/** Lazily creates one instrument per member. Instruments are cached by member id, so that the label is formatted only once. */
function perMember<Instrument>(create: (id: string) => Instrument): (id: bigint) => Instrument {
  const known = new Map<bigint, Instrument>();
  return (id) => {
    const instrument = known.get(id) ?? create(id.toString(16));
    known.set(id, instrument);
    return instrument;
  };
}

/** Counts applied changes, regardless of which member received the request. */
export function countApplied(metrics: Metrics, batch: readonly Applied[]): void {
  for (const { changes, leases } of batch) {
    if (changes !== undefined) {
      const { puts, putBytes, deletes } = changes.counts;
      metrics.mvccPutTotal.inc(puts);
      metrics.debuggingMvccTotalPutSizeBytes.add(putBytes);
      metrics.mvccDeleteTotal.inc(deletes);
    }
    for (const change of leases) {
      if (change.kind === "revoked") metrics.debuggingLeaseRevokedTotal.inc();
      if (change.kind === "granted") {
        metrics.debuggingLeaseGrantedTotal.inc();
        metrics.debuggingLeaseTtlTotal.observe(change.ttlSeconds);
      }
    }
  }
}

/**
 * Returns a function that counts the calls that this member serves. Puts, deletes, lease grants and lease revocations are counted by
 * `countApplied` instead.
 */
export function countCalls(metrics: Metrics): (call: CountedCall) => void {
  return (call) => {
    switch (call) {
      case "range":
        metrics.mvccRangeTotal.inc();
        return;
      case "txn":
        metrics.mvccTxnTotal.inc();
        return;
      case "leaseRenew":
        metrics.debuggingLeaseRenewedTotal.inc();
        return;
      case "put":
      case "deleteRange":
      case "leaseGrant":
      case "leaseRevoke":
    }
  };
}

function toGaugeValue(on: boolean): number {
  return on ? 1 : 0;
}

/** Registers the gauges that are read at scrape time. */
export function readMetricsFrom(
  metrics: Metrics,
  { replica, hub }: { readonly replica: LocalReplica; readonly hub: WatchHub },
  config: ServerConfig,
): void {
  const { state } = replica;
  metrics.serverHasLeader.readFrom(() => toGaugeValue(replica.status().leader !== undefined));
  metrics.serverIsLeader.readFrom(() => toGaugeValue(replica.status().role === "leader"));
  metrics.serverIsLearner.readFrom(() => toGaugeValue(replica.status().learner));
  metrics.serverLeaderChangesSeen.readFrom(() => replica.counts().leaderChanges);
  metrics.serverProposalsCommitted.readFrom(() => replica.status().committedIndex);
  metrics.serverProposalsApplied.readFrom(() => replica.status().appliedIndex);
  metrics.serverProposalsPending.readFrom(() => replica.counts().pendingProposals);
  metrics.serverProposalsFailed.readFrom(() => replica.counts().failedProposals);
  metrics.serverSlowReadIndexes.readFrom(() => replica.counts().slowReads);
  metrics.serverReadIndexesFailed.readFrom(() => replica.counts().failedReads);
  const { policy } = replica.space;
  metrics.serverQuotaBackendBytes.readFrom(() => replica.space.quotaBytes);
  metrics.autoMaintenance.set(toGaugeValue(policy.isAutomatic));
  metrics.quotaMemberBytes.readFrom(() =>
    policy.isAutomatic ? encodeLimit(policy.ownLimits.quotaBytes) : replica.space.quotaBytes,
  );
  metrics.quotaUsedBytes.readFrom(() => replica.space.usedBytes);
  metrics.quotaDelayedWrites.readFrom(() => policy.delayed.count);
  metrics.serverVersion.labels({ server_version: serverVersion }).set(1);
  metrics.serverGoVersion.labels({ server_go_version: `node${process.versions.node}` }).set(1);
  metrics.serverId.labels({ server_id: replica.status().memberId.toString(16) }).set(1);
  metrics.serverSnapshotApplyInProgress.readFrom(() => toGaugeValue(replica.counts().installingSnapshot));
  metrics.diskDefragInflight.readFrom(() => toGaugeValue(replica.counts().defragmenting));
  metrics.mvccDbOpenReadTransactions.readFrom(() => replica.counts().longReads);
  metrics.debuggingAuthRevision.readFrom(() => state.auth().revision);
  metrics.diskWritePendingSeconds.readFrom(() => replica.counts().pendingWriteMs / 1_000);
  metrics.applyPendingSeconds.readFrom(() => replica.counts().applyingMs / 1_000);
  metrics.diskPaused.readFrom(() => toGaugeValue(replica.status().paused === true));
  metrics.diskWritesRefused.readFrom(() => toGaugeValue(replica.lacksSpaceQuorum()));
  metrics.raftTerm.readFrom(() => replica.status().term);
  metrics.debuggingMvccRangeTotal.readFrom(() => metrics.mvccRangeTotal.value);
  metrics.mvccDbTotalSizeBytes.readFrom(() => state.size().allocatedBytes);
  metrics.mvccDbTotalSizeInUseBytes.readFrom(() => state.size().inUseBytes);
  metrics.compressionSavedBytes.readFrom(() => state.savedBytes());
  metrics.stateWalSizeBytes.readFrom(() => replica.stateWalBytes());
  metrics.debuggingMvccCurrentRevision.readFrom(() => state.revision());
  metrics.debuggingMvccCompactRevision.readFrom(() => state.compactRevision());
  metrics.skippedRevisions.readFrom(() => countSkipped(state.skips(), state.compactRevision(), state.revision()));
  metrics.debuggingMvccWatchStreamTotal.readFrom(() => hub.stats().streams);
  metrics.debuggingMvccWatcherTotal.readFrom(() => hub.stats().watchers);
  metrics.debuggingMvccSlowWatcherTotal.readFrom(() => hub.stats().slowWatchers);
  metrics.debuggingMvccPendingEventsTotal.readFrom(() => hub.stats().pendingEvents);
  for (const { name, stage, enabled } of config.features) {
    metrics.serverFeatureEnabled.labels({ name, stage }).set(toGaugeValue(enabled));
  }
  metrics.beforeScrape(() => {
    // While the disk is low on space, report the space that is actually needed. This can exceed the usual threshold, for example when a
    // snapshot does not fit on the disk.
    const { diskShortage: short } = replica.status();
    if (short !== undefined) metrics.diskNeededBytes.labels({ dir: short.dir }).set(short.neededBytes);
  });
  metrics.beforeScrape(presenceGauges(metrics.clusterVersion, () => versionLabels(replica)));
  metrics.beforeScrape(presenceGauges(metrics.debuggingServerAlarms, () => alarmLabels(replica)));
  metrics.beforeScrape(presenceGauges(metrics.networkKnownPeers, () => peerLabels(replica)));
  metrics.beforeScrape(presenceGauges(metrics.peerEntriesLost, () => lostEntriesLabels(replica)));
}

/**
 * Returns a function that refreshes a gauge family. Each series listed by `present` is set to 1. A series that is no longer listed is set
 * to 0 rather than removed, so that queries can detect the change.
 */
export function presenceGauges<Name extends string>(
  family: Family<Name, Gauge>,
  present: () => readonly Readonly<Record<Name, string>>[],
): () => void {
  let shown: readonly Gauge[] = [];
  return () => {
    for (const gauge of shown) gauge.set(0);
    shown = [...new Set([...shown, ...present().map((labels) => family.labels(labels))])];
    for (const labels of present()) family.labels(labels).set(1);
  };
}

function alarmLabels({ state }: LocalReplica) {
  return state.alarms().map(({ memberId, type }) => ({ server_id: memberId.toString(16), alarm_type: type }));
}

function peerLabels(replica: LocalReplica) {
  const Local = replica.status().memberId.toString(16);
  return replica.state.members().map(({ id }) => ({ Local, Remote: id.toString(16) }));
}

function lostEntriesLabels(replica: LocalReplica): readonly Record<"Remote" | "lost_by", string>[] {
  return replica.counts().peersWithLostEntries.map(({ id, lostBy }) => ({ Remote: id.toString(16), lost_by: lostBy }));
}

/** Returns no labels until the cluster has a version. */
function versionLabels({ state }: LocalReplica) {
  const version = parseMinor(versionForClients(state.clusterVersion()) ?? "");
  return version === undefined ? [] : [{ cluster_version: `${version.major}.${version.minor}` }];
}

const fromZeroByte = new Uint8Array(1);
const countOfAllKeys = RangeRequest.fromPartial({ key: fromZeroByte, rangeEnd: fromZeroByte, countOnly: true });

/**
 * The number of keys. The keys are counted at the first scrape, and the count is then updated from applied entries. Counting at every
 * scrape would block all other calls for a time proportional to the number of keys.
 */
export class KeyCount {
  private readonly state: Pick<StateReader, "range">;
  /**
   * The key count, and the revision at which the keys were counted. {@link applied} skips changes up to that revision, because `count`
   * already includes them.
   */
  private known: { count: number; readonly revision: number } | undefined;

  constructor(state: Pick<StateReader, "range">) {
    this.state = state;
  }

  applied(batch: readonly Applied[]): void {
    if (this.known === undefined) return;
    for (const { changes } of batch) {
      if (changes === undefined || changes.revision <= this.known.revision) continue;
      this.known.count += changes.counts.creations - changes.counts.deletes;
    }
  }

  /** Called when a snapshot has replaced the state. */
  restored(): void {
    this.known = undefined;
  }

  read(): number {
    this.known ??= this.countNow();
    return this.known.count;
  }

  private countNow(): { count: number; readonly revision: number } {
    const { count, revision } = this.state.range(countOfAllKeys);
    return { count, revision };
  }
}
