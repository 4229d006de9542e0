/** Invariant checks. A violation is never just logged: it stops the member and reports the offending values. */

/** Thrown by {@link invariant}. Only the code that exits the process may catch this error. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
  readonly details: Readonly<Record<string, unknown>>;

  constructor(message: string, details: Readonly<Record<string, unknown>>) {
    super(`${message} ${describe(details)}`);
    this.details = details;
  }
}

/** Stops the member unless `condition` holds. `details` are the values to include in the error. */
export function invariant(
  condition: boolean,
  message: string,
  details: Readonly<Record<string, unknown>> = {},
): asserts condition {
  if (!condition) throw new InvariantError(message, details);
}

function describe(details: Readonly<Record<string, unknown>>): string {
  return JSON.stringify(details, (_key, value: unknown) => (typeof value === "bigint" ? value.toString() : value));
}
