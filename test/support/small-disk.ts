/** A small file system in memory, for tests of full disks. Needs root. */
import { execFileSync } from "node:child_process";
import { appendFileSync, mkdirSync, rmSync, statfsSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";

const mebibyte = 1024 * 1024;
const filler = "filler";

/** Why there can be none here; undefined if there can. */
export const noSmallDisk: string | undefined =
  process.platform === "linux" && process.getuid?.() === 0 ? undefined : "only root on Linux can mount a small disk";

export class SmallDisk {
  readonly path: string;

  /** Mounted at `path`, which is made if it is not there. The creator removes it. With 0 mebibytes it reports no size. */
  constructor(path: string, mebibytes: number) {
    this.path = path;
    mkdirSync(path, { recursive: true, mode: 0o700 });
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m,mode=700`, "tmpfs", path]);
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.path);
    return bavail * bsize;
  }

  /** Fills the disk with other files, down to so many free bytes. */
  fill(freeBytesLeft: number): void {
    for (let excess = this.freeBytes - freeBytesLeft; excess > 0; excess = this.freeBytes - freeBytesLeft) {
      try {
        appendFileSync(join(this.path, filler), Buffer.alloc(Math.min(excess, 8 * mebibyte), 1));
      } catch (error) {
        // The program under test has taken the space first.
        if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
      }
    }
  }

  /** Shrinks what {@link fill} has written, in one step, so that no more than `freeBytes` is ever free. */
  release(freeBytes: number): void {
    const path = join(this.path, filler);
    truncateSync(path, statSync(path).size - (freeBytes - this.freeBytes));
  }

  /** Takes away what {@link fill} has written. */
  clear(): void {
    rmSync(join(this.path, filler), { force: true });
  }

  /** Works also while files are still open there. */
  remove(): void {
    execFileSync("umount", ["--lazy", this.path]);
  }
}
