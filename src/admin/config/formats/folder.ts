/**
 * Reads and writes a folder with one file per key. A file's path is the key, and its content is the value, byte for byte. Links are never
 * followed. Paths are handled as latin1 strings, because file names need not be valid UTF-8.
 *
 * A segment that cannot be a file name is escaped: the name begins with "%", and each "%XX" after that is a byte. A file and a folder for
 * the same segment are distinguished by escaping the file's name, or by a final "%" if the name is escaped already.
 */
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { setImmediate as nextTick } from "node:timers/promises";
import { errorCode } from "../../../base/error-values.js";
import { byteText, byteTextToBytes } from "../../../base/go/go-formats.js";
import { type KeyText, keyBytes, keyText } from "../../../base/keys/keys.js";
import { type ConfigEntry, ConfigError, type EntryList, limits, nameText, tooDeep } from "../entries.js";
import { type Branch, buildTree, cannotHold } from "../key-tree.js";

/** Each export is written to its own folder inside the target, and then moved up. Such a folder therefore marks an incomplete export. */
const stagingName = /^\.litectl-export(?:-[\da-f]{16})?$/;
/** The hidden files of version control, editors and file managers, which are skipped. */
const expectedHidden = /^\.(?:git.*|hg.*|svn|keep|DS_Store|_.*|editorconfig|idea|vscode|.*\.sw[a-p]|#.*)$/;

function systemPath(path: KeyText): Buffer {
  return Buffer.from(path, "latin1");
}

/** The content of a folder. Paths are relative to the folder, and the path of a directory is empty or ends in a slash. */
interface Folder {
  list(directory: KeyText): Iterable<KeyText>;
  stat(path: KeyText): Pick<fs.Stats, "isFile" | "isDirectory" | "isSymbolicLink" | "size">;
  read(path: KeyText): Uint8Array;
}

/** `path` is byte text. */
export function folderOnDisk(path: string): Folder {
  const root = keyText(byteTextToBytes(path));
  return {
    list: (directory) => fs.readdirSync(systemPath(`${root}/${directory}`), "latin1"),
    stat: (file) => fs.lstatSync(systemPath(`${root}/${file}`)),
    read: (file) => readWithoutLinks(systemPath(`${root}/${file}`)),
  };
}

/** Returns a folder of the given files, whose paths are relative to the folder. */
export function folderInMemory(files: ReadonlyMap<KeyText, Uint8Array>): Folder {
  const directories = new Map<KeyText, Set<KeyText>>();
  for (const path of files.keys()) {
    let directory = "";
    for (const name of path.split("/", limits.depth + 1)) {
      directories.set(directory, (directories.get(directory) ?? new Set<KeyText>()).add(name));
      directory += `${name}/`;
    }
  }
  const read = (path: KeyText): Uint8Array => files.get(path) ?? new Uint8Array();
  return {
    list: (directory) => directories.get(directory) ?? [],
    stat: (path) => ({
      isFile: () => files.has(path),
      isDirectory: () => true,
      isSymbolicLink: () => false,
      size: read(path).length,
    }),
    read,
  };
}

/** Adds the files below `folder`. Throws LimitError or a system error. */
export function readFolder(folder: Folder, entries: EntryList): void {
  const visit = (directory: KeyText, parent: KeyText, depth: number): void => {
    const fileNames = new Set([...folder.list(directory)].toSorted());
    const addFile = (fileName: KeyText): void => {
      const path = directory + fileName;
      const origin = byteText(keyBytes(path));
      if (stagingName.test(fileName))
        throw new ConfigError(origin, "an export to this folder did not finish: delete its files, and repeat it");
      if (expectedHidden.test(fileName)) return;
      if (fileName.startsWith("."))
        throw new ConfigError(origin, 'the file is hidden: remove it, or put "%" before its name to store it as a key');
      const name = parent + unescapeName(fileName, fileNames, origin);
      const stats = folder.stat(path);
      if (stats.isFile()) {
        entries.checkSpace(stats.size, origin);
        entries.add({ name, value: folder.read(path), origin });
      } else if (!stats.isDirectory()) {
        const kind = stats.isSymbolicLink() ? "symbolic links are not followed" : "this is not a regular file";
        throw new ConfigError(origin, `${kind}: replace it with a file, or remove it`);
      } else if (depth < limits.depth) visit(`${path}/`, `${name}/`, depth + 1);
      else throw tooDeep(origin);
    };
    for (const fileName of fileNames) entries.problems.attempt(() => addFile(fileName));
  };
  visit("", "", 1);
}

function readWithoutLinks(file: Buffer): Buffer {
  const descriptor = fs.openSync(file, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK);
  try {
    return fs.readFileSync(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

function unescapeName(fileName: KeyText, siblings: ReadonlySet<KeyText>, origin: string): KeyText {
  if (!fileName.startsWith("%")) return fileName;
  const escaped = fileName.slice(1).replace(/%$/, "");
  // An export escapes a name only for one of these reasons.
  const hasReason = escaped.includes("%") || needsEscape(escaped) || (siblings.has(escaped) && !fileName.endsWith("%"));
  if (!hasReason || /%(?![\da-f]{2})/i.test(escaped)) {
    const advice = 'remove that "%", or keep it and write each "%" of the key as "%25" after it';
    throw new ConfigError(origin, `a name that begins with "%" must be an escaped name: ${advice}`);
  }
  return escaped.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
}

/** Control characters and path separators, and on Windows the other characters that file names cannot have. */
const forbidden = process.platform === "win32" ? /[^ -~\x80-\xff]|[/\\:*?"<>|]|[. ]$/ : /[^ -~\x80-\xff]|[/\\]/;

function escapeName(segment: KeyText): KeyText {
  const unsafe = new RegExp(`%|${forbidden.source}${nameText(segment) === undefined ? "|[^ -~]" : ""}`, "g");
  return `%${segment.replace(unsafe, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0").toUpperCase()}`)}`;
}

function needsEscape(segment: KeyText): boolean {
  return /^(?:[.%]|$)/.test(segment) || forbidden.test(segment) || nameText(segment) === undefined;
}

/**
 * Writes the entries to `folder`, which must be absent or contain only hidden files. Only the owner can read the new files. If the export
 * fails or `signal` aborts, no file is left. A later export to the same folder makes this one fail.
 * Throws ConfigError or a system error.
 */
export async function writeFolder(folder: string, entries: readonly ConfigEntry[], signal: AbortSignal): Promise<void> {
  const root = keyText(byteTextToBytes(folder));
  const isNew = attempt(() => fs.mkdirSync(systemPath(root), 0o700), "EEXIST");
  assertEmpty(root);
  const staging = `${root}/.litectl-export-${randomBytes(8).toString("hex")}`;
  const written = new Set([staging]);
  try {
    fs.mkdirSync(systemPath(staging), 0o700);
    // Another export may have published files meanwhile. If that one is now removed, this staging folder must mark them as incomplete.
    if (removeOtherExports(root, staging)) written.delete(staging);
    assertEmpty(root);
    written.add(staging);
    let count = 0;
    for (const _ of writeBranches(staging, buildTree(entries))) {
      if (++count % 1_000 === 0) await nextTick();
      signal.throwIfAborted();
    }
    for (const name of fs.readdirSync(systemPath(staging), "latin1")) {
      fs.renameSync(systemPath(`${staging}/${name}`), systemPath(`${root}/${name}`));
      written.add(`${root}/${name}`);
    }
    fs.rmdirSync(systemPath(staging));
  } catch (error) {
    const isReplaced = errorCode(error) === "ENOENT" && !fs.existsSync(systemPath(staging));
    for (const path of [...written].toReversed()) remove(path);
    if (isNew) attempt(() => fs.rmdirSync(systemPath(root)), "ENOTEMPTY", "ENOENT");
    throw isReplaced ? new ConfigError(undefined, "another export or program removed the unfinished files") : error;
  }
}

/** Returns the names of the hidden files. */
function assertEmpty(root: KeyText): readonly KeyText[] {
  const names = fs.readdirSync(systemPath(root), "latin1");
  if (names.some((name) => !name.startsWith(".")))
    throw new ConfigError(undefined, "the folder is not empty: delete its files, or choose a new folder");
  return names;
}

/**
 * Removes the folders of killed or running exports. Each is first moved into `staging`, so that a running export loses all its files at
 * once and fails, and so that two exports cannot remove each other. Returns whether it removed any.
 */
function removeOtherExports(root: KeyText, staging: KeyText): boolean {
  let hasRemoved = false;
  for (const name of assertEmpty(root)) {
    const [from, to] = [`${root}/${name}`, `${staging}/${name}`];
    if (from === staging || !stagingName.test(name)) continue;
    if (!attempt(() => fs.renameSync(systemPath(from), systemPath(to)), "ENOENT")) continue;
    remove(to);
    hasRemoved = true;
  }
  return hasRemoved;
}

function remove(path: KeyText): void {
  fs.rmSync(systemPath(path), { recursive: true, force: true });
}

/** Runs `act`, and returns false if it fails with one of the expected error codes. */
function attempt(act: () => void, ...expected: readonly string[]): boolean {
  try {
    act();
    return true;
  } catch (error) {
    if (expected.includes(errorCode(error))) return false;
    throw error;
  }
}

/** Creates the files and folders of a tree, and yields after each file. Nothing that exists is opened, so no link can redirect a write. */
function* writeBranches(directory: KeyText, tree: ReadonlyMap<KeyText, Branch>): Generator<void> {
  for (const [segment, branch] of tree) {
    const { entry, children } = branch;
    const isEscaped = needsEscape(segment);
    const name = isEscaped ? escapeName(segment) : segment;
    if (entry !== undefined) {
      const fileName = children === undefined ? name : isEscaped ? `${name}%` : escapeName(segment);
      const options = { flag: "wx", mode: 0o600 };
      create(branch, () => fs.writeFileSync(systemPath(`${directory}/${fileName}`), entry.value, options));
      yield;
    }
    if (children === undefined) continue;
    create(branch, () => fs.mkdirSync(systemPath(`${directory}/${name}`), 0o700));
    yield* writeBranches(`${directory}/${name}`, children);
  }
}

const nameProblems: Readonly<Record<string, string>> = {
  EEXIST: "this file system does not distinguish its name from that of another key",
  ENAMETOOLONG: "its name is too long for this file system",
};

/** Runs `act`. If the file system refuses the name, throws ConfigError for the branch's first key. */
function create(branch: Branch, act: () => void): void {
  try {
    act();
  } catch (error) {
    const problem = nameProblems[errorCode(error)];
    if (problem === undefined) throw error;
    let first: Branch | undefined = branch;
    while (first?.children !== undefined && first.entry === undefined) first = first.children.values().next().value;
    throw first?.entry === undefined ? error : cannotHold(first.entry, problem);
  }
}
