/**
 * Bad input to the JSON gateway is rejected or limited, while clients on other connections are still served. Attempts to bypass permissions
 * are tested in test/server/json-gateway.
 */
import { once } from "node:events";
import { type IncomingMessage, request as send } from "node:http";
import { connect, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { WebSocket } from "ws";
import { LockResponse } from "../../../proto/gen/etcd/lock.js";
import { PutRequest, PutResponse, RangeResponse, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { type GatewayHarness, startGateway } from "../json-gateway/harness.js";
import { b64, post } from "../json-gateway/requests.js";

/** Maximum request size, set low for these tests. */
const requestBytesMax = 64 * 1024;
/** gRPC allows an extra 512 KiB, and the JSON text may be twice that total. */
const jsonBytesMax = 2 * (requestBytesMax + 512 * 1024);

const limits = {
  requestBytesMax,
  concurrentStreamsMax: 100,
  keepalive: { clientMinTimeMs: 5000, intervalMs: 7_200_000, timeoutMs: 20_000 },
};
/** Maximum time that a connection may stay idle without a request, in ms. */
const headerMsMax = 1000;

let gateway: GatewayHarness;
let watched = 0;
const puts: { readonly request: PutRequest; readonly context: CallContext }[] = [];
const longResponse = RangeResponse.fromPartial({ kvs: [{ value: Buffer.alloc(1 << 20) }] });

beforeAll(async () => {
  gateway = await startGateway(
    {
      kv: {
        put: async (request, context) => {
          puts.push({ request, context });
          return PutResponse.fromPartial({});
        },
        range: async () => longResponse,
      },
      lock: {
        lock: async () => {
          await new Promise((resolve) => setTimeout(resolve, 1.5 * headerMsMax));
          return LockResponse.fromPartial({});
        },
      },
      watch: {
        // Produces events as fast as they are consumed.
        watch: async function* (requests) {
          await requests[Symbol.asyncIterator]().next();
          for (; ; watched += 1)
            yield WatchResponse.fromPartial({ events: [{ kv: { value: Buffer.alloc(64 * 1024) } }] });
        },
      },
    },
    {
      requestMsMax: 500,
      headerMsMax,
      corsOrigins: ["https://friend.example"],
      hostWhitelist: ["127.0.0.1"],
      rpc: { limits },
    },
  );
});

afterAll(() => gateway[Symbol.asyncDispose]());

/** Checks that other clients are still served. */
async function expectStillServing(): Promise<void> {
  expect((await post(gateway.url, "/v3/kv/put", { key: b64("a") })).status).toBe(200);
}

/** Opens a raw connection, writes `texts` and records the received bytes. */
function call(...texts: readonly string[]): Socket & { received: string } {
  const socket = Object.assign(connect({ port: gateway.port, host: "127.0.0.1" }), { received: "" });
  socket.on("error", () => undefined);
  socket.on("data", (data: Buffer) => (socket.received += data.toString("latin1")));
  for (const text of texts) socket.write(text);
  return socket;
}

const host = "Host: 127.0.0.1\r\n";
const chunked = `${host}Transfer-Encoding: chunked\r\n\r\n`;

describe("a JSON body", () => {
  it.each([
    ["over the size limit", `{"key":"${"A".repeat(jsonBytesMax)}"}`, 429],
    ["within the JSON size limit but over the gRPC limit", `{"value":"${"A".repeat(jsonBytesMax - 20)}"}`, 429],
    ["with deeply nested objects", '{"a":'.repeat(100_000), 400],
    ["with deeply nested arrays", `{"a":${"[".repeat(100_000)}`, 400],
    ["of opening braces only", "{".repeat(100_000), 400],
    [
      "with __proto__ and constructor keys",
      '{"__proto__":{"key":"eA=="},"constructor":{"prototype":{"x":1}},"key":"YQ=="}',
      200,
    ],
    ["with a duplicate field", '{"key":"YQ==","key":"Yg=="}', 400],
    [
      "with non-ASCII characters in a base64 field",
      Buffer.from('{"key":"\xff\xfe"}', "latin1").toString("latin1"),
      400,
    ],
    [
      "with 100 000 unknown fields",
      JSON.stringify(Object.fromEntries(Array.from({ length: 1e5 }, (_, at) => [at, 0]))),
      200,
    ],
  ])("%s gets the expected status and does not affect other clients", async (_what, body, status) => {
    expect((await post(gateway.url, "/v3/kv/put", body)).status).toBe(status);
    expect(Object.prototype).not.toHaveProperty("x");
    await expectStillServing();
  });

  it("that never ends is rejected when it exceeds the size limit or the timeout", async () => {
    const flood = call(`POST /v3/kv/put HTTP/1.1\r\n${chunked}`);
    const drip = call(`POST /v3/kv/put HTTP/1.1\r\n${chunked}1\r\n{\r\n`);
    const half = `ffff\r\n${" ".repeat(0xffff)}\r\n`;
    flood.write("1\r\n{\r\n");
    for (let sent = 0; sent <= jsonBytesMax; sent += 0xffff) flood.write(half);
    const dripping = setInterval(() => drip.write("1\r\n \r\n"), 20);
    await expect.poll(() => flood.received).toContain("HTTP/1.1 429");
    await expect.poll(() => drip.received).toContain("HTTP/1.1 504");
    clearInterval(dripping);
    await expectStillServing();
    flood.destroy();
    drip.destroy();
  });
});

describe("headers", () => {
  it("become metadata, except for those reserved by gRPC", async () => {
    puts.length = 0;
    const headers = {
      "Grpc-Metadata-Token": "t.1",
      "Grpc-Metadata-Grpc-Encoding": "br",
      "Grpc-Metadata-Grpc-Timeout": "1n",
      "Grpc-Metadata-Content-Type": "text/plain",
      "Grpc-Metadata-__proto__": "x",
      "Grpc-Metadata-": "x",
      Cookie: "secret",
    };
    expect((await post(gateway.url, "/v3/kv/put", {}, { headers })).status).toBe(200);
    expect([...(puts[0]?.context.metadata ?? [])]).toEqual([
      ["token", ["t.1"]],
      ["__proto__", ["x"]],
    ]);
    expect(puts[0]?.context.certificateName).toBeUndefined();
  });
});

describe("slow calls", () => {
  it("may stay silent for longer than the header timeout", async () => {
    const quiet = call(`POST /v3/lock/lock HTTP/1.1\r\n${host}Content-Length: 2\r\n\r\n{}`);
    const started = performance.now();
    await expect.poll(() => quiet.received).toContain("HTTP/1.1 200");
    expect(performance.now() - started).toBeGreaterThan(headerMsMax);
    quiet.destroy();
  });
});

describe("the bytes buffered for a connection", () => {
  it("are limited across all its calls", async () => {
    const load = { unfinishedBytesMax: 1000, unsentBytesMax: 1000 };
    await using small = await startGateway(
      { kv: { put: async () => PutResponse.fromPartial({}) } },
      { rpc: { limits: { ...limits, load } } },
    );
    const upload = send(`${small.url}/v3/kv/put`, { method: "POST", agent: false });
    upload.on("error", () => undefined);
    upload.write(`{"key":"${"A".repeat(1000)}`);
    const [response] = (await once(upload, "response")) as [IncomingMessage];
    expect(response.statusCode).toBe(429);
    upload.destroy();
    expect((await post(small.url, "/v3/kv/put", {})).status).toBe(200);
  });
});

describe("unread responses", () => {
  it("apply backpressure to the handler", async () => {
    const body = '{"create_request":{}}';
    const watch = call(`POST /v3/watch HTTP/1.1\r\n${host}Content-Length: ${body.length}\r\n\r\n${body}`);
    await expect.poll(() => watch.received).toContain("result");
    watch.pause();
    let before = -1;
    await expect
      .poll(
        () => {
          const still = watched === before;
          before = watched;
          return still;
        },
        { interval: 200 },
      )
      .toBe(true);
    await expectStillServing();
    watch.destroy();
  });

  it("are queued if requests are pipelined, and too many pipelined requests close the connection", async () => {
    const rangeRequest = `POST /v3/kv/range HTTP/1.1\r\n${host}Content-Length: 2\r\n\r\n{}`;
    const some = call(rangeRequest.repeat(20));
    await expect.poll(() => some.received.split("HTTP/1.1 200").length - 1, { timeout: 15_000 }).toBe(20);
    some.destroy();
    const many = call(rangeRequest.repeat(5000));
    many.pause();
    // Closing with unread requests may reset the connection, which `once` would treat as a failure.
    const closed = new Promise((resolve) => many.once("close", resolve));
    many.resume();
    await closed;
    expect(many.received.split("HTTP/1.1 200").length).toBeLessThan(200);
    await expectStillServing();
  });
});

const open = (path: string, headers: Readonly<Record<string, string>> = {}): WebSocket => {
  const socket = new WebSocket(`ws://127.0.0.1:${gateway.port}${path}`, { headers });
  socket.on("error", () => undefined);
  return socket;
};

/** Attempts a WebSocket upgrade, and returns "open" or the HTTP status of the rejection. */
const tryUpgrade = async (headers: Readonly<Record<string, string>>): Promise<number | "open"> => {
  const socket = open("/v3/watch", headers);
  return new Promise((resolve) => {
    socket.on("open", () => {
      socket.terminate();
      resolve("open");
    });
    socket.on("unexpected-response", (_request, response) => {
      resolve(response.statusCode ?? 0);
      response.destroy();
    });
  });
};

describe("WebSockets", () => {
  it("are accepted only for allowed origins and hosts", async () => {
    expect(await tryUpgrade({ Origin: "https://friend.example" })).toBe("open");
    expect(await tryUpgrade({})).toBe("open"); // not a browser
    expect(await tryUpgrade({ Origin: "https://evil.example" })).toBe(403);
    expect(await tryUpgrade({ Origin: "null" })).toBe(403);
    expect(await tryUpgrade({ Host: "rebound.example" })).toBe(421);
  });

  it("close when a message is too long, in one frame or in many", async () => {
    const whole = open("/v3/kv/put");
    await once(whole, "open");
    whole.send("a".repeat(jsonBytesMax + 1));
    expect((await once(whole, "close"))[0]).toBe(1009);
    const parts = open("/v3/kv/put");
    await once(parts, "open");
    const part = "a".repeat(1 << 18);
    for (let sent = 0; sent <= jsonBytesMax; sent += part.length) parts.send(part, { fin: false });
    expect((await once(parts, "close"))[0]).toBe(1009);
    const tinyFrames = open("/v3/watch"); // a streaming call, which has no request timeout
    await once(tinyFrames, "open");
    for (let sent = 0; sent < 20_000; sent += 1) tinyFrames.send("a", { fin: false });
    expect((await once(tinyFrames, "close"))[0]).toBe(1008);
    await expectStillServing();
  });

  it("reply to pings, but do not buffer pongs that the client does not read", async () => {
    const reading = open("/v3/kv/put");
    await once(reading, "open");
    reading.ping("there?");
    expect(String((await once(reading, "pong"))[0])).toBe("there?");
    reading.terminate();
    const key = "dGhlIHNhbXBsZSBub25jZQ==";
    const upgrade = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${key}`;
    const notReading = call(`GET /v3/watch HTTP/1.1\r\n${host}${upgrade}\r\n\r\n`);
    await expect.poll(() => notReading.received).toContain("101 Switching");
    notReading.pause();
    const heapBytes = process.memoryUsage().rss;
    const ping = Buffer.concat([Buffer.from([0x89, 0x80 | 125, 0, 0, 0, 0]), Buffer.alloc(125)]);
    const many = Buffer.concat(Array.from({ length: 8000 }, () => ping));
    for (let sent = 0; sent < 32; sent += 1) if (!notReading.write(many)) await once(notReading, "drain");
    expect(process.memoryUsage().rss - heapBytes).toBeLessThan(64 << 20);
    await expectStillServing();
    notReading.destroy();
  });
});
