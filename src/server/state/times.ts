/**
 * Records revision timestamps. The leader writes its clock into the log as a time mark, and the revisions that follow have that time.
 * So all members agree, and only the leader's clock counts. Released members apply the same marks, so what a mark does to the table
 * `moment` must not change; milliseconds.ts refines it.
 *
 * A clock can be wrong. Times that are taken for sure never run backwards along the revisions. Where a mark is earlier than what is
 * stored, either it is wrong or what comes after it in time: what a clock that had jumped ahead has written is short beside its
 * jump, and what is written for long is right.
 *
 * Nothing is kept while an older litecd, which writes no marks, may be a member: the times of members would differ.
 */
import { compareVersions } from "../../base/versions.js";
import type { Caller } from "./auth-types.js";
import { closeGap, hasOpenGap } from "./history-gaps.js";
import { SpanRecorder, unpackSpan } from "./milliseconds.js";
import type { Author, Moment } from "./moments.js";
import type { ReadPoint } from "./range.js";
import type { StateSource, StateStore } from "./store.js";
import type { CommandBody } from "./types.js";

/** The first version of members that know marks. */
const keptSince = "3.8.0";

/** Whether all members know marks. */
export function knowMarks(clusterVersion: string | undefined): boolean {
  return clusterVersion !== undefined && compareVersions(clusterVersion, keptSince) >= 0;
}

/** The first of December 2026: no clock is right that is earlier, for no litecd kept times then. */
const secondsMin = 1_796_083_200;
/** The clock of a new leader may be so far behind that of the former one; its times stand still meanwhile. */
export const driftSecondsMax = 2;

export class Times {
  #isKept = true;
  /** Of what is written now; 0 if it is not known. */
  #seconds = 0;
  /** Of the newest mark that was taken for sure; what was written since has another time only if that is in doubt. */
  #sureSeconds = 0;
  /** Revisions from this one on are of a term that has no mark yet, and get the time of its first one; 0 if there are none. */
  #waitingFrom = 0;
  #newest: Moment | undefined;
  #hasOpenGap = false;
  readonly #spans = new SpanRecorder();

  load(store: StateSource): void {
    const { meta, moments } = store.tables;
    const version = meta.text("cluster_version");
    // A cluster without one has just been founded, or restored with the times that it had.
    this.#isKept = version === undefined || knowMarks(version);
    this.#seconds = meta.number("time") ?? 0;
    this.#sureSeconds = meta.number("time_sure") ?? 0;
    this.#waitingFrom = meta.number("time_waiting") ?? 0;
    this.#newest = moments.newest();
    this.#hasOpenGap = hasOpenGap(meta);
    this.#spans.load(store);
  }

  /** To be called at the end of each transaction that applies entries. */
  save(store: StateStore): void {
    this.#spans.save(store);
  }

  /** A new leader has begun: what it writes before its first mark is not of the time of the last one. */
  termBegan(store: StateStore, revision: number): void {
    if (!this.#isKept) return;
    this.#set(store, { seconds: 0, sureSeconds: this.#sureSeconds, waitingFrom: revision + 1 });
    this.#spans.mark(store, revision, 0);
  }

  /** Sets the time of the following revisions. `span` is packed; a released leader sends none. */
  mark(store: StateStore, { revision, compactRevision }: ReadPoint, clockSeconds: number, span: number): void {
    if (!this.#isKept) return;
    const seconds = this.#judged(store, compactRevision, clockSeconds);
    const isDoubtful = seconds === undefined;
    const present = { seconds: seconds ?? clockSeconds, sureSeconds: seconds ?? this.#sureSeconds, waitingFrom: 0 };
    if (this.#waitingFrom > 0) {
      const { moments } = store.tables;
      const waiting = moments.after(this.#waitingFrom - 1, -1);
      for (const row of waiting) moments.put({ ...row, seconds: present.seconds, isDoubtful });
      this.#newest = moments.newest();
    }
    this.#set(store, present);
    this.#spans.mark(store, revision, span);
    if (this.#hasOpenGap && !isDoubtful) {
      closeGap(store.tables.meta, unpackSpan(span)?.startMs ?? clockSeconds * 1000);
      this.#hasOpenGap = false;
    }
  }

  /** The members have agreed on another version. Times are forgotten where an older litecd is to take part. */
  versionSet(store: StateStore, revision: number, version: string): void {
    const isKept = knowMarks(version);
    if (isKept === this.#isKept) return;
    this.#isKept = isKept;
    store.tables.moments.clear();
    this.#spans.clear(store);
    this.#newest = undefined;
    this.#set(store, { seconds: 0, sureSeconds: 0, waitingFrom: isKept ? revision + 1 : 0 });
  }

  /** A revision was written. */
  wrote(store: StateStore, revision: number, { user, lease }: Author): void {
    if (!this.#isKept) return;
    this.#spans.wrote(store, revision);
    const seconds = this.#seconds;
    const isDoubtful = seconds === 0 || seconds !== this.#sureSeconds;
    const known = this.#newest;
    // A second of one author is one row; but what waits for its mark must not become a part of what has none for good.
    const goesOn =
      known?.seconds === seconds && known.isDoubtful === isDoubtful && known.user === user && known.lease === lease;
    if (goesOn && revision !== this.#waitingFrom) return;
    this.#newest = { seconds, isDoubtful, user, lease };
    store.tables.moments.put({ first: revision, ...this.#newest });
  }

  /**
   * The time that a clock stands for beside what is stored; undefined if it cannot be right. Takes back the sureness of what a clock
   * that was ahead has written. Looks at nothing that compaction deletes: members are at different steps of it.
   */
  #judged({ tables: { moments } }: StateStore, compactRevision: number, seconds: number): number | undefined {
    const sure = this.#sureSeconds;
    if (seconds < secondsMin) return undefined;
    if (seconds >= sure) return seconds;
    if (sure - seconds <= driftSecondsMax) return sure;
    const oldest = moments.of(compactRevision)?.first ?? 0;
    const [before, after] = [moments.until(seconds), moments.next(seconds)];
    const beforeJump = before === undefined || before.first < oldest ? seconds : before.seconds;
    const afterJump = (after === undefined || after.first < oldest ? moments.sureFrom(oldest) : after)?.seconds ?? sure;
    if (sure - afterJump >= afterJump - beforeJump) return undefined;
    for (let row = after; row !== undefined; row = moments.next(seconds)) moments.put({ ...row, isDoubtful: true });
    this.#newest = moments.newest();
    return seconds;
  }

  #set({ tables: { meta } }: StateStore, { seconds, sureSeconds, waitingFrom }: Present): void {
    if (seconds !== this.#seconds) meta.putNumber("time", seconds);
    if (sureSeconds !== this.#sureSeconds) meta.putNumber("time_sure", sureSeconds);
    if (waitingFrom !== this.#waitingFrom) meta.putNumber("time_waiting", waitingFrom);
    this.#seconds = seconds;
    this.#sureSeconds = sureSeconds;
    this.#waitingFrom = waitingFrom;
  }
}

interface Present {
  readonly seconds: number;
  readonly sureSeconds: number;
  readonly waitingFrom: number;
}

/** Through whom a command changes keys. */
export function authorOf(caller: Caller, body: CommandBody): Author {
  // Only the end of a lease is a revocation that holds for one term.
  if (body.$case === "leaseRevoke" && body.value.onlyInTerm !== 0n) return { user: "", lease: body.value.id };
  return { user: caller.kind === "user" ? caller.name : "", lease: 0n };
}
