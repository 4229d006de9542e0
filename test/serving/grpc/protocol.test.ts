/** The gRPC wire protocol as etcd's clients expect it: framing, statuses, error messages and limits. */
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { PutResponse, SnapshotResponse } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { InvariantError } from "../../../src/base/invariant.js";
import { flag, grpcFields, headers, frame as http2Frame, RawConnection, type } from "../../server/attacks/frames.js";
import { startEtcd } from "../../support/real-etcd.js";
import {
  callOnce,
  decodePutResponse,
  frame,
  type Harness,
  putBytes,
  putPath,
  type RawRequest,
  startRpc,
  statusOf,
} from "./harness.js";

const header = { clusterId: 1n, memberId: 2n, revision: 3n, raftTerm: 4n };
const watchPath = "/etcdserverpb.Watch/Watch";

let server: Harness;
let received: Uint8Array[] = [];

beforeAll(async () => {
  server = await startRpc({
    kv: {
      put: async ({ value }) => {
        received.push(value);
        return PutResponse.fromPartial({ header });
      },
      range: async () => {
        throw new WireError(status.FutureRev);
      },
      deleteRange: async () => {
        throw new Error("ünexpected: 100% wrong");
      },
      compact: async () => {
        throw new InvariantError("cannot be", {});
      },
    },
    watch: {
      watch: async function* (requests) {
        for await (const request of requests) if (request === undefined) yield undefined as never;
      },
    },
    maintenance: {
      snapshot: async function* (): AsyncGenerator<SnapshotResponse> {
        yield SnapshotResponse.fromPartial({});
      },
    },
  });
});

afterAll(async () => {
  await server[Symbol.asyncDispose]();
});

type BadRequest = [what: string, request: RawRequest, httpStatus: number, response: string];

const badTimeout = (timeout: string, why: string): BadRequest => [
  `a deadline of "${timeout}"`,
  { headers: { "grpc-timeout": timeout } },
  400,
  `13 malformed grpc-timeout: ${why}`,
];

/** Bad requests, with the HTTP status, gRPC status and message that both litecd and a real etcd return. */
const badRequests: readonly BadRequest[] = [
  ["an unknown method", { path: "/etcdserverpb.KV/Nope" }, 200, "12 unknown method Nope for service etcdserverpb.KV"],
  ["an unknown service", { path: "/a.B/C" }, 200, "12 unknown service a.B"],
  ["a malformed path", { path: "/x" }, 200, '12 malformed method name: "/x"'],
  ["no content type", { headers: { "content-type": undefined } }, 415, '3 invalid gRPC request content-type ""'],
  [
    "a wrong content type",
    { headers: { "content-type": "application/grpc-web" } },
    415,
    '3 invalid gRPC request content-type "application/grpc-web"',
  ],
  [
    "a wrong HTTP method",
    { headers: { ":method": "PUT" } },
    405,
    '13 Received a HEADERS frame with :method "PUT" which should be POST',
  ],
  [
    "an unknown encoding",
    { headers: { "grpc-encoding": "foo" } },
    200,
    '12 grpc: Decompressor is not installed for grpc-encoding "foo"',
  ],
  [
    "compression without an encoding",
    { body: [frame(putBytes(), 1)] },
    200,
    "13 grpc: compressed flag set with identity or empty encoding",
  ],
  ["an unknown frame flag", { body: [frame(putBytes(), 7)] }, 200, "13 grpc: received unexpected payload format 7"],
  [
    "a message that inflates beyond the limit",
    { headers: { "grpc-encoding": "gzip" }, body: [frame(gzipSync(Buffer.alloc(3_000_000)), 1)] },
    200,
    "8 grpc: received message after decompression larger than max 2097152",
  ],
  ["a truncated message", { body: [frame(putBytes()).subarray(0, 8)] }, 200, "2 unexpected EOF"],
  ["no message", { body: [] }, 200, "2 EOF"],
  [
    "a message one byte over the limit",
    { body: [frame(Buffer.alloc(2_097_153))] },
    200,
    "8 grpc: received message larger than max (2097153 vs. 2097152)",
  ],
  [
    "only the header of a huge message",
    { body: [Buffer.from("00ffffffff", "hex")], end: false },
    200,
    "8 grpc: received message larger than max (4294967295 vs. 2097152)",
  ],
  [
    "a truncated field",
    { body: [frame(Buffer.from("0a05", "hex"))] },
    200,
    "13 grpc: error unmarshalling request: unexpected EOF",
  ],
  ["an expired deadline", { headers: { "grpc-timeout": "0n" } }, 200, "4 context deadline exceeded"],
  badTimeout("", 'transport: timeout string is too short: ""'),
  badTimeout("S", 'transport: timeout string is too short: "S"'),
  badTimeout("123456789S", 'transport: timeout string is too long: "123456789S"'),
  badTimeout("abc", 'transport: timeout unit is not recognized: "abc"'),
  badTimeout("1\u00e9", 'transport: timeout unit is not recognized: "1\\xe9"'),
  badTimeout("-1S", 'strconv.ParseUint: parsing "-1": invalid syntax'),
  badTimeout("1.5S", 'strconv.ParseUint: parsing "1.5": invalid syntax'),
  [
    "a malformed deadline together with a wrong HTTP method",
    { headers: { "grpc-timeout": "5", ":method": "PUT" } },
    400,
    '13 malformed grpc-timeout: transport: timeout string is too short: "5"',
  ],
  [
    "a bad message on a stream",
    { path: watchPath, body: [frame(Buffer.from("0aff", "hex"))] },
    200,
    "13 grpc: failed to unmarshal the received message: unexpected EOF",
  ],
  [
    "a truncated message on a stream",
    { path: watchPath, body: [frame(putBytes()).subarray(0, 7)] },
    200,
    "13 unexpected EOF",
  ],
  [
    "a server-streaming call without a request",
    { path: "/etcdserverpb.Maintenance/Snapshot", body: [] },
    200,
    "13 cardinality violation: received no request message from non-client-streaming RPC",
  ],
];

describe("bad requests", () => {
  it.each(badRequests)("%s", async (_what, request, httpStatus, response) => {
    const got = await callOnce(server.url, request);
    expect([got.httpStatus, statusOf(got)]).toEqual([httpStatus, response]);
    expect(got.contentType).toBe("application/grpc");
    expect(got.rstCode).toBe(0);
  });

  // Only the start of these messages is compared, because the rest differs from etcd's.
  it.each([
    ["an invalid tag", { body: [frame(Buffer.from("0000", "hex"))] }, 200, "13 grpc: error unmarshalling request: "],
    [
      "an invalid wire type",
      { body: [frame(Buffer.from("07", "hex"))] },
      200,
      "13 grpc: error unmarshalling request: ",
    ],
    [
      "invalid gzip",
      { headers: { "grpc-encoding": "gzip" }, body: [frame(putBytes(), 1)] },
      200,
      "13 grpc: failed to decompress the message: ",
    ],
  ])("%s", async (_what, request, httpStatus, response) => {
    const got = await callOnce(server.url, request);
    expect(got.httpStatus).toBe(httpStatus);
    expect(statusOf(got).slice(0, response.length)).toBe(response);
  });

  it("leave the server working", async () => {
    expect(statusOf(await callOnce(server.url))).toBe("0");
  });
});

describe("a real etcd", () => {
  it("responds to bad requests with the same statuses and messages", async () => {
    await using etcd = await startEtcd();
    for (const [what, request, httpStatus, response] of badRequests) {
      const got = await callOnce(`http://${etcd.endpoint}`, request);
      expect([what, got.httpStatus, statusOf(got)]).toEqual([what, httpStatus, response]);
    }
  });
});

describe("a unary call", () => {
  it("gets headers, one message and trailers", async () => {
    const response = await callOnce(server.url);
    expect(response).toMatchObject({
      httpStatus: 200,
      contentType: "application/grpc",
      grpcStatus: "0",
      grpcMessage: "",
    });
    expect(decodePutResponse(response).header).toEqual(header);
  });

  it("gets a response even if the caller never half-closes", async () => {
    const response = await callOnce(server.url, { end: false });
    expect(statusOf(response)).toBe("0");
    expect(decodePutResponse(response).header?.revision).toBe(3n);
  });

  it("uses the first of several messages", async () => {
    received = [];
    const body = [frame(putBytes(Buffer.from("1"))), frame(putBytes(Buffer.from("2")))];
    expect(statusOf(await callOnce(server.url, { body }))).toBe("0");
    expect(received.map((value) => Buffer.from(value).toString())).toEqual(["1"]);
  });

  it("is reassembled however it was chunked", async () => {
    received = [];
    const value = Buffer.alloc(300_000, "abc");
    const whole = frame(putBytes(value));
    const chunks = [1, 4, 5, 6, 70_000, 299_999].map((end, at, ends) => whole.subarray(ends[at - 1] ?? 0, end));
    const response = await callOnce(server.url, { body: [...chunks, whole.subarray(299_999)] });
    expect(statusOf(response)).toBe("0");
    expect(Buffer.compare(received[0] ?? new Uint8Array(), value)).toBe(0);
  });

  it("may be exactly as long as the limit", async () => {
    received = [];
    const bare = putBytes(Buffer.alloc(2_000_000)).length - 2_000_000;
    const body = [frame(putBytes(Buffer.alloc(2_097_152 - bare)))];
    expect(body[0]?.length).toBe(2_097_152 + 5);
    expect(statusOf(await callOnce(server.url, { body }))).toBe("0");
    expect(received[0]?.length).toBe(2_097_152 - bare);
  });

  it("may be compressed", async () => {
    received = [];
    const body = [frame(gzipSync(putBytes(Buffer.from("small"))), 1)];
    expect(statusOf(await callOnce(server.url, { body, headers: { "grpc-encoding": "gzip" } }))).toBe("0");
    expect(Buffer.from(received[0] ?? []).toString()).toBe("small");
  });

  it.each(["application/grpc+proto", "application/grpc;charset=utf-8", "Application/GRPC"])(
    "may have the content type %s",
    async (contentType) => {
      expect(statusOf(await callOnce(server.url, { headers: { "content-type": contentType } }))).toBe("0");
    },
  );

  it("may capitalize the value of the te header", async () => {
    using raw = new RawConnection(server.port).greet();
    const fields = grpcFields(putPath).map(([name, value]) => [name, name === "te" ? "Trailers" : value] as const);
    raw.send(
      headers(1, fields, flag.endHeaders),
      http2Frame({ type: type.data, flags: flag.endStream, stream: 1, payload: frame(putBytes()) }),
    );
    await expect.poll(() => raw.frames.some(({ stream }) => stream === 1)).toBe(true);
    expect(raw.resetCode(1)).toBeUndefined();
  });

  it("fails with the status that its handler throws", async () => {
    const response = await callOnce(server.url, { path: "/etcdserverpb.KV/Range", body: [frame(new Uint8Array())] });
    expect(statusOf(response)).toBe("11 etcdserver: mvcc: required revision is a future revision");
    expect(response.body.length).toBe(0);
  });

  it("fails with UNKNOWN and the percent-encoded message of any other error", async () => {
    const response = await callOnce(server.url, {
      path: "/etcdserverpb.KV/DeleteRange",
      body: [frame(new Uint8Array())],
    });
    expect(statusOf(response)).toBe("2 %C3%BCnexpected: 100%25 wrong");
    expect(server.fatal).toEqual([]);
  });

  it("reports a violated invariant to onFatal", async () => {
    const response = await callOnce(server.url, { path: "/etcdserverpb.KV/Compact", body: [frame(new Uint8Array())] });
    expect(response.grpcStatus).toBe("2");
    expect(server.fatal).toEqual([expect.any(InvariantError)]);
  });

  it("ignores unknown fields", async () => {
    const unknown = Buffer.concat([putBytes(), Buffer.from("a206021234", "hex")]);
    expect(statusOf(await callOnce(server.url, { path: putPath, body: [frame(unknown)] }))).toBe("0");
  });
});
