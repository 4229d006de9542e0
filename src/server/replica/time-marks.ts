/**
 * Writes time marks: log entries that record the leader's clock. The state machine derives revision timestamps from these marks. A mark
 * precedes the first command of each millisecond. Under sustained load one mark covers 20 ms, so marks add almost no cost per write. An
 * idle cluster writes no marks.
 *
 * An older litecd exits if it has to apply an entry that it does not recognize. Marks are therefore written only once the cluster version
 * shows that all members support them. Marks are also suspended while a change of the cluster version is proposed but not yet applied.
 * A new leader knows the cluster version only after it has applied the entries of earlier terms, so commands can precede its first mark.
 * The span of that mark then begins at the first of those commands.
 */
import { allowsFeature } from "../../base/versions.js";
import type { RaftEvent } from "../raft/types.js";
import { encodeTimeMark } from "../state/command-codec.js";
import { extendSpan, packSpan, type TimeSpan } from "../state/time/timestamp-milliseconds.js";
import { ClockJumpCheck } from "./clock-jump-check.js";
import type { ReplicaOptions } from "./options.js";

/** Token bucket that limits the rate of marks: on average one mark per `intervalMs`, with bursts of up to `burst` marks. */
const rate = { intervalMs: 20, burst: 25 } as const;

export interface TimeMarksOptions extends Pick<ReplicaOptions, "core" | "clock" | "state" | "identity" | "bootCount"> {
  readonly step: (event: RaftEvent) => void;
  readonly nextRequestId: () => number;
}

/** The wall clock at the first command that this leader proposed while marks were disabled. */
interface FirstUnmarked {
  readonly term: number;
  readonly wallMs: number;
}

export class TimeMarks {
  private readonly options: TimeMarksOptions;
  /** The term in which marks may be written. Undefined while they are disabled. */
  private term: number | undefined;
  /** The time span that the latest mark covers. */
  private span: TimeSpan | undefined;
  /** The monotonic time at which the token bucket will be full again. */
  private fullAtMs = 0;
  private readonly clockCheck = new ClockJumpCheck();
  /** Undefined once a mark covers the command. */
  private unmarked: FirstUnmarked | undefined;
  private latestMark: { readonly requestId: number; readonly covers: FirstUnmarked | undefined } | undefined;
  /** The pending change of the cluster version. No mark may follow this change in the log until its result is known. */
  private version: { readonly requestId: number; readonly term: number } | undefined;

  constructor(options: TimeMarksOptions) {
    this.options = options;
  }

  /** Called once this member is the leader and has applied all entries of earlier terms. */
  termBegan(): void {
    // Resume marks unless a version change from this term is pending. A change from an earlier term has been applied by now, or never will
    // be.
    if (this.version?.term !== this.options.core.term) this.begin();
  }

  private begin(): void {
    const { core, state } = this.options;
    this.version = undefined;
    this.term =
      core.role === "leader" && allowsFeature(state.reader.clusterVersion(), "timeMarks") ? core.term : undefined;
    this.span = undefined;
    this.clockCheck.startFrom(state.reader.reliableSeconds());
    // Write a mark now instead of waiting for a command. Any revisions written while marks were suspended get their timestamp from this
    // mark.
    if (this.term !== undefined) this.beforeCommand();
  }

  /**
   * Writes a mark if the latest mark does not cover the current time. Must be called before a command is proposed. Writes no mark if the
   * command will be rejected for lack of disk space.
   */
  beforeCommand(data?: Uint8Array): void {
    const { core, clock } = this.options;
    if (core.role !== "leader") return;
    const wallMs = Math.floor(clock.wallMs());
    if (this.term !== core.term) {
      if (this.unmarked?.term !== core.term) this.unmarked = { term: core.term, wallMs };
      return;
    }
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
    // A span never extends into the next second.
    this.span = { startMs: wallMs, spanMs: isEmpty ? Math.min(rate.intervalMs, 1000 - (wallMs % 1000)) : 1 };
    // If the clock has jumped backwards and is suspect, record 0, which the state machine treats as an unknown time.
    const seconds = this.clockCheck.isSuspect({ wallMs, monotonicMs }) ? 0 : Math.floor(wallMs / 1000);
    const sequence = nextRequestId();
    const covers = this.unmarked?.term === this.term ? this.unmarked : undefined;
    this.unmarked = undefined;
    this.latestMark = { requestId: sequence, covers };
    const span = packSpan(covers === undefined ? this.span : extendSpan(this.span, covers.wallMs));
    const request = { origin: identity.memberId, boot: bootCount, sequence };
    step({ kind: "propose", requestId: sequence, data: encodeTimeMark(request, { seconds, span }) });
  }

  /** Suspends marks because a change of the cluster version is being proposed. */
  versionProposed(requestId: number): void {
    this.term = undefined;
    this.version = { requestId, term: this.options.core.term };
  }

  applied(requestId: number): void {
    if (requestId === this.version?.requestId) this.begin();
  }

  /** Called when the core has rejected a request. */
  refused(requestId: number): void {
    if (requestId === this.latestMark?.requestId) {
      this.span = undefined;
      this.unmarked = this.latestMark.covers ?? this.unmarked;
    }
    this.applied(requestId);
  }
}
