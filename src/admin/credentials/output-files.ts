/** Writes keys, certificates and tokens. A file or folder appears complete or not at all, and replaces nothing unless the caller allows it. */
import { randomBytes } from "node:crypto";
import { linkSync, lstatSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { errorCode } from "../../base/error-values.js";
import { fileName } from "../../base/files/file-names.js";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { OperationError } from "../operation-error.js";

export interface OutputFile {
  readonly path: string;
  readonly text: string;
  /** Whether other users may read the file. */
  readonly isPublic?: boolean;
}

interface WriteOptions {
  readonly overwrite: boolean;
}

/** Throws OperationError if `writeFiles` would fail for one of the paths. Call it before creating a secret that cannot be fetched again. */
export function checkDestinations(paths: readonly string[], { overwrite }: WriteOptions): void {
  for (const path of paths) {
    writing(path, () => {
      const found = lstatSync(fileName(path), { throwIfNoEntry: false });
      if (path.endsWith("/") || found?.isFile() === false) throw new Error("it is not a regular file");
      if (found !== undefined && !overwrite)
        throw new Error("it already exists; choose another path, or pass --overwrite");
      const probe = temporaryPath(path);
      writeNew({ path: probe, text: "" });
      rmSync(fileName(probe));
    });
  }
}

/** Writes all files under temporary names before it moves the first into place. Throws OperationError. */
export function writeFiles(files: readonly OutputFile[], { overwrite }: WriteOptions): void {
  const staged = files.map((file) => ({ file, temporary: temporaryPath(file.path) }));
  try {
    for (const { file, temporary } of staged) writing(file.path, () => writeNew({ ...file, path: temporary }));
    for (const { file, temporary } of staged) {
      writing(file.path, () => (overwrite ? renameSync : moveExclusively)(fileName(temporary), fileName(file.path)));
    }
  } finally {
    for (const { temporary } of staged) rmSync(fileName(temporary), { force: true });
  }
}

function moveExclusively(from: string | Buffer, to: string | Buffer): void {
  try {
    linkSync(from, to);
  } catch (error) {
    // Some file systems have no hard links.
    if (errorCode(error) === "EEXIST" || lstatSync(to, { throwIfNoEntry: false }) !== undefined) throw error;
    renameSync(from, to);
  }
}

/** Creates a private folder with files, whose paths are relative to it. Throws OperationError if the folder exists and is not empty. */
export function writeFolder(path: string, files: readonly OutputFile[]): void {
  createDirectory(dirname(path));
  const temporary = temporaryPath(path);
  try {
    writing(path, () => {
      mkdirSync(fileName(temporary), { mode: 0o700 });
      for (const file of files) writeNew({ ...file, path: join(temporary, file.path) });
      renameSync(fileName(temporary), fileName(path));
    });
  } finally {
    rmSync(fileName(temporary), { recursive: true, force: true });
  }
}

/** Creates a directory and its parents, if they are missing. Throws OperationError. */
export function createDirectory(path: string): void {
  writing(path, () => mkdirSync(fileName(path), { recursive: true }));
}

/** Converts a user name to a file name that is neither hidden nor outside its folder. */
export function toFileName(user: string): string {
  return user.replace(/^[.-]|[^\p{L}\p{N}_.@-]/gu, "_");
}

function temporaryPath(path: string): string {
  return `${dirname(path)}/.litectl-${randomBytes(6).toString("hex")}.part`;
}

function writeNew({ path, text, isPublic = false }: OutputFile): void {
  writeFileSync(fileName(path), text, { flag: "wx", mode: isPublic ? 0o644 : 0o600, flush: true });
}

function writing(path: string, work: () => void): void {
  try {
    work();
  } catch (error) {
    throw new OperationError("failed", `cannot write ${path}: ${systemErrorMessage(error)}`);
  }
}
