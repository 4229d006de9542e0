/** A small tmpfs for tests of full disks. Requires root. */
import { execFileSync } from "node:child_process";
import { appendFileSync, mkdirSync, rmSync, statfsSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";

const mebibyte = 1024 * 1024;
const filler = "filler";

/** The reason why a small disk cannot be mounted here, or undefined if it can. */
export const noSmallDisk: string | undefined =
  process.platform === "linux" && process.getuid?.() === 0 ? undefined : "only root on Linux can mount a small disk";

export class SmallDisk {
  readonly path: string;

  /**
   * Mounts the disk at `path`, creating the directory if needed. The caller must call `remove`. A size of 0 gives a file system that
   * reports no size.
   */
  constructor(path: string, mebibytes: number) {
    this.path = path;
    mkdirSync(path, { recursive: true, mode: 0o700 });
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m,mode=700`, "tmpfs", path]);
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.path);
    return bavail * bsize;
  }

  /** Grows a filler file until only `freeBytesLeft` bytes are free. */
  fill(freeBytesLeft: number): void {
    for (let excess = this.freeBytes - freeBytesLeft; excess > 0; excess = this.freeBytes - freeBytesLeft) {
      try {
        appendFileSync(join(this.path, filler), Buffer.alloc(Math.min(excess, 8 * mebibyte), 1));
      } catch (error) {
        // The program under test may have used the space first.
        if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
      }
    }
  }

  /** Shrinks what {@link fill} has written, in one step, so that no more than `freeBytes` is ever free. */
  release(freeBytes: number): void {
    const path = join(this.path, filler);
    truncateSync(path, statSync(path).size - (freeBytes - this.freeBytes));
  }

  /** Deletes what {@link fill} has written. */
  clear(): void {
    rmSync(join(this.path, filler), { force: true });
  }

  /** Unmounts the disk, even if files on it are still open. */
  remove(): void {
    execFileSync("umount", ["--lazy", this.path]);
  }
}
