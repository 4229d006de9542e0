/** Unit tests for the small parts of the gRPC server: framing, headers, the method table, the ping guard and the request queue. */

import { describe, expect, it } from "vitest";
import { PutRequest, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { percentEncode } from "../../../proto/percent-encoding.js";
import {
  decodeMessage,
  encodeFrame,
  frameChunks,
  frameHeaderBytes,
  isText,
  MessageReader,
  parseMetadata,
  parseTimeoutMs,
  writeFrameHeader,
} from "../../../src/grpc/frames.js";
import { toBytes } from "../../../src/http2/outgoing-bytes.js";
import { methodTable } from "../../../src/server/grpc-methods.js";
import { PingGuard } from "../../../src/serving/grpc/connection.js";
import { RequestQueue } from "../../../src/serving/grpc/request-queue.js";
import { splitPath } from "../../../src/serving/grpc/types.js";
import { frame } from "./harness.js";

describe("a response that was encoded in chunks", () => {
  it("is sent in one gRPC frame", () => {
    const chunks = ["one", "", "three"].map((text) => Buffer.from(text));
    expect(Buffer.concat(frameChunks(chunks).map(toBytes))).toEqual(frame(Buffer.from("onethree")));
  });

  it("is rejected if it exceeds the maximum message size", () => {
    const chunk = new Uint8Array(2 ** 20);
    const refused = { code: 8, message: "grpc: trying to send message larger than max (2147483648 vs. 2147483647)" };
    expect(() => frameChunks(Array.from({ length: 2048 }, () => chunk))).toThrow(expect.objectContaining(refused));
  });
});

describe("headers", () => {
  it.each([
    ["1H", 3_600_000],
    ["2M", 120_000],
    ["3S", 3000],
    ["4m", 4],
    ["5u", 0.005],
    ["6n", 0.000006],
    ["99999999S", 99_999_999_000],
  ])("parse the timeout %s as %d ms", (header, ms) => {
    expect(parseTimeoutMs(header)).toBeCloseTo(ms, 9);
  });

  it.each(["", "1", "H", "1s", "-1S", "123456789S", "1 S", "1.5S"])("reject the malformed timeout %j", (header) => {
    expect(parseTimeoutMs(header)).toBeUndefined();
  });

  it("percent-encode characters that a header cannot hold", () => {
    expect(percentEncode("etcdserver: ~plain!")).toBe("etcdserver: ~plain!");
    expect(percentEncode("50% \u00e9\n")).toBe("50%25 %C3%A9%0A");
  });

  it("become metadata in order, without the protocol's own headers", () => {
    const raw = [":path", "/", "Token", "a", "content-type", "x", "te", "trailers", "token", "b", "grpc-timeout", "1S"];
    expect([...parseMetadata(raw)]).toEqual([["token", ["a", "b"]]]);
  });

  it("are checked for valid UTF-8", () => {
    expect(isText("3.7")).toBe(true);
    expect(isText(Buffer.from("\u00e9").toString("latin1"))).toBe(true);
    expect(isText("\u00ff")).toBe(false);
  });
});

describe("a path", () => {
  it.each([
    ["/a.B/C", { service: "a.B", name: "C" }],
    ["/a/b/C", { service: "a/b", name: "C" }],
    ["a.B/C", undefined],
    ["/C", undefined],
    ["", undefined],
  ])("%s", (path, parts) => {
    expect(splitPath(path)).toEqual(parts);
  });
});

describe("the method table", () => {
  it("holds every method of all services once", () => {
    const names = [
      "kv",
      "watch",
      "lease",
      "cluster",
      "maintenance",
      "auth",
      "lock",
      "election",
      "health",
      "times",
      "trust",
      "backup",
      "clients",
      "move",
      "space",
    ];
    const table = methodTable(Object.fromEntries(names.map((name) => [name, {}])) as never);
    const counts: Record<string, number> = {};
    for (const path of table.keys()) {
      const { service = "" } = splitPath(path) ?? {};
      counts[service] = (counts[service] ?? 0) + 1;
    }
    expect(counts).toEqual({
      "etcdserverpb.KV": 6,
      "etcdserverpb.Watch": 1,
      "etcdserverpb.Lease": 5,
      "etcdserverpb.Cluster": 5,
      "etcdserverpb.Maintenance": 8,
      "etcdserverpb.Auth": 17,
      "v3lockpb.Lock": 2,
      "v3electionpb.Election": 5,
      "grpc.health.v1.Health": 2,
      "litecdpb.Times": 2,
      "litecdpb.Trust": 6,
      "litecdpb.Backup": 1,
      "litecdpb.Clients": 1,
      "litecdpb.Move": 1,
      "litecdpb.Space": 1,
    });
  });
});

function reader(): MessageReader {
  return new MessageReader({ encoding: undefined, bytesMax: 100 });
}

describe("the message reader", () => {
  it("reads the same messages however the bytes are chunked", () => {
    const messages = ["", "a", "x".repeat(100), "bc"].map((text) => Buffer.from(text));
    const whole = Buffer.concat(messages.map((message) => frame(message)));
    for (let size = 1; size <= whole.length; size += 1) {
      const cut = reader();
      const found: string[] = [];
      for (let at = 0; at < whole.length; at += size) {
        cut.push(whole.subarray(at, at + size));
        for (let bytes = cut.next(); bytes !== undefined; bytes = cut.next()) found.push(Buffer.from(bytes).toString());
      }
      expect(found).toEqual(messages.map(String));
      expect(cut.bufferedBytes).toBe(0);
    }
  });

  it("rejects a message over the limit from its header alone, and accepts one at the limit", () => {
    const tooLong = reader();
    tooLong.push(frame(Buffer.alloc(101)).subarray(0, 5));
    const message = "grpc: received message larger than max (101 vs. 100)";
    expect(() => tooLong.next()).toThrow(expect.objectContaining({ code: 8, message }));
    const longest = reader();
    longest.push(frame(Buffer.alloc(100)));
    expect(longest.next()?.length).toBe(100);
  });

  it("rejects a compressed message if no encoding was declared", () => {
    const compressed = reader();
    compressed.push(Buffer.of(1, 0, 0, 0, 2, 97, 98));
    expect(() => compressed.next()).toThrow(expect.objectContaining({ name: "WireError", code: 13 }));
  });
});

describe("a frame allocated with space for its header", () => {
  it("gets a one-byte flag and a four-byte length", () => {
    const frameOfSevens = writeFrameHeader(Buffer.alloc(frameHeaderBytes + 258, 7));
    expect([...frameOfSevens.subarray(0, frameHeaderBytes + 1)]).toEqual([0, 0, 0, 1, 2, 7]);
  });
});

describe("the codec", () => {
  it("writes flag, length and message, even after an error or a long message", () => {
    const long = encodeFrame(PutRequest, PutRequest.fromPartial({ value: Buffer.alloc(2_000_000, 7) }));
    expect(Buffer.from(long).readUInt32BE(1)).toBe(long.length - 5);
    const bad = RangeResponse.fromPartial({ count: 1n << 70n });
    expect(() => encodeFrame(RangeResponse, bad)).toThrow("too large");
    const frameOfA = encodeFrame(PutRequest, PutRequest.fromPartial({ key: Buffer.from("a") }));
    expect(Buffer.from(frameOfA).toString("hex")).toBe("00000000030a0161");
  });

  it("decodes bytes fields as views of the input, without copying", () => {
    const bytes = new Uint8Array(Buffer.from("0a0161", "hex"));
    const { key } = decodeMessage(PutRequest, bytes);
    expect(Buffer.from(key).toString()).toBe("a");
    expect(key.buffer).toBe(bytes.buffer);
  });
});

describe("the ping guard", () => {
  it("tolerates two pings above the allowed rate, but not a third", () => {
    const guard = new PingGuard(5000);
    const verdicts = [0, 100, 200, 300].map((atMs) => guard.ping({ nowMs: atMs, activeCalls: 1, sentFrames: 0 }));
    expect(verdicts).toEqual(["fine", "fine", "fine", "too many"]);
  });

  it("allows one ping per minimum interval while a call is active", () => {
    const guard = new PingGuard(5000);
    for (let ping = 0; ping < 50; ping += 1)
      expect(guard.ping({ nowMs: ping * 5000, activeCalls: 1, sentFrames: 0 })).toBe("fine");
  });

  it("allows only one ping per two hours without an active call", () => {
    const guard = new PingGuard(5000);
    const verdicts = [0, 5000, 10_000, 15_000].map((atMs) =>
      guard.ping({ nowMs: atMs, activeCalls: 0, sentFrames: 0 }),
    );
    expect(verdicts).toEqual(["fine", "fine", "fine", "too many"]);
    const slow = new PingGuard(5000);
    for (let ping = 0; ping < 10; ping += 1)
      expect(slow.ping({ nowMs: ping * 7_200_000, activeCalls: 0, sentFrames: 0 })).toBe("fine");
  });

  it("resets its count when the server has sent response frames", () => {
    const guard = new PingGuard(5000);
    for (let ping = 0; ping < 50; ping += 1) {
      expect(guard.ping({ nowMs: ping, activeCalls: 1, sentFrames: Math.floor(ping / 3) })).toBe("fine");
    }
  });
});

function requestQueue() {
  const calls: string[] = [];
  const flowControl = { pause: () => void calls.push("pause"), resume: () => void calls.push("resume") };
  return { box: new RequestQueue<number>(flowControl), calls };
}

describe("the request queue", () => {
  it("delivers requests that were pushed before and after next() was called", async () => {
    const { box } = requestQueue();
    box.push(1);
    const [first, second] = [box.next(), box.next()];
    box.push(2);
    expect([await first, await second]).toEqual([
      { value: 1, done: false },
      { value: 2, done: false },
    ]);
  });

  it("ends after delivering its buffered requests", async () => {
    const { box } = requestQueue();
    box.push(1);
    box.end();
    const got: number[] = [];
    for await (const request of box) got.push(request);
    expect(got).toEqual([1]);
  });

  it("fails immediately when the call is aborted, and drops buffered requests", async () => {
    const { box } = requestQueue();
    box.push(1);
    box.fail(new Error("gone"));
    await expect(box.next()).rejects.toThrow("gone");
    box.push(2);
    await expect(box.next()).rejects.toThrow("gone");
  });

  it("pauses at 64 and resumes when empty", async () => {
    const { box, calls } = requestQueue();
    for (let request = 0; request < 63; request += 1) box.push(request);
    expect(calls).toEqual([]);
    box.push(63);
    box.push(64); // already in flight when the stream paused
    expect(calls).toEqual(["pause"]);
    for (let request = 0; request < 64; request += 1) expect((await box.next()).value).toBe(request);
    expect(calls).toEqual(["pause"]);
    expect((await box.next()).value).toBe(64);
    expect(calls).toEqual(["pause", "resume"]);
  });

  it("discards the remaining requests when the reader stops", async () => {
    const { box, calls } = requestQueue();
    for (let request = 0; request < 64; request += 1) box.push(request);
    for await (const request of box) if (request === 0) break;
    box.push(99);
    expect(calls).toEqual(["pause", "resume"]);
    expect(await box.next()).toEqual({ value: undefined, done: true });
  });
});
