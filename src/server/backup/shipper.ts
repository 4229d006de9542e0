/**
 * Writes the backup during one term of a leader. Four lanes run side by side, so that none delays another:
 *
 * - `segments` stores the committed entries that follow the tail of the chain.
 * - `snapshots` stores a snapshot, to start a chain or because one is due.
 * - `inspections` lists the store, to find the tail and to notice lost objects.
 * - `cleanUps` applies retention.
 *
 * No lock is needed. Only committed entries are shipped, so a deposed leader that is still uploading writes the same history as its
 * successor. Whenever the chain is in doubt, it is abandoned, and the next inspection decides how to continue.
 */
import { BackupCause } from "../../../proto/gen/litecd/backup.js";
import { WireError } from "../../../proto/status.js";
import { snapshotFolder } from "../../backup/format/names.js";
import { pause } from "../../base/cancellation.js";
import { cleanUp } from "./clean-up.js";
import { Inspector } from "./inspector.js";
import { Lane } from "./lane.js";
import { OpenChain } from "./open-chain.js";
import type { Reason } from "./progress.js";
import { uploadSegment } from "./segment-upload.js";
import { uploadSnapshot } from "./snapshot-upload.js";
import type { ShipperOptions } from "./types.js";

const inspectionIntervalMs = 10 * 60_000;
const pollMs = 10;
/** The bounds of the backlog at which a segment is shipped before the interval has passed. */
const backlogBytesMin = 64 * 1024;
const backlogBytesMax = 6 * 1024 * 1024;
/** A check outlasts failures for this long, so that one throttled request does not fail it. It waits as long for pending uploads. */
const failureWaitMs = 2000;

export class Shipper {
  readonly #options: ShipperOptions;
  readonly #chain: OpenChain;
  readonly #inspector: Inspector;
  readonly #segments: Lane;
  readonly #snapshots: Lane;
  readonly #inspections: Lane;
  readonly #cleanUps: Lane;
  #nextSegmentMs = 0;
  /** The bytes that had been appended to the log when the last complete segment was begun. */
  #shippedBytes = 0;
  /** When the store last accepted a part of a snapshot. */
  #partStoredMs = 0;
  #nextInspectionMs = 0;
  #nextCleanUpMs = 0;
  readonly #inspectionCounts = { started: 0, finished: 0 };
  readonly #damagedSnapshots = new Set<string>();
  /** Abandoning a chain ends its failed uploads, but only the next listing shows whether the store is back. */
  #wasAbandonedAfterFailure = false;
  #phase: "running" | "finishing" | "ended" = "running";

  constructor(options: ShipperOptions) {
    const { clock, observer } = options;
    this.#options = options;
    const onFailure = (error: unknown): void => {
      // Losing the leadership fails pending reads and proposals. The next leader takes over that work.
      if (this.isLeader || !(error instanceof WireError)) observer.failed(error);
    };
    const lane = { clock, onFailure, onEnd: () => this.tick() };
    this.#segments = new Lane({ ...lane, backoffMsMax: 4000 });
    this.#inspections = new Lane({ ...lane, backoffMsMax: 4000 });
    this.#cleanUps = new Lane({ ...lane, backoffMsMax: 4000 });
    // Each attempt reads the state from its beginning.
    this.#snapshots = new Lane({ ...lane, backoffMsMax: 300_000 });
    this.#chain = new OpenChain(options, () => {
      this.#wasAbandonedAfterFailure = this.#segments.hasFailed;
      void this.#segments.cancel();
      void this.#snapshots.cancel();
    });
    this.#inspector = new Inspector(options, this.#chain);
  }

  /** Whether this member still leads in the term that the shipper was created in. */
  get isLeader(): boolean {
    return this.#chain.isLeader;
  }

  /** Whether a failure keeps the backup from advancing or from being checked. */
  get isFailing(): boolean {
    const { needsBase, tail, schedule, hasUnshippedEntries, isInDoubt } = this.#chain;
    const needsSnapshot = needsBase || tail === undefined || schedule.isDue;
    return (
      this.#inspections.hasFailed ||
      (isInDoubt && this.#wasAbandonedAfterFailure) ||
      (hasUnshippedEntries && this.#segments.hasFailed) ||
      (needsSnapshot && this.#snapshots.hasFailed)
    );
  }

  /** Whether the store is still retrying the upload or listing during which the last error occurred. */
  get isRetrying(): boolean {
    const { lastError } = this.#options.progress;
    if (lastError === undefined) return false;
    const { object, atMs } = lastError;
    // The upload of a snapshot can continue for long after a retry has succeeded.
    const isSnapshotStuck = this.#partStoredMs < atMs && object.startsWith(snapshotFolder(this.#chain.timeline));
    const lanes = [this.#segments, this.#inspections, ...(isSnapshotStuck ? [this.#snapshots] : [])];
    return lanes.some((lane) => lane.isRunningSince(atMs));
  }

  /** Whether all work that the last error can belong to has succeeded since. */
  get hasRecovered(): boolean {
    const errorMs = this.#options.progress.lastError?.atMs ?? Number.NEGATIVE_INFINITY;
    if (this.#chain.isInDoubt || this.#chain.needsBase) return false;
    if (this.#inspectionCounts.finished === 0 || this.isFailing || this.#cleanUps.hasFailed) return false;
    return !this.#lanes.some((lane) => lane.isRunningSince(errorMs));
  }

  get isUploadingSnapshot(): boolean {
    return this.#snapshots.isRunning;
  }

  /** Starts whatever work is due. Call regularly. */
  tick(): void {
    if (this.#phase === "ended") return;
    const chain = this.#chain;
    const nowMs = this.#options.clock.monotonicMs();
    const isRunning = this.#phase === "running";
    if (chain.hasUnshippedEntries && (!isRunning || nowMs >= this.#nextSegmentMs || this.#hasLargeBacklog()))
      this.#segments.start((signal) => this.#shipSegment(signal));
    if (!chain.isLeader) return;
    const { isBackingOff } = this.#snapshots;
    // Starting a chain directly follows an inspection. The state is then not read while the store is down, nor for an outdated reason.
    if (chain.needsBase && isBackingOff) chain.abandon();
    if (chain.needsBase || (isRunning && chain.schedule.isDue && chain.tail !== undefined && !this.#mayBeCorrupt()))
      this.#snapshots.start((signal) => this.#shipSnapshot(signal));
    if ((chain.isInDoubt && !isBackingOff) || (isRunning && !chain.needsBase && nowMs >= this.#nextInspectionMs))
      this.#inspections.start((signal) => this.#inspect(signal));
  }

  /**
   * Ships the pending entries, lists the store, and leaves the findings in `progress`. Resolves to the reason if the listing fails or takes
   * too long.
   */
  async check(timeoutMs: number): Promise<Reason | undefined> {
    const { progress, clock } = this.#options;
    const { lastError } = progress;
    const startedMs = clock.monotonicMs();
    await this.#flush(startedMs + failureWaitMs);
    const counts = this.#inspectionCounts;
    const wanted = counts.started + 1;
    this.#inspections.allowRetry();
    while (counts.finished < wanted && this.#phase === "running" && !this.#chain.needsBase) {
      const waitedMs = clock.monotonicMs() - startedMs;
      if (progress.lastError !== lastError && waitedMs >= failureWaitMs) return progress.lastError;
      if (waitedMs >= timeoutMs)
        return { message: `no listing within ${timeoutMs / 1000} s`, cause: BackupCause.UNCLASSIFIED };
      if (counts.started < wanted) this.#nextInspectionMs = 0;
      this.tick();
      await pause(clock, pollMs);
    }
    return undefined;
  }

  /** Ships the remaining entries of this term, unless that fails or the signal aborts. Then stops all work. */
  async finish(signal: AbortSignal): Promise<void> {
    const chain = this.#chain;
    const isStarting = (): boolean =>
      chain.isLeader &&
      (chain.needsBase || chain.isInDoubt) &&
      (this.#inspections.isRunning || this.#snapshots.isRunning || !this.isFailing);
    this.#phase = "finishing";
    // The store may have come back since the last failure.
    for (const lane of this.#lanes) lane.allowRetry();
    this.tick();
    while (!signal.aborted && (this.#segments.isRunning || isStarting())) {
      await pause(this.#options.clock, pollMs);
      // An inspection can find the tail before it ends.
      this.tick();
    }
    this.#phase = "ended";
    await Promise.all(this.#lanes.map((lane) => lane.cancel()));
  }

  get #lanes(): readonly Lane[] {
    return [this.#segments, this.#snapshots, this.#inspections, this.#cleanUps];
  }

  async #flush(endMs: number): Promise<void> {
    const { replica, clock, progress } = this.#options;
    const { appliedIndex } = replica.status();
    const isSafe = (): boolean => (this.#chain.knownSafe()?.index ?? 0) >= appliedIndex;
    // The store may have come back since the last failure, or during the attempt that is running now.
    for (let failures = 0; failures < 2 && !isSafe() && this.#phase === "running" && clock.monotonicMs() < endMs; ) {
      const { lastError } = progress;
      this.#segments.allowRetry();
      this.#inspections.allowRetry();
      this.#nextSegmentMs = 0;
      this.tick();
      await pause(clock, pollMs);
      if (progress.lastError !== lastError) failures++;
    }
  }

  /** Under heavy load, waiting for the interval could exceed the retained log. */
  #hasLargeBacklog(): boolean {
    const { appendedBytes, bytesMax } = this.#options.replica.backup.usage;
    return appendedBytes - this.#shippedBytes >= Math.min(backlogBytesMax, Math.max(bytesMax / 4, backlogBytesMin));
  }

  /** A state that may be corrupt must not replace older snapshots. */
  #mayBeCorrupt(): boolean {
    return this.#options.replica.state.alarms().some(({ type }) => type === "CORRUPT");
  }

  async #shipSegment(signal: AbortSignal): Promise<void> {
    const { replica, config, clock } = this.#options;
    const startedMs = clock.monotonicMs();
    const { appendedBytes } = replica.backup.usage;
    if (!(await uploadSegment(this.#options, this.#chain, signal))) return;
    this.#nextSegmentMs = startedMs + config.intervalMs;
    this.#shippedBytes = appendedBytes;
  }

  async #shipSnapshot(signal: AbortSignal): Promise<void> {
    const { observer, clock } = this.#options;
    const uploaded = (bytes: number): void => {
      this.#partStoredMs = clock.monotonicMs();
      observer.uploaded(bytes);
    };
    await uploadSnapshot({ ...this.#options, observer: { ...observer, uploaded } }, this.#chain, signal);
    this.#nextInspectionMs = 0;
    this.#nextCleanUpMs = 0;
  }

  async #inspect(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const counts = this.#inspectionCounts;
    const number = ++counts.started;
    this.#nextInspectionMs = clock.monotonicMs() + inspectionIntervalMs;
    const listing = await this.#inspector.inspect(signal).catch((error: unknown) => {
      this.#nextInspectionMs = 0;
      throw error;
    });
    counts.finished = number;
    if (listing === undefined || this.#chain.needsBase || clock.monotonicMs() < this.#nextCleanUpMs) return;
    this.#nextCleanUpMs = clock.monotonicMs() + inspectionIntervalMs / 2;
    const run = { isUploading: () => this.#snapshots.isRunning, damaged: this.#damagedSnapshots };
    this.#cleanUps.start((cancelled) => cleanUp(this.#options, listing, { ...run, signal: cancelled }));
  }
}
