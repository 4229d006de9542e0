/** Manages the snapshot directory of `snapshot agent` and applies the retention policy. */
import { mkdir, open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { fileName, utf8Path } from "../../base/files/file-names.js";

export interface SnapshotFile {
  readonly name: string;
  readonly takenMs: number;
}

/** Retention limits; 0 means no limit. */
export interface Retention {
  readonly countMax: number;
  readonly ageMsMax: number;
}

/** A snapshot to remove, and the limit that it exceeds. */
type Expired<Snapshot> = Snapshot & { readonly reason: "count" | "age" };

const namePattern = /^snapshot-(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d)Z\.db(\.part)?$/;
/** Age at which an unmodified `.part` file is assumed to be a leftover of a killed agent. */
const partAgeMsMax = 60 * 60 * 1000;

/** The agent's snapshot directory. Each snapshot's file name holds its timestamp. Files with other names are left alone. */
export class SnapshotDirectory {
  /** The path for messages. It differs from `path` if it is not valid UTF-8. */
  readonly name: string;
  readonly path: string;

  private constructor(name: string) {
    this.name = name;
    this.path = utf8Path(name);
  }

  /**
   * Creates the directory if it is missing, with access only for its owner. Rejects with the system error if the directory is not writable.
   */
  static async open(name: string): Promise<SnapshotDirectory> {
    await mkdir(fileName(name), { recursive: true, mode: 0o700 });
    const directory = new SnapshotDirectory(name);
    const probe = join(directory.path, `.litectl-${process.pid}`);
    await (await open(probe, "w", 0o600)).close();
    await rm(probe);
    return directory;
  }

  /** Returns the path for a snapshot taken at `nowMs`. */
  pathAt(nowMs: number): string {
    const [time = ""] = new Date(nowMs).toISOString().split(".");
    return join(this.path, `snapshot-${time.replaceAll(":", "-")}Z.db`);
  }

  /** Lists the snapshots, newest first. */
  async snapshots(): Promise<readonly SnapshotFile[]> {
    const found = (await readdir(this.path)).flatMap((name) => {
      const takenMs = parseTimestamp(name);
      return takenMs === undefined || name.endsWith(".part") ? [] : [{ name, takenMs }];
    });
    return found.toSorted((a, b) => b.takenMs - a.takenMs);
  }

  async remove({ name }: SnapshotFile): Promise<void> {
    await rm(join(this.path, name), { force: true });
  }

  /** Removes partial snapshots left by agents that were killed. */
  async removePartialFiles(nowMs: number): Promise<void> {
    for (const name of await readdir(this.path)) {
      if (namePattern.exec(name)?.[5] === undefined) continue;
      const path = join(this.path, name);
      const { mtimeMs } = await stat(path);
      if (nowMs - mtimeMs > partAgeMsMax) await rm(path, { force: true });
    }
  }
}

/**
 * Returns the newest `.db` file in a directory, or undefined if there is none. Files written by the agent are dated by the timestamp in
 * their name. Other files are dated by their modification time.
 */
export async function newestSnapshot(directory: string): Promise<SnapshotFile | undefined> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".db"));
  const found = await Promise.all(
    names.map(async (name) => {
      const stats = await stat(join(directory, name));
      return stats.isFile() ? [{ name, takenMs: parseTimestamp(name) ?? stats.mtimeMs }] : [];
    }),
  );
  return found.flat().toSorted((one, other) => other.takenMs - one.takenMs)[0];
}

/** Parses the timestamp from the file name of an agent's snapshot. */
function parseTimestamp(name: string): number | undefined {
  const [, day, hour, minute, second] = namePattern.exec(name) ?? [];
  const takenMs = Date.parse(`${day}T${hour}:${minute}:${second}Z`);
  return Number.isNaN(takenMs) ? undefined : takenMs;
}

/**
 * Returns the snapshots to remove, oldest first. Never includes the newest. `snapshots` must be sorted newest first. Those from the future
 * are kept and not counted, because their age is unknown.
 */
export function selectExpired<Snapshot extends SnapshotFile>(
  snapshots: readonly Snapshot[],
  { countMax, ageMsMax }: Retention,
  nowMs: number,
): readonly Expired<Snapshot>[] {
  return snapshots
    .filter(({ takenMs }) => takenMs <= nowMs)
    .flatMap((snapshot, at): Expired<Snapshot>[] => {
      if (at === 0) return [];
      if (countMax > 0 && at >= countMax) return [{ ...snapshot, reason: "count" }];
      return ageMsMax > 0 && nowMs - snapshot.takenMs > ageMsMax ? [{ ...snapshot, reason: "age" }] : [];
    })
    .toReversed();
}
