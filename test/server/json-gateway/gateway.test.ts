/** The JSON gateway of a complete server, as HTTP clients see it: every transport, call type and kind of failure. */
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { request as requestTls } from "node:https";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { WebSocket } from "ws";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { freePort } from "../../support/free-ports.js";
import { b64, post } from "./requests.js";

let server: TestServer;
let url: string;

beforeAll(async () => {
  server = await startTestServer();
  url = server.endpoints[0] ?? "";
});

afterAll(() => server.close());

/** Reads a streaming response as JSON lines. */
class Lines implements AsyncDisposable {
  private readonly response: IncomingMessage;
  private readonly lines: AsyncIterator<string>;

  private constructor(response: IncomingMessage) {
    this.response = response;
    this.lines = readLines(response);
  }

  static async open(path: string, ...messages: readonly object[]): Promise<Lines> {
    const outgoing = request(`${url}${path}`, { method: "POST", agent: false });
    outgoing.end(messages.map((message) => JSON.stringify(message)).join(" "));
    return new Lines(((await once(outgoing, "response")) as [IncomingMessage])[0]);
  }

  async next(): Promise<unknown> {
    const { value, done } = await this.lines.next();
    return done === true ? undefined : (JSON.parse(value) as unknown);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.response.destroy();
  }
}

async function* readLines(response: IncomingMessage): AsyncGenerator<string> {
  let rest = "";
  for await (const part of response.setEncoding("utf8")) {
    const lines = (rest + String(part)).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}

async function metric(line: string): Promise<number> {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(
    text
      .split("\n")
      .find((one) => one.startsWith(line))
      ?.slice(line.length),
  );
}

describe("a unary call", () => {
  it("responds with the .proto field names, 64-bit numbers as strings, and no zero values", async () => {
    const put = await post(url, "/v3/kv/put", { key: b64("one"), value: b64("1") });
    expect(put).toMatchObject({ status: 200, headers: { "content-type": "application/json" } });
    expect(put.headers["grpc-metadata-content-type"]).toBe("application/grpc");
    const { revision } = put.json["header"] as { revision: string };
    const { json } = await post(url, "/v3/kv/range", { key: b64("one") });
    expect(json).toEqual({
      header: expect.objectContaining({ revision, raft_term: expect.any(String) }),
      kvs: [{ key: b64("one"), create_revision: revision, mod_revision: revision, version: "1", value: b64("1") }],
      count: "1",
    });
    expect((await post(url, "/v3/kv/range", { key: b64("none") })).json).toEqual({ header: expect.anything() });
  });

  it("returns a complete long range, which is read and written in chunks", async () => {
    const keys = Array.from({ length: 1000 }, (_, at) => b64(`long/${String(at).padStart(4, "0")}`));
    const puts = keys.map((key) => ({ request_put: { key, value: b64("x".repeat(500)) } }));
    for (let at = 0; at < puts.length; at += 100) await post(url, "/v3/kv/txn", { success: puts.slice(at, at + 100) });
    const all = { key: b64("long/"), range_end: b64("long0") };
    const { text, json } = await post(url, "/v3/kv/range", all);
    const found = json as { kvs: { key: string; value: string }[]; count: string; header: object };
    expect(text).toHaveLength(JSON.stringify(json).length);
    expect(found.kvs.map(({ key }) => key)).toEqual(keys);
    expect([found.count, Object.keys(found.header)]).toEqual(["1000", expect.arrayContaining(["revision"])]);
    expect(await exchangeOverWebSocket("/v3/kv/range", [all], 1)).toEqual([json, expect.any(Number)]);
    // A sorted range is read in one pass.
    const sorted = await post(url, "/v3/kv/range", { ...all, sort_target: "VALUE" });
    expect(sorted.json).toEqual(json);
    expect(sorted.headers["transfer-encoding"]).toBe("chunked");
  });

  it("returns valid JSON for responses whose list another thread has encoded", async () => {
    const keys = Array.from({ length: 1200 }, (_, at) => b64(`many/${String(at).padStart(4, "0")}`));
    const puts = keys.map((key) => ({ request_put: { key, value: b64("v") } }));
    for (let at = 0; at < puts.length; at += 120) await post(url, "/v3/kv/txn", { success: puts.slice(at, at + 120) });
    const all = { key: b64("many/"), range_end: b64("many0") };
    const kvs = keys.map((key) => ({ key }));
    const sorted = await post(url, "/v3/kv/range", { ...all, sort_order: "DESCEND" });
    expect(sorted.json).toMatchObject({ count: "1200", kvs: kvs.toReversed() });
    const read = await post(url, "/v3/kv/txn", { success: [{ request_range: all }] });
    expect(read.json).toMatchObject({ succeeded: true, responses: [{ response_range: { count: "1200", kvs } }] });
    const deleted = await post(url, "/v3/kv/deleterange", { ...all, prev_kv: true });
    expect(deleted.json).toMatchObject({ deleted: "1200", prev_kvs: kvs });
  });

  it("treats an empty body as an empty message, and ignores data after the first message", async () => {
    expect((await post(url, "/v3/maintenance/status", "")).json).toMatchObject({ version: "3.7.0" });
    expect((await post(url, "/v3/maintenance/status", "{} and more")).status).toBe(200);
  });

  it("fails with an HTTP status and an error body that both old and new clients can parse", async () => {
    const text = "etcdserver: key is not provided";
    expect(await post(url, "/v3/kv/range", {})).toMatchObject({
      status: 400,
      json: { error: text, code: 3, message: text },
    });
    const missing = await post(url, "/v3/lease/revoke", { ID: 12345 });
    expect([missing.status, missing.json["code"]]).toEqual([404, 5]);
    const malformed = await post(url, "/v3/kv/range", '{"key":');
    expect([malformed.status, malformed.json]).toEqual([
      400,
      { error: "unexpected EOF", code: 3, message: "unexpected EOF" },
    ]);
  });

  it("is also served at the legacy /v3beta paths, and only for POST", async () => {
    expect((await post(url, "/v3beta/kv/range?x=1", { key: b64("one") })).status).toBe(200);
    const wrongMethod = await post(url, "/v3/kv/range", "", { method: "GET" });
    expect([wrongMethod.status, wrongMethod.json["code"], wrongMethod.json["error"]]).toEqual([
      501,
      12,
      "Method Not Allowed",
    ]);
    const unknown = await post(url, "/v3/kv/nothing", {});
    expect([unknown.status, unknown.json]).toEqual([404, { error: "Not Found", code: 5, message: "Not Found" }]);
    expect((await post(url, "/v3alpha/kv/range", {})).text).toBe("404 page not found\n");
  });

  it("fails at its deadline, and rejects an invalid Grpc-Timeout", async () => {
    const locked = await post(url, "/v3/lock/lock", { name: b64("lock") });
    const waiting = { headers: { "Grpc-Timeout": "50m" } };
    expect(locked.status).toBe(200);
    expect(await post(url, "/v3/lock/lock", { name: b64("lock") }, waiting)).toMatchObject({
      status: 504,
      json: { code: 4, message: "context deadline exceeded" },
    });
    const invalid = await post(url, "/v3/lock/lock", {}, { headers: { "Grpc-Timeout": "soon" } });
    expect([invalid.status, invalid.json["message"]]).toEqual([400, "invalid grpc-timeout: soon"]);
  });

  it("is counted in the gRPC metrics", async () => {
    const handled =
      'grpc_server_handled_total{grpc_code="OK",grpc_method="HashKV",grpc_service="etcdserverpb.Maintenance",grpc_type="unary"} ';
    const before = await metric(handled);
    await post(url, "/v3/maintenance/hashkv", {});
    expect((await metric(handled)) - before).toBe(1);
  });
});

describe("a stream", () => {
  it("sends each message immediately as a line, until the client disconnects", async () => {
    const watchers = "etcd_debugging_mvcc_watcher_total ";
    {
      await using watch = await Lines.open("/v3/watch", { create_request: { key: b64("seen") } });
      expect(await watch.next()).toMatchObject({ result: { created: true } });
      for (const value of ["1", "2"]) {
        await post(url, "/v3/kv/put", { key: b64("seen"), value: b64(value) });
        expect(await watch.next()).toMatchObject({ result: { events: [{ kv: { value: b64(value) } }] } });
      }
      expect(await metric(watchers)).toBe(1);
    }
    await expect.poll(() => metric(watchers)).toBe(0);
  });

  it("accepts several messages in one body, and ends with the body if the method allows it", async () => {
    const { text } = await post(url, "/v3/lease/keepalive", '{"ID":1}{"ID":"2"}\n{"ID":3}');
    const lines = text.trimEnd().split("\n");
    expect(lines.map((line) => (JSON.parse(line) as { result: { ID: string } }).result.ID)).toEqual(["1", "2", "3"]);
    await using watches = await Lines.open(
      "/v3/watch",
      ...["a", "b"].map((key) => ({ create_request: { key: b64(key) } })),
    );
    expect([await watches.next(), await watches.next()]).toMatchObject([
      { result: { created: true } },
      { result: { watch_id: "1", created: true } },
    ]);
  });

  it("reports an error in a line that both old and new clients can parse", async () => {
    const { status, json } = await post(url, "/v3/watch", '{"create_request":{"key":"*"}}');
    expect([status, json["error"]]).toEqual([
      400,
      {
        code: 3,
        message: expect.stringContaining("field key"),
        grpc_code: 3,
        http_code: 400,
        http_status: "Bad Request",
      },
    ]);
    // The HTTP status cannot change after the first response.
    const outgoing = request(`${url}/v3/lease/keepalive`, { method: "POST", agent: false });
    outgoing.write('{"ID":1}');
    const [response] = (await once(outgoing, "response")) as [IncomingMessage];
    const lines = readLines(response);
    expect([response.statusCode, (await lines.next()).value]).toEqual([200, expect.stringContaining("result")]);
    outgoing.end('{"ID":"x"}');
    expect((await lines.next()).value).toContain('"http_code":400');
    expect((await lines.next()).done).toBe(true);
  });

  it("delivers a complete snapshot", async () => {
    const { text } = await post(url, "/v3/maintenance/snapshot", "");
    const parts = text
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line) as { result: { blob?: string } });
    const blob = Buffer.concat(parts.map(({ result }) => Buffer.from(result.blob ?? "", "base64")));
    expect(blob.subarray(0, 15).toString()).toBe("SQLite format 3");
  });
});

/** Sends messages over a WebSocket. Returns up to `count` responses, followed by the close code. */
async function exchangeOverWebSocket(
  path: string,
  messages: readonly object[],
  count: number,
): Promise<readonly unknown[]> {
  const socket = new WebSocket(`${url.replace("http", "ws")}${path}`);
  const received: unknown[] = [];
  socket.on("open", () => messages.forEach((message) => socket.send(JSON.stringify(message))));
  socket.on("message", (data: Buffer) => {
    if (received.push(JSON.parse(data.toString())) === count) socket.close();
  });
  const [code] = (await once(socket, "close")) as [number];
  return [...received, code];
}

describe("a WebSocket", () => {
  it("carries one message per frame, in both directions", async () => {
    expect(await exchangeOverWebSocket("/v3/lease/keepalive", [{ ID: 1 }, { ID: 2 }], 2)).toMatchObject([
      { result: { ID: "1" } },
      { result: { ID: "2" } },
      1005,
    ]);
    expect(await exchangeOverWebSocket("/v3/kv/range", [{ key: b64("one") }], 9)).toMatchObject([{ count: "1" }, 1000]);
    expect(await exchangeOverWebSocket("/v3beta/kv/range", [{}], 9)).toMatchObject([{ code: 3 }, 1000]);
    expect(await exchangeOverWebSocket("/v3/nothing", [{}], 9)).toMatchObject([{ code: 5 }, 1000]);
  });
});

it("ignores an Upgrade header for an unsupported protocol", async () => {
  for (const path of ["/version", "/v3/kv/range"]) {
    const headers = { Connection: "Upgrade, HTTP2-Settings", Upgrade: "h2c", "HTTP2-Settings": "AAMAAABk" };
    const method = path === "/version" ? "GET" : "POST";
    const { status, json } = await post(url, path, method === "GET" ? "" : { key: b64("one") }, { method, headers });
    expect([status, Object.keys(json)]).toEqual([
      200,
      expect.arrayContaining([method === "GET" ? "etcdserver" : "kvs"]),
    ]);
  }
});

it("is disabled by --enable-grpc-gateway=false", async () => {
  await using without = await startTestServer({ config: { jsonGateway: false } });
  const [at = ""] = without.endpoints;
  expect(await post(at, "/v3/kv/range", {})).toMatchObject({ status: 404, text: "404 page not found\n" });
  const socket = new WebSocket(`${at.replace("http", "ws")}/v3/watch`);
  expect(((await once(socket, "error")) as [Error])[0].message).toContain("404");
});

it("is served only on the client HTTP URLs if there are any, and never on the metrics URLs", async () => {
  const [http, metrics] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
  await using split = await startTestServer({ config: { listenClientHttpUrls: [http], listenMetricsUrls: [metrics] } });
  expect((await post(http, "/v3/maintenance/status", {})).json).toMatchObject({ version: "3.7.0" });
  expect((await post(metrics, "/v3/maintenance/status", {})).status).toBe(404);
  await expect(post(split.endpoints[0] ?? "", "/v3/maintenance/status", {})).rejects.toThrow();
});

it("ends a stream with the server-stopped error on shutdown", async () => {
  const stopping = await startTestServer();
  const outgoing = request(`${stopping.endpoints[0]}/v3/watch`, { method: "POST", agent: false });
  outgoing.end(JSON.stringify({ create_request: { key: b64("a") } }));
  const lines = readLines(((await once(outgoing, "response")) as [IncomingMessage])[0]);
  await lines.next();
  await stopping.close();
  expect(JSON.parse(String((await lines.next()).value))).toMatchObject({
    error: { code: 14, message: "etcdserver: server stopped", http_code: 503 },
  });
  expect((await lines.next()).done).toBe(true);
});

describe("over TLS", () => {
  it("serves HTTP/1 and HTTP/2, and does not authenticate by a certificate's common name", async () => {
    await using secured = await startTestServer({ tls: "mutual" });
    const { ca, cert, key } = secured.tls ?? {};
    const at = secured.endpoints[0] ?? "";
    const body = JSON.stringify({ key: b64("a") });
    const callHttp1 = async (): Promise<readonly [number | undefined, string]> => {
      const outgoing = requestTls(`${at}/v3/kv/range`, { method: "POST", agent: false, ca, cert, key }).end(body);
      const [response] = (await once(outgoing, "response")) as [IncomingMessage];
      return [response.statusCode, (await response.setEncoding("utf8").toArray()).join("")];
    };
    const callHttp2 = async (): Promise<readonly [number | undefined, string]> => {
      const session = connectHttp2(at, { ca, cert, key });
      const stream = session.request({ ":method": "POST", ":path": "/v3/kv/range" }).setEncoding("utf8").end(body);
      const [headers] = (await once(stream, "response")) as [{ ":status": number }];
      const text = (await stream.toArray()).join("");
      session.close();
      return [headers[":status"], text];
    };
    for (const call of [callHttp1, callHttp2])
      expect(await call()).toEqual([200, expect.stringContaining("raft_term")]);
    const watch = JSON.stringify({ create_request: { key: b64("a") } });
    const socket = new WebSocket(`${at.replace("https", "wss")}/v3/watch`, { ca, cert, key });
    socket.on("open", () => socket.send(watch));
    expect(String((await once(socket, "message"))[0])).toContain('"created":true');
    socket.terminate();
    const session = connectHttp2(at, { ca, cert, key });
    const stream = session.request({ ":method": "POST", ":path": "/v3/watch" }).setEncoding("utf8").end(watch);
    const lines = stream[Symbol.asyncIterator]();
    expect((await lines.next()).value).toContain('"created":true');
    await secured.client().put("a", "1");
    expect((await lines.next()).value).toContain('"events"');
    session.destroy();
    const client = secured.client();
    await client.auth.users.add("root", { password: "root" });
    await client.auth.roles.add("root");
    await client.auth.users.grant("root", "root");
    await client.auth.enable();
    const refusal = "CommonName of client sending a request against gateway will be ignored and not used as expected\n";
    for (const call of [callHttp1, callHttp2]) expect(await call()).toEqual([400, refusal]);
  });
});
