/** The thread that reads ranges, as the main thread has it. */
import { availableParallelism } from "node:os";
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Caller } from "../state/auth-types.js";
import type { PieceAside, RangeTurn, ReadOutcome, WholeRead } from "../state/types.js";
import type { RangeWork } from "./range-thread.js";
import type { ThreadLink } from "./thread-link.js";

/** So many wait for the other thread at most; the main thread reads the next one itself. */
const asideMax = 4;

interface RangesAsideOptions {
  readonly thread: ThreadLink<RangeWork>;
  readonly dir: string;
  /** The state file. */
  readonly file: string;
  /** Called before each answer: it may be of a commit that the main thread has not seen. */
  readonly onRead: () => void;
}

/** Ranges that another thread reads: where there are processors enough, twice as many are answered in a second. */
export class RangesAside {
  private readonly options: RangesAsideOptions;
  /** The state file, which the thread opens when it first has work to do. */
  private file: string;
  private isOpen = false;
  private underWay = 0;
  /** Whole reads in flight, which may take long. */
  private wholeReads = 0;
  private closed = false;

  constructor(options: RangesAsideOptions) {
    this.options = options;
    this.file = options.file;
  }

  /** False if it is not read there. */
  read(request: RangeRequest, piece: PieceAside, done: (turn: RangeTurn) => void): boolean {
    if (this.closed || this.wholeReads > 0 || this.underWay >= asideMax || availableParallelism() === 1) return false;
    this.underWay += 1;
    this.opened().ask("read", { request, aside: piece }, (turn) => {
      this.underWay -= 1;
      this.options.onRead();
      done(turn);
    });
    return true;
  }

  /** Each service sends one such read at a time. */
  readWhole(read: WholeRead, caller: Caller, done: (outcome: ReadOutcome | undefined) => void): void {
    if (this.closed) return done(undefined);
    this.wholeReads += 1;
    this.opened().ask("readWhole", { read, caller }, (outcome) => {
      this.wholeReads -= 1;
      this.options.onRead();
      done(outcome);
    });
  }

  /** The old file is deleted already, and the thread lets go of it. */
  switchFile(file: string): void {
    this.file = file;
    if (this.isOpen && !this.closed) this.open();
  }

  close(done: () => void): void {
    this.closed = true;
    this.options.thread.close(done);
  }

  private opened(): ThreadLink<RangeWork> {
    if (!this.isOpen) this.open();
    return this.options.thread;
  }

  private open(): void {
    const { thread, dir } = this.options;
    this.isOpen = true;
    thread.ask("open", { dir, file: this.file }, () => undefined);
  }
}
