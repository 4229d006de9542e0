/** Tests of the inline runners with a scheduler that delays them, as in the simulator. Ordering must hold for any delays. */

import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { LogStore } from "../../../src/server/raft-log/types.js";
import { StorageFailure } from "../../../src/server/sqlite/storage-errors.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import type { State } from "../../../src/server/state/types.js";
import { immediately, inlineLog, inlineState, SerialWork } from "../../../src/server/workers/inline-runners.js";
import type { LogRunner, StateRunner } from "../../../src/server/workers/runner-interfaces.js";
import { fc } from "../../support/fast-check.js";
import { batch, clusterId, newClusterBootstrap, newDirectory, puts } from "./runner-fixture.js";

let directory: ReturnType<typeof newDirectory>;
let store: LogStore;
let state: State;
let fatal: unknown[];
/** Callbacks that were scheduled and have not run yet. */
let due: (() => void)[];
let log: LogRunner;
let runner: StateRunner;

beforeEach(() => {
  directory = newDirectory();
  const { dir } = directory;
  store = openLogStore({ dir, bootstrap: newClusterBootstrap });
  const { initial } = store;
  state = openState({ dir, file: initial.stateFile, clusterId, bootstrap: stateBootstrapFromLog(initial) });
  fatal = [];
  due = [];
  const options = {
    clock: systemClock,
    observer: undefined,
    onFatal: (error: unknown) => fatal.push(error),
    defer: (work: () => void) => due.push(work),
    dataDir: dir,
    order: new SerialWork(),
  };
  log = inlineLog(store, options);
  runner = inlineState(state, options);
});

afterEach(() => {
  state.close();
  store.close();
  directory.remove();
});

/** Runs scheduled callbacks until none is left, in the order that `pick` selects. */
function runAll(pick: () => number): void {
  while (due.length > 0) due.splice(pick() % due.length, 1)[0]?.();
}

describe("serial work", () => {
  it("runs each task once and in order, whatever else the scheduler runs in between", () => {
    fc.assert(
      fc.property(fc.infiniteStream(fc.nat()), fc.integer({ min: 1, max: 20 }), (picks, count) => {
        const waiting: (() => void)[] = [];
        const defer = (work: () => void) => waiting.push(work);
        const lanes = [0, 1, 2].map(() => new SerialWork());
        const done: number[][] = [[], [], []];
        for (let n = 0; n < count; n += 1) lanes.forEach((lane, at) => lane.push(() => done[at]?.push(n), defer));
        while (waiting.length > 0) waiting.splice(picks.next().value % waiting.length, 1)[0]?.();
        for (const order of done) expect(order).toEqual(Array.from({ length: count }, (_, n) => n));
      }),
    );
  });

  it("accepts a task that is pushed by a running task", () => {
    const order: string[] = [];
    const work = new SerialWork();
    work.push(() => {
      work.push(() => order.push("second"), immediately);
      order.push("first");
    }, immediately);
    expect(order).toEqual(["first", "second"]);
  });
});

describe("delayed runners", () => {
  it("do the work in one scheduled callback and report it in a second one", () => {
    const reports: number[] = [];
    runner.apply(puts(2, 3), (applied) => reports.push(applied.length));
    expect(state.reader.appliedIndex()).toBe(1);
    due.shift()?.();
    expect(state.reader.appliedIndex()).toBe(4);
    expect(reports).toEqual([]);
    due.shift()?.();
    expect(reports).toEqual([3]);
  });

  it("report appends and applies in order under any delays", () => {
    let first = 2;
    fc.assert(
      fc.property(fc.infiniteStream(fc.nat()), fc.integer({ min: 1, max: 8 }), (picks, count) => {
        const reports: string[] = [];
        for (let n = 0; n < count; n += 1) {
          log.append(batch(puts(first + n, 1)), () => reports.push(`durable ${n}`));
          runner.apply(puts(first + n, 1), () => reports.push(`applied ${n}`));
        }
        first += count;
        runAll(() => picks.next().value);
        for (const what of ["durable", "applied"]) {
          const numbers = reports.filter((entry) => entry.startsWith(what)).map((entry) => Number(entry.split(" ")[1]));
          expect(numbers).toEqual(Array.from({ length: count }, (_, n) => n));
        }
      }),
      { numRuns: 30 },
    );
    expect(fatal).toEqual([]);
  });

  it("run and report nothing after a failure, but still close", () => {
    const reports: string[] = [];
    runner.apply(puts(2, 1), () => reports.push("before"));
    runner.apply(puts(9, 1), () => reports.push("out of order"));
    runner.apply(puts(3, 1), () => reports.push("after"));
    runner.close(() => reports.push("closed"));
    runAll(() => 0);
    expect(fatal).toHaveLength(1);
    expect(reports).toEqual(["before", "closed"]);
  });

  it("suppress a report that was pending when a failure occurred", () => {
    const reports: string[] = [];
    const broken = new StorageFailure("io", "the disk is gone");
    const failing: LogStore = {
      ...store,
      initial: store.initial,
      append: ({ entries }) => {
        if (entries.length === 0) throw broken;
      },
    };
    const delayed: (() => void)[] = [];
    const failingRunner = inlineLog(failing, {
      clock: systemClock,
      observer: undefined,
      onFatal: (error) => fatal.push(error),
      order: new SerialWork(),
      defer: (work) => delayed.push(work),
    });
    failingRunner.append(batch(puts(2, 1)), () => reports.push("durable"));
    failingRunner.append(batch([]), () => reports.push("failed"));
    // The first write runs and its report is pending. Then the second write fails.
    delayed.shift()?.();
    expect(delayed).toHaveLength(2);
    const [report, write] = delayed.splice(0);
    write?.();
    report?.();
    for (const work of delayed) work();
    expect(fatal).toEqual([broken]);
    expect(reports).toEqual([]);
  });

  it("apply nothing after a failed log write", () => {
    const reports: string[] = [];
    const order = new SerialWork();
    const options = { clock: systemClock, observer: undefined, onFatal: (error: unknown) => fatal.push(error), order };
    const broken = new StorageFailure("io", "the disk is gone");
    const append = (): never => {
      throw broken;
    };
    inlineLog({ ...store, initial: store.initial, append }, options).append(batch(puts(2, 1)), () =>
      reports.push("durable"),
    );
    inlineState(state, { ...options, dataDir: directory.dir }).apply(puts(2, 1), () => reports.push("applied"));
    expect([fatal, reports, state.reader.appliedIndex()]).toEqual([[broken], [], 1]);
  });
});
