/**
 * Owns the state file on behalf of the threads that read it. A reader thread starts on demand, and runs its requests in order. It can
 * therefore get to a request to open a file long after a defragmentation or a snapshot has replaced that file. Only the owner chooses the
 * file that a reader opens, and only the owner deletes a replaced file.
 */
import { join } from "node:path";
import { removeDatabase } from "../sqlite/data-directory-files.js";
import type { RecentMemory } from "../state/index/memory.js";
import type { ThreadLink } from "./thread-link.js";

interface FileLocation {
  readonly dir: string;
  readonly file: string;
  readonly recent: RecentMemory;
}

type ReaderThread = Pick<
  ThreadLink<{ open: (location: FileLocation) => void; addTables: (tables: readonly ArrayBufferLike[]) => void }>,
  "call"
>;

/** Runs an action once all the work that was started before {@link Countdown.finally} has ended. */
class Countdown {
  private pending = 0;
  private action: (() => void) | undefined;

  /** Returns the callback for the end of the work. */
  start(): () => void {
    this.pending += 1;
    return () => {
      this.pending -= 1;
      if (this.pending === 0) this.action?.();
    };
  }

  finally(action: () => void): void {
    this.action = action;
    if (this.pending === 0) action();
  }
}

export class StateFileOwner {
  private location: FileLocation;
  /** The threads that have the current file open, or have been asked to open it. */
  private readonly readers = new Set<ReaderThread>();
  /** The requests to open the current file that are still in flight. */
  private opening = new Countdown();

  constructor(location: FileLocation) {
    this.location = location;
  }

  /** Name of the current file. */
  get file(): string {
    return this.location.file;
  }

  /** Call before each request that reads the state. Makes the thread a reader of the current file, and of the files that replace it. */
  attach<Thread extends ReaderThread>(thread: Thread): Thread {
    if (this.readers.has(thread)) return thread;
    this.readers.add(thread);
    thread.call("open", this.location, this.opening.start());
    return thread;
  }

  /** Passes new slots for memtables on to the readers. */
  addTables(tables: readonly ArrayBufferLike[]): void {
    for (const thread of this.readers) thread.call("addTables", tables, () => undefined);
  }

  /**
   * Call when the store thread has switched to `file`. Deletes the old file as soon as no reader still has to open it, and moves the readers
   * to the new file. Calls `onUnused` when the last reader has left the old file.
   */
  replace(file: string, onUnused: () => void): void {
    const oldPath = join(this.location.dir, this.file);
    // Do not wait for the readers to close the file. SQLite would checkpoint its whole WAL on the last close, unless it is deleted.
    this.opening.finally(() => removeDatabase(oldPath));
    this.opening = new Countdown();
    this.location = { ...this.location, file };
    const leaving = new Countdown();
    for (const thread of this.readers) {
      const [opened, left] = [this.opening.start(), leaving.start()];
      thread.call("open", this.location, () => {
        opened();
        left();
      });
    }
    leaving.finally(onUnused);
  }

  /** Call before the reader threads are closed. They get no further requests. */
  detachAll(): void {
    this.readers.clear();
  }
}
