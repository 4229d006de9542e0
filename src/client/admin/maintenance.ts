/** Implements `client.maintenance`: status, hashes, alarms, defragmentation, snapshots, leadership transfer and downgrades. */

import type { ReadableStream } from "node:stream/web";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { nodeCrypto, nodeWebStreams } from "../../base/lazy-builtins.js";
import type { Bytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import { alarmAs, maintenanceMethods, streamMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { errorFacts, isEtcdError, SnapshotError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { copyBytes, toHeader, toRevision, toSafeNumber } from "../kv/convert.js";
import type { RevisionInput } from "../kv/key-value.js";
import type {
  Alarm,
  Downgrade,
  Hash,
  HashKv,
  Maintenance,
  MemberStatus,
  SavedSnapshot,
  SnapshotDownload,
  SnapshotOptions,
} from "./admin-types.js";

const { GET, DEACTIVATE } = rpc.AlarmRequest_AlarmAction;
const { VALIDATE, ENABLE, CANCEL } = rpc.DowngradeRequest_DowngradeAction;
const { NONE, NOSPACE, CORRUPT } = rpc.AlarmType;

export class MaintenanceCalls implements Maintenance {
  readonly downgrade: Downgrade;
  private readonly calls: Calls;

  constructor(calls: Calls) {
    this.calls = calls;
    this.downgrade = downgrades(calls);
  }

  async status(options: CallOptions = {}): Promise<MemberStatus> {
    const reply = await this.calls.unary(maintenanceMethods.status, {}, options);
    return withJson({
      header: toHeader(reply.header),
      version: reply.version,
      storageVersion: reply.storageVersion,
      dbSize: toSafeNumber(reply.dbSize),
      dbSizeInUse: toSafeNumber(reply.dbSizeInUse),
      dbSizeQuota: toSafeNumber(reply.dbSizeQuota),
      leader: reply.leader === 0n ? undefined : reply.leader,
      raftIndex: reply.raftIndex,
      raftTerm: reply.raftTerm,
      raftAppliedIndex: reply.raftAppliedIndex,
      learner: reply.isLearner,
      errors: reply.errors,
      downgradeTo: reply.downgradeInfo?.enabled === true ? reply.downgradeInfo.targetVersion : undefined,
    });
  }

  async hash(options: CallOptions = {}): Promise<Hash> {
    const { header, hash } = await this.calls.unary(maintenanceMethods.hash, {}, options);
    return { header: toHeader(header), hash };
  }

  async hashKv(options: CallOptions & { readonly revision?: RevisionInput | undefined } = {}): Promise<HashKv> {
    const request = { revision: toRevision(options.revision ?? 0n) };
    const reply = await this.calls.unary(maintenanceMethods.hashKV, request, options);
    const { hash, compactRevision, hashRevision } = reply;
    return withJson({ header: toHeader(reply.header), hash, compactRevision, hashRevision });
  }

  async alarms(options: CallOptions = {}): Promise<Alarm[]> {
    const reply = await this.calls.unary(maintenanceMethods.alarm, { action: GET, alarm: NONE }, options);
    return reply.alarms.flatMap(({ memberID, alarm }) => toAlarms(memberID, alarm));
  }

  async disarm(alarms: Alarm | readonly Alarm[], options: CallOptions = {}): Promise<Alarm[]> {
    const disarmed: Alarm[] = [];
    for (const { memberId, alarm } of [alarms].flat()) {
      const kind = alarm === "nospace" ? NOSPACE : CORRUPT;
      const request = { action: DEACTIVATE, memberID: memberId, alarm: kind };
      const reply = await this.calls.unary(alarmAs["maintenance.disarm"], request, options);
      disarmed.push(...reply.alarms.flatMap((each) => toAlarms(each.memberID, each.alarm)));
    }
    return disarmed;
  }

  async defragment(options: CallOptions = {}): Promise<void> {
    await this.calls.unary(maintenanceMethods.defragment, {}, options);
  }

  snapshot(options: SnapshotOptions = {}): SnapshotDownload {
    return new Download(this.calls, options);
  }

  /** Targets the leader by default, because only the leader can transfer leadership. */
  async moveLeader(memberId: bigint, options: CallOptions = {}): Promise<void> {
    await this.calls.unary(
      maintenanceMethods.moveLeader,
      { targetID: memberId },
      { ...options, target: options.target ?? "leader" },
    );
  }
}

/** Implements `maintenance.downgrade`. These calls can go to any member, since all members agree on the cluster version. */
function downgrades(calls: Calls): Downgrade {
  const send = async (request: rpc.DowngradeRequest, options?: CallOptions): Promise<string> =>
    (await calls.unary(maintenanceMethods.downgrade, request, options)).version;
  return {
    validate: (version, options) => send({ action: VALIDATE, version }, options),
    enable: (version, options) => send({ action: ENABLE, version }, options),
    cancel: (options) => send({ action: CANCEL, version: "" }, options),
  };
}

function toAlarms(memberId: bigint, alarm: rpc.AlarmType): Alarm[] {
  switch (alarm) {
    case NOSPACE:
      return [withJson({ memberId, alarm: "nospace" })];
    case CORRUPT:
      return [withJson({ memberId, alarm: "corrupt" })];
    case NONE:
      return [];
  }
}

/** Snapshot metadata, filled in during the download. */
interface SnapshotMetadata {
  sizeBytes: number;
  sha256: string;
  version: string;
}

class Download implements SnapshotDownload {
  private readonly calls: Calls;
  private readonly options: SnapshotOptions;

  constructor(calls: Calls, options: SnapshotOptions) {
    this.calls = calls;
    this.options = options;
  }

  [Symbol.asyncIterator](): AsyncIterator<Bytes> {
    return this.run({ sizeBytes: 0, sha256: "", version: "" });
  }

  stream(): ReadableStream<Bytes> {
    const parts = this[Symbol.asyncIterator]();
    return new (nodeWebStreams().ReadableStream)<Bytes>({
      pull: async (controller) => {
        const next = (await parts.next()) as IteratorResult<Bytes, undefined>;
        if (next.done === true) controller.close();
        else controller.enqueue(next.value);
      },
      cancel: async () => {
        await parts.return?.();
      },
    });
  }

  async save(file: string): Promise<SavedSnapshot> {
    const details: SnapshotMetadata = { sizeBytes: 0, sha256: "", version: "" };
    // Temporary files have unique names, so that concurrent downloads can save to the same path. The last to finish wins.
    await writeAtomically(file, `.${nodeCrypto().randomUUID()}.part`, async (pendingFile) => {
      for await (const part of this.run(details)) await pendingFile.write(part);
    });
    return { file, ...details };
  }

  private run(details: SnapshotMetadata): AsyncGenerator<Bytes> {
    const responses = this.calls.serverStream(streamMethods.snapshot, {}, this.options);
    return verifiedSnapshot(responses, details, this.options.onProgress);
  }
}

/** Length of the trailing SHA-256 digest, which covers all preceding bytes of a snapshot. */
const digestBytes = 32;

/** Yields all bytes of a snapshot, including the digest. Rejects at the end if the digest does not match. */
export async function* verifiedSnapshot(
  responses: AsyncIterable<rpc.SnapshotResponse>,
  details: SnapshotMetadata = { sizeBytes: 0, sha256: "", version: "" },
  onProgress?: SnapshotOptions["onProgress"],
): AsyncGenerator<Bytes> {
  const hash = nodeCrypto().createHash("sha256");
  /** The last 32 bytes received. They may be the digest, so they are not hashed until more data arrives. */
  let tail = Buffer.alloc(0);
  try {
    for await (const { blob, remainingBytes, version } of responses) {
      const seen = Buffer.concat([tail, blob]);
      const split = Math.max(0, seen.length - digestBytes);
      hash.update(seen.subarray(0, split));
      tail = seen.subarray(split);
      details.sizeBytes += blob.length;
      details.version = version;
      onProgress?.({ receivedBytes: details.sizeBytes, remainingBytes: toSafeNumber(remainingBytes) });
      yield copyBytes(blob);
    }
  } catch (error) {
    throw interruptedError(error, details.sizeBytes);
  }
  const digest = hash.digest();
  if (tail.length !== digestBytes || !digest.equals(tail)) throw corruptSnapshotError(details.sizeBytes);
  details.sha256 = digest.toString("hex");
}

/** Wraps the error of an interrupted download in a SnapshotError. If no data was received, returns the error unchanged. */
function interruptedError(error: unknown, receivedBytes: number): unknown {
  if (!isEtcdError(error) || receivedBytes === 0) return error;
  const message = `the snapshot download was interrupted after ${receivedBytes} bytes: ${error.message}`;
  return new SnapshotError(message, receivedBytes, { ...errorFacts(error), cause: error });
}

function corruptSnapshotError(receivedBytes: number): SnapshotError {
  return new SnapshotError(
    `the downloaded snapshot (${receivedBytes} bytes) does not match its SHA-256 checksum`,
    receivedBytes,
    {
      code: "SnapshotCorrupt",
      grpcStatus: Code.DATA_LOSS,
      retryable: true,
    },
  );
}
