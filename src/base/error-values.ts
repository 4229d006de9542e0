/** Inspects thrown values, which need not be errors. */

/**
 * Use this instead of `instanceof Error` in code that is part of the library. Jest gives each test file its own `Error` class, so the
 * errors that Node throws fail `instanceof` there.
 */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

export function errorMessage(value: unknown): string {
  if (isError(value)) return value.message;
  // `String` throws for an object without that method.
  return typeof Object(value).toString === "function" ? String(value) : "[object Object]";
}

/** Returns the `code` of a Node or SQLite error, such as "ENOENT", or "" if there is none. */
export function errorCode(value: unknown): string {
  return isError(value) && "code" in value ? String(value.code) : "";
}

export function toError(value: unknown): Error {
  return isError(value) ? value : new Error(errorMessage(value));
}
