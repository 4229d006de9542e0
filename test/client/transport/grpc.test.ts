/** The SDK's built-in gRPC transport: GOAWAY, stream resets, compression, non-gRPC responses, and hosts with several addresses. */
import { promises as dns } from "node:dns";
import * as http2 from "node:http2";
import { type AddressInfo, createServer } from "node:net";
import { gzipSync } from "node:zlib";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { kvMethods } from "../../../src/client/calls/rpc-table.js";
import type { ClientOptions } from "../../../src/client/index.js";
import { resolveSettings } from "../../../src/client/options.js";
import { connectGrpc } from "../../../src/client/transport/grpc.js";
import type { Connection, WireCall } from "../../../src/client/transport/transport.js";

type Serve = (stream: http2.ServerHttp2Stream, session: http2.ServerHttp2Session) => void;

const range = kvMethods.range.fromPartial({ key: new Uint8Array([1]) });
const plain: WireCall = { metadata: {}, deadlineMs: 15_000, signal: undefined };
const readyOptions = { timeoutMs: 15_000, signal: undefined };
const call = (connection: Connection): Promise<rpc.RangeResponse> => connection.unary(kvMethods.range, range, plain);

/** Starts an HTTP/2 server that handles each stream with `serve`. */
async function startServer(serve: Serve) {
  const sessions: http2.ServerHttp2Session[] = [];
  const server = http2.createServer();
  server.on("session", (session) => {
    sessions.push(session);
    session.on("error", () => undefined);
  });
  server.on("stream", (stream) => {
    stream.on("error", () => undefined);
    stream.resume();
    if (stream.session !== undefined) serve(stream, stream.session as http2.ServerHttp2Session);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  return {
    port,
    sessions,
    async [Symbol.asyncDispose]() {
      for (const session of sessions) session.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function open(host: string, port: number, options: Partial<ClientOptions> = {}) {
  const endpoint = `http://${host}:${port}`;
  const connection = connectGrpc(endpoint, resolveSettings({ ...options, endpoints: endpoint }));
  return Object.assign(connection, { [Symbol.dispose]: () => connection.close() });
}

function sendResponse(
  stream: http2.ServerHttp2Stream,
  body: Uint8Array,
  { encoding = "identity", flag = 0 } = {},
): void {
  const frame = Buffer.alloc(5 + body.length);
  frame[0] = flag;
  frame.writeUInt32BE(body.length, 1);
  frame.set(body, 5);
  stream.respond(
    { ":status": 200, "content-type": "application/grpc", "grpc-encoding": encoding },
    { waitForTrailers: true },
  );
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.end(frame);
}

const emptyBody = new Uint8Array();

describe("a GOAWAY from the server", () => {
  it("lets accepted calls finish, fails later ones as not sent, and causes a new connection", async () => {
    const begun: http2.ServerHttp2Stream[] = [];
    await using server = await startServer((stream, session) => {
      begun.push(stream);
      if (begun.length === 2) session.goaway(0, begun[0]?.id);
      if (begun.length === 3) sendResponse(stream, emptyBody);
    });
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    const first = call(connection);
    await expect(call(connection)).rejects.toMatchObject({ grpcStatus: 14, sent: false });
    expect(connection.isReady()).toBe(false);
    await connection.ready(readyOptions);
    expect(await call(connection)).toMatchObject({ kvs: [] });
    expect(server.sessions).toHaveLength(2);
    const [stream] = begun;
    if (stream !== undefined) sendResponse(stream, emptyBody);
    expect(await first).toMatchObject({ kvs: [] });
  });

  it("with too_many_pings doubles the ping interval", async () => {
    const timeMs = 100;
    const pingedMs: number[] = [];
    await using server = await startServer((_, session) => {
      if (server.sessions.length === 1) session.goaway(11, 0, Buffer.from("too_many_pings"));
      else session.on("ping", () => pingedMs.push(performance.now()));
    });
    using connection = open("127.0.0.1", server.port, { keepAlive: { timeMs, timeoutMs: 10_000 } });
    await connection.ready(readyOptions);
    call(connection).catch(() => undefined);
    await expect.poll(() => connection.isReady()).toBe(false);
    await connection.ready(readyOptions);
    const readyMs = performance.now();
    call(connection).catch(() => undefined);
    await expect.poll(() => pingedMs.length).toBeGreaterThan(0);
    expect(Number(pingedMs[0]) - readyMs).toBeGreaterThan(1.8 * timeMs);
  });
});

describe("a call", () => {
  it.each([
    ["REFUSED_STREAM", 7, { grpcStatus: 14, sent: false }],
    ["CANCEL", 8, { grpcStatus: 1, sent: true }],
    ["ENHANCE_YOUR_CALM", 11, { grpcStatus: 8, sent: true }],
    ["INTERNAL_ERROR", 2, { grpcStatus: 13, sent: true }],
  ])("that is reset with %s reports whether the server may have processed it", async (_name, code, failure) => {
    await using server = await startServer((stream) => stream.close(code));
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    await expect(call(connection)).rejects.toMatchObject(failure);
    expect(connection.isReady()).toBe(true);
  });

  it("that the server cancels at its deadline fails with DEADLINE_EXCEEDED", async () => {
    const deadlineMs = 60_000;
    const clock = vi.spyOn(performance, "now");
    onTestFinished(() => clock.mockRestore());
    await using server = await startServer((stream) => {
      clock.mockReturnValue(performance.now() + deadlineMs);
      stream.close(8);
    });
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    await expect(connection.unary(kvMethods.range, range, { ...plain, deadlineMs })).rejects.toMatchObject({
      grpcStatus: 4,
      sent: true,
    });
  });

  it.each([
    [503, "text/html", 14],
    [404, "text/plain", 12],
    [200, "text/html", 2],
  ])(
    "that gets a non-gRPC response with HTTP status %i and %s fails with the corresponding gRPC code",
    async (status, type, code) => {
      await using server = await startServer((stream) => {
        stream.respond({ ":status": status, "content-type": type });
        stream.end("<p>nobody home</p>");
      });
      using connection = open("127.0.0.1", server.port);
      await connection.ready(readyOptions);
      const message = `received a non-gRPC response with HTTP status ${status} and content type ${type}`;
      await expect(call(connection)).rejects.toMatchObject({ grpcStatus: code, sent: true, message });
    },
  );

  it("fails with the server's percent-decoded status message", async () => {
    await using server = await startServer((stream) => {
      const head = { ":status": 200, "content-type": "application/grpc", "grpc-status": "3" };
      stream.respond({ ...head, "grpc-message": "etcdserver: kein Schl%C3%BCssel" }, { endStream: true });
    });
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    await expect(call(connection)).rejects.toMatchObject({ grpcStatus: 3, message: "etcdserver: kein Schlüssel" });
  });

  it("accepts a compressed response", async () => {
    const body = gzipSync(rpc.RangeResponse.encode(rpc.RangeResponse.fromPartial({ count: 7n })).finish());
    await using server = await startServer((stream) => sendResponse(stream, body, { encoding: "gzip", flag: 1 }));
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    expect(await call(connection)).toMatchObject({ count: 7n });
  });

  it.each([{ ä: "1" }, { key: "a\nb" }, { ":path": "/" }])("rejects invalid metadata: %j", async (metadata) => {
    await using server = await startServer((stream) => sendResponse(stream, emptyBody));
    using connection = open("127.0.0.1", server.port);
    await connection.ready(readyOptions);
    const sent = connection.unary(kvMethods.range, range, { ...plain, metadata });
    await expect(sent).rejects.toThrow(/^metadata: /);
    expect(await call(connection)).toMatchObject({ kvs: [] });
  });
});

/** Mocks DNS so that every host resolves to `addresses`. */
function mockLookup(...addresses: readonly string[]): void {
  const found = addresses.map((address) => ({ address, family: 4 }));
  vi.spyOn(dns, "lookup").mockImplementation((async () => found) as unknown as typeof dns.lookup);
}

describe("a host with several addresses", () => {
  afterEach(() => void vi.restoreAllMocks());

  it("connects to a working address if the others refuse", async () => {
    await using server = await startServer((stream) => sendResponse(stream, emptyBody));
    mockLookup("127.0.0.2", "127.0.0.3", "127.0.0.1");
    using connection = open("member.test", server.port);
    await connection.ready(readyOptions);
    expect(await call(connection)).toMatchObject({ kvs: [] });
  });

  it("connects promptly to the second address if the first is unresponsive, and closes the first connection", async () => {
    await using server = await startServer((stream) => sendResponse(stream, emptyBody));
    const unresponsiveServer = createServer();
    await new Promise<void>((resolve) => unresponsiveServer.listen(server.port, "127.0.0.2", resolve));
    const closed = new Promise((resolve) =>
      unresponsiveServer.once("connection", (socket) => socket.resume().once("close", resolve)),
    );
    mockLookup("127.0.0.2", "127.0.0.1");
    using connection = open("member.test", server.port, { connectTimeoutMs: 14_000 });
    await connection.ready({ timeoutMs: 10_000, signal: undefined });
    expect(await call(connection)).toMatchObject({ kvs: [] });
    await closed;
    unresponsiveServer.close();
  });

  it("reports the first address's error if all addresses fail", async () => {
    mockLookup("127.0.0.2", "127.0.0.1");
    using connection = open("member.test", 1);
    await expect(connection.ready(readyOptions)).rejects.toMatchObject({
      sent: false,
      message: "connect ECONNREFUSED 127.0.0.2:1",
    });
  });
});
