/**
 * Makes the stack traces of SDK errors include the application's call site. V8 follows `await` from where an error is created back to the
 * caller, provided that every function in between awaits and the stack trace limit is high enough.
 */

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
 * Returns `error` for rethrowing. An SDK error gets the current stack, because one created in a timer or event handler has no frames from
 * the caller.
 */
export function withCurrentStack(error: unknown): unknown {
  if (!(error instanceof Error) || !(errorBrand in error)) return error;
  const restoreLimit = raiseStackTraceLimit();
  Error.captureStackTrace(error, withCurrentStack);
  restoreLimit();
  return error;
}

/** Like `AbortSignal.throwIfAborted`, for the SDK's own signals, but the stack of the error includes the caller. */
export function throwIfAborted(signal: AbortSignal): void {
  if (signal.aborted) throw withCurrentStack(signal.reason);
}
