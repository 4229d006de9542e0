/**
 * Opens the state of a snapshot file or of a backup for reading. If it has to be restored first, the copy is kept for later commands on
 * request, in a folder that only the user can read. A kept copy is never modified, so several processes may read it.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { BackupRefused } from "../../backup/format/errors.js";
import { isAgentTimeline } from "../../backup/format/names.js";
import { memberVersion } from "../../base/versions.js";
import { firstStateFile, syncFile, withDescriptor } from "../sqlite/data-directory-files.js";
import { isInWalMode, leaveWalMode } from "../sqlite/journal-mode.js";
import { StorageRefused } from "../sqlite/storage-errors.js";
import { openStateReader } from "../state/file/open-reader.js";
import type { StateReader } from "../state/types.js";
import { closedStateFile, inTemporaryFolder } from "./backup/destinations.js";
import { rebuildState } from "./backup/rebuild.js";
import type { BackupRequest, ReachedPoint, ReachedState } from "./backup/types.js";
import { hasDigest, isBboltFile, isLitecdFile, OfflineRefused } from "./snapshot-files.js";
import { copySoundState, type RestoreOptions, throwIfInterrupted } from "./snapshot-restore.js";

/** A state that is open for reading. The caller must dispose of it. */
export interface OpenState extends Disposable {
  readonly reader: StateReader;
  /** The folder of all kept copies, if it has a copy of this state. */
  readonly keptIn?: string | undefined;
}

export interface CopyOptions {
  readonly tempDir: string;
  /** Without this, no kept copy is used, and nothing is left on disk once the state is open. */
  readonly keeps?: boolean;
}

/** A copy that has not been opened for this long is deleted when another is opened. */
const unusedMsMax = 3_600_000;
/** Earlier releases kept copies that nobody had asked for, under other names. */
const keptPrefix = "requested-";
const aboutFile = "about.json";

/** Reads a current litecd snapshot in place, where each row has a checksum. Converts or upgrades any other file into a copy. */
export async function openSnapshotState(
  source: Pick<RestoreOptions, "snapshot" | "signal" | "onProgress">,
  options: CopyOptions,
): Promise<OpenState> {
  const { snapshot } = source;
  const { size, ino, ctimeMs } = fs.statSync(snapshot);
  try {
    if (isLitecdFile(snapshot) && hasDigest(size) && !withDescriptor(snapshot, "r", isInWalMode)) return open(snapshot);
  } catch (error) {
    if (!(error instanceof StorageRefused && error.reason === "olderVersion")) throw error;
  }
  if (!isBboltFile(snapshot) && !isLitecdFile(snapshot))
    throw new OfflineRefused("damaged", `${snapshot} is not a snapshot of litecd or etcd`);
  const version = `${size} ${ino} ${ctimeMs}`;
  return await openCopy<string>(fs.realpathSync(snapshot), options, {
    isCurrent: (kept) => kept === version,
    build: async (dir) => {
      const hashCheck = hasDigest(size) ? "check" : "skip";
      await copySoundState({ dir, lock: () => undefined }, { ...source, hashCheck });
      return version;
    },
  });
}

interface BackupCopy extends Pick<BackupRequest, "target"> {
  /** A digest of the identities that decrypted the backup. The copy is used only with the same ones. */
  readonly keys: string;
  readonly point: ReachedPoint;
  readonly state: ReachedState | undefined;
}

/** Restores a point of a backup without raising the revision. If an earlier point was kept, replays only the entries that follow it. */
export async function openRestoredState(
  request: BackupRequest,
  { url = "", ...options }: CopyOptions & { readonly url?: string },
): Promise<OpenState & { readonly point: ReachedPoint }> {
  const { timeline, target, signal } = request;
  const keys = digest(request.identities.join());
  const build = async (dir: string, resumed?: BackupRequest["resumed"]): Promise<BackupCopy> => {
    let state: ReachedState | undefined;
    const point = await rebuildState(dir, { ...request, resumed, onReached: (reached) => (state = reached) });
    await throwIfInterrupted(signal);
    return { target, keys, point, state: point.warnings.length === 0 ? state : undefined };
  };
  const precedes = ({ revision, timeMs }: ReachedPoint): boolean =>
    target.kind === "latest" || (target.kind === "time" ? timeMs <= target.toMs : revision <= target.revision);
  // The revisions of an agent's timeline can repeat, so only a listing shows whether its copy is still the right one.
  const isFixed = target.kind !== "latest" && !isAgentTimeline(timeline);
  const opened = await openCopy<BackupCopy>(`${url} ${timeline}`, options, {
    isCurrent: (kept) =>
      isFixed && kept.keys === keys && kept.state !== undefined && isDeepStrictEqual(kept.target, target),
    build: async (dir, kept) => {
      const state = kept?.about.keys === keys && precedes(kept.about.point) ? kept.about.state : undefined;
      try {
        return await build(dir, kept && state && { path: kept.path, state });
      } catch (error) {
        // The times of entries do not always show that the copy is beyond the point. The restore then fails to stop at the point.
        if (state === undefined || !(error instanceof BackupRefused)) throw error;
        return await build(dir);
      }
    },
  });
  return { ...opened, point: opened.about.point };
}

/** `About` describes a copy, and must survive JSON. */
interface Recipe<About> {
  isCurrent(kept: About): boolean;
  /** Writes the first state file in `dir`. */
  build(dir: string, kept: { readonly path: string; readonly about: About } | undefined): Promise<About>;
}

/** Keeps at most one copy of each source. */
async function openCopy<About>(
  source: string,
  { tempDir, keeps = false }: CopyOptions,
  recipe: Recipe<About>,
): Promise<OpenState & { readonly about: About }> {
  const shelf = shelfIn(tempDir);
  const name = keptPrefix + digest(`${memberVersion} ${source}`);
  const copies = pruneCopies(tempDir, keeps).filter((dir) => basename(dir).startsWith(name));
  const [kept] = (keeps ? copies : []).map((dir) => {
    const about = JSON.parse(fs.readFileSync(join(dir, aboutFile), "utf8")) as About;
    return { dir, path: join(dir, firstStateFile), about };
  });
  const finish = (dir: string, about: About): OpenState & { readonly about: About } => {
    const state = open(join(dir, firstStateFile));
    fs.utimesSync(dir, new Date(), new Date());
    const remove = (): void => [...copies, dir].filter((one) => !keeps || one !== dir).forEach(removeCopy);
    remove();
    const dispose = (): void => {
      state[Symbol.dispose]();
      remove();
    };
    return { ...state, about, keptIn: keeps ? shelf : undefined, [Symbol.dispose]: dispose };
  };
  if (kept !== undefined && recipe.isCurrent(kept.about)) return finish(kept.dir, kept.about);
  return await inTemporaryFolder(tempDir, async (dir, handOver) => {
    const about = await recipe.build(dir, kept);
    leaveWalMode(closedStateFile(dir));
    const final = keeps ? join(shelf, `${name}-${basename(dir)}`) : dir;
    if (keeps) {
      fs.writeFileSync(join(dir, aboutFile), JSON.stringify(about), { mode: 0o600 });
      for (const file of [firstStateFile, aboutFile]) syncFile(join(dir, file));
      fs.mkdirSync(shelf, { recursive: true, mode: 0o700 });
      pruneCopies(tempDir, keeps);
      fs.renameSync(dir, final);
    }
    const opened = finish(final, about);
    handOver();
    return opened;
  });
}

function digest(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}

function shelfIn(tempDir: string): string {
  return join(tempDir, `litectl-copies-${process.getuid?.() ?? "user"}`);
}

/** Deletes the copies that are no longer used, and returns the others. With `keeps`, throws OfflineRefused unless the folder is private. */
export function pruneCopies(tempDir: string, keeps = false): readonly string[] {
  const shelf = shelfIn(tempDir);
  const stats = fs.lstatSync(shelf, { throwIfNoEntry: false });
  if (stats === undefined) return [];
  const isShared = process.getuid !== undefined && (stats.uid !== process.getuid() || (stats.mode & 0o077) !== 0);
  const problem = `${shelf} is not a private folder of this user: delete it, or choose another --temp-dir`;
  if (!stats.isDirectory() || isShared) {
    if (keeps) throw new OfflineRefused("path", problem);
    return [];
  }
  const dirs = fs.readdirSync(shelf).map((name) => join(shelf, name));
  const oldestMs = Date.now() - unusedMsMax;
  const unused = dirs.filter(
    (dir) =>
      !basename(dir).startsWith(keptPrefix) || (fs.statSync(dir, { throwIfNoEntry: false })?.mtimeMs ?? 0) < oldestMs,
  );
  unused.forEach(removeCopy);
  return dirs.filter((dir) => !unused.includes(dir));
}

/** Windows cannot delete a file that is open. The copy is then deleted when it is closed, or as an unused one. */
function removeCopy(dir: string): void {
  try {
    fs.rmSync(dir, { recursive: true, force: true });
  } catch (error) {
    if (process.platform !== "win32") throw error;
  }
}

function open(path: string): OpenState {
  const handle = openStateReader({ dir: dirname(path), file: basename(path) });
  return { reader: handle.reader, [Symbol.dispose]: () => handle.close() };
}
