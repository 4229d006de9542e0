/**
 * Stores the certificates and keys of contexts that were created from a bundle. Each bundle gets a new folder beside the contexts file,
 * and the context refers to its files by path. Replacing the contexts file therefore switches all three files at once.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { isSystemError, systemErrorMessage } from "../../base/go/system-errors.js";
import { onFatalSignal } from "../../base/signals.js";
import type { Bundle } from "../../certificates/bundle.js";
import { type Context, type Contexts, changeContexts, contextsFile, readContexts } from "../connection/contexts.js";
import { writePrivateFile } from "../connection/private-files.js";
import { OperationError } from "../operation-error.js";

const folderPattern = /^bundle-\w{6}$/;
const fileNames = { cacert: "ca.crt", cert: "client.crt", key: "client.key" };
/** An unused folder that is younger may belong to a `context add` that is still running. */
const abandonedAfterMs = 60 * 60 * 1000;

function storeDirectory(): string {
  return resolve(dirname(contextsFile()), "certificates");
}

/** The stored files of a bundle. Disposing of the object deletes them, unless a context refers to them. */
interface StoredBundle extends Disposable {
  readonly paths: Required<Pick<Context, "cacert" | "cert" | "key">>;
}

/** Throws OperationError if the files cannot be written. */
export async function storeBundle({ ca, cert, key }: Bundle): Promise<StoredBundle> {
  const folder = createFolder();
  const unregister = onFatalSignal(() => removeUnusedFiles(folder));
  const dispose = (): void => {
    unregister();
    removeUnusedFiles(folder);
  };
  const paths = {
    cacert: join(folder, fileNames.cacert),
    cert: join(folder, fileNames.cert),
    key: join(folder, fileNames.key),
  };
  try {
    await writePrivateFile(paths.cacert, ca);
    await writePrivateFile(paths.cert, cert);
    await writePrivateFile(paths.key, key);
  } catch (error) {
    dispose();
    throw error;
  }
  return { paths, [Symbol.dispose]: dispose };
}

function createFolder(): string {
  const directory = storeDirectory();
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    return mkdtempSync(join(directory, "bundle-"));
  } catch (error) {
    throw new OperationError("connection", `${directory}: ${systemErrorMessage(error)}`);
  }
}

/** Whether the context's key was stored from a bundle. */
export function isFromBundle({ key = "" }: Context): boolean {
  return folderPattern.test(basename(dirname(key)));
}

/**
 * Like `changeContexts`, but then deletes the stored files that no context uses any more. These include the files of a killed command, and
 * of contexts that an older litectl removed.
 */
export async function changeContextsAndFiles(change: (known: Contexts) => Contexts): Promise<void> {
  let usedBefore: readonly string[] = [];
  await changeContexts((known) => {
    usedBefore = usedFiles(known);
    return change(known);
  });
  const directory = storeDirectory();
  try {
    for (const name of readdirSync(directory).filter((each) => folderPattern.test(each))) {
      const changedMs = statSync(join(directory, name), { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
      const wasUsed = usedBefore.some((path) => dirname(path) === name);
      if (wasUsed || Date.now() - changedMs > abandonedAfterMs) removeUnusedFiles(join(directory, name));
    }
  } catch (error) {
    if (isSystemError(error) && error.code === "ENOENT") return;
    const reason = `unused keys in ${directory} could not be deleted: ${systemErrorMessage(error)}`;
    throw new OperationError("failed", `the context was changed, but ${reason}`);
  }
}

function removeUnusedFiles(folder: string): void {
  const used = usedFiles(readContexts()).filter((path) => dirname(path) === basename(folder));
  const unused = Object.values(fileNames).filter((name) => !used.some((path) => basename(path) === name));
  if (used.length === 0) rmSync(folder, { recursive: true, force: true });
  else for (const name of unused) rmSync(join(folder, name), { force: true });
}

/** Returns only the last two parts of each path, because symlinks can give the home directory several paths. */
function usedFiles({ contexts }: Contexts): readonly string[] {
  const paths = Object.values(contexts).flatMap(({ cacert = "", cert = "", key = "" }) => [cacert, cert, key]);
  return paths.map((path) => join(basename(dirname(path)), basename(path)));
}
