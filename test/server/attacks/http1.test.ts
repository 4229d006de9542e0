/**
 * Bad HTTP/1 input and idle connections on the client port are rejected or limited, while clients on other connections are still served.
 */
import { once } from "node:events";
import { request } from "node:http";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { createHttpHandler } from "../../../src/serving/http/handler.js";
import { createHttpServer } from "../../../src/serving/http/server.js";
import { type Listeners, openListeners } from "../../../src/serving/listen/listen.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";

let listeners: Listeners;
let port: number;

const handler = createHttpHandler({
  health: {
    alarms: () => [],
    hasLeader: () => true,
    isLearner: () => false,
    linearizableRead: async () => undefined,
    serializableRead: async () => undefined,
  },
  metrics: createMetrics(),
  versions: { server: "3.7.0", storage: () => "3.7.0", cluster: () => "3.7.0" },
  access: { corsOrigins: ["https://a.example"], hostWhitelist: ["a.example", "127.0.0.1"] },
  logger: silentLogger,
  paths: "all",
});
const http = createHttpServer(handler, { headerMsMax: 400 });

beforeAll(async () => {
  const listener = { url: "http://127.0.0.1:0", http1: (socket: Socket) => http.accept(socket) };
  listeners = await openListeners([listener], { firstBytesTimeoutMs: 400 });
  port = Number(new URL(listeners.urls[0] ?? "").port);
});

afterAll(async () => {
  http.close();
  await listeners.close(0);
});

/** A raw connection. `closed` resolves to everything that it received. */
class RawClient {
  readonly socket: Socket;
  readonly closed: Promise<string>;
  private text = "";

  constructor(...bytes: readonly string[]) {
    this.socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
    this.socket.on("error", () => undefined);
    this.socket.on("data", (chunk: Buffer) => (this.text += chunk.toString("latin1")));
    this.closed = new Promise((resolve) => void this.socket.once("close", () => resolve(this.text)));
    // The client never closes first, so the server must close the connection.
    this.socket.once("end", () => this.socket.end());
    for (const part of bytes) this.socket.write(part, "latin1");
  }
}

/** Checks that other clients are still served. */
async function expectStillServing(): Promise<void> {
  const versionRequest = request({ host: "127.0.0.1", port, path: "/version", agent: false }).end();
  const [{ statusCode }] = (await once(versionRequest, "response")) as [{ statusCode: number }];
  expect(statusCode).toBe(200);
}

const host = "Host: a.example\r\n";

describe("slow clients", () => {
  it("are disconnected before the first byte, in the request line, in the headers or in the body, while others are served", async () => {
    const partialRequests = [
      "",
      "P",
      "GET /version HTTP/1.1\r\n",
      `GET /version HTTP/1.1\r\n${host}X-Long: `,
      `POST /version HTTP/1.1\r\n${host}Content-Length: 1000000\r\n\r\n`,
      `POST /metrics HTTP/1.1\r\n${host}Transfer-Encoding: chunked\r\n\r\nffff\r\n`,
    ];
    const clients = partialRequests.map((bytes) => new RawClient(bytes));
    const drip = setInterval(() => {
      for (const { socket } of clients.slice(3)) if (socket.writable) socket.write("x");
    }, 20);
    await expectStillServing();
    await Promise.all(clients.map(({ closed }) => closed));
    clearInterval(drip);
    await expectStillServing();
  });

  it("that open many idle connections are disconnected, while others are served", async () => {
    const idle = Array.from({ length: 300 }, () => new RawClient());
    await Promise.all(idle.map(({ socket }) => once(socket, "connect")));
    await expectStillServing();
    expect(await Promise.all(idle.map(({ closed }) => closed))).toEqual(idle.map(() => ""));
  });
});

describe("a malformed request", () => {
  it.each<[string, string, RegExp]>([
    ["oversized headers", `GET / HTTP/1.1\r\n${host}X: ${"y".repeat(20_000)}\r\n\r\n`, /^HTTP\/1\.1 431 /],
    ["too many headers", `GET / HTTP/1.1\r\n${host}${"X: y\r\n".repeat(20_000)}\r\n`, /^HTTP\/1\.1 431 /],
    ["an oversized path", `GET /${"y".repeat(20_000)} HTTP/1.1\r\n${host}\r\n`, /^HTTP\/1\.1 431 /],
    ["no Host header", "GET /version HTTP/1.1\r\n\r\n", /^HTTP\/1\.1 4(00|21) /],
    [
      "two Content-Length headers",
      `POST / HTTP/1.1\r\n${host}Content-Length: 1\r\nContent-Length: 2\r\n\r\n`,
      /^HTTP\/1\.1 400 /,
    ],
    [
      "both Content-Length and Transfer-Encoding (request smuggling)",
      `POST / HTTP/1.1\r\n${host}Content-Length: 6\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nG`,
      /^HTTP\/1\.1 400 /,
    ],
    ["a negative Content-Length", `POST / HTTP/1.1\r\n${host}Content-Length: -1\r\n\r\n`, /^HTTP\/1\.1 400 /],
    ["a NUL", `GET / HTTP/1.1\r\n${host}X: a\0b\r\n\r\n`, /^HTTP\/1\.1 400 /],
    ["a space in a header name", `GET / HTTP/1.1\r\n${host}X Y: z\r\n\r\n`, /^HTTP\/1\.1 400 /],
    ["a bare LF in a header name", `GET / HTTP/1.1\r\n${host}X\n: z\r\n\r\n`, /^HTTP\/1\.1 400 /],
    ["an unknown method", `HACK / HTTP/1.1\r\n${host}\r\n`, /^HTTP\/1\.1 400 /],
  ])("with %s is rejected and its connection is closed", async (_what, bytes, expected) => {
    expect(await new RawClient(bytes).closed).toMatch(expected);
    await expectStillServing();
  });
});

describe("paths", () => {
  it.each([
    "/../version",
    "//version",
    "/./version",
    "/%76ersion",
    "/version/",
    "/version%00",
    "/metrics/../version",
    "/debug/pprof/",
    "http://a.example/version",
    "/__proto__",
    "*",
    "/..%2f..%2fetc/passwd",
  ])("must match exactly, without normalization: %s", async (path) => {
    expect(await new RawClient(`GET ${path} HTTP/1.1\r\n${host}Connection: close\r\n\r\n`).closed).toMatch(
      /^HTTP\/1\.1 404 [^]*404 page not found\n$/,
    );
    await expectStillServing();
  });

  it.each(["CONNECT a.example:443", "TRACE /version", "PRI /version", "PUT /health", "DELETE /readyz"])(
    "reject unsupported methods: %s",
    async (line) => {
      const received = await new RawClient(`${line} HTTP/1.1\r\n${host}Connection: close\r\n\r\n`).closed;
      expect(received).not.toMatch(/^HTTP\/1\.1 200 /);
      await expectStillServing();
    },
  );

  it("do not upgrade to h2c", async () => {
    const upgrade = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n";
    const client = new RawClient(`GET /version HTTP/1.1\r\n${host}${upgrade}\r\n`);
    expect(await client.closed).not.toContain("101 Switching");
    await expectStillServing();
  });
});

describe("host names", () => {
  it.each([
    "evil.example",
    "a.example.evil.example",
    "evil.example/a.example",
    "a.example@evil.example",
    "a.example,evil.example",
    "evil.example:80:a.example",
    "A.EXAMPLE.",
    "[a.example",
    "",
  ])("that are not on the whitelist are rejected, even if they resemble an allowed name: %j", async (name) => {
    const received = await new RawClient(`GET /version HTTP/1.1\r\nHost: ${name}\r\nConnection: close\r\n\r\n`).closed;
    expect(received).toMatch(/^HTTP\/1\.1 (421|400) /);
    expect(received).not.toContain("etcdserver");
    await expectStillServing();
  });

  it("cannot be overridden by a second Host header, X-Forwarded-Host or an absolute URL", async () => {
    const heads = [
      "GET /version HTTP/1.1\r\nHost: evil.example\r\nHost: a.example\r\n",
      "GET /version HTTP/1.1\r\nHost: evil.example\r\nX-Forwarded-Host: a.example\r\n",
      "GET http://a.example/version HTTP/1.1\r\nHost: evil.example\r\n",
    ];
    for (const head of heads) {
      const received = await new RawClient(`${head}Connection: close\r\n\r\n`).closed;
      expect(received).toMatch(/^HTTP\/1\.1 (421|400) /);
    }
    await expectStillServing();
  });
});

describe("origins", () => {
  it.each([
    "https://a.example.evil.example",
    "https://evil-a.example",
    "http://a.example:8080",
    "HTTPS://A.EXAMPLE",
    "null",
  ])("that are not allowed are refused, without CORS headers: %s", async (origin) => {
    for (const method of ["GET", "OPTIONS"]) {
      const received = await new RawClient(
        `${method} /version HTTP/1.1\r\n${host}Origin: ${origin}\r\nConnection: close\r\n\r\n`,
      ).closed;
      expect(received).toMatch(/^HTTP\/1\.1 403 /);
      expect(received.toLowerCase()).not.toContain("access-control");
    }
  });
});
