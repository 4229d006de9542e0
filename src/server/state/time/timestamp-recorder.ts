/**
 * Records revision timestamps. The leader writes its clock reading to the log in an entry called a time mark, and the following revisions
 * get that time. All members therefore record the same timestamps, and only the leader's clock matters. Earlier litecd releases apply the
 * same marks, so the effect of a mark on the `moment` table must never change. Milliseconds are stored separately; see
 * timestamp-milliseconds.ts.
 *
 * Clocks can be wrong, so each timestamp is flagged as reliable or unreliable. Reliable timestamps never decrease as the revision
 * increases. If a mark is earlier than some stored timestamps, either the mark or those timestamps must be wrong. To decide which, the
 * recorder measures how far the clock jumped forward just before those timestamps. If the timestamps cover less time than the jump, they
 * are flagged as unreliable. Otherwise the mark is unreliable.
 *
 * No timestamps are recorded while the cluster may include a litecd release without time marks, because the members' states would diverge.
 */
import { allowsFeature } from "../../../base/versions.js";
import type { Caller } from "../auth/auth-types.js";
import type { StateStore } from "../file/state-file-connection.js";
import type { StateSource } from "../file/state-tables.js";
import type { ReadableRevisions } from "../kv/range.js";
import type { CommandBody } from "../types.js";
import { closeGap, hasOpenGap, openGap } from "./history-gaps.js";
import { unpackSpan } from "./timestamp-milliseconds.js";
import type { Author, RevisionTimestamp } from "./timestamp-types.js";

/** 1 December 2026. An earlier clock reading must be wrong, since no litecd recorded timestamps before then. */
export const secondsMin = 1_796_083_200;
/**
 * How far a new leader's clock may lag the previous leader's clock and still count as reliable. Timestamps do not advance until the new
 * clock catches up.
 */
export const driftSecondsMax = 2;

export class TimestampRecorder {
  #isRecording = true;
  /** The timestamp for new revisions; 0 if unknown. */
  #seconds = 0;
  /** The time of the latest reliable mark. If a later revision has a different time, that time is unreliable. */
  #reliableSeconds = 0;
  /**
   * The first revision that is waiting for the current term's first time mark, or 0 if the term already has a mark. When the mark is
   * applied, all revisions from this one onward get the mark's time.
   */
  #waitingFrom = 0;
  #newest: RevisionTimestamp | undefined;
  #hasOpenGap = false;
  readonly #spans = new SpanRecorder();

  load(store: StateSource): void {
    const { meta, timestamps } = store.tables;
    const version = meta.text("cluster_version");
    // A cluster without a version was just bootstrapped, or was restored together with its timestamps. Both cases record timestamps.
    this.#isRecording = version === undefined || allowsFeature(version, "timeMarks");
    this.#seconds = meta.number("time") ?? 0;
    this.#reliableSeconds = meta.number("time_sure") ?? 0;
    this.#waitingFrom = meta.number("time_waiting") ?? 0;
    this.#newest = timestamps.newest();
    this.#hasOpenGap = hasOpenGap(meta);
    this.#spans.load(store);
  }

  /** Call before each SQLite commit. */
  save(store: StateStore): void {
    this.#spans.save(store);
  }

  /** Called when a new term starts. Revisions written before the new leader's first mark must not get the previous leader's time. */
  termBegan(store: StateStore, revision: number): void {
    if (!this.#isRecording) return;
    this.#set(store, { seconds: 0, reliableSeconds: this.#reliableSeconds, waitingFrom: revision + 1 });
    this.#spans.span = 0;
  }

  /**
   * Applies a time mark, which sets the time of the following revisions. `span` is the mark's time in ms, encoded by `packSpan`. `span` is
   * 0 if the leader runs a release without millisecond support.
   */
  mark(store: StateStore, { revision, compactRevision }: ReadableRevisions, clockSeconds: number, span: number): void {
    if (!this.#isRecording) return;
    const seconds = this.#validateClock(store, compactRevision, clockSeconds);
    const isDoubtful = seconds === undefined;
    const clockState = {
      seconds: seconds ?? clockSeconds,
      reliableSeconds: seconds ?? this.#reliableSeconds,
      waitingFrom: 0,
    };
    if (this.#waitingFrom > 0) {
      const { timestamps } = store.tables;
      const waiting = timestamps.after(this.#waitingFrom - 1, -1);
      for (const row of waiting) timestamps.put({ ...row, seconds: clockState.seconds, isDoubtful });
      this.#newest = timestamps.newest();
    }
    this.#spans.span = span;
    // The revisions that waited for this mark were written without a span.
    if (this.#waitingFrom > 0 && this.#waitingFrom <= revision) this.#spans.record(store, this.#waitingFrom);
    const markMs = unpackSpan(span)?.startMs ?? clockSeconds * 1000;
    // Earlier releases do not store this time, so it is not part of any hash.
    if (revision === 1 && this.#reliableSeconds === 0 && !isDoubtful) store.tables.meta.putNumber("created_ms", markMs);
    this.#set(store, clockState);
    if (this.#hasOpenGap && !isDoubtful) {
      closeGap(store.tables.meta, markMs);
      this.#hasOpenGap = false;
    }
  }

  /** Called when writes may have been lost. The gap lasts until the next reliable time mark. */
  gapBegan({ tables: { meta } }: StateStore): void {
    openGap(meta);
    this.#hasOpenGap = hasOpenGap(meta);
  }

  /** Called when the cluster version changes. Deletes all timestamps if the new version allows members that do not support time marks. */
  versionSet(store: StateStore, revision: number, version: string): void {
    const isRecording = allowsFeature(version, "timeMarks");
    if (isRecording === this.#isRecording) return;
    this.#isRecording = isRecording;
    store.tables.timestamps.clear();
    this.#spans.clear(store);
    this.#newest = undefined;
    this.#set(store, { seconds: 0, reliableSeconds: 0, waitingFrom: isRecording ? revision + 1 : 0 });
  }

  /** Records the timestamp and author of a new revision. */
  wrote(store: StateStore, revision: number, { user, lease }: Author): void {
    if (!this.#isRecording) return;
    this.#spans.record(store, revision);
    const seconds = this.#seconds;
    const isDoubtful = seconds === 0 || seconds !== this.#reliableSeconds;
    const newest = this.#newest;
    // Revisions with the same second and author share a row. However, the revision at `#waitingFrom` always starts a new row, because the
    // term's first mark updates only the rows from that revision onward.
    const extendsRow =
      newest?.seconds === seconds && newest.isDoubtful === isDoubtful && newest.user === user && newest.lease === lease;
    if (extendsRow && revision !== this.#waitingFrom) return;
    this.#newest = { seconds, isDoubtful, user, lease };
    store.tables.timestamps.put({ first: revision, ...this.#newest });
  }

  /**
   * Checks a clock reading against the stored timestamps. Returns the time to use, or undefined if the reading must be wrong. Also flags
   * stored timestamps as unreliable if they came from a clock that was ahead. The result must not depend on rows that compaction deletes,
   * because members delete those rows at different times.
   */
  #validateClock({ tables: { timestamps } }: StateStore, compactRevision: number, seconds: number): number | undefined {
    const reliable = this.#reliableSeconds;
    if (seconds < secondsMin) return undefined;
    if (seconds >= reliable) return seconds;
    if (reliable - seconds <= driftSecondsMax) return reliable;
    const oldest = timestamps.of(compactRevision)?.first ?? 0;
    const [before, after] = [timestamps.until(seconds), timestamps.next(seconds)];
    const beforeJump = before === undefined || before.first < oldest ? seconds : before.seconds;
    const afterJump =
      (after === undefined || after.first < oldest ? timestamps.firstReliableFrom(oldest) : after)?.seconds ?? reliable;
    if (reliable - afterJump >= afterJump - beforeJump) return undefined;
    for (let row = after; row !== undefined; row = timestamps.next(seconds))
      timestamps.put({ ...row, isDoubtful: true });
    this.#newest = timestamps.newest();
    return seconds;
  }

  #set({ tables: { meta } }: StateStore, { seconds, reliableSeconds, waitingFrom }: ClockState): void {
    if (seconds !== this.#seconds) meta.putNumber("time", seconds);
    if (reliableSeconds !== this.#reliableSeconds) meta.putNumber("time_sure", reliableSeconds);
    if (waitingFrom !== this.#waitingFrom) meta.putNumber("time_waiting", waitingFrom);
    this.#seconds = seconds;
    this.#reliableSeconds = reliableSeconds;
    this.#waitingFrom = waitingFrom;
  }
}

interface ClockState {
  readonly seconds: number;
  readonly reliableSeconds: number;
  readonly waitingFrom: number;
}

/** Returns the author of a command's changes. */
export function commandAuthor(caller: Caller, body: CommandBody): Author {
  // Only a lease expiry sets `onlyInTerm`. A revocation by a client leaves the field at 0.
  if (body.$case === "leaseRevoke" && body.value.onlyInTerm !== 0n) return { user: "", lease: body.value.id };
  return { user: caller.kind === "user" ? caller.name : "", lease: 0n };
}

/** Records the span of each revision while entries are applied. All spans in this class are packed; see `packSpan`. */
class SpanRecorder {
  /** The span for new revisions. */
  span = 0;
  #savedSpan = 0;
  #newestRowSpan = 0;

  load({ tables: { meta, spans } }: StateSource): void {
    this.span = meta.number("time_ms") ?? 0;
    this.#savedSpan = this.span;
    this.#newestRowSpan = spans.of(Number.MAX_SAFE_INTEGER)?.span ?? 0;
  }

  /** Gives the current span to the revisions from `first` onward. */
  record({ tables: { spans } }: StateStore, first: number): void {
    if (this.span !== this.#newestRowSpan) spans.put({ first, span: this.span });
    this.#newestRowSpan = this.span;
  }

  clear({ tables: { spans } }: StateStore): void {
    spans.clear();
    this.span = 0;
    this.#newestRowSpan = 0;
  }

  /** Call before each SQLite commit. */
  save({ tables: { meta } }: StateStore): void {
    if (this.span !== this.#savedSpan) meta.putNumber("time_ms", this.span);
    this.#savedSpan = this.span;
  }
}
