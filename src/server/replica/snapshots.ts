/**
 * Snapshots for peers that need more than the log still holds, the files that they come and go in, and the lock on the
 * next state file.
 */
import { readdirSync, renameSync } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { join } from "node:path";
import { status, WireError } from "../../../proto/status.js";
import { syncHandle } from "../../base/disk-sync.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId, RaftEvent } from "../raft/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { ExportFailed } from "../sqlite/failure.js";
import { removeDatabase } from "../sqlite/files.js";
import type { StateFacts, StateRunner } from "../workers/types.js";
import type { FileWriter, Peers, SnapshotFiles } from "./types.js";
import { pause } from "./waiting.js";

/** A copy serves peers that need one within this time. */
const reuseMs = 60_000;
/** The log after a copy is kept for so long after its last use, so that the receiver can catch up from there. */
const pinnedAfterMs = 30_000;

export const outgoingName = /^outgoing-\d+\.db\.tmp$/;

interface SnapshotSenderOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "role" | "term" | "appliedIndex" | "firstIndex">;
  readonly state: Pick<StateRunner, "copyTo">;
  readonly peers: Pick<Peers, "sendSnapshot">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly files: SnapshotFiles;
  readonly dataDir: string;
  /** Pause after a failure before the core may ask again, milliseconds. */
  readonly retryMs: number;
  readonly step: (event: RaftEvent) => void;
}

/** A copy of the state on its way to peers. */
interface Copy {
  readonly name: string;
  /** What the copy holds at least, until it is written and says so itself. */
  readonly appliedIndex: number;
  readonly facts: Promise<StateFacts>;
  readonly madeMs: number;
  index: number | undefined;
  usedMs: number;
  users: number;
}

/**
 * Sends snapshots. A copy of the state is used again for a second peer, and the log after it is kept until its
 * receivers can follow.
 */
export class SnapshotSender {
  private readonly options: SnapshotSenderOptions;
  private readonly copies = new Set<Copy>();
  private readonly underWay = new Set<MemberId>();
  private newest: Copy | undefined;
  private number = 0;
  private closed = false;

  constructor(options: SnapshotSenderOptions) {
    this.options = options;
  }

  /** Serves each of these peers and then tells the core. */
  send(peers: readonly MemberId[]): void {
    for (const peer of peers) {
      if (this.underWay.has(peer)) continue;
      this.underWay.add(peer);
      void this.serve(peer);
    }
  }

  /** The last entry in the oldest copy that a peer may still build on; the log after it is needed. */
  pinned(): number | undefined {
    let lowest: number | undefined;
    for (const { index, appliedIndex } of this.copies) lowest = Math.min(lowest ?? Infinity, index ?? appliedIndex);
    return lowest;
  }

  /** Deletes copies that are no longer needed; called once a tick. */
  tick(nowMs: number): void {
    for (const copy of this.copies) {
      const idle = copy.users === 0 && nowMs - copy.madeMs >= reuseMs && nowMs - copy.usedMs >= pinnedAfterMs;
      if (idle) this.drop(copy);
    }
  }

  close(): void {
    this.closed = true;
    for (const copy of this.copies) this.drop(copy);
  }

  private async serve(peer: MemberId): Promise<void> {
    const ok = await this.attempt(peer);
    if (!ok) await pause(this.options.clock, this.options.retryMs);
    this.underWay.delete(peer);
    this.options.step({ kind: "snapshotSent", peer, ok });
  }

  private async attempt(peer: MemberId): Promise<boolean> {
    const { logger } = this.options;
    const copy = this.copy();
    copy.users += 1;
    try {
      const facts = await copy.facts;
      await this.deliver(peer, copy, facts);
      logger.info("sent a snapshot", { "remote-peer-id": peer, "snapshot-index": facts.appliedIndex });
      return true;
    } catch (error) {
      logger.warn("failed to send a snapshot", { "remote-peer-id": peer, error });
      if (error instanceof ExportFailed) this.drop(copy);
      return false;
    } finally {
      copy.users -= 1;
      copy.usedMs = this.options.clock.monotonicMs();
    }
  }

  private async deliver(peer: MemberId, { name }: Copy, facts: StateFacts): Promise<void> {
    const { core, memberId, peers, dataDir } = this.options;
    if (this.closed || core.role !== "leader") throw new Error("this member does not lead any more");
    await peers.sendSnapshot(peer, {
      from: memberId,
      senderTerm: core.term,
      index: facts.appliedIndex,
      term: facts.appliedTerm,
      sizeBytes: facts.sizeBytes,
      path: join(dataDir, name),
    });
  }

  /** The newest copy, if the log goes on where it ends and it is not too old; else a new one. */
  private copy(): Copy {
    const { clock, core } = this.options;
    const { newest } = this;
    const nowMs = clock.monotonicMs();
    if (newest !== undefined && this.copies.has(newest) && nowMs - newest.madeMs < reuseMs) {
      if ((newest.index ?? newest.appliedIndex) >= core.firstIndex - 1) return newest;
    }
    this.newest = this.make(nowMs);
    return this.newest;
  }

  private make(nowMs: number): Copy {
    const { state, dataDir, core } = this.options;
    this.number += 1;
    const name = `outgoing-${this.number}.db.tmp`;
    const facts = new Promise<StateFacts>((resolve, reject) => {
      state.copyTo(join(dataDir, name), (result) => {
        if (result instanceof ExportFailed) reject(result);
        else resolve(result);
      });
    });
    const { appliedIndex } = core;
    const copy: Copy = { name, appliedIndex, facts, madeMs: nowMs, usedMs: nowMs, index: undefined, users: 0 };
    this.copies.add(copy);
    facts.then(
      ({ appliedIndex: index }) => {
        copy.index = index;
        if (this.closed) this.drop(copy);
      },
      // The users of the copy await the same promise.
      () => undefined,
    );
    return copy;
  }

  private drop(copy: Copy): void {
    this.copies.delete(copy);
    this.options.files.remove(copy.name);
  }
}

/**
 * Lets one at a time write the next state file, be it a snapshot that comes in or a defragmentation: both use the same
 * name, and both end by moving the pointer.
 */
export class FileLock {
  private taken = false;
  private readonly waiting: (() => void)[] = [];

  /** The function that gives the lock back; undefined if it is taken. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  async take(): Promise<() => void> {
    if (this.taken) await new Promise<void>((resolve) => this.waiting.push(resolve));
    this.taken = true;
    return () => this.release();
  }

  /** Goes over to the next one in line without a moment in which it is free. */
  private release(): void {
    const next = this.waiting.shift();
    if (next === undefined) this.taken = false;
    else next();
  }
}

const fileMode = 0o600;
/**
 * So much is written at once, and synced. To sync a gigabyte only at its end would make every other fsync of the machine
 * wait for a fifth of a second, and may keep it in memory until then.
 */
const writeBytes = 4 * 1024 * 1024;
const removedName = /^removed-\d+\.tmp$/;

interface LocalSnapshotFiles extends SnapshotFiles {
  /** Resolves when what was removed so far has left the disk, or cannot: the next start tries again. */
  settled(): Promise<void>;
}

/** Snapshot files in a directory of this machine. Goes on with deletions that an earlier process did not finish. */
export function snapshotFilesIn(dir: string, logger: Pick<Logger, "warn">): LocalSnapshotFiles {
  const removals = new Removals(dir, logger);
  const remove = (name: string): void => removals.remove(name);
  return {
    names: () => readdirSync(dir),
    remove,
    create: async (name) => {
      remove(name);
      const file = await open(join(dir, name), "wx", fileMode);
      return new LocalFileWriter(file, { dir, name, remove });
    },
    settled: () => removals.settled(),
  };
}

/**
 * Deletes files in two steps: the name is free at once, the space is freed in the background. To free a gigabyte takes
 * a file system a quarter of a second, in which no heartbeat would leave.
 */
class Removals {
  private readonly dir: string;
  private readonly logger: Pick<Logger, "warn">;
  private readonly underWay = new Set<Promise<void>>();
  private count = 0;

  constructor(dir: string, logger: Pick<Logger, "warn">) {
    this.dir = dir;
    this.logger = logger;
    for (const name of readdirSync(dir).filter((found) => removedName.test(found))) {
      this.count = Math.max(this.count, Number(/\d+/.exec(name)));
      this.free(join(dir, name));
    }
  }

  /** The write-ahead log may be as large as its database. */
  remove(name: string): void {
    for (const doomed of [name, `${name}-wal`]) this.moveAway(join(this.dir, doomed));
    removeDatabase(join(this.dir, name));
  }

  async settled(): Promise<void> {
    await Promise.all(this.underWay);
  }

  private moveAway(path: string): void {
    const away = join(this.dir, `removed-${this.count + 1}.tmp`);
    try {
      renameSync(path, away);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return;
      throw error;
    }
    this.count += 1;
    this.free(away);
  }

  private free(path: string): void {
    const work = rm(path, { force: true })
      .catch((error: unknown) => this.logger.warn("failed to delete a file", { path, error }))
      .finally(() => this.underWay.delete(work));
    this.underWay.add(work);
  }
}

interface FileOptions {
  readonly dir: string;
  readonly name: string;
  readonly remove: (name: string) => void;
}

class LocalFileWriter implements FileWriter {
  private readonly file: FileHandle;
  private readonly options: FileOptions;
  /** What came since the last write, and memory for what comes during the next one. */
  private filling = Buffer.allocUnsafeSlow(writeBytes);
  private spare = Buffer.allocUnsafeSlow(writeBytes);
  private filledBytes = 0;
  /** The write under way, with its sync. */
  private written: Promise<void> = Promise.resolve();

  constructor(file: FileHandle, options: FileOptions) {
    this.file = file;
    this.options = options;
  }

  async write(chunk: Uint8Array): Promise<void> {
    for (let from = 0; from < chunk.byteLength; ) {
      const part = chunk.subarray(from, from + writeBytes - this.filledBytes);
      this.filling.set(part, this.filledBytes);
      this.filledBytes += part.byteLength;
      from += part.byteLength;
      if (this.filledBytes === writeBytes) await this.flush();
    }
  }

  async finish(): Promise<void> {
    try {
      await this.flush();
      await this.written;
      await syncHandle(this.file);
    } finally {
      await this.file.close();
    }
    const directory = await open(this.options.dir, "r");
    try {
      await syncHandle(directory);
    } finally {
      await directory.close();
    }
  }

  async discard(): Promise<void> {
    // Whether it succeeds does not matter any more.
    await Promise.allSettled([this.written]);
    await this.file.close();
    this.options.remove(this.options.name);
  }

  /** Begins to write what is there, once the write before it has ended. Rejects if that one has failed. */
  private async flush(): Promise<void> {
    await this.written;
    const bytes = this.filling.subarray(0, this.filledBytes);
    [this.filling, this.spare] = [this.spare, this.filling];
    this.filledBytes = 0;
    this.written = this.store(bytes);
    // The failure is told to the next flush, or to `finish`.
    this.written.catch(() => undefined);
  }

  private async store(bytes: Uint8Array): Promise<void> {
    for (let from = 0; from < bytes.byteLength; ) {
      const { bytesWritten } = await this.file.write(bytes, from);
      from += bytesWritten;
    }
    // What is left at the end is synced there.
    if (bytes.byteLength === writeBytes) await this.file.datasync();
  }
}

/** Calls that wait for a runner's report. They end with the member, since after a failure no report comes. */
export class Reports {
  private readonly stops = new Set<() => void>();
  private stopped = false;

  get closed(): boolean {
    return this.stopped;
  }

  /** Resolves to what is reported; rejects with Stopped when the member ends before that. */
  wait<T>(ask: (done: (value: T) => void) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const stop = (): void => reject(new WireError(status.Stopped));
      if (this.stopped) {
        stop();
        return;
      }
      this.stops.add(stop);
      ask((value) => {
        this.stops.delete(stop);
        resolve(value);
      });
    });
  }

  close(): void {
    this.stopped = true;
    for (const stop of this.stops) stop();
    this.stops.clear();
  }
}
