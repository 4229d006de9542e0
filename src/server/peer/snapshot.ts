/** Snapshots between members: one sends its state file in chunks, the other passes it on only if every byte is right. */
import { createHash } from "node:crypto";
import { type SnapshotEnd, SnapshotPart, type SnapshotStart } from "../../../proto/gen/internal/raft.js";
import { Code } from "../../../proto/status.js";
import { linkSignals, onAbort } from "../../base/abort.js";
import { invariant } from "../../base/invariant.js";
import { encodeFrame, frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import { framePayloadBytes } from "../../http2/protocol.js";
import type { MemberId } from "../raft/types.js";
import type { OutgoingSnapshot, SnapshotContent, SnapshotHead, SnapshotSink } from "../replica/types.js";
import type { Clock } from "../runtime/clock.js";
import { OutgoingCall } from "./call.js";
import { type Connection, methods } from "./connection.js";

/** A snapshot did not arrive, or was not wanted; the message says which. */
export class SnapshotSendError extends Error {
  override readonly name = "SnapshotSendError";
}

export interface SnapshotRoute {
  /** Closed at the end, whether the snapshot has arrived or not. */
  readonly connection: Connection;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** How long the peer may take to let the transfer begin. */
  readonly openTimeoutMs: number;
  readonly onSent: (bytes: number) => void;
}

/** What stands before the data of a message: the frame's header, the tag, and a length that always has two bytes. */
const partHeadBytes = frameHeaderBytes + 3;
/**
 * A message with its head fills one frame of HTTP/2, so that the receiver takes it as it comes: to put a longer one
 * together costs it more than all else.
 */
const partBytes = framePayloadBytes;
const partDataBytes = partBytes - partHeadBytes;
/** What is read and written at once, since each of it wakes another thread: half a mebibyte. */
const chunkParts = 32;
/**
 * Buffers for chunks: one is read while the others leave. They are used again and again, because a gigabyte of short-lived
 * memory keeps the collector at work for seconds, in the thread that serves clients.
 */
const chunkCount = 4;
/** What says in protobuf that `SnapshotPart.data` follows: field 2, of bytes. */
const dataTag = (2 << 3) | 2;
/**
 * No faster than this, however fast the peer takes it: the member that is behind can wait a little longer, the leader's
 * clients cannot. On few processors a transfer without a limit doubles their latency.
 */
const paceBytesPerSecond = 160 * 1024 * 1024;
/** After a delay the transfer may be faster for a while, to make up for at most this much lost time. */
const creditMs = 10;
const replyBytesMax = 1024;

/**
 * Resolves when the peer reports that it has installed the snapshot. Rejects with {@link SnapshotSendError}, or with the error of the
 * snapshot's content if that cannot be read or is cancelled.
 */
export async function sendSnapshotFile(snapshot: OutgoingSnapshot, route: SnapshotRoute): Promise<void> {
  const ended = linkSignals(route.signal, snapshot.content.signal);
  try {
    await sendOver(new SnapshotCall({ ...route, signal: ended.signal }), snapshot);
  } catch (error) {
    snapshot.content.signal.throwIfAborted();
    throw error;
  } finally {
    ended.dispose();
    route.connection.close();
  }
}

async function sendOver(call: SnapshotCall, snapshot: OutgoingSnapshot): Promise<void> {
  const { from, senderTerm, index, term, sizeBytes } = snapshot;
  const numbers = { senderTerm: BigInt(senderTerm), index: BigInt(index), term: BigInt(term) };
  try {
    await call.opened;
    await call.write(encode({ $case: "start", value: { from, ...numbers, sizeBytes: BigInt(sizeBytes) } }));
    const chunks = new FileChunks(snapshot.content, sizeBytes);
    await sendData(call, chunks);
    await call.write(encode({ $case: "end", value: { sizeBytes: BigInt(sizeBytes), sha256: chunks.digest() } }));
    await call.finish();
  } catch (error) {
    // The peer's reason says more than that the stream broke.
    throw (await call.abandon()) ?? error;
  }
}

async function sendData(call: SnapshotCall, chunks: FileChunks): Promise<void> {
  const slots = Array.from({ length: chunkCount }, () => ({ chunk: new Chunk(), taken: Promise.resolve() }));
  for (let number = 0; ; number += 1) {
    const slot = slots[number % chunkCount];
    invariant(slot !== undefined, "a chunk has no buffer", { number });
    await slot.taken;
    call.check();
    const messages = await chunks.next(slot.chunk);
    if (messages === undefined) return;
    slot.taken = call.write(messages);
    await call.keepPace(messages.length);
  }
}

/** Memory for some messages of data, one after the other. */
class Chunk {
  readonly bytes = Buffer.allocUnsafeSlow(chunkParts * partBytes);

  /** Splits `data` into messages, and returns them. */
  framed(data: Uint8Array): Buffer {
    const { bytes } = this;
    let end = 0;
    for (let at = 0; at < data.length; at += partDataBytes) {
      const length = Math.min(data.length - at, partDataBytes);
      const message = bytes.subarray(end, end + partHeadBytes + length);
      writeFrameHeader(message);
      message[frameHeaderBytes] = dataTag;
      message[frameHeaderBytes + 1] = (length & 0x7f) | 0x80;
      message[frameHeaderBytes + 2] = length >>> 7;
      message.set(data.subarray(at, at + length), partHeadBytes);
      end += message.length;
    }
    return bytes.subarray(0, end);
  }
}

/** Reads a snapshot as messages, and computes the SHA-256 of its bytes. */
class FileChunks {
  private readonly content: SnapshotContent;
  private readonly sizeBytes: number;
  private readonly buffer = Buffer.allocUnsafeSlow(chunkParts * partDataBytes);
  private readonly hash = createHash("sha256");
  private position = 0;

  constructor(content: SnapshotContent, sizeBytes: number) {
    this.content = content;
    this.sizeBytes = sizeBytes;
  }

  digest(): Buffer {
    return this.hash.digest();
  }

  /** The next messages in their frames, a view of `chunk`; undefined at the end. */
  async next(chunk: Chunk): Promise<Buffer | undefined> {
    const { content, buffer, sizeBytes, position } = this;
    if (position === sizeBytes) return undefined;
    const bytes = await content.read(buffer.subarray(0, sizeBytes - position));
    if (bytes === 0) throw new SnapshotSendError(`the file ends at ${position} of ${sizeBytes} bytes`);
    this.position += bytes;
    const data = buffer.subarray(0, bytes);
    this.hash.update(data);
    return chunk.framed(data);
  }
}

function encode(kind: NonNullable<SnapshotPart["kind"]>): Uint8Array {
  return encodeFrame(SnapshotPart, { kind });
}

/** The call that carries a snapshot. Its failure ends everything that waits for it. */
class SnapshotCall {
  readonly opened: Promise<void>;
  private readonly call: OutgoingCall;
  private readonly onSent: (bytes: number) => void;
  private readonly answered: Promise<void>;
  private readonly clock: Clock;
  private failure: SnapshotSendError | undefined;
  private isOver = false;
  /** Ends each wait for bytes to be taken. */
  private readonly waiting = new Set<() => void>();
  /** When all that was sent so far would have left at the highest speed. */
  private paidUntilMs = -Infinity;

  constructor(route: SnapshotRoute) {
    const { connection, headers, clock, onSent } = route;
    this.clock = clock;
    this.onSent = onSent;
    this.call = new OutgoingCall({
      connection,
      path: methods.snapshot.path,
      headers,
      bytesMax: replyBytesMax,
      onMessage: () => undefined,
    });
    this.answered = this.untilAnswer(route.signal);
    this.opened = this.untilOpen(route);
  }

  /**
   * Resolves when the system has taken the message, as fast as the peer reads, and its memory may be used again; or
   * when the call is over, which {@link check} tells.
   */
  write(message: Uint8Array): Promise<void> {
    if (this.isOver) return Promise.resolve();
    this.onSent(message.length);
    return new Promise((resolve) => {
      const taken = (): void => {
        this.waiting.delete(taken);
        resolve();
      };
      this.waiting.add(taken);
      this.call.write(message, taken);
    });
  }

  /** Waits until more may be sent after these bytes. */
  async keepPace(sentBytes: number): Promise<void> {
    const nowMs = this.clock.monotonicMs();
    this.paidUntilMs = Math.max(this.paidUntilMs, nowMs - creditMs) + (sentBytes / paceBytesPerSecond) * 1000;
    const waitMs = this.paidUntilMs - nowMs;
    if (waitMs > 0) await new Promise<void>((resolve) => void this.clock.after(waitMs, resolve));
  }

  /** Throws {@link SnapshotSendError} if the call has failed. */
  check(): void {
    if (this.failure !== undefined) throw this.failure;
  }

  /** Ends the transfer. Resolves when the peer has confirmed it, throws {@link SnapshotSendError} if it refuses. */
  async finish(): Promise<void> {
    this.call.end();
    await this.answered;
    this.check();
  }

  /** Gives up. Resolves to the peer's reason, if it gave one. */
  async abandon(): Promise<SnapshotSendError | undefined> {
    const said = this.failure;
    this.call.cancel("given up");
    await this.answered;
    return said;
  }

  private async untilAnswer(signal: AbortSignal): Promise<void> {
    const stopListening = onAbort(signal, () => this.call.cancel("closed"));
    const { code, message } = await this.call.ended;
    stopListening();
    if (code !== Code.OK) this.failure ??= new SnapshotSendError(message);
    this.isOver = true;
    for (const end of this.waiting) end();
  }

  private async untilOpen({ clock, openTimeoutMs }: SnapshotRoute): Promise<void> {
    const stop = clock.after(openTimeoutMs, () => this.call.cancel(`no answer within ${openTimeoutMs} ms`));
    await Promise.race([this.call.opened, this.answered]);
    stop();
    this.check();
  }
}

/** What arrived is not a whole and unchanged snapshot. */
export class SnapshotBroken extends Error {
  override readonly name = "SnapshotBroken";
}

/** Receives a whole snapshot. Rejects with {@link SnapshotBroken} or the sink's error, after telling the sink to abort. */
export async function receiveSnapshotParts(
  parts: AsyncIterable<Uint8Array>,
  from: MemberId,
  openFile: (head: SnapshotHead) => SnapshotSink,
): Promise<void> {
  const iterator = parts[Symbol.asyncIterator]();
  const first = partOf(await next(iterator));
  if (first?.$case !== "start") throw new SnapshotBroken("it does not begin with a head");
  const head = headOf(first.value);
  if (head.from !== from) throw new SnapshotBroken("its head names another sender");
  const sink = openFile(head);
  try {
    await copy(iterator, head, sink);
    await sink.finish();
  } catch (error) {
    sink.abort(error);
    throw error;
  }
}

async function copy(iterator: AsyncIterator<Uint8Array>, head: SnapshotHead, sink: SnapshotSink): Promise<void> {
  const hash = createHash("sha256");
  let sizeBytes = 0;
  for (;;) {
    const part = partOf(await next(iterator));
    switch (part?.$case) {
      case "data":
        sizeBytes += part.value.length;
        if (sizeBytes > head.sizeBytes) throw new SnapshotBroken(`it is longer than its ${head.sizeBytes} bytes`);
        hash.update(part.value);
        await sink.write(part.value);
        break;
      case "end":
        verify(part.value, { head, sizeBytes, sha256: hash.digest() });
        return;
      case "start":
      case undefined:
        throw new SnapshotBroken("it holds a part that does not belong there");
    }
  }
}

function verify(end: SnapshotEnd, received: { head: SnapshotHead; sizeBytes: number; sha256: Buffer }): void {
  const { head, sizeBytes, sha256 } = received;
  if (sizeBytes !== head.sizeBytes || end.sizeBytes !== BigInt(sizeBytes)) {
    throw new SnapshotBroken(`${sizeBytes} of ${head.sizeBytes} bytes came`);
  }
  if (!sha256.equals(end.sha256)) throw new SnapshotBroken("its SHA-256 is wrong: it was changed on the way");
}

async function next(iterator: AsyncIterator<Uint8Array>): Promise<Uint8Array> {
  const { done, value } = await iterator.next();
  if (done === true) throw new SnapshotBroken("it ends too early");
  return value;
}

function partOf(bytes: Uint8Array): SnapshotPart["kind"] {
  try {
    return SnapshotPart.decode(bytes).kind;
  } catch (error) {
    throw new SnapshotBroken("it holds a part that cannot be read", { cause: error });
  }
}

function headOf(start: SnapshotStart): SnapshotHead {
  const numbers = {
    senderTerm: Number(start.senderTerm),
    index: Number(start.index),
    term: Number(start.term),
    sizeBytes: Number(start.sizeBytes),
  };
  if (!Object.values(numbers).every(Number.isSafeInteger))
    throw new SnapshotBroken("its head holds impossible numbers");
  return { from: start.from, ...numbers };
}
