/**
 * Recognizes a data directory that is a copy, by file times that a reboot, a remount or a change of owner leaves alone. `cp -r` changes
 * the modification time of a file that is never written, even if it overwrites the original. Tools that preserve that time cannot preserve
 * a creation time. Inode and device numbers are no evidence, because some file systems assign them at each mount.
 */
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorCode } from "../../base/error-values.js";
import { sentinelFile } from "../raft-log/log-store.js";

/** The files need no fsync. Without them there is no evidence, and an outdated record only raises the revision once more. */
const [recordFile, stampFile] = ["files.identity", "files.stamp"];

/** The modification time of the stamp in seconds, and the creation time of the sentinel in ms. 0 is unknown. */
type FileTimes = readonly [modified: number, created: number];

export function isCopy(dir: string): boolean {
  const [recorded, found] = [readRecord(dir), fileTimes(dir)];
  return recorded.some((time, at) => time !== 0 && found[at] !== 0 && found[at] !== time);
}

/** Makes the current files the originals. The caller must hold the directory's lock. */
export function recordFileIdentity(dir: string): void {
  try {
    if (!existsSync(join(dir, stampFile))) writeFileSync(join(dir, stampFile), "", { mode: 0o600 });
    const [modified, created] = fileTimes(dir);
    // Where no creation time is stored, Node may report the time of the last change instead.
    const { birthtimeMs, ctimeMs } = statSync(dir);
    const record = [modified, birthtimeMs === ctimeMs ? 0 : created].join(" ");
    if (record !== readRecord(dir).join(" ")) writeFileSync(join(dir, recordFile), `${record}\n`, { mode: 0o600 });
  } catch (error) {
    // A member must start on a full disk.
    if (!["ENOSPC", "EDQUOT"].includes(errorCode(error))) throw error;
  }
}

function readRecord(dir: string): FileTimes {
  const path = join(dir, recordFile);
  const [, modified = 0, created = 0] =
    /^(\d+) (\d+)\n$/.exec(existsSync(path) ? readFileSync(path, "utf8") : "") ?? [];
  return [Number(modified), Number(created)];
}

function fileTimes(dir: string): FileTimes {
  const [stamp, sentinel] = [stampFile, sentinelFile].map((name) =>
    statSync(join(dir, name), { throwIfNoEntry: false }),
  );
  return [Math.floor((stamp?.mtimeMs ?? 0) / 1000), Math.floor(sentinel?.birthtimeMs ?? 0)];
}
