/** Both gRPC transports: connecting, timeouts, flow control, keepalive pings and lazy loading. */
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { type Client, InterceptingCall, type Interceptor } from "@grpc/grpc-js";
import { build } from "esbuild";
import { describe, expect, it } from "vitest";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { kvMethods, streamMethods } from "../../../src/client/calls/rpc-table.js";
import type { ClientOptions } from "../../../src/client/index.js";
import { resolveSettings } from "../../../src/client/options.js";
import { connectGrpcJs } from "../../../src/client/transport/grpc-js.js";
import { grpcJsTransport, grpcTransport } from "../../../src/client/transport/lazy-grpc.js";
import type {
  Connection,
  ConnectionEvent,
  Transport,
  TransportError,
  WireCall,
} from "../../../src/client/transport/transport.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { startSlowLink } from "../../support/network/slow-link.js";
import { useStallFreeClock } from "../../support/timing.js";

const range = kvMethods.range.fromPartial({ key: new Uint8Array([1]) });
const plainCall: WireCall = { metadata: { "client-api-version": "3.7" }, deadlineMs: 15_000, signal: undefined };
const readyOptions = { timeoutMs: 15_000, signal: undefined };

const deadlineExceeded = { name: "TransportError", grpcStatus: 4 };

type Open = (endpoint: string, options?: Partial<ClientOptions>, events?: ConnectionEvent[]) => Connection;

/** Returns a function that opens connections with `transport`. The caller must close them. */
function opener(transport: Transport): Open {
  return (endpoint, options = {}, events = []) => {
    const settings = resolveSettings({ ...options, endpoints: endpoint });
    return transport.connect(endpoint, { ...settings, onConnection: (event) => void events.push(event) });
  };
}

describe.each([
  ["gRPC on HTTP/2", opener(grpcTransport)],
  ["grpc-js", opener(grpcJsTransport)],
])("%s", (_name, open) => {
  describe("connecting", () => {
    it("fails after connectTimeoutMs if the peer accepts but never responds, and succeeds once it responds", async () => {
      await using stub = await startGrpcStub();
      await using proxy = await startTcpProxy(stub.endpoint);
      const events: ConnectionEvent[] = [];
      const connectTimeoutMs = 400;
      const connection = open(proxy.endpoint, { connectTimeoutMs }, events);
      proxy.admit("silent");
      // Load gRPC first, so that the measurement below covers only connecting. On a busy machine, an attempt may already fail during this
      // call.
      await expect(connection.ready({ timeoutMs: 1, signal: undefined })).rejects.toMatchObject({ sent: false });
      events.length = 0;
      const startedMs = performance.now();
      await expect(connection.ready({ timeoutMs: connectTimeoutMs, signal: undefined })).rejects.toMatchObject({
        name: "TransportError",
        sent: false,
        message: `connection timed out after ${connectTimeoutMs} ms`,
      });
      expect(performance.now() - startedMs).toBeGreaterThanOrEqual(connectTimeoutMs * 0.8);
      expect(events).toMatchObject([{ type: "failed", endpoint: proxy.endpoint }]);
      proxy.admit("all");
      await connection.ready(readyOptions);
      expect(connection.isReady()).toBe(true);
      connection.close();
      expect(events.map(({ type }) => type)).toEqual(["failed", "connected", "disconnected"]);
    });

    it("reports the system error if the port is closed", async () => {
      const connection = open("http://127.0.0.1:1");
      const called = connection.ready(readyOptions).then(() => connection.unary(kvMethods.range, range, plainCall));
      const failure: TransportError = await called.then(
        () => Promise.reject(new Error("the call succeeded")),
        (error) => error,
      );
      expect(failure).toMatchObject({ sent: false, lasting: false, message: expect.stringContaining("ECONNREFUSED") });
      connection.close();
    });

    it("stops waiting when its signal is aborted", async () => {
      const unresponsiveServer = createServer();
      await new Promise<void>((resolve) => unresponsiveServer.listen(0, "127.0.0.1", resolve));
      const address = unresponsiveServer.address();
      if (address === null || typeof address === "string") throw new Error("the server is not bound to a TCP port");
      const connection = open(`http://127.0.0.1:${address.port}`);
      const controller = new AbortController();
      const waiting = connection.ready({ timeoutMs: 15_000, signal: controller.signal });
      controller.abort();
      await expect(waiting).rejects.toMatchObject({ sent: false, message: "aborted while connecting" });
      connection.close();
      unresponsiveServer.close();
    });

    it("works over a unix socket, with the file name as the authority", async () => {
      const directory = mkdtempSync(join(tmpdir(), "litecd-unix-"));
      await using stub = await startGrpcStub({ path: join(directory, "etcd:2379") });
      const connection = open(stub.endpoint);
      await connection.ready(readyOptions);
      await connection.unary(kvMethods.range, range, plainCall);
      expect(stub.headers[0]?.[":authority"]).toBe("etcd:2379");
      connection.close();
      rmSync(directory, { recursive: true });
    });

    it("rejects calls after the connection is closed", async () => {
      await using stub = await startGrpcStub();
      const connection = open(stub.endpoint);
      await connection.ready(readyOptions);
      connection.close();
      await expect(connection.unary(kvMethods.range, range, plainCall)).rejects.toMatchObject({ sent: false });
      await expect(connection.ready(readyOptions)).rejects.toMatchObject({ sent: false });
    });
  });

  describe("a call", () => {
    it("sends its metadata and deadline, and can be aborted", async () => {
      await using stub = await startGrpcStub({ response: null });
      const connection = open(stub.endpoint);
      await connection.ready(readyOptions);
      const controller = new AbortController();
      const metadata = { "client-api-version": "3.7", token: "t.1" };
      const call = connection.unary(kvMethods.range, range, { metadata, deadlineMs: 9_000, signal: controller.signal });
      await expect.poll(() => stub.headers.length).toBe(1);
      expect(stub.headers[0]).toMatchObject({
        ...metadata,
        "grpc-timeout": expect.stringMatching(/^[89]\d*(?:\.\d+)?[mS]|^9S/),
      });
      controller.abort();
      await expect(call).rejects.toMatchObject({ grpcStatus: 1, sent: true });
      connection.close();
    });

    it("accepts a response above gRPC's default limit of 4 MiB, and rejects a request above requestBytesMax", async () => {
      const value = Buffer.alloc(5 * 1024 * 1024, "v");
      const kv = { key: new Uint8Array([1]), value };
      const encoded = rpc.RangeResponse.encode(rpc.RangeResponse.fromPartial({ kvs: [kv] })).finish();
      await using stub = await startGrpcStub({ response: encoded });
      const connection = open(stub.endpoint, { requestBytesMax: 100 });
      await connection.ready(readyOptions);
      const { kvs } = await connection.unary(kvMethods.range, range, plainCall);
      expect(Buffer.compare(Buffer.from(kvs[0]?.value ?? []), value)).toBe(0);
      const put = kvMethods.put.fromPartial({ value: new Uint8Array(101) });
      const sent = async () => connection.unary(kvMethods.put, put, plainCall);
      await expect(sent()).rejects.toThrow("trying to send message larger than max");
      expect(() => connection.duplex(kvMethods.put, plainCall).write(put)).toThrow("larger than max");
      connection.close();
    });

    it("fails if its response cannot be decoded, without breaking the connection", async () => {
      await using stub = await startGrpcStub({ response: new Uint8Array([0xff, 0xff, 0xff]) });
      const connection = open(stub.endpoint);
      await connection.ready(readyOptions);
      await expect(connection.unary(kvMethods.range, range, plainCall)).rejects.toMatchObject({
        grpcStatus: 13,
        sent: true,
        message: "failed to decode the response",
      });
      expect(connection.isReady()).toBe(true);
      connection.close();
    });
  });

  it("decodes at most three messages of a stream ahead of the consumer", async () => {
    await using stub = await startGrpcStub({ streamLength: 50 });
    const connection = open(stub.endpoint);
    await connection.ready(readyOptions);
    let decoded = 0;
    const decode = (bytes: Uint8Array): rpc.RangeStreamResponse => {
      decoded += 1;
      return streamMethods.rangeStream.decode(bytes);
    };
    const request = streamMethods.rangeStream.fromPartial({ key: new Uint8Array([1]) });
    let read = 0;
    for await (const message of connection.serverStream({ ...streamMethods.rangeStream, decode }, request, plainCall)) {
      expect(message).toBeDefined();
      read += 1;
      // The response to this call arrives after everything that the stream has sent so far.
      await connection.unary(kvMethods.range, range, plainCall);
      expect(decoded - read).toBeLessThanOrEqual(3);
    }
    expect(read).toBe(50);
    connection.close();
  });

  describe("keepalive pings", () => {
    const keepAlive = { timeMs: 150, timeoutMs: 150 };

    it("detect a black-holed connection while a call is pending", async () => {
      await using stub = await startGrpcStub({ response: null });
      await using proxy = await startTcpProxy(stub.endpoint);
      const connection = open(proxy.endpoint, { keepAlive });
      await connection.ready(readyOptions);
      const watch = connection.duplex(streamMethods.watch, { ...plainCall, deadlineMs: undefined });
      const next = watch[Symbol.asyncIterator]().next();
      await expect.poll(() => stub.headers.length).toBe(1);
      proxy.flow({ requests: "swallow", replies: "swallow" });
      await expect(next).rejects.toMatchObject({ name: "TransportError", grpcStatus: 14 });
      connection.close();
    });

    it("do not time out while data flows over a slow link, but do once it stops", async () => {
      using _ = useStallFreeClock();
      const value = Buffer.alloc(120_000, "v");
      const encoded = rpc.RangeResponse.encode(rpc.RangeResponse.fromPartial({ kvs: [{ value }] })).finish();
      await using stub = await startGrpcStub({ response: encoded });
      await using link = await startSlowLink(stub.endpoint, 250_000);
      const connection = open(link.endpoint, { keepAlive });
      await connection.ready(readyOptions);
      const { kvs } = await connection.unary(kvMethods.range, range, plainCall);
      expect(kvs[0]?.value).toHaveLength(value.length);
      const put = kvMethods.range.fromPartial({ key: value });
      await connection.unary(kvMethods.range, put, plainCall);
      const cut = connection.unary(kvMethods.range, range, plainCall);
      await expect.poll(() => stub.headers.length).toBe(3);
      link.blackHole();
      await expect(cut).rejects.toMatchObject({ name: "TransportError", grpcStatus: 14 });
      connection.close();
    });

    it("are not sent while no call is in flight", async () => {
      await using stub = await startGrpcStub();
      await using proxy = await startTcpProxy(stub.endpoint);
      const connection = open(proxy.endpoint, { keepAlive });
      await connection.ready(readyOptions);
      await connection.unary(kvMethods.range, range, plainCall);
      proxy.flow({ requests: "swallow", replies: "swallow" });
      const sinceMs = performance.now();
      await expect
        .poll(() => performance.now() - sinceMs)
        .toBeGreaterThan(4 * (keepAlive.timeMs + keepAlive.timeoutMs) - 500);
      // A ping would have timed out and closed the connection.
      expect(connection.isReady()).toBe(true);
      connection.close();
    });
  });
});

it("extends the default deadline of a call while data is flowing, but not once it stops", async () => {
  using _ = useStallFreeClock();
  const value = Buffer.alloc(120_000, "v");
  const encoded = rpc.RangeResponse.encode(rpc.RangeResponse.fromPartial({ kvs: [{ value }] })).finish();
  await using stub = await startGrpcStub({ response: encoded });
  await using link = await startSlowLink(stub.endpoint, 250_000);
  const connection = opener(grpcTransport)(link.endpoint);
  await connection.ready(readyOptions);
  // Each transfer takes about half a second, which exceeds this deadline.
  const call: WireCall = { ...plainCall, deadlineMs: 250, isPatient: true };
  const { kvs } = await connection.unary(kvMethods.range, range, call);
  expect(kvs[0]?.value).toHaveLength(value.length);
  await connection.unary(kvMethods.range, kvMethods.range.fromPartial({ key: value }), call);
  // No deadline is sent, so the server cannot end the call either.
  expect(stub.headers.map((headers) => headers["grpc-timeout"])).toEqual([undefined, undefined]);
  await expect(connection.unary(kvMethods.range, range, { ...call, isPatient: false })).rejects.toMatchObject(
    deadlineExceeded,
  );
  link.blackHole();
  await expect(connection.unary(kvMethods.range, range, call)).rejects.toMatchObject(deadlineExceeded);
  connection.close();
});

it("fails after connectTimeoutMs with grpc-js even if the attempt was slow to start", async () => {
  await using stub = await startGrpcStub();
  await using proxy = await startTcpProxy(stub.endpoint);
  proxy.admit("silent");
  const events: ConnectionEvent[] = [];
  const connectTimeoutMs = 200;
  const settings = resolveSettings({ endpoints: proxy.endpoint, connectTimeoutMs });
  const connection = connectGrpcJs(proxy.endpoint, { ...settings, onConnection: (event) => void events.push(event) });
  const { channel } = connection as unknown as { readonly channel: ReturnType<Client["getChannel"]> };
  const begin = channel.getConnectivityState.bind(channel);
  channel.getConnectivityState = (connects) => {
    const untilMs = performance.now() + 50;
    while (performance.now() < untilMs);
    return begin(connects);
  };
  await expect(connection.ready({ timeoutMs: connectTimeoutMs, signal: undefined })).rejects.toMatchObject({
    message: `connection timed out after ${connectTimeoutMs} ms`,
  });
  expect(events).toMatchObject([{ type: "failed" }]);
  connection.close();
});

it("applies grpc-js interceptors to unary calls and streams", async () => {
  await using stub = await startGrpcStub();
  const seen: string[] = [];
  const spy: Interceptor = (options, nextCall) => {
    seen.push(options.method_definition.path);
    return new InterceptingCall(nextCall(options), {
      start: (metadata, listener, next) => {
        metadata.set("x-spied", "yes");
        next(metadata, listener);
      },
    });
  };
  const connection = opener(grpcTransport)(stub.endpoint, { interceptors: [spy] });
  await connection.ready(readyOptions);
  await connection.unary(kvMethods.range, range, plainCall);
  const request = streamMethods.snapshot.fromPartial({});
  for await (const message of connection.serverStream(streamMethods.snapshot, request, plainCall))
    expect(message).toBeDefined();
  expect(seen).toEqual([kvMethods.range.path, streamMethods.snapshot.path]);
  expect(stub.headers.map((headers) => headers["x-spied"])).toEqual(["yes", "yes"]);
  connection.close();
});

it("does not load grpc-js when the package is imported", async () => {
  const root = fileURLToPath(new URL("../../../src/client/index.ts", import.meta.url));
  const { metafile, outputFiles } = await build({
    entryPoints: [root],
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    outdir: "out",
    write: false,
    metafile: true,
    logLevel: "silent",
  });
  expect(outputFiles.length).toBeGreaterThan(1);
  const outputs = Object.entries(metafile.outputs);
  /** Returns the file and all modules that it imports statically. */
  const loadedWith = (path: string, seen = new Set<string>()): Set<string> => {
    seen.add(path);
    for (const { path: next, kind } of metafile.outputs[path]?.imports ?? []) {
      if (kind === "import-statement" && !seen.has(next) && next in metafile.outputs) loadedWith(next, seen);
    }
    return seen;
  };
  const [entry = ""] = outputs.find(([, output]) => output.entryPoint?.endsWith("src/client/index.ts")) ?? [];
  const eagerModules = [...loadedWith(entry)].flatMap((path) => Object.keys(metafile.outputs[path]?.inputs ?? {}));
  const allModules = outputs.flatMap(([, { inputs }]) => Object.keys(inputs));
  expect(eagerModules.filter(isGrpc)).toEqual([]);
  expect(allModules.filter(isGrpc).length).toBeGreaterThan(10);
});

function isGrpc(path: string): boolean {
  return path.includes("@grpc/grpc-js");
}
