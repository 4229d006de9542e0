/**
 * Fuzzes litecd's HTTP/2 server and client with a peer that sends arbitrary bytes. Errors may only close the connection, the output must be
 * bounded, and a closed connection must leave no open stream.
 */
import { ClientConnection } from "../../../src/http2/client.js";
import { ServerConnection } from "../../../src/http2/server.js";
import type { Stream } from "../../../src/http2/stream.js";
import { duplexPair, settle } from "../../http2/duplex-pair.js";
import { block, type Frame, frame, grpcFields, headers, settings, type, u32 } from "../../server/attacks/frames.js";
import { splitIntoChunks } from "../chunks.js";
import { must, type Target } from "../target.js";

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const whole = 5;
const more = 4;
const options = { streamWindowBytes: 65_535, connectionWindowBytes: 1 << 20, headerListBytesMax: 65_536 };
/** Inputs are at most 4 KiB, so the responses to all their frames, including data, stay below this limit. */
const sentBytesMax = 1 << 20;

const of = (kind: number, rest: Omit<Frame, "type"> = {}): Buffer => frame({ type: kind, ...rest });
const call = headers(1, grpcFields("/"), more);
const greeting = Buffer.concat([settings([[4, 100]]), of(type.settings, { flags: 1 })]);
const data = of(type.data, { flags: 1, stream: 1, payload: Buffer.from("hello") });
const response = Buffer.concat([headers(1, [[":status", "200"]], more), data]);

/** The lowest bit of the first byte selects server or client. The other bits select the chunk size. */
const to = (role: "server" | "client", chunks: number, ...frames: readonly Buffer[]): Buffer =>
  Buffer.concat([Buffer.of((chunks << 1) | (role === "client" ? 1 : 0)), ...frames]);

export const http2: Target = {
  name: "http2",
  seeds: [
    to("server", 0, greeting, call, data, headers(3, grpcFields("/"), whole), of(type.ping, { payload: u32(1) })),
    to(
      "server",
      6,
      greeting,
      call,
      of(type.window, { stream: 1, payload: u32(9) }),
      of(type.reset, { stream: 1, payload: u32(8) }),
    ),
    to(
      "server",
      90,
      greeting,
      of(type.headers, { stream: 1, payload: block(grpcFields("/")) }),
      of(type.continuation, { flags: 4, stream: 1 }),
    ),
    to("server", 0, greeting, call, headers(1, [["x", "y"]], whole), of(type.goaway, { payload: Buffer.alloc(8) })),
    to("server", 0, greeting, of(type.priority, { stream: 1, payload: Buffer.alloc(5) }), settings([[1, 0], [3, 1], [5, 20_000]])), // biome-ignore format: one line each
    to("client", 0, greeting, response, headers(3, [[":status", "200"]], whole)),
    to(
      "client",
      6,
      greeting,
      headers(1, [[":status", "103"]], more),
      response,
      of(type.goaway, { payload: Buffer.alloc(8) }),
    ),
    to("client", 0, greeting, of(type.push, { flags: more, stream: 1, payload: u32(2) }), of(99, { payload: u32(2) })),
  ],
  words: [
    "\0\0\0\u0004\u0001\0\0\0\0",
    "\0\0\u0004\u0008\0\0\0\0\0",
    "\0\0\u0004\u0003\0\0\0\0\u0001",
    "\0\0\0\u0001\u0005\0\0\0\u0003",
  ],
  run: async (input) => {
    const [head = 0] = input;
    const chunks = splitIntoChunks(Buffer.from(input.subarray(1)), 1 + (head >> 1));
    const [socket, other] = duplexPair();
    let sentBytes = 0;
    other.on("data", (chunk: Buffer) => (sentBytes += chunk.length));
    const observer = new ConnectionObserver();
    const connection = head % 2 === 1 ? createClient(socket, observer) : createServer(socket, observer);
    if (head % 2 === 0) other.write(preface);
    for (const chunk of chunks) other.write(chunk);
    await settle();
    must(sentBytes <= sentBytesMax, "the output is bounded");
    must(connection.hasEnded || !other.readableEnded, "a connection that closed its socket has ended");
    other.destroy();
    await settle();
    must(connection.hasEnded && observer.ends === 1, "a connection ends exactly once when the peer disconnects");
    must(observer.open === 0, "no stream is open after the connection has ended");
  },
};

/** Counts the open streams and the close events of a connection. */
class ConnectionObserver {
  open = 0;
  ends = 0;
  readonly onClose = (): void => {
    this.ends += 1;
  };

  /** Echoes the stream's data if `echoes` is set (the server), and otherwise discards it. */
  listen(stream: Stream, echoes: boolean): void {
    this.open += 1;
    stream.listen({
      onData: (chunk) => echoes && stream.write(Buffer.from(chunk)),
      onEnd: () => stream.end(echoes ? ["grpc-status", "0"] : undefined),
      onDrain: () => undefined,
      onClose: () => {
        this.open -= 1;
      },
    });
  }
}

function createServer(socket: ReturnType<typeof duplexPair>[0], observer: ConnectionObserver): ServerConnection {
  return new ServerConnection(socket, {
    ...options,
    concurrentStreamsMax: 10,
    onClose: observer.onClose,
    onRequest: (stream) => {
      observer.listen(stream, true);
      stream.respond([":status", "200"]);
    },
  });
}

/** Creates a client with three requests: one ended, one still sending and one reset. */
function createClient(socket: ReturnType<typeof duplexPair>[0], observer: ConnectionObserver): ClientConnection {
  const client = new ClientConnection(socket, { ...options, onClose: observer.onClose });
  const fields = grpcFields("/").flat();
  const [first, second, third] = [client.request(fields), client.request(fields), client.request(fields)];
  for (const stream of [first, second, third]) observer.listen(stream, false);
  first.end();
  second.write(Buffer.alloc(300));
  third.reset(8);
  return client;
}
