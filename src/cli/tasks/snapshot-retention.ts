/** The snapshots that `snapshot agent` keeps, and which of them are to go. */
import { mkdir, open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { syncHandle } from "../../base/disk-sync.js";
import { fileName, textName } from "../../base/file-names.js";

export interface KeptSnapshot {
  readonly name: string;
  readonly takenMs: number;
}

/** Which snapshots are kept; 0 sets no limit. */
export interface Retention {
  readonly countMax: number;
  readonly ageMsMax: number;
}

/** A snapshot that is to be removed, and the limit that it exceeds. */
interface Outdated extends KeptSnapshot {
  readonly reason: "count" | "age";
}

const namePattern = /^snapshot-(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d)Z\.db(\.part)?$/;
/** A part that was not written to for this time is left from an agent that was killed. */
const partAgeMsMax = 60 * 60 * 1000;

/**
 * The directory in which the agent keeps its snapshots. Their names tell when they were taken; files with other names belong to
 * somebody else, and are left alone.
 */
export class SnapshotDirectory {
  private readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** Creates the directory if it is missing, for its owner alone. Rejects with the system's errors if it cannot be written to. */
  static async open(name: string): Promise<SnapshotDirectory> {
    await mkdir(fileName(name), { recursive: true, mode: 0o700 });
    const path = textName(name);
    const probe = join(path, `.litectl-${process.pid}`);
    await (await open(probe, "w", 0o600)).close();
    await rm(probe);
    return new SnapshotDirectory(path);
  }

  /** The path of a snapshot that is taken at this time. */
  pathAt(nowMs: number): string {
    const [time = ""] = new Date(nowMs).toISOString().split(".");
    return join(this.path, `snapshot-${time.replaceAll(":", "-")}Z.db`);
  }

  /** Newest first. */
  async snapshots(): Promise<readonly KeptSnapshot[]> {
    const found = (await readdir(this.path)).flatMap((name) => {
      const takenMs = timeIn(name);
      return takenMs === undefined || name.endsWith(".part") ? [] : [{ name, takenMs }];
    });
    return found.toSorted((a, b) => b.takenMs - a.takenMs);
  }

  async remove({ name }: KeptSnapshot): Promise<void> {
    await rm(join(this.path, name), { force: true });
  }

  /** Removes the parts of snapshots that killed agents have left. */
  async removeStrayParts(nowMs: number): Promise<void> {
    for (const name of await readdir(this.path)) {
      if (namePattern.exec(name)?.[5] === undefined) continue;
      const path = join(this.path, name);
      const { mtimeMs } = await stat(path);
      if (nowMs - mtimeMs > partAgeMsMax) await rm(path, { force: true });
    }
  }

  /** Makes names durable: an old snapshot may only be removed when the new one is sure to stay. */
  async sync(): Promise<void> {
    const directory = await open(this.path, "r");
    try {
      await syncHandle(directory);
    } finally {
      await directory.close();
    }
  }
}

/**
 * The newest snapshot in a directory, whoever has saved it there: the agent's names tell when they were taken, and of other files that end
 * with `.db` the system knows when they were written. undefined if there is none.
 */
export async function newestSnapshot(directory: string): Promise<KeptSnapshot | undefined> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".db"));
  const found = await Promise.all(
    names.map(async (name) => {
      const stats = await stat(join(directory, name));
      return stats.isFile() ? [{ name, takenMs: timeIn(name) ?? stats.mtimeMs }] : [];
    }),
  );
  return found.flat().toSorted((one, other) => other.takenMs - one.takenMs)[0];
}

/** When a snapshot with a name of the agent's was taken. */
function timeIn(name: string): number | undefined {
  const [, day, hour, minute, second] = namePattern.exec(name) ?? [];
  const takenMs = Date.parse(`${day}T${hour}:${minute}:${second}Z`);
  return Number.isNaN(takenMs) ? undefined : takenMs;
}

/** The snapshots that are to be removed, oldest first, and never the newest. `snapshots` are newest first. */
export function outdated(
  snapshots: readonly KeptSnapshot[],
  { countMax, ageMsMax }: Retention,
  nowMs: number,
): readonly Outdated[] {
  return snapshots
    .flatMap((snapshot, at): Outdated[] => {
      if (at === 0) return [];
      if (countMax > 0 && at >= countMax) return [{ ...snapshot, reason: "count" }];
      return ageMsMax > 0 && nowMs - snapshot.takenMs > ageMsMax ? [{ ...snapshot, reason: "age" }] : [];
    })
    .toReversed();
}
