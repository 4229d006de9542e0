/**
 * Reads and writes frames on a duplex socket. Applies backpressure: if the peer stops reading, this side also pauses reading. Closes
 * gracefully, so that the peer receives the last frames.
 */

import type { Duplex } from "node:stream";
import { FrameReader, FrameWriter } from "./frames.js";
import { ConnectionError, type Frame } from "./protocol.js";

export interface FrameSocketEvents {
  /** Called for each received frame. May throw a ConnectionError. */
  onFrame(frame: Frame): void;
  /** Called after all received frames have been processed. */
  onRead(): void;
  /** Called on a protocol violation by the peer. Nothing more is read. */
  onProtocolError(error: ConnectionError): void;
  /** Returns true if some written data has not reached the peer yet. An ended socket is not destroyed while this returns true. */
  hasUndeliveredData(): boolean;
  /** Called when written data has been flushed to the OS. */
  onWritten(): void;
  /** Called when the peer has closed the connection. */
  onPeerClosed(): void;
  /** Called when the socket has closed. `failure` is a human-readable error, if there was one. */
  onClose(failure: string | undefined): void;
}

/**
 * Reading pauses while more than this many bytes are unsent. Such a backlog means that the peer is sending requests without reading the
 * responses.
 */
const unsentBytesMax = 1024 * 1024;
/** Timeout for flushing the last frames. */
const lastFramesMsMax = 30_000;
/** How long to wait for the peer to close the connection after the last frames are flushed. */
const closeMsMax = 1_000;

export class FrameSocket {
  readonly writer: FrameWriter;
  private readonly socket: Duplex;
  private readonly reader: FrameReader;
  private readonly events: FrameSocketEvents;
  private failure: string | undefined;
  private closeTimer: NodeJS.Timeout | undefined;
  private isEnded = false;
  private isPaused = false;

  /** `from` is the peer's role. */
  constructor(socket: Duplex, from: "client" | "server", events: FrameSocketEvents) {
    this.socket = socket;
    this.events = events;
    this.reader = new FrameReader(from);
    this.writer = new FrameWriter(socket, () => this.written());
    socket.on("data", (chunk: Buffer) => this.read(chunk));
    socket.on("error", (error: Error) => {
      this.failure ??= error.message;
    });
    socket.on("end", () => {
      if (!this.isEnded) events.onPeerClosed();
    });
    socket.on("close", () => this.closed());
  }

  get hasEnded(): boolean {
    return this.isEnded;
  }

  /** Closes the connection after flushing the written data. Further input is ignored. */
  end(reason?: string): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.failure ??= reason;
    this.writer.close();
    this.destroyIn(lastFramesMsMax);
    this.socket.end(() => this.destroyIn(closeMsMax));
    this.socket.resume();
  }

  /** Closes the connection immediately. */
  destroy(reason?: string): void {
    this.failure ??= reason;
    this.isEnded = true;
    this.socket.destroy();
  }

  private read(chunk: Buffer): void {
    if (this.isEnded) return;
    try {
      this.reader.push(chunk);
      for (let frame = this.reader.next(); frame !== undefined && !this.isEnded; frame = this.reader.next()) {
        this.events.onFrame(frame);
      }
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.events.onProtocolError(error);
    }
    this.events.onRead();
    if (this.isEnded || this.writer.waitingBytes <= unsentBytesMax) return;
    this.isPaused = true;
    this.socket.pause();
  }

  private written(): void {
    if (this.isPaused && this.writer.waitingBytes <= unsentBytesMax) {
      this.isPaused = false;
      this.socket.resume();
    }
    this.events.onWritten();
  }

  private destroyIn(ms: number): void {
    clearTimeout(this.closeTimer);
    // The timer must not keep the process alive.
    if (!this.socket.destroyed) this.closeTimer = setTimeout(() => this.destroyIfDrained(ms), ms).unref();
  }

  /**
   * Destroys the socket, unless the peer is still receiving data. If the socket were closed too early, the peer's next WINDOW_UPDATE would
   * trigger a TCP reset. The peer would then lose the remaining data, even data that was already handed to the kernel.
   */
  private destroyIfDrained(ms: number): void {
    if (this.events.hasUndeliveredData()) this.destroyIn(ms);
    else this.socket.destroy();
  }

  private closed(): void {
    clearTimeout(this.closeTimer);
    this.isEnded = true;
    this.writer.close();
    this.events.onClose(this.failure);
  }
}
