/** Converts Node's system errors, such as ENOENT, to the messages that Go prints for them. */
import { errorCode, errorMessage, isError } from "../error-values.js";

/** Node's error for a failed system call. */
interface SystemError extends NodeJS.ErrnoException {
  /** The destination path, if the call takes two paths. */
  readonly dest?: string;
}

/** Whether an error comes from the operating system. */
export function isSystemError(error: unknown): error is SystemError {
  return isError(error) && ("syscall" in error || typeof (error as NodeJS.ErrnoException).errno === "number");
}

/** Returns Go's message for a system error, or the error's own message if the code is unknown. */
export function systemErrorMessage(error: unknown): string {
  return texts[errorCode(error)] ?? errorMessage(error);
}

const texts: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EEXIST: "file exists",
  EISDIR: "is a directory",
  ELOOP: "too many levels of symbolic links",
  ENAMETOOLONG: "file name too long",
  ENOENT: "no such file or directory",
  ENOSPC: "no space left on device",
  ENXIO: "no such device or address",
  ENOTDIR: "not a directory",
  EPERM: "operation not permitted",
  EPIPE: "broken pipe",
  EROFS: "read-only file system",
};

/** Returns Go's message for a failure to open a file. */
export function openFailure(file: string, error: unknown): string {
  return `open ${file}: ${systemErrorMessage(error)}`;
}
