/** Tracks closed streams, to decide how to handle frames that still arrive for them (RFC 9113 5.1). */
import { protocolError } from "./frames.js";
import { ConnectionError, errorCode } from "./protocol.js";

/**
 * Maximum number of resets to remember. When the oldest record is discarded, every stream up to that record's id is treated as reset by
 * this side. Late frames on those streams are then ignored, so the limit never causes a connection error.
 */
const resetsMax = 1_000;
/** Maximum number of gaps to remember. A gap is a range of stream ids that the client skipped. */
const gapsMax = 16;

/** Which side reset a stream. */
type ResetBy = "this side" | "the other";

interface Gap {
  readonly from: number;
  readonly to: number;
}

export class ClosedStreams {
  private lastOpened = 0;
  /** The side that reset each stream, by stream id, oldest first. */
  private readonly resets = new Map<number, ResetBy>();
  /** Streams up to this id are treated as if this side had reset them. */
  private assumedResetUpToId = 0;
  /** Ranges of ids that the client skipped. Some clients skip an id when a call is cancelled before it starts. */
  private readonly gaps: Gap[] = [];
  /** Gaps above this stream id were not recorded, because `gaps` was full. */
  private gapsRecordedUpToId = Number.POSITIVE_INFINITY;

  /** The highest stream id opened so far. */
  get lastId(): number {
    return this.lastOpened;
  }

  opened(id: number): void {
    if (id > this.lastOpened + 2) this.recordGap({ from: this.lastOpened, to: id });
    this.lastOpened = id;
  }

  /** Records a reset by this side, which may follow a reset by the peer. */
  reset(id: number): void {
    this.remember(id, "this side");
  }

  /**
   * Records a reset by the peer. A stream that was never opened is recorded as reset by this side, so that its later frames are ignored.
   * The peer may consider such a stream idle, and RST_STREAM on an idle stream is a protocol error.
   */
  resetByPeer(id: number): void {
    if (this.resetBy(id) === undefined) this.remember(id, id > this.lastOpened ? "this side" : "the other");
  }

  /** Whether either side is known to have reset the stream. */
  wasReset(id: number): boolean {
    return this.resetBy(id) !== undefined;
  }

  /**
   * Decides how to handle headers or data for a closed stream. Such frames are expected in two cases, and must not affect other streams:
   *
   * - This side reset the stream while the frames were in flight. The frames are ignored.
   * - The peer reset the stream and then sent the rest of a message, as some clients do. The stream is reset again.
   *
   * Throws a ConnectionError for frames after a normal close, or for a stream id that was skipped.
   */
  classifyLateFrame(id: number, what: "headers" | "data"): "overlook" | "reset" {
    const resetBy = this.resetBy(id);
    if (resetBy !== undefined) return resetBy === "this side" ? "overlook" : "reset";
    if (what === "headers" && this.wasSkipped(id)) throw protocolError("stream ids must increase");
    throw new ConnectionError(errorCode.streamClosed, `received ${what} on a closed stream`);
  }

  private resetBy(id: number): ResetBy | undefined {
    return id <= this.assumedResetUpToId ? "this side" : this.resets.get(id);
  }

  /** Whether the client skipped this stream id. If the list of gaps overflowed, any id above `gapsRecordedUpToId` counts as skipped. */
  private wasSkipped(id: number): boolean {
    return id > this.gapsRecordedUpToId || this.gaps.some(({ from, to }) => id > from && id < to);
  }

  private remember(id: number, by: ResetBy): void {
    this.resets.set(id, by);
    if (this.resets.size <= resetsMax) return;
    const [oldest = 0] = this.resets.keys();
    this.resets.delete(oldest);
    this.assumedResetUpToId = Math.max(this.assumedResetUpToId, oldest);
  }

  private recordGap(gap: Gap): void {
    if (this.gaps.length < gapsMax) this.gaps.push(gap);
    else this.gapsRecordedUpToId = Math.min(this.gapsRecordedUpToId, gap.from);
  }
}
