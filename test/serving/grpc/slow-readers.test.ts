/** A client that reads slowly but steadily gets the complete response, however large it is. */
import { connect, type Socket } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { RangeResponse, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { streamMethods } from "../../../src/client/calls/rpc-table.js";
import { connectGrpc } from "../../../src/client/transport/grpc.js";
import type { ConnectionSettings } from "../../../src/client/transport/transport.js";
import { type CallContext, Encoded } from "../../../src/serving/grpc/handler-types.js";
import { flag, frame, grpcFields, headers, parseFrames, settings, type, u32 } from "../../server/attacks/frames.js";
import { ManualClock, startRpc } from "./harness.js";

const polling = { timeout: 15_000, interval: 1 };
const { endHeaders, endStream } = flag;
const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const responseBytes = 1 << 20;
/** Enough responses to exceed the kernel's socket buffers. */
const calls = 12;

const call = (stream: number): Buffer =>
  Buffer.concat([
    headers(stream, grpcFields("/etcdserverpb.KV/Range"), endHeaders),
    frame({ type: type.data, flags: endStream, stream, payload: Buffer.alloc(5) }),
  ]);

/** Reads at least `bytes` bytes, or fewer if the connection closes. */
async function take(socket: Socket, bytes: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let left = bytes; left > 0 && !socket.destroyed; ) {
    const chunk = socket.read() as Buffer | null;
    if (chunk === null) await expect.poll(() => socket.readableLength > 0 || socket.destroyed, polling).toBe(true);
    else chunks.push(chunk);
    left -= chunk?.length ?? 0;
  }
  return Buffer.concat(chunks);
}

it("a client that reads some data between stall checks gets everything, even if no write completes between checks", async () => {
  const clock = new ManualClock();
  const response = RangeResponse.fromPartial({ kvs: [{ value: Buffer.alloc(responseBytes) }] });
  await using server = await startRpc({ kv: { range: async () => response } }, { clock });
  const socket = connect({ port: server.port, host: "127.0.0.1" });
  socket.on("error", () => undefined);
  const widest = frame({ type: type.window, payload: u32(1 << 30) });
  socket.write(Buffer.concat([preface, settings([[4, 1 << 30]]), widest]));
  for (let at = 0; at < calls; at += 1) socket.write(call(1 + 2 * at));
  // Read slowly from the start. After fast reads the kernel grows the receive buffer so much that the window takes long to reopen.
  const received: Buffer[] = [];
  // The window reopens only when a fraction of the receive buffer is free, which is a lot if the buffer can grow to 32 MB.
  for (let checks = 0; checks < 12; checks += 1) {
    clock.advance(15_000);
    received.push(await take(socket, 600_000));
  }
  const whole = calls * responseBytes;
  received.push(await take(socket, whole - Buffer.concat(received).length));
  socket.destroy();
  const data = parseFrames(Buffer.concat(received)).filter((each) => each.type === type.data);
  expect(data.reduce((sum, { payload }) => sum + payload.length, 0)).toBeGreaterThan(whole - (1 << 16));
});

it("a handler can reset a stream whose client has read nothing for a while, but not before", async () => {
  const clock = new ManualClock();
  const contexts: CallContext[] = [];
  async function* watch(_: unknown, context: CallContext): AsyncGenerator<WatchResponse> {
    contexts.push(context);
    yield WatchResponse.fromPartial({ events: [{ kv: { value: Buffer.alloc(responseBytes) } }] });
  }
  await using server = await startRpc({ watch: { watch } }, { clock });
  const socket = connect({ port: server.port, host: "127.0.0.1" });
  const received: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => received.push(chunk)).on("error", () => undefined);
  const types = () => parseFrames(Buffer.concat(received)).map((each) => each.type);
  // The client never opens its flow-control window.
  socket.write(Buffer.concat([preface, settings([]), headers(1, grpcFields("/etcdserverpb.Watch/Watch"), endHeaders)]));
  await expect.poll(types, polling).toContain(type.data);
  const [context] = contexts as [CallContext];
  clock.advance(9000);
  expect(context.resetIfUnread?.(10_000)).toBe(false);
  clock.advance(1000);
  expect(context.resetIfUnread?.(10_000)).toBe(true);
  await expect.poll(() => context.signal.aborted, polling).toBe(true);
  await expect.poll(types, polling).toContain(type.reset);
  socket.destroy();
});

it("many streams that a client has paused do not block its connection", async () => {
  const response = WatchResponse.fromPartial({ events: [{ kv: { value: Buffer.alloc(2 * responseBytes) } }] });
  const message = new Encoded([WatchResponse.encode(response).finish()]);
  async function* watchEncoded() {
    yield message;
  }
  await using server = await startRpc({ watch: { watchEncoded } });
  const options = { keepAlive: false, connectTimeoutMs: 30_000, onConnection: () => undefined, log: () => undefined };
  const connection = connectGrpc(`http://127.0.0.1:${server.port}`, options as unknown as ConnectionSettings);
  onTestFinished(() => connection.close());
  await connection.ready({ timeoutMs: 30_000, signal: undefined });
  const wire = { metadata: {}, deadlineMs: 30_000, signal: undefined };
  const read = (mayReceive: boolean) => {
    const stream = connection.duplex(streamMethods.watch, { ...wire, mayReceive: () => mayReceive });
    return stream[Symbol.asyncIterator]().next();
  };
  const paused = Array.from({ length: 80 }, () => read(false).then(() => "a paused stream"));
  expect(await Promise.race([...paused, read(true).then(() => "the active stream")])).toBe("the active stream");
});

it("streams that are not read do not make a unary call wait", async () => {
  let produced = 0;
  async function* watch(): AsyncGenerator<WatchResponse> {
    for (;;) {
      produced += 1;
      yield WatchResponse.fromPartial({ events: [{ kv: { value: Buffer.alloc(responseBytes) } }] });
    }
  }
  const limits = {
    requestBytesMax: responseBytes,
    concurrentStreamsMax: 100,
    keepalive: { clientMinTimeMs: 0, intervalMs: 0, timeoutMs: 0 },
    load: { unfinishedBytesMax: responseBytes, unsentBytesMax: responseBytes },
  };
  await using server = await startRpc(
    { watch: { watch }, kv: { range: async () => RangeResponse.create() } },
    { limits },
  );
  const socket = connect({ port: server.port, host: "127.0.0.1" });
  onTestFinished(() => void socket.destroy());
  const received: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => received.push(chunk)).on("error", () => undefined);
  const watches = [1, 3, 5].map((id) => headers(id, grpcFields("/etcdserverpb.Watch/Watch"), endHeaders));
  socket.write(Buffer.concat([preface, settings([]), frame({ type: type.window, payload: u32(1 << 30) }), ...watches]));
  await expect.poll(() => produced, polling).toBe(3);
  socket.write(call(7));
  const hasEnded = () =>
    parseFrames(Buffer.concat(received)).some((one) => one.stream === 7 && (one.flags & endStream) !== 0);
  await expect.poll(hasEnded, polling).toBe(true);
  expect(produced).toBe(3);
});
