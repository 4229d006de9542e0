/** The error type for expected failures of the operations in this folder. */

/**
 * - `connection`: the connection settings or their files are unusable, or the login failed
 * - `input`: the data to read is malformed
 * - `argument`: an argument has the wrong form
 * - `interrupted`: the user pressed Ctrl-C
 * - `failed`: any other failure
 */
export type OperationErrorKind = "connection" | "input" | "argument" | "interrupted" | "failed";

/** An expected failure, with a message for the user. */
export class OperationError extends Error {
  override readonly name: string = "OperationError";
  readonly kind: OperationErrorKind;

  constructor(kind: OperationErrorKind, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}
