/**
 * Syncs a file repeatedly while another thread writes it, from the file's creation until {@link WriteBack.stop}. Syncing a gigabyte at once
 * would stall every other fsync on the machine for 200 ms, including the Raft log's fsync. Not syncing at all would cause the same stall
 * half a minute later, when the OS flushes the file.
 */
import { type FileHandle, open } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { pace } from "../../base/files/pacing.js";

export class WriteBack {
  private readonly running: Promise<void>;
  private stopping = false;

  constructor(path: string) {
    this.running = this.run(path);
    // Avoid an unhandled rejection. The caller of `stop` receives the failure.
    this.running.catch(() => undefined);
  }

  /**
   * Stops syncing, and resolves when the descriptor is closed. The file must not be opened as a database before then, because closing a
   * descriptor drops all of the process's locks on the file. Rejects with a system error if a sync failed. The contents of the disk are
   * then unknown.
   */
  stop(): Promise<void> {
    this.stopping = true;
    return this.running;
  }

  private async run(path: string): Promise<void> {
    const file = await this.opened(path);
    if (file === undefined) return;
    try {
      while (!this.stopping) {
        await file.datasync();
        await pauseBetweenSyncs();
      }
    } finally {
      await file.close();
    }
  }

  /** Waits until the file exists, and opens it. Returns undefined if `stop` is called first. */
  private async opened(path: string): Promise<FileHandle | undefined> {
    while (!this.stopping) {
      try {
        return await open(path, "r+");
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
      await pauseBetweenSyncs();
    }
    return undefined;
  }
}

/** Waits between two syncs. The timer does not keep the process alive. */
async function pauseBetweenSyncs(): Promise<void> {
  await delay(pace.writeBack.pauseMs, undefined, { ref: false });
}
