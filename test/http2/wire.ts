/** A raw HTTP/2 peer for tests: sends hand-built frames to our server or client, and records every frame that comes back. */
import { constants } from "node:http2";
import type { Duplex } from "node:stream";
import { expect } from "vitest";
import type { ParsedHeaders } from "../../src/http2/headers.js";
import { ServerConnection, type ServerOptions } from "../../src/http2/server.js";
import type { Stream } from "../../src/http2/stream.js";
import { block, type Frame, flag, frame, settings, type, u32 } from "../server/attacks/frames.js";
import { duplexPair, settle } from "./duplex-pair.js";

export const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
export const flags = { ...flag, padded: 8, priority: 32 } as const;
const { endStream, endHeaders } = flags;

export type Fields = readonly (readonly [name: string, value: string])[];

export const requestFields: Fields = [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", "/"],
  [":authority", "localhost"],
];

/** Builds a request's HEADERS frame, with END_STREAM unless `rest` is "more". */
export function request(stream: number, fields: Fields = requestFields, rest: "whole" | "more" = "whole"): Buffer {
  const own = rest === "whole" ? endHeaders | endStream : endHeaders;
  return frame({ type: type.headers, flags: own, stream, payload: block(fields) });
}

export function data(stream: number, text: string | Buffer, own = 0): Buffer {
  return frame({ type: type.data, flags: own, stream, payload: Buffer.from(text) });
}

export function windowUpdate(stream: number, bytes: number): Buffer {
  return frame({ type: type.window, stream, payload: u32(bytes) });
}

export function reset(stream: number, code = constants.NGHTTP2_CANCEL): Buffer {
  return frame({ type: type.reset, stream, payload: u32(code) });
}

export function goAway(lastStream: number, code = constants.NGHTTP2_NO_ERROR): Buffer {
  return frame({ type: type.goaway, payload: Buffer.concat([u32(lastStream), u32(code)]) });
}

export const ping = frame({ type: type.ping, payload: Buffer.from("a ping..") });
const acknowledged = frame({ type: type.settings, flags: flags.ack });

/** Returns the name of an error code (RFC 9113, section 7), taken from node:http2's constants. */
export function errorCodeName(code: number): string {
  const names = Object.entries(constants).filter(([name, value]) => value === code && codeNames.has(name));
  return names[0]?.[0].slice("NGHTTP2_".length) ?? `code ${code}`;
}

const codeNames: ReadonlySet<string> = new Set(
  [
    ..."NO_ERROR PROTOCOL_ERROR INTERNAL_ERROR FLOW_CONTROL_ERROR SETTINGS_TIMEOUT STREAM_CLOSED".split(" "),
    ..."FRAME_SIZE_ERROR REFUSED_STREAM CANCEL COMPRESSION_ERROR ENHANCE_YOUR_CALM".split(" "),
  ].map((name) => `NGHTTP2_${name}`),
);

type Received = Required<Omit<Frame, "length">>;

/** The test's end of a connection. */
export class Wire {
  readonly frames: Received[] = [];
  /** Whether the other side has closed the connection. */
  hasEnded = false;
  private readonly socket: Duplex;
  private rest = Buffer.alloc(0);

  /** `other` is the role of the code under test. A client's preface is skipped. */
  constructor(socket: Duplex, other: "server" | "client" = "server") {
    this.socket = socket;
    let begins = other === "client";
    socket.on("data", (chunk: Buffer) => {
      this.rest = Buffer.concat([this.rest, chunk]);
      if (begins) this.rest = this.rest.subarray(preface.length);
      begins = false;
      this.parseFrames();
    });
    socket.on("end", () => (this.hasEnded = true));
    socket.on("error", () => undefined);
  }

  /** Sends the frames in one write, and waits until the other side has processed them. */
  async send(...frames: readonly Uint8Array[]): Promise<void> {
    if (!this.socket.destroyed) this.socket.write(Buffer.concat(frames));
    await settle();
  }

  /** Closes the connection abruptly. */
  async leave(): Promise<void> {
    this.socket.destroy();
    await settle();
  }

  /** Returns the received frames of one type, on one stream or on all streams. */
  of(kind: number, stream?: number): readonly Received[] {
    return this.frames.filter((each) => each.type === kind && (stream === undefined || each.stream === stream));
  }

  /** Returns the payload of each DATA frame of a stream. */
  dataOf(stream: number): readonly string[] {
    return this.of(type.data, stream).map(({ payload }) => payload.toString("latin1"));
  }

  /** A description of each received RST_STREAM and GOAWAY. */
  get errors(): readonly string[] {
    return this.frames.flatMap(({ type: kind, stream, payload }) => {
      if (kind === type.reset) return [`stream ${stream}: ${errorCodeName(payload.readUInt32BE(0))}`];
      return kind === type.goaway ? [`connection: ${errorCodeName(payload.readUInt32BE(4))}`] : [];
    });
  }

  private parseFrames(): void {
    while (this.rest.length >= 9) {
      const end = 9 + this.rest.readUIntBE(0, 3);
      if (this.rest.length < end) return;
      this.frames.push({
        type: this.rest.readUInt8(3),
        flags: this.rest.readUInt8(4),
        stream: this.rest.readUInt32BE(5),
        payload: this.rest.subarray(9, end),
      });
      this.rest = this.rest.subarray(end);
    }
  }
}

/** A request that reached the server's handler, with its events. */
export interface ReceivedRequest {
  readonly stream: Stream;
  readonly head: ParsedHeaders;
  readonly events: string[];
}

export interface Served {
  readonly wire: Wire;
  readonly server: ServerConnection;
  readonly requests: ReceivedRequest[];
  /** Empty while the connection is open. Afterwards it has the failure, or undefined for a clean close. */
  readonly endings: (string | undefined)[];
}

export const responseBody = "hello, how are you?";
const responseFields = [":status", "200"];
const responseTrailers = ["grpc-status", "0"];

/** Headers of a request that the server does not respond to. */
export const waitingFields: Fields = requestFields.map(([name, value]) => [name, name === ":path" ? "/waits" : value]);

/** Starts a server with a wire as its client. The server responds to each complete request, unless its path is /waits. */
export function serve(options: Partial<ServerOptions> = {}): Served {
  const [socket, other] = duplexPair();
  const requests: ReceivedRequest[] = [];
  const endings: (string | undefined)[] = [];
  const server = new ServerConnection(socket, {
    streamWindowBytes: 65_535,
    connectionWindowBytes: 1 << 20,
    headerListBytesMax: 65_536,
    concurrentStreamsMax: 100,
    onClose: (failure) => endings.push(failure),
    onRequest: (stream, head) => {
      const events: string[] = [];
      requests.push({ stream, head, events });
      stream.listen({
        onData: (chunk) => events.push(`data ${chunk.toString("latin1")}`),
        onEnd: (trailers) => {
          events.push(trailers === undefined ? "end" : `end ${JSON.stringify(trailers)}`);
          if (head.headers[":path"] === "/waits") return;
          stream.respond(responseFields);
          stream.write(Buffer.from(responseBody));
          stream.end(responseTrailers);
        },
        onDrain: () => undefined,
        onClose: (failure) => events.push(`closed ${failure ?? "cleanly"}`),
      });
    },
    ...options,
  });
  return { wire: new Wire(other), server, requests, endings };
}

/** Like {@link serve}, but also completes the SETTINGS exchange. */
export async function serveConnected(options: Partial<ServerOptions> = {}): Promise<Served> {
  const served = serve(options);
  await served.wire.send(preface, settings(), acknowledged);
  served.wire.frames.length = 0;
  return served;
}

/** Checks that the connection still works: a request on a new stream gets a response. */
export async function expectServed(wire: Wire, stream = 1001): Promise<void> {
  await wire.send(request(stream));
  expect(wire.dataOf(stream).join("")).toBe(responseBody);
  expect(wire.of(type.headers, stream).at(-1)?.flags).toBe(endHeaders | endStream);
}

/**
 * Checks that the server sent exactly `error`, in the format of `errors`, or no error if it is undefined. The connection must close after a
 * connection error, and keep working otherwise.
 */
export async function expectError({ wire }: Pick<Served, "wire">, error: string | undefined): Promise<void> {
  expect(wire.errors).toEqual(error === undefined ? [] : [error]);
  const isOver = error?.startsWith("connection") === true;
  expect(wire.hasEnded).toBe(isOver);
  if (isOver) expect(wire.frames.at(-1)?.type).toBe(type.goaway);
  else await expectServed(wire);
}
