/**
 * A simulated process. It can be paused and killed, and its clock may run slightly fast or slow. Work that arrives during a pause is queued
 * and runs in a burst on resume.
 */
import type { Clock } from "../../../src/runtime/clock.js";
import type { RandomStream } from "./random.js";
import type { SimEvent, World } from "./world.js";

export interface ClockFaults {
  /** Speed of the process's clock relative to simulated time, from 0.95 to 1.05. */
  readonly rate: number;
  /** The process's wall-clock time at the start of the simulation. */
  readonly wallMs: number;
}

/** The default channel, for work that the process scheduled itself. */
const timers = "timers";

export class SimProcess {
  readonly clock: Clock;
  readonly name: string;
  private readonly world: World;
  private wallMs: number;
  private stopped = false;
  private paused = false;
  /** Work that arrived during a pause, by channel. */
  private waiting = new Map<unknown, (() => void)[]>();
  private readonly order: RandomStream;

  constructor(world: World, name: string, { rate, wallMs }: ClockFaults) {
    this.world = world;
    this.name = name;
    this.order = world.random(`order ${name} ${world.nowMs}`);
    this.wallMs = wallMs;
    this.clock = {
      wallMs: () => Math.floor(this.wallMs + world.nowMs * rate),
      monotonicMs: () => world.nowMs * rate,
      after: (delayMs, callback) => {
        const event = this.after(delayMs / rate, callback);
        return () => cancel(event);
      },
    };
  }

  get alive(): boolean {
    return !this.stopped;
  }

  get isPaused(): boolean {
    return this.paused;
  }

  /** Runs `work` in this process after `delayMs` of simulated time, unless the process has died. */
  after(delayMs: number, work: () => void): SimEvent {
    return this.world.after(delayMs, () => this.run(work));
  }

  /** Runs `work` in this process now, or on resume if it is paused. Work on the same channel stays in order. */
  run(work: () => void, channel: unknown = timers): void {
    if (this.stopped) return;
    if (!this.paused) {
      enter(this, work);
      return;
    }
    const queue = this.waiting.get(channel);
    if (queue === undefined) this.waiting.set(channel, [work]);
    else queue.push(work);
  }

  pause(): void {
    this.paused = true;
  }

  /** Resumes and runs all queued work, interleaving the channels randomly. */
  resume(): void {
    this.paused = false;
    const queues = [...this.waiting.values()];
    this.waiting = new Map();
    while (queues.length > 0) {
      const at = this.order.below(queues.length);
      const work = queues[at]?.shift();
      if (work === undefined) queues.splice(at, 1);
      else this.after(0, work);
    }
  }

  jumpWall(byMs: number): void {
    this.wallMs += byMs;
  }

  /** Kills the process. None of its pending work runs. */
  stop(): void {
    this.stopped = true;
    this.waiting.clear();
  }
}

function cancel(event: SimEvent): void {
  event.run = undefined;
}

let running: SimProcess | undefined;

/** Returns the process whose code is running. Its microtasks finish before any other process runs. */
export function runningProcess(): SimProcess | undefined {
  return running;
}

function enter(process: SimProcess, work: () => void): void {
  running = process;
  work();
}
