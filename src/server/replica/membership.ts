/**
 * Membership changes: how they are decided, which links follow from them, and what a removed member does. The leader
 * checks and proposes one change at a time, in one synchronous step and while no earlier change is under way, so that
 * core and state machine agree that it is valid. Every other member asks the leader, and answers its client once it has
 * applied the change itself. A question that the leader may have heard is not repeated.
 */
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../proto/status.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId, MembershipChange, RejectReason } from "../raft/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { Applied, CommandBody, Member, StateReader } from "../state/types.js";
import {
  type ChangeRequest,
  type ClusterFacts,
  checkHealth,
  type PeerProgress,
  type PreparedChange,
  prepareChange,
} from "./membership-checks.js";
import type { ReconfigurationRules, ReplicaObserver } from "./options.js";
import type { AppliedWait } from "./proposals.js";
import { failureOf } from "./questions.js";
import type { MembershipControl, PeerAddress, Peers, WaitOptions } from "./types.js";
import { abortError, orAborted, pause } from "./waiting.js";

export interface MembershipOptions {
  readonly memberId: bigint;
  readonly core: RaftCore;
  /** Whether this member is paused for lack of disk space. */
  readonly isPaused: () => boolean;
  readonly state: StateReader;
  readonly peers: Pick<Peers, "ask" | "activeSinceMs">;
  readonly clock: Clock;
  readonly heartbeatMs: number;
  readonly requestTimeoutMs: number;
  readonly rules: ReconfigurationRules;
  readonly applied: AppliedWait;
  /** Proposes a change; returns the number of the request. */
  readonly proposeChange: (change: MembershipChange, body: CommandBody) => number;
  readonly transfer: MembershipControl["transfer"];
  readonly observer?: Pick<ReplicaObserver, "promotionDecided"> | undefined;
}

/** A change that this member decided as the leader. */
interface DecidedChange {
  /** Of the change's entry. */
  readonly index: number;
  /** The member that was added. */
  readonly added: Member | undefined;
}

/** What a proposed change came to. */
type ChangeOutcome =
  | { readonly kind: "applied"; readonly applied: Applied }
  | { readonly kind: "rejected"; readonly reason: RejectReason }
  | { readonly kind: "stopped" };

/** Time between two looks of a removed leader whether the others know. */
const removalPollMs = 10;

export class MembershipChanges implements MembershipControl {
  private readonly options: MembershipOptions;
  /** Changes that this member proposed, by the number of the request. */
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
    // The leader names the member that it added.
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
    return this.options.transfer(to, options);
  }

  /**
   * Checks, proposes and waits until the change is applied here; a leader that removes itself, until others know of it.
   * Rejects with NotLeader if this member does not lead: then nothing was proposed.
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
      const prepared = prepareChange(request, this.facts());
      const applied = appliedOf(await this.propose(prepared, signal));
      if (applied !== undefined) {
        const outcome = decided(applied, prepared);
        if (request.kind === "remove" && request.id === this.options.memberId) await this.othersKnow(signal);
        return outcome;
      }
      // An earlier change, or the end of a transfer, has to be waited for.
      await pause(this.options.clock, this.options.heartbeatMs, signal);
    }
  }

  /** An entry that this member proposed was applied; false if it is no change that waits. */
  settle(sequence: number, applied: Applied): boolean {
    return this.end(sequence, { kind: "applied", applied });
  }

  /** The core did not append the request; false if that is no change. */
  rejected(requestId: number, reason: RejectReason): boolean {
    return this.end(requestId, { kind: "rejected", reason });
  }

  close(): void {
    this.closed = true;
    for (const requestId of this.proposed.keys()) this.end(requestId, { kind: "stopped" });
  }

  private async change(request: ChangeRequest, { signal }: WaitOptions): Promise<DecidedChange> {
    const { core, memberId, clock, heartbeatMs, applied } = this.options;
    const askedMs = clock.monotonicMs();
    for (;;) {
      this.assertOpen(signal);
      if (this.options.isPaused()) throw new WireError(status.NoLeader);
      const { leader } = core;
      if (leader === undefined) this.waitOrRefuse(request, askedMs);
      else {
        const outcome = await (leader === memberId
          ? this.decideHere(request, signal)
          : this.ask(leader, request, signal));
        if (outcome !== undefined) {
          // A removed member may never apply its own removal.
          const applies = request.kind !== "remove" || request.id !== memberId;
          if (applies) await orAborted(applied.reached(outcome.index), signal);
          return outcome;
        }
      }
      await pause(clock, heartbeatMs, signal);
    }
  }

  /**
   * There is no leader. As in etcd, a promotion waits up to the request timeout for one, and other changes as long as
   * their callers.
   */
  private waitOrRefuse(request: ChangeRequest, askedMs: number): void {
    const { clock, requestTimeoutMs } = this.options;
    checkHealth(request, this.facts());
    const waitedMs = clock.monotonicMs() - askedMs;
    if (request.kind === "promote" && waitedMs >= requestTimeoutMs) throw new WireError(status.NoLeader);
  }

  /** Undefined if this member no longer leads. */
  private async decideHere(request: ChangeRequest, signal: AbortSignal): Promise<DecidedChange | undefined> {
    try {
      return await this.decide(request, signal);
    } catch (error) {
      if (isNotLeader(error)) return undefined;
      throw error;
    }
  }

  /** Undefined if that member does not lead, so that nothing can have happened. */
  private async ask(leader: bigint, request: ChangeRequest, signal: AbortSignal): Promise<DecidedChange | undefined> {
    const answer = await this.answerOf(leader, request, signal);
    if (answer === "applied") return { index: this.options.core.appliedIndex, added: undefined };
    const { kind } = answer;
    if (kind?.$case === "failure") {
      const failure = failureOf(kind.value);
      if (isNotLeader(failure)) return undefined;
      throw failure;
    }
    if (kind?.$case !== "memberChange") throw new WireError(status.Timeout);
    return answered(kind.value);
  }

  /**
   * A leader that is removed may close the link before its answer has come; by then this member has applied the
   * removal.
   */
  private async answerOf(leader: bigint, request: ChangeRequest, signal: AbortSignal): Promise<Answer | "applied"> {
    const { peers, state, requestTimeoutMs } = this.options;
    const isGone = (): boolean => !this.closed && request.kind === "remove" && state.isRemoved(request.id);
    const wasGone = isGone();
    try {
      return await orAborted(peers.ask(leader, questionOf(request), { timeoutMs: requestTimeoutMs }), signal);
    } catch (error) {
      if (signal.aborted || !(error instanceof WireError)) throw error;
      if (!wasGone && isGone()) return "applied";
      // Whether the leader heard the question is not known, so it is not asked again.
      throw new WireError(status.TimeoutDueToConnectionLost, { cause: error });
    }
  }

  /**
   * A client that gets the answer may destroy this machine at once. So the answer waits until a majority of the
   * remaining members durably knows of the removal. It also ends when this member loses its quorum, or after the
   * request timeout: the change is applied in any case.
   */
  private async othersKnow(signal: AbortSignal): Promise<void> {
    const { core, clock, requestTimeoutMs } = this.options;
    const endMs = clock.monotonicMs() + requestTimeoutMs;
    while (!this.closed && core.role === "leader" && clock.monotonicMs() < endMs) {
      await pause(clock, removalPollMs, signal);
    }
  }

  /** Waits until every earlier change is applied here. Rejects with NotLeader when this member does not lead. */
  private async earlierChangesApplied(signal: AbortSignal): Promise<void> {
    const { core, clock, heartbeatMs } = this.options;
    for (;;) {
      this.assertOpen(signal);
      if (core.role !== "leader") throw new WireError(status.NotLeader);
      if (!core.changePending && !core.transferring) return;
      await pause(clock, heartbeatMs, signal);
    }
  }

  /** Synchronous up to the core, which refuses the change if another one was appended before. */
  private async propose({ change, body }: PreparedChange, signal: AbortSignal): Promise<ChangeOutcome> {
    const requestId = this.options.proposeChange(change, body);
    const outcome = new Promise<ChangeOutcome>((resolve) => this.proposed.set(requestId, resolve));
    try {
      return await orAborted(outcome, signal);
    } finally {
      this.proposed.delete(requestId);
    }
  }

  private end(requestId: number, outcome: ChangeOutcome): boolean {
    const resolve = this.proposed.get(requestId);
    this.proposed.delete(requestId);
    resolve?.(outcome);
    return resolve !== undefined;
  }

  private facts(): ClusterFacts {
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
      progress: core.role === "leader" ? { lastIndex: core.lastIndex, of: (id) => this.progressOf(id) } : undefined,
      nowSeconds: Math.floor(clock.wallMs() / 1000),
    };
  }

  private progressOf(id: bigint): PeerProgress | undefined {
    const peer = this.options.core.peer(id);
    // A learner that is low on disk space is not ready to vote, however little it lags so far.
    if (peer?.diskLow === true) return undefined;
    return peer && { match: peer.match, silentMs: peer.lastActiveTicks * this.options.heartbeatMs };
  }

  private assertOpen(signal: AbortSignal): void {
    if (this.closed) throw new WireError(status.Stopped);
    if (signal.aborted) throw abortError(signal);
  }
}

/** The applied entry; undefined if the change has to be tried again. Throws what ends it. */
function appliedOf(outcome: ChangeOutcome): Applied | undefined {
  if (outcome.kind === "applied") return outcome.applied;
  if (outcome.kind === "stopped") throw new WireError(status.Stopped);
  switch (outcome.reason) {
    case "changePending":
    case "transferring":
    // The checks were made against an older configuration than the core's: they are made again.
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

function decided({ index, result }: Applied, { change }: PreparedChange): DecidedChange {
  if (result.kind === "failed") throw new WireError(result.status);
  const members = result.response.kind === "members" ? result.response.members : [];
  return { index, added: members.find(({ id }) => id === change.member) };
}

function answered({ index, added }: Extract<Answer["kind"], { $case: "memberChange" }>["value"]): DecidedChange {
  return { index: Number(index), added };
}

function questionOf(request: ChangeRequest): Question {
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

/** For so long links to a removed member are kept. */
const removedLinksMs = 5000;

interface PeerLinksOptions {
  readonly memberId: MemberId;
  readonly state: Pick<StateReader, "members" | "isRemoved">;
  readonly peers: Pick<Peers, "setMembers" | "connectedSinceMs">;
  readonly firstPeers: readonly PeerAddress[];
  readonly clock: Pick<Clock, "monotonicMs">;
}

interface RemovedPeer extends PeerAddress {
  readonly untilMs: number;
}

/**
 * Tells the transport which members to keep links to. A removed member keeps its links for a while: it is told of its
 * removal over them, and a leader that was removed has to hear that the others know. If it is gone and another member has its
 * address, there is nobody left to look for.
 */
export class PeerLinks {
  private readonly options: PeerLinksOptions;
  private others: readonly PeerAddress[] = [];
  private removed: readonly RemovedPeer[] = [];

  constructor(options: PeerLinksOptions) {
    this.options = options;
  }

  /** Called at the start, and after every applied change of the membership. */
  update(): void {
    const { memberId, state, firstPeers, clock } = this.options;
    const members = state.members();
    const before = this.others;
    // A member that joins knows no members until its first snapshot, and has to answer the sender.
    this.others = members.length === 0 ? firstPeers : members.filter(({ id }) => id !== memberId);
    const untilMs = clock.monotonicMs() + removedLinksMs;
    const gone = before.filter(({ id }) => state.isRemoved(id)).map((address) => ({ ...address, untilMs }));
    this.removed = [...this.removed, ...gone].filter((peer) => !this.isReplaced(peer));
    this.tell();
  }

  /** Once a tick: drops links to removed members whose time is up, or whose place is taken. */
  tick(nowMs: number): void {
    const left = this.removed.filter((peer) => peer.untilMs > nowMs && !this.isReplaced(peer));
    if (left.length === this.removed.length) return;
    this.removed = left;
    this.tell();
  }

  /** Whether this member was removed, and its links are gone, too. */
  isCutOff(id: MemberId): boolean {
    return this.options.state.isRemoved(id) && !this.removed.some((member) => member.id === id);
  }

  private isReplaced({ id, peerUrls }: PeerAddress): boolean {
    const taken = this.others.some((other) => other.peerUrls.some((url) => peerUrls.includes(url)));
    return taken && this.options.peers.connectedSinceMs(id) === undefined;
  }

  private tell(): void {
    const addresses = [...this.others, ...this.removed].map(({ id, peerUrls }) => ({ id, peerUrls }));
    this.options.peers.setMembers(addresses);
  }
}

/** Time for calls under way to be answered, and for links to carry what was sent last. */
const graceMs = 1000;
/** One peer knows of the removal, which is not yet a majority: time for the core to learn that a majority does. */
const unconfirmedMs = 2000;

interface RemovalNoticeOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "removed">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onRemoved: () => void;
}

/**
 * Notices that this member was removed from the cluster, and says so once. Not as soon as it has applied its removal:
 * until the others durably know of it, they may need this member's vote and entries.
 */
export class RemovalNotice {
  private readonly options: RemovalNoticeOptions;
  private stage: "member" | "unconfirmed" | "certain" | "told" = "member";
  private cancel: (() => void) | undefined;

  constructor(options: RemovalNoticeOptions) {
    this.options = options;
  }

  /** Once a tick. */
  tick(): void {
    if (this.stage === "certain" || this.stage === "told" || !this.options.core.removed) return;
    this.stage = "certain";
    this.tellAfter(graceMs);
  }

  /** A peer says that this member was removed: it may never hear it from the log. */
  heard(): void {
    if (this.stage !== "member") return;
    this.stage = "unconfirmed";
    this.tellAfter(unconfirmedMs);
  }

  stop(): void {
    this.cancel?.();
    this.stage = "told";
  }

  private tellAfter(delayMs: number): void {
    this.cancel?.();
    this.cancel = this.options.clock.after(delayMs, () => {
      this.stage = "told";
      this.options.logger.warn("this member was removed from the cluster", {
        "local-member-id": this.options.memberId,
      });
      this.options.onRemoved();
    });
  }
}
