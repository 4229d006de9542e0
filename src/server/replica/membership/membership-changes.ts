/**
 * Adds, removes, updates and promotes members.
 *
 * The leader validates and proposes a change in one synchronous step, and only while no earlier change is pending. The membership cannot
 * change between validation and proposal, so the Raft core and the state machine agree that the change is valid. Other members forward the
 * request to the leader, and respond once they have applied the change themselves. A request that may have reached the leader is never
 * retried.
 */

import type { Answer, Question } from "../../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../../proto/status.js";
import { abortError, deadline, orAborted, pause } from "../../../base/async/cancellation.js";
import type { Clock } from "../../../runtime/clock.js";
import type { PeerStatus, RaftCore } from "../../raft/core.js";
import type { Membership, MembershipChange, RejectReason } from "../../raft/types.js";
import type { LowDisk } from "../../space/low-disk.js";
import type { Applied, CommandBody, Member, StateReader } from "../../state/types.js";
import type { AppliedWait } from "../applied-wait.js";
import { failureToError } from "../leadership/leader-calls.js";
import type { LeadershipTransfer } from "../leadership/leadership-transfer.js";
import type { LeadershipWaits } from "../leadership/leadership-waits.js";
import type { ReconfigurationRules, ReplicaLimits, ReplicaObserver } from "../options.js";
import type { MembershipControl, Peers, WaitOptions } from "../types.js";
import {
  type ChangeRequest,
  type ClusterStatus,
  checkHealth,
  type PeerProgress,
  type PreparedChange,
  prepareChange,
} from "./membership-checks.js";

export interface MembershipOptions {
  readonly memberId: bigint;
  readonly core: RaftCore;
  readonly lowDisk: Pick<LowDisk, "isPaused">;
  readonly state: StateReader;
  readonly peers: Pick<Peers, "ask" | "activeSinceMs">;
  readonly clock: Clock;
  readonly limits: Pick<ReplicaLimits, "heartbeatMs" | "requestTimeoutMs">;
  readonly rules: ReconfigurationRules;
  readonly appliedWait: AppliedWait;
  /** Proposes a change and returns its request id. */
  readonly proposeChange: (change: MembershipChange, body: CommandBody) => number;
  readonly leadership: Pick<LeadershipWaits, "during">;
  readonly transfer: Pick<LeadershipTransfer, "to">;
  readonly observer?: Pick<ReplicaObserver, "promotionDecided"> | undefined;
}

/** The result of a membership change. */
interface DecidedChange {
  /** Index of the change's log entry. */
  readonly index: number;
  /** The member that was added. */
  readonly added: Member | undefined;
}

/** The outcome of a proposed change. */
type ChangeOutcome =
  | { readonly kind: "applied"; readonly applied: Applied }
  | { readonly kind: "rejected"; readonly reason: RejectReason }
  | { readonly kind: "stopped" };

/** Interval at which a removed leader checks whether the other members have persisted its removal. */
const removalPollMs = 10;

export class MembershipChanges implements MembershipControl {
  private readonly options: MembershipOptions;
  /** Callbacks for the changes that this member proposed, by request id. */
  private readonly proposed = new Map<number, (outcome: ChangeOutcome) => void>();
  private closed = false;

  constructor(options: MembershipOptions) {
    this.options = options;
  }

  async add(
    member: { readonly peerUrls: readonly string[]; readonly learner: boolean },
    options: WaitOptions,
  ): Promise<Member> {
    const { added } = await this.change({ kind: "add", ...member }, options);
    // The leader's response always includes the added member.
    if (added === undefined) throw new WireError(status.Timeout);
    return added;
  }

  async remove(id: bigint, options: WaitOptions): Promise<void> {
    await this.change({ kind: "remove", id }, options);
  }

  async update(id: bigint, peerUrls: readonly string[], options: WaitOptions): Promise<void> {
    await this.change({ kind: "update", id, peerUrls }, options);
  }

  async promote(id: bigint, options: WaitOptions): Promise<void> {
    await this.change({ kind: "promote", id }, options);
  }

  transfer(to: bigint, options: WaitOptions): Promise<void> {
    return this.options.transfer.to(to, options);
  }

  /**
   * Validates and proposes a change, and waits until it is applied locally. A leader that removes itself also waits until the other members
   * have persisted the removal. Rejects with NotLeader if this member is not the leader; in that case nothing was proposed.
   */
  async decide(request: ChangeRequest, signal: AbortSignal): Promise<DecidedChange> {
    if (request.kind !== "promote") return this.decideChange(request, signal);
    const { observer } = this.options;
    try {
      const promoted = await this.decideChange(request, signal);
      observer?.promotionDecided(undefined);
      return promoted;
    } catch (error) {
      if (error instanceof WireError && !isNotLeader(error)) observer?.promotionDecided(error.message);
      throw error;
    }
  }

  private async decideChange(request: ChangeRequest, signal: AbortSignal): Promise<DecidedChange> {
    for (;;) {
      await this.earlierChangesApplied(signal);
      const prepared = prepareChange(request, this.getClusterStatus());
      const applied = unwrapOutcome(await this.propose(prepared, signal));
      if (applied !== undefined) {
        const outcome = toDecidedChange(applied, prepared);
        if (request.kind === "remove" && request.id === this.options.memberId)
          await this.waitForRemovalPersisted(signal);
        return outcome;
      }
      // Wait for an earlier change or a leadership transfer to finish.
      await pause(this.options.clock, this.options.limits.heartbeatMs, signal);
    }
  }

  /**
   * Returns the cluster status if a change can be proposed right now: this member is the leader, every earlier change is applied, and no
   * leadership transfer is in progress. The status is valid only until the caller yields.
   */
  statusForChange(): ClusterStatus | undefined {
    const { core } = this.options;
    if (this.closed || core.role !== "leader" || core.changePending || core.transferring) return undefined;
    return this.getClusterStatus();
  }

  /** The committed Raft configuration. Unlike the member list, it needs no read of the state file. */
  get membership(): Membership {
    return this.options.core.membership;
  }

  /** Returns the leader's view of a peer, or undefined if this member is not the leader or `id` is not one of its peers. */
  peerStatus(id: bigint): PeerStatus | undefined {
    return this.options.core.peer(id);
  }

  /**
   * Proposes a change that the caller has validated against {@link statusForChange} in the same synchronous step. Resolves to true once
   * the change is applied locally, and to false if it was not appended and must be validated again. Never retries.
   */
  async proposeOnce(prepared: PreparedChange, signal: AbortSignal): Promise<boolean> {
    const applied = unwrapOutcome(await this.propose(prepared, signal));
    if (applied?.result.kind === "failed") throw new WireError(applied.result.status);
    if (applied !== undefined && prepared.change.op === "promote") this.options.observer?.promotionDecided(undefined);
    return applied !== undefined;
  }

  /** Resolves the change whose entry was applied. Returns false if no change with this sequence number is waiting. */
  settle(sequence: number, applied: Applied): boolean {
    return this.end(sequence, { kind: "applied", applied });
  }

  /** Handles a rejection by the core. Returns false if the request is not a membership change. */
  rejected(requestId: number, reason: RejectReason): boolean {
    return this.end(requestId, { kind: "rejected", reason });
  }

  close(): void {
    this.closed = true;
    for (const requestId of this.proposed.keys()) this.end(requestId, { kind: "stopped" });
  }

  private async change(request: ChangeRequest, { signal }: WaitOptions): Promise<DecidedChange> {
    const { core, memberId, clock, limits, appliedWait } = this.options;
    const startedMs = clock.monotonicMs();
    for (;;) {
      this.assertOpen(signal);
      if (this.options.lowDisk.isPaused) throw new WireError(status.NoLeader);
      const { leader } = core;
      if (leader === undefined) this.waitOrRefuse(request, startedMs);
      else {
        const outcome = await this.decideAt(leader, request, signal);
        if (outcome !== undefined) {
          // A removed member may never apply its own removal, so do not wait in that case.
          const applies = request.kind !== "remove" || request.id !== memberId;
          if (applies) await orAborted(appliedWait.reached(outcome.index), signal);
          return outcome;
        }
      }
      await pause(clock, limits.heartbeatMs, signal);
    }
  }

  /**
   * Called while there is no leader. Throws if the change should fail instead of waiting for a leader. As in etcd, a promotion waits up to
   * the request timeout, and other changes wait until the caller cancels.
   */
  private waitOrRefuse(request: ChangeRequest, startedMs: number): void {
    const { clock, limits } = this.options;
    checkHealth(request, this.getClusterStatus());
    const waitedMs = clock.monotonicMs() - startedMs;
    if (request.kind === "promote" && waitedMs >= limits.requestTimeoutMs) throw new WireError(status.NoLeader);
  }

  /** Returns undefined if `leader`, which may be this member, turns out not to be the leader. A retry is then safe. */
  private async decideAt(
    leader: bigint,
    request: ChangeRequest,
    signal: AbortSignal,
  ): Promise<DecidedChange | undefined> {
    try {
      if (leader === this.options.memberId) return await this.decide(request, signal);
      return await this.forwardToLeader(leader, request, signal);
    } catch (error) {
      if (isNotLeader(error)) return undefined;
      throw error;
    }
  }

  private async forwardToLeader(leader: bigint, request: ChangeRequest, signal: AbortSignal): Promise<DecidedChange> {
    const response = await this.callLeader(leader, request, signal);
    if (response === "applied") return { index: this.options.core.appliedIndex, added: undefined };
    const { kind } = response;
    if (kind?.$case === "failure") throw failureToError(kind.value);
    if (kind?.$case !== "memberChange") throw new WireError(status.Timeout);
    return { index: Number(kind.value.index), added: kind.value.added };
  }

  /**
   * Sends the request to the leader. A leader that is being removed may close the link before its response arrives. Returns "applied" if
   * the call fails but this member has applied the requested removal in the meantime.
   */
  private async callLeader(leader: bigint, request: ChangeRequest, signal: AbortSignal): Promise<Answer | "applied"> {
    const { peers, state, limits } = this.options;
    const isRemovalApplied = (): boolean => !this.closed && request.kind === "remove" && state.isRemoved(request.id);
    const wasRemovalApplied = isRemovalApplied();
    try {
      return await orAborted(peers.ask(leader, toPeerRequest(request), { timeoutMs: limits.requestTimeoutMs }), signal);
    } catch (error) {
      if (signal.aborted || !(error instanceof WireError)) throw error;
      if (!wasRemovalApplied && isRemovalApplied()) return "applied";
      // The leader may have received the request, so do not retry it.
      throw new WireError(status.TimeoutDueToConnectionLost, { cause: error });
    }
  }

  /**
   * Waits until a majority of the remaining voters has persisted this leader's removal. The wait is needed because the client may destroy
   * this machine as soon as it gets the response. Stops waiting if this member loses its quorum or the request timeout passes. The removal
   * stays applied either way.
   */
  private async waitForRemovalPersisted(signal: AbortSignal): Promise<void> {
    const { core, clock, limits } = this.options;
    const endMs = clock.monotonicMs() + limits.requestTimeoutMs;
    while (!this.closed && core.role === "leader" && clock.monotonicMs() < endMs) {
      await pause(clock, removalPollMs, signal);
    }
  }

  /** Waits until every earlier change is applied locally. Rejects with NotLeader if this member is not the leader. */
  private async earlierChangesApplied(signal: AbortSignal): Promise<void> {
    const { core, clock, limits } = this.options;
    for (;;) {
      this.assertOpen(signal);
      if (core.role !== "leader") throw new WireError(status.NotLeader);
      if (!core.changePending && !core.transferring) return;
      await pause(clock, limits.heartbeatMs, signal);
    }
  }

  /** Passes the change to the Raft core synchronously. The core rejects the change if another change was appended first. */
  private async propose({ change, body }: PreparedChange, signal: AbortSignal): Promise<ChangeOutcome> {
    const requestId = this.options.proposeChange(change, body);
    const outcome = new Promise<ChangeOutcome>((resolve) => this.proposed.set(requestId, resolve));
    try {
      return await orAborted(this.outlastLeadership(outcome), signal);
    } finally {
      // Also settles `outcome` after a cancellation, which releases its place among the waits for leadership.
      this.end(requestId, { kind: "stopped" });
    }
  }

  /**
   * After this member has lost leadership, the next leader may commit the change or overwrite it. An overwritten change is never applied, so
   * the wait then ends at the request timeout, with an unknown outcome.
   */
  private async outlastLeadership(outcome: Promise<ChangeOutcome>): Promise<ChangeOutcome> {
    const { leadership, clock, limits } = this.options;
    const asLeader = await leadership.during(outcome, status.LeaderChanged).catch(() => undefined);
    if (asLeader !== undefined) return asLeader;
    const { signal, cancel } = deadline(clock, limits.requestTimeoutMs);
    return orAborted(outcome, signal).finally(cancel);
  }

  private end(requestId: number, outcome: ChangeOutcome): boolean {
    const resolve = this.proposed.get(requestId);
    this.proposed.delete(requestId);
    resolve?.(outcome);
    return resolve !== undefined;
  }

  private getClusterStatus(): ClusterStatus {
    const { core, state, memberId, rules, peers, clock } = this.options;
    const nowMs = clock.monotonicMs();
    return {
      members: state.members(),
      isRemoved: (id) => state.isRemoved(id),
      self: memberId,
      rules,
      activeForMs: (id) => {
        const sinceMs = peers.activeSinceMs(id);
        return sinceMs === undefined ? undefined : nowMs - sinceMs;
      },
      progress: core.role === "leader" ? { lastIndex: core.lastIndex, of: (id) => this.getProgress(id) } : undefined,
      nowSeconds: Math.floor(clock.wallMs() / 1000),
    };
  }

  private getProgress(id: bigint): PeerProgress | undefined {
    const peer = this.options.core.peer(id);
    // A learner that is low on disk space is not ready for promotion, even if it has caught up.
    if (peer?.diskLow === true) return undefined;
    return peer && { match: peer.match, silentMs: peer.lastActiveTicks * this.options.limits.heartbeatMs };
  }

  private assertOpen(signal: AbortSignal): void {
    if (this.closed) throw new WireError(status.Stopped);
    if (signal.aborted) throw abortError(signal);
  }
}

/** Returns the applied entry, or undefined if the change should be retried. Throws if it failed permanently. */
function unwrapOutcome(outcome: ChangeOutcome): Applied | undefined {
  if (outcome.kind === "applied") return outcome.applied;
  if (outcome.kind === "stopped") throw new WireError(status.Stopped);
  switch (outcome.reason) {
    case "changePending":
    case "transferring":
    // The validation used an older configuration than the Raft core has, so validate again.
    case "changeInvalid":
      return undefined;
    case "noLeader":
    case "leaderChanged":
      throw new WireError(status.NotLeader);
    case "tooManyUncommitted":
    case "tooManyUnapplied":
      throw new WireError(status.TooManyRequests);
    case "noSpace":
      throw new WireError(status.NoSpace);
  }
}

function toDecidedChange({ index, result }: Applied, { change }: PreparedChange): DecidedChange {
  if (result.kind === "failed") throw new WireError(result.status);
  const members = result.response.kind === "members" ? result.response.members : [];
  return { index, added: members.find(({ id }) => id === change.member) };
}

function toPeerRequest(request: ChangeRequest): Question {
  switch (request.kind) {
    case "add": {
      const { peerUrls, learner } = request;
      return { kind: { $case: "memberAdd", value: { peerUrls: [...peerUrls], learner } } };
    }
    case "remove":
      return { kind: { $case: "memberRemove", value: { id: request.id } } };
    case "update":
      return { kind: { $case: "memberUpdate", value: { id: request.id, peerUrls: [...request.peerUrls] } } };
    case "promote":
      return { kind: { $case: "memberPromote", value: { id: request.id } } };
  }
}

function isNotLeader(error: unknown): boolean {
  return error instanceof WireError && error.message === status.NotLeader.message;
}
