/** The Maintenance service, and the standard health service, whose answer a defragmentation may change. */
import { createHash } from "node:crypto";
import {
  type HealthCheckResponse,
  HealthCheckResponse_ServingStatus as Serving,
} from "../../../proto/gen/etcd/health.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { onAbort } from "../../base/abort.js";
import { formatShortage } from "../../base/disk-shortage.js";
import { invariant } from "../../base/invariant.js";
import {
  fit,
  fullVersion,
  memberVersion,
  parseMinor,
  serverVersion,
  storageVersionIn,
  versionForClients,
  versionFromClient,
} from "../../base/versions.js";
import type { SnapshotStream } from "../replica/types.js";
import { abortErrorOr, CallOptions, WakeUp } from "../replica/waiting.js";
import type { Alarm } from "../state/types.js";
import type { GuardedDependencies } from "./dependencies.js";
import { quotaBytes } from "./quota.js";
import { type CallContext, type HealthHandlers, headerAt, headerNow, type MaintenanceHandlers } from "./types.js";

export function createMaintenance(deps: GuardedDependencies, serving: ServingStatus): MaintenanceHandlers {
  const { replica, guard, limits } = deps;
  const transfers = new Set<object>();
  return {
    alarm: (request, context) => alarm(deps, request, context),
    status: async (_request, context) => {
      await guard.user(context);
      return statusNow(deps);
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
    hashKv: async (request, context) => {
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

/** Values that the API does not define are refused: every entry of the log must be applicable. */
async function alarm(
  { replica, guard }: GuardedDependencies,
  request: rpc.AlarmRequest,
  context: CallContext,
): Promise<rpc.AlarmResponse> {
  const known = isOneOf(rpc.AlarmRequest_AlarmAction, request.action) && isOneOf(rpc.AlarmType, request.alarm);
  if (!known) throw new WireError(status.InvalidAlarm);
  const options = new CallOptions(context, await guard.caller(context));
  const { revision, response } = await replica.propose<"alarm">({ $case: "alarm", value: request }, options);
  const alarms = response.alarms.map(({ memberId, type }) => ({ memberID: memberId, alarm: rpc.AlarmType[type] }));
  return { header: headerAt(replica, revision), alarms };
}

function isOneOf(names: Readonly<Record<string, number>>, value: number): boolean {
  return Object.values(names).includes(value);
}

/** Answered from this member alone, also while there is no leader. A paused member names none, since it follows none. */
function statusNow({ replica, limits }: GuardedDependencies): rpc.StatusResponse {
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
    storageVersion: storageVersionIn(replica.state.clusterVersion()),
    dbSizeQuota: BigInt(quotaBytes(limits.quotaBackendBytes)),
    downgradeInfo: { enabled: target !== undefined, targetVersion: target ?? "" },
  };
}

/** An alarm in protobuf's text form, which etcd shows among the errors: zero fields are left out. */
function alarmText({ memberId, type }: Alarm): string {
  return memberId === 0n ? `alarm:${type}` : `memberID:${memberId} alarm:${type}`;
}

/** Revision 0 means the current one. A negative one never existed, so it counts as compacted. */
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

/** As in etcd. */
const blobBytes = 32_768;
/** So much is read at once. */
const pieceBytes = 8 * blobBytes;

/** Snapshots that clients may read or wait for at the same time. */
const transfersMax = 16;

/** Streams the state in blobs, followed by the SHA-256 of them all. `transfers` counts those of all calls. */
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
    // A stalled client never resumes this generator.
    onAbort(stream.signal, () => transfers.delete(slot));
    yield* blobsOf(stream, storageVersionIn(replica.state.clusterVersion()), context);
  } finally {
    stream?.close();
    transfers.delete(slot);
  }
}

async function* blobsOf(
  stream: SnapshotStream,
  version: string,
  { signal }: CallContext,
): AsyncGenerator<rpc.SnapshotResponse> {
  const digest = createHash("sha256");
  for (let remaining = stream.sizeBytes; remaining > 0; ) {
    const piece = new Uint8Array(Math.min(pieceBytes, remaining));
    const bytes = await stream.read(piece);
    invariant(bytes === piece.length, "a snapshot is shorter than announced", { bytes, remaining });
    digest.update(piece);
    for (let at = 0; at < piece.length; at += blobBytes) {
      if (signal.aborted) throw abortErrorOr(signal, status.Canceled);
      const blob = piece.subarray(at, at + blobBytes);
      remaining -= blob.length;
      yield message(remaining, blob, version);
    }
  }
  yield message(0, digest.digest(), version);
}

function message(remainingBytes: number, blob: Uint8Array, version: string): rpc.SnapshotResponse {
  return { header: undefined, remainingBytes: BigInt(remainingBytes), blob, version };
}

/** Checks whether the cluster can go back one minor version, prepares that, or cancels it. */
async function downgrade(
  deps: GuardedDependencies,
  request: rpc.DowngradeRequest,
  context: CallContext,
): Promise<rpc.DowngradeResponse> {
  const { replica, guard } = deps;
  await guard.admin(context);
  switch (request.action) {
    case rpc.DowngradeRequest_DowngradeAction.VALIDATE:
      await validate(deps, request.version, context);
      return { header: headerNow(replica), version: clusterVersion(deps) };
    case rpc.DowngradeRequest_DowngradeAction.ENABLE: {
      const target = await validate(deps, request.version, context);
      return propose(deps, { ...request, version: target }, context);
    }
    case rpc.DowngradeRequest_DowngradeAction.CANCEL:
      return propose(deps, request, context);
  }
  // The wire can carry values that the enum does not have.
  throw new WireError(status.UnknownMethod);
}

async function propose(
  deps: GuardedDependencies,
  value: rpc.DowngradeRequest,
  context: CallContext,
): Promise<rpc.DowngradeResponse> {
  const options = new CallOptions(context, await deps.guard.caller(context));
  const { revision } = await deps.replica.propose<"none">({ $case: "downgrade", value }, options);
  return { header: headerAt(deps.replica, revision), version: clusterVersion(deps) };
}

/**
 * The members' version that a client means, as it goes into the log. It must be exactly one minor version below the cluster's, and no
 * lower than this member can still take part in.
 */
async function validate(deps: GuardedDependencies, text: string, { signal }: CallContext): Promise<string> {
  const target = versionFromClient(text);
  if (target === undefined) throw new WireError(status.WrongDowngradeVersionFormat);
  // This member may lag behind.
  await deps.replica.linearizableRead({ signal });
  const current = parseMinor(deps.replica.state.clusterVersion() ?? "");
  if (current === undefined) throw new WireError(status.ClusterVersionUnavailable);
  const isOneBelow = target === fullVersion({ major: current.major, minor: current.minor - 1 });
  if (!isOneBelow || fit(memberVersion, target) !== "fits") throw new WireError(status.InvalidDowngradeTargetVersion);
  if (deps.replica.state.downgradeTarget() !== undefined) throw new WireError(status.DowngradeInProcess);
  return target;
}

/** The cluster's version as clients hear it, as `major.minor`, the form that 3.6 and later answer with. */
function clusterVersion({ replica }: GuardedDependencies): string {
  const current = parseMinor(versionForClients(replica.state.clusterVersion()) ?? "");
  return current === undefined ? "" : `${current.major}.${current.minor}`;
}

/** What the health service says of this member: it may have to say "not serving" during a defragmentation or a pause. */
export class ServingStatus {
  private pauses = 0;
  private readonly listeners = new Set<() => void>();

  get now(): Serving {
    return this.pauses === 0 ? Serving.SERVING : Serving.NOT_SERVING;
  }

  /** Not serving until `work` has settled. */
  async suspendedFor<T>(work: Promise<T>): Promise<T> {
    this.change(1);
    try {
      return await work;
    } finally {
      this.change(-1);
    }
  }

  /** Returns what removes the listener. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Counts a reason not to serve, or its end. */
  change(by: 1 | -1): void {
    this.pauses += by;
    for (const listener of this.listeners) listener();
  }
}

/** The standard gRPC health service. The server knows one service, with an empty name: itself. */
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

/** The current status and each change of it, until the caller leaves. */
async function* watch(
  current: () => Serving,
  serving: ServingStatus,
  { signal }: CallContext,
): AsyncGenerator<HealthCheckResponse> {
  const news = new WakeUp();
  const wake = (): void => news.wake();
  const stopListening = [serving.onChange(wake), onAbort(signal, wake)];
  try {
    for (let sent: Serving | undefined; !signal.aborted; await news.wait()) {
      const found = current();
      if (found === sent) continue;
      sent = found;
      yield { status: found };
    }
  } finally {
    for (const stop of stopListening) stop();
  }
  throw abortErrorOr(signal, status.Canceled);
}
