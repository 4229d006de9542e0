/** Raw HTTP/2 frames and connections, for tests that send what no client library would. */
import { connect, type Socket } from "node:net";

/** Frame types of RFC 9113. */
export const type = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  push: 5,
  ping: 6,
  goaway: 7,
  window: 8,
  continuation: 9,
} as const;

export const flag = { endStream: 1, ack: 1, endHeaders: 4 } as const;

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

export interface Frame {
  readonly type: number;
  readonly flags?: number;
  readonly stream?: number;
  readonly payload?: Buffer;
  /** Payload length to declare in the frame header. It may differ from the real length. */
  readonly length?: number;
}

export function frame({ type: kind, flags = 0, stream = 0, payload = Buffer.alloc(0), length }: Frame): Buffer {
  const header = Buffer.alloc(9);
  header.writeUIntBE(length ?? payload.length, 0, 3);
  header.writeUInt8(kind, 3);
  header.writeUInt8(flags, 4);
  header.writeUInt32BE(stream, 5);
  return Buffer.concat([header, payload]);
}

export function settings(values: readonly (readonly [id: number, value: number])[] = []): Buffer {
  const payload = Buffer.alloc(6 * values.length);
  values.forEach(([id, value], at) => payload.writeUInt32BE(value, payload.writeUInt16BE(id, 6 * at)));
  return frame({ type: type.settings, payload });
}

export function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/** Encodes a header block without compression: every field is a literal without indexing. */
export function block(fields: readonly (readonly [name: string, value: string])[]): Buffer {
  return Buffer.concat(fields.flatMap(([name, value]) => [Buffer.of(0), text(name), text(value)]));
}

/** Encodes an HPACK string literal: its length as an integer with a 7-bit prefix, then the raw bytes. */
function text(value: string): Buffer {
  const bytes = Buffer.from(value, "latin1");
  if (bytes.length < 127) return Buffer.concat([Buffer.of(bytes.length), bytes]);
  const head = [127];
  let rest = bytes.length - 127;
  for (; rest >= 128; rest = Math.floor(rest / 128)) head.push((rest % 128) + 128);
  return Buffer.concat([Buffer.from([...head, rest]), bytes]);
}

/** Returns the header fields of a gRPC call. */
export function grpcFields(path: string): (readonly [string, string])[] {
  return [
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
    [":authority", "localhost"],
    ["content-type", "application/grpc"],
    ["te", "trailers"],
  ];
}

export function headers(stream: number, fields: readonly (readonly [string, string])[], flags: number): Buffer {
  return frame({ type: type.headers, flags, stream, payload: block(fields) });
}

export type WholeFrame = Required<Omit<Frame, "length">>;

/** Parses the complete frames in `bytes`. */
export function parseFrames(bytes: Buffer): readonly WholeFrame[] {
  const found: WholeFrame[] = [];
  for (let at = 0; at + 9 <= bytes.length; ) {
    const length = bytes.readUIntBE(at, 3);
    if (at + 9 + length > bytes.length) break;
    found.push({
      type: bytes.readUInt8(at + 3),
      flags: bytes.readUInt8(at + 4),
      stream: bytes.readUInt32BE(at + 5) & 0x7fffffff,
      payload: bytes.subarray(at + 9, at + 9 + length),
    });
    at += 9 + length;
  }
  return found;
}

/** A plaintext connection that records the frames it receives. */
export class RawConnection implements Disposable {
  readonly socket: Socket;
  /** Resolves when the connection closes, for any reason. */
  readonly closed: Promise<void>;
  private readonly chunks: Buffer[] = [];

  constructor(port: number, reading: "reads" | "never reads" = "reads") {
    this.socket = connect({ port, host: "127.0.0.1", noDelay: true });
    this.socket.on("error", () => undefined); // "close" follows
    this.closed = new Promise((resolve) => void this.socket.once("close", () => resolve()));
    if (reading === "reads") {
      this.socket.on("data", (chunk: Buffer) => void this.chunks.push(chunk));
    }
  }

  /** Sends the preface and settings. */
  greet(values: readonly (readonly [id: number, value: number])[] = []): this {
    return this.send(preface, settings(values));
  }

  send(...frames: readonly Uint8Array[]): this {
    this.socket.write(Buffer.concat(frames));
    return this;
  }

  /** Sends up to `count` batches, respecting backpressure. Stops early if the server closes the connection or sends GOAWAY. */
  async flood(count: number, batch: (at: number) => readonly Uint8Array[]): Promise<void> {
    for (let at = 0; at < count && !this.socket.destroyed && this.goaway === undefined; at += 1) {
      this.send(...batch(at));
      // Yield to the event loop, because the server runs in this process.
      await new Promise((resolve) => void setImmediate(resolve));
      if (this.socket.writableNeedDrain) await this.nextSocketEvent();
    }
  }

  /** Resolves when data arrives, the write buffer drains or the connection closes. */
  private nextSocketEvent(): Promise<void> {
    return new Promise((resolve) => {
      const events = ["drain", "data", "close"];
      const done = (): void => {
        for (const event of events) this.socket.off(event, done);
        resolve();
      };
      for (const event of events) this.socket.on(event, done);
    });
  }

  /** The complete frames received so far. */
  get frames(): readonly WholeFrame[] {
    const received = Buffer.concat(this.chunks.splice(0));
    this.chunks.push(received);
    return parseFrames(received);
  }

  /** The error code of the last GOAWAY, if any. */
  get goaway(): number | undefined {
    return this.frames.findLast((each) => each.type === type.goaway)?.payload.readUInt32BE(4);
  }

  /** Returns the error code of the stream's RST_STREAM, if any. */
  resetCode(stream: number): number | undefined {
    const found = this.frames.find((each) => each.type === type.reset && each.stream === stream);
    return found?.payload.readUInt32BE(0);
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}
