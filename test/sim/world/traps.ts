/** Traps for sources of nondeterminism: the real clock, `Math.random` and real timers. Using one fails the run. */
import { StorageFailure } from "../../../src/server/sqlite/storage-errors.js";
import { runningProcess } from "./process.js";
import { Violation } from "./world.js";

type Restore = () => void;

/** Replaces those globals until the returned function is called. `setImmediate` schedules a simulated event instead. */
export function setTraps(onTrap: (violation: Violation) => void): Restore {
  const trapped = (name: string) => (): never => {
    const violation = new Violation("determinism", `${name} was used by the code under test`);
    onTrap(violation);
    throw violation;
  };
  const immediate = (callback: () => void): unknown => {
    const process = runningProcess();
    if (process === undefined) return trapped("setImmediate")();
    return process.after(0, callback);
  };
  const restores = [
    replace(globalThis, "setTimeout", trapped("setTimeout")),
    replace(globalThis, "setInterval", trapped("setInterval")),
    replace(globalThis, "setImmediate", immediate),
    replace(globalThis, "clearImmediate", clearSimulated),
    replace(Date, "now", trapped("Date.now")),
    replace(Math, "random", trapped("Math.random")),
    replace(performance, "now", trapped("performance.now")),
  ];
  return () => {
    for (const restore of restores) restore();
  };
}

/**
 * A simulated process that dies still runs the microtasks that it had queued, and those find its databases closed. Node reports their
 * rejections many events later, so each failure is attributed to its process when it is constructed.
 */
export function ignoreFailuresOfDeadProcesses(): void {
  const ignored = new WeakSet<object>();
  class AttributedError extends Error {
    constructor(message: string, options?: ErrorOptions) {
      super(message, options);
      if (runningProcess()?.alive === false) ignored.add(this);
    }
  }
  Object.setPrototypeOf(StorageFailure, AttributedError);
  process.on("unhandledRejection", (error) => {
    if (!ignored.has(error as object)) throw error;
  });
}

function clearSimulated(event: { run?: unknown } | undefined): void {
  if (event !== undefined) event.run = undefined;
}

function replace(target: object, name: string, value: unknown): Restore {
  const original = Object.getOwnPropertyDescriptor(target, name);
  Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () => {
    if (original === undefined) Reflect.deleteProperty(target, name);
    else Object.defineProperty(target, name, original);
  };
}
