/** Conformance: responses of the gRPC port to malformed requests that no client library would send. */

import { connect, constants } from "node:http2";
import { createConnection } from "node:net";
import { gzipSync } from "node:zlib";
import { expect } from "vitest";
import { RangeRequest, RangeResponse } from "../../proto/gen/etcd/rpc.js";
import { Code } from "../../proto/status.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { frame, grpcCall, http2Call } from "./http2-call.js";

const RANGE = "/etcdserverpb.KV/Range";

function encodeRange(t: Context): Buffer {
  return Buffer.from(RangeRequest.encode(RangeRequest.fromPartial(t.everything)).finish());
}

/** Asserts that the member still serves requests. */
async function expectServing(t: Context): Promise<void> {
  await t.put("alive");
  expect((await t.get("alive")).count).toBe(1n);
}

conformance("gRPC transport: service and method names", (test) => {
  for (const [path, message] of [
    ["/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"],
    ["/etcdserverpb.KV/range", "unknown method range for service etcdserverpb.KV"],
    ["/etcdserverpb.Nope/Range", "unknown service etcdserverpb.Nope"],
    ["/pkg.Svc/Do", "unknown service pkg.Svc"],
    ["/a/etcdserverpb.KV/Range", "unknown service a/etcdserverpb.KV"],
    [
      "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
      "unknown service grpc.reflection.v1alpha.ServerReflection",
    ],
    ["/nope", 'malformed method name: "/nope"'],
  ] as const) {
    test(`${path} is UNIMPLEMENTED`, async (t) => {
      const reply = await grpcCall(t.server.endpoint, path, { message: encodeRange(t) });
      expect([reply.httpStatus, reply.code, reply.message]).toEqual([200, Code.UNIMPLEMENTED, message]);
      await expectServing(t);
    });
  }
});

conformance("gRPC transport: a path without a leading slash", (test) => {
  test("is not routed", async (t) => {
    const call = grpcCall(t.server.endpoint, "etcdserverpb.KV/Range", { message: encodeRange(t) });
    const rejection = { code: Code.UNIMPLEMENTED, message: 'malformed method name: "etcdserverpb.KV/Range"' };
    expect(await call).toMatchObject(rejection);
    await expectServing(t);
  });
});

conformance("gRPC transport: content type and method", (test) => {
  for (const [name, headers, text] of [
    ["none", {}, 'invalid gRPC request content-type ""'],
    ["JSON", { "content-type": "application/json" }, 'invalid gRPC request content-type "application/json"'],
  ] as const) {
    test(`content type ${name} gets 415 with grpc-status 3`, async (t) => {
      const reply = await http2Call(
        t.server.endpoint,
        { ":method": "POST", ":path": RANGE, ...headers },
        frame(encodeRange(t)),
      );
      expect([reply.httpStatus, reply.code, reply.message]).toEqual([415, Code.INVALID_ARGUMENT, text]);
    });
  }

  test("a plaintext HTTP/2 request for /version is routed to gRPC and gets 415", async (t) => {
    const headers = { ":method": "GET", ":path": "/version" };
    const reply = await http2Call(t.server.endpoint, headers, Buffer.alloc(0));
    expect([reply.httpStatus, reply.code]).toEqual([415, Code.INVALID_ARGUMENT]);
  });

  test("accepts application/grpc+proto", async (t) => {
    const headers = { "content-type": "application/grpc+proto" };
    const reply = await grpcCall(t.server.endpoint, RANGE, { message: encodeRange(t), headers });
    expect([reply.httpStatus, reply.code]).toEqual([200, Code.OK]);
  });

  test("rejects methods other than POST", async (t) => {
    const headers = { ":method": "GET" };
    const reply = await grpcCall(t.server.endpoint, RANGE, { message: encodeRange(t), headers });
    expect(reply.httpStatus).toBe(405);
    expect(reply.code).not.toBe(Code.OK);
  });

  test("accepts a gzip-compressed message", async (t) => {
    await t.put("a", "v");
    const reply = await grpcCall(t.server.endpoint, RANGE, {
      body: frame(gzipSync(encodeRange(t)), 1),
      headers: { "grpc-encoding": "gzip", "grpc-accept-encoding": "identity" },
    });
    expect(reply.code).toBe(Code.OK);
  });

  test("an unknown encoding is UNIMPLEMENTED", async (t) => {
    const reply = await grpcCall(t.server.endpoint, RANGE, {
      body: frame(encodeRange(t), 1),
      headers: { "grpc-encoding": "weird" },
    });
    expect(reply.code).toBe(Code.UNIMPLEMENTED);
  });

  test("a message flagged as compressed without grpc-encoding is INTERNAL", async (t) => {
    const reply = await grpcCall(t.server.endpoint, RANGE, { body: frame(encodeRange(t), 1) });
    expect(reply.code).toBe(Code.INTERNAL);
  });
});

conformance("gRPC transport: messages", (test) => {
  for (const [name, message] of [
    ["a length past the end of the message", [0x0a, 5, 0x61]],
    ["a truncated varint", [0xff, 0xff, 0xff]],
    ["a truncated field", [0x0a]],
    ["an illegal field number", [0x00, 1]],
    ["a varint of eleven bytes", [0x18, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1]],
  ] as const) {
    test(`${name} is INTERNAL and the member keeps serving`, async (t) => {
      const reply = await grpcCall(t.server.endpoint, RANGE, { message: Buffer.from(message) });
      expect(reply.code).toBe(Code.INTERNAL);
      expect(reply.message).toMatch(/^grpc: error unmarshalling request: /);
      await expectServing(t);
    });
  }

  test("rejects a field with the wrong wire type", async (t) => {
    const reply = await grpcCall(t.server.endpoint, RANGE, { message: Buffer.from([0x08, 1]) });
    // protobuf skips it as an unknown field, which leaves the key empty, while etcd's decoder fails. Both end in an error.
    expect([Code.INTERNAL, Code.INVALID_ARGUMENT]).toContain(reply.code);
    await expectServing(t);
  });

  test("an unknown field is skipped", async (t) => {
    await t.put("a", "v");
    const message = Buffer.concat([encodeRange(t), Buffer.from([0xf8, 0x07, 1])]);
    const reply = await grpcCall(t.server.endpoint, RANGE, { message });
    expect(reply.code).toBe(Code.OK);
    const { kvs } = RangeResponse.decode(reply.body.subarray(5));
    expect(t.names(kvs)).toEqual(["a"]);
  });

  test("uses the last value of a field that occurs twice", async (t) => {
    await t.putAll("a", "b");
    const again = Buffer.from(RangeRequest.encode(RangeRequest.fromPartial({ key: t.key("b") })).finish());
    const first = Buffer.from(RangeRequest.encode(RangeRequest.fromPartial({ key: t.key("a") })).finish());
    const reply = await grpcCall(t.server.endpoint, RANGE, { message: Buffer.concat([first, again]) });
    expect(t.names(RangeResponse.decode(reply.body.subarray(5)).kvs)).toEqual(["b"]);
  });

  test("a call without a message fails", async (t) => {
    const reply = await grpcCall(t.server.endpoint, RANGE, { body: Buffer.alloc(0) });
    expect(reply.code).not.toBe(Code.OK);
    expect(reply.code).toBeDefined();
    await expectServing(t);
  });

  test("a truncated frame fails", async (t) => {
    const reply = await grpcCall(t.server.endpoint, RANGE, { body: frame(encodeRange(t)).subarray(0, 7) });
    expect(reply.code).not.toBe(Code.OK);
    expect(reply.code).toBeDefined();
    await expectServing(t);
  });

  test("an undecodable message on a watch stream ends only that stream", async (t) => {
    const watch = await t.watch();
    const reply = await grpcCall(t.server.endpoint, "/etcdserverpb.Watch/Watch", { message: Buffer.from([0x0a, 9]) });
    expect(reply.code).not.toBe(Code.OK);
    await t.put("a", "v");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=v @1"]);
  });

  for (const [name, bytes] of [
    ["bytes of no known protocol", Buffer.from("\x00\x01\x02 hello\r\n\r\n")],
    [
      "an HTTP/2 preface and then garbage",
      Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xffgarbage", "latin1"),
    ],
    ["a truncated HTTP/1 request", Buffer.from("GET /heal")],
    ["nothing", Buffer.alloc(0)],
  ] as const) {
    test(`keeps serving after a connection that sends ${name}`, async (t) => {
      const [host, port] = t.server.endpoint.split(":");
      const socket = createConnection({ host: host ?? "", port: Number(port) });
      const closed = new Promise<void>((resolve) => socket.once("close", () => resolve()));
      socket.on("error", () => undefined);
      socket.resume();
      socket.end(bytes);
      await expectServing(t);
      socket.destroy();
      await closed;
      await expectServing(t);
    });
  }
});

/** Pings an idle connection continuously and resolves with the server's GOAWAY code and debug data. */
function pingUntilClosed(endpoint: string): Promise<{ code: number; text: string }> {
  return new Promise((resolve, reject) => {
    const session = connect(`http://${endpoint}`);
    let count = 0;
    const ping = (): void => {
      count += 1;
      if (count > 20) reject(new Error("the server acknowledged 20 pings without sending GOAWAY"));
      else if (!session.destroyed) session.ping((error) => (error === null ? ping() : undefined));
    };
    session.once("goaway", (code, _, data) => {
      resolve({ code, text: Buffer.from(data ?? []).toString() });
      session.destroy();
    });
    session.on("error", () => undefined);
    session.once("connect", ping);
  });
}

conformance("gRPC transport: keepalive", (test) => {
  test("too many pings on an idle connection end it with ENHANCE_YOUR_CALM", async (t) => {
    const { NGHTTP2_ENHANCE_YOUR_CALM } = constants;
    expect(await pingUntilClosed(t.server.endpoint)).toEqual({
      code: NGHTTP2_ENHANCE_YOUR_CALM,
      text: "too_many_pings",
    });
    await expectServing(t);
  });
});

conformance("gRPC transport: metadata", (test) => {
  test("calls with hasleader=true succeed while there is a leader", async (t) => {
    const extras = { metadata: { hasleader: "true" } };
    await t.client.put({ key: t.key("a") }, extras);
    expect((await t.client.range({ key: t.key("a") }, extras)).count).toBe(1n);
    expect((await t.client.memberList({}, extras)).members).toHaveLength(1);
  });

  test("other values of hasleader are ignored", async (t) => {
    expect((await t.client.range({ key: t.key("a") }, { metadata: { hasleader: "1" } })).count).toBe(0n);
  });

  test("accepts client-api-version and unknown keys", async (t) => {
    const metadata = { "client-api-version": "3.7", "x-anything": "goes" };
    expect((await t.client.range({ key: t.key("a") }, { metadata })).count).toBe(0n);
  });

  test("an expired deadline fails the call", async (t) => {
    const call = t.client.lock({ name: t.key("l"), lease: await t.grant() }, { timeoutMs: -1 });
    await expect(call).rejects.toMatchObject({ code: Code.DEADLINE_EXCEEDED });
  });

  test("100 concurrent calls on one connection all complete", async (t) => {
    const replies = await Promise.all(Array.from({ length: 100 }, (_, index) => t.put(`k${index}`)));
    expect(new Set(replies.map(({ header }) => header?.revision)).size).toBe(100);
  });
});
