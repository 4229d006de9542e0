/**
 * A lane: a gRPC stream, on its own connection, that sends Raft messages to one peer. Each peer has two lanes (see link.ts).
 *
 * A lane dials until its stream is open, feeds the stream from a bounded queue, and redials when the stream breaks. While there is no
 * stream, messages are dropped: Raft recovers from the loss, and stale messages are useless. The lane also sends pings. The peer's reply to
 * a ping is called a receipt.
 */
import { connect } from "node:net";
import { Receipt } from "../../../proto/gen/internal/raft.js";
import { unlessAborted } from "../../base/async/abort.js";
import { backoffMs } from "../../base/async/timers.js";
import { frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import type { Clock, Random } from "../../runtime/clock.js";
import type { TlsDialer } from "../../serving/tls/dialer.js";
import type { MemberId, Message } from "../raft/types.js";
import { methods, openConnection, type PeerEndpoint } from "./client-connection.js";
import { type Connection, OutgoingCall } from "./grpc-call.js";
import { type CallEnd, checkRelease, type PeerProcess, type Refusal, readHello, readProcess } from "./handshake.js";
import { hostNames } from "./host-names.js";
import { dataBytes, encodeFrameChunks } from "./raft-message-codec.js";

export interface LaneOptions {
  readonly to: MemberId;
  /** Returns the peer's endpoints. Called before each connection attempt. The endpoints are tried in order. */
  readonly endpoints: () => readonly PeerEndpoint[];
  readonly headers: () => Readonly<Record<string, string>>;
  readonly dialer: TlsDialer;
  readonly limits: QueueLimits;
  /** Maximum wait for a ping receipt before the stream is closed. */
  readonly pingTimeoutMs: number;
  readonly connectTimeoutMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly events: LaneEvents;
}

export interface LaneEvents {
  /** Returns the reason for not using the process that has accepted a stream, if any. */
  refusal(process: PeerProcess, url: string): Refusal | undefined;
  up(process: PeerProcess, url: string): void;
  /** The peer has a record that this member has run before. Called before the stream is used. */
  remembered(): void;
  /** The stream broke. Messages in flight may be lost. The messages in `unsent` were never sent. */
  down(end: CallEnd, unsent: readonly Message[]): void;
  /** Dialing failed on every endpoint. */
  failed(reason: string): void;
  /** Every endpoint refused the connection, so the peer's process is down. Reported only if the lane has been connected before. */
  refused(): void;
  handshakeRejected(refusal: Refusal): void;
  sent(bytes: number): void;
  receipt(roundTripMs: number): void;
}

const backoff = { baseMs: 50, maxMs: 1_000 };
/**
 * Maximum multiplier for the handshake timeout, which doubles whenever it expires. A handshake might never finish within a short timeout on
 * a busy machine, or if the peer checks the names in this member's certificate with a slow name server.
 */
const timeoutFactorMax = 16;
/**
 * A stream that breaks within this time after opening counts as a failed attempt and causes a backoff. Otherwise two members could redial
 * in a tight loop.
 */
const stableMs = 100;
/** Maximum size of a frame that batches several messages. */
const frameBytesMax = 512 * 1024;
/**
 * Maximum bytes written to the stream but not yet accepted by the OS. The limit fits two full frames, so that one frame can be encoded
 * while another is being sent.
 */
const inflightBytesMax = 1024 * 1024;
/**
 * If fewer bytes than this are queued, the lane waits until the previous frame has been sent, so that the next frame can batch more
 * messages.
 */
const batchBytesMin = 64 * 1024;

const receiptBytesMax = 1024;

/** An outgoing stream of Raft frames on a dedicated connection, which is closed when the call ends. */
interface RaftStream {
  readonly call: OutgoingCall;
  readonly connection: Connection;
  readonly endpoint: PeerEndpoint;
}

export class Lane {
  private readonly options: LaneOptions;
  private readonly queue: SendQueue;
  private readonly end = new AbortController();
  private readonly running: Promise<void>;
  private stream: RaftStream | undefined;
  private inflightBytes = 0;
  private pingDue = false;
  /** The time at which the oldest unacknowledged ping was due. */
  private unackedSinceMs: number | undefined;
  private wasUp = false;
  private timeoutFactor = 1;
  /** Interrupts the backoff between two attempts. */
  private wake: () => void = () => undefined;

  constructor(options: LaneOptions) {
    this.options = options;
    this.queue = new SendQueue(options.limits);
    this.running = this.run();
  }

  /** The connection of the open stream. */
  get connection(): Connection | undefined {
    return this.stream?.connection;
  }

  /** The endpoint of the open stream. */
  get endpoint(): PeerEndpoint | undefined {
    return this.stream?.endpoint;
  }

  /** Closes the stream if its process no longer counts as the peer. */
  disconnectIfRefused(): void {
    const { stream, options } = this;
    const refusal =
      stream && options.events.refusal(readProcess(this.options.to, stream.call.responseHeaders), stream.endpoint.url);
    if (refusal !== undefined) this.disconnect(refusal.reason);
  }

  push(message: Message): "queued" | "dropped" {
    return this.stream === undefined ? "dropped" : this.queue.push(message);
  }

  /** Sends queued messages, up to the in-flight limit. */
  flush(): void {
    while (this.stream !== undefined && !this.queue.isEmpty && this.mayWrite()) {
      this.write(this.stream, this.queue.take(frameBytesMax));
    }
  }

  /** Sends a ping, or closes the stream if an earlier ping has timed out. */
  ping(nowMs: number): void {
    if (this.stream === undefined) return;
    this.unackedSinceMs ??= nowMs;
    if (nowMs - this.unackedSinceMs > this.options.pingTimeoutMs) {
      this.disconnect(`no response to pings for ${Math.round(nowMs - this.unackedSinceMs)} ms`);
      return;
    }
    this.pingDue = true;
    if (this.inflightBytes === 0) this.write(this.stream, this.queue.take(frameBytesMax));
  }

  /** Restarts the ping timeout. Called after this process was suspended, because a healthy peer's receipt may still be unread. */
  restartPingTimer(nowMs: number): void {
    if (this.unackedSinceMs !== undefined) this.unackedSinceMs = nowMs;
  }

  disconnect(reason: string): void {
    this.stream?.call.cancel(reason);
  }

  /** Skips the current backoff and dials immediately. */
  dialNow(): void {
    this.wake();
  }

  async close(): Promise<void> {
    this.end.abort();
    this.wake();
    await this.running;
  }

  private mayWrite(): boolean {
    if (this.inflightBytes === 0) return true;
    return this.inflightBytes < inflightBytesMax && this.queue.bytes >= batchBytesMin;
  }

  private write(stream: RaftStream, messages: readonly Message[]): void {
    const pingMs = this.pingDue ? this.options.clock.monotonicMs() : 0;
    this.pingDue = false;
    const [first, lastPayload] = encodeFrameChunks({ to: this.options.to, messages, pingMs }, frameHeaderBytes);
    writeFrameHeader(first, lastPayload?.length);
    const bytes = first.length + (lastPayload?.length ?? 0);
    this.inflightBytes += bytes;
    this.options.events.sent(bytes);
    if (lastPayload !== undefined) stream.call.write(first, () => undefined);
    stream.call.write(lastPayload ?? first, () => {
      if (stream !== this.stream) return;
      this.inflightBytes -= bytes;
      this.flush();
    });
  }

  private async run(): Promise<void> {
    let failures = 0;
    while (!this.end.signal.aborted) {
      const upMs = await this.dialAndServe();
      // When a stable stream breaks, redial without a backoff. If the peer's process has died, the refused connection reveals that within
      // milliseconds.
      failures = upMs >= stableMs ? 0 : failures + 1;
      if (failures > 0) await this.backOff(failures);
    }
  }

  /** Returns how long the stream lasted. */
  private async serve(stream: RaftStream): Promise<number> {
    const upSinceMs = this.options.clock.monotonicMs();
    if (readHello(stream.call.responseHeaders).remembers === true) this.options.events.remembered();
    this.timeoutFactor = 1;
    this.stream = stream;
    this.inflightBytes = 0;
    this.wasUp = true;
    this.options.events.up(readProcess(this.options.to, stream.call.responseHeaders), stream.endpoint.url);
    const end = await stream.call.ended;
    this.stream = undefined;
    const unsent = this.queue.drain();
    this.pingDue = false;
    this.unackedSinceMs = undefined;
    this.options.events.down(end, unsent);
    if (end.refusal !== undefined) this.options.events.handshakeRejected(end.refusal);
    return this.options.clock.monotonicMs() - upSinceMs;
  }

  /** Tries each endpoint once, in order, and serves the first stream that opens. Returns how long the stream lasted, or 0. */
  private async dialAndServe(): Promise<number> {
    const { events, clock, connectTimeoutMs } = this.options;
    const endpoints = this.options.endpoints();
    const { signal } = this.end;
    let refusedCount = 0;
    let reason: string | undefined;
    for (const named of endpoints) {
      const endpoint = await unlessAborted(hostNames.resolve(named), signal).catch(() => "closed");
      const probeResult =
        typeof endpoint === "string" ? endpoint : await probe(endpoint, { clock, timeoutMs: connectTimeoutMs, signal });
      if (signal.aborted) return 0;
      if (probeResult === "connection refused") refusedCount += 1;
      if (typeof endpoint === "string" || probeResult !== "open") {
        reason ??= probeResult;
        continue;
      }
      const [beganMs, timeoutMs] = [clock.monotonicMs(), connectTimeoutMs * this.timeoutFactor];
      const stream = this.open(endpoint, timeoutMs);
      const opened = await stream.call.opened;
      if (opened === "open") {
        // The check and its use are one synchronous step, so that the two lanes cannot accept different processes.
        const headers = stream.call.responseHeaders;
        const refusal =
          checkRelease(readHello(headers)) ?? events.refusal(readProcess(this.options.to, headers), endpoint.url);
        if (refusal === undefined) return this.serve(stream);
        reason = refusal.reason;
        stream.call.cancel(reason);
        continue;
      }
      if (clock.monotonicMs() - beganMs > timeoutMs / 2)
        this.timeoutFactor = Math.min(this.timeoutFactor * 2, timeoutFactorMax);
      reason = opened.message;
      if (opened.refusal !== undefined) events.handshakeRejected(opened.refusal);
    }
    if (signal.aborted) return 0;
    events.failed(reason ?? "the peer has no valid URL");
    if (this.wasUp && refusedCount === endpoints.length) events.refused();
    return 0;
  }

  private open(endpoint: PeerEndpoint, openTimeoutMs: number): RaftStream {
    const { clock, headers, dialer } = this.options;
    const connection = openConnection(endpoint, dialer);
    const call: OutgoingCall = new OutgoingCall({
      connection,
      path: methods.raft.path,
      headers: headers(),
      bytesMax: receiptBytesMax,
      onMessage: (bytes) => this.receiveReceipt(call, bytes),
    });
    call.cancelOnAbortOrTimeout(this.end.signal, clock, openTimeoutMs);
    void call.ended.then(() => connection.close());
    return { call, connection, endpoint };
  }

  private receiveReceipt(call: OutgoingCall, bytes: Uint8Array): void {
    let receipt: Receipt;
    try {
      receipt = Receipt.decode(bytes);
    } catch {
      call.cancel("the peer sent an invalid ping receipt");
      return;
    }
    this.unackedSinceMs = undefined;
    this.options.events.receipt(Math.max(0, this.options.clock.monotonicMs() - receipt.pingMs));
  }

  private async backOff(failures: number): Promise<void> {
    const { clock, random } = this.options;
    const longestMs = backoffMs(backoff, failures - 1);
    // Half of the delay is jitter, so that members that disconnected together do not all redial together.
    const delayMs = longestMs / 2 + random.below(longestMs / 2 + 1);
    if (this.end.signal.aborted) return;
    await new Promise<void>((resolve) => {
      const cancel = clock.after(delayMs, resolve);
      this.wake = () => {
        cancel();
        resolve();
      };
    });
    this.wake = () => undefined;
  }
}

export interface QueueLimits {
  readonly messagesMax: number;
  readonly bytesMax: number;
}

/** Approximate size of a message in a frame, excluding its payload. */
const messageOverheadBytes = 64;

/** The send queue of a lane, bounded by message count and by bytes. */
export class SendQueue {
  private readonly limits: QueueLimits;
  private waiting: { readonly message: Message; readonly bytes: number }[] = [];
  private byteCount = 0;

  constructor(limits: QueueLimits) {
    this.limits = limits;
  }

  get bytes(): number {
    return this.byteCount;
  }

  get isEmpty(): boolean {
    return this.waiting.length === 0;
  }

  /** Returns "dropped" if the queue is full. An empty queue accepts a message of any size. */
  push(message: Message): "queued" | "dropped" {
    const bytes = messageOverheadBytes + dataBytes(message);
    const full = this.waiting.length >= this.limits.messagesMax || this.byteCount + bytes > this.limits.bytesMax;
    if (full && !this.isEmpty) return "dropped";
    this.waiting.push({ message, bytes });
    this.byteCount += bytes;
    return "queued";
  }

  /** Removes and returns the oldest messages that fit in `bytesMax`. The first message is returned even if it is larger. */
  take(bytesMax: number): readonly Message[] {
    let count = 0;
    let bytes = 0;
    for (const each of this.waiting) {
      if (count > 0 && bytes + each.bytes > bytesMax) break;
      count += 1;
      bytes += each.bytes;
    }
    this.byteCount -= bytes;
    const taken = count === this.waiting.length ? this.waiting : this.waiting.slice(0, count);
    this.waiting = count === this.waiting.length ? [] : this.waiting.slice(count);
    return taken.map((each) => each.message);
  }

  /** Removes and returns all messages. */
  drain(): readonly Message[] {
    return this.take(Number.POSITIVE_INFINITY);
  }
}

/** A refusal means that the host is up but the peer's process is not. If the host is unreachable, the state of the process is unknown. */
export type ProbeResult = "open" | "connection refused" | "host unreachable";

export interface ProbeOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Aborts the probe, which then returns "host unreachable". */
  readonly signal: AbortSignal;
}

/** Checks whether anything listens at a peer's address, by opening a plain connection. */
export function probe(endpoint: PeerEndpoint, { clock, timeoutMs, signal }: ProbeOptions): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const socket = connect(endpoint.address);
    const settle = (result: ProbeResult): void => {
      cancel();
      signal.removeEventListener("abort", settleUnreachable);
      socket.destroy();
      resolve(result);
    };
    const settleUnreachable = (): void => settle("host unreachable");
    const cancel = clock.after(timeoutMs, settleUnreachable);
    signal.addEventListener("abort", settleUnreachable, { once: true });
    socket.once("connect", () => settle("open"));
    // Never remove this listener: a destroyed socket can still emit an error.
    socket.on("error", (error: NodeJS.ErrnoException) =>
      settle(isRefusal(error) ? "connection refused" : "host unreachable"),
    );
  });
}

/** Whether the error means that nothing is listening. A missing Unix socket file is equivalent to a closed TCP port. */
function isRefusal(error: NodeJS.ErrnoException): boolean {
  return error.code === "ECONNREFUSED" || (error.code === "ENOENT" && error.syscall === "connect");
}
