/** `Failure`, the user-facing error type, and etcdctl's exit codes. */

/** The exit codes of etcdctl, plus 124. */
export const ExitCode = {
  /** Also used when nothing is found or deleted, and for help. */
  Success: 0,
  /** A server or RPC error, an exceeded deadline, or a command line that fails to parse. */
  Error: 1,
  /** The client could not be created. Also used for errors of lease queries. */
  BadConnection: 2,
  /** Malformed input on stdin or in a file. */
  InvalidInput: 3,
  /** An unsupported value or format. */
  BadFeature: 4,
  /** Cancelled by the server, or a failed snapshot. */
  Interrupted: 5,
  /** A wait timed out. Same code as timeout(1). */
  TimedOut: 124,
  /** Wrong number or form of arguments. */
  BadArguments: 128,
  /** The status that shells report for a program killed by SIGPIPE. */
  BrokenPipe: 141,
} as const;

/** A failure with its exit code. `message` is what follows "Error: ". */
export class Failure extends Error {
  override readonly name = "Failure";
  readonly exitCode: number;
  /** True if the command has already reported the error, so no "Error: " line is printed. */
  readonly isReported: boolean;

  constructor(exitCode: number, message: string, options?: { cause?: unknown; isReported?: boolean }) {
    super(message, { cause: options?.cause });
    this.exitCode = exitCode;
    this.isReported = options?.isReported ?? false;
  }
}

/** Wrong arguments (128). */
export function badArguments(message: string): Failure {
  return new Failure(ExitCode.BadArguments, message);
}

/** A value or format that is not supported (4). */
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
