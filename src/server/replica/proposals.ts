/**
 * Pending proposals: calls that wait for their command to be applied. Each call has a sequence number and a deadline, and settles exactly
 * once. There is no timer or abort listener per call. Instead, the replica expires overdue calls on every tick.
 *
 * A command that was definitely not appended is buffered and proposed again once a leader is known. (etcd returns "raft proposal dropped"
 * instead.) A command that may have been appended is never retried.
 *
 * After a leader fails, the outcome of a command is known as soon as the first entry of a later term is applied. A leader drops commands
 * that were proposed in another term, so no later leader can append the command. If the command has not been applied by then, it can never
 * commit, and it is safe to propose it again.
 *
 * Large commands are flow-controlled. A window limits the bytes that are proposed but not yet applied. When the window is full, further
 * large commands wait in a queue. Without the window, a burst would overflow the link to the leader, exceed the leader's own limits, and
 * cause log writes that take seconds.
 *
 * Commands that scan stored data are flow-controlled by their cost. Expensive commands have a window of their own, so that moderate ones do
 * not queue behind them.
 *
 * A command stays in its window after its call has timed out, because it is still applied. Clients that retry could otherwise fill the log
 * with minutes of work.
 */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { errorIfAborted } from "../../base/async/cancellation.js";
import { FairQueue, type Owner } from "../../base/async/fair-queue.js";
import { costMin } from "../state/kv/txn-cost.js";
import type { Applied } from "../state/types.js";
import { ProposalWindow, type WeightedCommand } from "./proposal-window.js";
import type { Outcome, ProposeOptions } from "./types.js";

interface WaitingCall extends Submission, WeightedCommand {
  /** Undefined if the command is exempt from flow control. */
  readonly window: Window | undefined;
  /** Set only when the call is buffered, because identifying the client parses the call's metadata. */
  owner: Owner | undefined;
  deadlineMs: number;
  /** The request id of the latest attempt. */
  attempt: number;
  /** The term in which the command was proposed. Undefined if an installed snapshot may already include the command. */
  term: number | undefined;
  readonly resolve: (outcome: Outcome) => void;
  readonly reject: (error: WireError) => void;
}

type Window = ProposalWindow<WaitingCall>;

export interface Submission {
  /** The encoded command, which contains the call's sequence number. */
  readonly data: Uint8Array;
  /** The size of the command without compression. The call holds that much memory, and so do the watchers of its changes. */
  readonly bytes: number;
  readonly startedMs: number;
  readonly options: Partial<ProposeOptions>;
  /**
   * `here` marks a leader-only command. Only this member may append it, and only in its current term as the leader. A leader-only command
   * is never retried.
   */
  readonly where: "anywhere" | "here";
}

/** The information needed to choose among etcd's timeout errors. Times are monotonic, in ms. */
export interface TimeoutContext {
  readonly nowMs: number;
  readonly electionTimeoutMs: number;
  /** The time at which this member learned of the latest leader. Undefined if there has been none. */
  readonly leaderElectedMs: number | undefined;
  /**
   * Returns whether the connection to the leader was down at any time since `startedMs`. On the leader, checks the connections to a quorum
   * instead.
   */
  readonly connectionLost: (startedMs: number) => boolean;
}

export interface ProposalsOptions {
  readonly timeoutMs: number;
  /** Maximum size of the commands buffered while there is no leader or the window is full. */
  readonly heldBytesMax: number;
  /** Size of the window. While this many bytes of large commands are in flight, further large commands are queued. */
  readonly windowBytes: number;
  /** Whether the state machine is busy with a slow command. The windows have not stalled in the meantime. */
  readonly isApplySlow: () => boolean;
  /** Returns the current term. */
  readonly term: () => number;
  /** Proposes a command to the core. */
  readonly propose: (requestId: number, data: Uint8Array) => void;
}

/** Commands smaller than this bypass the window for large commands, so that locks and leases do not queue behind a bulk load. */
const largeBytes = 4 * 1024;
/** A window is emptied after this many election timeouts without progress. */
const stalledElections = 2;
/** The longest time that a large command waits in a queue that advances. */
export const queuedMsMax = 30_000;

export class Proposals {
  private readonly options: ProposalsOptions;
  /** All pending calls by sequence number, oldest first. */
  private readonly waiting = new Map<number, WaitingCall>();
  /** Maps the request id of a retry to its call's sequence number. The first attempt uses the sequence number itself. */
  private readonly retries = new Map<number, number>();
  /** The calls that wait for a leader. */
  private readonly held = new Set<number>();
  /** The held and queued calls. Bounds their memory, and is never served from. */
  private readonly buffer = new FairQueue<WaitingCall>(({ bytes }) => bytes);
  private readonly large: Window;
  private readonly moderate: Window;
  private readonly expensive: Window;
  private readonly windows: readonly Window[];
  private lastTickMs = -Infinity;
  /** The last tick before a large command of this member was applied. */
  private largeAppliedMs = -Infinity;
  private sequence = 0;
  failedCount = 0;

  constructor(options: ProposalsOptions) {
    this.options = options;
    this.large = new ProposalWindow(options.windowBytes);
    this.moderate = new ProposalWindow(options.windowBytes);
    this.expensive = new ProposalWindow(options.windowBytes);
    this.windows = [this.large, this.moderate, this.expensive];
  }

  get pendingCount(): number {
    return this.waiting.size;
  }

  /** Total size of the pending commands that can add much data. Small commands count only while they wait for a leader. */
  get pendingBytes(): number {
    return this.windows.reduce((sum, { bytes }) => sum + bytes, this.buffer.size);
  }

  /** Returns a new id for a call, a retry or a read. The id is unique until the process restarts. */
  nextSequence(): number {
    this.sequence += 1;
    return this.sequence;
  }

  /** Proposes the command, or buffers it until there is a leader. */
  submit(sequence: number, submission: Submission, leaderKnown: boolean): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      const { data, bytes, startedMs, options, where } = submission;
      const deadlineMs = startedMs + this.options.timeoutMs;
      const term = this.options.term();
      const window = this.chooseWindow(submission);
      const weight = Math.max(bytes, Math.ceil((options.cost ?? 0) * this.options.windowBytes));
      // Copy field by field, because an object spread would double the time that a put spends here.
      const call = {
        data,
        bytes,
        startedMs,
        options,
        where,
        sequence,
        deadlineMs,
        attempt: sequence,
        term,
        window,
        weight,
        owner: undefined,
        resolve,
        reject,
      };
      this.waiting.set(sequence, call);
      if (leaderKnown) this.proposeOrQueue(call);
      else this.hold(call);
    });
  }

  /** Settles the call whose command was applied. Returns false if there is no such call. */
  settle(sequence: number, { result }: Applied): boolean {
    for (const window of this.windows) window.applied(sequence);
    const call = this.take(sequence);
    if (call === undefined) return false;
    if (call.window === this.large) this.largeAppliedMs = this.lastTickMs;
    if (result.kind === "failed") call.reject(new WireError(result.status));
    else call.resolve({ revision: result.revision, response: result.response });
    return true;
  }

  /** Buffers a call for a retry after an attempt that was definitely not appended. Returns false if there is no such call. */
  notAppended(requestId: number): boolean {
    const call = this.findRejected(requestId);
    if (call === undefined) return false;
    // Ignore the rejection of an old attempt, because a later attempt is in flight.
    if (call.attempt !== requestId) return true;
    if (call.where === "here") this.fail(call.sequence, status.RaftProposalDropped);
    else this.hold(call);
    return true;
  }

  /**
   * Called when the first entry of a term is applied. Pending commands from earlier terms can never commit, so they are treated as not
   * appended.
   */
  termBegan(term: number): void {
    const isLost = (call: WaitingCall): boolean => call.term !== undefined && call.term < term;
    for (const window of this.windows) window.drop(isLost);
    for (const call of this.waiting.values())
      if (isLost(call) && this.wasProposed(call)) this.notAppended(call.attempt);
  }

  /**
   * Called after a snapshot install. The snapshot may include any command that was already proposed, so those commands must not be retried.
   */
  stateReplaced(): void {
    for (const call of this.waiting.values()) if (this.wasProposed(call)) call.term = undefined;
  }

  /** Fails the call whose attempt the core rejected because of backpressure or disk space. */
  refused(requestId: number, wireStatus: WireStatus): void {
    const call = this.findRejected(requestId);
    if (call?.attempt !== requestId) return;
    call.window?.leave(call.sequence);
    this.fail(call.sequence, wireStatus);
  }

  /** Proposes every held call under a new request id. Called once a leader is known. */
  proposeHeld(): void {
    const sequences = [...this.held];
    this.held.clear();
    for (const sequence of sequences) {
      const call = this.waiting.get(sequence);
      if (call === undefined) continue;
      this.buffer.delete(call);
      this.retries.delete(call.attempt);
      call.attempt = this.nextSequence();
      this.retries.set(call.attempt, sequence);
      // A held call is older than the queued calls, so it goes ahead of them.
      this.proposeOrQueue(call, "overtake");
    }
    this.proposeQueued();
  }

  /**
   * Proposes queued calls until the windows are full. A call's timeout restarts when it leaves the queue, unless its time in the queue is
   * over. Without the restart, a call that left the queue just before its deadline would report a timeout even though its command succeeds.
   */
  proposeQueued(): void {
    for (const window of this.windows) while (!window.isFull && !window.queued.isEmpty) this.proposeNext(window);
  }

  private proposeNext({ queued }: Window): void {
    const { timeoutMs } = this.options;
    const [call] = queued.next();
    if (call === undefined) return;
    queued.delete(call);
    queued.charge(call.owner, call.weight);
    this.buffer.delete(call);
    call.deadlineMs = Math.max(call.deadlineMs, Math.min(this.lastTickMs, this.queueEndMs(call)) + timeoutMs);
    this.propose(call);
  }

  /** Returns the time until which a call may be queued. A large command waits beyond the timeout as long as its queue advances. */
  private queueEndMs({ window, startedMs }: WaitingCall): number {
    const { timeoutMs } = this.options;
    if (window !== this.large) return startedMs + timeoutMs;
    return Math.max(startedMs + timeoutMs, Math.min(this.largeAppliedMs + timeoutMs, startedMs + queuedMsMax));
  }

  fail(sequence: number, wireStatus: WireStatus): void {
    this.failWith(sequence, new WireError(wireStatus));
  }

  failAll(wireStatus: WireStatus): void {
    for (const sequence of this.waiting.keys()) this.fail(sequence, wireStatus);
  }

  /** Fails every call that was cancelled or is past its deadline. */
  expire(context: TimeoutContext): void {
    const elapsedMs = this.options.isApplySlow() ? 0 : context.nowMs - this.lastTickMs;
    this.lastTickMs = context.nowMs;
    for (const call of this.waiting.values()) {
      if (this.large.queued.has(call)) call.deadlineMs = Math.max(call.deadlineMs, this.queueEndMs(call));
      const abortFailure = errorIfAborted(call.options);
      if (abortFailure !== undefined) this.failWith(call.sequence, abortFailure);
      else if (call.deadlineMs <= context.nowMs) this.fail(call.sequence, this.timeoutStatus(call, context));
    }
    for (const window of this.windows) window.tick(elapsedMs, stalledElections * context.electionTimeoutMs);
  }

  /** Leader-only commands are exempt from flow control, because leadership could change while they are queued. */
  private chooseWindow({ bytes, where, options: { cost = 0 } }: Submission): Window | undefined {
    if (where === "here") return undefined;
    if (cost >= costMin.expensive) return this.expensive;
    if (cost >= costMin.moderate) return this.moderate;
    return bytes >= largeBytes ? this.large : undefined;
  }

  private proposeOrQueue(call: WaitingCall, order: "in order" | "overtake" = "in order"): void {
    const { window } = call;
    const mustWait = window !== undefined && (window.isFull || (order === "in order" && !window.queued.isEmpty));
    if (!mustWait) this.propose(call);
    else if (this.reserve(call)) window.queued.add(call);
  }

  private propose(call: WaitingCall): void {
    call.window?.enter(call);
    call.term = this.options.term();
    this.options.propose(call.attempt, call.data);
  }

  private wasProposed(call: WaitingCall): boolean {
    return !this.held.has(call.sequence) && !call.window?.queued.has(call);
  }

  private timeoutStatus(call: WaitingCall, context: TimeoutContext): WireStatus {
    // The command was definitely not appended, so the client may retry it.
    if (call.window?.queued.has(call)) return status.TooManyRequests;
    const connectionLost = context.connectionLost(call.startedMs);
    if (this.held.has(call.sequence) && !connectionLost) return status.ContextDeadlineExceeded;
    const { leaderElectedMs, electionTimeoutMs } = context;
    if (leaderElectedMs !== undefined) {
      const duringElection =
        call.startedMs > leaderElectedMs - 2 * electionTimeoutMs && call.startedMs < leaderElectedMs;
      if (duringElection) return status.TimeoutDueToLeaderFail;
    }
    return connectionLost ? status.TimeoutDueToConnectionLost : status.Timeout;
  }

  private hold(call: WaitingCall): void {
    if (!this.wasProposed(call)) return;
    call.window?.leave(call.sequence);
    if (this.reserve(call)) this.held.add(call.sequence);
  }

  /** Reserves buffer space for a command. Fails the calls that no longer fit, and returns false if this is one of them. */
  private reserve(call: WaitingCall): boolean {
    call.owner ??= call.options.owner;
    this.buffer.add(call);
    const evicted = this.buffer.trim(this.options.heldBytesMax, call);
    for (const { sequence } of evicted) this.fail(sequence, status.TooManyRequests);
    return !evicted.includes(call);
  }

  /** Returns the call of a rejected attempt. If the call has already ended, frees the attempt's place in its window. */
  private findRejected(requestId: number): WaitingCall | undefined {
    const call = this.waiting.get(this.retries.get(requestId) ?? requestId);
    if (call === undefined) for (const window of this.windows) window.drop(({ attempt }) => attempt === requestId);
    return call;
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
    if (this.held.delete(sequence) || call.window?.queued.delete(call)) this.buffer.delete(call);
    return call;
  }
}
