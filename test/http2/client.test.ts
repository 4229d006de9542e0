/** How the HTTP/2 client handles a server's frames, following RFC 9113. */
import { describe, expect, it } from "vitest";
import { ClientConnection } from "../../src/http2/client.js";
import type { Stream } from "../../src/http2/stream.js";
import { block, frame, headers, settings, type, u32 } from "../server/attacks/frames.js";
import { duplexPair } from "./duplex-pair.js";
import { data, type Fields, flags, goAway, ping, preface, requestFields, reset, Wire, windowUpdate } from "./wire.js";

const { ack, endHeaders, endStream } = flags;
const fields = requestFields.flat();

interface OpenRequest {
  readonly stream: Stream;
  readonly events: string[];
}

/** Returns a client and a raw wire on the server's side, which has not sent anything yet. */
function connected() {
  const [socket, other] = duplexPair();
  const endings: (string | undefined)[] = [];
  const client = new ClientConnection(socket, {
    streamWindowBytes: 65_535,
    connectionWindowBytes: 1 << 20,
    headerListBytesMax: 65_536,
    onClose: (failure) => endings.push(failure),
  });
  const sendRequest = (): OpenRequest => {
    const stream = client.request(fields);
    const events: string[] = [];
    stream.listen({
      onResponse: ({ headers: head }) => events.push(`status ${head[":status"]}`),
      onData: (chunk) => events.push(`data ${chunk.toString("latin1")}`),
      onEnd: (trailers) => events.push(trailers === undefined ? "end" : `end ${JSON.stringify(trailers)}`),
      onDrain: () => undefined,
      onClose: (failure) => events.push(`closed ${failure ?? "cleanly"}`),
    });
    stream.end();
    return { stream, events };
  };
  return { client, sendRequest, endings, wire: new Wire(other, "client") };
}

const responseHeaders = (stream: number, more: Fields = [], own: number = endHeaders): Buffer =>
  headers(stream, [[":status", "200"], ...more], own);
const trailers = (stream: number): Buffer => headers(stream, [["grpc-status", "0"]], endHeaders | endStream);
const successEvents = ["status 200", "data hi", 'end {"grpc-status":"0"}', "closed cleanly"];

describe("a client", () => {
  it("3.4 starts with the preface and its SETTINGS, and disables server push", async () => {
    const [socket, other] = duplexPair();
    const first: Buffer[] = [];
    other.on("data", (chunk: Buffer) => first.push(chunk));
    const client = new ClientConnection(socket, {
      streamWindowBytes: 65_535,
      connectionWindowBytes: 1 << 20,
      headerListBytesMax: 65_536,
      onClose: () => undefined,
    });
    await new Wire(other).send();
    expect(client.hasEnded).toBe(false);
    const sent = Buffer.concat(first);
    expect(sent.subarray(0, preface.length)).toEqual(preface);
    expect(sent.subarray(preface.length + 3, preface.length + 15).toString("hex")).toBe("040000000000000200000000");
  });

  it("receives a response with headers, data and trailers, after an informational response", async () => {
    const { wire, sendRequest } = connected();
    const { events } = sendRequest();
    await wire.send(
      settings(),
      headers(1, [[":status", "103"]], endHeaders),
      responseHeaders(1),
      data(1, "hi"),
      trailers(1),
    );
    expect(events).toEqual(successEvents);
    expect(wire.errors).toEqual([]);
  });

  it("5.1.2 respects the server's limit of concurrent streams, and opens queued streams in order", async () => {
    const { wire, sendRequest } = connected();
    await wire.send(settings([[3, 1]]));
    const requested = [sendRequest(), sendRequest(), sendRequest()];
    await wire.send();
    expect(wire.of(type.headers).map(({ stream }) => stream)).toEqual([1]);
    requested[1]?.stream.reset(8);
    await wire.send(responseHeaders(1), data(1, "hi"), trailers(1));
    expect(wire.of(type.headers).map(({ stream }) => stream)).toEqual([1, 3]);
    await wire.send(responseHeaders(3), data(3, "hi"), trailers(3));
    expect(requested.map(({ events }) => events)).toEqual([
      successEvents,
      ["closed the stream was cancelled"],
      successEvents,
    ]);
    expect(wire.errors).toEqual([]);
  });

  it("6.8 after GOAWAY, finishes the streams that the server still processes and immediately fails the others", async () => {
    const { wire, client, sendRequest, endings } = connected();
    await wire.send(settings());
    const [first, second] = [sendRequest(), sendRequest()];
    await wire.send(goAway(1));
    expect(second.events).toEqual(["closed the peer ended the connection"]);
    expect(() => client.request(fields)).toThrow("does not accept new requests");
    // A second GOAWAY has no effect, whatever its last stream ID.
    await wire.send(goAway(3), responseHeaders(1), data(1, "hi"), trailers(1));
    expect([first.events, wire.hasEnded]).toEqual([successEvents, true]);
    await wire.leave();
    expect(endings).toHaveLength(1);
  });

  it("6.8 sends GOAWAY when it disconnects, and closes its streams and the connection", async () => {
    const { wire, client, sendRequest } = connected();
    await wire.send(settings());
    const { events } = sendRequest();
    client.shutDown("enough");
    await wire.send();
    expect([events, wire.errors, wire.hasEnded]).toEqual([["closed enough"], ["connection: NO_ERROR"], true]);
  });

  it("8.1 accepts a complete response that is followed by RST_STREAM with NO_ERROR", async () => {
    const { wire, client } = connected();
    const stream = client.request(fields);
    const events: string[] = [];
    stream.listen({
      onData: () => undefined,
      onEnd: () => events.push("end"),
      onDrain: () => undefined,
      onClose: (failure) => events.push(`closed ${failure ?? "cleanly"}`),
    });
    await wire.send(settings(), responseHeaders(1, [], endHeaders | endStream), reset(1, 0));
    expect(events).toEqual(["end", "closed cleanly"]);
  });
});

/** Frames that a server sends on the connection or on stream 1, whose request awaits a response. */
type Rule = readonly [rule: string, frames: readonly Buffer[]];

async function errorsAfter(frames: readonly Buffer[]): Promise<readonly string[]> {
  const { wire, sendRequest } = connected();
  await wire.send(settings());
  const { events } = sendRequest();
  sendRequest();
  for (const each of frames) await wire.send(each);
  expect(events.at(-1)).toMatch(/^closed /);
  const { errors } = wire;
  const isOver = errors.some((error) => error.startsWith("connection"));
  expect(wire.hasEnded).toBe(isOver);
  if (!isOver) {
    await wire.send(responseHeaders(3), trailers(3));
    expect(wire.errors).toEqual(errors);
  }
  return errors;
}

describe("a stream-level violation by the server resets only that stream, with PROTOCOL_ERROR", () => {
  it.each<Rule>([
    ["8.1 DATA before HEADERS", [data(1, "hi")]],
    ["8.1 an informational response that ends the stream", [headers(1, [[":status", "103"]], endHeaders | endStream)]],
    ["8.1 a second set of response headers", [responseHeaders(1), responseHeaders(1)]],
    ["8.1.1 less data than content-length", [responseHeaders(1, [["content-length", "3"]]), data(1, "hi", endStream)]],
    ["8.2 an uppercase name", [responseHeaders(1, [["X-Test", "a"]])]],
    ["8.2.2 a connection-specific header", [responseHeaders(1, [["connection", "close"]])]],
    ["8.3 a request pseudo-header", [responseHeaders(1, [[":path", "/"]])]],
    ["8.3.2 no status", [headers(1, [["x", "a"]], endHeaders)]],
    ["8.3.2 two statuses", [headers(1, [[":status", "200"], [":status", "200"]], endHeaders)]], // biome-ignore format: keeps the case on one line
    ["8.3.2 a non-numeric status", [headers(1, [[":status", "ok"]], endHeaders)]],
    ["8.6 status 101", [headers(1, [[":status", "101"]], endHeaders)]],
    ["6.9 WINDOW_UPDATE with an increment of 0", [windowUpdate(1, 0)]],
  ])("%s", async (_rule, frames) => {
    expect(await errorsAfter(frames)).toEqual(["stream 1: PROTOCOL_ERROR"]);
  });
});

describe("a connection-level violation by the server closes the connection, with PROTOCOL_ERROR", () => {
  it.each<Rule>([
    ["5.1 HEADERS on an idle stream", [responseHeaders(99)]],
    ["5.1.1 HEADERS on a server-initiated stream", [responseHeaders(2)]],
    ["5.1 DATA on an idle stream", [data(99, "hi")]],
    ["6.4 RST_STREAM on an idle stream", [reset(99)]],
    ["6.5.2 SETTINGS_ENABLE_PUSH set to 1", [settings([[2, 1]])]],
    ["6.6 PUSH_PROMISE", [frame({ type: type.push, flags: endHeaders, stream: 1, payload: u32(2) })]],
    ["6.9 WINDOW_UPDATE with an increment of 0", [windowUpdate(0, 0)]],
    ["6.10 CONTINUATION without HEADERS", [frame({ type: type.continuation, flags: endHeaders, stream: 1 })]],
    ["6.8 GOAWAY with a nonzero stream ID", [frame({ type: type.goaway, stream: 1, payload: Buffer.alloc(8) })]],
  ])("%s", async (_rule, frames) => {
    expect(await errorsAfter(frames)).toEqual(["connection: PROTOCOL_ERROR"]);
  });

  it("3.4 a first frame that is not SETTINGS", async () => {
    const { wire, endings } = connected();
    await wire.send(ping);
    expect([wire.errors, wire.hasEnded]).toEqual([["connection: PROTOCOL_ERROR"], true]);
    await wire.leave();
    expect(endings).toEqual(["PROTOCOL_ERROR: the first frame must be SETTINGS"]);
  });
});

describe("frames on a closed stream", () => {
  it("are ignored if the client reset the stream, but their headers are still decoded", async () => {
    const { wire, sendRequest } = connected();
    await wire.send(settings());
    sendRequest().stream.reset(8);
    const { events } = sendRequest();
    const indexedBlock = Buffer.concat([Buffer.of(0x88, 0x40), block([["x-kept", "yes"]]).subarray(1)]);
    await wire.send(
      frame({ type: type.headers, flags: endHeaders, stream: 1, payload: indexedBlock }),
      data(1, "hi"),
      trailers(1),
      frame({ type: type.headers, flags: endHeaders | endStream, stream: 3, payload: Buffer.of(0x88, 0x80 | 62) }),
    );
    expect(events).toEqual(["status 200", "end", "closed cleanly"]);
    expect(wire.errors).toEqual(["stream 1: CANCEL"]);
  });

  it.each([
    ["reset the stream", reset(3)],
    ["excluded the stream in GOAWAY", goAway(1)],
  ])("do not affect other calls if the server %s and then responds anyway", async (_what, end) => {
    const { wire, sendRequest } = connected();
    const { events } = sendRequest();
    sendRequest();
    const late = [responseHeaders(3), data(3, "hi"), windowUpdate(3, 5), trailers(3), reset(3)];
    await wire.send(settings(), end, ...late, responseHeaders(1), data(1, "hi"), trailers(1));
    expect(events).toEqual(successEvents);
  });

  it.each([
    ["data", data(1, "hi")],
    ["headers", responseHeaders(1)],
  ])("are a connection error STREAM_CLOSED if the server ended the stream: %s", async (_what, late) => {
    const { wire, sendRequest } = connected();
    sendRequest();
    await wire.send(settings(), responseHeaders(1), trailers(1), late);
    expect(wire.errors).toEqual(["connection: STREAM_CLOSED"]);
  });
});

describe("a client's pings", () => {
  it("are each acknowledged once, and unrelated acks are ignored", async () => {
    const { wire, client } = connected();
    let acks = 0;
    client.ping(() => (acks += 1));
    await wire.send(settings(), frame({ type: type.ping, flags: ack, payload: Buffer.alloc(8, 7) }));
    expect(acks).toBe(0);
    const [requested] = wire.of(type.ping);
    const reply = frame({ type: type.ping, flags: ack, payload: requested?.payload ?? Buffer.alloc(0) });
    await wire.send(reply, reply);
    expect([acks, wire.errors]).toEqual([1, []]);
  });
});
