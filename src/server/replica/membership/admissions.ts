/**
 * Automatic membership for `litecd join`. The leader adds newcomers as learners, promotes them, and removes learners that never arrive and
 * members that have come back with an empty disk. The rules are in admission-rules.ts.
 *
 * Each change is decided and proposed in one synchronous step, and only while no other change is pending, so a decision never rests on an
 * outdated membership. Nothing is stored besides the membership itself. A new leader observes the peers afresh, and rebuilds the queue from
 * the newcomers' repeated requests.
 */
import { status, WireError } from "../../../../proto/status.js";
import { deadline, orAborted } from "../../../base/async/cancellation.js";
import { InvariantError } from "../../../base/invariant.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { LocalReplica } from "../replica.js";
import type { Peers, WaitOptions } from "../types.js";
import {
  type AdmissionResult,
  type Contact,
  type Decision,
  decideAdmission,
  decideUpkeep,
  type LeaderView,
  type Newcomer,
} from "./admission-rules.js";

export type { AdmissionResult, Newcomer };

export interface AdmissionsOptions {
  readonly replica: Pick<LocalReplica, "status" | "members" | "leadership" | "linearizableRead">;
  readonly peers: Pick<Peers, "connectedSinceMs">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly electionMs: number;
  readonly heartbeatMs: number;
}

/** A queued newcomer that has not asked again for this long, or for three election timeouts if that is longer, loses its position. */
const ticketMsMin = 3000;
/** Maximum wait for a proposed change to be applied, in election timeouts. */
const changeTimeouts = 10;

const logMessages = {
  admit: "admitted a new member as a learner",
  promote: "promoted a learner to a voter",
  lapse: "removed a learner that stayed silent",
  replace: "removed a silent member to replace it with a new one",
} as const;

export class Admissions {
  private readonly options: AdmissionsOptions;
  private readonly ended = new AbortController();
  private cancelTick: (() => void) | undefined;
  /** The time that has passed in ticks. It stands still while the process is paused. */
  private tickedMs = 0;
  /** The term in which the observations below were made. */
  private term = 0;
  /** By peer: the `tickedMs` since which it has responded without a gap. */
  private readonly steadySinceMs = new Map<bigint, number>();
  /** By peer: the last `tickedMs` at which a snapshot was being sent to it. */
  private readonly transferSeenMs = new Map<bigint, number>();
  /** The newcomers that wait for the learner slot, in order of arrival, each with the `tickedMs` of its last request. */
  private readonly queue = new Map<bigint, number>();
  /** The last newcomer that this member admitted. Its name is known nowhere else until it has published it. */
  private lastAdmitted: Decision["member"] | undefined;

  constructor(options: AdmissionsOptions) {
    this.options = options;
  }

  /** Starts promoting and removing learners whenever this member is the leader. */
  start(): void {
    if (this.ended.signal.aborted) return;
    this.cancelTick = this.options.clock.after(this.options.heartbeatMs, () => {
      this.start();
      this.tick();
    });
  }

  stop(): void {
    this.ended.abort();
    this.cancelTick?.();
  }

  /**
   * Handles one request of a newcomer. The caller must have verified that the newcomer is reachable at its peer URLs. After "wait" or
   * "notLeader" the newcomer may have been added all the same, which its next request reveals.
   */
  async admit(newcomer: Newcomer, { signal }: WaitOptions): Promise<AdmissionResult> {
    try {
      if (!this.isLeader()) return { kind: "notLeader" };
      await orAborted(this.confirmLeadership(), signal);
      // A removal makes way for the addition, so one request can take several steps.
      while (!signal.aborted) {
        const view = this.view();
        if (view === undefined) break;
        const step = decideAdmission(newcomer, view, () => this.takeTicket(newcomer.id));
        if (step.kind !== "change") return step;
        if (!(await orAborted(this.carryOut(step, newcomer), signal))) break;
      }
      // Keep the newcomer's position, however often its requests coincide with other changes.
      if (this.queue.has(newcomer.id)) this.takeTicket(newcomer.id);
      return this.retryLater("another membership change or a leader change is in progress");
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      return this.retryLater(`the leader could not complete the request: ${error.message}`);
    }
  }

  private retryLater(reason: string): AdmissionResult {
    return this.isLeader() ? { kind: "wait", reason } : { kind: "notLeader" };
  }

  private isLeader(): boolean {
    return !this.ended.signal.aborted && this.options.replica.status().role === "leader";
  }

  /** Waits for a ReadIndex, so that a deposed leader does not respond from an outdated membership. */
  private async confirmLeadership(): Promise<void> {
    const { replica, clock, electionMs } = this.options;
    const { signal, cancel } = deadline(clock, 2 * electionMs);
    await replica.leadership.during(replica.linearizableRead({ signal }).finally(cancel), status.LeaderChanged);
  }

  private tick(): void {
    this.tickedMs += this.options.heartbeatMs;
    if (!this.isLeader()) return;
    this.observePeers();
    if (this.options.replica.members.membership.learners.length === 0) return;
    this.attendToLearners().catch((error: unknown) => {
      // An invariant violation must stop the member. After any other failure, a later tick decides again. A WireError is routine:
      // leadership or the quorum was lost, or the disks are full.
      if (error instanceof InvariantError) throw error;
      if (!(error instanceof WireError)) this.options.logger.warn("failed to promote or remove a learner", { error });
    });
  }

  private async attendToLearners(): Promise<void> {
    const view = this.view();
    const decision = view && decideUpkeep(view);
    if (decision !== undefined) await this.carryOut(decision);
  }

  /** Proposes the change synchronously. Resolves to true once it is applied, and to false if it was not appended. */
  private async carryOut({ action, member, prepared }: Decision, newcomer?: Newcomer): Promise<boolean> {
    const { replica, clock, logger, electionMs } = this.options;
    const { signal, cancel } = deadline(clock, changeTimeouts * electionMs);
    if (!(await replica.members.proposeOnce(prepared, signal).finally(cancel))) return false;
    this.queue.delete(member.id);
    this.steadySinceMs.delete(member.id);
    this.transferSeenMs.delete(member.id);
    if (action === "admit") this.lastAdmitted = member;
    const { id, name, peerUrls } =
      member.name === "" && this.lastAdmitted?.id === member.id ? this.lastAdmitted : member;
    const successor = action === "replace" ? { "new-member-id": newcomer?.id } : {};
    logger.info(logMessages[action], { "member-id": id, "member-name": name, "peer-urls": peerUrls, ...successor });
    return true;
  }

  /** Queues a newcomer or renews its ticket. Returns the number of newcomers ahead of it. */
  private takeTicket(id: bigint): number {
    const ticketMs = Math.max(ticketMsMin, 3 * this.options.electionMs);
    this.queue.set(id, this.tickedMs);
    for (const [queued, askedMs] of this.queue) {
      if (this.tickedMs - askedMs > ticketMs) this.queue.delete(queued);
    }
    return [...this.queue.keys()].indexOf(id);
  }

  private observePeers(): void {
    const { replica } = this.options;
    this.forgetEarlierTerm();
    const { voters, learners } = replica.members.membership;
    for (const id of [...voters, ...learners]) {
      if (!this.isResponding(id)) this.steadySinceMs.delete(id);
      else if (!this.steadySinceMs.has(id)) this.steadySinceMs.set(id, this.tickedMs);
      if (replica.members.peerStatus(id)?.sending === true) this.transferSeenMs.set(id, this.tickedMs);
    }
  }

  private forgetEarlierTerm(): void {
    const { term } = this.options.replica.status();
    if (term === this.term) return;
    this.term = term;
    this.steadySinceMs.clear();
    this.transferSeenMs.clear();
  }

  /** Whether the peer is connected, has acknowledged an entry in this term, and has missed at most a few heartbeats. */
  private isResponding(id: bigint): boolean {
    const { replica, peers, electionMs, heartbeatMs } = this.options;
    const peer = replica.members.peerStatus(id);
    if (peer === undefined || peers.connectedSinceMs(id) === undefined) return false;
    return peer.match > 0 && peer.lastActiveTicks <= Math.max(2, electionMs / heartbeatMs / 3);
  }

  /** Returns the view on which to decide, or undefined if no change can be proposed now. */
  private view(): LeaderView | undefined {
    const { replica, electionMs } = this.options;
    const cluster = this.isLeader() ? replica.members.statusForChange() : undefined;
    this.forgetEarlierTerm();
    return cluster && { cluster, electionMs, contact: (id) => this.contact(id) };
  }

  private contact(id: bigint): Contact {
    const { replica, peers, heartbeatMs } = this.options;
    const silentMs = (replica.members.peerStatus(id)?.lastActiveTicks ?? 0) * heartbeatMs;
    return {
      silentMs,
      idleMs: Math.min(silentMs, this.tickedMs - (this.transferSeenMs.get(id) ?? -Infinity)),
      steadyMs: this.isResponding(id) ? this.tickedMs - (this.steadySinceMs.get(id) ?? this.tickedMs) : undefined,
      isConnected: peers.connectedSinceMs(id) !== undefined,
    };
  }
}
