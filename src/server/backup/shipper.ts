/**
 * Writes the backup during one term of a leader. Five lanes run side by side, so that none delays another:
 *
 * - `segments` stores the committed entries that follow the tail of the chain.
 * - `snapshots` stores a snapshot, to start a chain or because one is due.
 * - `inspections` lists the store, to find the tail and to notice lost objects.
 * - `audits` checks that the whole retention period can be read.
 * - `cleanUps` applies retention.
 *
 * No lock is needed. Only committed entries are shipped, so a deposed leader that is still uploading writes the same history as its
 * successor. Whenever the chain is in doubt, it is abandoned, and the next inspection decides how to continue.
 */
import { BackupCause, type BackupState } from "../../../proto/gen/litecd/backup.js";
import { WireError } from "../../../proto/status.js";
import { snapshotFolder } from "../../backup/format/names.js";
import { pause } from "../../base/async/cancellation.js";
import { Auditor, auditPause, auditWaitMs } from "./auditor.js";
import { cleanUp } from "./clean-up.js";
import { Inspector } from "./inspector.js";
import { Lane } from "./lane.js";
import { checkMsMax } from "./member-settings.js";
import { OpenChain } from "./open-chain.js";
import type { Reason } from "./progress.js";
import { uploadSegment } from "./segment-upload.js";
import { uploadSnapshot } from "./snapshot-upload.js";
import type { ShipperOptions } from "./types.js";

/** Listings are billed, so the pause after one grows with its length. */
const inspectionPause = { msMin: 30_000, msPerObject: 30, msMax: 600_000 } as const;
const cleanUpIntervalMs = 300_000;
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
  readonly #auditor: Auditor;
  readonly #segments: Lane;
  readonly #snapshots: Lane;
  readonly #inspections: Lane;
  readonly #audits: Lane;
  readonly #cleanUps: Lane;
  #nextSegmentMs = 0;
  /** The bytes that had been appended to the log when the last complete segment was begun. */
  #shippedBytes = 0;
  /** When the store last accepted a part of a snapshot. */
  #partStoredMs = 0;
  #nextInspectionMs = 0;
  #nextCleanUpMs = 0;
  readonly #inspectionCounts = { started: 0, finished: 0 };
  readonly #checkedSnapshots = new Map<string, boolean>();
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
    this.#audits = new Lane({ ...lane, backoffMsMax: auditPause.msMin });
    // Each attempt reads the state from its beginning.
    this.#snapshots = new Lane({ ...lane, backoffMsMax: 300_000 });
    this.#chain = new OpenChain(options, () => {
      this.#wasAbandonedAfterFailure = this.#segments.hasFailed;
      void this.#segments.cancel();
      void this.#snapshots.cancel();
      void this.#audits.cancel();
    });
    this.#inspector = new Inspector(options, this.#chain);
    this.#auditor = new Auditor(options, this.#chain);
  }

  /** Whether this member still leads in the term that the shipper was created in. */
  get isLeader(): boolean {
    return this.#chain.isLeader;
  }

  /** Whether a failure keeps the backup from advancing or from being checked. */
  get isFailing(): boolean {
    const { needsBase, tail, isSnapshotDue, hasUnshippedEntries, isInDoubt } = this.#chain;
    const needsSnapshot = needsBase || tail === undefined || isSnapshotDue;
    return (
      this.#inspections.hasFailed ||
      this.#audits.hasFailed ||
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

  get hasAudited(): boolean {
    return this.#auditor.result !== undefined;
  }

  /** Whether the newest snapshot is not known to be of the current cluster version. One in flight may be of another. */
  get awaitsSnapshot(): boolean {
    return this.#chain.hasOtherVersion || this.#snapshots.isRunning;
  }

  get isUploadingSnapshot(): boolean {
    return this.#snapshots.isRunning;
  }

  /** The manifest of the newest snapshot, while the store works. */
  get newestManifest(): string | undefined {
    return this.isFailing ? undefined : this.#chain.schedule.newest?.manifestName;
  }

  /** The conditions that hold now. Events are recorded in `progress` instead. */
  findings(): Pick<BackupState, "problems" | "warnings" | "unbrokenSinceRevision" | "unbrokenSinceMs"> {
    const { unprovenIndex, needsBase, readBack } = this.#chain;
    const audit = this.#auditor.result;
    const messages = [audit?.newestDamage, audit?.loss].filter((message) => message !== undefined);
    const [marked] = readBack.unreadable;
    if (audit === undefined && marked !== undefined && this.#audits.isRunning)
      messages.push(`${marked} was unreadable, and the leader has not finished checking it again`);
    if (unprovenIndex !== undefined && !needsBase)
      messages.push(
        "the leader cannot confirm that the stored chain is this cluster's history until it has stored a snapshot",
      );
    if (this.#inspections.isRunningSince(this.#options.clock.monotonicMs() - checkMsMax) && !this.isRetrying)
      messages.push(`cannot check the store: no listing within ${checkMsMax / 1000} s`);
    if (this.#mayBeCorrupt())
      messages.push("the cluster has a CORRUPT alarm, so snapshots are paused, and the recorded hashes may be wrong");
    const unchecked =
      this.#audits.isRunning && audit?.hasRead !== true
        ? ["the leader has not finished reading the stored objects yet"]
        : [];
    return {
      problems: messages.map((message) => ({ message, resolved: false, cause: BackupCause.UNCLASSIFIED })),
      warnings: [...(audit?.warnings ?? []), ...unchecked],
      unbrokenSinceRevision: BigInt(audit?.since?.revision ?? 0),
      unbrokenSinceMs: BigInt(audit?.since?.timeMs ?? 0),
    };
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
    chain.observeVersion();
    const { isBackingOff } = this.#snapshots;
    // Starting a chain directly follows an inspection. The state is then not read while the store is down, nor for an outdated reason.
    if (chain.needsBase && isBackingOff) chain.abandon();
    if (chain.needsBase || (isRunning && chain.isSnapshotDue && chain.tail !== undefined && !this.#mayBeCorrupt()))
      this.#snapshots.start((signal) => this.#shipSnapshot(signal));
    if ((chain.isInDoubt && !isBackingOff) || (isRunning && !chain.needsBase && nowMs >= this.#nextInspectionMs))
      this.#inspections.start((signal) => this.#inspect(signal));
    if (this.#canAudit && nowMs >= this.#auditor.dueAtMs) this.#audits.start((signal) => this.#auditor.run(signal));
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
    await this.#awaitAudit(Math.min(clock.monotonicMs() + auditWaitMs, startedMs + timeoutMs));
    return undefined;
  }

  /** Ships the remaining entries of this term, unless that fails or the signal aborts. Then stops all work. */
  async finish(signal: AbortSignal): Promise<void> {
    const chain = this.#chain;
    const isStarting = (): boolean =>
      chain.isLeader &&
      (chain.needsBase || chain.isInDoubt) &&
      (this.#inspections.isRunning || this.#snapshots.isRunning || !this.isFailing);
    // Once the whole cluster has stopped, a store that was emptied since the last inspection looks like a new one.
    const inspects =
      chain.isLeader && chain.tail !== undefined && !chain.needsBase && !this.isFailing && !this.isRetrying;
    if (inspects) this.#inspections.start((cancelled) => this.#inspect(cancelled));
    const isInspecting = (): boolean => inspects && this.#inspections.isRunning && !this.isRetrying;
    this.#phase = "finishing";
    // The store may have come back since the last failure.
    for (const lane of this.#lanes) lane.allowRetry();
    this.tick();
    while (!signal.aborted && (this.#segments.isRunning || isStarting() || isInspecting())) {
      await pause(this.#options.clock, pollMs);
      // An inspection can find the tail before it ends.
      this.tick();
    }
    if (inspects && this.#inspections.isRunning)
      this.#options.logger.warn("stopping before the last check of the backup has ended; run 'litectl backup verify'");
    this.#phase = "ended";
    await Promise.all(this.#lanes.map((lane) => lane.cancel()));
  }

  get #lanes(): readonly Lane[] {
    return [this.#segments, this.#snapshots, this.#inspections, this.#audits, this.#cleanUps];
  }

  get #canAudit(): boolean {
    const { tail, needsBase } = this.#chain;
    const isInspected = this.#inspectionCounts.finished > 0 && !this.#inspections.hasFailed;
    return this.#phase === "running" && isInspected && tail !== undefined && !needsBase;
  }

  async #awaitAudit(endMs: number): Promise<void> {
    const { clock } = this.#options;
    const counts = this.#auditor.counts;
    const wanted = counts.started + 1;
    while (counts.finished < wanted && this.#canAudit) {
      const nowMs = clock.monotonicMs();
      if (nowMs >= endMs || nowMs < this.#auditor.reusedUntilMs) return;
      if (counts.started < wanted) {
        this.#auditor.dueAtMs = 0;
        this.#audits.allowRetry();
      }
      this.tick();
      await pause(clock, pollMs);
    }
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
    this.#auditor.dueAtMs = 0;
    this.#nextCleanUpMs = 0;
  }

  async #inspect(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const counts = this.#inspectionCounts;
    const number = ++counts.started;
    this.#nextInspectionMs = Infinity;
    const listing = await this.#inspector.inspect(signal).catch((error: unknown) => {
      this.#nextInspectionMs = 0;
      throw error;
    });
    counts.finished = number;
    if (listing === undefined || this.#chain.needsBase) this.#auditor.reset();
    const { msMin, msPerObject, msMax } = inspectionPause;
    const pauseMs = Math.min(Math.max(msMin, (listing?.segments.length ?? 0) * msPerObject), msMax);
    this.#nextInspectionMs = Math.min(this.#nextInspectionMs, clock.monotonicMs() + pauseMs);
    if (this.#phase !== "running") return;
    const { needsBase, unprovenIndex } = this.#chain;
    if (listing === undefined || needsBase || unprovenIndex !== undefined || clock.monotonicMs() < this.#nextCleanUpMs)
      return;
    this.#nextCleanUpMs = clock.monotonicMs() + cleanUpIntervalMs;
    const run = { isUploading: () => this.#snapshots.isRunning, checked: this.#checkedSnapshots };
    this.#cleanUps.start((cancelled) => cleanUp(this.#options, listing, { ...run, signal: cancelled }));
  }
}
