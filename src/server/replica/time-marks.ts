/**
 * Writes the leader's clock into the log, from which the state takes revision timestamps. A mark precedes the first command of each
 * millisecond. Under sustained load one mark covers 20 ms, so that marks add almost nothing per write. An idle cluster writes none.
 *
 * A member of an older litecd stops at an entry that it does not know. So no mark is written before the cluster's version says that
 * all members know marks, nor behind an entry that changes this version, before it is applied.
 */
import type { RaftEvent } from "../raft/types.js";
import { encodeTimeMark } from "../state/command.js";
import { packSpan, type TimeSpan } from "../state/milliseconds.js";
import { knowMarks } from "../state/times.js";
import { ClockCheck } from "./clock-check.js";
import type { ReplicaOptions } from "./options.js";

/** A token bucket: on average one mark per `intervalMs`, and `burst` marks in a row. */
const rate = { intervalMs: 20, burst: 25 } as const;

export interface TimeMarksOptions extends Pick<ReplicaOptions, "core" | "clock" | "state" | "identity" | "bootCount"> {
  readonly step: (event: RaftEvent) => void;
  readonly nextRequestId: () => number;
}

export class TimeMarks {
  private readonly options: TimeMarksOptions;
  /** In which marks may be written; undefined if they may not. */
  private term: number | undefined;
  /** What the newest mark covers. */
  private span: TimeSpan | undefined;
  /** The monotonic time at which the bucket is full again. */
  private fullAtMs = 0;
  private readonly clockCheck = new ClockCheck();
  private newest: number | undefined;
  /** The request that changes the cluster's version: behind it no mark may stand before it is known what it has changed. */
  private version: { readonly requestId: number; readonly term: number } | undefined;

  constructor(options: TimeMarksOptions) {
    this.options = options;
  }

  /** This member leads, and its state has all that earlier leaders have written. */
  termBegan(): void {
    // A request of an earlier term is applied by now, or never will be.
    if (this.version?.term !== this.options.core.term) this.begin();
  }

  private begin(): void {
    const { core, state } = this.options;
    this.version = undefined;
    this.term = core.role === "leader" && knowMarks(state.reader.clusterVersion()) ? core.term : undefined;
    this.span = undefined;
    this.clockCheck.startFrom(state.reader.sureSeconds());
    // What was written since the last mark gets its time from this one, and must not wait for another command.
    this.beforeCommand();
  }

  /** To be called before a command is given to the core. One that is refused for lack of disk space writes no mark either. */
  beforeCommand(data?: Uint8Array): void {
    const { core, clock } = this.options;
    if (core.role !== "leader" || this.term !== core.term) return;
    const wallMs = Math.floor(clock.wallMs());
    const { span } = this;
    if (span !== undefined && wallMs >= span.startMs && wallMs < span.startMs + span.spanMs) return;
    if (data === undefined || !core.lacksSpaceFor(data)) this.write(wallMs);
  }

  private write(wallMs: number): void {
    const { identity, bootCount, clock, step, nextRequestId } = this.options;
    const monotonicMs = clock.monotonicMs();
    const bucketMs = rate.burst * rate.intervalMs;
    this.fullAtMs = Math.min(Math.max(this.fullAtMs, monotonicMs) + rate.intervalMs, monotonicMs + bucketMs);
    const isEmpty = this.fullAtMs - monotonicMs > bucketMs - rate.intervalMs;
    // A span ends with its second.
    this.span = { startMs: wallMs, spanMs: isEmpty ? Math.min(rate.intervalMs, 1000 - (wallMs % 1000)) : 1 };
    // To the state, 0 means that the time is not known.
    const seconds = this.clockCheck.isSuspect({ wallMs, monotonicMs }) ? 0 : Math.floor(wallMs / 1000);
    const sequence = nextRequestId();
    this.newest = sequence;
    const request = { origin: identity.memberId, boot: bootCount, sequence };
    step({
      kind: "propose",
      requestId: sequence,
      data: encodeTimeMark(request, { seconds, span: packSpan(this.span) }),
    });
  }

  /** The cluster's version is about to change. */
  versionProposed(requestId: number): void {
    this.term = undefined;
    this.version = { requestId, term: this.options.core.term };
  }

  applied(requestId: number): void {
    if (requestId === this.version?.requestId) this.begin();
  }

  /** The core has not taken it. */
  refused(requestId: number): void {
    if (requestId === this.newest) this.span = undefined;
    this.applied(requestId);
  }
}
