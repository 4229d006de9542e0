/** Behavior shared by all calls and connections: learner, leader and API version checks, pings, metrics and shutdown. */
import { once } from "node:events";
import { connect, constants } from "node:http2";
import { afterEach, describe, expect, it } from "vitest";
import {
  HashKVResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  PutResponse,
  RangeRequest,
  RangeResponse,
  SnapshotResponse,
  StatusResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { RpcServerOptions } from "../../../src/serving/grpc/server.js";
import { renderMetrics } from "../../../src/serving/metrics/prometheus-text.js";
import {
  flag,
  type as frameType,
  grpcFields,
  headers as headersFrame,
  RawConnection,
  frame as rawFrame,
} from "../../server/attacks/frames.js";
import {
  callOn,
  callOnce,
  frame,
  type Harness,
  ManualClock,
  type PartialServices,
  type RawResponse,
  startRpc,
  statusOf,
} from "./harness.js";

const open: AsyncDisposable[] = [];

afterEach(async () => {
  for (const resource of open.splice(0).toReversed()) await resource[Symbol.asyncDispose]();
});

async function start(services: PartialServices, options: Partial<RpcServerOptions> = {}): Promise<Harness> {
  const server = await startRpc(services, options);
  open.push(server);
  return server;
}

const keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";
const keepAliveRequest = frame(LeaseKeepAliveRequest.encode({ ID: 1n }).finish());

const echo: PartialServices = {
  kv: { put: async () => PutResponse.fromPartial({}) },
  lease: {
    leaseKeepAlive: async function* (requests) {
      for await (const { ID } of requests) yield LeaseKeepAliveResponse.fromPartial({ ID });
    },
  },
};

function rangeBytes(serializable: boolean): Buffer {
  return frame(RangeRequest.encode(RangeRequest.fromPartial({ key: Buffer.from("k"), serializable })).finish());
}

describe("a learner", () => {
  const refused = "9 etcdserver: rpc not supported for learner";
  const empty = frame(new Uint8Array());
  const all: PartialServices = {
    ...echo,
    kv: { ...echo.kv, range: async () => RangeResponse.fromPartial({}) },
    maintenance: {
      status: async () => StatusResponse.fromPartial({}),
      snapshot: async function* () {
        yield SnapshotResponse.fromPartial({});
      },
      hashKV: async () => HashKVResponse.fromPartial({}),
    },
    health: { check: async () => ({ status: 1 }) },
  };

  it.each<[string, string, Buffer, string]>([
    ["serves a serializable range", "/etcdserverpb.KV/Range", rangeBytes(true), "0"],
    ["serves its status", "/etcdserverpb.Maintenance/Status", empty, "0"],
    ["serves a snapshot", "/etcdserverpb.Maintenance/Snapshot", empty, "0"],
    ["rejects a linearizable range", "/etcdserverpb.KV/Range", rangeBytes(false), refused],
    ["rejects a put", "/etcdserverpb.KV/Put", empty, refused],
    ["rejects HashKV", "/etcdserverpb.Maintenance/HashKV", empty, refused],
    ["rejects a health check", "/grpc.health.v1.Health/Check", empty, refused],
    ["rejects a stream", keepAlivePath, keepAliveRequest, refused],
  ])("%s", async (_what, path, request, response) => {
    const server = await start(all, { isLearner: () => true });
    expect(statusOf(await callOnce(server.url, { path, body: [request] }))).toBe(response);
  });

  it("serves all calls once it is promoted", async () => {
    let learner = true;
    const server = await start(all, { isLearner: () => learner });
    expect(statusOf(await callOnce(server.url))).toBe(refused);
    learner = false;
    expect(statusOf(await callOnce(server.url))).toBe("0");
  });

  it("returns the learner error before checking for a leader", async () => {
    const server = await start(all, { isLearner: () => true, hasLeader: () => false });
    expect(statusOf(await callOnce(server.url, { headers: { hasleader: "true" } }))).toBe(refused);
  });
});

const limits = {
  requestBytesMax: 1000,
  concurrentStreamsMax: 100,
  keepalive: { clientMinTimeMs: 5000, intervalMs: 0, timeoutMs: 0 },
};

describe("a call that requires a leader", () => {
  it("is rejected without a leader, only if hasleader is exactly `true`", async () => {
    const server = await start(echo, { hasLeader: () => false });
    expect(statusOf(await callOnce(server.url, { headers: { hasleader: "true" } }))).toBe("14 etcdserver: no leader");
    for (const value of ["1", "TRUE", "false", ""]) {
      expect(statusOf(await callOnce(server.url, { headers: { hasleader: value } }))).toBe("0");
    }
    expect(statusOf(await callOnce(server.url))).toBe("0");
  });

  it("is recognized by the first of several hasleader values", async () => {
    const server = await start(echo, { hasLeader: () => false });
    expect(statusOf(await callOnce(server.url, { headers: { hasleader: ["true", "false"] } }))).toBe(
      "14 etcdserver: no leader",
    );
    expect(statusOf(await callOnce(server.url, { headers: { hasleader: ["false", "true"] } }))).toBe("0");
  });

  it("is rejected immediately if it is a stream", async () => {
    const server = await start(echo, { hasLeader: () => false });
    const request = { path: keepAlivePath, headers: { hasleader: "true" }, body: [], end: false };
    expect(statusOf(await callOnce(server.url, request))).toBe("14 etcdserver: no leader");
  });

  it("ends as a stream after three consecutive checks without a leader, while other streams stay open", async () => {
    const clock = new ManualClock();
    let leader = true;
    const server = await start(echo, { clock, electionTimeoutMs: 1000, hasLeader: () => leader, limits });
    const session = connect(server.url);
    const headers = { ":method": "POST", ":path": keepAlivePath, "content-type": "application/grpc" };
    const [asking, silent] = [session.request({ ...headers, hasleader: "true" }), session.request(headers)];
    let ended: Record<string, unknown> | undefined;
    asking.on("trailers", (trailers) => (ended = trailers));
    for (const stream of [asking, silent]) stream.on("error", () => undefined).write(keepAliveRequest);
    await Promise.all([once(asking, "data"), once(silent, "data")]);

    leader = false;
    clock.advance(1000);
    clock.advance(1000);
    leader = true; // a check that finds a leader resets the count
    clock.advance(1000);
    leader = false;
    clock.advance(1000);
    clock.advance(1000);
    silent.write(keepAliveRequest);
    await once(silent, "data");
    expect(ended).toBeUndefined();
    const over = once(asking, "close");
    clock.advance(1000);
    await over;
    expect(ended).toMatchObject({ "grpc-status": "14", "grpc-message": "etcdserver: no leader" });
    silent.write(keepAliveRequest);
    await once(silent, "data");
    session.destroy();
    // The periodic leader check stops when no stream requires a leader.
    await expect.poll(() => clock.waiting).toBe(0);
  });
});

function requestCount(type: string, version: string): string {
  return `etcd_server_client_requests_total{type="${type}",client_api_version="${version}"}`;
}

describe("the client API version", () => {
  it("is counted by call type", async () => {
    const server = await start(echo);
    await callOnce(server.url, { headers: { "client-api-version": "3.7" } });
    await callOnce(server.url, { headers: { "client-api-version": "3.7" } });
    await callOnce(server.url);
    await callOnce(server.url, { path: keepAlivePath, body: [] });
    const text = await renderMetrics(server.metrics.all());
    expect(text).toContain(`${requestCount("unary", "3.7")} 2\n`);
    expect(text).toContain(`${requestCount("unary", "unknown")} 1\n`);
    expect(text).toContain(`${requestCount("stream", "unknown")} 1\n`);
  });

  it("must be valid UTF-8", async () => {
    const server = await start(echo);
    expect(statusOf(await callOnce(server.url, { headers: { "client-api-version": "\u00ff" } }))).toBe(
      "3 etcdserver: invalid client api version",
    );
  });

  it("has a limited number of label values, so clients cannot exhaust memory", async () => {
    const server = await start(echo);
    const session = connect(server.url);
    for (let made = 0; made < 150; made += 1) await callOn(session, { headers: { "client-api-version": `v${made}` } });
    session.destroy();
    const lines = (await renderMetrics(server.metrics.all())).split("\n");
    const counts = lines.filter((line) => line.startsWith("etcd_server_client_requests_total{"));
    expect(counts.length).toBeLessThanOrEqual(101);
    expect(counts.map((line) => Number(line.split(" ").at(-1))).reduce((sum, count) => sum + count, 0)).toBe(150);
  });
});

describe("call metrics", () => {
  const put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"';

  it("start at zero for every method and status", async () => {
    const server = await start(echo);
    const text = await renderMetrics(server.metrics.all());
    expect(text).toContain(`grpc_server_started_total{${put}} 0\n`);
    expect(text).toContain(`grpc_server_handled_total{grpc_code="DeadlineExceeded",${put}} 0\n`);
    expect(text).toContain('grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 0\n');
    expect(text).toContain(
      'grpc_method="Snapshot",grpc_service="etcdserverpb.Maintenance",grpc_type="server_stream"} 0\n',
    );
    const handled = text.split("\n").filter((line) => line.startsWith("grpc_server_handled_total{"));
    const started = text.split("\n").filter((line) => line.startsWith("grpc_server_started_total{"));
    expect(started.length).toBeGreaterThanOrEqual(51);
    expect(handled.length).toBe(17 * started.length);
    expect(text).not.toContain("grpc_server_handling_seconds");
  });

  it("count calls, messages and bytes", async () => {
    const server = await start({
      ...echo,
      kv: {
        put: async () => PutResponse.fromPartial({ header: { revision: 1n } }),
        range: async () => Promise.reject(new WireError(status.Compacted)),
      },
    });
    await callOnce(server.url, { body: [frame(Buffer.from("0a0161120162", "hex"))] });
    await callOnce(server.url, { path: "/etcdserverpb.KV/Range", body: [frame(new Uint8Array())] });
    await callOnce(server.url, { path: keepAlivePath, body: [keepAliveRequest, keepAliveRequest, keepAliveRequest] });
    const text = await renderMetrics(server.metrics.all());
    const stream = 'grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"';
    expect(text).toContain(`grpc_server_started_total{${put}} 1\n`);
    expect(text).toContain(`grpc_server_handled_total{grpc_code="OK",${put}} 1\n`);
    expect(text).toContain(`grpc_server_msg_received_total{${put}} 1\n`);
    expect(text).toContain(`grpc_server_msg_sent_total{${put}} 1\n`);
    expect(text).toContain('grpc_server_handled_total{grpc_code="OutOfRange",grpc_method="Range"');
    expect(text).toMatch(/grpc_code="OutOfRange",grpc_method="Range"[^}]*} 1\n/);
    expect(text).toContain(`grpc_server_msg_received_total{${stream}} 3\n`);
    expect(text).toContain(`grpc_server_msg_sent_total{${stream}} 3\n`);
    // Received: 6 bytes for the put and 3 x 2 for the keep-alives. Sent: a header with a revision, and 3 x {header, ID}.
    expect(text).toContain("\netcd_network_client_grpc_received_bytes_total 12\n");
    expect(text).toMatch(/\netcd_network_client_grpc_sent_bytes_total [1-9]\d*\n/);
  });

  it("record Canceled when the caller disconnects, and count stream failures", async () => {
    const server = await start({ ...echo, kv: { put: () => new Promise(() => undefined) } });
    const session = connect(server.url);
    const stream = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.KV/Put",
      "content-type": "application/grpc",
    });
    stream.on("error", () => undefined).end(frame(new Uint8Array()));
    await callOnce(server.url, { path: keepAlivePath, body: [frame(Buffer.from("08", "hex"))] });
    session.destroy();
    const seen = async (line: string): Promise<boolean> => (await renderMetrics(server.metrics.all())).includes(line);
    await expect.poll(() => seen(`grpc_server_handled_total{grpc_code="Canceled",${put}} 1\n`)).toBe(true);
    expect(await seen('etcd_network_server_stream_failures_total{Type="receive",API="lease-keepalive"} 1\n')).toBe(
      true,
    );
  });

  it("include durations when metrics are extensive", async () => {
    const server = await start(echo, { metricsLevel: "extensive" });
    await callOnce(server.url);
    const text = await renderMetrics(server.metrics.all());
    expect(text).toContain(`grpc_server_handling_seconds_count{${put}} 1\n`);
    expect(text).toContain(`grpc_server_handling_seconds_bucket{${put},le="10"} 1\n`);
  });
});

describe("client pings", () => {
  it("cause a GOAWAY with too_many_pings if they are too frequent, as in etcd", async () => {
    const server = await start(echo);
    const session = connect(server.url);
    session.on("error", () => undefined);
    let reason: unknown[] = [];
    session.on("goaway", (code, _last, data) => (reason = [code, data?.toString()]));
    const closed = new Promise<void>((resolve) => session.on("close", resolve));
    await once(session, "connect");
    for (let pings = 0; pings < 6; pings += 1) session.ping(() => undefined);
    await closed;
    expect(reason).toEqual([constants.NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings"]);
  });

  it("are allowed while a long response is being sent, as Go clients send them", async () => {
    const value = Buffer.alloc(8 << 20);
    const server = await start({ kv: { range: async () => RangeResponse.fromPartial({ kvs: [{ value }] }) } });
    const session = connect(server.url);
    const stream = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.KV/Range",
      "content-type": "application/grpc",
    });
    stream.end(rangeBytes(true));
    let received = 0;
    let acknowledged = 0;
    // Keep one ping in flight for as long as data arrives.
    let asking = false;
    for await (const chunk of stream) {
      received += (chunk as Buffer).length;
      if (asking) continue;
      asking = true;
      session.ping((error) => {
        asking = false;
        if (error === null) acknowledged += 1;
      });
    }
    expect(received).toBeGreaterThan(value.length);
    expect(acknowledged).toBeGreaterThan(4);
    session.destroy();
  });

  it("are acknowledged if they are within the allowed rate", async () => {
    const server = await start(echo, { limits: { ...limits, keepalive: { ...limits.keepalive, clientMinTimeMs: 0 } } });
    const session = connect(server.url);
    const stream = session.request({ ":method": "POST", ":path": keepAlivePath, "content-type": "application/grpc" });
    stream.write(keepAliveRequest);
    await once(stream, "data");
    for (let pings = 0; pings < 20; pings += 1) {
      await new Promise<void>((resolve, reject) => {
        session.ping((error) => (error === null ? resolve() : reject(error)));
      });
    }
    stream.write(keepAliveRequest);
    await once(stream, "data");
    session.destroy();
  });
});

describe("server pings", () => {
  const keepalive = { clientMinTimeMs: 5000, intervalMs: 1000, timeoutMs: 200 };

  it("are sent to an idle client, which is disconnected if it does not acknowledge them", async () => {
    const clock = new ManualClock();
    const server = await start(echo, { clock, limits: { ...limits, keepalive } });
    const session = connect(server.url);
    session.on("error", () => undefined);
    await once(session, "remoteSettings");
    const pinged = once(session, "ping");
    clock.advance(1000);
    await pinged;
    // The ping ack is sent before this request, so the connection stays open.
    expect(statusOf(await callOn(session, {}))).toBe("0");
    clock.advance(200);
    expect(statusOf(await callOn(session, {}))).toBe("0");
    const closed = new Promise<void>((resolve) => session.on("close", resolve));
    clock.advance(1000);
    clock.advance(200); // before the client can acknowledge the ping
    await closed;
  });

  it("are not sent while the client is making calls", async () => {
    const clock = new ManualClock();
    const server = await start(echo, { clock, limits: { ...limits, keepalive } });
    const session = connect(server.url);
    let pings = 0;
    session.on("ping", () => (pings += 1));
    for (let calls = 0; calls < 5; calls += 1) {
      expect(statusOf(await callOn(session, {}))).toBe("0");
      clock.advance(600);
    }
    expect(pings).toBe(0);
    session.destroy();
  });
});

function begin(server: Harness, path: string): { response: Promise<RawResponse>; session: ReturnType<typeof connect> } {
  const session = connect(server.url);
  session.on("error", () => undefined);
  const stream = path === keepAlivePath;
  return {
    session,
    response: callOn(session, { path, body: stream ? [keepAliveRequest] : [frame(new Uint8Array())], end: !stream }),
  };
}

describe("closing", () => {
  it("lets unary calls finish, ends streams with an error, and resolves once all connections have closed", async () => {
    let response: (() => void) | undefined;
    let running = 0;
    const server = await start({
      kv: {
        put: () => {
          running += 1;
          return new Promise((resolve) => (response = () => resolve(PutResponse.fromPartial({}))));
        },
      },
      lease: {
        leaseKeepAlive: async function* (requests) {
          running += 1;
          for await (const { ID } of requests) yield LeaseKeepAliveResponse.fromPartial({ ID });
        },
      },
    });
    const [call, stream] = [begin(server, "/etcdserverpb.KV/Put"), begin(server, keepAlivePath)];
    await expect.poll(() => running).toBe(2);
    const closed = server.rpc.close(600_000);
    expect(statusOf(await stream.response)).toBe("14 etcdserver: server stopped");
    response?.();
    expect(statusOf(await call.response)).toBe("0");
    await closed;
  });

  it("serves unary calls that crossed the GOAWAY, and rejects streams", async () => {
    const server = await start(echo);
    using raw = new RawConnection(server.port).greet();
    await expect.poll(() => raw.frames.length).toBeGreaterThan(0);
    const closed = server.rpc.close(600_000);
    await expect.poll(() => raw.goaway).toBe(0);
    for (const [stream, path] of [[1, "/etcdserverpb.KV/Put"] as const, [3, keepAlivePath] as const]) {
      raw.send(headersFrame(stream, grpcFields(path), flag.endHeaders));
      raw.send(rawFrame({ type: frameType.data, flags: flag.endStream, stream, payload: frame(new Uint8Array()) }));
    }
    const kinds = (stream: number) => raw.frames.filter((each) => each.stream === stream).map((each) => each.type);
    await expect.poll(() => kinds(1)).toEqual([frameType.headers, frameType.data, frameType.headers]);
    await expect.poll(() => kinds(3)).toEqual([frameType.headers]);
    // The client has received the GOAWAY and its time is up, so the server closes the connection.
    await closed;
  });

  it("aborts calls that outlast the grace period", async () => {
    let running = false;
    const server = await start({ kv: { put: () => ((running = true), new Promise(() => undefined)) } });
    const call = begin(server, "/etcdserverpb.KV/Put");
    await expect.poll(() => running).toBe(true);
    await server.rpc.close(20);
    expect((await call.response).grpcStatus).toBeUndefined();
  });

  it("resolves immediately if there are no connections, and accepts no new ones", async () => {
    const server = await start(echo);
    await server.rpc.close(600_000);
    expect((await callOnce(server.url)).grpcStatus).toBeUndefined();
  });
});
