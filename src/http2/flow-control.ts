/**
 * HTTP/2 flow control (RFC 9113 5.2). Streams send frames in round-robin order, limited by the peer's windows and the socket buffer. The
 * receive window sizes are set in `ConnectionOptions`.
 */

import type { FrameWriter } from "./frames.js";
import type { OutputBudget } from "./output-budget.js";
import { ConnectionError, errorCode, int31Max, windowBytesDefault } from "./protocol.js";
import type { Stream } from "./stream.js";

/**
 * Streams stop sending while at least this many bytes are buffered in the socket. This keeps a short response from being queued behind all
 * of a long response.
 */
const socketBufferBytesMax = 256 * 1024;
/** A stream with less data than this does not wait for the budget, so that other clients' bulk data does not delay a short response. */
const bulkBytesMin = 4 * 1024;

/** Decides which stream sends next. */
export class OutputSchedule {
  private readonly writer: FrameWriter;
  private readonly budget: OutputBudget | undefined;
  /** Streams with data to send, in round-robin order. */
  private readonly ready = new Set<Stream>();
  private windowBytes = windowBytesDefault;

  constructor(writer: FrameWriter, budget: OutputBudget | undefined) {
    this.writer = writer;
    this.budget = budget;
  }

  /** Schedules a stream that has output. The output is sent immediately if flow control allows. */
  add(stream: Stream): void {
    if (!stream.canSend || this.ready.has(stream)) return;
    // END_STREAM without data does not count against any window.
    if (!stream.hasData) return void stream.sendFrame(0);
    this.ready.add(stream);
    // If other streams are already waiting, the window, the socket buffer or the budget is exhausted, so nothing can be sent now.
    if (this.ready.size === 1) this.run();
  }

  remove(stream: Stream): void {
    this.ready.delete(stream);
  }

  /** Increases the connection's send window. Returns false if the new window exceeds the maximum. */
  increaseWindow(bytes: number): boolean {
    this.windowBytes += bytes;
    if (this.windowBytes > int31Max) return false;
    this.run();
    return true;
  }

  /** Sends frames until the window, the socket buffer or the budget is exhausted. */
  run(): void {
    // Deleting a stream from the set and adding it again moves it to the end.
    for (const stream of this.ready) {
      if (this.windowBytes === 0 || this.writer.waitingBytes >= socketBufferBytesMax) return;
      const budget = stream.unsentBytes < bulkBytesMin ? undefined : this.budget;
      if (budget?.admits(this) === false) return;
      this.ready.delete(stream);
      if (!stream.canSend) continue;
      const bytes = stream.sendFrame(this.windowBytes);
      this.windowBytes -= bytes;
      budget?.spend(bytes);
      if (!stream.canSend) continue;
      if (stream.hasData) this.ready.add(stream);
      else stream.sendFrame(0);
    }
  }
}

/**
 * A peer may send at most `controlFramesMax` control or empty frames within `controlFramePeriodMs`. The count restarts whenever headers or
 * message data are sent or received. Normal clients send only a few control frames, plus an occasional ping.
 */
export const controlFramesMax = 1_000;
export const controlFramePeriodMs = 10_000;

/** Rate-limits frames that carry no message data. Such frames are cheap to send but cost CPU to process (RFC 9113 10.5). */
export class ControlFrameLimiter {
  private count = 0;
  private sinceMs = performance.now();

  /** Counts a frame. Throws a ConnectionError if there are too many. */
  add(): void {
    this.count += 1;
    if (this.count <= controlFramesMax) return;
    const nowMs = performance.now();
    if (nowMs - this.sinceMs < controlFramePeriodMs) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "too many control or empty frames");
    }
    this.sinceMs = nowMs;
    this.count = 0;
  }

  /** Resets the count. Called when headers or message data are sent or received. */
  clear(): void {
    this.count = 0;
  }
}

/**
 * Limit on the total unread data in a connection's streams. Below this limit, the connection window is replenished as data arrives, so that
 * a slow reader cannot block other streams. Above the limit, the window is not replenished until data is read.
 */
const unreadBytesMax = 64 * 1024 * 1024;

/** The receive window of a connection (RFC 9113 5.2). */
export class ReceiveWindow {
  private readonly fullBytes: number;
  private readonly increaseWindow: (bytes: number) => void;
  private leftBytes: number;
  /** Bytes received but not yet credited back to the peer with WINDOW_UPDATE. */
  private receivedBytes = 0;
  private unreadBytes = 0;

  /** `increaseWindow` sends a WINDOW_UPDATE with the given increment. */
  constructor(fullBytes: number, increaseWindow: (bytes: number) => void) {
    this.fullBytes = fullBytes;
    this.increaseWindow = increaseWindow;
    this.leftBytes = fullBytes;
  }

  /** Counts a received frame. Throws a ConnectionError if it exceeds the window. */
  receive(bytes: number): void {
    this.leftBytes -= bytes;
    if (this.leftBytes < 0)
      throw new ConnectionError(errorCode.flowControlError, "DATA exceeds the flow-control window");
    this.receivedBytes += bytes;
    this.replenish();
  }

  /** Adjusts the count of unread bytes. `bytes` is negative when data is read or dropped. */
  countUnread(bytes: number): void {
    this.unreadBytes += bytes;
    if (bytes < 0) this.replenish();
  }

  /** Sends a WINDOW_UPDATE once half the window is used, to avoid sending an update for each frame. */
  private replenish(): void {
    const bytes = this.receivedBytes;
    if (bytes < this.fullBytes / 2 || this.unreadBytes > unreadBytesMax) return;
    this.receivedBytes = 0;
    this.leftBytes += bytes;
    this.increaseWindow(bytes);
  }
}
