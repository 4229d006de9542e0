/**
 * Opens the snapshots that are streamed to clients and peers. A snapshot is read from the live state file inside an open SQLite read
 * transaction, called a "read point". No copy is made, so the snapshot needs no disk space of its own. However, the WAL cannot be reset
 * until the read point is released. To limit the WAL's growth, a transfer is cancelled if it stalls or if the WAL would fill the disk.
 *
 * The exception is a cluster whose older members need an older schema. The snapshot is then read from a copy that is converted to that
 * schema. An "image" is the data of one snapshot, whether it comes from a read point or from a converted copy.
 */

import { join } from "node:path";
import { Code, status, WireError } from "../../../../proto/status.js";
import { errorIfAborted, pause } from "../../../base/async/cancellation.js";
import { pace, RateLimiter } from "../../../base/files/pacing.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { StateUpkeep } from "../../maintenance/state-upkeep.js";
import type { RaftCore } from "../../raft/core.js";
import { type DiskSpace, freeBytesMin } from "../../space/policy/disk-thresholds.js";
import { ExportFailed } from "../../sqlite/storage-errors.js";
import type { StateImage, StateRunner, StateSummary } from "../../workers/runner-interfaces.js";
import type { ReplicaObserver, ReplicaOptions } from "../options.js";
import type { RunnerCallbacks } from "../runner-callbacks.js";
import type { SnapshotFiles, SnapshotStream, WaitOptions } from "../types.js";

export interface SnapshotSourceOptions {
  readonly core: Pick<RaftCore, "appliedIndex">;
  readonly state: Pick<StateRunner, "reader" | "holdReadPoint" | "exportTo" | "walBytes">;
  readonly upkeep: Pick<StateUpkeep, "mergeMost">;
  readonly clock: Pick<Clock, "after" | "monotonicMs">;
  readonly logger: Logger;
  readonly dataDir: string;
  readonly files: Pick<SnapshotFiles, "names" | "remove" | "open">;
  readonly diskSpace?: ReplicaOptions["diskSpace"];
  readonly callbacks: RunnerCallbacks;
  readonly observer: Pick<ReplicaObserver, "exported"> | undefined;
}

const mebibyte = 1024 * 1024;
/** Poll interval for detecting stalled transfers, checking the disk space, and starting a queued transfer. */
const checkMs = 50;
/**
 * A transfer is cancelled if its receiver reads nothing for this long, in ms. The time is measured by counting polls, so that a pause of
 * this process is not mistaken for a stalled receiver.
 */
export const stallMs = 60_000;
/** The member counts as busy for this long after it has applied an entry. */
const busyMs = 250;
const queuedMsMax = 5 * 60_000;
/**
 * Above this WAL size, new transfers wait for the open transfers to finish. Otherwise overlapping read points could prevent a WAL reset
 * forever.
 */
export const longWalBytes = 256 * mebibyte;

/** Matches the file names of converted copies, and of snapshot copies left by earlier releases. */
const copyName = /^(snapshot|outgoing)-\d+\.db\.tmp(-journal|-wal|-shm)?$/;

/** Thrown when a transfer is cancelled or refused. Its status code, FAILED_PRECONDITION, keeps clients from retrying automatically. */
export class SnapshotCancelled extends WireError {
  constructor(message: string) {
    super({ code: Code.FAILED_PRECONDITION, message });
  }
}

type Receiver = "client" | "peer";

/** An image and the transfers that read it. The image is closed when the last transfer ends. */
interface SharedImage {
  readonly image: StateImage;
  readonly isLive: boolean;
  readonly transfers: Set<Transfer>;
}

export class SnapshotSource {
  private readonly options: SnapshotSourceOptions;
  private readonly images = new Set<SharedImage>();
  /** Images that are being closed. Closing the last read point includes resetting the WAL. */
  private readonly closing = new Map<SharedImage, Promise<void>>();
  /** The sizes of the WAL and the state just before the oldest of the overlapping read points was opened. */
  private baseline = { walBytes: 0, stateBytes: 0 };
  private readonly busyLimiter = new RateLimiter(pace.snapshotWhileBusy);
  private isOpening = false;
  private copyNumber = 0;
  private cancelCheck: (() => void) | undefined;

  constructor(options: SnapshotSourceOptions) {
    this.options = options;
    for (const name of options.files.names()) if (copyName.test(name)) options.files.remove(name);
  }

  /** Number of read transactions that are open for snapshots. */
  get openCount(): number {
    return [...this.images].filter(({ isLive }) => isLive).length + Number(this.isOpening);
  }

  /** Opens a snapshot that includes everything applied before the call. The caller must close it. Rejects with a WireError. */
  async open(wait: Partial<WaitOptions> = {}, receiver: Receiver = "client"): Promise<SnapshotStream> {
    const { core, clock, callbacks } = this.options;
    const index = core.appliedIndex;
    for (let waitedMs = 0; waitedMs < queuedMsMax; waitedMs += checkMs) {
      const refusal = callbacks.closed ? new WireError(status.Stopped) : errorIfAborted(wait);
      if (refusal !== undefined) throw refusal;
      const recent = [...this.images].find(({ image }) => image.index >= index);
      if (recent !== undefined) return this.join(recent, receiver);
      if (!this.isOpening && !this.isWalHeldTooLong()) return this.openImage(receiver);
      await pause(clock, checkMs);
    }
    throw new WireError(status.TooManyRequests);
  }

  /**
   * Cancels all transfers and waits until the converted copies are closed. Does not wait for read points, because closing the state
   * releases them, even after a failure.
   */
  async close(): Promise<void> {
    this.options.callbacks.close();
    for (const shared of this.images) cancel(shared, new WireError(status.Stopped));
    await Promise.all([...this.closing].flatMap(([{ isLive }, closed]) => (isLive ? [] : [closed])));
  }

  private isWalHeldTooLong(): boolean {
    return this.images.size + this.closing.size > 0 && this.options.state.walBytes() > longWalBytes;
  }

  private async openImage(receiver: Receiver): Promise<SnapshotStream> {
    const { state, upkeep, callbacks, clock, observer } = this.options;
    const startedMs = clock.monotonicMs();
    this.isOpening = true;
    try {
      // A snapshot has a complete key index. Merging it in steps leaves little for the read point, which blocks writes while it opens.
      await upkeep.mergeMost();
      const before = { walBytes: state.walBytes(), stateBytes: state.reader.size().allocatedBytes };
      const live = await callbacks.wait<StateImage | undefined>((done) => state.holdReadPoint(done));
      const image = live ?? (await this.convertedCopy());
      if (callbacks.closed) {
        await image.close();
        throw new WireError(status.Stopped);
      }
      observer?.exported(clock.monotonicMs() - startedMs);
      if (this.liveImages().length === 0) this.baseline = before;
      return this.join({ image, isLive: live !== undefined, transfers: new Set() }, receiver);
    } finally {
      this.isOpening = false;
    }
  }

  private async convertedCopy(): Promise<StateImage> {
    const { state, callbacks, files, dataDir } = this.options;
    await this.assertSpaceForCopy();
    this.copyNumber += 1;
    const name = `snapshot-${this.copyNumber}.db.tmp`;
    const facts = await callbacks.wait<StateSummary | ExportFailed>((done) =>
      state.exportTo(join(dataDir, name), done),
    );
    if (facts instanceof ExportFailed) throw new SnapshotCancelled(`cannot take a snapshot: ${facts.message}`);
    const file = await files.open(name).catch((error: unknown) => {
      files.remove(name);
      throw error;
    });
    return {
      index: facts.appliedIndex,
      term: facts.appliedTerm,
      revision: facts.revision,
      sizeBytes: facts.sizeBytes,
      read: (target, position) => file.read(target, position),
      close: () => file.close().finally(() => files.remove(name)),
    };
  }

  private async assertSpaceForCopy(): Promise<void> {
    const { state, diskSpace, dataDir } = this.options;
    const space = await diskSpace?.();
    if (space === undefined) return;
    const neededBytes = state.reader.size().inUseBytes + freeBytesMin(space);
    if (space.freeBytes >= neededBytes) return;
    throw new SnapshotCancelled(
      "not enough disk space for a snapshot: the state must be copied and converted to the older cluster version, " +
        `which needs ${Math.ceil(neededBytes / mebibyte)} MiB free in ${dataDir}, but only ${Math.floor(space.freeBytes / mebibyte)} MiB are free; ` +
        "free some space or finish the upgrade",
    );
  }

  /**
   * Limits the rate of one transfer. At full speed, hashing and sending a snapshot fills the main thread, and every put has to wait for it.
   * The limit is a rate and not a fixed pause, so that it adds no delay when a heavy load already slows down the transfer.
   */
  private paced(image: StateImage, receiver: Receiver): StateImage {
    const { core, clock } = this.options;
    const idleLimiter = receiver === "peer" ? new RateLimiter(pace.snapshotToPeer) : undefined;
    let applied = { index: core.appliedIndex, seenMs: -Infinity };
    const read: StateImage["read"] = async (target, position) => {
      const startMs = clock.monotonicMs();
      if (core.appliedIndex !== applied.index) applied = { index: core.appliedIndex, seenMs: startMs };
      const limiter = startMs - applied.seenMs < busyMs ? this.busyLimiter : idleLimiter;
      const dueMs = limiter?.reserve(target.length, startMs) ?? startMs;
      await image.read(target, position);
      const waitMs = dueMs - clock.monotonicMs();
      if (waitMs > 0) await pause(clock, waitMs);
    };
    return { ...image, read };
  }

  private join(shared: SharedImage, receiver: Receiver): SnapshotStream {
    const transfer = new Transfer(this.paced(shared.image, receiver), () => {
      shared.transfers.delete(transfer);
      if (shared.transfers.size === 0) this.release(shared);
    });
    shared.transfers.add(transfer);
    this.images.add(shared);
    this.cancelCheck ??= this.options.clock.after(checkMs, () => this.check());
    return transfer;
  }

  private release(shared: SharedImage): void {
    this.images.delete(shared);
    const closed = shared.image
      .close()
      .catch((error: unknown) => this.options.logger.warn("failed to delete a snapshot copy", { error }))
      .finally(() => this.closing.delete(shared));
    this.closing.set(shared, closed);
    if (this.images.size > 0) return;
    this.cancelCheck?.();
    this.cancelCheck = undefined;
  }

  private liveImages(): readonly SharedImage[] {
    return [...this.images].filter(({ isLive }) => isLive);
  }

  private check(): void {
    const { clock, logger, diskSpace } = this.options;
    this.cancelCheck = clock.after(checkMs, () => this.check());
    for (const transfer of [...this.images].flatMap(({ transfers }) => [...transfers])) {
      transfer.idleMs += checkMs;
      if (transfer.idleMs < stallMs) continue;
      logger.warn("cancelled a snapshot because its receiver stopped reading", { "idle-ms": stallMs });
      transfer.cancel(new SnapshotCancelled(`snapshot cancelled: the receiver read nothing for ${stallMs / 1000} s`));
    }
    if (this.liveImages().length === 0) return;
    diskSpace?.().then(
      (space) => this.checkSpace(space),
      // Cancel the transfers, because the WAL could fill the disk unnoticed while the free space is unknown.
      (error: unknown) => this.cancelLive(`cannot measure the free disk space (${String(error)})`),
    );
  }

  private checkSpace(space: DiskSpace): void {
    if (this.liveImages().length === 0) return;
    const { state, dataDir } = this.options;
    const walGrowth = Math.max(0, state.walBytes() - this.baseline.walBytes);
    // New pages take space twice: in the WAL now, and in the state file once the checkpoint after the transfer copies them there.
    const stateGrowth = Math.max(0, state.reader.size().allocatedBytes - this.baseline.stateBytes);
    if (walGrowth + stateGrowth <= growthBytesMax({ ...space, freeBytes: space.freeBytes + walGrowth })) return;
    this.cancelLive(
      `writes during the transfer would fill the disk (the write-ahead log grew by ${Math.ceil(walGrowth / mebibyte)} MiB, ` +
        `${dataDir} has ${Math.floor(space.freeBytes / mebibyte)} MiB free); free some space, ` +
        "download the snapshot faster or reduce the write load",
    );
  }

  /** Cancels all transfers from the live file, because a single read point is enough to keep the WAL growing. */
  private cancelLive(reason: string): void {
    this.options.logger.warn("cancelled all snapshot transfers to keep the disk from filling up", { reason });
    for (const shared of this.liveImages()) cancel(shared, new SnapshotCancelled(`snapshot cancelled: ${reason}`));
  }
}

/**
 * Returns how much disk space writes may use during transfers. `space` is the space that would be free without those writes. The result is
 * three quarters of the free space above `freeBytesMin`. A small amount is allowed even near or below `freeBytesMin`, so that an operator
 * can take a snapshot to move the data off a full disk.
 */
function growthBytesMax(space: DiskSpace): number {
  const reserveBytes = freeBytesMin(space);
  return Math.max(((space.freeBytes - reserveBytes) * 3) / 4, Math.min(space.freeBytes, reserveBytes) / 4);
}

function cancel({ transfers }: SharedImage, error: WireError): void {
  for (const transfer of transfers) transfer.cancel(error);
}

/** One reader's position in an image. */
class Transfer implements SnapshotStream {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  readonly sizeBytes: number;
  /** Time since the last read. */
  idleMs = 0;
  private readonly image: StateImage;
  private readonly cancelled = new AbortController();
  private onRelease: (() => void) | undefined;
  private position = 0;

  constructor(image: StateImage, onRelease: () => void) {
    ({ index: this.index, term: this.term, revision: this.revision, sizeBytes: this.sizeBytes } = image);
    this.image = image;
    this.onRelease = onRelease;
  }

  get signal(): AbortSignal {
    return this.cancelled.signal;
  }

  async read(buffer: Uint8Array): Promise<number> {
    this.signal.throwIfAborted();
    const bytes = Math.min(buffer.length, this.sizeBytes - this.position);
    if (bytes === 0) return 0;
    this.idleMs = 0;
    await this.image.read(buffer.subarray(0, bytes), this.position);
    this.signal.throwIfAborted();
    this.position += bytes;
    // Release the read point as soon as everything is read, because the receiver may take a long time to verify the snapshot.
    if (this.position === this.sizeBytes) this.release();
    return bytes;
  }

  close(): void {
    this.cancel(new WireError(status.Canceled));
  }

  cancel(error: WireError): void {
    if (this.onRelease === undefined) return;
    this.release();
    this.cancelled.abort(error);
  }

  private release(): void {
    const { onRelease } = this;
    this.onRelease = undefined;
    onRelease?.();
  }
}
