/** Unary peer RPCs: the handler for requests from peers, and the forwarding of requests to the leader. */
import type { Answer, MemberRecord, Question } from "../../../proto/gen/internal/peer.js";
import { Code, status, WireError } from "../../../proto/status.js";
import { deadline, orAborted, pause } from "../../base/cancellation.js";
import { memberVersion } from "../../base/versions.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId } from "../raft/types.js";
import type { HashResult, Member, StateReader } from "../state/types.js";
import type { ReplicaLeases } from "./lease-renewal.js";
import type { MembershipChanges } from "./membership-changes.js";
import type { ChangeRequest } from "./membership-checks.js";
import type { Peers, WaitOptions } from "./types.js";

type ResponseKind = NonNullable<Answer["kind"]>;

interface PeerRequestHandlerOptions {
  readonly clusterId: bigint;
  readonly state: StateReader;
  readonly leases: ReplicaLeases;
  readonly membership: MembershipChanges;
  /** Hashes this member's stored data at a revision. Rejects with a WireError. */
  readonly hashKv: (revision: number) => Promise<HashResult>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Timeout for a membership change that another member forwarded. */
  readonly requestTimeoutMs: number;
}

/** Handles unary RPCs from peers. An expected failure is returned as a response with etcd's code and message. */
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
      case "stateMarks": {
        const marks = state.stateMarks().map(({ index, hash }) => ({ index: BigInt(index), hash }));
        return { $case: "stateMarks", value: { marks } };
      }
      case "hashKv": {
        const { hash, compactRevision } = await this.options.hashKv(Number(request.value.revision));
        return { $case: "hashKv", value: { hash, compactRevision: BigInt(compactRevision) } };
      }
    }
  }

  private async change(request: ChangeRequest): Promise<ResponseKind> {
    const { membership, clock, requestTimeoutMs } = this.options;
    const { signal, cancel } = deadline(clock, requestTimeoutMs);
    try {
      const { index, added } = await membership.decide(request, signal);
      const value = { index: BigInt(index), added: added === undefined ? undefined : toMemberRecord(added) };
      return { $case: "memberChange", value };
    } finally {
      cancel();
    }
  }

  private clusterView(): Extract<ResponseKind, { $case: "clusterView" }>["value"] {
    const { state, clusterId } = this.options;
    return {
      clusterId,
      members: state.members().map(toMemberRecord),
      clusterVersion: state.clusterVersion() ?? "",
      serverVersion: memberVersion,
      removed: [...state.removedMembers()],
    };
  }

  private failure(error: unknown): { code: number; message: string } {
    if (error instanceof WireError) return { code: error.code, message: error.message };
    this.options.logger.error("failed to handle a peer request", { error });
    return { code: Code.INTERNAL, message: error instanceof Error ? error.message : String(error) };
  }
}

function toMemberRecord({ id, name, peerUrls, clientUrls, learner }: Member): MemberRecord {
  return { id, name, peerUrls: [...peerUrls], clientUrls: [...clientUrls], learner };
}

/** Delay before retrying a call to the leader, in ms. etcd uses the same delay. */
const retryAfterMs = 50;

interface LeaderCallsOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "leader">;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly requestTimeoutMs: number;
  /** Timeout for one attempt, in case the leader disappears without closing its connection. */
  readonly askTimeoutMs: number;
}

interface LeaderCall<T> {
  /** Handles the call locally. Rejects with NotPrimaryLessor or LeaderChanged if this member is not, or stops being, the leader. */
  readonly here: () => Promise<T>;
  readonly request: Question;
  /** Extracts the result from a response. Returns undefined if the response is of the wrong kind. */
  readonly read: (reply: NonNullable<Answer["kind"]>) => T | undefined;
}

/**
 * Runs idempotent calls that only the leader can serve. The leader runs a call locally, and any other member forwards it to the leader.
 * While there is no leader or the leader is unreachable, the call is retried until the request timeout.
 */
export class LeaderCalls {
  private readonly options: LeaderCallsOptions;
  private closed = false;

  constructor(options: LeaderCallsOptions) {
    this.options = options;
  }

  /** Rejects with NoLeader, NotPrimaryLessor, Timeout, Stopped, or the leader's error. */
  async run<T>(call: LeaderCall<T>, { signal }: WaitOptions): Promise<T> {
    const { clock, core, requestTimeoutMs } = this.options;
    const deadlineMs = clock.monotonicMs() + requestTimeoutMs;
    for (;;) {
      if (this.closed) throw new WireError(status.Stopped);
      const { leader } = core;
      const failure = leader === undefined ? new WireError(status.NoLeader) : undefined;
      const outcome = failure ?? (await orAborted(this.attempt(call, leader), signal));
      if (!(outcome instanceof WireError)) return outcome.value;
      if (!isRetryable(outcome)) throw outcome;
      if (clock.monotonicMs() >= deadlineMs) throw leader === undefined ? outcome : finalError(outcome);
      await pause(clock, retryAfterMs, signal);
    }
  }

  close(): void {
    this.closed = true;
  }

  private async attempt<T>(
    call: LeaderCall<T>,
    leader: MemberId | undefined,
  ): Promise<WireError | { readonly value: T }> {
    const { memberId, peers, askTimeoutMs } = this.options;
    try {
      if (leader === undefined) return new WireError(status.NoLeader);
      if (leader === memberId) return { value: await call.here() };
      const { kind } = await peers.ask(leader, call.request, { timeoutMs: askTimeoutMs });
      if (kind?.$case === "failure") return failureToError(kind.value);
      const value = kind === undefined ? undefined : call.read(kind);
      return value === undefined ? new WireError(status.Timeout) : { value };
    } catch (error) {
      if (error instanceof WireError) return error;
      throw error;
    }
  }
}

/** Converts a failure response from the leader to a WireError. */
export function failureToError({ code, message }: { readonly code: number; readonly message: string }): WireError {
  const known = Object.values(Code).find((candidate) => candidate === code);
  return new WireError({ code: known ?? Code.UNKNOWN, message });
}

/** Whether to retry: leadership has changed, or the request may not have arrived. */
function isRetryable({ code, message }: WireError): boolean {
  if (message === status.Stopped.message) return false;
  return (
    code === Code.UNAVAILABLE || message === status.NotPrimaryLessor.message || message === status.NotLeader.message
  );
}

function finalError(error: WireError): WireError {
  return error.message === status.NotPrimaryLessor.message ? error : new WireError(status.Timeout);
}
