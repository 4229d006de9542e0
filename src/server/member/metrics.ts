/** Feeds a member's metrics: gauges are read at the scrape, counters move as things happen. */
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { parseMinor, serverVersion, versionForClients } from "../../base/versions.js";
import type { CountedCall } from "../api/dependencies.js";
import { quotaBytes } from "../api/quota.js";
import type { ServerConfig } from "../config/config.js";
import type { Metrics } from "../metrics/definitions.js";
import type { Family, Gauge } from "../metrics/instruments.js";
import type { PeerObserver } from "../peer/types.js";
import type { Applied, StateReader } from "../state/types.js";
import type { Member } from "./member.js";

/** Counts what passes between this member and the others. */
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
      metrics.networkActivePeers.labels(link).set(flag(state === "up"));
      if (state === "down") metrics.networkDisconnectedPeers.labels(link).inc();
    },
  };
}

/** One instrument for each member, made when it is first needed. Finding it again costs no text for the label. */
function perMember<Instrument>(create: (id: string) => Instrument): (id: bigint) => Instrument {
  const known = new Map<bigint, Instrument>();
  return (id) => {
    const instrument = known.get(id) ?? create(id.toString(16));
    known.set(id, instrument);
    return instrument;
  };
}

/** Counts what was applied, whichever member the request came to. */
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

/** Counts calls that this member served. Puts and deletes are counted where they are applied. */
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

function flag(on: boolean): number {
  return on ? 1 : 0;
}

/** Gauges that describe this member at the moment of a scrape. */
export function readMetricsFrom(metrics: Metrics, member: Member, config: ServerConfig): void {
  const { replica, hub } = member;
  const { state } = replica;
  metrics.serverHasLeader.readFrom(() => flag(replica.status().leader !== undefined));
  metrics.serverIsLeader.readFrom(() => flag(replica.status().role === "leader"));
  metrics.serverIsLearner.readFrom(() => flag(replica.status().learner));
  metrics.serverLeaderChangesSeen.readFrom(() => replica.counts().leaderChanges);
  metrics.serverProposalsCommitted.readFrom(() => replica.status().committedIndex);
  metrics.serverProposalsApplied.readFrom(() => replica.status().appliedIndex);
  metrics.serverProposalsPending.readFrom(() => replica.counts().pendingProposals);
  metrics.serverProposalsFailed.readFrom(() => replica.counts().failedProposals);
  metrics.serverSlowReadIndexes.readFrom(() => replica.counts().slowReads);
  metrics.serverReadIndexesFailed.readFrom(() => replica.counts().failedReads);
  metrics.serverQuotaBackendBytes.set(quotaBytes(config.quotaBackendBytes));
  metrics.serverVersion.labels({ server_version: serverVersion }).set(1);
  metrics.serverGoVersion.labels({ server_go_version: `node${process.versions.node}` }).set(1);
  metrics.serverId.labels({ server_id: replica.status().memberId.toString(16) }).set(1);
  metrics.serverSnapshotApplyInProgress.readFrom(() => flag(replica.counts().installingSnapshot));
  metrics.diskDefragInflight.readFrom(() => flag(replica.counts().defragmenting));
  metrics.mvccDbOpenReadTransactions.readFrom(() => replica.counts().longReads);
  metrics.debuggingAuthRevision.readFrom(() => state.auth().revision);
  metrics.diskPaused.readFrom(() => flag(replica.status().paused === true));
  metrics.diskWritesRefused.readFrom(() => flag(replica.lacksSpaceQuorum()));
  metrics.raftTerm.readFrom(() => replica.status().term);
  metrics.debuggingMvccRangeTotal.readFrom(() => metrics.mvccRangeTotal.value);
  metrics.mvccDbTotalSizeBytes.readFrom(() => state.size().allocatedBytes);
  metrics.mvccDbTotalSizeInUseBytes.readFrom(() => state.size().inUseBytes);
  metrics.stateWalSizeBytes.readFrom(() => replica.stateWalBytes());
  metrics.debuggingMvccCurrentRevision.readFrom(() => state.revision());
  metrics.debuggingMvccCompactRevision.readFrom(() => state.compactRevision());
  metrics.debuggingMvccWatchStreamTotal.readFrom(() => hub.stats().streams);
  metrics.debuggingMvccWatcherTotal.readFrom(() => hub.stats().watchers);
  metrics.debuggingMvccSlowWatcherTotal.readFrom(() => hub.stats().slowWatchers);
  metrics.debuggingMvccPendingEventsTotal.readFrom(() => hub.stats().pendingEvents);
  for (const { name, stage, enabled } of config.features) {
    metrics.serverFeatureEnabled.labels({ name, stage }).set(flag(enabled));
  }
  metrics.beforeScrape(() => {
    // A snapshot that does not fit needs more than the threshold that was set with the last measurement.
    const { diskShortage: short } = replica.status();
    if (short !== undefined) metrics.diskNeededBytes.labels({ dir: short.dir }).set(short.neededBytes);
  });
  metrics.beforeScrape(showing(metrics.clusterVersion, () => versionLabels(replica)));
  metrics.beforeScrape(showing(metrics.debuggingServerAlarms, () => alarmLabels(replica)));
  metrics.beforeScrape(showing(metrics.networkKnownPeers, () => peerLabels(replica)));
}

/** Sets gauges to 1 for what exists and to 0 for what existed before: a series that vanishes would not show the change. */
function showing<Name extends string>(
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

function alarmLabels({ state }: Member["replica"]) {
  return state.alarms().map(({ memberId, type }) => ({ server_id: memberId.toString(16), alarm_type: type }));
}

function peerLabels(replica: Member["replica"]) {
  const Local = replica.status().memberId.toString(16);
  return replica.state.members().map(({ id }) => ({ Local, Remote: id.toString(16) }));
}

/** None until the cluster has a version. */
function versionLabels({ state }: Member["replica"]) {
  const version = parseMinor(versionForClients(state.clusterVersion()) ?? "");
  return version === undefined ? [] : [{ cluster_version: `${version.major}.${version.minor}` }];
}

const fromZeroByte = new Uint8Array(1);
const countOfAllKeys = RangeRequest.fromPartial({ key: fromZeroByte, rangeEnd: fromZeroByte, countOnly: true });

/**
 * How many keys exist. Counted at the first scrape and then updated with what is applied: a count takes longer the more keys
 * there are, and holds up all other calls.
 */
export class KeyCount {
  private readonly state: Pick<StateReader, "range">;
  /** What was applied up to `revision` is in the count, even if {@link applied} hears of it later. */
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

  /** Another state has replaced all of it. */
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
