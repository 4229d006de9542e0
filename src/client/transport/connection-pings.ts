/**
 * HTTP/2 keepalive pings and dead connection detection. While calls are in flight, a connection sends pings and prevents the process from
 * exiting. The connection is destroyed if the server stops responding. On a slow link, a ping acknowledgement can be queued behind data, so
 * any traffic counts as a sign of life.
 */
import type { Socket } from "node:net";
import { timerMsMax } from "../../base/async/timers.js";
import type { ClientConnection } from "../../http2/client.js";
import type { Stream } from "../../http2/stream.js";
import type { DialResult } from "./dial.js";

/** The ping interval and timeout. */
export interface PingSettings {
  timeMs: number;
  readonly timeoutMs: number;
}

export class KeepAliveConnection {
  readonly http2: ClientConnection;
  private readonly socket: Socket;
  private calls = 0;
  private awaitsPing = false;

  constructor({ http2, socket, wire }: DialResult, pings: PingSettings | undefined) {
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

/**
 * Number of consecutive checks without traffic after which a connection is considered dead. Counting checks instead of elapsed time avoids
 * a false timeout after the process was suspended.
 */
const idleChecksMax = 8;
/**
 * If at least this much output is waiting, the kernel's send buffer is assumed to be full. Any further write progress then shows that the
 * peer is reading.
 */
const blockedBytesMin = 16 * 1024;

interface ConnectionActivity {
  /** The TCP or Unix socket underneath any TLS layer. Its `bytesRead` counts bytes as soon as they arrive, before decryption. */
  readonly wire: Socket;
  /** Whether calls are in flight. Pings are sent only during calls. */
  readonly isBusy: () => boolean;
  /** Counters of write progress. If absent, only received bytes count as a sign of life. */
  readonly output?: Pick<ClientConnection, "takenBytes" | "waitingBytes">;
}

/**
 * Calls `onDead` once if the connection has calls in flight but shows no sign of life for `limitMs`. Stops checking when the socket closes.
 */
export function onSilence({ wire, isBusy, output }: ConnectionActivity, limitMs: number, onDead: () => void): void {
  let [readBytes, takenBytes, isBlocked] = [0, 0, false];
  let idleChecks = 0;
  const check = (): void => {
    const before = { readBytes, takenBytes, isHeld: isBlocked };
    readBytes = wire.bytesRead;
    takenBytes = output?.takenBytes ?? 0;
    isBlocked = (output?.waitingBytes ?? 0) >= blockedBytesMin;
    const hasMoved = readBytes !== before.readBytes || (before.isHeld && takenBytes !== before.takenBytes);
    idleChecks = isBusy() && !hasMoved ? idleChecks + 1 : 0;
    if (idleChecks < idleChecksMax) return;
    clearInterval(timer);
    onDead();
  };
  const timer = setInterval(check, Math.min(limitMs, timerMsMax) / idleChecksMax).unref();
  wire.once("close", () => clearInterval(timer));
}
