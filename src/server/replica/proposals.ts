/**
 * Calls that wait for their command to be applied: numbered, bounded by one deadline each, answered once. There is no
 * timer and no listener per call: the owner ends the overdue ones at every tick.
 *
 * A command that was certainly not appended is kept and handed over again when a leader is known, where etcd answers
 * "raft proposal dropped". A command that may have been appended is never repeated.
 *
 * What became of a command under a leader that died is known as soon as the first entry of a later term is applied.
 * Only the leader of the term in which the command was handed over could append it (others drop it by its term). If it
 * does not stand before the later leader's first entry, it is lost for good, and is sent again.
 *
 * Large commands pass through a window: only so many bytes of them are with the core and not yet applied, and the rest wait in a queue.
 * A burst would otherwise overflow the link to the leader and the leader's own limits, and become log writes that take seconds.
 */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import type { Applied } from "../state/types.js";
import type { Outcome, WaitOptions } from "./types.js";
import { abortionOf } from "./waiting.js";

interface WaitingCall extends Submission {
  readonly sequence: number;
  deadlineMs: number;
  /** The number under which the core has it, or had it last. */
  attempt: number;
  /** The term in which the core got it; undefined if a snapshot may hold it already. */
  term: number | undefined;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: WireError) => void;
}

export interface Submission {
  /** The encoded command, which names `sequence`. */
  readonly data: Uint8Array;
  readonly startedMs: number;
  readonly options: Partial<WaitOptions>;
  /** `here`: only this member may append it, as the leader it is now. Such a call is never handed over again. */
  readonly where: "anywhere" | "here";
}

/** What decides which of etcd's timeout texts a call gets. Times are monotonic milliseconds. */
export interface TimeoutFacts {
  readonly nowMs: number;
  readonly electionTimeoutMs: number;
  /** When the last leader was elected, as this member saw it; undefined if there was none. */
  readonly leaderElectedMs: number | undefined;
  /** Whether a leader is known and could not be reached, or as the leader a quorum could not, since `startedMs`. */
  readonly connectionLost: (startedMs: number) => boolean;
}

export interface ProposalsOptions {
  readonly timeoutMs: number;
  /** Commands kept while there is no leader or the window is full; more are refused. */
  readonly heldBytesMax: number;
  /** Large commands are queued while so many bytes of them are in flight. */
  readonly windowBytes: number;
  /** The core's term. */
  readonly term: () => number;
  /** Hands a command to the core under a number. */
  readonly give: (requestId: number, data: Uint8Array) => void;
}

/** Shorter commands bypass the window, so that locks and leases never wait behind a bulk load. */
const largeBytes = 4 * 1024;
/** Election timeouts without progress after which the window is emptied. */
const stalledElections = 2;

/** A command for this leader alone cannot wait: the leadership might end meanwhile. */
function usesWindow({ data, where }: Submission): boolean {
  return data.byteLength >= largeBytes && where === "anywhere";
}

export class Proposals {
  private readonly options: ProposalsOptions;
  /** In order of start. */
  private readonly waiting = new Map<number, WaitingCall>();
  /** Calls by the number of a later attempt; the first attempt has the number of the call. */
  private readonly retries = new Map<number, number>();
  /** Calls that the core does not have: those that wait for a leader, and those that wait for the window. */
  private readonly held = new Set<number>();
  private readonly queued = new Set<WaitingCall>();
  /** Of both. */
  private heldBytes = 0;
  /** Calls in the window. */
  private readonly inflight = new Set<WaitingCall>();
  private inflightBytes = 0;
  /** When a tick first found the window unchanged. */
  private stalledSinceMs: number | undefined;
  private lastTickMs = -Infinity;
  private sequence = 0;
  failedCount = 0;

  constructor(options: ProposalsOptions) {
    this.options = options;
  }

  get pendingCount(): number {
    return this.waiting.size;
  }

  /** A number that names a call, an attempt or a read of this boot; none is given twice. */
  nextSequence(): number {
    this.sequence += 1;
    return this.sequence;
  }

  /** Hands the command to the core, or keeps it until there is a leader. */
  submit(sequence: number, submission: Submission, leaderKnown: boolean): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const { data, startedMs, options, where } = submission;
      const deadlineMs = startedMs + this.options.timeoutMs;
      const term = this.options.term();
      // Field by field: a spread would cost as much as all else that a put does here.
      const call = { data, startedMs, options, where, sequence, deadlineMs, attempt: sequence, term, resolve, reject };
      this.waiting.set(sequence, call);
      if (leaderKnown) this.giveOrQueue(call);
      else this.hold(call);
    });
  }

  /** Answers the call whose command was applied; false if there is none of this number. */
  settle(sequence: number, { result }: Applied): boolean {
    const call = this.take(sequence);
    if (call === undefined) return false;
    if (result.kind === "failed") call.reject(new WireError(result.status));
    else call.resolve({ revision: result.revision, response: result.response });
    return true;
  }

  /** The core surely did not append this attempt: the call waits for a leader. False if it is no attempt of a call. */
  notAppended(requestId: number): boolean {
    const call = this.callOf(requestId);
    if (call === undefined) return false;
    // Not the last attempt: the call has another one under way.
    if (call.attempt !== requestId) return true;
    if (call.where === "here") this.fail(call.sequence, status.RaftProposalDropped);
    else this.hold(call);
    return true;
  }

  /** The first entry of a term was applied: commands of earlier terms that were not applied before it are lost. */
  termBegan(term: number): void {
    for (const call of this.waiting.values()) {
      const lost = call.term !== undefined && call.term < term && this.wasGiven(call);
      if (lost) this.notAppended(call.attempt);
    }
  }

  /** The state was replaced by a snapshot, which may hold any command that the core has got. */
  stateReplaced(): void {
    for (const call of this.waiting.values()) if (this.wasGiven(call)) call.term = undefined;
  }

  /** The member refuses this attempt under pressure. */
  refused(requestId: number, wireStatus: WireStatus): boolean {
    const call = this.callOf(requestId);
    if (call?.attempt === requestId) this.fail(call.sequence, wireStatus);
    return call !== undefined;
  }

  /** A leader is known: every call that was kept is handed over, under a new number. */
  giveHeld(): void {
    const sequences = [...this.held];
    this.held.clear();
    for (const sequence of sequences) {
      const call = this.waiting.get(sequence);
      if (call === undefined) continue;
      this.heldBytes -= call.data.byteLength;
      this.retries.delete(call.attempt);
      call.attempt = this.nextSequence();
      this.retries.set(call.attempt, sequence);
      // It is older than the calls in the queue.
      this.giveOrQueue(call, "overtake");
    }
    this.giveQueued();
  }

  /**
   * Hands over queued calls, in order, until the window is full. Their timeout starts again, up to twice its length in all: a call
   * that left the queue just before its deadline would time out and then be applied.
   */
  giveQueued(): void {
    const { timeoutMs } = this.options;
    for (const call of this.queued) {
      if (this.inflightBytes >= this.options.windowBytes) return;
      this.queued.delete(call);
      this.heldBytes -= call.data.byteLength;
      call.deadlineMs = Math.max(call.deadlineMs, Math.min(this.lastTickMs, call.startedMs + timeoutMs) + timeoutMs);
      this.give(call);
    }
  }

  fail(sequence: number, wireStatus: WireStatus): void {
    this.failWith(sequence, new WireError(wireStatus));
  }

  failAll(wireStatus: WireStatus): void {
    for (const sequence of this.waiting.keys()) this.fail(sequence, wireStatus);
  }

  /** Ends every call whose caller is gone or whose time is up. */
  expire(facts: TimeoutFacts): void {
    this.lastTickMs = facts.nowMs;
    for (const call of this.waiting.values()) {
      const abortion = abortionOf(call.options);
      if (abortion !== undefined) this.failWith(call.sequence, abortion);
      else if (call.deadlineMs <= facts.nowMs) this.fail(call.sequence, this.timeoutStatus(call, facts));
    }
    // Commands that were lost on their way, or that a snapshot holds, are never applied here and must not block the queue.
    this.stalledSinceMs ??= facts.nowMs;
    const isStalled = facts.nowMs - this.stalledSinceMs >= stalledElections * facts.electionTimeoutMs;
    if (isStalled) for (const call of this.inflight) this.leaveWindow(call);
    if (this.inflight.size === 0) this.stalledSinceMs = undefined;
  }

  private giveOrQueue(call: WaitingCall, order: "in order" | "overtake" = "in order"): void {
    const isBehind = order === "in order" && this.queued.size > 0;
    const mustWait = usesWindow(call) && (isBehind || this.inflightBytes >= this.options.windowBytes);
    if (!mustWait) this.give(call);
    else if (this.reserve(call)) this.queued.add(call);
  }

  private give(call: WaitingCall): void {
    if (usesWindow(call)) {
      this.inflight.add(call);
      this.inflightBytes += call.data.byteLength;
    }
    call.term = this.options.term();
    this.options.give(call.attempt, call.data);
  }

  private leaveWindow(call: WaitingCall): void {
    if (!this.inflight.delete(call)) return;
    this.inflightBytes -= call.data.byteLength;
    this.stalledSinceMs = undefined;
  }

  private wasGiven(call: WaitingCall): boolean {
    return !this.held.has(call.sequence) && !this.queued.has(call);
  }

  private timeoutStatus(call: WaitingCall, facts: TimeoutFacts): WireStatus {
    // It was certainly not appended, so the client may repeat it.
    if (this.queued.has(call)) return status.TooManyRequests;
    const connectionLost = facts.connectionLost(call.startedMs);
    if (this.held.has(call.sequence) && !connectionLost) return status.ContextDeadlineExceeded;
    const { leaderElectedMs, electionTimeoutMs } = facts;
    if (leaderElectedMs !== undefined) {
      const duringElection =
        call.startedMs > leaderElectedMs - 2 * electionTimeoutMs && call.startedMs < leaderElectedMs;
      if (duringElection) return status.TimeoutDueToLeaderFail;
    }
    return connectionLost ? status.TimeoutDueToConnectionLost : status.Timeout;
  }

  private hold(call: WaitingCall): void {
    if (!this.wasGiven(call)) return;
    this.leaveWindow(call);
    if (this.reserve(call)) this.held.add(call.sequence);
  }

  /** Counts a command that is to be kept here. Fails the call and returns false if too many bytes are kept. */
  private reserve(call: WaitingCall): boolean {
    const fits = this.heldBytes + call.data.byteLength <= this.options.heldBytesMax;
    if (fits) this.heldBytes += call.data.byteLength;
    else this.fail(call.sequence, status.TooManyRequests);
    return fits;
  }

  private callOf(requestId: number): WaitingCall | undefined {
    return this.waiting.get(this.retries.get(requestId) ?? requestId);
  }

  private failWith(sequence: number, error: WireError): void {
    const call = this.take(sequence);
    if (call === undefined) return;
    this.failedCount += 1;
    call.reject(error);
  }

  private take(sequence: number): WaitingCall | undefined {
    const call = this.waiting.get(sequence);
    if (call === undefined) return undefined;
    this.waiting.delete(sequence);
    this.retries.delete(call.attempt);
    this.leaveWindow(call);
    if (this.held.delete(sequence) || this.queued.delete(call)) this.heldBytes -= call.data.byteLength;
    return call;
  }
}

interface IndexWaiter {
  readonly index: number;
  readonly resolve: () => void;
  readonly reject: (error: WireError) => void;
}

/** Calls that wait until this member has applied an index. */
export class AppliedWait {
  private waiting: IndexWaiter[] = [];
  private appliedIndex: number;

  constructor(appliedIndex: number) {
    this.appliedIndex = appliedIndex;
  }

  reached(index: number): Promise<void> {
    if (index <= this.appliedIndex) return Promise.resolve();
    return new Promise((resolve, reject) => this.waiting.push({ index, resolve, reject }));
  }

  advance(appliedIndex: number): void {
    this.appliedIndex = appliedIndex;
    if (this.waiting.length === 0) return;
    const { waiting } = this;
    this.waiting = waiting.filter(({ index }) => index > appliedIndex);
    for (const { index, resolve } of waiting) if (index <= appliedIndex) resolve();
  }

  failAll(wireStatus: WireStatus): void {
    for (const { reject } of this.waiting.splice(0)) reject(new WireError(wireStatus));
  }
}
