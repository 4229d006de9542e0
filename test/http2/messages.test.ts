/** Request validation (RFC 9113, section 8): a malformed request is a stream error and never reaches the handler. */
import { describe, expect, it } from "vitest";
import { block, frame, headers, type, u32 } from "../server/attacks/frames.js";
import {
  data,
  expectError,
  expectServed,
  type Fields,
  flags,
  request,
  requestFields,
  reset,
  serveConnected,
  waitingFields,
} from "./wire.js";

const { endHeaders, endStream } = flags;
const malformed = "stream 1: PROTOCOL_ERROR";

/** Returns the default request fields, with `more` appended and the field `without` removed. */
function fieldsWith(more: Fields, without?: string): Fields {
  return [...requestFields.filter(([name]) => name !== without), ...more];
}

describe("8.1 the frames of a request", () => {
  const trailers = (fields: Fields, own = endHeaders | endStream): Buffer => headers(1, fields, own);
  const open = request(1, requestFields, "more");

  it("headers, data and trailers arrive in this order", async () => {
    const { wire, requests } = await serveConnected();
    await wire.send(open, data(1, "one"), data(1, "two"), trailers([["x-sum", "3"]]));
    expect(requests[0]?.events).toEqual(["data one", "data two", 'end {"x-sum":"3"}', "closed cleanly"]);
    await expectServed(wire);
  });

  it("headers in two frames followed by trailers without data are a valid request", async () => {
    const { wire, requests } = await serveConnected();
    const fields = block(requestFields);
    await wire.send(
      frame({ type: type.headers, stream: 1, payload: fields.subarray(0, 7) }),
      frame({ type: type.continuation, flags: endHeaders, stream: 1, payload: fields.subarray(7) }),
      trailers([["x-sum", "0"]]),
    );
    expect(requests[0]?.events).toEqual(['end {"x-sum":"0"}', "closed cleanly"]);
  });

  it.each<[string, readonly Buffer[]]>([
    ["trailers that do not end the stream", [open, data(1, "one"), trailers([["x-sum", "3"]], endHeaders)]],
    ["8.1 trailers with a pseudo-header", [open, trailers([[":path", "/other"]])]],
    ["8.2.1 trailers with an uppercase name", [open, trailers([["X-Sum", "3"]])]],
    ["8.2.2 trailers with a connection-specific header", [open, trailers([["connection", "close"]])]],
  ])("%s are a stream error PROTOCOL_ERROR", async (_what, frames) => {
    const served = await serveConnected();
    for (const each of frames) await served.wire.send(each);
    await expectError(served, malformed);
    expect(served.requests[0]?.events.at(-1)).toMatch(/^closed .*PROTOCOL_ERROR/);
  });

  it("a response may precede the end of the request, and the client may keep sending", async () => {
    const served = await serveConnected();
    const { wire, requests } = served;
    await wire.send(request(1, waitingFields, "more"));
    requests[0]?.stream.respond([":status", "413"], "end of stream");
    await wire.send(data(1, "more"), data(1, "", endStream));
    await expectError(served, undefined);
  });

  it("a response that needs no more of the request is followed by RST_STREAM with NO_ERROR", async () => {
    const { wire, requests } = await serveConnected();
    await wire.send(request(1, waitingFields, "more"));
    const stream = requests[0]?.stream;
    stream?.refuseRest();
    stream?.respond([":status", "413"]);
    stream?.end(["grpc-status", "8"]);
    await wire.send();
    expect(wire.frames.map((each) => each.type)).toEqual([type.headers, type.headers, type.reset]);
    expect(wire.errors).toEqual(["stream 1: NO_ERROR"]);
  });
});

describe("8.1.1 content-length", () => {
  const announcing = (length: string, ...more: Fields): Buffer =>
    request(1, fieldsWith([["content-length", length], ...more]), "more");

  it.each<[string, readonly Buffer[]]>([
    ["one DATA frame", [announcing("5"), data(1, "hello", endStream)]],
    [
      "two DATA frames and an empty final frame",
      [announcing("5"), data(1, "hel"), data(1, "lo"), data(1, "", endStream)],
    ],
    ["a repeated header with the same value", [announcing("5", ["content-length", "5"]), data(1, "hello", endStream)]],
    ["padding, which does not count", [announcing("1"), data(1, "\u0002h\0\0", flags.padded | endStream)]],
  ])("is valid with %s", async (_what, frames) => {
    const served = await serveConnected();
    for (const each of frames) await served.wire.send(each);
    await expectError(served, undefined);
    expect(served.requests[0]?.events.at(-1)).toBe("closed cleanly");
  });

  it.each<[string, readonly Buffer[]]>([
    ["more than the body", [announcing("6"), data(1, "hello", endStream)]],
    ["less than the body", [announcing("4"), data(1, "hello", endStream)]],
    ["less than a body in two frames", [announcing("4"), data(1, "hel"), data(1, "lo")]],
    ["nonzero, with trailers but no body", [announcing("4"), headers(1, [["x", "y"]], endHeaders | endStream)]],
    ["nonzero, with no body", [request(1, fieldsWith([["content-length", "1"]]))]],
    ["not a number", [announcing("five"), data(1, "hello", endStream)]],
    ["negative", [announcing("-5"), data(1, "hello", endStream)]],
    ["two different values", [announcing("5", ["content-length", "4"]), data(1, "hello", endStream)]],
  ])("is invalid: %s", async (_what, frames) => {
    const served = await serveConnected();
    await served.wire.send(...frames);
    expect(served.requests.flatMap(({ events }) => events)).not.toContain("end");
    await expectError(served, malformed);
  });
});

describe("8.2 and 8.3 fields", () => {
  it.each<[string, Fields]>([
    ["an unknown header", fieldsWith([["x-unknown", ""]])],
    ["whitespace inside a value", fieldsWith([["x", "a b\tc"]])],
    ["non-ASCII bytes in a value", fieldsWith([["x", "\u00e4\u00ff"]])],
    [
      "a repeated header",
      fieldsWith([
        ["x", "a"],
        ["x", "b"],
      ]),
    ],
    ["te: trailers", fieldsWith([["te", "trailers"]])],
    ["8.3.1 no :authority", fieldsWith([], ":authority")],
    [
      "8.2.3 split cookies",
      fieldsWith([
        ["cookie", "a=b"],
        ["cookie", "c=d"],
      ]),
    ],
  ])("are valid: %s", async (_what, fields) => {
    const served = await serveConnected();
    await served.wire.send(request(1, fields));
    await expectError(served, undefined);
    expect(served.requests[0]?.head.rawHeaders).toEqual(fields.flat());
  });

  const method = ["\u003amethod", "POST"] as const;
  it.each<[string, Fields]>([
    ["8.2 an uppercase name", fieldsWith([["X-Test", "a"]])],
    ["8.2.1 an empty name", fieldsWith([["", "a"]])],
    ["8.2.1 a space in a name", fieldsWith([["x y", "a"]])],
    ["8.2.1 a colon in a name", fieldsWith([["x:y", "a"]])],
    ["8.2.1 a control character in a name", fieldsWith([["x\u0001", "a"]])],
    ["8.2.1 a non-ASCII byte in a name", fieldsWith([["x\u00e4", "a"]])],
    ["8.2.1 a line feed in a value", fieldsWith([["x", "a\nb: c"]])],
    ["8.2.1 a carriage return in a value", fieldsWith([["x", "a\rb"]])],
    ["8.2.1 NUL in a value", fieldsWith([["x", "a\0"]])],
    ["8.2.2 connection", fieldsWith([["connection", "keep-alive"]])],
    ["8.2.2 keep-alive", fieldsWith([["keep-alive", "5"]])],
    ["8.2.2 proxy-connection", fieldsWith([["proxy-connection", "keep-alive"]])],
    ["8.2.2 transfer-encoding", fieldsWith([["transfer-encoding", "chunked"]])],
    ["8.2.2 upgrade", fieldsWith([["upgrade", "h2c"]])],
    ["8.2.2 te with a value other than trailers", fieldsWith([["te", "trailers, deflate"]])],
    ["8.3 an unknown pseudo-header", [[":test", "a"], ...requestFields]],
    ["8.3 a response pseudo-header", [[":status", "200"], ...requestFields]],
    ["8.3 pseudo-headers after a regular header", [["x", "a"], ...requestFields]],
    [
      "8.3 only the last pseudo-header after a regular header",
      fieldsWith(
        [
          ["x", "a"],
          [":path", "/"],
        ],
        ":path",
      ),
    ],
    ["8.3.1 no method", fieldsWith([], ":method")],
    ["8.3.1 no scheme", fieldsWith([], ":scheme")],
    ["8.3.1 no path", fieldsWith([], ":path")],
    ["8.3.1 an empty path", [[":path", ""], ...fieldsWith([], ":path")]],
    ["8.3.1 two methods", [method, ...requestFields]],
    ["8.3.1 two schemes", [[":scheme", "http"], ...requestFields]],
    ["8.3.1 two paths", [[":path", "/"], ...requestFields]],
    ["8.3.1 two authorities", [[":authority", "localhost"], ...requestFields]],
    ["8.3.1 no fields", []],
    ["8.5 CONNECT with a path", [[":method", "CONNECT"], ...fieldsWith([], ":method")]],
    ["8.5 CONNECT without an authority", [[":method", "CONNECT"]]],
  ])("are malformed: %s", async (_what, fields) => {
    const served = await serveConnected();
    await served.wire.send(request(1, fields));
    await expectError(served, malformed);
    // The only request that reached the handler is the one that checks that the connection still works.
    expect(served.requests).toHaveLength(1);
  });

  it("10.5.1 are accepted up to the advertised header list size, with 32 bytes of overhead each", async () => {
    const own = requestFields.reduce((sum, [name, value]) => sum + name.length + value.length + 32, 0);
    const served = await serveConnected({ headerListBytesMax: own + 1000 * 40 });
    const many = Array.from({ length: 1001 }, (_, at): [string, string] => [`x-${1000 + at}`, "yy"]);
    await served.wire.send(request(1, fieldsWith(many.slice(1))), request(3, fieldsWith(many)));
    expect(served.requests.map(({ head }) => head.rawHeaders.length / 2)).toEqual([requestFields.length + 1000]);
    await expectError(served, "stream 3: ENHANCE_YOUR_CALM");
  });

  it("10.5.1 above the header list size are a stream error, also in trailers", async () => {
    const served = await serveConnected({ headerListBytesMax: 1000 });
    const long: Fields = [["x", "y".repeat(1000)]];
    await served.wire.send(request(1, fieldsWith(long)));
    await served.wire.send(request(3, requestFields, "more"), headers(3, long, endHeaders | endStream));
    expect(served.wire.errors).toEqual(["stream 1: ENHANCE_YOUR_CALM", "stream 3: ENHANCE_YOUR_CALM"]);
    await expectServed(served.wire);
  });
});

describe("10.5 headers of many streams", () => {
  it("are refused when their total memory exceeds the limit, until some streams close", async () => {
    const served = await serveConnected({ concurrentStreamsMax: 10_000 });
    const { wire, requests } = served;
    const fields = [...waitingFields, ["x", "y".repeat(16_000)] as const];
    let next = 1;
    for (; wire.errors.length === 0 && next < 20_000; next += 200) {
      await wire.send(...Array.from({ length: 100 }, (_, at) => request(next + 2 * at, fields)));
    }
    // The limit is 64 MiB, and each stream takes a little over 16 KB.
    expect(requests.length).toBeGreaterThan(2000);
    expect(requests.length).toBeLessThan(4200);
    expect(new Set(wire.errors.map((error) => error.split(": ")[1]))).toEqual(new Set(["REFUSED_STREAM"]));
    await wire.send(...requests.slice(0, 10).map(({ stream }) => reset(stream.id)));
    await expectServed(wire, next);
  });
});

describe("8.4 a pushed stream", () => {
  it("from a client is a connection error PROTOCOL_ERROR", async () => {
    const served = await serveConnected();
    const payload = Buffer.concat([u32(2), block(requestFields)]);
    await served.wire.send(
      request(1, waitingFields),
      frame({ type: type.push, flags: endHeaders, stream: 1, payload }),
    );
    await expectError(served, "connection: PROTOCOL_ERROR");
  });
});
