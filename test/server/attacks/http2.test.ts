/** Bad HTTP/2 input on the client port is rejected or limited, while clients on other connections are still served. */
import { connect, constants } from "node:http2";
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { DeleteRangeResponse, PutResponse, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { systemClock } from "../../../src/runtime/clock.js";
import type { RpcServerOptions } from "../../../src/serving/grpc/server.js";
import { callOn, frame as grpcFrame, type Harness, putPath, startRpc, statusOf } from "../../serving/grpc/harness.js";
import { block, flag, frame, grpcFields, headers, RawConnection, settings, type, u32 } from "./frames.js";

const polling = { timeout: 15_000, interval: 5 };
const { endHeaders, endStream } = flag;
const rangePath = "/etcdserverpb.KV/Range";
/** A complete gRPC frame with an empty message. */
const empty = Buffer.alloc(5);
const load = { unfinishedBytesMax: 4 << 20, unsentBytesMax: 4 << 20 };
const keepalive = { clientMinTimeMs: 5000, intervalMs: 7_200_000, timeoutMs: 20_000 };
const limits = { requestBytesMax: 1_572_864, concurrentStreamsMax: 4_294_967_295, keepalive, load };

/** A fake clock whose timers fire only when the test advances it. */
class Clock {
  private nowMs = 0;
  private readonly timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();
  readonly wallMs = (): number => systemClock.wallMs();
  readonly monotonicMs = (): number => this.nowMs;
  readonly after = (delayMs: number, callback: () => void): (() => void) => {
    const timer = { atMs: this.nowMs + delayMs, callback };
    this.timers.add(timer);
    return () => void this.timers.delete(timer);
  };

  advance(ms: number): void {
    this.nowMs += ms;
    for (const timer of Array.from(this.timers)) {
      if (timer.atMs > this.nowMs || !this.timers.delete(timer)) continue;
      timer.callback();
    }
  }
}

const clock = new Clock();
let server: Harness;
let otherClient: ReturnType<typeof connect>;
let started = 0;
let aborted = 0;
const longResponse = RangeResponse.fromPartial({ kvs: [{ value: Buffer.alloc(1 << 20) }] });

beforeAll(async () => {
  const options: Partial<RpcServerOptions> = { limits, clock };
  server = await startRpc(
    {
      kv: {
        put: async () => PutResponse.fromPartial({}),
        range: async () => ((started += 1), longResponse),
        deleteRange: async (_request, { metadata }) => {
          seen.push(metadata);
          return DeleteRangeResponse.fromPartial({});
        },
        // Never completes unless it is cancelled.
        compact: (_request, { signal }) =>
          new Promise((_resolve, reject) => {
            started += 1;
            signal.addEventListener("abort", () => ((aborted += 1), reject(signal.reason as Error)));
          }),
      },
    },
    options,
  );
  otherClient = connect(server.url);
});

afterAll(async () => {
  otherClient.destroy();
  await server[Symbol.asyncDispose]();
});

const seenPath = "/etcdserverpb.KV/DeleteRange";
/** Metadata of the calls that reached the handler. */
const seen: ReadonlyMap<string, readonly string[]>[] = [];
const slowPath = "/etcdserverpb.KV/Compact";

/** Checks that other clients are still served. */
async function expectStillServing(): Promise<void> {
  expect(statusOf(await callOn(otherClient, {}))).toBe("0");
  expect(server.fatal).toEqual([]);
}

/** Advances the clock through two of the server's connection checks, giving clients time to respond in between. */
async function advancePastChecks(): Promise<void> {
  for (let checks = 0; checks < 2; checks += 1) {
    clock.advance(31_000);
    await expectStillServing();
    await expectStillServing();
    clock.advance(20_000);
    await expectStillServing();
  }
}

function attacker(values?: Parameters<RawConnection["greet"]>[0], reading?: "never reads"): RawConnection {
  started = 0;
  aborted = 0;
  return new RawConnection(server.port, reading).greet(values);
}

/** Returns the frames of a complete call with an empty message. */
function call(stream: number, path: string): Buffer {
  return Buffer.concat([
    headers(stream, grpcFields(path), endHeaders),
    frame({ type: type.data, flags: endStream, stream, payload: empty }),
  ]);
}

function bytesHeld(): number {
  const { rss } = process.memoryUsage();
  return rss;
}

const { NGHTTP2_ENHANCE_YOUR_CALM, NGHTTP2_PROTOCOL_ERROR, NGHTTP2_FRAME_SIZE_ERROR } = constants;
const { NGHTTP2_COMPRESSION_ERROR, NGHTTP2_FLOW_CONTROL_ERROR } = constants;

describe("invalid frames", () => {
  it.each<[string, Buffer, number]>([
    [
      "DATA over the maximum frame size",
      frame({ type: type.data, stream: 1, payload: Buffer.alloc(20_000) }),
      NGHTTP2_FRAME_SIZE_ERROR,
    ],
    [
      "HEADERS with a declared length of 16 MiB",
      frame({ type: type.headers, stream: 1, length: 0xffffff }),
      NGHTTP2_FRAME_SIZE_ERROR,
    ],
    [
      "SETTINGS with an invalid length",
      frame({ type: type.settings, payload: Buffer.alloc(5) }),
      NGHTTP2_FRAME_SIZE_ERROR,
    ],
    ["PING with seven bytes", frame({ type: type.ping, payload: Buffer.alloc(7) }), NGHTTP2_FRAME_SIZE_ERROR],
    ["DATA with stream id 0", frame({ type: type.data, payload: Buffer.alloc(10) }), NGHTTP2_PROTOCOL_ERROR],
    ["DATA on an idle stream", frame({ type: type.data, stream: 5, payload: empty }), NGHTTP2_PROTOCOL_ERROR],
    [
      "CONTINUATION without HEADERS",
      frame({ type: type.continuation, flags: endHeaders, stream: 1 }),
      NGHTTP2_PROTOCOL_ERROR,
    ],
    [
      "a header block that cannot be decoded",
      frame({ type: type.headers, flags: endHeaders, stream: 1, payload: Buffer.alloc(6, 0xff) }),
      NGHTTP2_COMPRESSION_ERROR,
    ],
    ["an even stream id", headers(2, grpcFields(putPath), endHeaders), NGHTTP2_PROTOCOL_ERROR],
    ["PUSH_PROMISE", frame({ type: type.push, stream: 1, payload: Buffer.alloc(8) }), NGHTTP2_PROTOCOL_ERROR],
    ["WINDOW_UPDATE with increment 0", frame({ type: type.window, payload: u32(0) }), NGHTTP2_PROTOCOL_ERROR],
    [
      "WINDOW_UPDATE that overflows the window",
      frame({ type: type.window, payload: u32(0x7fffffff) }),
      NGHTTP2_FLOW_CONTROL_ERROR,
    ],
    [
      "too many settings in one frame",
      settings(Array.from({ length: 100 }, () => [4, 65_535])),
      NGHTTP2_ENHANCE_YOUR_CALM,
    ],
  ])("close the connection: %s", async (_what, bytes, code) => {
    using raw = attacker();
    raw.send(bytes, call(1, rangePath));
    await expect.poll(() => raw.goaway, polling).toBe(code);
    await expectStillServing();
    await advancePastChecks();
    await raw.closed;
    expect(started).toBe(0);
  });

  it("of unknown types are ignored", async () => {
    using raw = attacker();
    raw.send(frame({ type: 99, payload: Buffer.alloc(10) }), call(1, rangePath));
    await expect.poll(() => started, polling).toBe(1);
    await expectStillServing();
  });
});

describe("a connection with a protocol error during a call", () => {
  it("has its calls aborted, even if the client keeps the socket open", async () => {
    using raw = attacker();
    raw.send(call(1, slowPath));
    await expect.poll(() => started, polling).toBe(1);
    raw.send(frame({ type: type.ping, payload: Buffer.alloc(7) }));
    await expect.poll(() => raw.goaway, polling).toBe(NGHTTP2_FRAME_SIZE_ERROR);
    await advancePastChecks();
    await raw.closed;
    expect(aborted).toBe(1);
    await expectStillServing();
  });
});

describe("header floods", () => {
  it("with too many fields reset the stream", async () => {
    using raw = attacker();
    // Each field is one byte on the wire and counts as 46 bytes of header list size.
    const payload = Buffer.concat([block(grpcFields(rangePath)), Buffer.alloc(2000, 0x80 | 15)]);
    raw.send(frame({ type: type.headers, flags: endHeaders | endStream, stream: 1, payload }));
    await expect.poll(() => raw.resetCode(1), polling).toBe(NGHTTP2_ENHANCE_YOUR_CALM);
    expect(started).toBe(0);
    await expectStillServing();
  });

  it.each([
    ["after a SETTINGS ack", frame({ type: type.settings, flags: flag.ack })],
    ["without a SETTINGS ack", Buffer.alloc(0)],
  ])("that are small on the wire but expand past the limit reset the stream, %s", async (_what, settingsAck) => {
    using raw = attacker();
    await expect.poll(() => raw.frames.length, polling).toBeGreaterThan(1);
    raw.send(settingsAck);
    // One header of 3 900 bytes enters the dynamic table and each further byte repeats it: 4 KB expands to 400 KB.
    const indexed = Buffer.concat([Buffer.of(0x40), block([["x-long", "y".repeat(3900)]]).subarray(1)]);
    const payload = Buffer.concat([block(grpcFields(rangePath)), indexed, Buffer.alloc(100, 0x80 | 62)]);
    raw.send(frame({ type: type.headers, flags: endHeaders, stream: 1, payload }));
    raw.send(frame({ type: type.data, flags: endStream, stream: 1, payload: empty }));
    await expect.poll(() => raw.resetCode(1), polling).toBe(NGHTTP2_ENHANCE_YOUR_CALM);
    expect(started).toBe(0);
    await expectStillServing();
  });

  it.each([
    ["with header fields", block([["x-a", "y".repeat(100)]])],
    ["without a payload", Buffer.alloc(0)],
  ])("of endless CONTINUATION frames %s close the connection", async (_what, payload) => {
    using raw = attacker();
    const before = bytesHeld();
    raw.send(headers(1, grpcFields(rangePath), 0));
    const continuation = frame({ type: type.continuation, stream: 1, payload });
    await raw.flood(2_000, () => Array.from({ length: 50 }, () => continuation));
    await raw.closed;
    expect(bytesHeld() - before).toBeLessThan(100e6);
    await expectStillServing();
  });
});

describe("stream floods", () => {
  it.each<[string, (stream: number) => Buffer]>([
    ["the client resets immediately", (stream) => frame({ type: type.reset, stream, payload: u32(8) })],
    ["the server has to reset", (stream) => frame({ type: type.window, stream, payload: u32(0) })],
  ])("that %s start a limited number of handlers and leave no call running", async (_what, endFrame) => {
    using raw = attacker();
    await raw.flood(200, (batch) =>
      Array.from({ length: 50 }, (_, at) => {
        const stream = 1 + 2 * (50 * batch + at);
        return Buffer.concat([call(stream, slowPath), endFrame(stream)]);
      }),
    );
    await expectStillServing();
    // The connection still serves new calls after many cancellations.
    raw.send(call(20_001, rangePath));
    await expect.poll(() => raw.frames.some(({ stream }) => stream === 20_001), polling).toBe(true);
    expect(started).toBeLessThan(3_000);
    // Only the last call completed instead of being aborted.
    await expect.poll(() => aborted, polling).toBe(started - 1);
    expect(raw.goaway).toBeUndefined();
  });

  it("that stay open are limited, even if --max-concurrent-streams is unlimited", async () => {
    using raw = attacker();
    await raw.flood(101, (batch) =>
      Array.from({ length: 100 }, (_, at) => headers(1 + 2 * (100 * batch + at), grpcFields(slowPath), endHeaders)),
    );
    await expect.poll(() => raw.resetCode(20_001), polling).toBe(constants.NGHTTP2_REFUSED_STREAM);
    expect(raw.resetCode(19_999)).toBeUndefined();
    await expectStillServing();
  });
});

describe("floods of control frames and empty frames", () => {
  it.each<[string, Buffer]>([
    ["pings", frame({ type: type.ping, payload: Buffer.alloc(8) })],
    ["unsolicited PING acks", frame({ type: type.ping, flags: flag.ack, payload: Buffer.alloc(8) })],
    ["unsolicited SETTINGS acks", frame({ type: type.settings, flags: flag.ack })],
    ["empty DATA frames", frame({ type: type.data, stream: 1 })],
  ])("close the connection: %s", async (_what, one) => {
    using raw = attacker();
    raw.send(headers(1, grpcFields(slowPath), endHeaders));
    await raw.flood(1_000, () => Array.from({ length: 50 }, () => one));
    await raw.closed;
    await expectStillServing();
  });

  it.each<[string, Buffer, ("never reads" | undefined)?]>([
    ["settings", settings()],
    ["settings whose acks the client never reads", settings(), "never reads"],
    ["priorities", frame({ type: type.priority, stream: 3, payload: Buffer.alloc(5, 1) })],
    ["unknown types", frame({ type: 99, payload: Buffer.alloc(5) })],
    ["tiny window updates", frame({ type: type.window, payload: u32(1) })],
  ])("cost only CPU time: %s", async (_what, one, reading) => {
    using raw = attacker([], reading);
    const before = bytesHeld();
    const flood = raw.flood(200, () => Array.from({ length: 100 }, () => one));
    for (let calls = 0; calls < 5; calls += 1) await expectStillServing();
    await Promise.race([flood, raw.closed]);
    expect(bytesHeld() - before).toBeLessThan(150e6);
  });
});

describe("clients that do not read responses or do not finish requests", () => {
  it("have a limited number of responses buffered, and get all responses once they read", async () => {
    using raw = attacker([[4, 0]]); // an initial window of 0 for every stream
    const calls = 40;
    for (let at = 0; at < calls; at += 1) {
      raw.send(call(1 + 2 * at, rangePath));
      // Start the calls one at a time, up to the limit.
      if (at < 4) await expect.poll(() => started, polling).toBe(at + 1);
    }
    await expectStillServing();
    expect(started).toBe(4);
    raw.send(settings([[4, 4 << 20]]), frame({ type: type.window, payload: u32(100 << 20) }));
    await expect.poll(() => started, polling).toBe(calls);
    const ended = () =>
      raw.frames.filter((each) => each.type === type.headers && (each.flags & endStream) !== 0).length;
    await expect.poll(ended, polling).toBe(calls);
    await expectStillServing();
  });

  it("are disconnected when the connection stalls", async () => {
    using raw = attacker([[4, 64 << 20]], "never reads");
    raw.send(frame({ type: type.window, payload: u32(1 << 30) }), call(1, slowPath));
    for (let at = 1; at < 12; at += 1) raw.send(call(1 + 2 * at, rangePath));
    await expect.poll(() => started, polling).toBeGreaterThan(2);
    await advancePastChecks();
    expect(aborted).toBe(1);
    await expectStillServing();
  });

  it("have calls rejected when their partial messages together exceed the limit, but keep the connection", async () => {
    using raw = attacker();
    const half = Buffer.alloc(16_384);
    half.writeUInt32BE(2_000_000, 1);
    const more = Buffer.alloc(16_384);
    raw.send(frame({ type: type.window, payload: u32(1 << 20) }));
    for (let at = 0; at < 10; at += 1) {
      const stream = 1 + 2 * at;
      raw.send(headers(stream, grpcFields(putPath), endHeaders), frame({ type: type.data, stream, payload: half }));
      raw.send(...Array.from({ length: 47 }, () => frame({ type: type.data, stream, payload: more })));
    }
    const failed = () => raw.frames.filter(({ type: kind }) => kind === type.reset).length;
    // 10 x 768 KiB are sent and 4 MiB are allowed. Each failed call frees buffer space for the others.
    await expect.poll(failed, polling).toBeGreaterThan(0);
    const [status] = raw.frames.filter(({ type: kind }) => kind === type.headers);
    expect(status).toBeDefined();
    await expectStillServing();
    expect(raw.goaway).toBeUndefined();
  });
});

describe("decompression bombs", () => {
  it("are each inflated only up to the message size limit", async () => {
    const bomb = gzipSync(Buffer.alloc(100 << 20));
    const before = bytesHeld();
    const session = connect(server.url);
    const request = { headers: { "grpc-encoding": "gzip" }, body: [grpcFrame(bomb, 1)] };
    const responses = await Promise.all(Array.from({ length: 20 }, () => callOn(session, request)));
    expect(new Set(responses.map(statusOf))).toEqual(
      new Set(["8 grpc: received message after decompression larger than max 2097152"]),
    );
    session.destroy();
    expect(bytesHeld() - before).toBeLessThan(150e6);
    await expectStillServing();
  });

  it.each<[string, Buffer]>([
    ["truncated gzip", gzipSync(Buffer.alloc(1000)).subarray(0, -6)],
    ["gzip with a wrong checksum", withWrongChecksum(gzipSync(Buffer.alloc(1000)))],
    ["empty gzip", Buffer.alloc(0)],
  ])("and %s fail only their own call", async (_what, bytes) => {
    const request = { headers: { "grpc-encoding": "gzip" }, body: [grpcFrame(bytes, 1)] };
    expect(statusOf(await callOn(otherClient, request))).toMatch(/^13 grpc: failed to decompress the message: /);
    await expectStillServing();
  });
});

/** Returns a copy with a wrong checksum. */
function withWrongChecksum(gzip: Buffer): Buffer {
  const bytes = Buffer.from(gzip);
  bytes.writeUInt32LE(bytes.readUInt32LE(bytes.length - 8) ^ 1, bytes.length - 8);
  return bytes;
}

describe("paths", () => {
  it.each([
    "etcdserverpb.KV/Put",
    "//etcdserverpb.KV/Put",
    "/etcdserverpb.KV//Put",
    "/etcdserverpb.KV/Put/",
    "/etcdserverpb.KV/./Put",
    "/x/../etcdserverpb.KV/Put",
    "/etcdserverpb.KV/%50ut",
    "/etcdserverpb.KV%2fPut",
    "/etcdserverpb.KV/Put?",
    "/etcdserverpb.KV/Put#",
    "/etcdserverpb.KV/put",
    "http://localhost/etcdserverpb.KV/Put",
    "/__proto__/constructor",
    "*",
  ])("must match exactly, without normalization: %s", async (path) => {
    using raw = attacker();
    raw.send(call(1, path));
    await expect.poll(() => raw.frames.some((each) => each.stream === 1), polling).toBe(true);
    // The call is rejected with a status or a reset, and never gets a response message.
    expect(raw.frames.some(({ type: kind, stream }) => kind === type.data && stream === 1)).toBe(false);
    await expectStillServing();
  });

  it.each(["/etcdserverpb.KV/Put\0", "/etcdserverpb.KV/Put\r\nx: y", "/etcdserverpb.KV/ Put", ""])(
    "that are invalid header values get no response message: %j",
    async (path) => {
      using raw = attacker();
      raw.send(call(1, path));
      await expect
        .poll(() => raw.resetCode(1) ?? raw.goaway ?? raw.frames.find((each) => each.stream === 1)?.type, polling)
        .toBeDefined();
      expect(raw.frames.some(({ type: kind, stream }) => kind === type.data && stream === 1)).toBe(false);
      await expectStillServing();
    },
  );
});

describe("metadata", () => {
  it.each<[string, string]>([
    ["x-a", "b\r\ntoken: root"],
    ["x-a", "b\0c"],
    ["x-a\r\ntoken", "root"],
    ["X-Upper", "b"],
    ["x a", "b"],
    [":token", "root"],
    ["connection", "upgrade"],
    ["transfer-encoding", "chunked"],
  ])("that is an invalid header never reaches a handler: %j: %j", async (name, value) => {
    using raw = attacker();
    raw.send(headers(1, [...grpcFields(seenPath), [name, value]], endHeaders));
    raw.send(frame({ type: type.data, flags: endStream, stream: 1, payload: empty }));
    await expect.poll(() => raw.resetCode(1) ?? raw.goaway ?? seen.length, polling).toBeGreaterThan(0);
    for (const metadata of seen.splice(0)) {
      expect(metadata.get("token")).toBeUndefined();
      expect([...metadata].flat(2).join("")).not.toMatch(/[\r\n\0]/);
    }
    await expectStillServing();
  });

  it("keeps repeated values in order, and excludes gRPC's reserved headers", async () => {
    using raw = attacker();
    const fields: [string, string][] = [
      ["authorization", "first"],
      ["authorization", "second"],
      ["grpc-timeout", "10S"],
      ["grpc-encoding", "identity"],
      ["x-raw-bin", "AAEC/w=="],
      ["__proto__", "x"],
    ];
    raw.send(headers(1, [...grpcFields(seenPath), ...fields], endHeaders));
    raw.send(frame({ type: type.data, flags: endStream, stream: 1, payload: empty }));
    await expect.poll(() => seen.length, polling).toBe(1);
    const [metadata] = seen.splice(0);
    expect(metadata?.get("authorization")).toEqual(["first", "second"]);
    expect(metadata?.get("x-raw-bin")).toEqual(["AAEC/w=="]);
    expect(metadata?.get("__proto__")).toEqual(["x"]);
    for (const own of ["grpc-timeout", "grpc-encoding", "te", ":path"]) expect(metadata?.has(own)).toBe(false);
    await expectStillServing();
  });
});
