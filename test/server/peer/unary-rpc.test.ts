/** Tests unary peer RPCs, both between members and from servers that are not members yet. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { createPeerUrlRequester } from "../../../src/server/peer/client-connection.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { defaultDialer } from "../../../src/serving/tls/setup.js";
import { freePort } from "../../support/free-ports.js";
import { createEndlessWebServer, listenDuringTest } from "../../support/network/foreign-servers.js";
import { hourMs } from "../../support/timing.js";
import { linkAll, startTestPeer, type TestPeer } from "./harness.js";

const polling = { timeout: 10_000, interval: 2 };
const renew: Question = { kind: { $case: "leaseRenew", value: { id: 7n } } };
const renewResponse: Answer = { kind: { $case: "leaseRenew", value: { ttlSeconds: 60n } } };
const view: Question = { kind: { $case: "clusterView", value: {} } };
const viewResponse: Answer = {
  kind: {
    $case: "clusterView",
    value: {
      clusterId: 0xc1n,
      members: [],
      clusterVersion: "3.7.0",
      serverVersion: "3.7.0",
      removed: [9n],
      connected: [],
    },
  },
};
/** The transport adds its process and its connections. */
const describedView = { kind: { value: { clusterId: 0xc1n, removed: [9n], process: { id: 2n } } } };
const requestByUrl = createPeerUrlRequester(defaultDialer(silentLogger));
const unreachable = { name: "WireError", code: 14, message: "peer unreachable" };

async function linked(from: TestPeer, to: TestPeer): Promise<void> {
  await expect.poll(() => from.transport.connectedSinceMs(to.id), polling).toBeDefined();
}

describe("a unary peer RPC", () => {
  it("returns the response, and passes the caller's id to the handler", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    linkAll([a, b]);
    await linked(a, b);
    b.listener.reply = () => Promise.resolve(renewResponse);
    expect(await a.transport.ask(2n, renew, { timeoutMs: hourMs })).toEqual(renewResponse);
    expect(b.listener.requests).toEqual([{ from: 1n, request: renew }]);
  });

  it("times out without a response, and is not retried", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    linkAll([a, b]);
    await linked(a, b);
    b.listener.reply = () => new Promise(() => undefined);
    const startMs = performance.now();
    await expect(a.transport.ask(2n, renew, { timeoutMs: 100 })).rejects.toMatchObject(unreachable);
    expect(performance.now() - startMs).toBeGreaterThan(90);
    await expect.poll(() => b.listener.requests, polling).toHaveLength(1);
  });

  it("to a member that is down or unknown fails immediately", async () => {
    await using a = await startTestPeer(1n);
    a.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    await expect(a.transport.ask(2n, renew, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
    await expect(a.transport.ask(3n, renew, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
  });

  it("fails on the headers of a non-gRPC response whose body never ends", async () => {
    const { server } = createEndlessWebServer();
    const url = `http://${await listenDuringTest(server)}`;
    await expect(requestByUrl(url, view, { timeoutMs: hourMs })).rejects.toMatchObject({
      ...unreachable,
      cause: { message: "the peer sent a non-gRPC response with HTTP status 200" },
    });
  });

  it("fails when its connection breaks, and is not retried", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    b.advertise(proxy.endpoint);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await linked(a, b);
    b.listener.reply = () => {
      proxy.cut();
      return Promise.resolve(renewResponse);
    };
    await expect(a.transport.ask(2n, renew, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
    await linked(a, b);
    expect(b.listener.requests).toHaveLength(1);
  });

  it("from a member that the receiver does not know is limited to the cluster view", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    const outcome = (request: Question): Promise<unknown> =>
      a.transport.ask(2n, request, { timeoutMs: hourMs }).catch((error: unknown) => error);
    b.listener.reply = () => Promise.resolve(viewResponse);
    await expect.poll(() => outcome(view), polling).toMatchObject(describedView);
    expect(await outcome(renew)).toMatchObject({
      cause: {
        message: "the caller is not a cluster member, so it may only request the cluster id, member list and versions",
      },
    });
    expect(b.listener.requests.at(-1)).toEqual({ from: undefined, request: view });
  });
});

describe("a non-member", () => {
  it("can request the cluster view", async () => {
    await using b = await startTestPeer(2n);
    b.listener.reply = () => Promise.resolve(viewResponse);
    expect(await requestByUrl(b.url, view, { timeoutMs: hourMs })).toMatchObject(describedView);
    expect(b.listener.requests).toEqual([{ from: undefined, request: view }]);
  });

  it("cannot send any other request", async () => {
    await using b = await startTestPeer(2n);
    await expect(requestByUrl(b.url, renew, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
    await expect(requestByUrl(b.url, { kind: undefined }, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
    expect(b.listener.requests).toEqual([]);
  });

  it("fails immediately on a closed port or an invalid URL, and times out on an unresponsive peer", async () => {
    const dead = `http://127.0.0.1:${await freePort()}`;
    await expect(requestByUrl(dead, view, { timeoutMs: hourMs })).rejects.toMatchObject(unreachable);
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    proxy.admit("silent");
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    onTestFinished(() => void vi.useRealTimers());
    const outcome = requestByUrl(proxy.endpoint, view, { timeoutMs: 200 }).catch((error: unknown) => error);
    await vi.advanceTimersByTimeAsync(200);
    expect(await outcome).toMatchObject(unreachable);
    await expect(requestByUrl("nonsense", view, { timeoutMs: 200 })).rejects.toThrow("invalid peer URL nonsense");
  });

  it("gets a not-ready error until a listener is attached", async () => {
    await using b = await startTestPeer(2n, { listener: undefined as never });
    await expect(requestByUrl(b.url, view, { timeoutMs: hourMs })).rejects.toMatchObject({
      ...unreachable,
      cause: { message: "this member is not ready" },
    });
  });
});
