/**
 * Makes the stack traces of SDK errors include the application's call site. To build an async stack trace, V8 follows the chain of `await`s
 * back to the caller. This works only if every function in the chain uses `await`, and if `Error.stackTraceLimit` is high enough.
 */
import { isError } from "./error-values.js";

/** Maximum number of SDK frames between the application's call and the creation of the error. */
const ownFramesMax = 30;

/** Raises the stack trace limit to make room for the SDK's own frames. Returns a function that restores the limit. */
export function raiseStackTraceLimit(): () => void {
  const { stackTraceLimit } = Error;
  // A plain assignment would throw if the application has frozen `Error`.
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit + ownFramesMax);
  return () => Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
}

/** Identifies SDK errors across all loaded copies of this package. */
export const errorBrand: unique symbol = Symbol.for("litecd.EtcdError");

/**
 * Returns `error` for rethrowing. If it is an SDK error, its stack is replaced by the current stack. An error created in a timer or event
 * handler would otherwise have no frames from the caller.
 */
export function withCurrentStack(error: unknown): unknown {
  if (!isError(error) || !(errorBrand in error)) return error;
  const restoreLimit = raiseStackTraceLimit();
  Error.captureStackTrace(error, withCurrentStack);
  restoreLimit();
  return error;
}

/** Like `AbortSignal.throwIfAborted`, but the error's stack includes the caller. Intended for signals that the SDK creates. */
export function throwIfAborted(signal: AbortSignal): void {
  if (signal.aborted) throw withCurrentStack(signal.reason);
}
