/** Compares the newest chain in the object store with the leader's own log, and decides how the backup continues. */
import { hasEncryptedTimeline, readTimeline, type Timeline } from "../../backup/format/catalog.js";
import { type Chain, explainEnd, findConflict, followChain, lastIndex } from "../../backup/format/chains.js";
import { asDamage, DamagedObject, describePoint, type RestorePoint } from "../../backup/format/errors.js";
import { newTimelineId, type Snapshot } from "../../backup/format/names.js";
import { type Manifest, readManifest } from "../../backup/format/snapshot.js";
import { litecdVersion } from "../../base/versions.js";
import { timelineCommand } from "../state/backup-metadata.js";
import { compareHistory, passedThrough } from "./history-check.js";
import type { OpenChain } from "./open-chain.js";
import { describeRecipients, hasRecordedRecipients, WrongRecipients, withRecipients } from "./recipients.js";
import type { ShipperOptions } from "./types.js";

const differs =
  "has entries that differ from this cluster's log, so the backup continues in a new timeline; " +
  "the data directory was rolled back, or a copy of it ran with the same --backup-url";
const isTooOld =
  "ends at a point that this cluster cannot confirm as its own, so the backup continues in a new timeline; " +
  "the backup was interrupted for long, or the data directory was rolled back";

/** The newest snapshot, with its manifest or the reason why that cannot be read. */
interface Newest {
  readonly snapshot: Snapshot;
  readonly manifest: Manifest | DamagedObject;
}

export class Inspector {
  readonly #options: ShipperOptions;
  readonly #chain: OpenChain;
  /** A timeline that holds another history. */
  #rejectedTimeline: string | undefined;
  /** The newest snapshot of the last listing. The next listing starts there, so that every new segment is compared. */
  #listedIndex = Infinity;
  /** Whether an earlier leader began the timeline. */
  #isInherited = true;

  constructor(options: ShipperOptions, chain: OpenChain) {
    this.#options = options;
    this.#chain = chain;
  }

  /** Resolves to all snapshots and the segments from the newest one on, or to undefined if the timeline was given up. */
  async inspect(signal: AbortSignal): Promise<Timeline | undefined> {
    const { store, replica } = this.#options;
    const chain = this.#chain;
    if (chain.timeline === "") await this.#begin(signal);
    const [expected, newest] = [chain.knownSafe(), chain.schedule.newest];
    const listing = await readTimeline(store, chain.timeline, {
      fromIndex: ({ snapshots }) => Math.min(snapshots.at(-1)?.index ?? 0, this.#listedIndex),
      signal,
    });
    const isDowngrade = await this.#isDowngrade(listing, signal);
    const stored = await this.#readNewest(listing, signal);
    const found = stored && followChain(listing, stored.snapshot);
    const manifest = stored?.manifest instanceof DamagedObject ? undefined : stored?.manifest;
    const contradicts = this.#isAhead(listing) || findConflict(listing) !== undefined;
    const history = contradicts ? "foreign" : await compareHistory(this.#options, chain, { listing, found, manifest });
    const hasEntries =
      !contradicts && found !== undefined && (await replica.backup.termAt(found.end.index)) !== undefined;
    const isRejected = history === "foreign" || (found !== undefined && !hasEntries && !this.#isOwnEnd(found, history));
    if (isDowngrade) this.#refusePlaintext(listing, isRejected ? undefined : found?.end);
    if (isRejected) {
      await this.#rejectTimeline(history === "foreign" ? differs : isTooOld, signal);
      return undefined;
    }
    if (stored === undefined || found === undefined) this.#startChain(listing, expected);
    else {
      // A snapshot that finished during the listing may not be in it.
      if (chain.schedule.newest === newest) {
        this.#reviewSnapshots(listing, found, stored.manifest);
        if (history === "unproven") chain.unprovenIndex ??= found.end.index;
        this.#markCompared(listing, found);
      }
      this.#continueChain(listing, found, { expected, hasEntries });
    }
    return listing;
  }

  /** A listing does not reveal a truncated manifest. */
  async #readNewest({ snapshots }: Timeline, signal: AbortSignal): Promise<Newest | undefined> {
    const last = snapshots.at(-1);
    if (last === undefined) return undefined;
    // If the clock was set back, a replacement sorts before the damaged snapshot with the same index.
    const { newest } = this.#chain.schedule;
    const snapshot = snapshots.find(({ name, index }) => name === newest?.name && index === last.index) ?? last;
    const manifest = await readManifest(snapshot, { store: this.#options.store, signal }).catch(asDamage);
    return { snapshot, manifest };
  }

  /** Whether a chain whose last entry the log no longer has is this cluster's, so that it can be followed by a gap. */
  #isOwnEnd({ end }: Chain, history: "own" | "unproven"): boolean {
    const chain = this.#chain;
    const isKnown = chain.tail !== undefined || end.term === chain.term || end.index <= (chain.knownSafe()?.index ?? 0);
    return history === "own" || isKnown || passedThrough(this.#options, end);
  }

  #markCompared({ segments }: Timeline, { snapshot }: Chain): void {
    const { compared } = this.#chain;
    this.#listedIndex = snapshot.index;
    for (const object of [snapshot, ...segments]) compared.set(object.name, lastIndex(object));
    for (const [name, index] of compared) if (index < snapshot.index) compared.delete(name);
  }

  /** Finds or starts the timeline. Shipping begins at once if the previous leader reported its position, since a listing can be slow. */
  async #begin(signal: AbortSignal): Promise<void> {
    const { replica, origin, logger, store, config } = this.#options;
    const chain = this.#chain;
    await replica.linearizableRead({ signal });
    let timeline = replica.state.backupTimeline();
    // A forced cluster has a new origin. A restored cluster has no timeline, unless an earlier release restored it.
    if (timeline === undefined || timeline.id === this.#rejectedTimeline || !isSameOrigin(origin, timeline.origin)) {
      timeline = { id: newTimelineId(), origin: origin ?? "" };
      await replica.proposeAsLeader(timelineCommand(timeline), { signal });
      this.#isInherited = false;
      logger.info("started a backup timeline", { url: store.url, timeline: timeline.id });
    }
    const encrypts = config.recipients.length > 0;
    if (encrypts && !hasRecordedRecipients(timeline, this.#options)) {
      await replica.proposeAsLeader(timelineCommand(withRecipients(timeline, this.#options, chain.term)), { signal });
      logger.info("encrypting the backup for new recipients", { recipients: describeRecipients(config.recipients) });
    }
    chain.timeline = timeline.id;
    const safe = chain.knownSafe();
    if (safe === undefined) return chain.setSafe(undefined);
    // The inspection decides whether plaintext is allowed.
    if (!encrypts && timeline.encryptedUrl !== undefined) return;
    const term = await replica.backup.termAt(safe.index);
    if (term !== undefined) chain.advance({ ...safe, term });
  }

  /** A flag that is missing on one member must not disclose the store. A stopped backup raises an alert, and can catch up. */
  async #isDowngrade(listing: Timeline, signal: AbortSignal): Promise<boolean> {
    const { config, replica, store, members } = this.#options;
    if (config.recipients.length > 0) return false;
    const timeline = replica.state.backupTimeline();
    if (timeline?.encryptedUrl === store.url || isEncrypted(listing)) return true;
    try {
      await members.confirmNoRecipient();
    } catch (error) {
      // The refusal must outlast a restart during which the member with the recipient is down.
      if (timeline !== undefined && members.withRecipient() !== undefined)
        await replica.proposeAsLeader(
          timelineCommand({ id: timeline.id, origin: timeline.origin, encryptedUrl: store.url }),
          { signal },
        );
      throw error;
    }
    // A restored cluster starts its own timeline, but has the data of another.
    return listing.snapshots.length === 0 && (await hasEncryptedTimeline(store, signal));
  }

  #refusePlaintext(listing: Timeline, end: RestorePoint | undefined): never {
    this.#chain.abandon();
    this.#chain.setSafe(end, isEncrypted(listing));
    throw new WrongRecipients(
      "encryption was turned on for this URL, but the leader has no --backup-recipient: give every member the flag, or use a new " +
        "--backup-url for a backup without encryption",
    );
  }

  /** Whether the store has entries that this member cannot have written or has not committed. A deposed leader sees the same. */
  #isAhead({ snapshots, segments }: Timeline): boolean {
    const { replica } = this.#options;
    const { term, hasWritten } = this.#chain;
    const { committedIndex } = replica.status();
    const termMax = hasWritten ? term : term - 1;
    return [...snapshots, ...segments].some((object) => object.term > termMax || lastIndex(object) > committedIndex);
  }

  async #rejectTimeline(reason: string, signal: AbortSignal): Promise<void> {
    const { replica, progress, observer } = this.#options;
    const chain = this.#chain;
    // Only a quorum can confirm that the objects are not those of a later leader.
    await replica.linearizableRead({ signal });
    if (!chain.isLeader) return;
    progress.report({ message: `timeline ${chain.timeline} ${reason}`, resolved: true });
    observer.gap();
    this.#rejectedTimeline = chain.timeline;
    chain.leaveTimeline();
  }

  #startChain({ damaged }: Timeline, expected: RestorePoint | undefined): void {
    const chain = this.#chain;
    const reasons = damaged.map(({ message }) => message).slice(0, 1);
    if (expected !== undefined) reasons.push(`the backup had reached ${describePoint(expected)}`);
    else if (this.#isInherited && !chain.hasWritten && this.#options.replica.state.committedState().revision > 1)
      reasons.push("its objects were deleted, --backup-url has changed, or the first upload never finished");
    const doubt = expected === undefined && damaged.length === 0 ? ", or were never stored there" : "";
    if (reasons.length > 0)
      chain.baseNotes = { ...chain.baseNotes, restartReason: `earlier points were missing from the store${doubt}` };
    if (reasons.length > 0 && chain.report(`the store no longer has a complete snapshot: ${reasons.join("; ")}`))
      this.#options.observer.gap();
    chain.abandon();
    chain.setSafe(undefined);
    chain.restart(expected);
    this.#options.progress.snapshotTimeMs = 0;
  }

  /** Schedules the next snapshot. It is due at once if the newest one was lost, or was written with other settings. */
  #reviewSnapshots({ damaged }: Timeline, found: Chain, manifest: Newest["manifest"]): void {
    const { progress, replica } = this.#options;
    const chain = this.#chain;
    const { schedule } = chain;
    const [{ newest }, { snapshot }] = [schedule, found];
    if (!(manifest instanceof DamagedObject) && snapshot.name === newest?.name) return;
    schedule.restart(
      snapshot,
      found.segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
      found.segments.reduce((latest, { toMs }) => Math.max(latest, toMs), 0),
    );
    progress.snapshotTimeMs = snapshot.timeMs;
    chain.snapshotVersion = manifest instanceof DamagedObject ? undefined : manifest.clusterVersion;
    const loss =
      damaged.find(({ object }) => "index" in object && object.index > snapshot.index)?.message ??
      (newest !== undefined && newest.index > snapshot.index ? `${newest.name} is missing` : undefined) ??
      (manifest instanceof DamagedObject ? manifest.message : undefined);
    // The latest state must not depend on an older release's entries or on other keys, even if only one segment has used them.
    const isOtherRelease = !(manifest instanceof DamagedObject) && manifest.litecdVersion !== litecdVersion;
    schedule.isDue = isOtherRelease || snapshot.term < (replica.state.backupTimeline()?.recipients?.sinceTerm ?? 0);
    if (loss === undefined) return;
    chain.report(loss);
    schedule.isDue = true;
  }

  #continueChain(
    listing: Timeline,
    { end }: Chain,
    { expected, hasEntries }: { readonly expected: RestorePoint | undefined; readonly hasEntries: boolean },
  ): void {
    const chain = this.#chain;
    const isShort = expected !== undefined && end.index < expected.index;
    if (chain.tail !== undefined && !isShort) return;
    const obstacle = explainEnd(listing, end)?.message;
    if (obstacle !== undefined) chain.report(obstacle);
    else if (isShort) {
      const ends = `it ends at ${describePoint(end)}, but had reached ${describePoint(expected)}`;
      chain.report(`the newest objects are missing from the store: ${ends}`);
    }
    chain.abandon();
    if (hasEntries) return chain.advance(end);
    const gap = `the backup has a gap after ${describePoint(end)}, because the leader no longer retained the later entries (--backup-log-bytes)`;
    if (chain.report(gap)) this.#options.observer.gap();
    chain.setSafe(end);
    chain.restart(isShort ? expected : end);
  }
}

function isEncrypted({ snapshots, segments }: Timeline): boolean {
  return [...snapshots.slice(-1), ...segments].some((object) => object.isEncrypted);
}

/** A member that joined with an earlier release does not know the origin, and records it as "". */
function isSameOrigin(own: string | undefined, recorded: string): boolean {
  return own === undefined || own === recorded || (own === "empty" && recorded === "");
}
