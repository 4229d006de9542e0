/**
 * Reads and writes litectl's per-user files, such as the contexts file and the shell history. The files must not be writable by other
 * users, because a context can name a program to run. The files are replaced atomically and are readable only by their owner.
 */
import { closeSync, existsSync, fstatSync, mkdirSync, openSync, readFileSync, type Stats, statSync } from "node:fs";
import { dirname, isAbsolute, join } from "node:path";
import { isSystemError, systemErrorMessage } from "../../base/go/system-errors.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { OperationError } from "../operation-error.js";

/** The file's category in the XDG Base Directory Specification. */
type Purpose = "config" | "state";

const xdgDirectories = {
  config: { variable: "XDG_CONFIG_HOME", folder: ".config" },
  state: { variable: "XDG_STATE_HOME", folder: ".local/state" },
} as const;

/** Returns the path of a per-user litectl file, whether or not it exists. Undefined if there is no home directory. */
export function privateFilePath(purpose: Purpose, name: string): string | undefined {
  const { variable, folder } = xdgDirectories[purpose];
  const given = process.env[variable] ?? "";
  const home = process.env["HOME"] ?? process.env["USERPROFILE"] ?? "";
  const base = isAbsolute(given) ? given : home === "" ? undefined : join(home, folder);
  return base === undefined ? undefined : join(base, "litectl", name);
}

/** Returns the path of the protected clusters file, or an empty string if there is no home directory. */
export function protectedClustersFile(): string {
  return privateFilePath("config", "protected-clusters.json") ?? "";
}

/** Whether the protected-clusters file exists. Every command calls this, so it must be cheap. */
export function areAnyProtected(): boolean {
  return existsSync(protectedClustersFile());
}

/** Returns the file's text, or undefined if it does not exist. Throws OperationError if another user could have written it. */
export function readPrivateFile(path: string): string | undefined {
  let file: number;
  try {
    file = openSync(path, "r");
  } catch (error) {
    if (isSystemError(error) && (error.code === "ENOENT" || error.code === "ENOTDIR")) return undefined;
    throw fileFailure(path, systemErrorMessage(error));
  }
  try {
    assertPrivate(path, fstatSync(file), "file");
    assertPrivate(dirname(path), statSync(dirname(path)), "folder");
    return readFileSync(file, "utf8");
  } catch (error) {
    throw error instanceof OperationError ? error : fileFailure(path, systemErrorMessage(error));
  } finally {
    closeSync(file);
  }
}

/** Atomically replaces the file, creating its directory if needed. On error, leaves the file unchanged and throws OperationError. */
export function writePrivateFile(path: string, text: string): Promise<void> {
  return replace(path, async (write) => write(text));
}

/**
 * Like `writePrivateFile`, but computes the new text from the current text (undefined if the file does not exist). A lock serializes
 * concurrent updates, so no update is lost.
 */
export function updatePrivateFile(path: string, change: (text: string | undefined) => string): Promise<void> {
  return replace(path, async (write) => {
    const { withFileLock } = await import("./file-lock.js");
    await withFileLock(path, (assertLockHeld) => write(change(readPrivateFile(path)), assertLockHeld));
  });
}

/** Writes the whole file. `check` runs just before the final rename. If `check` throws, the file is not replaced. */
type Write = (text: string, check?: () => void) => Promise<void>;

async function replace(path: string, work: (write: Write) => Promise<void>): Promise<void> {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    assertPrivate(dirname(path), statSync(dirname(path)), "folder");
    const { writeAtomically } = await import("../../base/files/atomic-write.js"); // imported lazily: most commands never write
    await work((text, check) => {
      return writeAtomically(path, `.${process.pid}.part`, async ({ write, sync }) => {
        await write(text);
        if (check === undefined) return;
        await sync(); // fsync can be slow, so do it first to keep `check` close to the rename
        check();
      });
    });
  } catch (error) {
    throw error instanceof OperationError ? error : fileFailure(path, systemErrorMessage(error));
  }
}

/** The file mode bits that give write permission to the group and to other users. */
const writableByOthers = 0o022;

function assertPrivate(path: string, { uid, mode }: Stats, what: "file" | "folder"): void {
  if (process.getuid === undefined) return; // on Windows, user directories are already private
  if (uid !== process.getuid()) throw fileFailure(path, `the ${what} is owned by another user (uid ${uid})`);
  if ((mode & writableByOthers) === 0) return;
  throw fileFailure(
    path,
    `the ${what} is writable by other users; check its contents, then run 'chmod go-w ${shellQuote(path)}'`,
  );
}

function fileFailure(path: string, why: string): OperationError {
  return new OperationError("connection", `${path}: ${why}`);
}
