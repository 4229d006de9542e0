/**
 * Receives snapshots from the leader, one at a time. A snapshot is written to a new state file, verified, and passed to the Raft core,
 * which decides whether to install it. A failed snapshot leaves no file behind.
 */

import { join } from "node:path";
import { WireError } from "../../../../proto/status.js";
import type { Mutex } from "../../../base/async/mutex.js";
import { isError } from "../../../base/error-values.js";
import type { DiskShortage } from "../../../base/files/disk-shortage.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { RaftCore } from "../../raft/core.js";
import { EntriesLost, type RaftEvent, type SnapshotMeta } from "../../raft/types.js";
import { workBytes } from "../../space/policy/disk-thresholds.js";
import { nextStateFile } from "../../sqlite/data-directory-files.js";
import type { KnownChange, StateFileCheck } from "../../state/file/inspect-state-file.js";
import type { StateReader } from "../../state/types.js";
import type { StateRunner } from "../../workers/runner-interfaces.js";
import type { ReplicaObserver, ReplicaOptions } from "../options.js";
import type { FileWriter, SnapshotFiles, SnapshotHead, SnapshotSink } from "../types.js";

const mebibyte = 1024 * 1024;

/** Thrown when this member refuses a snapshot. The message is sent to the peer. */
class SnapshotRefused extends Error {
  override readonly name = "SnapshotRefused";
}

interface SnapshotReceiverOptions {
  readonly clusterId: bigint;
  readonly core: Pick<RaftCore, "term" | "commitIndex" | "installs">;
  readonly state: Pick<StateRunner, "file" | "receive">;
  /** Returns this member's latest change, unless it is compacted. */
  readonly latestChange: () => KnownChange | undefined;
  /** Stops the member, because the snapshot would overwrite writes that the leader lacks. */
  readonly onEntriesLost: (loss: EntriesLost) => void;
  readonly logger: Logger;
  readonly files: SnapshotFiles;
  readonly dataDir: string;
  readonly diskSpace?: ReplicaOptions["diskSpace"];
  /** Called after the disk space check for each snapshot. `shortage` is undefined if the snapshot fits on the disk. */
  readonly onSpaceChecked: (shortage: DiskShortage | undefined) => void;
  readonly lock: Mutex;
  readonly step: (event: RaftEvent) => void;
  readonly observer?: Pick<ReplicaObserver, "snapshotStored"> | undefined;
  readonly clock: Pick<Clock, "monotonicMs">;
}

export class SnapshotReceiver {
  private readonly options: SnapshotReceiverOptions;
  private incoming: IncomingSnapshot | undefined;
  /** Resolves when the most recent snapshot's file is closed or deleted. */
  private settled: Promise<void> = Promise.resolve();
  private readonly installing = new Map<string, () => void>();
  private stop: () => void = () => undefined;
  private readonly stopped = new Promise<void>((resolve) => {
    this.stop = resolve;
  });

  constructor(options: SnapshotReceiverOptions) {
    this.options = options;
  }

  /** Starts receiving a snapshot. Throws SnapshotRefused if it is stale or another state file is being written. */
  receive(head: SnapshotHead): SnapshotSink {
    const { core } = this.options;
    if (head.senderTerm < core.term)
      throw new SnapshotRefused(`the sender's term ${head.senderTerm} is older than the current term ${core.term}`);
    if (head.index <= core.commitIndex)
      throw new SnapshotRefused(
        `the snapshot is not needed: its index ${head.index} is already committed on this member`,
      );
    const incoming = new IncomingSnapshot(this.options, {
      head,
      known: this.options.latestChange(),
      fileLock: this.fileLock(head),
      stopped: this.stopped,
      install: (snapshot) => this.install(head, snapshot),
    });
    this.incoming = incoming;
    this.settled = incoming.ended.then(() => {
      if (this.incoming === incoming) this.incoming = undefined;
    });
    return incoming;
  }

  /** Whether a fully received snapshot is being installed. */
  get isInstalling(): boolean {
    return this.installing.size > 0;
  }

  /** Called when the snapshot has replaced the state. */
  installed({ file }: SnapshotMeta): void {
    this.installing.get(file)?.();
    this.installing.delete(file);
  }

  /**
   * Stops receiving, and resolves when no file is being written. A snapshot that the state runner is still verifying is refused, because a
   * stopping runner may never respond.
   */
  async close(): Promise<void> {
    this.stop();
    this.incoming?.abort(new SnapshotRefused("this member is stopping"));
    await this.settled;
  }

  /** Acquires the lock on the next state file. If an older snapshot is still being received, it is aborted in favor of the new snapshot. */
  private fileLock(head: SnapshotHead): Promise<() => void> {
    const { lock } = this.options;
    const free = lock.tryTake();
    if (free !== undefined) return Promise.resolve(free);
    const { incoming } = this;
    if (incoming !== undefined && supersedes(head, incoming.head)) {
      incoming.abort(new SnapshotRefused("superseded by a newer snapshot"));
      if (incoming.aborted) return lock.take();
    }
    throw new SnapshotRefused("this member is busy receiving another snapshot or defragmenting");
  }

  /** Resolves to true once the snapshot is installed, or to false if the core does not need it. */
  private async install(head: SnapshotHead, snapshot: SnapshotMeta): Promise<boolean> {
    const { core, step, logger } = this.options;
    step({ kind: "snapshotReceived", from: head.from, term: head.senderTerm, snapshot });
    if (!core.installs.some(({ file }) => file === snapshot.file)) return false;
    await Promise.race([this.stopped, new Promise<void>((resolve) => this.installing.set(snapshot.file, resolve))]);
    logger.info("installed a snapshot", { "remote-peer-id": head.from, "snapshot-index": head.index });
    return true;
  }
}

interface IncomingTransfer {
  readonly head: SnapshotHead;
  readonly known: KnownChange | undefined;
  /** Resolves to the release function once this snapshot holds the lock on the next state file. */
  readonly fileLock: Promise<() => void>;
  /** Resolves when the member stops. */
  readonly stopped: Promise<void>;
  readonly install: (snapshot: SnapshotMeta) => Promise<boolean>;
}

interface IncomingFile {
  readonly name: string;
  readonly writer: FileWriter;
}

/** A snapshot that is being received. */
class IncomingSnapshot implements SnapshotSink {
  readonly head: SnapshotHead;
  /** Resolves when all writing has ended. */
  readonly ended: Promise<void>;
  private readonly options: SnapshotReceiverOptions;
  private readonly transfer: IncomingTransfer;
  private readonly opened: Promise<IncomingFile>;
  private readonly startedMs: number;
  private writtenBytes = 0;
  private stage: "writing" | "finishing" | "ended" = "writing";
  private failure: Error | undefined;
  private resolveEnded: () => void = () => undefined;

  constructor(options: SnapshotReceiverOptions, transfer: IncomingTransfer) {
    this.options = options;
    this.transfer = transfer;
    this.head = transfer.head;
    this.startedMs = options.clock.monotonicMs();
    this.ended = new Promise((resolve) => {
      this.resolveEnded = resolve;
    });
    this.opened = transfer.fileLock.then(() => this.open());
    // Prevent an unhandled rejection. The next `write` or `finish` reports the failure.
    this.opened.catch(() => undefined);
  }

  /** Whether the transfer ended before it was complete. */
  get aborted(): boolean {
    return this.failure !== undefined;
  }

  async write(chunk: Uint8Array): Promise<void> {
    this.assertWriting();
    this.writtenBytes += chunk.byteLength;
    try {
      if (this.writtenBytes > this.head.sizeBytes)
        throw new SnapshotRefused("the snapshot is larger than the size in its header");
      const { writer } = await this.opened;
      this.assertWriting();
      await writer.write(chunk);
    } catch (error) {
      this.abort(error);
      throw error;
    }
  }

  async finish(): Promise<void> {
    this.assertWriting();
    this.stage = "finishing";
    try {
      await this.complete(await this.opened);
    } finally {
      this.stage = "ended";
      await this.end();
    }
  }

  abort(reason: unknown): void {
    if (this.stage !== "writing") return;
    this.stage = "ended";
    this.failure = isError(reason) ? reason : new SnapshotRefused(String(reason));
    this.options.logger.warn("aborted an incoming snapshot", { "remote-peer-id": this.head.from, reason });
    void this.discard();
  }

  /**
   * Creates the file. Its name is chosen only after the lock is acquired, because the previous lock holder may have switched to another
   * state file.
   */
  private async open(): Promise<IncomingFile> {
    const { files, state } = this.options;
    await this.assertSpace();
    const name = nextStateFile(state.file);
    return { name, writer: await files.create(name) };
  }

  /**
   * Throws unless the disk has space for the snapshot. If the snapshot filled the disk, the member could not write its log and would stop.
   */
  private async assertSpace(): Promise<void> {
    const { diskSpace, dataDir, onSpaceChecked } = this.options;
    const space = await diskSpace?.();
    if (space === undefined) return;
    const neededBytes = this.head.sizeBytes + workBytes(space);
    const fits = space.freeBytes >= neededBytes;
    onSpaceChecked(fits ? undefined : { dir: dataDir, freeBytes: space.freeBytes, neededBytes });
    if (fits) return;
    const [needed, free] = [Math.ceil(neededBytes / mebibyte), Math.floor(space.freeBytes / mebibyte)];
    throw new SnapshotRefused(
      `not enough disk space: the snapshot needs ${needed} MiB in ${dataDir}, which has ${free} MiB free`,
    );
  }

  private async complete({ name, writer }: IncomingFile): Promise<void> {
    const { clock, observer } = this.options;
    let isInstalled = false;
    try {
      const syncingMs = clock.monotonicMs();
      await writer.finish();
      const nowMs = clock.monotonicMs();
      observer?.snapshotStored({ totalMs: nowMs - this.startedMs, syncMs: nowMs - syncingMs });
      isInstalled = await this.transfer.install(this.verifyAgainstHeader(name, await this.checkReceivedFile(name)));
    } finally {
      if (!isInstalled) this.options.files.remove(name);
    }
  }

  private async discard(): Promise<void> {
    // If the file was never opened, there is nothing to delete, and `abort` has already logged the reason.
    const [opening] = await Promise.allSettled([this.opened]);
    try {
      if (opening.status === "fulfilled") await opening.value.writer.discard();
    } catch (error) {
      // The next start deletes any leftover file.
      this.options.logger.warn("failed to discard a snapshot", { error });
    }
    await this.end();
  }

  private async end(): Promise<void> {
    const release = await this.transfer.fileLock;
    release();
    this.resolveEnded();
  }

  private async checkReceivedFile(name: string): Promise<StateFileCheck> {
    const { state, dataDir } = this.options;
    const fileCheck = new Promise<StateFileCheck>((resolve) =>
      state.receive(join(dataDir, name), resolve, this.transfer.known),
    );
    const stop = this.transfer.stopped.then(() => {
      throw new SnapshotRefused("this member is stopping");
    });
    return Promise.race([fileCheck, stop]);
  }

  /** Checks that the file matches the announced snapshot and returns its metadata. Throws SnapshotRefused. */
  private verifyAgainstHeader(name: string, fileCheck: StateFileCheck): SnapshotMeta {
    const { head, options } = this;
    if (fileCheck.kind === "refused") throw new SnapshotRefused(fileCheck.why);
    const { facts } = fileCheck;
    if (facts.clusterId !== options.clusterId) throw new SnapshotRefused("the snapshot belongs to another cluster");
    const { appliedIndex: index, appliedTerm: term, membership } = facts;
    if (index !== head.index || term !== head.term)
      throw new SnapshotRefused("the snapshot's index or term differs from its header");
    if (fileCheck.lacksKnownChange === true) {
      const evidence = `the snapshot of leader ${head.from.toString(16)} lacks its revision ${this.transfer.known?.revision}`;
      options.onEntriesLost(new EntriesLost("ahead-of-leader", evidence));
      throw new SnapshotRefused("this member has acknowledged writes that the snapshot lacks");
    }
    return { index, term, membership, file: name };
  }

  private assertWriting(): void {
    if (this.stage === "writing") return;
    if (this.failure === undefined) throw new SnapshotRefused("the snapshot transfer has already ended");
    throw this.failure;
  }
}

/**
 * A leader sends a peer one snapshot at a time, so a second one with the same index shows that it has given up the first. Without a quorum,
 * it has no newer one to send.
 */
function supersedes(head: SnapshotHead, other: SnapshotHead): boolean {
  if (head.senderTerm !== other.senderTerm) return head.senderTerm > other.senderTerm;
  return head.index >= other.index;
}

/** Returns the first change of the latest revision. There is none in an empty store, or after a revision bump or a compaction. */
export function latestChange(state: Pick<StateReader, "revision" | "changesSince">): KnownChange | undefined {
  const revision = state.revision();
  try {
    const [found] = state.changesSince(revision, 1, Number.POSITIVE_INFINITY, {
      position: 0,
      changesMax: 1,
      bytesMax: 1,
    });
    const kv = found?.revision === revision ? found.changes[0]?.kv : undefined;
    return kv && { revision, key: Uint8Array.from(kv.key), value: Uint8Array.from(kv.value) };
  } catch (error) {
    if (error instanceof WireError) return undefined;
    throw error;
  }
}
