/**
 * How the server handles frames (RFC 9113, sections 3 to 7). Each case has its section number, the frames to send, and the expected error.
 */
import { afterEach, describe, expect, it, vi } from "vitest";
import { FrameReader } from "../../src/http2/frames.js";
import { block, type Frame, frame, headers, settings, type, u32 } from "../server/attacks/frames.js";
import {
  data,
  errorCodeName,
  expectError,
  expectServed,
  flags,
  goAway,
  ping,
  preface,
  request,
  requestFields,
  reset,
  serve,
  serveConnected,
  waitingFields,
  windowUpdate,
} from "./wire.js";

const { ack, endHeaders, endStream, padded, priority } = flags;

/** A test case. Each frame is sent after the server has processed the previous one. */
type Rule = readonly [rule: string, frames: readonly Buffer[], error?: string];

function testRules(rules: readonly Rule[]): void {
  it.each(rules.map(([rule, frames, error]) => [rule, error ?? "no error", frames, error] as const))(
    "%s: %s",
    async (_rule, _outcome, frames, error) => {
      const served = await serveConnected();
      for (const each of frames) await served.wire.send(each);
      await expectError(served, error);
    },
  );
}

const fields = block(requestFields);
const half = fields.subarray(0, 10);
const otherHalf = fields.subarray(10);
/** `open` is an incomplete request, and `halfClosed` is a complete request without a response. */
const open = request(1, waitingFields, "more");
const halfClosed = request(1, waitingFields);
const whole = request(1);
const hello = data(1, "hello");

const of = (kind: number, rest: Omit<Frame, "type"> = {}): Buffer => frame({ type: kind, ...rest });
const begun = of(type.headers, { flags: endStream, stream: 1, payload: half });
const continued = (stream = 1, own: number = endHeaders): Buffer =>
  of(type.continuation, { flags: own, stream, payload: otherHalf });
const dependingOn = (stream: number): Buffer => Buffer.concat([u32(stream), Buffer.of(15)]);

const connection = (name: string): string => `connection: ${name}`;
const stream = (name: string, id = 1): string => `stream ${id}: ${name}`;

describe("3.4 connection preface", () => {
  it("the server sends SETTINGS first, and acknowledges the client's", async () => {
    const { wire } = serve();
    await wire.send(preface, settings());
    const [first] = wire.frames;
    expect([first?.type, first?.flags, first?.stream]).toEqual([type.settings, 0, 0]);
    expect(wire.of(type.settings).map((each) => [each.flags, each.payload.length > 0])).toEqual([
      [0, true],
      [ack, false],
    ]);
    await expectServed(wire);
  });

  it.each<[string, readonly Buffer[]]>([
    ["an HTTP/1.1 request", [Buffer.from("GET / HTTP/1.1\r\nhost: localhost\r\n\r\n")]],
    ["invalid input that is shorter than the preface", [Buffer.from("GET / HTTP/1.1\r\n")]],
    ["a preface with one wrong byte", [Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\r"), settings()]],
    ["PING before SETTINGS", [preface, ping]],
    ["a request before SETTINGS", [preface, request(1)]],
    ["a SETTINGS ack before SETTINGS", [preface, of(type.settings, { flags: ack }), settings()]],
  ])("%s is a connection error PROTOCOL_ERROR", async (_what, frames) => {
    const served = serve();
    await served.wire.send(...frames);
    await expectError(served, connection("PROTOCOL_ERROR"));
    expect(served.requests).toEqual([]);
  });
});

describe("4 frames", () => {
  const long = Buffer.alloc(16_384);
  testRules([
    ["4.1 an unknown frame type", [of(99, { flags: 255, stream: 7, payload: Buffer.alloc(9) })]],
    ["4.1 undefined flags", [of(type.ping, { flags: 0xfe, payload: Buffer.alloc(8) })]],
    ["4.1 the reserved bit of the stream ID", [of(type.ping, { stream: 0x80000000, payload: Buffer.alloc(8) })]],
    ["4.2 DATA of the maximum frame size", [open, data(1, long)]],
    ["4.2 oversized DATA", [open, data(1, Buffer.alloc(16_385))], connection("FRAME_SIZE_ERROR")],
    [
      "4.2 oversized HEADERS",
      [headers(1, [...requestFields, ["x", "y".repeat(16_384)]], endHeaders)],
      connection("FRAME_SIZE_ERROR"),
    ],
    [
      "4.2 an oversized length field without a payload",
      [of(type.data, { length: 2 ** 24 - 1 })],
      connection("FRAME_SIZE_ERROR"),
    ],
    [
      "4.3 headers that cannot be decoded",
      [of(type.headers, { flags: endHeaders, stream: 1, payload: Buffer.alloc(5, 0xff) })],
      connection("COMPRESSION_ERROR"),
    ],
    [
      "4.3 trailers that cannot be decoded",
      [open, of(type.headers, { flags: endHeaders | endStream, stream: 1, payload: Buffer.of(0x80) })],
      connection("COMPRESSION_ERROR"),
    ],
    [
      "4.3 PRIORITY inside a header block",
      [begun, of(type.priority, { stream: 1, payload: dependingOn(0) })],
      protocolError(),
    ],
    ["4.3 HEADERS of another stream inside a header block", [begun, request(3)], protocolError()],
    ["5.5 an unknown frame type inside a header block", [begun, of(99, { stream: 1 })], protocolError()],
  ]);

  it("4.1 a PING with undefined flags is still acknowledged", async () => {
    const { wire } = await serveConnected();
    await wire.send(of(type.ping, { flags: 0xfe, stream: 0x80000000, payload: Buffer.from("whatever") }));
    const [pingAck] = wire.of(type.ping);
    expect([pingAck?.flags, String(pingAck?.payload)]).toEqual([ack, "whatever"]);
  });
});

function protocolError(): string {
  return connection("PROTOCOL_ERROR");
}

describe("a frame that spans two reads", () => {
  it("is the only one copied: the following frames stay in the read buffer", () => {
    const sent = Buffer.concat([1, 2, 3].map((n) => data(1, String(n).repeat(9_000))));
    const cut = 5_000;
    const [first, second] = [sent.subarray(0, cut), Buffer.allocUnsafeSlow(sent.length - cut)];
    sent.copy(second, 0, cut);
    const reader = new FrameReader("server");
    reader.push(first);
    expect(reader.next()).toBeUndefined();
    reader.push(second);
    const payloads = [reader.next(), reader.next(), reader.next()].map((each) => each?.payload);
    expect(payloads.map(String)).toEqual([1, 2, 3].map((n) => String(n).repeat(9_000)));
    expect(payloads.map((payload) => payload?.buffer === second.buffer)).toEqual([false, true, true]);
    expect(reader.next()).toBeUndefined();
  });
});

describe("5.1 stream states", () => {
  testRules([
    ["idle: DATA", [hello], protocolError()],
    ["idle: RST_STREAM, from clients that cancel a call before it starts", [reset(1)]],
    ["idle: RST_STREAM with a server stream ID", [reset(2)], protocolError()],
    ["idle: RST_STREAM, followed by more frames on that stream", [reset(1), hello, windowUpdate(1, 100), reset(1)]],
    [
      "idle: RST_STREAM, followed by a request with a lower stream ID",
      [reset(5), request(3, waitingFields), request(7)],
    ],
    ["idle: RST_STREAM, followed by DATA on a higher stream ID", [reset(1), data(3, "hello")], protocolError()],
    ["idle: WINDOW_UPDATE", [windowUpdate(1, 100)], protocolError()],
    ["idle: CONTINUATION", [continued()], protocolError()],
    ["idle: PRIORITY", [of(type.priority, { stream: 1, payload: dependingOn(3) }), whole]],
    ["idle: WINDOW_UPDATE with a server stream ID", [windowUpdate(2, 100)], protocolError()],
    ["half-closed: DATA", [halfClosed, hello], stream("STREAM_CLOSED")],
    ["half-closed: HEADERS", [halfClosed, halfClosed], stream("STREAM_CLOSED")],
    ["half-closed: CONTINUATION", [halfClosed, continued()], protocolError()],
    ["half-closed: WINDOW_UPDATE", [halfClosed, windowUpdate(1, 100)]],
    ["half-closed: PRIORITY", [halfClosed, of(type.priority, { stream: 1, payload: dependingOn(3) })]],
    ["half-closed: RST_STREAM", [halfClosed, reset(1)]],
    ["reset by the client: DATA", [open, reset(1), hello], stream("STREAM_CLOSED")],
    ["reset by the client: many DATA frames", [open, reset(1), ...Array(9).fill(hello)], stream("STREAM_CLOSED")],
    ["reset by the client: HEADERS", [open, reset(1), open], stream("STREAM_CLOSED")],
    ["reset by the client in the same read: DATA", [Buffer.concat([open, reset(1), hello])], stream("STREAM_CLOSED")],
    ["skipped and then reset: DATA", [request(5), reset(3), data(3, "hello")], stream("STREAM_CLOSED", 3)],
    ["skipped and then reset: HEADERS", [request(5), reset(3), request(3)], stream("STREAM_CLOSED", 3)],
    ["reset by the client: CONTINUATION", [open, reset(1), continued()], protocolError()],
    ["reset by the client: WINDOW_UPDATE", [open, reset(1), windowUpdate(1, 1)]],
    ["reset by the client: another RST_STREAM", [open, reset(1), reset(1)]],
    ["closed by both ends: DATA", [whole, hello], connection("STREAM_CLOSED")],
    ["closed by both ends: HEADERS", [whole, whole], connection("STREAM_CLOSED")],
    ["closed by both ends: CONTINUATION", [whole, continued()], protocolError()],
    ["closed by both ends: WINDOW_UPDATE", [whole, windowUpdate(1, 100)]],
    ["closed by both ends: RST_STREAM", [whole, reset(1)]],
    ["closed by both ends: PRIORITY", [whole, of(type.priority, { stream: 1, payload: dependingOn(3) })]],
  ]);

  it("reset by the server: frames in flight are ignored, but their headers are still decoded", async () => {
    const served = await serveConnected();
    const { wire, requests } = served;
    await wire.send(open);
    requests[0]?.stream.reset(8);
    // This field is added to the dynamic table, so a later stream can refer to it.
    const indexedField = Buffer.concat([Buffer.of(0x40), block([["x-kept", "yes"]]).subarray(1)]);
    await wire.send(
      hello,
      windowUpdate(1, 2 ** 31 - 1),
      of(type.headers, { flags: endHeaders | endStream, stream: 1, payload: indexedField }),
      reset(1),
      of(type.headers, {
        flags: endHeaders | endStream,
        stream: 3,
        payload: Buffer.concat([fields, Buffer.of(0x80 | 62)]),
      }),
    );
    expect(requests[1]?.head.headers["x-kept"]).toBe("yes");
    await expectError(served, stream("CANCEL"));
  });
});

describe("5.1.1 stream IDs", () => {
  testRules([
    ["an even ID", [request(2)], protocolError()],
    ["stream 0", [request(0)], protocolError()],
    ["a skipped ID", [request(5), request(3)], protocolError()],
    [
      "a skipped ID below several used ones",
      [...[41, 43, 45, 47].map((id) => request(id)), request(39)],
      protocolError(),
    ],
    ["gaps", [request(7), request(99), request(101)]],
    ["many gaps", Array.from({ length: 40 }, (_, at) => request(9 + 8 * at))],
    [
      "a skipped ID, after more gaps than the server tracks",
      [...Array.from({ length: 40 }, (_, at) => request(9 + 8 * at)), request(9 + 8 * 39 - 2)],
      protocolError(),
    ],
  ]);
});

describe("5.1.2 concurrent streams", () => {
  it("above the advertised limit are refused until a stream closes", async () => {
    const served = await serveConnected({ concurrentStreamsMax: 2 });
    const { wire, requests } = served;
    await wire.send(request(1, waitingFields), request(3, waitingFields, "more"), request(5));
    expect(wire.errors).toEqual([stream("REFUSED_STREAM", 5)]);
    expect(requests).toHaveLength(2);
    await wire.send(reset(3));
    await expectError(served, stream("REFUSED_STREAM", 5));
  });
});

describe("5.3 and 6.3 priorities", () => {
  const first = (payload: Buffer): Buffer => of(type.priority, { stream: 1, payload });
  testRules([
    ["PRIORITY with a self-dependency", [open, first(dependingOn(1))], stream("PROTOCOL_ERROR")],
    [
      "HEADERS with a self-dependency",
      [of(type.headers, { flags: 0x25, stream: 1, payload: Buffer.concat([dependingOn(1), fields]) })],
      stream("PROTOCOL_ERROR"),
    ],
    [
      "HEADERS with a dependency on another stream",
      [of(type.headers, { flags: 0x25, stream: 1, payload: Buffer.concat([dependingOn(9), fields]) })],
    ],
    ["on stream 0", [of(type.priority, { payload: dependingOn(1) })], protocolError()],
    ["one byte too short", [open, first(Buffer.alloc(4))], stream("FRAME_SIZE_ERROR")],
    ["one byte too long", [open, first(Buffer.alloc(6))], stream("FRAME_SIZE_ERROR")],
    // An idle stream cannot be reset, so the connection ends.
    ["one byte too long, on an idle stream", [first(Buffer.alloc(6))], connection("FRAME_SIZE_ERROR")],
  ]);
});

describe("5.4.1 a connection error", () => {
  it("reports the last stream that may have been processed, and closes all open streams", async () => {
    const { wire, requests, endings } = await serveConnected();
    await wire.send(request(1), request(7, waitingFields, "more"));
    await wire.send(of(type.ping, { payload: Buffer.alloc(7) }), request(9));
    const [last] = wire.of(type.goaway);
    expect(last?.payload.readUInt32BE(0)).toBe(7);
    expect(errorCodeName(last?.payload.readUInt32BE(4) ?? -1)).toBe("FRAME_SIZE_ERROR");
    expect(wire.hasEnded).toBe(true);
    expect(requests.map(({ events }) => events.at(-1))).toEqual([
      "closed cleanly",
      "closed FRAME_SIZE_ERROR: PING has an invalid length",
    ]);
    await wire.leave();
    expect(endings).toEqual(["FRAME_SIZE_ERROR: PING has an invalid length"]);
  });
});

describe("6.1 DATA", () => {
  const paddedData = (padding: number, rest: Buffer): Buffer =>
    data(1, Buffer.concat([Buffer.of(padding), rest]), padded | endStream);
  testRules([
    ["on stream 0", [data(0, "hello")], protocolError()],
    ["with padding", [request(1, requestFields, "more"), paddedData(3, Buffer.from("hello\0\0\0"))]],
    ["with only padding", [request(1, requestFields, "more"), paddedData(8, Buffer.alloc(8))]],
    ["with a pad length that exceeds the payload", [open, paddedData(9, Buffer.alloc(8))], protocolError()],
    ["padded, but without a pad length", [open, data(1, "", padded)], connection("FRAME_SIZE_ERROR")],
  ]);

  it("is delivered without its padding", async () => {
    const { wire, requests } = await serveConnected();
    await wire.send(open, paddedData(3, Buffer.from("hello\0\0\0")));
    expect(requests[0]?.events).toEqual(["data hello", "end"]);
  });
});

const headersFrame = (own: number, payload: Buffer): Buffer =>
  of(type.headers, { flags: own | endHeaders | endStream, stream: 1, payload });
const withPadLength = (padding: number, rest: Buffer): Buffer => Buffer.concat([Buffer.of(padding), rest]);

describe("6.2 HEADERS", () => {
  testRules([
    ["with padding", [headersFrame(padded, withPadLength(4, Buffer.concat([fields, Buffer.alloc(4)])))]],
    [
      "with padding and priority",
      [headersFrame(padded | priority, withPadLength(4, Buffer.concat([dependingOn(0), fields, Buffer.alloc(4)])))],
    ],
    ["with a pad length that exceeds the payload", [headersFrame(padded, withPadLength(200, fields))], protocolError()],
    ["padded, but without a pad length", [headersFrame(padded, Buffer.alloc(0))], connection("FRAME_SIZE_ERROR")],
    ["too short for the priority fields", [headersFrame(priority, Buffer.alloc(4))], connection("FRAME_SIZE_ERROR")],
    [
      "with padding that overlaps the priority fields",
      [headersFrame(padded | priority, withPadLength(3, Buffer.alloc(7)))],
      protocolError(),
    ],
  ]);
});

describe("6.4 RST_STREAM", () => {
  testRules([
    ["on stream 0", [reset(0)], protocolError()],
    [
      "one byte too short",
      [open, of(type.reset, { stream: 1, payload: Buffer.alloc(3) })],
      connection("FRAME_SIZE_ERROR"),
    ],
    ["7 with an unknown error code", [open, reset(1, 0xffff)]],
  ]);

  it("closes the request for its handler", async () => {
    const { wire, requests } = await serveConnected();
    await wire.send(open);
    await wire.send(reset(1));
    expect(requests[0]?.events).toEqual(["closed the stream was reset with CANCEL"]);
  });
});

describe("6.5 SETTINGS", () => {
  testRules([
    ["with a nonzero stream ID", [of(type.settings, { stream: 1 })], protocolError()],
    [
      "an ack with a payload",
      [of(type.settings, { flags: ack, payload: Buffer.alloc(6) })],
      connection("FRAME_SIZE_ERROR"),
    ],
    ["truncated", [of(type.settings, { payload: Buffer.alloc(7) })], connection("FRAME_SIZE_ERROR")],
    ["push disabled", [settings([[2, 0]])]],
    ["push enabled", [settings([[2, 1]])]],
    ["an invalid value for SETTINGS_ENABLE_PUSH", [settings([[2, 2]])], protocolError()],
    ["an initial window size above the maximum", [settings([[4, 2 ** 31]])], connection("FLOW_CONTROL_ERROR")],
    ["the maximum initial window size", [settings([[4, 2 ** 31 - 1]])]],
    ["a maximum frame size that is too small", [settings([[5, 16_383]])], protocolError()],
    ["a maximum frame size that is too large", [settings([[5, 2 ** 24]])], protocolError()],
    ["the largest maximum frame size", [settings([[5, 2 ** 24 - 1]])]],
    ["an unknown setting", [settings([[99, 1]])]],
  ]);

  it("are acknowledged once per frame", async () => {
    const { wire } = await serveConnected();
    await wire.send(settings([[99, 1]]), settings());
    expect(wire.of(type.settings).map((each) => [each.flags, each.payload.length])).toEqual([
      [ack, 0],
      [ack, 0],
    ]);
  });
});

describe("6.6 PUSH_PROMISE", () => {
  testRules([
    ["from a client", [open, of(type.push, { flags: endHeaders, stream: 1, payload: u32(2) })], protocolError()],
  ]);
});

describe("6.7 PING", () => {
  testRules([
    ["with a nonzero stream ID", [of(type.ping, { stream: 1, payload: Buffer.alloc(8) })], protocolError()],
    ["one byte too short", [of(type.ping, { payload: Buffer.alloc(7) })], connection("FRAME_SIZE_ERROR")],
    ["one byte too long", [of(type.ping, { payload: Buffer.alloc(9) })], connection("FRAME_SIZE_ERROR")],
    ["an unsolicited ack", [of(type.ping, { flags: ack, payload: Buffer.alloc(8, 1) })]],
  ]);

  it("is acknowledged with the same payload, and an ack is not acknowledged", async () => {
    const { wire } = await serveConnected();
    await wire.send(ping, of(type.ping, { flags: ack, payload: Buffer.alloc(8) }));
    expect(wire.of(type.ping).map((each) => [each.flags, String(each.payload)])).toEqual([[ack, "a ping.."]]);
  });
});

describe("6.8 GOAWAY", () => {
  testRules([
    ["with a nonzero stream ID", [of(type.goaway, { stream: 1, payload: Buffer.alloc(8) })], protocolError()],
    ["one byte too short", [of(type.goaway, { payload: Buffer.alloc(7) })], connection("FRAME_SIZE_ERROR")],
  ]);

  it.each([0, 2, 0xffff])(
    "from a client, with code %i, closes the connection after all responses are sent",
    async (code) => {
      const { wire, requests } = await serveConnected();
      await wire.send(request(1, waitingFields), goAway(0, code));
      expect(wire.hasEnded).toBe(false);
      requests[0]?.stream.respond([":status", "204"], "end of stream");
      await wire.send();
      expect([wire.hasEnded, wire.of(type.headers, 1).length, wire.errors]).toEqual([true, 1, []]);
    },
  );

  it("from the server is sent twice: requests already in flight are served, and later ones are not", async () => {
    const { wire, server, requests } = await serveConnected();
    await wire.send(request(1, waitingFields));
    server.close();
    await wire.send(request(3));
    const last = () => wire.of(type.goaway).map(({ payload }) => [payload.readUInt32BE(0), payload.readUInt32BE(4)]);
    expect(last()).toEqual([[2 ** 31 - 1, 0]]);
    const pingPayload = wire.of(type.ping)[0]?.payload ?? Buffer.alloc(0);
    await wire.send(of(type.ping, { flags: ack, payload: pingPayload }));
    await wire.send(request(5), data(5, "late"), reset(5));
    expect(last()).toEqual([
      [2 ** 31 - 1, 0],
      [3, 0],
    ]);
    expect([requests.length, wire.dataOf(3).length, wire.hasEnded]).toEqual([2, 1, false]);
    requests[0]?.stream.respond([":status", "204"], "end of stream");
    await wire.send();
    expect([wire.hasEnded, wire.of(type.headers, 5).length]).toEqual([true, 0]);
  });

  it("from the server ends the connection with the last response, even if its request is still open", async () => {
    const { wire, server, requests } = await serveConnected();
    await wire.send(request(1, waitingFields, "more"));
    server.close();
    await wire.send();
    await wire.send(of(type.ping, { flags: ack, payload: wire.of(type.ping)[0]?.payload ?? Buffer.alloc(0) }));
    expect(wire.hasEnded).toBe(false);
    requests[0]?.stream.respond([":status", "200"]);
    requests[0]?.stream.write(Buffer.from("last"));
    requests[0]?.stream.end(["grpc-status", "14"]);
    await wire.send();
    expect([wire.hasEnded, wire.dataOf(1), wire.of(type.headers, 1).length]).toEqual([true, ["last"], 2]);
  });
});

describe("a connection that has ended", () => {
  afterEach(() => void vi.useRealTimers());

  it("stays open until the client has received the remaining data, and is destroyed soon afterwards", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    let hasRest = true;
    const { wire, server, endings } = await serveConnected({ hasUndeliveredData: () => hasRest });
    server.shutDown("it is late");
    await wire.send();
    expect(wire.hasEnded).toBe(true);
    await vi.advanceTimersByTimeAsync(600_000);
    expect(endings).toEqual([]);
    hasRest = false;
    await vi.advanceTimersByTimeAsync(1_000);
    await wire.send();
    expect(endings).toEqual(["it is late"]);
  });
});

describe("6.9 WINDOW_UPDATE", () => {
  const most = 2 ** 31 - 1;
  testRules([
    ["an increment of 0 for the connection", [windowUpdate(0, 0)], protocolError()],
    ["an increment of 0 for a stream", [open, windowUpdate(1, 0)], stream("PROTOCOL_ERROR")],
    ["one byte too short", [of(type.window, { payload: Buffer.alloc(3) })], connection("FRAME_SIZE_ERROR")],
    [
      "one byte too long, for a stream",
      [open, of(type.window, { stream: 1, payload: Buffer.alloc(5) })],
      connection("FRAME_SIZE_ERROR"),
    ],
    ["overflow of the connection window", [windowUpdate(0, most)], connection("FLOW_CONTROL_ERROR")],
    ["overflow of a stream window", [open, windowUpdate(1, most)], stream("FLOW_CONTROL_ERROR")],
    [
      "overflow of a stream window in several steps",
      [open, windowUpdate(1, most - 65_535), windowUpdate(1, 1)],
      stream("FLOW_CONTROL_ERROR"),
    ],
    [
      "6.9.2 SETTINGS that overflow a stream window",
      [open, windowUpdate(1, 1), settings([[4, most]])],
      connection("FLOW_CONTROL_ERROR"),
    ],
  ]);

  it("up to the maximum window size is accepted", async () => {
    const served = await serveConnected();
    await served.wire.send(open, windowUpdate(1, most - 65_535), windowUpdate(0, most - 65_535 - 1000));
    await expectError(served, undefined);
  });
});

describe("6.10 CONTINUATION", () => {
  const part = (from: number, to: number, own = 0): Buffer =>
    of(type.continuation, { flags: own, stream: 1, payload: fields.subarray(from, to) });
  testRules([
    ["one frame", [begun, continued()]],
    [
      "several frames, some of them empty",
      [begun, part(10, 20), part(20, 20), part(20, 40), part(40, fields.length), part(0, 0, endHeaders)],
    ],
    ["another frame type before the end of the block", [begun, part(10, 20), hello], protocolError()],
    ["on stream 0", [begun, continued(0)], protocolError()],
    ["on another stream", [begun, continued(3)], protocolError()],
    ["after a complete header block", [halfClosed, continued()], protocolError()],
    ["after the final CONTINUATION", [begun, continued(), continued()], protocolError()],
    ["after DATA", [open, hello, continued()], protocolError()],
  ]);
});
