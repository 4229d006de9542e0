/** Prevents a benchmark that writes many gigabytes from filling the disk. */
import { statfs } from "node:fs/promises";
import { tmpdir } from "node:os";
import type { Member } from "../../test/support/member.js";
import { UsageError } from "../settings.js";

/** Disk space that must always stay free. */
const freeBytesMin = 5e9;
const checkIntervalMs = 500;

async function freeBytes(): Promise<number> {
  const { bavail, bsize } = await statfs(tmpdir());
  return bavail * bsize;
}

/** Throws a UsageError unless the disk has enough free space for a run. */
export async function requireDiskSpace(what: string, bytes: number): Promise<void> {
  const free = await freeBytes();
  const wanted = bytes + freeBytesMin;
  if (free >= wanted) return;
  const gigabytes = [wanted, free].map((each) => Math.ceil(each / 1e9));
  throw new UsageError(
    `${what} needs ${gigabytes[0]} GB in ${tmpdir()}, which has ${gigabytes[1]} GB free: use fewer keys, or set TMPDIR`,
  );
}

/** Runs `work`, and kills the members to abort it if the disk is nearly full. */
export async function withDiskSpaceGuard<T>(members: readonly Member[], work: () => Promise<T>): Promise<T> {
  let problem: Error | undefined;
  const check = async (): Promise<void> => {
    if ((await freeBytes()) >= freeBytesMin) return;
    problem = new Error(`${tmpdir()} is nearly full: killed the members`);
    for (const member of members) member.signal("SIGKILL");
  };
  const timer = setInterval(() => {
    check().catch((error: Error) => {
      problem = error;
    });
  }, checkIntervalMs);
  try {
    return await work();
  } catch (error) {
    throw problem ?? error;
  } finally {
    clearInterval(timer);
  }
}
