/**
 * Snapshot transfer between peers: chunking and verification. The sender streams its state file in chunks, and the receiver
 * verifies the size and SHA-256.
 */
import { createHash } from "node:crypto";
import { type SnapshotEnd, SnapshotPart, type SnapshotStart } from "../../../proto/gen/internal/raft.js";
import { Code } from "../../../proto/status.js";
import { linkSignals } from "../../base/async/abort.js";
import { invariant } from "../../base/invariant.js";
import { encodeFrame, frameHeaderBytes, writeFrameHeader } from "../../grpc/frames.js";
import { framePayloadBytes } from "../../http2/protocol.js";
import type { Clock } from "../../runtime/clock.js";
import type { MemberId } from "../raft/types.js";
import type { OutgoingSnapshot, SnapshotHead, SnapshotSink } from "../replica/types.js";
import { methods } from "./client-connection.js";
import { type Connection, OutgoingCall } from "./grpc-call.js";

/** Thrown when a snapshot transfer fails or the peer refuses the snapshot. */
export class SnapshotSendError extends Error {
  override readonly name = "SnapshotSendError";
}

export interface SnapshotRoute {
  /** Closed when the transfer ends, whether or not it succeeded. */
  readonly connection: Connection;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  /** Maximum wait for the peer to accept the call. */
  readonly openTimeoutMs: number;
  readonly onSent: (bytes: number) => void;
}

/** Size of a data message's prefix: the gRPC frame header, the protobuf tag, and a length that always takes two bytes. */
const partHeadBytes = frameHeaderBytes + 3;
/**
 * Size of one data message, including its prefix. The message fills exactly one HTTP/2 frame, so the receiver does not have to reassemble
 * it. Reassembly would otherwise dominate the receiver's CPU time.
 */
const partBytes = framePayloadBytes;
const partDataBytes = partBytes - partHeadBytes;
/** Number of messages in a chunk (512 KiB in total). A chunk is read and written as a whole, because each I/O call wakes another thread. */
const chunkParts = 32;
/**
 * Number of chunk buffers. One buffer is filled while the others are being sent. The buffers are reused, because allocating a gigabyte of
 * short-lived buffers would cause seconds of garbage collection on the thread that serves clients.
 */
const chunkCount = 4;
/** Protobuf tag of `SnapshotPart.data`: field 2, length-delimited. */
const dataTag = (2 << 3) | 2;
const replyBytesMax = 1024;

/**
 * Sends a snapshot, and resolves when the peer reports that it has installed the snapshot. If reading `snapshot.content` fails or is
 * cancelled, rejects with that error. Otherwise a failure rejects with {@link SnapshotSendError}.
 */
export async function sendSnapshotFile(snapshot: OutgoingSnapshot, route: SnapshotRoute): Promise<void> {
  const ended = linkSignals(route.signal, snapshot.content.signal);
  try {
    await sendOverCall(new SnapshotCall({ ...route, signal: ended.signal }), snapshot);
  } catch (error) {
    snapshot.content.signal.throwIfAborted();
    throw error;
  } finally {
    ended.dispose();
    route.connection.close();
  }
}

async function sendOverCall(call: SnapshotCall, snapshot: OutgoingSnapshot): Promise<void> {
  const { from, senderTerm, index, term, sizeBytes } = snapshot;
  const numbers = { senderTerm: BigInt(senderTerm), index: BigInt(index), term: BigInt(term) };
  try {
    await call.opened;
    await call.write(encode({ $case: "start", value: { from, ...numbers, sizeBytes: BigInt(sizeBytes) } }));
    const sha256 = await sendData(call, snapshot);
    await call.write(encode({ $case: "end", value: { sizeBytes: BigInt(sizeBytes), sha256 } }));
    await call.finish();
  } catch (error) {
    // Prefer the error that the peer reported, because it is more specific than the local error about a broken stream.
    throw (await call.abandon()) ?? error;
  }
}

/** Sends the snapshot's bytes, and returns their SHA-256. */
async function sendData(call: SnapshotCall, { content, sizeBytes }: OutgoingSnapshot): Promise<Buffer> {
  const buffer = Buffer.allocUnsafeSlow(chunkParts * partDataBytes);
  const hash = createHash("sha256");
  let position = 0;
  const slots = Array.from({ length: chunkCount }, () => ({ chunk: new Chunk(), taken: Promise.resolve() }));
  for (let number = 0; ; number += 1) {
    const slot = slots[number % chunkCount];
    invariant(slot !== undefined, "every snapshot chunk must have a buffer", { number });
    await slot.taken;
    call.check();
    if (position === sizeBytes) return hash.digest();
    const bytes = await content.read(buffer.subarray(0, sizeBytes - position));
    if (bytes === 0) throw new SnapshotSendError(`the snapshot ended after ${position} of ${sizeBytes} bytes`);
    position += bytes;
    const data = buffer.subarray(0, bytes);
    hash.update(data);
    slot.taken = call.write(slot.chunk.framed(data));
  }
}

/** A reusable buffer for consecutive data messages. */
class Chunk {
  readonly bytes = Buffer.allocUnsafeSlow(chunkParts * partBytes);

  /** Splits `data` into framed messages and returns them. */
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

function encode(kind: NonNullable<SnapshotPart["kind"]>): Uint8Array {
  return encodeFrame(SnapshotPart, { kind });
}

/** The gRPC call that carries a snapshot. If the call fails, all pending writes resolve, so that the sender does not hang. */
class SnapshotCall {
  readonly opened: Promise<void>;
  private readonly call: OutgoingCall;
  private readonly onSent: (bytes: number) => void;
  private readonly completed: Promise<void>;
  private failure: SnapshotSendError | undefined;
  private isOver = false;
  /** Callbacks that resolve the pending writes. */
  private readonly waiting = new Set<() => void>();

  constructor(route: SnapshotRoute) {
    const { connection, headers, onSent } = route;
    this.onSent = onSent;
    this.call = new OutgoingCall({
      connection,
      path: methods.snapshot.path,
      headers,
      bytesMax: replyBytesMax,
      onMessage: () => undefined,
    });
    this.call.cancelOnAbortOrTimeout(route.signal, route.clock, route.openTimeoutMs);
    this.completed = this.waitForStatus();
    this.opened = Promise.race([this.call.opened, this.completed]).then(() => this.check());
  }

  /**
   * Resolves once the OS has accepted the message, so that its buffer can be reused. A slow peer delays the promise. The promise also
   * resolves if the call ends; use {@link check} to detect a failure.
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

  /** Throws {@link SnapshotSendError} if the call has failed. */
  check(): void {
    if (this.failure !== undefined) throw this.failure;
  }

  /** Ends the transfer and waits for the peer's confirmation. Throws {@link SnapshotSendError} if the peer refuses the snapshot. */
  async finish(): Promise<void> {
    this.call.end();
    await this.completed;
    this.check();
  }

  /** Cancels the call. Resolves to the error that the peer reported, if any. */
  async abandon(): Promise<SnapshotSendError | undefined> {
    const peerError = this.failure;
    this.call.cancel("aborted by the sender");
    await this.completed;
    return peerError;
  }

  private async waitForStatus(): Promise<void> {
    const { code, message } = await this.call.ended;
    if (code !== Code.OK) this.failure ??= new SnapshotSendError(message);
    this.isOver = true;
    for (const end of this.waiting) end();
  }
}

/** Thrown when a received snapshot is incomplete or corrupt. */
export class SnapshotBroken extends Error {
  override readonly name = "SnapshotBroken";
}

/** Receives a snapshot into a sink. On failure, aborts the sink and rejects with {@link SnapshotBroken} or the sink's error. */
export async function receiveSnapshotParts(
  parts: AsyncIterable<Uint8Array>,
  from: MemberId,
  openFile: (head: SnapshotHead) => SnapshotSink,
): Promise<void> {
  const iterator = parts[Symbol.asyncIterator]();
  const first = decodePart(await next(iterator));
  if (first?.$case !== "start") throw new SnapshotBroken("the snapshot does not start with a header");
  const head = parseHead(first.value);
  if (head.from !== from)
    throw new SnapshotBroken("the sender id in the snapshot header is not the id of the calling member");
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
    const part = decodePart(await next(iterator));
    switch (part?.$case) {
      case "data":
        sizeBytes += part.value.length;
        if (sizeBytes > head.sizeBytes)
          throw new SnapshotBroken(`the snapshot is longer than the announced ${head.sizeBytes} bytes`);
        hash.update(part.value);
        await sink.write(part.value);
        break;
      case "end":
        verify(part.value, { head, sizeBytes, sha256: hash.digest() });
        return;
      case "start":
      case undefined:
        throw new SnapshotBroken("unexpected message in the snapshot stream");
    }
  }
}

function verify(end: SnapshotEnd, received: { head: SnapshotHead; sizeBytes: number; sha256: Buffer }): void {
  const { head, sizeBytes, sha256 } = received;
  if (sizeBytes !== head.sizeBytes || end.sizeBytes !== BigInt(sizeBytes)) {
    throw new SnapshotBroken(`the snapshot has the wrong size: received ${sizeBytes} of ${head.sizeBytes} bytes`);
  }
  if (!sha256.equals(end.sha256)) throw new SnapshotBroken("SHA-256 mismatch: the snapshot was corrupted in transit");
}

async function next(iterator: AsyncIterator<Uint8Array>): Promise<Uint8Array> {
  const { done, value } = await iterator.next();
  if (done === true) throw new SnapshotBroken("unexpected end of the snapshot stream");
  return value;
}

function decodePart(bytes: Uint8Array): SnapshotPart["kind"] {
  try {
    return SnapshotPart.decode(bytes).kind;
  } catch (error) {
    throw new SnapshotBroken("failed to decode a snapshot message", { cause: error });
  }
}

function parseHead(start: SnapshotStart): SnapshotHead {
  const numbers = {
    senderTerm: Number(start.senderTerm),
    index: Number(start.index),
    term: Number(start.term),
    sizeBytes: Number(start.sizeBytes),
  };
  if (!Object.values(numbers).every(Number.isSafeInteger))
    throw new SnapshotBroken("the snapshot header has an integer above 2^53");
  return { from: start.from, ...numbers };
}
