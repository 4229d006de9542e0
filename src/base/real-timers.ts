/**
 * Keeps the library running under a test runner's fake timers. The bundler replaces every use of these globals in the library with this
 * file's exports. They forward to the globals until a test server starts, and to the real functions from then on.
 */
import { performance } from "node:perf_hooks";
import { globalSingleton } from "./global-singleton.js";

/**
 * Returns the real function. Jest and Vitest can install @sinonjs/fake-timers before the library loads, and its clock stores each original
 * as `_name`.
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
