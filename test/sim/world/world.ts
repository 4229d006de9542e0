/**
 * The simulator's event loop and virtual clock. Events run one at a time, ordered by time and then by sequence number. All microtasks that
 * an event triggers finish before the next event starts.
 */
import { setFlagsFromString } from "node:v8";
import { runInThisContext } from "node:vm";
import { RandomStream } from "./random.js";

/** A scheduled event. Its time is in virtual milliseconds. */
export interface SimEvent {
  readonly timeMs: number;
  readonly sequence: number;
  /** Undefined once it is cancelled. */
  run: (() => void) | undefined;
}

/** A failed check, or a forbidden action by the code under test. The run ends with its message. */
export class Violation extends Error {
  override readonly name = "Violation";
  readonly check: string;

  constructor(check: string, message: string) {
    super(`${check}: ${message}`);
    this.check = check;
  }
}

const eventsPerTick = 1000;

/** Drains the microtask queue synchronously, because a real event-loop iteration per event would be too slow. */
const settlePromises = microtaskCheckpoint();

function microtaskCheckpoint(): () => void {
  // V8 exposes this function only with natives syntax enabled.
  setFlagsFromString("--allow-natives-syntax");
  const checkpoint = runInThisContext("() => %PerformMicrotaskCheckpoint()") as () => void;
  // Call it while the flag is still set, because V8 compiles it lazily.
  checkpoint();
  setFlagsFromString("--no-allow-natives-syntax");
  return checkpoint;
}

export class World {
  readonly seed: number;
  nowMs = 0;
  eventCount = 0;
  /** A running hash of the trace. Two runs of one seed must produce the same value. */
  traceHash = 0;
  readonly tallies = new Map<string, number>();
  /** Called with each line of the trace. */
  onTrace: ((line: string) => void) | undefined;
  /** Called after every event, before its microtasks run. */
  afterEvent: () => void = () => undefined;
  private readonly heap: SimEvent[] = [];
  private sequence = 0;
  private failure: Error | undefined;

  constructor(seed: number) {
    this.seed = seed;
  }

  random(name: string): RandomStream {
    return new RandomStream(this.seed, name);
  }

  at(timeMs: number, run: () => void): SimEvent {
    this.sequence += 1;
    const event: SimEvent = { timeMs: Math.max(timeMs, this.nowMs), sequence: this.sequence, run };
    push(this.heap, event);
    return event;
  }

  after(delayMs: number, run: () => void): SimEvent {
    return this.at(this.nowMs + delayMs, run);
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => this.after(delayMs, resolve));
  }

  /** Ends the run with this error. Only the first error is reported. */
  fail(error: Error): void {
    this.failure ??= error;
  }

  get failed(): boolean {
    return this.failure !== undefined;
  }

  /** Counts an occurrence, so that tests can check that runs cover rare events. */
  tally(what: string): void {
    this.tallies.set(what, (this.tallies.get(what) ?? 0) + 1);
  }

  /** Adds a line to the trace and its hash. */
  note(what: string, a = 0, b = 0): void {
    let hash = this.traceHash;
    for (let at = 0; at < what.length; at += 1) hash = Math.imul(hash ^ what.charCodeAt(at), 16_777_619);
    hash = Math.imul(hash ^ (a | 0), 16_777_619);
    hash = Math.imul(hash ^ (b | 0), 16_777_619);
    this.traceHash = Math.imul(hash ^ Math.floor(this.nowMs * 1000), 16_777_619) >>> 0;
    this.onTrace?.(`${this.nowMs.toFixed(3)} ${what} ${a} ${b}`);
  }

  /** Runs events until `untilMs` or until `isDone` returns true. Rejects with the first failure. */
  async run(untilMs: number, isDone: () => boolean = () => false): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const runBatch = (): void => {
        try {
          for (let count = 0; count < eventsPerTick; count += 1) {
            if (this.failure !== undefined) return reject(this.failure);
            if (isDone() || !this.step(untilMs)) return resolve();
            settlePromises();
          }
        } catch (error) {
          return reject(error);
        }
        // Yield periodically, so that Node can report unhandled rejections.
        process.nextTick(runBatch);
      };
      // Do not start inside a microtask, where the microtask queue cannot be drained.
      process.nextTick(runBatch);
    });
  }

  /** Runs one event. Returns false if there is none before `untilMs`. */
  private step(untilMs: number): boolean {
    const event = this.heap[0];
    if (event === undefined || event.timeMs > untilMs) return false;
    pop(this.heap);
    const { run } = event;
    if (run === undefined) return true;
    this.nowMs = event.timeMs;
    this.eventCount += 1;
    run();
    this.afterEvent();
    return true;
  }
}

function earlier(a: SimEvent, b: SimEvent): boolean {
  return a.timeMs < b.timeMs || (a.timeMs === b.timeMs && a.sequence < b.sequence);
}

function push(heap: SimEvent[], event: SimEvent): void {
  let at = heap.length;
  heap.push(event);
  while (at > 0) {
    const parentAt = (at - 1) >> 1;
    const parent = heap[parentAt] as SimEvent;
    if (!earlier(event, parent)) break;
    heap[at] = parent;
    at = parentAt;
  }
  heap[at] = event;
}

function pop(heap: SimEvent[]): void {
  const last = heap.pop() as SimEvent;
  const size = heap.length;
  if (size === 0) return;
  let at = 0;
  for (;;) {
    let childAt = 2 * at + 1;
    if (childAt >= size) break;
    if (childAt + 1 < size && earlier(heap[childAt + 1] as SimEvent, heap[childAt] as SimEvent)) childAt += 1;
    const child = heap[childAt] as SimEvent;
    if (!earlier(child, last)) break;
    heap[at] = child;
    at = childAt;
  }
  heap[at] = last;
}
