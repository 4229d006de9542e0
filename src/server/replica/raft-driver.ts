/**
 * The Raft driver, which performs all I/O for the Raft core, like the Ready loop in etcd. Each iteration of the driver's loop takes the
 * core's effects and performs them in the required order (see raft/core.ts). The loop runs at most once per event-loop iteration. Handlers
 * of requests and messages only pass events to the core and call {@link RaftDriver.schedule}.
 */
import type { Clock } from "../../runtime/clock.js";
import type { RaftCore } from "../raft/core.js";
import type {
  Append,
  Apply,
  Effects,
  Entry,
  MemberId,
  Message,
  RaftEvent,
  RoleChange,
  SnapshotMeta,
} from "../raft/types.js";
import type { Applied } from "../state/types.js";
import type { LogRunner, StateRunner } from "../workers/runner-interfaces.js";
import { CommitUpdates } from "./commit-updates.js";
import { EarlyApply } from "./early-apply.js";

export interface RaftDriverOptions {
  readonly core: RaftCore;
  readonly log: Pick<LogRunner, "append">;
  readonly state: StateRunner;
  readonly clock: Pick<Clock, "after" | "monotonicMs">;
  readonly schedule: (work: () => void) => void;
  readonly send: (messages: readonly Message[]) => void;
  /** Whether a proposal or a linearizable read of this member is pending. */
  readonly hasWaitingCalls: () => boolean;
  /** Called at the start of each iteration of the driver's loop. This is the last chance to add work to that iteration. */
  readonly onIteration: () => void;
  /** Called after each applied batch. `changed` is true if the batch contained a membership change. */
  readonly onApplied: (batch: readonly Applied[], changed: boolean) => void;
  readonly onRole: (change: RoleChange) => void;
  readonly onRead: (read: Effects["reads"][number]) => void;
  readonly onRejected: (rejected: Effects["rejected"][number]) => void;
  readonly onNeedSnapshot: (peers: readonly MemberId[]) => void;
  /** Called when a snapshot has replaced the state. */
  readonly onInstalled: (snapshot: SnapshotMeta) => void;
  /** Called when the in-memory state may differ from the state on disk. The process must exit. */
  readonly onFatal: (error: unknown) => void;
}

/** A log write that takes no longer than this delays the applying of entries by a negligible time. */
const fastWriteMs = 1;
/**
 * A follower without clients applies at most one batch in this time, because a batch of one entry costs several times as much as a further
 * entry. Any client rules that out: it could write through the leader, and then expect this member's state to have the write.
 */
const followerApplyMs = 5;

interface Write {
  readonly append: Append;
  readonly startedMs: number;
  /** Raft ticks since the write started. */
  ticks: number;
  done: boolean;
}

export class RaftDriver {
  private readonly options: RaftDriverOptions;
  /** Appends not yet reported to the core as durable, in order. */
  private readonly writes: Write[] = [];
  /** Number of entries submitted to the state machine but not yet reported to the core as applied. */
  private applying = 0;
  /** Index of the last entry submitted to the state machine. */
  private submittedIndex: number;
  private submittedMs = Number.NEGATIVE_INFINITY;
  private cancelApplyTimer: (() => void) | undefined;
  private readonly early: EarlyApply;
  private readonly commitUpdates: CommitUpdates;
  /** `apply` effects that are deferred while applying is paused. Undefined if applying is not paused. */
  private deferredApplies: Apply[] | undefined;
  private lastWriteMs = Number.POSITIVE_INFINITY;
  private whenIdle: (() => void)[] = [];
  private hasClients = true;
  private scheduled = false;
  private running = false;
  private stopped = false;

  constructor(options: RaftDriverOptions) {
    this.options = options;
    this.submittedIndex = options.core.appliedIndex;
    this.commitUpdates = new CommitUpdates(options.clock, options.send);
    this.early = new EarlyApply({
      core: options.core,
      submittedIndex: () => this.submittedIndex,
      submit: (entries, done) => this.submitToState(entries, done),
      onApplied: (entries, batch) => this.applied(entries, batch),
      applyRest: (apply) => {
        if (!this.stopped) this.apply(apply);
      },
    });
  }

  /** Steps the core with one event and schedules an iteration. */
  step(event: RaftEvent): void {
    if (this.stopped) return;
    const { core } = this.options;
    this.guard(() => core.step(event));
    if (event.kind === "message" && event.message.kind === "proposeForward")
      this.commitUpdates.expedite(event.message.from, core.lastIndex);
    this.schedule();
  }

  schedule(): void {
    if (this.stopped || this.running || this.scheduled) return;
    this.scheduled = true;
    this.options.schedule(() => {
      this.scheduled = false;
      if (!this.stopped) this.run();
    });
  }

  /** Records whether any client is connected, which is assumed at first. The first client ends a postponed apply. */
  setHasClients(hasClients: boolean): void {
    this.hasClients = hasClients;
    if (hasClients && this.cancelApplyTimer !== undefined) this.schedule();
  }

  stop(): void {
    this.stopped = true;
    this.commitUpdates.discard();
    this.cancelApplyTimer?.();
  }

  fail(error: unknown): void {
    this.stop();
    this.options.onFatal(error);
  }

  /** Stops the driver and stores the final commit index. After a failure or {@link stop}, writes nothing. */
  close(): void {
    const hardState = this.stopped ? undefined : this.options.core.finalHardState();
    this.stop();
    if (hardState === undefined) return;
    const batch = { hardState, truncateFrom: undefined, entries: [], compact: undefined, install: undefined };
    // The log runner finishes this write before it closes.
    this.options.log.append(batch, () => undefined);
  }

  /** Called on every Raft tick. Returns the age of the oldest in-flight write in ticks, or 0 if there is none. */
  tickWrites(): number {
    for (const write of this.writes) write.ticks += 1;
    return this.writes[0]?.ticks ?? 0;
  }

  /** Returns the ages of the store thread's pending work. A write that waits for an apply is no sign of a slow disk. */
  pendingWork(): { readonly pendingWriteMs: number; readonly applyingMs: number } {
    const { clock, state } = this.options;
    const [oldest] = this.writes;
    const applyingMs = state.applyingMs?.() ?? 0;
    const waitsForApply = applyingMs > 0 && state.isWritingLog?.() !== true;
    const pendingWriteMs = oldest === undefined || waitsForApply ? 0 : clock.monotonicMs() - oldest.startedMs;
    return { pendingWriteMs, applyingMs };
  }

  /** Pauses the applying of entries. Once no apply is in flight, resolves to a function that resumes applying. Pauses must not overlap. */
  async pauseApplying(): Promise<() => void> {
    this.deferredApplies ??= [];
    if (this.applying > 0) await new Promise<void>((resolve) => this.whenIdle.push(resolve));
    return () => {
      const { deferredApplies } = this;
      this.deferredApplies = undefined;
      if (this.stopped) return;
      for (const apply of deferredApplies ?? []) this.apply(apply);
    };
  }

  private run(): void {
    const { core } = this.options;
    this.running = true;
    this.guard(() => {
      this.options.onIteration();
      const applies = !this.postponesApply();
      for (let effects = core.take(applies); effects !== undefined; effects = core.take(applies)) {
        this.perform(effects);
        if (this.stopped) return;
      }
    });
    this.running = false;
  }

  /** Whether to let committed entries accumulate. If so, an iteration is scheduled for the time at which they are due. */
  private postponesApply(): boolean {
    const { core, clock, hasWaitingCalls } = this.options;
    if (core.role !== "follower" || this.hasClients || hasWaitingCalls()) return false;
    const leftMs = this.submittedMs + followerApplyMs - clock.monotonicMs();
    if (leftMs <= 0) return false;
    if (core.commitIndex > this.submittedIndex) {
      this.cancelApplyTimer ??= clock.after(Math.ceil(leftMs), () => {
        this.cancelApplyTimer = undefined;
        this.schedule();
      });
    }
    return true;
  }

  private perform(effects: Effects): void {
    if (effects.role !== undefined) this.options.onRole(effects.role);
    const isAppendFirst = effects.apply !== undefined && this.prefersAppend();
    if (effects.append !== undefined && isAppendFirst) this.append(effects.append);
    // Otherwise apply first, because clients are waiting for the results. The messages that announce the commit are less urgent.
    if (effects.apply !== undefined) this.apply(effects.apply);
    if (effects.role !== undefined || effects.membership !== undefined) this.commitUpdates.flush();
    if (effects.send.length > 0) this.commitUpdates.send(effects.send);
    if (effects.append !== undefined && !isAppendFirst) this.append(effects.append);
    for (const read of effects.reads) this.options.onRead(read);
    for (const rejected of effects.rejected) this.options.onRejected(rejected);
    if (effects.needSnapshot.length > 0) this.options.onNeedSnapshot(effects.needSnapshot);
  }

  /**
   * Whether to write new entries before applying older ones. A follower without waiting clients does so if its disk is fast. The leader then
   * gets its acknowledgement sooner, and the store thread syncs the log itself instead of handing the sync to another thread.
   */
  private prefersAppend(): boolean {
    const { core, hasWaitingCalls } = this.options;
    return core.role === "follower" && this.lastWriteMs <= fastWriteMs && !hasWaitingCalls();
  }

  private append(append: Append): void {
    const startedMs = this.options.clock.monotonicMs();
    const write: Write = { append, startedMs, ticks: 0, done: false };
    this.writes.push(write);
    const { install } = append;
    this.options.log.append(append, () => {
      if (this.stopped) return;
      this.lastWriteMs = this.options.clock.monotonicMs() - startedMs;
      if (install === undefined) this.finished(write);
      else this.install(install, write);
    });
    if (this.deferredApplies === undefined) this.early.submit();
  }

  /**
   * Opens the snapshot as the new state. raft.db already names the snapshot file as the current state file. The state runner switches files
   * after it has applied all entries that were submitted earlier.
   */
  private install(snapshot: SnapshotMeta, write: Write): void {
    this.options.state.open(snapshot.file, () => {
      if (this.stopped) return;
      this.submittedIndex = snapshot.index;
      this.guard(() => this.options.onInstalled(snapshot));
      this.finished(write);
    });
  }

  /**
   * Marks a write as done. Writes are reported to the core in order, so a write that follows a snapshot install waits until the new state
   * is open.
   */
  private finished(write: Write): void {
    write.done = true;
    for (let first = this.writes[0]; first?.done === true; first = this.writes[0]) {
      this.writes.shift();
      const { id, sendAfter } = first.append;
      if (sendAfter.length > 0) this.options.send(sendAfter);
      this.step({ kind: "durable", appendId: id });
    }
  }

  private apply(apply: Apply): void {
    if (this.early.complete(apply)) return;
    if (this.deferredApplies !== undefined) this.deferredApplies.push(apply);
    else this.submitToState(apply.entries, (batch) => this.applied(apply.entries, batch));
  }

  private submitToState(entries: readonly Entry[], done: (batch: readonly Applied[]) => void): void {
    this.submittedIndex = entries.at(-1)?.index ?? this.submittedIndex;
    this.submittedMs = this.options.clock.monotonicMs();
    this.applying += entries.length;
    this.options.state.apply(entries, done);
  }

  private applied(entries: readonly Entry[], batch: readonly Applied[]): void {
    this.step({ kind: "applied", index: entries.at(-1)?.index ?? 0 });
    if (!this.stopped) this.guard(() => this.options.onApplied(batch, entries.some(isChange)));
    // Wake the callers of `pauseApplying` even if the member is stopping. Otherwise they would never release the mutex that they hold.
    this.applying -= entries.length;
    if (this.applying > 0) return;
    const waiting = this.whenIdle;
    this.whenIdle = [];
    for (const wake of waiting) wake();
  }

  private guard(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }
}

function isChange({ kind }: Entry): boolean {
  return kind === "change";
}
