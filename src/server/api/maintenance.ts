/** The Maintenance service, and the standard gRPC health service, whose status can change during defragmentation. */

import { createHash } from "node:crypto";
import {
  type HealthCheckResponse,
  HealthCheckResponse_ServingStatus as Serving,
} from "../../../proto/gen/etcd/health.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { onAbort } from "../../base/async/abort.js";
import { abortError } from "../../base/async/cancellation.js";
import { WakeUp } from "../../base/async/wake-up.js";
import { formatShortage } from "../../base/files/disk-shortage.js";
import { invariant } from "../../base/invariant.js";
import {
  fullVersion,
  memberVersion,
  parseMinor,
  serverVersion,
  storageVersionFor,
  versionFits,
  versionForClients,
  versionFromClient,
} from "../../base/versions.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { SnapshotStream } from "../replica/types.js";
import type { Alarm } from "../state/types.js";
import { CallOptions } from "./call-options.js";
import type { GuardedDependencies } from "./dependencies.js";
import { assertNotMoved } from "./move.js";
import { type HealthHandlers, headerAt, headerNow, type MaintenanceHandlers } from "./types.js";

export function createMaintenance(deps: GuardedDependencies, serving: ServingStatus): MaintenanceHandlers {
  const { replica, guard, limits } = deps;
  const transfers = new Set<object>();
  return {
    alarm: (request, context) => alarm(deps, request, context),
    status: async (_request, context) => {
      await guard.user(context);
      return currentStatus(deps);
    },
    defragment: async (_request, context) => {
      await guard.admin(context);
      const defragmented = replica.maintenance.defragment();
      await (limits.stopServingOnDefrag ? serving.suspendedFor(defragmented) : defragmented);
      return { header: undefined };
    },
    hash: async (_request, context) => {
      await guard.admin(context);
      const hash = await replica.maintenance.hashAll();
      return { header: headerNow(replica), hash };
    },
    hashKV: async (request, context) => {
      await guard.admin(context);
      return hashKv(deps, request);
    },
    snapshot: (_request, context) => snapshot(deps, context, transfers),
    moveLeader: async ({ targetID }, context) => {
      await guard.admin(context);
      await replica.members.transfer(targetID, context);
      return { header: undefined };
    },
    downgrade: (request, context) => downgrade(deps, request, context),
  };
}

/**
 * Lists, raises or clears alarms. Unknown enum values are rejected here, so that they never reach the Raft log and cause a failure when the
 * entry is applied.
 */
async function alarm(
  { replica, guard }: GuardedDependencies,
  request: rpc.AlarmRequest,
  context: CallContext,
): Promise<rpc.AlarmResponse> {
  const known = isEnumValue(rpc.AlarmRequest_AlarmAction, request.action) && isEnumValue(rpc.AlarmType, request.alarm);
  if (!known) throw new WireError(status.InvalidAlarm);
  const caller = await guard.caller(context);
  if (request.action === rpc.AlarmRequest_AlarmAction.GET) {
    // etcd lists alarms through its log, so every monitor that polls them writes to every member's disk.
    await replica.linearizableRead(context);
    replica.state.auth().assertUser(caller);
    const all = replica.state.alarms().map(toAlarmMember);
    const alarms = all.filter((one) => request.alarm === rpc.AlarmType.NONE || one.alarm === request.alarm);
    return { header: headerNow(replica), alarms };
  }
  if (request.action === rpc.AlarmRequest_AlarmAction.DEACTIVATE) {
    await replica.linearizableRead(context);
    if (request.memberID === replica.state.moved()?.alarmId) assertNotMoved(replica, context);
  }
  const body = { $case: "alarm", value: request } as const;
  const { revision, response } = await replica.propose<"alarm">(body, new CallOptions(context, caller));
  return { header: headerAt(replica, revision), alarms: response.alarms.map(toAlarmMember) };
}

function toAlarmMember({ memberId, type }: Alarm): rpc.AlarmMember {
  return { memberID: memberId, alarm: rpc.AlarmType[type] };
}

function isEnumValue(names: Readonly<Record<string, number>>, value: number): boolean {
  return Object.values(names).includes(value);
}

/**
 * Returns the status from local state, even without a leader. A member that is paused for lack of disk space reports no leader, since it is
 * not replicating.
 */
function currentStatus({ replica }: GuardedDependencies): rpc.StatusResponse {
  const { committedIndex, appliedIndex, term, learner, paused, diskShortage, leader: known } = replica.status();
  const leader = paused === true ? undefined : known;
  const shortage = diskShortage === undefined ? [] : [formatShortage(diskShortage)];
  const { allocatedBytes, inUseBytes } = replica.state.size();
  const target = versionForClients(replica.state.downgradeTarget());
  const noLeader = leader === undefined ? [status.NoLeader.message] : [];
  return {
    header: headerNow(replica),
    version: serverVersion,
    dbSize: BigInt(allocatedBytes),
    leader: leader ?? 0n,
    raftIndex: BigInt(committedIndex),
    raftTerm: BigInt(term),
    raftAppliedIndex: BigInt(appliedIndex),
    errors: [...noLeader, ...shortage, ...replica.state.alarms().map(alarmText)],
    dbSizeInUse: BigInt(inUseBytes),
    isLearner: learner,
    storageVersion: replica.storageVersion(),
    dbSizeQuota: BigInt(replica.space.quotaBytes),
    downgradeInfo: { enabled: target !== undefined, targetVersion: target ?? "" },
  };
}

/** Formats an alarm for the `errors` field of a status response. Like etcd, uses protobuf text format and omits fields that are zero. */
function alarmText({ memberId, type }: Alarm): string {
  return memberId === 0n ? `alarm:${type}` : `memberID:${memberId} alarm:${type}`;
}

/** Hashes the key-value history up to a revision, where 0 means the current revision. A negative revision is rejected as compacted. */
async function hashKv({ replica }: GuardedDependencies, request: rpc.HashKVRequest): Promise<rpc.HashKVResponse> {
  if (request.revision < 0n) throw new WireError(status.Compacted);
  if (request.revision > BigInt(replica.state.revision())) throw new WireError(status.FutureRev);
  const { hash, compactRevision, hashRevision, revision } = await replica.maintenance.hashKv(Number(request.revision));
  return {
    header: headerAt(replica, revision),
    hash,
    compactRevision: BigInt(compactRevision),
    hashRevision: BigInt(hashRevision),
  };
}

/** Size of the blob in each snapshot message, as in etcd. */
const blobBytes = 32_768;
/** Bytes read from the snapshot at a time. */
const chunkBytes = 8 * blobBytes;

/** Maximum number of concurrent snapshot downloads, including downloads that are waiting to start. */
export const transfersMax = 16;

/** Streams a snapshot in blobs, followed by its SHA-256. `transfers` holds the downloads in flight across all calls. */
async function* snapshot(
  { replica, guard }: GuardedDependencies,
  context: CallContext,
  transfers: Set<object>,
): AsyncGenerator<rpc.SnapshotResponse> {
  await guard.admin(context);
  if (transfers.size >= transfersMax) throw new WireError(status.TooManyRequests);
  const slot = {};
  transfers.add(slot);
  let stream: SnapshotStream | undefined;
  try {
    stream = await replica.maintenance.openSnapshot(context);
    // Free the slot as soon as the stream aborts. The `finally` block is not enough, because it never runs if the client stops reading.
    onAbort(stream.signal, () => transfers.delete(slot));
    yield* streamBlobs(stream, storageVersionFor(replica.state.clusterVersion()), context);
  } finally {
    stream?.close();
    transfers.delete(slot);
  }
}

async function* streamBlobs(
  stream: SnapshotStream,
  version: string,
  { signal }: CallContext,
): AsyncGenerator<rpc.SnapshotResponse> {
  const digest = createHash("sha256");
  for (let remaining = stream.sizeBytes; remaining > 0; ) {
    const chunk = new Uint8Array(Math.min(chunkBytes, remaining));
    const bytes = await stream.read(chunk);
    invariant(bytes === chunk.length, "a snapshot must not be shorter than its declared size", { bytes, remaining });
    digest.update(chunk);
    for (let at = 0; at < chunk.length; at += blobBytes) {
      if (signal.aborted) throw abortError(signal);
      const blob = chunk.subarray(at, at + blobBytes);
      remaining -= blob.length;
      yield snapshotResponse(remaining, blob, version);
    }
  }
  yield snapshotResponse(0, digest.digest(), version);
}

function snapshotResponse(remainingBytes: number, blob: Uint8Array, version: string): rpc.SnapshotResponse {
  return { header: undefined, remainingBytes: BigInt(remainingBytes), blob, version };
}

/** Validates, enables or cancels a downgrade of the cluster by one minor version. */
async function downgrade(
  deps: GuardedDependencies,
  request: rpc.DowngradeRequest,
  context: CallContext,
): Promise<rpc.DowngradeResponse> {
  const { replica, guard } = deps;
  await guard.admin(context);
  switch (request.action) {
    case rpc.DowngradeRequest_DowngradeAction.VALIDATE:
      await validateDowngrade(deps, request.version, context);
      return { header: headerNow(replica), version: clusterVersion(deps) };
    case rpc.DowngradeRequest_DowngradeAction.ENABLE: {
      const target = await validateDowngrade(deps, request.version, context);
      return proposeDowngrade(deps, { ...request, version: target }, context);
    }
    case rpc.DowngradeRequest_DowngradeAction.CANCEL:
      return proposeDowngrade(deps, request, context);
  }
  // A request can contain a value that the enum does not define.
  throw new WireError(status.UnknownMethod);
}

async function proposeDowngrade(
  deps: GuardedDependencies,
  value: rpc.DowngradeRequest,
  context: CallContext,
): Promise<rpc.DowngradeResponse> {
  const options = new CallOptions(context, await deps.guard.caller(context));
  const { revision } = await deps.replica.propose<"none">({ $case: "downgrade", value }, options);
  return { header: headerAt(deps.replica, revision), version: clusterVersion(deps) };
}

/**
 * Validates the client's target version and converts it to a member version (litecd's internal numbering) for the Raft log. The target must
 * be exactly one minor version below the cluster version, and compatible with this member.
 */
async function validateDowngrade(deps: GuardedDependencies, text: string, { signal }: CallContext): Promise<string> {
  const target = versionFromClient(text);
  if (target === undefined) throw new WireError(status.WrongDowngradeVersionFormat);
  // Catch up before reading the cluster version, because this member's state may be stale.
  await deps.replica.linearizableRead({ signal });
  const current = parseMinor(deps.replica.state.clusterVersion() ?? "");
  if (current === undefined) throw new WireError(status.ClusterVersionUnavailable);
  const isOneBelow = target === fullVersion({ major: current.major, minor: current.minor - 1 });
  if (!isOneBelow || !versionFits(memberVersion, target)) throw new WireError(status.InvalidDowngradeTargetVersion);
  if (deps.replica.state.downgradeTarget() !== undefined) throw new WireError(status.DowngradeInProcess);
  return target;
}

/** Returns the cluster version as reported to clients, in the `major.minor` form of etcd 3.6 and later. */
function clusterVersion({ replica }: GuardedDependencies): string {
  const current = parseMinor(versionForClients(replica.state.clusterVersion()) ?? "");
  return current === undefined ? "" : `${current.major}.${current.minor}`;
}

/** This member's status in the gRPC health service. It can be NOT_SERVING during defragmentation or while the member is paused. */
export class ServingStatus {
  private pauses = 0;
  private readonly listeners = new Set<() => void>();

  get now(): Serving {
    return this.pauses === 0 ? Serving.SERVING : Serving.NOT_SERVING;
  }

  /** Reports NOT_SERVING until `work` settles. */
  async suspendedFor<T>(work: Promise<T>): Promise<T> {
    this.change(1);
    try {
      return await work;
    } finally {
      this.change(-1);
    }
  }

  /** Adds a listener and returns a function that removes it. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Counts the reasons to report NOT_SERVING: pass 1 to add a reason, or -1 to remove one. */
  change(by: 1 | -1): void {
    this.pauses += by;
    for (const listener of this.listeners) listener();
  }
}

/** The standard gRPC health service. The only known service name is the empty string, which stands for the whole server. */
export function createHealth(serving: ServingStatus): HealthHandlers {
  return {
    check: async ({ service }) => {
      if (service !== "") throw new WireError(status.HealthServiceUnknown);
      return { status: serving.now };
    },
    watch: ({ service }, context) =>
      watch(() => (service === "" ? serving.now : Serving.SERVICE_UNKNOWN), serving, context),
  };
}

/** Yields the current status and every change, until the call is cancelled. */
async function* watch(
  current: () => Serving,
  serving: ServingStatus,
  { signal }: CallContext,
): AsyncGenerator<HealthCheckResponse> {
  const changed = new WakeUp();
  const wake = (): void => changed.wake();
  const stopListening = [serving.onChange(wake), onAbort(signal, wake)];
  try {
    for (let sent: Serving | undefined; !signal.aborted; await changed.wait()) {
      const found = current();
      if (found === sent) continue;
      sent = found;
      yield { status: found };
    }
  } finally {
    for (const stop of stopListening) stop();
  }
  throw abortError(signal);
}
