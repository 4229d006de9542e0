/** The errors of the SDK when an endpoint is a web server or another service instead of etcd. */
import { createServer as createHttp1Server } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { createServer } from "node:net";
import { createServer as createTlsServer, TLSSocket } from "node:tls";
import { InterceptingCall, type Interceptor, Metadata } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { kvMethods, streamMethods } from "../../../src/client/calls/rpc-table.js";
import type { ClientOptions } from "../../../src/client/index.js";
import { resolveSettings } from "../../../src/client/options.js";
import { grpcJsTransport, grpcTransport } from "../../../src/client/transport/lazy-grpc.js";
import { explainHandshake } from "../../../src/client/transport/tls.js";
import type { Connection, WireCall } from "../../../src/client/transport/transport.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { createEndlessWebServer, listenDuringTest } from "../../support/network/foreign-servers.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { hourMs } from "../../support/timing.js";

const range = kvMethods.range.fromPartial({ key: new Uint8Array([1]) });
const wire: WireCall = { metadata: {}, deadlineMs: hourMs, signal: undefined };

async function connect(endpoint: string, options: Partial<ClientOptions> = {}): Promise<Connection> {
  const settings = resolveSettings({ ...options, endpoints: endpoint, connectTimeoutMs: hourMs });
  const connection = (options.transport === "grpc-js" ? grpcJsTransport : grpcTransport).connect(endpoint, settings);
  onTestFinished(() => connection.close());
  await connection.ready({ timeoutMs: hourMs, signal: undefined });
  return connection;
}

const first = (stream: AsyncIterable<unknown>) => stream[Symbol.asyncIterator]().next();

const dropHeaders: Interceptor = (options, nextCall) =>
  new InterceptingCall(nextCall(options), {
    start: (metadata, _, next) => next(metadata, { onReceiveMetadata: (_headers, forward) => forward(new Metadata()) }),
  });

describe.each<[string, Partial<ClientOptions>]>([
  ["the built-in transport", {}],
  ["grpc-js", { transport: "grpc-js" }],
  ["grpc-js with an interceptor that drops the response headers", { interceptors: [dropHeaders] }],
])("%s", (_name, options) => {
  it.each([
    [200, 2],
    [404, 12],
    [503, 14],
  ])("fails and resets each kind of call on the headers of an endless %i response", async (status, grpcStatus) => {
    const { server, closed } = createEndlessWebServer({ ":status": status });
    const connection = await connect(await listenDuringTest(server), options);
    const message = `received a non-gRPC response with HTTP status ${status} and content type text/html`;
    for (const call of [
      () => connection.unary(kvMethods.range, range, wire),
      () => first(connection.serverStream(kvMethods.range, range, wire)),
      () => first(connection.duplex(streamMethods.watch, wire)),
    ]) {
      await expect(call()).rejects.toMatchObject({ grpcStatus, sent: true, message });
    }
    expect(await Promise.all(closed)).toHaveLength(3);
  });

  it("fails on a web page that has a grpc-status header of OK", async () => {
    const { server } = createEndlessWebServer({ "grpc-status": "0" });
    const connection = await connect(await listenDuringTest(server), options);
    await expect(connection.unary(kvMethods.range, range, wire)).rejects.toThrow("received a non-gRPC response");
  });

  it("accepts a gRPC response", async () => {
    await using stub = await startGrpcStub();
    const connection = await connect(stub.endpoint, options);
    await expect(connection.unary(kvMethods.range, range, wire)).resolves.toMatchObject({ kvs: [] });
  });
});

describe("a failed connection", () => {
  let ca: TestCa;
  let identity: Pick<IssuedCertificate, "cert" | "key">;
  beforeAll(async () => {
    ca = await TestCa.create("test CA");
    const { cert, key } = await ca.issue();
    identity = { cert, key };
  });
  afterAll(() => ca.remove());

  it("does not blame the protocol if the server closes the connection without a response", async () => {
    const closing = createHttp1Server().on("connection", (socket) => socket.destroy());
    await expect(connect(await listenDuringTest(closing))).rejects.toThrow(/^the HTTP\/2 handshake failed: /);
  });

  it("reports that the server responded with HTTP/1", async () => {
    const message = "the server does not speak HTTP/2: it responded with HTTP/1";
    await expect(connect(await listenDuringTest(createHttp1Server()))).rejects.toMatchObject({ message });
    const withoutAlpn = createTlsServer(identity, (socket) =>
      socket.on("error", () => {}).end("HTTP/1.1 400 Bad Request\r\n\r\n"),
    );
    const endpoint = `https://${await listenDuringTest(withoutAlpn)}`;
    await expect(connect(endpoint, { tls: { ca: ca.ca } })).rejects.toMatchObject({ message });
  });

  it("reports that the server responded with another protocol", async () => {
    const ssh = createServer((socket) => socket.write("SSH-2.0-OpenSSH_9.2\r\n"));
    await expect(connect(await listenDuringTest(ssh))).rejects.toThrow("it responded with another protocol");
  });

  it.each([undefined, "grpc-js"] as const)(
    "reports an HTTPS server without HTTP/2 (transport: %s)",
    async (transport) => {
      const endpoint = `https://${await listenDuringTest(createHttpsServer(identity))}`;
      await expect(connect(endpoint, { tls: { ca: ca.ca }, transport })).rejects.toMatchObject({
        message: expect.stringMatching(
          /^TLS: the server does not support HTTP\/2, so this is not an etcd client port \[\w+\]$/,
        ),
        lasting: true,
      });
    },
  );

  it("describes an untrusted certificate if the runtime verifies it before emitting 'secure', as Bun does", async () => {
    const spy = vi.spyOn(TLSSocket.prototype, "prependOnceListener").mockImplementation(function (
      this: TLSSocket,
      event,
      listener,
    ) {
      return this.once(event, listener);
    });
    onTestFinished(() => spy.mockRestore());
    await using stub = await startGrpcStub({ tls: identity });
    await expect(connect(stub.endpoint)).rejects.toThrow(/certificate \(.*issued by CN=test CA.*\) was not issued by/);
  });

  const handshake = { tls: {}, host: "db", certificate: undefined, clientCert: undefined };

  it("reports only the reason of an unrecognized OpenSSL error", () => {
    const error = Object.assign(
      new Error("80EC:error:0A000438:SSL routines:rec_layer_s3.c:1601:SSL alert number 80\n"),
      {
        code: "ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR",
        reason: "tlsv1 alert internal error",
      },
    );
    expect(explainHandshake(error, handshake).message).toBe(`TLS: ${error.reason} [${error.code}]`);
  });

  it.each([
    ["DEPTH_ZERO_SELF_SIGNED_CERT", "the server's certificate was not issued by a CA in "],
    ["CERT_HAS_EXPIRED", "the server's certificate, or one of its issuers, has expired"],
  ])("omits the description of a certificate that the runtime does not provide, for %s", (code, text) => {
    expect(explainHandshake(Object.assign(new Error(code), { code }), handshake).message).toContain(text);
  });
});
