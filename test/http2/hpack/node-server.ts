/** A node:http2 server, and an in-memory client with just enough HTTP/2 to exchange header blocks with it. */
import {
  constants,
  createServer,
  type Http2Server,
  type Http2ServerRequest,
  type Http2Session,
  type OutgoingHttpHeaders,
  sensitiveHeaders,
} from "node:http2";
import { Duplex } from "node:stream";
import { HeaderDecoder } from "../../../src/http2/hpack/decoder.js";
import { HeaderEncoder } from "../../../src/http2/hpack/encoder.js";
import { largeLimits } from "./blocks.js";

const type = { headers: 1, reset: 3, settings: 4, goAway: 7, continuation: 9 };
const flag = { ack: 1, endStream: 1, endHeaders: 4 };
const headerTableSize = 1;
const frameBytesMax = 16_384;

export interface Received {
  readonly fields: readonly string[];
  /** Names of the fields that were sent as never indexed. */
  readonly secrets: readonly string[];
}

export interface Exchanged {
  readonly request: Received;
  readonly response: readonly string[] | "too large";
}

/** Returns a stream that forwards its writes to the other stream. */
function endOfPair(other: () => Duplex): Duplex {
  return new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      other().push(chunk);
      done();
    },
    final: (done) => {
      other().push(null);
      done();
    },
  });
}

function streamPair(): readonly [Duplex, Duplex] {
  const near: Duplex = endOfPair(() => far);
  const far: Duplex = endOfPair(() => near);
  return [near, far];
}

export class NodeServer implements AsyncDisposable {
  readonly encoder = new HeaderEncoder();
  private readonly decoder: HeaderDecoder;
  private readonly server: Http2Server;
  private readonly socket: Duplex;
  private session: Http2Session | undefined;
  private responseHeaders: OutgoingHttpHeaders = {};
  private request: Received | undefined;
  private unread: Buffer = Buffer.alloc(0);
  private block: Buffer = Buffer.alloc(0);
  private nextId = 1;
  private settle: { resolve: (block: Buffer) => void; reject: (error: Error) => void } | undefined;

  /** `tableBytes` is the table size that our decoder advertises. The server uses all of it. */
  constructor(tableBytes: number) {
    this.decoder = new HeaderDecoder(largeLimits, tableBytes);
    this.server = createServer({ maxDeflateDynamicTableSize: tableBytes, maxHeaderListPairs: 1000 });
    this.server.on("session", (session) => {
      this.session = session;
    });
    this.server.on("request", (request: Http2ServerRequest, { stream }) => {
      const secrets = (request.headers as { [sensitiveHeaders]?: string[] })[sensitiveHeaders] ?? [];
      this.request = { fields: request.rawHeaders, secrets };
      stream.respond(this.responseHeaders, { endStream: true, sendDate: false } as object);
    });
    const [near, far] = streamPair();
    this.socket = near;
    near.on("data", (bytes: Buffer) => this.read(bytes));
    this.server.emit("connection", far);
    near.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    const offer = Buffer.alloc(6);
    offer.writeUInt16BE(headerTableSize);
    offer.writeUInt32BE(tableBytes, 2);
    this.send(type.settings, 0, 0, offer);
  }

  /** Changes the table size that the server advertises to our encoder. Resolves when the setting is acknowledged. */
  offer(tableBytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.session?.settings({ headerTableSize: tableBytes }, (error) => (error === null ? resolve() : reject(error)));
    });
  }

  /** Sends a request with `fields`. The server responds with `responseHeaders`. */
  async exchange(fields: readonly string[], responseHeaders: OutgoingHttpHeaders): Promise<Exchanged> {
    this.responseHeaders = responseHeaders;
    this.request = undefined;
    const received = new Promise<Buffer>((resolve, reject) => {
      this.settle = { resolve, reject };
    });
    const id = this.nextId;
    this.nextId += 2;
    const block = this.encoder.encode(fields);
    for (let at = 0; at === 0 || at < block.length; at += frameBytesMax) {
      const kind = at === 0 ? type.headers : type.continuation;
      const isLast = at + frameBytesMax >= block.length;
      const flags = (at === 0 ? flag.endStream : 0) | (isLast ? flag.endHeaders : 0);
      this.send(kind, flags, id, block.subarray(at, at + frameBytesMax));
    }
    const response = this.decoder.decode(await received);
    if (this.request === undefined) throw new Error("the server responded without receiving a request");
    return { request: this.request, response };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.session?.destroy();
    this.socket.destroy();
    await Promise.resolve();
  }

  private send(kind: number, flags: number, streamId: number, payload: Buffer): void {
    const head = Buffer.alloc(9);
    head.writeUIntBE(payload.length, 0, 3);
    head[3] = kind;
    head[4] = flags;
    head.writeUInt32BE(streamId, 5);
    this.socket.write(Buffer.concat([head, payload]));
  }

  private read(bytes: Buffer): void {
    this.unread = Buffer.concat([this.unread, bytes]);
    while (this.unread.length >= 9) {
      const end = 9 + this.unread.readUIntBE(0, 3);
      if (this.unread.length < end) return;
      const frame = this.unread.subarray(0, end);
      this.unread = this.unread.subarray(end);
      this.receive(frame[3] ?? 0, frame[4] ?? 0, frame.subarray(9));
    }
  }

  private receive(kind: number, flags: number, payload: Buffer): void {
    if (kind === type.settings && (flags & flag.ack) === 0) {
      for (let at = 0; at < payload.length; at += 6) {
        if (payload.readUInt16BE(at) === headerTableSize) this.encoder.setTableBytesMax(payload.readUInt32BE(at + 2));
      }
      this.send(type.settings, flag.ack, 0, Buffer.alloc(0));
    }
    if (kind === type.headers || kind === type.continuation) {
      this.block = kind === type.headers ? payload : Buffer.concat([this.block, payload]);
      if ((flags & flag.endHeaders) !== 0) this.settle?.resolve(this.block);
    }
    const code = kind === type.goAway ? payload.readUInt32BE(4) : kind === type.reset ? payload.readUInt32BE(0) : 0;
    if (code !== constants.NGHTTP2_NO_ERROR) this.settle?.reject(new Error(`the server returned error code ${code}`));
  }
}
