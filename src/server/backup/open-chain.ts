/** The chain that a leader, or a stopping member without a leader, is extending. The lanes of the shipper share this state. */
import { toPoint } from "../../backup/format/chains.js";
import type { RestorePoint } from "../../backup/format/errors.js";
import type { WriteOptions } from "../../backup/format/payload.js";
import type { LeaderNotes } from "../../backup/format/snapshot.js";
import { memberVersion } from "../../base/versions.js";
import type { LogPosition } from "./log-segments.js";
import type { SafePoint } from "./progress.js";
import { ReadBack } from "./read-back.js";
import { SnapshotSchedule } from "./snapshot-schedule.js";
import type { ShipperOptions } from "./types.js";

/** The end of the stored entries. */
export type Tail = RestorePoint & LogPosition;

export class OpenChain {
  /** The term in which the chain was opened. */
  readonly term: number;
  readonly schedule: SnapshotSchedule;
  /** Empty until the cluster has agreed on a timeline. */
  timeline = "";
  /** Undefined while it is unknown. */
  tail: Tail | undefined;
  /** Whether the chain has yet to get its first snapshot. Segments are shipped during that upload, but cannot be restored before it ends. */
  needsBase = false;
  /** Whether this leader has begun to store anything. Until then, no object of this cluster can have its term. */
  hasWritten = false;
  /** The objects that this leader has written or compared with its log, each with its last index. */
  readonly compared = new Map<string, number>();
  /** Set while the entries up to this index may belong to another history. A snapshot makes the latest state independent of them. */
  unprovenIndex: number | undefined;
  /** The cluster version of the newest snapshot. */
  snapshotVersion: string | undefined;
  /** For the manifest of the next base snapshot. */
  baseNotes: Pick<LeaderNotes, "restartReason" | "previousEnd"> = {};
  readBack = new ReadBack();
  readonly #options: ShipperOptions;
  readonly #cancelUploads: () => void;
  /** The index that the backup must reach before the reported problems count as resolved. */
  #repairedAt = 0;
  /** Entries up to this index may need this member version, even if no snapshot was stored while the cluster had it. */
  #newerUntil: number;

  constructor(options: ShipperOptions, cancelUploads: () => void) {
    this.#options = options;
    this.#cancelUploads = cancelUploads;
    this.term = options.replica.status().term;
    this.schedule = new SnapshotSchedule(options.config, options.clock);
    const { replica } = options;
    this.#newerUntil = replica.state.downgradeTarget() === undefined ? 0 : replica.status().appliedIndex;
  }

  get isLeader(): boolean {
    const { role, term } = this.#options.replica.status();
    return role === "leader" && term === this.term;
  }

  /** Whether an inspection must decide how to continue. */
  get isInDoubt(): boolean {
    return this.tail === undefined && !this.needsBase;
  }

  get isSnapshotDue(): boolean {
    // A new leader ships entries before it has read the newest manifest.
    const isOutdated = this.schedule.newest !== undefined && this.hasOtherVersion;
    return this.schedule.isDue || this.unprovenIndex !== undefined || isOutdated;
  }

  /** After a downgrade, the older release can restore only from a snapshot in its format, which no newer command follows. */
  get hasOtherVersion(): boolean {
    // Until a new or restored cluster has a version, its snapshots are in this release's format.
    const version = this.#options.replica.state.clusterVersion() ?? memberVersion;
    if ((this.snapshotVersion ?? memberVersion) !== version) return true;
    return version !== memberVersion && (this.schedule.newest?.index ?? 0) < this.#newerUntil;
  }

  /** Call regularly. */
  observeVersion(): void {
    const { replica } = this.#options;
    if (replica.state.clusterVersion() === memberVersion) this.#newerUntil = replica.status().appliedIndex;
  }

  get hasUnshippedEntries(): boolean {
    return this.tail !== undefined && this.tail.index < this.#options.replica.status().appliedIndex;
  }

  /** Throws WrongRecipients. */
  startWrite(signal: AbortSignal): WriteOptions {
    const { store, config, members } = this.#options;
    if (config.recipients.length === 0) members.assertNoRecipient();
    this.hasWritten = true;
    return { store, timeline: this.timeline, recipients: config.recipients, signal };
  }

  advance(tail: Tail): void {
    const { progress, retainFrom } = this.#options;
    this.tail = tail;
    // The older entries stay retained, in case the snapshot fails and the previous chain can be continued after all.
    if (this.needsBase) return;
    retainFrom(tail.index);
    this.setSafe(tail);
    if (tail.index >= this.#repairedAt && !this.schedule.isDue) progress.resolveProblems();
  }

  setSafe(point: RestorePoint | undefined, isEncrypted: boolean = this.#options.config.recipients.length > 0): void {
    const { progress, store } = this.#options;
    progress.safe = point && { ...toPoint(point), url: store.url, timeline: this.timeline, isEncrypted };
  }

  /** The safe point that this member knows of, if it belongs to this store and timeline. */
  knownSafe(): SafePoint | undefined {
    const { progress, store } = this.#options;
    return progress.safe?.url === store.url && progress.safe.timeline === this.timeline ? progress.safe : undefined;
  }

  /** Forgets the tail, and cancels the uploads that depend on it. */
  abandon(): void {
    this.#cancelUploads();
    this.tail = undefined;
    this.needsBase = false;
  }

  /** Requests a base snapshot. `reached` is where the previous chain ended before any loss. */
  restart(reached: RestorePoint | undefined): void {
    this.needsBase = true;
    if (reached !== undefined && reached.index > (this.baseNotes.previousEnd?.index ?? 0))
      this.baseNotes = { ...this.baseNotes, previousEnd: toPoint(reached) };
  }

  /** Forgets everything about the timeline, so that the next inspection starts another. */
  leaveTimeline(): void {
    this.abandon();
    this.setSafe(undefined);
    this.baseNotes = { restartReason: `earlier points are in timeline ${this.timeline}` };
    this.timeline = "";
    this.unprovenIndex = undefined;
    this.compared.clear();
    this.readBack = new ReadBack();
    this.schedule.newest = undefined;
    this.#options.progress.snapshotTimeMs = 0;
  }

  /** Reports a problem that lasts until everything applied so far is safe. Returns false if it is already known. */
  report(message: string): boolean {
    const { progress, replica } = this.#options;
    this.#repairedAt = replica.status().appliedIndex;
    return progress.report({ message, resolved: false });
  }
}
