/**
 * A failed or cancelled call must not affect other calls on its connection. Newer Node clients count resets of closed streams and drop the
 * connection after 1 000 of them, and the server must not mistake many cancelled calls for an attack.
 */
import { connect } from "node:http2";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { LockDefinition, LockRequest } from "../../../proto/gen/etcd/lock.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { methodsOf } from "../../../proto/methods.js";
import { Code } from "../../../proto/status.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { flag, type } from "../../server/attacks/frames.js";
import { type RawClient, rawClient, type WatchStream } from "../../support/clients/raw-client.js";
import type { StreamReader } from "../../support/clients/stream-reader.js";
import { FrameTap } from "../../support/network/frame-tap.js";
import { callOn, frame, putBytes, putPath, type RawRequest, statusOf } from "./harness.js";

const bytes = (text: string): Buffer => Buffer.from(text);
const rangePath = "/etcdserverpb.KV/Range";

let server: TestServer;
let client: RawClient;
/** The metadata of root, and of a user without permissions. */
let root: { readonly token: string };
let guest: { readonly token: string };
/** The lease that holds a lock for the whole test, and one that waits for it. */
let holderLease: bigint;
let waiterLease: bigint;

beforeAll(async () => {
  server = await startTestServer({ auth: true });
  client = rawClient(server.endpoint);
  const login = async (name: string, password: string) => {
    const { token } = await client.authenticate({ name, password });
    return { token };
  };
  root = await login("root", "root");
  const asRoot = { metadata: root };
  await client.userAdd({ name: "guest", password: "guest" }, asRoot);
  guest = await login("guest", "guest");
  for (let count = 0; count < 3; count += 1) await client.put({ key: bytes("k") }, asRoot);
  await client.compact({ revision: 3n }, asRoot);
  ({ ID: holderLease } = await client.leaseGrant({ TTL: 600n }, asRoot));
  ({ ID: waiterLease } = await client.leaseGrant({ TTL: 600n }, asRoot));
  await client.lock({ name: bytes("door"), lease: holderLease }, asRoot);
});

afterAll(async () => {
  client?.close();
  await server?.close();
});

const rangeFrame = (request: rpc.DeepPartial<rpc.RangeRequest>): Buffer =>
  frame(rpc.RangeRequest.encode(rpc.RangeRequest.fromPartial(request)).finish());
const lockFrame = (): Buffer =>
  frame(LockRequest.encode(LockRequest.fromPartial({ name: bytes("door"), lease: waiterLease })).finish());
const loginFrame = (password: string): Buffer =>
  frame(rpc.AuthenticateRequest.encode({ name: "guest", password }).finish());

/** Failing requests, each with its expected status. */
const failures: readonly [what: string, request: () => RawRequest, response: string][] = [
  [
    "an unknown method",
    () => ({ path: "/etcdserverpb.KV/Nope" }),
    "12 unknown method Nope for service etcdserverpb.KV",
  ],
  ["an unknown service", () => ({ path: "/a.B/C" }), "12 unknown service a.B"],
  ["a malformed path", () => ({ path: "/x" }), '12 malformed method name: "/x"'],
  [
    "a wrong content type",
    () => ({ headers: { "content-type": "application/json" } }),
    '3 invalid gRPC request content-type "application/json"',
  ],
  [
    "a wrong HTTP method",
    () => ({ headers: { ":method": "PUT" } }),
    '13 Received a HEADERS frame with :method "PUT" which should be POST',
  ],
  [
    "an unknown encoding",
    () => ({ headers: { "grpc-encoding": "foo" } }),
    '12 grpc: Decompressor is not installed for grpc-encoding "foo"',
  ],
  [
    "a malformed deadline",
    () => ({ headers: { "grpc-timeout": "abc" } }),
    '13 malformed grpc-timeout: transport: timeout unit is not recognized: "abc"',
  ],
  ["an expired deadline", () => ({ headers: { "grpc-timeout": "0n" } }), "4 context deadline exceeded"],
  [
    "a deadline that expires during the call",
    () => ({ path: "/v3lockpb.Lock/Lock", headers: { ...root, "grpc-timeout": "50m" }, body: [lockFrame()] }),
    "4 context deadline exceeded",
  ],
  ["no message", () => ({ body: [] }), "2 EOF"],
  ["a truncated message", () => ({ body: [frame(putBytes()).subarray(0, 8)] }), "2 unexpected EOF"],
  [
    "a malformed message",
    () => ({ body: [frame(Buffer.of(0x0a, 5))] }),
    "13 grpc: error unmarshalling request: unexpected EOF",
  ],
  [
    "a malformed message on a stream",
    () => ({ path: "/etcdserverpb.Watch/Watch", headers: root, body: [frame(Buffer.of(0x0a, 5))] }),
    "13 grpc: failed to unmarshal the received message: unexpected EOF",
  ],
  [
    "a message that is too large for gRPC",
    () => ({ body: [frame(Buffer.alloc(2_097_153))] }),
    "8 grpc: received message larger than max (2097153 vs. 2097152)",
  ],
  [
    "a request that is too large for the Raft log",
    () => ({ headers: root, body: [frame(putBytes(Buffer.alloc(1_600_000)))] }),
    "3 etcdserver: request is too large",
  ],
  [
    "a request without a key",
    () => ({ path: rangePath, headers: root, body: [rangeFrame({})] }),
    "3 etcdserver: key is not provided",
  ],
  [
    "a compacted revision",
    () => ({ path: rangePath, headers: root, body: [rangeFrame({ key: bytes("k"), revision: 2n })] }),
    "11 etcdserver: mvcc: required revision has been compacted",
  ],
  [
    "a future revision",
    () => ({ path: rangePath, headers: root, body: [rangeFrame({ key: bytes("k"), revision: 999_999n })] }),
    "11 etcdserver: mvcc: required revision is a future revision",
  ],
  ["an anonymous caller", () => ({}), "3 etcdserver: user name is empty"],
  ["an invalid token", () => ({ headers: { token: "x" } }), "16 etcdserver: invalid auth token"],
  ["a caller without permission", () => ({ headers: guest }), "7 etcdserver: permission denied"],
  [
    "a wrong password",
    () => ({ path: "/etcdserverpb.Auth/Authenticate", body: [loginFrame("x")] }),
    "3 etcdserver: authentication failed, invalid user ID or password",
  ],
];

/** Returns the RST_STREAM and GOAWAY frames that the server sent. */
function earlyEnds({ frames }: FrameTap): FrameTap["frames"] {
  return frames.filter((each) => each.type === type.reset || each.type === type.goaway);
}

describe("a call that fails", () => {
  it("ends with its status, and no reset follows", async () => {
    await using tap = await FrameTap.open(server.endpoint);
    const session = connect(`http://${tap.endpoint}`);
    const statuses: [string, string][] = [];
    for (const [what, request] of failures) statuses.push([what, statusOf(await callOn(session, request()))]);
    // All frames of the earlier calls arrive before this response.
    expect(statusOf(await callOn(session, { path: putPath, headers: root }))).toBe("0");
    session.destroy();
    expect(statuses).toEqual(failures.map(([what, , expected]) => [what, expected]));
    const ends = tap.frames.filter((each) => each.type === type.headers && (each.flags & flag.endStream) !== 0);
    expect(ends).toHaveLength(failures.length + 1);
    expect(earlyEnds(tap)).toEqual([]);
    expect(tap.connectionCount).toBe(1);
  });
});

/** Runs `work` on a new client that has a watch on its only connection, and checks that the watch survives. */
async function withOpenWatch(work: (client: RawClient) => Promise<void>): Promise<void> {
  await using tap = await FrameTap.open(server.endpoint);
  const own = rawClient(tap.endpoint);
  const asRoot = { metadata: root };
  try {
    const watch: WatchStream = own.watch(asRoot);
    watch.send({ requestUnion: { $case: "createRequest", value: { key: bytes("seen") } } });
    expect((await watch.next()).created).toBe(true);
    await work(own);
    await own.put({ key: bytes("seen"), value: bytes("still here") }, asRoot);
    const { events } = await watch.next();
    expect(events.map(({ kv }) => String(Buffer.from(kv?.value ?? [])))).toEqual(["still here"]);
    expect(earlyEnds(tap)).toEqual([]);
    expect(tap.connectionCount).toBe(1);
    watch.cancel();
  } finally {
    own.close();
  }
}

const inBatches = async (count: number, batch: (size: number) => Promise<void>): Promise<void> => {
  const size = 50;
  for (let done = 0; done < count; done += size) await batch(size);
};

describe("a connection with a watch", () => {
  it("survives 1 500 failing calls, each of which gets its status", async () => {
    const asRoot = { metadata: root };
    const variants: readonly [(own: RawClient) => Promise<unknown>, code: number, details: string][] = [
      [
        (own) => own.channel.callRaw("/etcdserverpb.KV/Nope", Buffer.alloc(0)),
        Code.UNIMPLEMENTED,
        "unknown method Nope for service etcdserverpb.KV",
      ],
      [(own) => own.put({}, asRoot), Code.INVALID_ARGUMENT, "etcdserver: key is not provided"],
      [(own) => own.put({ key: bytes("k") }), Code.INVALID_ARGUMENT, "etcdserver: user name is empty"],
      [
        (own) => own.put({ key: bytes("k") }, { metadata: guest }),
        Code.PERMISSION_DENIED,
        "etcdserver: permission denied",
      ],
      [
        (own) => own.range({ key: bytes("k"), revision: 2n }, asRoot),
        Code.OUT_OF_RANGE,
        "etcdserver: mvcc: required revision has been compacted",
      ],
    ];
    await withOpenWatch((own) =>
      inBatches(1_500, async (size) => {
        const calls = Array.from({ length: size }, (_, at) => variants[at % variants.length] ?? never());
        const outcomes = await Promise.all(calls.map(([call]) => call(own).catch((error: unknown) => error)));
        expect(outcomes).toEqual(calls.map(([, code, details]) => expect.objectContaining({ code, details })));
      }),
    );
  });

  it("survives 2 000 calls that are cancelled before sending a request or while waiting", async () => {
    const asRoot = { metadata: root };
    const lock = { name: bytes("door"), lease: waiterLease };
    const variants: readonly ((own: RawClient) => StreamReader<unknown>)[] = [
      (own) => own.leaseKeepAlive(asRoot),
      // On the wire, a unary call looks the same as a server stream.
      (own) => own.channel.read(methodsOf(LockDefinition).lock, lock, asRoot),
    ];
    await withOpenWatch((own) =>
      inBatches(2_000, async (size) => {
        const calls = Array.from({ length: size }, (_, at) => (variants[at % variants.length] ?? never())(own));
        // Once a later call completes, the server has received these calls.
        await own.authStatus({}, asRoot);
        for (const call of calls) call.cancel();
        const codes = await Promise.all(calls.map(async (call) => (await call.ended()).code));
        expect(codes).toEqual(calls.map(() => Code.CANCELLED));
      }),
    );
  });
});

function never(): never {
  throw new Error("unreachable: the index is within the list");
}
