/**
 * Keepalive for an open connection. While calls are in flight, the connection keeps the process alive, sends pings, and is destroyed if it
 * is dead. On a slow link a ping ack can be queued behind data, so any traffic counts as a sign of life.
 */
import type { Socket } from "node:net";
import { timerMsMax } from "../../base/timers.js";
import type { ClientConnection } from "../../http2/client.js";
import type { Stream } from "../../http2/stream.js";
import type { Dialled } from "./dial.js";

/** The ping interval and timeout. */
export interface Pings {
  timeMs: number;
  readonly timeoutMs: number;
}

export class Line {
  readonly http2: ClientConnection;
  private readonly socket: Socket;
  private calls = 0;
  private awaitsPing = false;

  constructor({ http2, socket, wire }: Dialled, pings: Pings | undefined) {
    this.http2 = http2;
    this.socket = socket;
    socket.unref();
    if (pings === undefined) return;
    const { timeMs, timeoutMs } = pings;
    const timer = setInterval(() => this.ping(), Math.min(timeMs, timerMsMax)).unref();
    wire.once("close", () => clearInterval(timer));
    onSilence({ wire, output: http2, isBusy: () => this.calls > 0 }, timeMs + timeoutMs, () =>
      http2.destroy(`keepalive ping timed out after ${timeoutMs} ms`),
    );
  }

  /** Opens a stream. Must be paired with `release`. */
  request(fields: readonly string[]): Stream {
    const stream = this.http2.request(fields);
    if (this.calls++ === 0) this.socket.ref();
    return stream;
  }

  release(): void {
    if (--this.calls === 0) this.socket.unref();
  }

  private ping(): void {
    if (this.calls === 0 || this.awaitsPing) return;
    this.awaitsPing = true;
    this.http2.ping(() => {
      this.awaitsPing = false;
    });
  }
}

/** Number of consecutive idle checks after which a connection is dead. Counting checks tolerates late timers, as in a suspended process. */
const looks = 8;
/** With this much output buffered, the kernel's send buffer is full, so any further progress means that the peer is reading. */
const heldBytesMin = 16 * 1024;

interface Busy {
  /** The raw socket under TLS, which counts bytes as soon as they arrive. */
  readonly wire: Socket;
  /** Whether calls, and therefore pings, are in flight. */
  readonly isBusy: () => boolean;
  /** Counters of write progress. If absent, only received bytes count as a sign of life. */
  readonly output?: Pick<ClientConnection, "takenBytes" | "waitingBytes">;
}

/** Calls `isDead` once if the connection stays busy but shows no sign of life for `limitMs`. Stops when the socket closes. */
export function onSilence({ wire, isBusy, output }: Busy, limitMs: number, isDead: () => void): void {
  let [readBytes, takenBytes, isHeld] = [0, 0, false];
  let quiet = 0;
  const look = (): void => {
    const before = { readBytes, takenBytes, isHeld };
    readBytes = wire.bytesRead;
    takenBytes = output?.takenBytes ?? 0;
    isHeld = (output?.waitingBytes ?? 0) >= heldBytesMin;
    const hasMoved = readBytes !== before.readBytes || (before.isHeld && takenBytes !== before.takenBytes);
    quiet = isBusy() && !hasMoved ? quiet + 1 : 0;
    if (quiet < looks) return;
    clearInterval(timer);
    isDead();
  };
  const timer = setInterval(look, Math.min(limitMs, timerMsMax) / looks).unref();
  wire.once("close", () => clearInterval(timer));
}
