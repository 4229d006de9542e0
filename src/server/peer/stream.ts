/**
 * One lane of a link: dials until a stream is open, feeds it from a bounded queue, and dials again when it breaks.
 * Messages that come while there is no stream are dropped: Raft repairs what is lost, and old messages help nobody.
 */
import { connect } from "node:net";
import { Receipt } from "../../../proto/gen/internal/raft.js";
import { onAbort } from "../../base/abort.js";
import { frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import type { MemberId, Message } from "../raft/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { TlsDialer } from "../tls/dialer.js";
import { OutgoingCall } from "./call.js";
import { type Connection, methods, openConnection, type PeerEndpoint } from "./connection.js";
import { dataBytes, encodeFramePieces } from "./frames.js";
import type { CallEnd, Refusal } from "./handshake.js";

export interface LaneOptions {
  readonly to: MemberId;
  /** Where the other member is, asked for before each round of attempts; they are tried in turn. */
  readonly endpoints: () => readonly PeerEndpoint[];
  readonly headers: () => Readonly<Record<string, string>>;
  readonly dialer: TlsDialer;
  readonly limits: QueueLimits;
  /** How long a ping may stay unanswered before the stream is cut. */
  readonly unansweredMsMax: number;
  readonly connectTimeoutMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly events: LaneEvents;
}

export interface LaneEvents {
  up(): void;
  /** The stream broke. What was on its way may be lost; `unsent` had not left. */
  down(end: CallEnd, unsent: readonly Message[]): void;
  /** A round of attempts ended without a stream. */
  failed(reason: string): void;
  /** Once there has been a stream: all hosts are there and refuse connections, so the member's process is gone. */
  refused(): void;
  turnedAway(refusal: Refusal): void;
  sent(bytes: number): void;
  receipt(roundTripMs: number): void;
}

const backoffMs = { first: 50, max: 1_000 };
/**
 * The time limit of an attempt grows with each failure, up to this many times: on a busy machine a handshake takes
 * longer, and with a short limit it would never succeed.
 */
const timeoutFactorMax = 3;
/** A stream that breaks sooner counts as a failed attempt, or two members could dial each other without a pause. */
const steadyMs = 100;
/** Largest frame that is made of several messages. */
const frameBytesMax = 512 * 1024;
/** Bytes handed to the stream and not yet to the system. Two large frames, so that one is encoded while one leaves. */
const inflightBytesMax = 1024 * 1024;
/**
 * With less than this in the queue, the next frame waits until the one before it has left, and takes along what comes
 * meanwhile.
 */
const batchBytesMin = 64 * 1024;

export class Lane {
  private readonly options: LaneOptions;
  private readonly queue: SendQueue;
  private readonly end = new AbortController();
  private readonly running: Promise<void>;
  private stream: RaftStream | undefined;
  private inflightBytes = 0;
  private pingDue = false;
  /** When the oldest ping became due that has no receipt yet. */
  private unansweredSinceMs: number | undefined;
  private wasUp = false;
  /** Ends the pause between two attempts. */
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

  /** Where the open stream leads to. */
  get endpoint(): PeerEndpoint | undefined {
    return this.stream?.endpoint;
  }

  push(message: Message): "queued" | "dropped" {
    return this.stream === undefined ? "dropped" : this.queue.push(message);
  }

  /** Sends what is queued, as far as the stream takes it now. */
  flush(): void {
    while (this.stream !== undefined && !this.queue.isEmpty && this.mayWrite()) {
      this.write(this.stream, this.queue.take(frameBytesMax));
    }
  }

  /** Asks for a receipt, and cuts a stream that has not answered for too long. */
  ping(nowMs: number): void {
    if (this.stream === undefined) return;
    this.unansweredSinceMs ??= nowMs;
    if (nowMs - this.unansweredSinceMs > this.options.unansweredMsMax) {
      this.stream.close(`silent for ${Math.round(nowMs - this.unansweredSinceMs)} ms`);
      return;
    }
    this.pingDue = true;
    if (this.inflightBytes === 0) this.write(this.stream, this.queue.take(frameBytesMax));
  }

  /** This process stood still, so that an unanswered ping proves nothing. */
  restartPingTimer(nowMs: number): void {
    if (this.unansweredSinceMs !== undefined) this.unansweredSinceMs = nowMs;
  }

  cut(reason: string): void {
    this.stream?.close(reason);
  }

  /** The other member is there: dials now instead of after the pause. */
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
    const [first, rest] = encodeFramePieces({ to: this.options.to, messages, pingMs }, frameHeaderBytes);
    writeFrameHeader(first, rest?.length);
    const bytes = first.length + (rest?.length ?? 0);
    this.inflightBytes += bytes;
    this.options.events.sent(bytes);
    if (rest !== undefined) stream.write(first, () => undefined);
    stream.write(rest ?? first, () => {
      if (stream !== this.stream) return;
      this.inflightBytes -= bytes;
      this.flush();
    });
  }

  private async run(): Promise<void> {
    let failures = 0;
    while (!this.end.signal.aborted) {
      const stream = await this.dial(failures);
      const upSinceMs = this.options.clock.monotonicMs();
      if (stream !== undefined) await this.serve(stream);
      const upMs = this.options.clock.monotonicMs() - upSinceMs;
      // After a break the first attempt is at once, so that a process that is gone is noticed within milliseconds.
      failures = stream !== undefined && upMs >= steadyMs ? 0 : failures + 1;
      if (failures > 0) await this.pause(failures);
    }
  }

  private async serve(stream: RaftStream): Promise<void> {
    this.stream = stream;
    this.inflightBytes = 0;
    this.wasUp = true;
    this.options.events.up();
    const end = await stream.ended;
    this.stream = undefined;
    const unsent = this.queue.drain();
    this.pingDue = false;
    this.unansweredSinceMs = undefined;
    this.options.events.down(end, unsent);
    if (end.refusal !== undefined) this.options.events.turnedAway(end.refusal);
  }

  /** One attempt at each URL, in turn. */
  private async dial(failures: number): Promise<RaftStream | undefined> {
    const { events, clock, connectTimeoutMs } = this.options;
    const endpoints = this.options.endpoints();
    const openTimeoutMs = connectTimeoutMs * Math.min(1 + failures, timeoutFactorMax);
    const { signal } = this.end;
    let refusedCount = 0;
    let reason = "it has no peer URL";
    for (const endpoint of endpoints) {
      const found = await probe(endpoint, { clock, timeoutMs: connectTimeoutMs, signal });
      if (signal.aborted) return undefined;
      if (found === "refused") refusedCount += 1;
      if (found !== "open") {
        reason = found === "refused" ? "connection refused" : "no connection";
        continue;
      }
      const stream = this.open(endpoint, openTimeoutMs);
      const opened = await stream.opened;
      if (opened === "open") return stream;
      reason = opened.message;
      if (opened.refusal !== undefined) events.turnedAway(opened.refusal);
    }
    if (signal.aborted) return undefined;
    events.failed(reason);
    if (this.wasUp && refusedCount === endpoints.length) events.refused();
    return undefined;
  }

  private open(endpoint: PeerEndpoint, openTimeoutMs: number): RaftStream {
    const { clock, events, headers, dialer } = this.options;
    return new RaftStream({
      connection: openConnection(endpoint, dialer),
      endpoint,
      headers: headers(),
      clock,
      openTimeoutMs,
      signal: this.end.signal,
      onReceipt: ({ pingMs }) => {
        this.unansweredSinceMs = undefined;
        events.receipt(Math.max(0, clock.monotonicMs() - pingMs));
      },
    });
  }

  private async pause(failures: number): Promise<void> {
    const { clock, random } = this.options;
    const longestMs = Math.min(backoffMs.first * 2 ** Math.min(failures - 1, 10), backoffMs.max);
    // Half of it is random, so that members that lost each other at the same time do not all come back at the same time.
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

export interface StreamOptions {
  /** The stream owns it from here on. */
  readonly connection: Connection;
  /** Where the connection leads to. */
  readonly endpoint: PeerEndpoint;
  readonly headers: Readonly<Record<string, string>>;
  readonly clock: Clock;
  /** How long the other side may take to let the stream in. */
  readonly openTimeoutMs: number;
  readonly onReceipt: (receipt: Receipt) => void;
  /** Ends the stream. */
  readonly signal: AbortSignal;
}

const receiptBytesMax = 1024;

/** One outgoing stream of frames, over a connection of its own. */
export class RaftStream {
  readonly connection: Connection;
  readonly endpoint: PeerEndpoint;
  /** Resolves once: when the other side has let the stream in, or when the stream is over before that. */
  readonly opened: Promise<"open" | CallEnd>;
  readonly ended: Promise<CallEnd>;
  private readonly call: OutgoingCall;

  constructor(options: StreamOptions) {
    const { connection, endpoint, headers, onReceipt } = options;
    this.connection = connection;
    this.endpoint = endpoint;
    this.call = new OutgoingCall({
      connection,
      path: methods.raft.path,
      headers,
      bytesMax: receiptBytesMax,
      onMessage: (bytes) => this.receive(bytes, onReceipt),
    });
    this.ended = this.untilEnd(options.signal);
    this.opened = this.untilOpen(options);
  }

  /**
   * Sends a frame with its header, or a piece of one. `written` is called when the system has taken it, which is as fast as the other side
   * reads.
   */
  write(frame: Uint8Array, written: () => void): void {
    this.call.write(frame, written);
  }

  close(reason: string): void {
    this.call.cancel(reason);
  }

  private receive(bytes: Uint8Array, onReceipt: (receipt: Receipt) => void): void {
    let receipt: Receipt;
    try {
      receipt = Receipt.decode(bytes);
    } catch {
      this.close("it answers with bytes that are no receipt");
      return;
    }
    onReceipt(receipt);
  }

  private async untilEnd(signal: AbortSignal): Promise<CallEnd> {
    const stopListening = onAbort(signal, () => this.close("closed"));
    const end = await this.call.ended;
    stopListening();
    this.connection.close();
    return end;
  }

  private async untilOpen({ clock, openTimeoutMs }: StreamOptions): Promise<"open" | CallEnd> {
    const cancel = clock.after(openTimeoutMs, () => this.close(`no answer within ${openTimeoutMs} ms`));
    const first = await this.call.opened;
    cancel();
    return first === "open" ? first : await this.ended;
  }
}

export interface QueueLimits {
  readonly messagesMax: number;
  readonly bytesMax: number;
}

/** What a message takes in a frame besides its data, roughly. */
const headBytes = 64;

/** Messages that wait for their turn on a lane, bounded by number and by bytes. */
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

  /** "dropped" if there is no room. An empty queue takes any message, however large. */
  push(message: Message): "queued" | "dropped" {
    const bytes = headBytes + dataBytes(message);
    const full = this.waiting.length >= this.limits.messagesMax || this.byteCount + bytes > this.limits.bytesMax;
    if (full && !this.isEmpty) return "dropped";
    this.waiting.push({ message, bytes });
    this.byteCount += bytes;
    return "queued";
  }

  /** Takes the oldest messages: as many as fit into `bytesMax`, and one at least. */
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

  /** Takes all messages. */
  drain(): readonly Message[] {
    return this.take(Number.POSITIVE_INFINITY);
  }
}

/** "refused": the host is there and the process is not. "unreachable": nothing is known. */
export type ProbeResult = "open" | "refused" | "unreachable";

export interface ProbeOptions {
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** Gives up: "unreachable". */
  readonly signal: AbortSignal;
}

/** Finds out whether anybody listens at a peer's address, without a word of gRPC. */
export function probe(endpoint: PeerEndpoint, { clock, timeoutMs, signal }: ProbeOptions): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const socket = connect(endpoint.place);
    const settle = (result: ProbeResult): void => {
      cancel();
      signal.removeEventListener("abort", giveUp);
      socket.destroy();
      resolve(result);
    };
    const giveUp = (): void => settle("unreachable");
    const cancel = clock.after(timeoutMs, giveUp);
    signal.addEventListener("abort", giveUp, { once: true });
    socket.once("connect", () => settle("open"));
    // It is never removed: a destroyed socket may still report an error.
    socket.on("error", (error: NodeJS.ErrnoException) => settle(isRefusal(error) ? "refused" : "unreachable"));
  });
}

/** A socket file that is gone means the same as a port that nobody listens on. */
function isRefusal(error: NodeJS.ErrnoException): boolean {
  return error.code === "ECONNREFUSED" || (error.code === "ENOENT" && error.syscall === "connect");
}
