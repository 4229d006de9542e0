/**
 * The driver of the core: once per turn of the event loop it takes what the core decided and makes it happen, in the
 * order that the core asks for (raft/core.ts). Inbound work only steps the core and calls {@link Turn.schedule}.
 */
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
import type { LogRunner, StateRunner } from "../workers/types.js";

export interface TurnOptions {
  readonly core: RaftCore;
  readonly log: LogRunner;
  readonly state: StateRunner;
  readonly schedule: (work: () => void) => void;
  readonly send: (messages: readonly Message[]) => void;
  /** First thing in every turn: the last chance to add work to this batch. */
  readonly onTurn: () => void;
  /** After each applied batch; `changed` if it held a change of the membership. */
  readonly onApplied: (batch: readonly Applied[], changed: boolean) => void;
  readonly onRole: (change: RoleChange) => void;
  readonly onRead: (read: Effects["reads"][number]) => void;
  readonly onRejected: (rejected: Effects["rejected"][number]) => void;
  readonly onNeedSnapshot: (peers: readonly MemberId[]) => void;
  /** The snapshot has taken the place of the state. */
  readonly onInstalled: (snapshot: SnapshotMeta) => void;
  /** An error here means that memory and disk may differ: the process must end. */
  readonly onFatal: (error: unknown) => void;
}

interface Write {
  readonly append: Append;
  /** Ticks of the owner since it was handed out. */
  ticks: number;
  done: boolean;
}

export class Turn {
  private readonly options: TurnOptions;
  /** Appends that are not reported to the core yet, in order. */
  private readonly writes: Write[] = [];
  /** Entries that the state was given, and of which the core does not know yet that they are applied. */
  private applying = 0;
  /** The last entry that the state was given. */
  private given: number;
  /** Results of entries that the state was given before the core handed them out. */
  private readonly early: Applied[] = [];
  private claimEarly: (() => void) | undefined;
  /** Applies that wait for the end of a pause; undefined while there is none. */
  private held: Apply[] | undefined;
  private whenIdle: (() => void)[] = [];
  private scheduled = false;
  private running = false;
  private stopped = false;

  constructor(options: TurnOptions) {
    this.options = options;
    this.given = options.core.appliedIndex;
  }

  /** Feeds the core one event and makes sure that a turn follows. */
  step(event: RaftEvent): void {
    if (this.stopped) return;
    this.guard(() => this.options.core.step(event));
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

  stop(): void {
    this.stopped = true;
  }

  /** Once a Raft tick: for how many ticks the oldest write has been under way; 0 if there is none. */
  tickWrites(): number {
    for (const write of this.writes) write.ticks += 1;
    return this.writes[0]?.ticks ?? 0;
  }

  /** Nothing is applied from the moment this resolves until the returned function is called. One pause at a time. */
  async pauseApplying(): Promise<() => void> {
    this.held ??= [];
    if (this.applying > 0) await new Promise<void>((resolve) => this.whenIdle.push(resolve));
    return () => {
      const { held } = this;
      this.held = undefined;
      if (this.stopped) return;
      for (const apply of held ?? []) this.apply(apply);
    };
  }

  private run(): void {
    this.running = true;
    this.guard(() => {
      this.options.onTurn();
      for (let effects = this.options.core.take(); effects !== undefined; effects = this.options.core.take()) {
        this.perform(effects);
        if (this.stopped) return;
      }
    });
    this.running = false;
  }

  private perform(effects: Effects): void {
    if (effects.role !== undefined) this.options.onRole(effects.role);
    // Clients wait for what is applied, and none for messages about a commit.
    if (effects.apply !== undefined) this.apply(effects.apply);
    if (effects.send.length > 0) this.options.send(effects.send);
    if (effects.append !== undefined) this.append(effects.append);
    for (const read of effects.reads) this.options.onRead(read);
    for (const rejected of effects.rejected) this.options.onRejected(rejected);
    if (effects.needSnapshot.length > 0) this.options.onNeedSnapshot(effects.needSnapshot);
  }

  private append(append: Append): void {
    const write: Write = { append, ticks: 0, done: false };
    this.writes.push(write);
    const { install } = append;
    this.options.log.append(append, () => {
      if (this.stopped) return;
      if (install === undefined) this.finished(write);
      else this.install(install, write);
    });
    if (this.held === undefined) this.applyEarly();
  }

  /**
   * The state performs its work after what the log was given before: so what is decided once it is durable can follow
   * the write at once, and is there when the core asks for it.
   */
  private applyEarly(): void {
    const { core } = this.options;
    for (let next = core.decidedAfter(this.given); next.length > 0; next = core.decidedAfter(this.given)) {
      this.give(next, (batch) => {
        this.early.push(...batch);
        this.claimEarly?.();
      });
    }
  }

  /** The pointer names the new file already; the state follows when everything handed out before is applied. */
  private install(snapshot: SnapshotMeta, write: Write): void {
    this.options.state.open(snapshot.file, () => {
      if (this.stopped) return;
      this.given = snapshot.index;
      this.guard(() => this.options.onInstalled(snapshot));
      this.finished(write);
    });
  }

  /** Reports in order: a write that came after an install waits for the state to follow. */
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
    const early = Math.min(this.given - apply.first + 1, apply.entries.length);
    if (early > 0) {
      this.claim(apply, early);
    } else if (this.held !== undefined) {
      this.held.push(apply);
    } else {
      this.give(apply.entries, (batch) => this.applied(apply.entries, batch));
    }
  }

  private give(entries: readonly Entry[], done: (batch: readonly Applied[]) => void): void {
    this.given = entries.at(-1)?.index ?? this.given;
    this.applying += entries.length;
    this.options.state.apply(entries, done);
  }

  /** The first `count` entries of a range were given to the state before. */
  private claim({ entries, last }: Apply, count: number): void {
    this.claimEarly = () => {
      if (this.early.length < count) return;
      this.claimEarly = undefined;
      this.applied(entries.slice(0, count), this.early.splice(0, count));
      const rest = entries.slice(count);
      const [next] = rest;
      if (next !== undefined && !this.stopped) this.apply({ first: next.index, last, entries: rest });
    };
    this.claimEarly();
  }

  private applied(entries: readonly Entry[], batch: readonly Applied[]): void {
    this.step({ kind: "applied", index: entries.at(-1)?.index ?? 0 });
    if (!this.stopped) this.guard(() => this.options.onApplied(batch, entries.some(isChange)));
    // Also when the member stops: a caller that waits for this holds the files.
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
      this.stop();
      this.options.onFatal(error);
    }
  }
}

function isChange({ kind }: Entry): boolean {
  return kind === "change";
}
