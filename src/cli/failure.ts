/** `Failure`, the error that ends a command, and etcdctl's exit codes. */
import { OperationError, type OperationErrorKind } from "../admin/operation-error.js";

/** The exit codes of etcdctl, plus 75, 124 and 141, which follow shell conventions. */
export const ExitCode = {
  /** Also used when no key is found or deleted, and after printing help. */
  Success: 0,
  /** A server or RPC error, an exceeded deadline, or a command line that fails to parse. */
  Error: 1,
  /** The client could not be created. As in etcdctl, failed lease queries also use this code. */
  BadConnection: 2,
  /** Malformed input on stdin or in a file. */
  InvalidInput: 3,
  /** An unsupported value or format. */
  BadFeature: 4,
  /** The server cancelled the operation, or a snapshot failed. */
  Interrupted: 5,
  /** `lock --wait` did not get the lock. EX_TEMPFAIL of sysexits.h, because the command under the lock may be timeout(1). */
  LockBusy: 75,
  /** A wait timed out. Same code as timeout(1). */
  TimedOut: 124,
  /** Wrong number or form of arguments. */
  BadArguments: 128,
  /** The status that shells report for a program killed by SIGPIPE. */
  BrokenPipe: 141,
} as const;

/** An error that ends a command with `exitCode`. `message` is printed after "Error: ". */
export class Failure extends OperationError {
  override readonly name = "Failure";
  readonly exitCode: number;
  /** True if the command has already reported the error, so no "Error: " line is printed. */
  readonly isReported: boolean;

  constructor(exitCode: number, message: string, options?: { cause?: unknown; isReported?: boolean }) {
    super("failed", message, { cause: options?.cause });
    this.exitCode = exitCode;
    this.isReported = options?.isReported ?? false;
  }
}

const exitCodes: Readonly<Record<OperationErrorKind, number>> = {
  connection: ExitCode.BadConnection,
  input: ExitCode.InvalidInput,
  argument: ExitCode.BadArguments,
  interrupted: 130, // the status that shells report for SIGINT
  failed: ExitCode.Error,
};

/** Returns the error as a Failure, with the exit code for its kind. Returns undefined for any other error, such as a client error. */
export function asFailure(error: unknown): Failure | undefined {
  if (error instanceof Failure) return error;
  if (!(error instanceof OperationError)) return undefined;
  const { kind, message, cause } = error;
  return new Failure(exitCodes[kind], message, { cause, isReported: kind === "interrupted" });
}

/** Creates a Failure for invalid arguments (exit code 128). */
export function badArguments(message: string): Failure {
  return new Failure(ExitCode.BadArguments, message);
}

/** Creates a Failure for an unsupported value or format (exit code 4). */
export function badFeature(message: string): Failure {
  return new Failure(ExitCode.BadFeature, message);
}

/**
 * Creates a Failure that exits with `exitCode` and prints no "Error: " line, because the command has already reported the error. `message`
 * is used only to select a hint.
 */
export function quietFailure(exitCode: number, message = ""): Failure {
  return new Failure(exitCode, message, { isReported: true });
}
