/** Records metrics for the replica and for state reads, and logs warnings for slow operations. */
import { RangeResponse, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Logger } from "../../runtime/logger.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import type { Histogram } from "../../serving/metrics/instruments.js";
import type { ObservedRead } from "../api/dependencies.js";
import type { ReplicaObserver } from "../replica/options.js";
import { decodePair } from "../state/kv/key-value-codec.js";
import type { RangeChunk, RangeResult } from "../state/types.js";
import type { AppliedBatch } from "../workers/runner-interfaces.js";
import { type AppliedCommand, commandsIn } from "../workers/stopwatch.js";
import { capitalize, describeEntry, describeRange, describeTxn, durationText } from "./describe-requests.js";

export interface ReplicaObserverOptions {
  readonly metrics: Metrics;
  readonly logger: Logger;
  /** `--warning-apply-duration`: commands and reads that take longer are logged. */
  readonly slowApplyMs: number;
  readonly onBatch?: ((batch: AppliedBatch) => void) | undefined;
}

const secondsPerMs = 1 / 1000;

export function observeReplica(options: ReplicaObserverOptions): ReplicaObserver {
  const { metrics } = options;
  return {
    logAppended: (durationMs, bytes) => {
      metrics.diskWalFsyncDurationSeconds.observe(durationMs * secondsPerMs);
      metrics.diskWalWriteDurationSeconds.observe(durationMs * secondsPerMs);
      metrics.diskWalWriteBytes.add(bytes);
    },
    stateApplied: observeCommands(options),
    scrubbed: (bytes) => metrics.scrubbedBytes.inc(bytes),
    scrubFinished: () => metrics.scrubsFinished.inc(),
    compactedStep: ({ deletedRevisions, durationMs }) => {
      metrics.debuggingMvccDbCompactionKeysTotal.inc(deletedRevisions);
      metrics.debuggingMvccDbCompactionPauseDurationMs.observe(durationMs);
    },
    defragmented: (durationMs) => metrics.diskBackendDefragDurationSeconds.observe(durationMs * secondsPerMs),
    exported: (durationMs) => metrics.diskBackendSnapshotDurationSeconds.observe(durationMs * secondsPerMs),
    madeDurable: (durationMs) => metrics.snapFsyncDurationSeconds.observe(durationMs * secondsPerMs),
    compacted: (durationMs) => {
      metrics.debuggingMvccDbCompactionTotalDurationMs.observe(durationMs);
      metrics.debuggingMvccDbCompactionLast.set(Math.floor(Date.now() * secondsPerMs));
    },
    hashed: (what, durationMs) => {
      const times = what === "all" ? metrics.mvccHashDurationSeconds : metrics.mvccHashRevDurationSeconds;
      times.observe(durationMs * secondsPerMs);
    },
    snapshotStored: ({ syncMs, totalMs }) => {
      metrics.snapDbFsyncDurationSeconds.observe(syncMs * secondsPerMs);
      metrics.snapDbSaveTotalDurationSeconds.observe(totalMs * secondsPerMs);
    },
    leaseExpired: () => metrics.debuggingServerLeaseExpiredTotal.inc(),
    promotionDecided: (refusal) => {
      if (refusal === undefined) metrics.serverLearnerPromoteSuccesses.inc();
      else metrics.serverLearnerPromoteFailures.labels({ Reason: refusal }).inc();
    },
    heartbeatLate: () => metrics.serverHeartbeatSendFailures.inc(),
  };
}

/** Returns an observer for state reads. Slow reads are logged as warnings because they block every call to this member. */
export function observeReads(options: ReplicaObserverOptions): (read: ObservedRead, durationMs: number) => void {
  const { metrics, slowApplyMs } = options;
  const succeeded = metrics.serverRangeDurationSeconds.labels({ success: "true" });
  const failed = metrics.serverRangeDurationSeconds.labels({ success: "false" });
  return (read, durationMs) => {
    if (read.kind === "range") (read.result === undefined ? failed : succeeded).observe(durationMs / 1000);
    if (durationMs <= slowApplyMs) return;
    logSlowRequest(options, durationMs, {
      prefix: read.kind === "range" ? "read-only range " : "read-only txn ",
      request: read.kind === "range" ? describeRange(read.request) : describeTxn(read.request),
      response: responseText(read),
    });
  };
}

const longApply = { msMin: 500, recentMs: 60_000 } as const;

/** Returns a function that records a long apply. `doctor` samples for too short a time to see such events in a counter. */
function observeLongApplies({ recentLongApplies }: Metrics): () => void {
  let timesMs: readonly number[] = [];
  const recent = (): readonly number[] => timesMs.filter((atMs) => performance.now() - atMs < longApply.recentMs);
  return () => {
    timesMs = [...recent(), performance.now()];
    // A member has two observers. The gauge must read from the one that sees the applies.
    recentLongApplies.readFrom(() => recent().length);
  };
}

function observeCommands(options: ReplicaObserverOptions): (batch: AppliedBatch) => void {
  const { metrics, slowApplyMs, onBatch } = options;
  const recordLongApply = observeLongApplies(metrics);
  const histograms = new Map<string, Histogram>();
  const getHistogram = ({ operation, succeeded }: AppliedCommand): Histogram => {
    const key = succeeded ? operation : `${operation} failed`;
    const known = histograms.get(key);
    if (known !== undefined) return known;
    const labels = { version: "v3", op: operationName(operation), success: String(succeeded) };
    const histogram = metrics.serverApplyDurationSeconds.labels(labels);
    histograms.set(key, histogram);
    return histogram;
  };
  return (batch) => {
    const { entries, durationMs, times } = batch;
    onBatch?.(batch);
    metrics.diskBackendCommitDurationSeconds.observe(durationMs * secondsPerMs);
    for (const command of commandsIn(times)) {
      getHistogram(command).observe(command.durationMs * secondsPerMs);
      if (command.durationMs > longApply.msMin) recordLongApply();
      const entry = entries[command.at];
      if (command.durationMs <= slowApplyMs || entry === undefined) continue;
      const response = command.succeeded ? "" : "failed";
      logSlowRequest(options, command.durationMs, { prefix: "", request: describeEntry(entry.data), response });
    }
  };
}

interface SlowWork {
  readonly prefix: string;
  readonly request: string;
  readonly response: string;
}

/** Logs a slow request with etcd's message and fields, which operators search for. */
function logSlowRequest(
  { metrics, logger, slowApplyMs }: ReplicaObserverOptions,
  durationMs: number,
  work: SlowWork,
): void {
  metrics.serverSlowApply.inc();
  const took = durationText(durationMs);
  logger.warn("apply request took too long", { took, "expected-duration": durationText(slowApplyMs), ...work });
}

/** etcd's names for operations. An operation that is not listed here uses litecd's name, capitalized. */
const operationNames: ReadonlyMap<string, string> = new Map([
  ["compact", "Compaction"],
  ["memberPublish", "ClusterMemberAttrSet"],
  ["downgrade", "DowngradeInfoSet"],
  ["tokenAssign", "Authenticate"],
  ["enable", "AuthEnable"],
  ["disable", "AuthDisable"],
  ...["userAdd", "userDelete", "userChangePassword", "userGrantRole", "userRevokeRole"].map(withAuth),
  ...["roleAdd", "roleDelete", "roleGrantPermission", "roleRevokePermission"].map(withAuth),
]);

function withAuth(operation: string): [string, string] {
  return [operation, `Auth${capitalize(operation)}`];
}

function operationName(operation: string): string {
  return operationNames.get(operation) ?? capitalize(operation);
}

function responseText({ kind, result }: ObservedRead): string {
  if (result === undefined || result === "cached") return "";
  if (kind === "txn") {
    if ("list" in result) return `size:${result.list.length}`;
    const response = TxnResponse.fromPartial({ responses: result.response.responses });
    return `size:${TxnResponse.encode(response).finish().length}`;
  }
  if ("list" in result) {
    const listBytes = result.parts?.reduce((sum, { plainBytes }) => sum + plainBytes, 0) ?? result.list.length;
    return `range_response_count:${result.items} size:${result.head.length + listBytes}`;
  }
  const { kvs, more, count } = "pairs" in result ? decoded(result) : result;
  const bytes = RangeResponse.encode(RangeResponse.fromPartial({ kvs: [...kvs], more, count: BigInt(count) })).finish();
  return `range_response_count:${kvs.length} size:${bytes.length}`;
}

function decoded({ pairs, more }: RangeChunk): Omit<RangeResult, "revision"> {
  return { kvs: pairs.map(decodePair), more, count: pairs.length };
}
