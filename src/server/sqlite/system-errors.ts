/** Formats file system errors as one line that names the offending file or directory and the cause. */
import { existsSync, type Stats, statSync } from "node:fs";
import { dirname } from "node:path";
import { getSystemErrorMap } from "node:util";
import { isSystemError } from "../../base/go/system-errors.js";

/** Returns the path if it exists, otherwise its nearest existing ancestor. */
export function nearestExisting(path: string): string {
  if (existsSync(path) || dirname(path) === path) return path;
  return nearestExisting(dirname(path));
}

/** Describes a system error, including the affected path and what is wrong with it. */
export function describeSystemError({ code = "", errno = 0, path }: NodeJS.ErrnoException): string {
  const reason = getSystemErrorMap().get(errno)?.[1] ?? code;
  return path === undefined ? reason : `${reason}: ${describeCause(code, path)}`;
}

function describeCause(code: string, path: string): string {
  switch (code) {
    case "EACCES":
      return ownerProblem(path);
    case "EPERM":
      return `${path} may be immutable (check with lsattr)`;
    case "EEXIST":
      return `${path} is a dangling symlink`;
    case "ENOTDIR":
      return nearestExisting(path);
    default:
      return path;
  }
}

function ownerProblem(path: string): string {
  const user = process.getuid?.();
  // Find the deepest path that this process can stat. That path's permissions are what blocks access.
  const [nearest, { uid, mode }] = nearestAccessible(path);
  if (user !== undefined && uid !== user)
    return `${nearest} is owned by user ${uid}, but this process runs as user ${user}`;
  return `${nearest} has mode ${(mode & 0o777).toString(8)}`;
}

function nearestAccessible(path: string): readonly [path: string, found: Stats] {
  try {
    return [path, statSync(path)];
  } catch (error) {
    // The path is missing or inside a directory without search permission. Its nearest accessible ancestor explains the error.
    if (!isSystemError(error) || dirname(path) === path) throw error;
    return nearestAccessible(dirname(path));
  }
}
