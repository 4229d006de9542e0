/** The system's errors about files in words: which file or directory is in the way, and why, in one line. */
import { existsSync, type Stats, statSync } from "node:fs";
import { dirname } from "node:path";
import { getSystemErrorMap } from "node:util";

/** The path itself, or what there is of the way to it. */
export function nearestExisting(path: string): string {
  if (existsSync(path) || dirname(path) === path) return path;
  return nearestExisting(dirname(path));
}

/** One of the system's errors; all that this process does itself has no such number. */
export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).errno === "number";
}

/** One of the system's errors in words, with the file or directory that it is about, and what is wrong with that. */
export function inWords({ code = "", errno = 0, path }: NodeJS.ErrnoException): string {
  const reason = getSystemErrorMap().get(errno)?.[1] ?? code;
  return path === undefined ? reason : `${reason}: ${causeOf(code, path)}`;
}

function causeOf(code: string, path: string): string {
  switch (code) {
    case "EACCES":
      return ownerProblem(path);
    case "EPERM":
      return `${path} may be immutable, which lsattr shows`;
    case "EEXIST":
      return `${path} is a link that leads nowhere`;
    case "ENOTDIR":
      return nearestExisting(path);
    default:
      return path;
  }
}

function ownerProblem(path: string): string {
  const user = process.getuid?.();
  // The nearest that this process may look at: what is below it cannot be seen because of it.
  const [nearest, { uid, mode }] = visible(path);
  if (user !== undefined && uid !== user)
    return `${nearest} belongs to user ${uid}, and this process runs as user ${user}`;
  return `${nearest} has the mode ${(mode & 0o777).toString(8)}`;
}

function visible(path: string): readonly [path: string, found: Stats] {
  try {
    return [path, statSync(path)];
  } catch (error) {
    // The path is missing, or lies in a directory that may not be searched: its nearest visible ancestor explains the error.
    if (!isSystemError(error) || dirname(path) === path) throw error;
    return visible(dirname(path));
  }
}
