/**
 * Keeps the library running under a test runner's fake timers. The bundler replaces the library's uses of `setTimeout` and similar globals
 * with this file's exports. By default, the exports call the current globals, which may be fake. Once a test server has started, they call
 * the real timer functions.
 */
import { performance } from "node:perf_hooks";
import { globalSingleton } from "../global-singleton.js";

/**
 * Returns the real function, even if it has already been replaced by a fake. Jest and Vitest can install @sinonjs/fake-timers before this
 * library loads. The fake clock keeps each original under a name such as `_setTimeout`.
 */
function original<Owner extends object, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = Object(owner[name]) as { readonly clock?: Readonly<Record<string, Owner[Name]>> };
  return clock?.[`_${name}`] ?? owner[name];
}

const real = {
  setTimeout: original(globalThis, "setTimeout"),
  clearTimeout: original(globalThis, "clearTimeout"),
  setInterval: original(globalThis, "setInterval"),
  clearInterval: original(globalThis, "clearInterval"),
  setImmediate: original(globalThis, "setImmediate"),
  clearImmediate: original(globalThis, "clearImmediate"),
  queueMicrotask: original(globalThis, "queueMicrotask"),
  process: { nextTick: original(globalThis.process, "nextTick") },
  performance,
};

const mode = globalSingleton("realTimers", () => ({ isOn: false }));

/** Makes the library ignore fake timers from this point on. */
export function useRealTimers(): void {
  mode.isOn = true;
}

function source(): typeof real {
  return mode.isOn ? real : globalThis;
}

type Call = (...args: unknown[]) => unknown;

function forward(name: Exclude<keyof typeof real, "process" | "performance">): Call {
  return (...args) => Reflect.apply(source()[name], undefined, args) as unknown;
}

const setTimeout: Call = forward("setTimeout");
const clearTimeout: Call = forward("clearTimeout");
const setInterval: Call = forward("setInterval");
const clearInterval: Call = forward("clearInterval");
const setImmediate: Call = forward("setImmediate");
const clearImmediate: Call = forward("clearImmediate");
const queueMicrotask: Call = forward("queueMicrotask");
const nextTick = (callback: Call, ...args: unknown[]): void => source().process.nextTick(callback, ...args);
const now = (): number => source().performance.now();

/** @public */
export {
  clearImmediate,
  clearInterval,
  clearTimeout,
  nextTick as "process.nextTick",
  now as "performance.now",
  queueMicrotask,
  setImmediate,
  setInterval,
  setTimeout,
};
