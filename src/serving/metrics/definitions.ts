/** Definitions of a member's metrics: the etcd metrics that apply to litecd, under the same names, plus a few specific to litecd. */
import { rejectionsMetric } from "../../base/net/certificate-rejections.js";
import { type Collectable, Counter, exponentialBounds, Family, Gauge, Histogram } from "./instruments.js";

export interface Definition<Instrument extends Collectable> {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  readonly labels?: readonly string[];
  readonly create: () => Instrument;
}

const milliseconds1To8192 = exponentialBounds(0.001, 2, 14);
const tenths1To4096 = exponentialBounds(0.1, 2, 13);
const hundredths1To16384 = exponentialBounds(0.01, 2, 15);
const hundredths1To65536 = exponentialBounds(0.01, 2, 17);
const applyBounds = exponentialBounds(0.0001, 2, 20);

export function counter(name: string, help: string): Definition<Counter> {
  return { name, type: "counter", help, create: () => new Counter() };
}

export function gauge(name: string, help: string): Definition<Gauge> {
  return { name, type: "gauge", help, create: () => new Gauge() };
}

function histogram(name: string, bounds: readonly number[], help: string): Definition<Histogram> {
  return { name, type: "histogram", help, create: () => new Histogram(bounds) };
}

/** Defines a counter family with one series per combination of label values. */
export function counters<Name extends string>(name: string, labels: readonly Name[], help: string) {
  const create = () => new Family<Name, Counter>(() => new Counter());
  return { name, type: "counter", help, labels, create } as const;
}

export function gauges<Name extends string>(name: string, labels: readonly Name[], help: string) {
  const create = () => new Family<Name, Gauge>(() => new Gauge());
  return { name, type: "gauge", help, labels, create } as const;
}

function histograms<Name extends string>(name: string, options: HistogramOptions<Name>) {
  const create = () => new Family<Name, Histogram>(() => new Histogram(options.bounds));
  return { name, type: "histogram", help: options.help, labels: options.labels, create } as const;
}

interface HistogramOptions<Name extends string> {
  readonly labels: readonly Name[];
  readonly bounds: readonly number[];
  readonly help: string;
}

/**
 * One entry per metric. Each key is the metric name in camelCase, usually without the prefix. Metrics have the same type as in etcd, even
 * where the type is unusual (some `_total` metrics are gauges).
 */
const definitions = {
  serverHasLeader: gauge("etcd_server_has_leader", "Whether this member has a leader (1) or not (0)."),
  serverIsLeader: gauge("etcd_server_is_leader", "Whether this member is the leader (1) or not (0)."),
  serverIsLearner: gauge("etcd_server_is_learner", "Whether this member is a learner (1) or not (0)."),
  serverLeaderChangesSeen: counter(
    "etcd_server_leader_changes_seen_total",
    "Total number of leader changes seen by this member.",
  ),
  serverProposalsCommitted: gauge(
    "etcd_server_proposals_committed_total",
    "Index of the last committed Raft log entry.",
  ),
  serverProposalsApplied: gauge("etcd_server_proposals_applied_total", "Index of the last applied Raft log entry."),
  serverProposalsPending: gauge("etcd_server_proposals_pending", "Current number of proposals awaiting a result."),
  serverProposalsFailed: counter(
    "etcd_server_proposals_failed_total",
    "Total number of proposals that failed before they returned a result.",
  ),
  serverSlowApply: counter(
    "etcd_server_slow_apply_total",
    "Total number of applied requests and reads that took longer than --warning-apply-duration.",
  ),
  serverSlowReadIndexes: counter(
    "etcd_server_slow_read_indexes_total",
    "Total number of ReadIndex requests that were slow or timed out.",
  ),
  serverReadIndexesFailed: counter(
    "etcd_server_read_indexes_failed_total",
    "Total number of failed ReadIndex requests.",
  ),
  serverHeartbeatSendFailures: counter(
    "etcd_server_heartbeat_send_failures_total",
    "Total number of heartbeats that this member sent late while it was the leader, for example because of a slow disk.",
  ),
  serverHealthSuccess: counter("etcd_server_health_success", "Total number of successful /health checks."),
  serverHealthFailures: counter("etcd_server_health_failures", "Total number of failed /health checks."),
  serverHealthcheck: gauges(
    "etcd_server_healthcheck",
    ["type", "name"],
    "Last result of each /livez and /readyz check: 1 for success, 0 for failure.",
  ),
  serverHealthchecks: counters(
    "etcd_server_healthchecks_total",
    ["type", "name", "status"],
    "Total number of /livez and /readyz checks run, by result.",
  ),
  serverQuotaBackendBytes: gauge("etcd_server_quota_backend_bytes", "Storage quota of the state database, in bytes."),
  serverVersion: gauges(
    "etcd_server_version",
    ["server_version"],
    "Always 1. The label is the etcd API version that this member serves.",
  ),
  serverGoVersion: gauges(
    "etcd_server_go_version",
    ["server_go_version"],
    "Always 1. The label is the Node version, such as node22.12.0, since litecd does not use Go.",
  ),
  serverId: gauges("etcd_server_id", ["server_id"], "Always 1. The label is this member's ID in hexadecimal."),
  clusterVersion: gauges(
    "etcd_cluster_version",
    ["cluster_version"],
    "1 if the cluster_version label is the current cluster version, otherwise 0.",
  ),
  serverApplyDurationSeconds: histograms("etcd_server_apply_duration_seconds", {
    labels: ["version", "op", "success"],
    bounds: applyBounds,
    help: "Latency of applying a request to the state database.",
  }),
  serverRangeDurationSeconds: histograms("etcd_server_range_duration_seconds", {
    labels: ["success"],
    bounds: applyBounds,
    help: "Latency of reading a range from the state database.",
  }),
  serverRequestDurationSeconds: histograms("etcd_server_request_duration_seconds", {
    labels: ["type", "success"],
    bounds: milliseconds1To8192,
    help: "Latency of unary KV, Lease, Auth and Alarm requests, by type.",
  }),
  serverFeatureEnabled: gauges(
    "etcd_server_feature_enabled",
    ["name", "stage"],
    "Whether a feature gate is enabled (1) or not (0).",
  ),
  serverClientRequests: counters(
    "etcd_server_client_requests_total",
    ["type", "client_api_version"],
    "Total number of client requests, by call type and client API version.",
  ),
  serverSnapshotApplyInProgress: gauge(
    "etcd_server_snapshot_apply_in_progress_total",
    "Whether a snapshot from a peer is being installed (1) or not (0).",
  ),
  serverLearnerPromoteSuccesses: counter(
    "etcd_server_learner_promote_successes",
    "Total number of learner promotions that succeeded while this member was leader.",
  ),
  serverLearnerPromoteFailures: counters(
    "etcd_server_learner_promote_failures",
    ["Reason"],
    "Total number of learner promotions that this member rejected as leader, by reason.",
  ),
  snapFsyncDurationSeconds: histogram(
    "etcd_snap_fsync_duration_seconds",
    milliseconds1To8192,
    "Latency of syncing the state database to disk before the Raft log is truncated.",
  ),
  snapDbFsyncDurationSeconds: histogram(
    "etcd_snap_db_fsync_duration_seconds",
    milliseconds1To8192,
    "Latency of syncing a received snapshot to disk.",
  ),
  snapDbSaveTotalDurationSeconds: histogram(
    "etcd_snap_db_save_total_duration_seconds",
    exponentialBounds(0.1, 2, 10),
    "Total time to receive a snapshot and sync it to disk.",
  ),
  diskWalFsyncDurationSeconds: histogram(
    "etcd_disk_wal_fsync_duration_seconds",
    milliseconds1To8192,
    "Latency of writing and syncing a batch of Raft log entries.",
  ),
  diskWalWriteDurationSeconds: histogram(
    "etcd_disk_wal_write_duration_seconds",
    milliseconds1To8192,
    "Latency of writing a batch of Raft log entries, including fsync. Equal to etcd_disk_wal_fsync_duration_seconds.",
  ),
  diskWalWriteBytes: gauge("etcd_disk_wal_write_bytes_total", "Total bytes of Raft log entries written."),
  diskBackendCommitDurationSeconds: histogram(
    "etcd_disk_backend_commit_duration_seconds",
    milliseconds1To8192,
    "Latency of applying and committing a batch to the state database.",
  ),
  diskBackendSnapshotDurationSeconds: histogram(
    "etcd_disk_backend_snapshot_duration_seconds",
    hundredths1To65536,
    "Time to export a snapshot of the state database.",
  ),
  diskBackendDefragDurationSeconds: histogram(
    "etcd_disk_backend_defrag_duration_seconds",
    tenths1To4096,
    "Time to defragment the state database.",
  ),
  diskDefragInflight: gauge("etcd_disk_defrag_inflight", "Whether defragmentation is in progress (1) or not (0)."),
  mvccDbTotalSizeBytes: gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the state database file, in bytes."),
  mvccDbTotalSizeInUseBytes: gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Size of the state database excluding free pages, in bytes.",
  ),
  compressionSavedBytes: gauge(
    "litecd_compression_saved_bytes",
    "Bytes that the compression of values saves in the state database.",
  ),
  excessConnections: counter(
    "litecd_excess_connections_total",
    "Total number of connections that were refused or limited to a short HTTP/1 session because file descriptors were low.",
  ),
  oversizedRequestSeconds: gauge(
    "litecd_oversized_request_timestamp_seconds",
    "Unix time at which a transaction or delete last exceeded the limit on its response or its scans, or 0.",
  ),
  diskFreeBytes: gauges(
    "litecd_disk_free_bytes",
    ["dir"],
    "Free disk space for each of the member's directories, in bytes.",
  ),
  diskNeededBytes: gauges(
    "litecd_disk_needed_bytes",
    ["dir"],
    "Free space required for each of the member's directories, in bytes. Below this value, the disk counts as nearly full.",
  ),
  diskWritePendingSeconds: gauge(
    "litecd_disk_write_pending_seconds",
    "Age of the oldest unfinished write to the Raft log; 0 if there is none or entries are being applied. Unlike the fsync histogram, this shows a disk that hangs.",
  ),
  recentLongApplies: gauge(
    "litecd_recent_long_applies",
    "Number of requests in the last minute that took more than 0.5 s to apply.",
  ),
  applyPendingSeconds: gauge("litecd_apply_pending_seconds", "Age of the entries that are being applied, or 0."),
  diskPaused: gauge(
    "litecd_disk_paused",
    "Whether this member has paused because of low disk space and has not caught up since (1) or not (0).",
  ),
  diskWritesRefused: gauge(
    "litecd_disk_writes_refused",
    "Whether this leader is rejecting writes because too few members have free disk space to form a quorum (1) or not (0).",
  ),
  autoMaintenance: gauge("litecd_auto_maintenance", "Whether this member runs with --auto-maintenance (1) or not (0)."),
  quotaUsedBytes: gauge(
    "litecd_quota_used_bytes",
    "Size that counts against the quota, in bytes: the whole state database, or with --auto-maintenance the pages in use without the tombstones of the compact revision.",
  ),
  quotaMemberBytes: gauge(
    "litecd_quota_member_bytes",
    "Quota that this member's flags and disk allow, in bytes. With --auto-maintenance, a majority of the voters sets the enforced quota.",
  ),
  quotaDelayedWrites: counter(
    "litecd_quota_delayed_writes_total",
    "Total number of writes that had to wait for compaction to free space.",
  ),
  peerEntriesLost: gauges(
    "litecd_peer_entries_lost",
    ["Remote", "lost_by"],
    "1 for each peer that has stopped because acknowledged Raft log entries are missing, either on that peer or on the leader.",
  ),
  raftTerm: gauge("litecd_raft_term", "Current Raft term. Increases with every election."),
  stateWalSizeBytes: gauge(
    "litecd_state_wal_size_in_bytes",
    "Size of the state database's SQLite WAL, in bytes. Grows while a long read blocks checkpoints.",
  ),
  scrubbedBytes: counter(
    "litecd_scrub_bytes_total",
    "Total bytes read by the scrubber, the background check for data corruption.",
  ),
  scrubsFinished: counter(
    "litecd_scrub_completed_total",
    "Total number of completed background checks of the stored data for corruption.",
  ),
  mvccDbOpenReadTransactions: gauge(
    "etcd_mvcc_db_open_read_transactions",
    "Current number of read transactions open for snapshots and hashes.",
  ),
  mvccPutTotal: counter("etcd_mvcc_put_total", "Total number of put operations applied."),
  mvccDeleteTotal: counter("etcd_mvcc_delete_total", "Total number of delete operations applied."),
  mvccRangeTotal: counter("etcd_mvcc_range_total", "Total number of range operations served."),
  mvccTxnTotal: counter("etcd_mvcc_txn_total", "Total number of transactions processed."),
  mvccHashDurationSeconds: histogram(
    "etcd_mvcc_hash_duration_seconds",
    hundredths1To16384,
    "Time to compute the hash for a Hash call.",
  ),
  mvccHashRevDurationSeconds: histogram(
    "etcd_mvcc_hash_rev_duration_seconds",
    hundredths1To16384,
    "Time to compute the hash for a HashKV call.",
  ),
  debuggingMvccKeysTotal: gauge("etcd_debugging_mvcc_keys_total", "Current number of keys."),
  debuggingMvccCurrentRevision: gauge("etcd_debugging_mvcc_current_revision", "Current revision of the store."),
  debuggingMvccCompactRevision: gauge("etcd_debugging_mvcc_compact_revision", "Revision of the last compaction."),
  skippedRevisions: gauge(
    "litecd_skipped_revisions",
    "Revisions since the last compaction that a restore or recovery has skipped.",
  ),
  debuggingMvccTotalPutSizeBytes: gauge(
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "Total size of the keys and values written by puts, in bytes.",
  ),
  debuggingMvccWatchStreamTotal: gauge("etcd_debugging_mvcc_watch_stream_total", "Current number of watch streams."),
  debuggingMvccWatcherTotal: gauge("etcd_debugging_mvcc_watcher_total", "Current number of watchers."),
  debuggingMvccSlowWatcherTotal: gauge(
    "etcd_debugging_mvcc_slow_watcher_total",
    "Current number of watchers that lag behind the store.",
  ),
  debuggingMvccPendingEventsTotal: gauge(
    "etcd_debugging_mvcc_pending_events_total",
    "Current number of watch events waiting to be sent.",
  ),
  debuggingMvccRangeTotal: counter(
    "etcd_debugging_mvcc_range_total",
    "Total number of range operations served. An older name for etcd_mvcc_range_total.",
  ),
  debuggingMvccEventsTotal: counter("etcd_debugging_mvcc_events_total", "Total number of events sent to watchers."),
  debuggingMvccDbCompactionKeysTotal: counter(
    "etcd_debugging_mvcc_db_compaction_keys_total",
    "Total number of key revisions removed by compaction.",
  ),
  debuggingMvccDbCompactionTotalDurationMs: histogram(
    "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
    exponentialBounds(100, 2, 14),
    "Total duration of a compaction, in milliseconds.",
  ),
  debuggingMvccDbCompactionPauseDurationMs: histogram(
    "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
    exponentialBounds(1, 2, 13),
    "Duration of one compaction step, in milliseconds. No entries are applied during a step.",
  ),
  debuggingMvccDbCompactionLast: gauge(
    "etcd_debugging_mvcc_db_compaction_last",
    "Unix time of the last compaction, or 0 if there has been none since startup.",
  ),
  debuggingLeaseGrantedTotal: counter("etcd_debugging_lease_granted_total", "Total number of leases granted."),
  debuggingLeaseRevokedTotal: counter(
    "etcd_debugging_lease_revoked_total",
    "Total number of leases revoked, including expired leases.",
  ),
  debuggingLeaseRenewedTotal: counter(
    "etcd_debugging_lease_renewed_total",
    "Total number of lease renewals served by this member as leader.",
  ),
  debuggingLeaseTtlTotal: histogram(
    "etcd_debugging_lease_ttl_total",
    exponentialBounds(1, 2, 24),
    "Distribution of granted lease TTLs, in seconds.",
  ),
  debuggingServerLeaseExpiredTotal: counter(
    "etcd_debugging_server_lease_expired_total",
    "Total number of expired leases.",
  ),
  debuggingAuthRevision: gauge("etcd_debugging_auth_revision", "Current revision of the auth store."),
  debuggingServerAlarms: gauges(
    "etcd_debugging_server_alarms",
    ["server_id", "alarm_type"],
    "1 for each active alarm, by member and alarm type.",
  ),
  networkClientGrpcSentBytes: counter(
    "etcd_network_client_grpc_sent_bytes_total",
    "Total bytes of messages sent to gRPC clients.",
  ),
  networkClientGrpcReceivedBytes: counter(
    "etcd_network_client_grpc_received_bytes_total",
    "Total bytes of messages received from gRPC clients.",
  ),
  networkPeerSentBytes: counters("etcd_network_peer_sent_bytes_total", ["To"], "Total bytes sent to each peer."),
  networkPeerReceivedBytes: counters(
    "etcd_network_peer_received_bytes_total",
    ["From"],
    "Total bytes received from each peer.",
  ),
  networkPeerSentFailures: counters(
    "etcd_network_peer_sent_failures_total",
    ["To"],
    "Total number of messages and snapshots that could not be sent to each peer.",
  ),
  networkPeerRoundTripTimeSeconds: histograms("etcd_network_peer_round_trip_time_seconds", {
    labels: ["To"],
    bounds: exponentialBounds(0.0001, 2, 16),
    help: "Round-trip time of pings to each peer.",
  }),
  networkActivePeers: gauges(
    "etcd_network_active_peers",
    ["Local", "Remote"],
    "Whether this member is connected to each peer (1) or not (0).",
  ),
  networkKnownPeers: gauges(
    "etcd_network_known_peers",
    ["Local", "Remote"],
    "1 for each known member, including this one.",
  ),
  certificateExpirySeconds: gauges(
    "litecd_certificate_expiry_timestamp_seconds",
    ["use"],
    "Unix time of the earliest expiry in each certificate or CA file: client, client-ca, peer, peer-client or peer-ca.",
  ),
  certificateLifetimeSeconds: gauges(
    "litecd_certificate_lifetime_seconds",
    ["use"],
    "Time from issue to expiry of the certificate that litecd_certificate_expiry_timestamp_seconds reports.",
  ),
  clientCertificateExpirySeconds: gauges(
    "litecd_client_certificate_expiry_timestamp_seconds",
    ["source"],
    "Unix time of the most urgent expiry among the client certificates that were issued, or that are used in connections.",
  ),
  clientCertificateLifetimeSeconds: gauges(
    "litecd_client_certificate_lifetime_seconds",
    ["source"],
    "Time from issue to expiry of the certificate that litecd_client_certificate_expiry_timestamp_seconds reports.",
  ),
  clientsCutOff: gauge(
    "litecd_clients_cut_off",
    "Number of client certificates whose connections a CA rotation closed in the last hour, and whose users have not reconnected. One more while clients reject the new CA.",
  ),
  revocationListUnusable: gauges(
    "litecd_revocation_list_unusable",
    ["use"],
    "1 while --client-crl-file or --peer-crl-file cannot be read or is invalid, so that every new connection of that kind is refused.",
  ),
  peerCertificateRejected: gauges(
    rejectionsMetric,
    ["Remote", "direction", "reason"],
    "1 while connections with a peer repeatedly fail because of a certificate, otherwise 0.",
  ),
  peerAddressProblem: gauges(
    "litecd_peer_address_problem",
    ["Remote", "problem", "urls"],
    "1 if a peer runs at an unlisted URL (moved), is refused there (refused), or was started twice in the last 15 minutes (duplicate).",
  ),
  peerLookupSeconds: gauge(
    "litecd_peer_lookup_seconds",
    "Duration of the last DNS lookup of a peer; the longest among the peers.",
  ),
  networkDisconnectedPeers: counters(
    "etcd_network_disconnected_peers_total",
    ["Local", "Remote"],
    "Total number of disconnections from each peer.",
  ),
  networkServerStreamFailures: counters(
    "etcd_network_server_stream_failures_total",
    ["Type", "API"],
    "Total number of receive failures on watch and lease keep-alive streams.",
  ),
} as const;

type InstrumentOf<D> = D extends { create(): infer Instrument } ? Instrument : never;

/** The instruments of a table of definitions, keyed by field name. */
export type Instruments<Table> = { readonly [Field in keyof Table]: InstrumentOf<Table[Field]> };

/** The instruments of every member. See {@link createMetrics}. */
export type EtcdMetrics = Instruments<typeof definitions>;

/** A named instrument, ready to be scraped. */
export interface Metric {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  /** Label names. Used to generate the metrics reference in the docs. */
  readonly labels?: readonly string[];
  readonly instrument: Collectable;
}

export interface Metrics extends EtcdMetrics {
  /** Registers a metric defined by another module, such as the gRPC server. The name must be unique. */
  add(metric: Metric): void;
  /** Calls `refresh` at the start of each scrape, for families whose label values change over time. */
  beforeScrape(refresh: () => void): void;
  /** Refreshes and returns all metrics. */
  all(): readonly Metric[];
}

/** Creates the metrics for one server. Servers in the same process share only the process metrics. */
export function createMetrics(): Metrics {
  const registered: Metric[] = [];
  const refreshers: (() => void)[] = [];
  const add = (metric: Metric): void => void registered.push(metric);
  return {
    ...register(definitions, add),
    add,
    beforeScrape: (refresh) => void refreshers.push(refresh),
    all: () => {
      for (const refresh of refreshers) refresh();
      return registered;
    },
  };
}

/** Creates an instrument for each definition, and passes it to `add`. */
export function register<Table extends Readonly<Record<string, Definition<Collectable>>>>(
  table: Table,
  add: Metrics["add"],
): Instruments<Table> {
  const instruments = Object.entries(table).map(([field, { create, ...description }]) => {
    const instrument = create();
    add({ ...description, instrument });
    return [field, instrument] as const;
  });
  // The cast restores the keys of `table`, which the return type of `Object.fromEntries` loses.
  return Object.fromEntries(instruments) as unknown as Instruments<Table>;
}
