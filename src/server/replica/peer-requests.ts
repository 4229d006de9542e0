/** Handles unary RPCs from peers. An expected failure is returned as a response with etcd's code and message. */
import type { Answer, MemberRecord, Question, SpaceAnswer } from "../../../proto/gen/internal/peer.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { deadline } from "../../base/async/cancellation.js";
import { errorMessage } from "../../base/error-values.js";
import type { LogEnd } from "../../base/revisions/log-end.js";
import { memberVersion } from "../../base/versions.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { HashResult, Member, StateReader } from "../state/types.js";
import type { BackupAccess } from "./backup-access.js";
import type { ReplicaLeases } from "./leases/lease-renewal.js";
import type { LostEntries } from "./lost-entries.js";
import type { MembershipChanges } from "./membership/membership-changes.js";
import type { ChangeRequest } from "./membership/membership-checks.js";

type ResponseKind = NonNullable<Answer["kind"]>;

interface PeerRequestHandlerOptions {
  readonly clusterId: bigint;
  readonly state: StateReader;
  readonly leases: ReplicaLeases;
  readonly members: MembershipChanges;
  /** Hashes this member's stored data at a revision. Rejects with a WireError. */
  readonly hashKv: (revision: number) => Promise<HashResult>;
  readonly backup: Pick<BackupAccess, "state">;
  readonly lostEntries: Pick<LostEntries, "receive">;
  readonly logEnd: () => LogEnd;
  readonly spaceReport: () => SpaceAnswer;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Timeout for a membership change that another member forwarded. */
  readonly requestTimeoutMs: number;
}

export class PeerRequestHandler {
  private readonly options: PeerRequestHandlerOptions;

  constructor(options: PeerRequestHandlerOptions) {
    this.options = options;
  }

  /**
   * Handles one request. Never rejects. `from` is undefined for a non-member, which may request only the cluster view (the cluster id,
   * members and versions).
   */
  async reply(from: bigint | undefined, { kind: request }: Question): Promise<Answer> {
    try {
      if (request === undefined) throw new WireError(status.UnknownMethod);
      if (from === undefined && request.$case !== "clusterView") {
        throw new WireError({
          code: Code.PERMISSION_DENIED,
          message: "only cluster members may send this peer request",
        });
      }
      if (from !== undefined && request.$case === "clusterView") this.options.lostEntries.receive(from, request.value);
      return { kind: await this.dispatch(request) };
    } catch (error) {
      return { kind: { $case: "failure", value: this.failure(error) } };
    }
  }

  private async dispatch(request: NonNullable<Question["kind"]>): Promise<ResponseKind> {
    const { leases, state } = this.options;
    switch (request.$case) {
      case "clusterView":
        return { $case: "clusterView", value: this.clusterView() };
      case "leaseRenew": {
        const ttlSeconds = await leases.renewAsLeader(request.value.id);
        return { $case: "leaseRenew", value: { ttlSeconds: BigInt(ttlSeconds) } };
      }
      case "leaseTime": {
        const { remainingSeconds, grantedSeconds } = await leases.timeToLiveAsLeader(request.value.id);
        const value = { remainingSeconds: BigInt(remainingSeconds), grantedSeconds: BigInt(grantedSeconds) };
        return { $case: "leaseTime", value };
      }
      case "memberAdd":
        return this.change({ kind: "add", ...request.value });
      case "memberRemove":
        return this.change({ kind: "remove", ...request.value });
      case "memberUpdate":
        return this.change({ kind: "update", ...request.value });
      case "memberPromote":
        return this.change({ kind: "promote", ...request.value });
      case "space":
        return { $case: "space", value: this.options.spaceReport() };
      case "stateMarks": {
        const marks = state.stateMarks().map(({ index, hash }) => ({ index: BigInt(index), hash }));
        return { $case: "stateMarks", value: { marks } };
      }
      // A member that has CAs handles this request before it reaches the replica.
      case "ca":
        throw new WireError(status.UnknownMethod);
      case "backup":
        return { $case: "backup", value: await this.options.backup.state(request.value) };
      case "hashKv": {
        const { hash, compactRevision } = await this.options.hashKv(Number(request.value.revision));
        return { $case: "hashKv", value: { hash, compactRevision: BigInt(compactRevision) } };
      }
    }
  }

  private async change(request: ChangeRequest): Promise<ResponseKind> {
    const { members, clock, requestTimeoutMs } = this.options;
    const { signal, cancel } = deadline(clock, requestTimeoutMs);
    try {
      const { index, added } = await members.decide(request, signal);
      const value = { index: BigInt(index), added: added === undefined ? undefined : toMemberRecord(added) };
      return { $case: "memberChange", value };
    } finally {
      cancel();
    }
  }

  private clusterView(): Extract<ResponseKind, { $case: "clusterView" }>["value"] {
    const { state, clusterId } = this.options;
    const { term, index, revision, revisionMax } = this.options.logEnd();
    return {
      clusterId,
      members: state.members().map(toMemberRecord),
      clusterVersion: state.clusterVersion() ?? "",
      serverVersion: memberVersion,
      removed: [...state.removedMembers()],
      // The transport adds its connections.
      connected: [],
      logEnd: {
        term: BigInt(term),
        index: BigInt(index),
        revision: BigInt(revision),
        revisionMax: BigInt(revisionMax),
      },
    };
  }

  private failure(error: unknown): { code: number; message: string } {
    if (error instanceof WireError) return { code: error.code, message: error.message };
    this.options.logger.error("failed to handle a peer request", { error });
    return { code: Code.INTERNAL, message: errorMessage(error) };
  }
}

function toMemberRecord({ id, name, peerUrls, clientUrls, learner }: Member): MemberRecord {
  return { id, name, peerUrls: [...peerUrls], clientUrls: [...clientUrls], learner };
}
