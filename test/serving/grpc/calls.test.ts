/** The interaction of gRPC handlers and their callers: context, cancellation, deadlines and streams. */
import { once } from "node:events";
import { type ClientHttp2Session, connect } from "node:http2";
import { Client, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import { afterEach, describe, expect, it } from "vitest";
import {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  SnapshotRequest,
  SnapshotResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../../proto/status.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import {
  callOn,
  callOnce,
  frame,
  type Harness,
  type PartialServices,
  putBytes,
  startRpc,
  statusOf,
} from "./harness.js";

const open: AsyncDisposable[] = [];

afterEach(async () => {
  for (const resource of open.splice(0).toReversed()) await resource[Symbol.asyncDispose]();
});

async function start(services: PartialServices, options: Parameters<typeof startRpc>[1] = {}): Promise<Harness> {
  const server = await startRpc(services, options);
  open.push(server);
  return server;
}

/** Returns a client built on grpc-js, which most Node clients use. */
function connectClient(server: Harness): Client {
  const client = new Client(`127.0.0.1:${server.port}`, credentials.createInsecure());
  open.push({ [Symbol.asyncDispose]: async () => client.close() });
  return client;
}

const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);

function put(client: Client, metadata = new Metadata(), deadlineMs?: number): Promise<PutResponse | ServiceError> {
  return new Promise((resolve) => {
    client.makeUnaryRequest(
      "/etcdserverpb.KV/Put",
      (request: PutRequest) => asBuffer(PutRequest.encode(request).finish()),
      (bytes) => PutResponse.decode(bytes),
      PutRequest.fromPartial({ key: Buffer.from("k") }),
      metadata,
      deadlineMs === undefined ? {} : { deadline: Date.now() + deadlineMs },
      (error, response) => resolve(error ?? response ?? PutResponse.fromPartial({})),
    );
  });
}

function keepAlive(client: Client) {
  return client.makeBidiStreamRequest(
    "/etcdserverpb.Lease/LeaseKeepAlive",
    (request: LeaseKeepAliveRequest) => asBuffer(LeaseKeepAliveRequest.encode(request).finish()),
    (bytes) => LeaseKeepAliveResponse.decode(bytes),
    new Metadata(),
  );
}

const blob = new Uint8Array(65_536);

/** Headers of a raw bidirectional stream. */
const keepAliveHeaders = {
  ":method": "POST",
  ":path": "/etcdserverpb.Lease/LeaseKeepAlive",
  "content-type": "application/grpc",
};

function snapshot(client: Client) {
  return client.makeServerStreamRequest(
    "/etcdserverpb.Maintenance/Snapshot",
    (request: SnapshotRequest) => asBuffer(SnapshotRequest.encode(request).finish()),
    (bytes) => SnapshotResponse.decode(bytes),
    SnapshotRequest.fromPartial({}),
    new Metadata(),
  );
}

/** Rejects with the reason once the call is aborted. */
function untilAborted({ signal }: CallContext): Promise<never> {
  return new Promise((_resolve, reject) => {
    if (signal.aborted) reject(signal.reason as Error);
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });
}

describe("a handler", () => {
  it("sees metadata in lower case with all values, and none of gRPC's own headers", async () => {
    let seen: CallContext["metadata"] | undefined;
    const server = await start({
      kv: { put: async (_request, { metadata }) => ((seen = metadata), PutResponse.fromPartial({})) },
    });
    const metadata = new Metadata();
    metadata.add("Token", "t1");
    metadata.add("x", "1");
    metadata.add("x", "2");
    await put(connectClient(server), metadata, 60_000);
    expect(seen?.get("token")).toEqual(["t1"]);
    expect(seen?.get("x")?.join(",").replaceAll(" ", "")).toBe("1,2");
    expect([...(seen?.keys() ?? [])].filter((key) => /^:|^grpc-|^content-type$|^te$/.test(key))).toEqual([]);
  });

  it("sees metadata values with their leading and trailing spaces", async () => {
    let seen: CallContext["metadata"] | undefined;
    const server = await start({
      kv: { put: async (_request, { metadata }) => ((seen = metadata), PutResponse.fromPartial({})) },
    });
    const metadata = new Metadata();
    metadata.set("x", " 1 ");
    expect(await put(connectClient(server), metadata)).not.toBeInstanceOf(Error);
    expect(seen?.get("x")).toEqual([" 1 "]);
  });

  it("sees the caller's address, and no certificate name on a plaintext connection", async () => {
    let seen: CallContext | undefined;
    const server = await start({
      kv: { put: async (_request, context) => ((seen = context), PutResponse.fromPartial({})) },
    });
    await put(connectClient(server));
    expect(seen?.remote).toMatch(/^127\.0\.0\.1:\d+$/);
    expect(seen?.certificateName).toBeUndefined();
  });

  it("sees the certificate name of its own connection only", async () => {
    const names = ["alice", undefined, "bob"];
    const seen: (string | undefined)[] = [];
    const remember = async (_request: PutRequest, { certificateName }: CallContext): Promise<PutResponse> => {
      seen.push(certificateName);
      return PutResponse.fromPartial({});
    };
    const server = await startRpc({ kv: { put: remember } }, {}, names);
    open.push(server);
    const sessions: ClientHttp2Session[] = [];
    while (sessions.length < names.length) {
      const session = connect(server.url);
      await once(session, "connect");
      sessions.push(session);
    }
    for (const session of [...sessions, ...sessions]) await callOn(session, {});
    for (const session of sessions) session.close();
    expect(seen).toEqual([...names, ...names]);
  });

  it("has its signal aborted when the caller disconnects", async () => {
    let reasons: unknown[] = [];
    let context: CallContext | undefined;
    const server = await start({
      kv: {
        put: async (_request, callContext) => {
          context = callContext;
          return untilAborted(callContext);
        },
      },
    });
    const session = connect(server.url);
    session.on("error", () => undefined);
    void callOn(session, {});
    await expect.poll(() => context).toBeDefined();
    context?.signal.addEventListener("abort", () => (reasons = [...reasons, context?.signal.reason]));
    session.destroy();
    await expect.poll(() => reasons.length).toBe(1);
    expect(reasons[0]).toMatchObject({
      name: "WireError",
      code: Code.CANCELLED,
      message: "etcdserver: request canceled",
    });
  });

  it("gets an already aborted signal if it first reads the signal after the deadline", async () => {
    let context: CallContext | undefined;
    const result = promiseWithResolvers<PutResponse>();
    const server = await start({
      kv: {
        put: (_request, callContext) => {
          context = callContext;
          return result.promise;
        },
      },
    });
    const got = await callOnce(server.url, { headers: { "grpc-timeout": "20m" } });
    expect(statusOf(got)).toBe("4 context deadline exceeded");
    expect(context?.signal.aborted).toBe(true);
    expect(context?.signal.reason).toMatchObject({ code: Code.DEADLINE_EXCEEDED });
    result.resolve(PutResponse.fromPartial({})); // a late response is dropped
  });

  it("is aborted at the deadline, and the caller gets DEADLINE_EXCEEDED", async () => {
    const server = await start({ kv: { put: async (_request, context) => untilAborted(context) } });
    const error = await put(connectClient(server), new Metadata(), 30);
    expect(error).toMatchObject({ code: Code.DEADLINE_EXCEEDED });
  });

  it("is aborted only after a grace period past the deadline, since the caller's timer and clock may be slower", async () => {
    const server = await start({ kv: { put: async (_request, context) => untilAborted(context) } });
    const times = await Promise.all(
      [1, 20.9, 33.3].map(async (ms) => {
        const startMs = performance.now();
        const got = await callOnce(server.url, { headers: { "grpc-timeout": `${ms * 1000}u` } });
        expect(statusOf(got)).toBe("4 context deadline exceeded");
        return performance.now() - startMs - ms;
      }),
    );
    expect(Math.min(...times)).toBeGreaterThanOrEqual(50);
  });

  it("is not aborted early by a deadline beyond the range of timers", async () => {
    const server = await start({ kv: { put: async () => PutResponse.fromPartial({}) } });
    for (const timeout of ["99999999H", "2147484S", "30S"]) {
      expect(statusOf(await callOnce(server.url, { headers: { "grpc-timeout": timeout } }))).toBe("0");
    }
  });
});

describe("a bidirectional stream", () => {
  it("carries messages in order and ends when both sides are done", async () => {
    const server = await start({
      lease: {
        leaseKeepAlive: async function* (requests) {
          for await (const { ID } of requests) yield LeaseKeepAliveResponse.fromPartial({ ID: ID * 2n });
        },
      },
    });
    const stream = keepAlive(connectClient(server));
    const got: bigint[] = [];
    stream.on("data", ({ ID }: LeaseKeepAliveResponse) => got.push(ID));
    for (let id = 1n; id <= 200n; id += 1n) stream.write(LeaseKeepAliveRequest.fromPartial({ ID: id }));
    stream.end();
    const [ended] = (await once(stream, "status")) as [{ code: number }];
    expect(ended.code).toBe(Code.OK);
    expect(got).toEqual(Array.from({ length: 200 }, (_, at) => BigInt(at + 1) * 2n));
  });

  it("applies backpressure to the caller while the handler is slow, and resumes afterwards", async () => {
    let taken = 0;
    const gate = promiseWithResolvers<void>();
    const server = await start({
      lease: {
        leaseKeepAlive: async function* (requests) {
          for await (const { ID } of requests) {
            await gate.promise;
            taken += 1;
            yield LeaseKeepAliveResponse.fromPartial({ ID });
          }
        },
      },
    });
    // The client needs to buffer more than Node allows by default.
    const session = connect(server.url, { maxSessionMemory: 1000 });
    session.on("error", () => undefined);
    const stream = session.request(keepAliveHeaders);
    const padded = Buffer.concat([LeaseKeepAliveRequest.encode({ ID: 7n }).finish(), paddingField(60_000)]);
    const count = 300;
    for (let sent = 0; sent < count; sent += 1) stream.write(frame(padded));
    stream.end();
    // 18 MB do not fit in the flow-control windows and the request queue, so most of the data stays buffered in the caller.
    await expect.poll(() => stream.writableLength).toBeGreaterThan(10_000_000);
    await new Promise((resolve) => setImmediate(resolve));
    expect(stream.writableLength).toBeGreaterThan(5_000_000);
    gate.resolve();
    let bytes = 0;
    stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
    await once(stream, "end");
    expect(taken).toBe(count);
    expect(bytes).toBeGreaterThan(count * 5);
    session.destroy();
  });

  it("delivers all requests that arrived in one frame, in order", async () => {
    const seen: bigint[] = [];
    const server = await start({
      lease: {
        leaseKeepAlive: async function* (requests) {
          for await (const { ID } of requests) {
            // No more data arrives, so the buffered requests must be delivered without a new data event.
            await new Promise((resolve) => void setImmediate(resolve));
            seen.push(ID);
          }
          yield LeaseKeepAliveResponse.fromPartial({ TTL: 1n });
        },
      },
    });
    const ids = Array.from({ length: 1000 }, (_, at) => BigInt(at + 1));
    const body = Buffer.concat(ids.map((ID) => frame(LeaseKeepAliveRequest.encode({ ID }).finish())));
    const result = await callOnce(server.url, { path: "/etcdserverpb.Lease/LeaseKeepAlive", body: [body] });
    expect(statusOf(result)).toBe("0");
    expect(seen).toEqual(ids);
  });

  it("fails the handler's request iterator when the caller disconnects", async () => {
    let outcome: unknown;
    const server = await start({
      lease: {
        leaseKeepAlive: async function* (requests) {
          try {
            for await (const { ID } of requests) yield LeaseKeepAliveResponse.fromPartial({ ID });
          } catch (error) {
            outcome = error;
            throw error;
          }
        },
      },
    });
    const session = connect(server.url);
    session.on("error", () => undefined);
    const stream = session.request(keepAliveHeaders);
    stream.on("error", () => undefined);
    stream.write(frame(LeaseKeepAliveRequest.encode({ ID: 1n }).finish()));
    await once(stream, "data");
    session.destroy();
    await expect.poll(() => outcome).toMatchObject({ code: Code.CANCELLED });
  });

  it("ends with the status that the handler throws, after the messages that it yielded", async () => {
    const server = await start({
      lease: {
        leaseKeepAlive: async function* () {
          yield LeaseKeepAliveResponse.fromPartial({ ID: 1n });
          throw new WireError(status.NoLeader);
        },
      },
    });
    const stream = keepAlive(connectClient(server));
    const got: bigint[] = [];
    stream.on("data", ({ ID }: LeaseKeepAliveResponse) => got.push(ID));
    const [error] = (await once(stream, "error")) as [ServiceError];
    expect(error).toMatchObject({ code: Code.UNAVAILABLE, details: "etcdserver: no leader" });
    expect(got).toEqual([1n]);
  });

  it("ends even if the caller keeps its side open", async () => {
    const server = await start({
      lease: {
        leaseKeepAlive: async function* () {
          yield LeaseKeepAliveResponse.fromPartial({ ID: 1n });
        },
      },
    });
    const result = await callOnce(server.url, { path: "/etcdserverpb.Lease/LeaseKeepAlive", body: [], end: false });
    expect(statusOf(result)).toBe("0");
    expect(result.rstCode).toBe(0);
  });
});

describe("a server stream", () => {
  it("is produced no faster than the caller reads", async () => {
    let produced = 0;
    const server = await start({
      maintenance: {
        snapshot: async function* (): AsyncGenerator<SnapshotResponse> {
          for (; produced < 400; produced += 1) yield SnapshotResponse.fromPartial({ blob });
        },
      },
    });
    const session = connect(server.url);
    const stream = session.request({ ...keepAliveHeaders, ":path": "/etcdserverpb.Maintenance/Snapshot" }).pause();
    stream.end(frame(new Uint8Array()));
    await once(stream, "response");
    // Round trips on the same connection show that the server has had time to run.
    for (let roundTrips = 0; roundTrips < 20; roundTrips += 1) await callOn(session, { path: "/x/y" });
    expect(produced).toBeLessThan(30);
    let got = 0;
    stream.on("data", (chunk: Buffer) => (got += chunk.length)).resume();
    await once(stream, "end");
    expect(produced).toBe(400);
    expect(got).toBeGreaterThan(400 * 65_536);
    session.destroy();
  });

  it("stops producing and cleans up when the caller cancels", async () => {
    let cleaned = false;
    const server = await start({
      maintenance: {
        snapshot: async function* (): AsyncGenerator<SnapshotResponse> {
          try {
            for (;;) yield SnapshotResponse.fromPartial({ blob });
          } finally {
            cleaned = true;
          }
        },
      },
    });
    const stream = snapshot(connectClient(server));
    stream.on("error", () => undefined);
    await once(stream, "data");
    stream.cancel();
    await expect.poll(() => cleaned).toBe(true);
  });
});

describe("concurrent calls", () => {
  it("share a connection without mixing up their responses", async () => {
    const server = await start({
      kv: {
        range: async ({ limit }) => ({ header: undefined, kvs: [], more: false, count: limit }),
      },
    });
    const client = connectClient(server);
    const counts = await Promise.all(
      Array.from({ length: 500 }, (_, at) => {
        return new Promise<number>((resolve, reject) => {
          client.makeUnaryRequest(
            "/etcdserverpb.KV/Range",
            (request: RangeRequest) => asBuffer(RangeRequest.encode(request).finish()),
            (bytes) => bytes,
            RangeRequest.fromPartial({ key: Buffer.from("k"), limit: BigInt(at) }),
            (error, bytes) => (error === null ? resolve(bytes?.at(-1) ?? 0) : reject(error)),
          );
        });
      }),
    );
    // The count is the last varint of the response, and takes one or two bytes.
    expect(counts).toEqual(Array.from({ length: 500 }, (_, at) => (at === 0 ? 0 : at < 128 ? at : at >> 7)));
  });

  it("queue in the client beyond the server's concurrent stream limit", async () => {
    let running = 0;
    let most = 0;
    const server = await start(
      {
        kv: {
          put: async () => {
            running += 1;
            most = Math.max(most, running);
            await new Promise((resolve) => setImmediate(resolve));
            running -= 1;
            return PutResponse.fromPartial({});
          },
        },
      },
      {
        limits: {
          requestBytesMax: 1000,
          concurrentStreamsMax: 3,
          keepalive: { clientMinTimeMs: 5000, intervalMs: 0, timeoutMs: 0 },
        },
      },
    );
    const session = connect(server.url);
    await once(session, "remoteSettings");
    const responses = await Promise.all(
      Array.from({ length: 20 }, () => callOn(session, { body: [frame(putBytes())] })),
    );
    expect(responses.map(statusOf)).toEqual(Array.from({ length: 20 }, () => "0"));
    expect(most).toBeLessThanOrEqual(3);
    session.destroy();
  });
});

/** Returns an unknown protobuf field, to pad a message. */
function paddingField(length: number): Buffer {
  const head = Buffer.from([0xfa, 0x7f]); // field 2047, length-delimited
  const size = Buffer.from([(length & 0x7f) | 0x80, ((length >> 7) & 0x7f) | 0x80, length >> 14]);
  return Buffer.concat([head, size, Buffer.alloc(length)]);
}

/** A replacement for `Promise.withResolvers`, which Node 20 lacks. */
function promiseWithResolvers<T>(): { readonly promise: Promise<T>; resolve(value: T): void } {
  let settle: ((value: T) => void) | undefined;
  const promise = new Promise<T>((resolve) => (settle = resolve));
  return { promise, resolve: (value) => settle?.(value) };
}
