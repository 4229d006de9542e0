/** Calls that require a leader wait for a running election, over gRPC and through the JSON gateway. */
import { connect } from "node:http2";
import { describe, expect, it } from "vitest";
import { LeaseKeepAliveResponse, PutResponse, SnapshotResponse } from "../../../proto/gen/etcd/rpc.js";
import { startGateway } from "../../server/json-gateway/harness.js";
import { post } from "../../server/json-gateway/requests.js";
import { callOn, callOnce, frame, ManualClock, type PartialServices, putPath, statusOf } from "./harness.js";

const noLeader = "14 etcdserver: no leader";
const headers = { hasleader: "true" };
const body = [frame(new Uint8Array())];
const keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";
const paths = [putPath, keepAlivePath, "/etcdserverpb.Maintenance/Snapshot"];

/** Starts a server whose member is in an election. */
async function startDuringElection() {
  const member = { hasLeader: false, isElecting: true, checks: 0, served: 0 };
  const served = <Response>(response: Response): Response => {
    member.served += 1;
    return response;
  };
  const services: PartialServices = {
    kv: { put: async () => served(PutResponse.fromPartial({})) },
    lease: {
      leaseKeepAlive: async function* (requests) {
        for await (const { ID } of requests) yield served(LeaseKeepAliveResponse.fromPartial({ ID }));
      },
    },
    maintenance: {
      snapshot: async function* () {
        yield served(SnapshotResponse.fromPartial({}));
      },
    },
  };
  const clock = new ManualClock();
  const keepalive = { clientMinTimeMs: 0, intervalMs: 0, timeoutMs: 0 };
  const limits = { requestBytesMax: 1000, concurrentStreamsMax: 100, keepalive };
  const isElecting = (): boolean => {
    member.checks += 1;
    return member.isElecting;
  };
  const rpc = { clock, limits, hasLeader: () => member.hasLeader, isElecting };
  const gateway = await startGateway(services, { rpc });
  return {
    member,
    clock,
    gateway,
    url: gateway.rpc.url,
    held: () => expect.poll(() => member.checks, { timeout: 10_000 }).toBe(1),
    elect: () => {
      Object.assign(member, { hasLeader: true, isElecting: false });
      clock.advance(5);
    },
    [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose](),
  };
}

describe("a call that requires a leader during an election", () => {
  it.each(paths)("is served once there is a leader: %s", async (path) => {
    await using server = await startDuringElection();
    const response = callOnce(server.url, { path, headers, body });
    await server.held();
    server.clock.advance(900);
    expect(server.member.served).toBe(0);
    server.elect();
    expect([statusOf(await response), server.member.served]).toEqual(["0", 1]);
  });

  it.each(["/v3/kv/put", "/v3/lease/keepalive"])("is served through the gateway: %s", async (path) => {
    await using server = await startDuringElection();
    const response = post(server.gateway.url, path, {}, { headers: { "Grpc-Metadata-hasleader": "true" } });
    await server.held();
    server.elect();
    expect([(await response).status, server.member.served]).toEqual([200, 1]);
  });

  it.each([
    ["after an election timeout", {}, 1000],
    ["after half of its own timeout", { "grpc-timeout": "400m" }, 200],
  ])("is rejected %s", async (_, timeout, waitMs) => {
    await using server = await startDuringElection();
    const response = callOnce(server.url, { headers: { ...headers, ...timeout } });
    await server.held();
    server.clock.advance(waitMs);
    expect([statusOf(await response), server.member.served]).toEqual([noLeader, 0]);
  });

  it("is rejected when the member stops waiting for the election, and immediately from then on", async () => {
    await using server = await startDuringElection();
    const response = callOnce(server.url, { headers });
    await server.held();
    server.member.isElecting = false;
    server.clock.advance(5);
    expect([statusOf(await response), statusOf(await callOnce(server.url, { headers }))]).toEqual([noLeader, noLeader]);
  });

  it("is dropped when its caller cancels, and does not delay other calls", async () => {
    await using server = await startDuringElection();
    const session = connect(server.url);
    const request = { ":method": "POST", ":path": putPath, "content-type": "application/grpc", ...headers };
    const cancel = new AbortController();
    const stream = session.request(request, { signal: cancel.signal }).on("error", () => undefined);
    stream.end(body[0]);
    await server.held();
    cancel.abort();
    await new Promise((resolve) => stream.once("close", resolve));
    expect(statusOf(await callOn(session, { headers: { hasleader: "false" } }))).toBe("0");
    server.elect();
    expect(statusOf(await callOn(session, { headers }))).toBe("0");
    expect(server.member.served).toBe(2);
    session.destroy();
  });

  it("ends when the server stops", async () => {
    await using server = await startDuringElection();
    const response = callOnce(server.url, { path: keepAlivePath, headers, body, end: false });
    await server.held();
    const closed = server.gateway.rpc.rpc.close(1000);
    expect(statusOf(await response)).toBe("14 etcdserver: server stopped");
    await closed;
  });
});
