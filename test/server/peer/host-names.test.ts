/** Tests the resolution of peers' host names, with a name server that the test controls. */
import dns from "node:dns";
import { setImmediate } from "node:timers/promises";
import { afterEach, describe, expect, it, vi } from "vitest";
import { ClusterViewAnswer } from "../../../proto/gen/internal/peer.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { createPeerUrlRequester, parsePeerUrl } from "../../../src/server/peer/client-connection.js";
import { HostNames } from "../../../src/server/peer/host-names.js";
import { defaultDialer } from "../../../src/serving/tls/setup.js";
import { clusterId, startTestPeer } from "./harness.js";

const loopback = [{ address: "127.0.0.1", family: 4 }];
const endpoint = parsePeerUrl("http://m1.test:2380");
const failure = (code: string) => Promise.reject(Object.assign(new Error(code), { code }));

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

describe("HostNames", () => {
  const lookup = vi.fn<() => Promise<typeof loopback>>();
  const create = () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
    return new HostNames(lookup, systemClock);
  };

  it("uses the last result while the name server is silent or fails, but not after the name is gone", async () => {
    const names = create();
    lookup.mockResolvedValueOnce(loopback).mockReturnValueOnce(new Promise(() => undefined));
    await names.resolve(endpoint);
    const silent = names.resolve(endpoint);
    await vi.advanceTimersByTimeAsync(100);
    expect(await silent).toMatchObject({ name: "m1.test" });
    lookup.mockImplementationOnce(() => failure("EAI_AGAIN")).mockImplementationOnce(() => failure("ENOTFOUND"));
    expect(await names.resolve(endpoint)).toMatchObject({ name: "m1.test" });
    expect(await names.resolve(endpoint)).toBe("the DNS lookup of m1.test failed: no such host");
  });

  it("gives up after 30 s, and reports the duration until a lookup is fast again", async () => {
    const names = create();
    lookup.mockReturnValueOnce(new Promise((resolve) => setTimeout(resolve, 40_000, loopback)));
    const result = names.resolve(endpoint);
    await vi.advanceTimersByTimeAsync(40_000);
    expect(await result).toBe("the DNS lookup of m1.test failed: no response within 30000 ms");
    lookup.mockResolvedValueOnce(loopback);
    expect(names.durationMs("m1.test")).toBe(40_000);
    await vi.advanceTimersByTimeAsync(0);
    expect(names.durationMs("m1.test")).toBe(0);
  });
});

it("does not count a lookup against the timeouts of a link or a request", async () => {
  // Longer than the connect timeout and the request's timeout, both 1 s.
  const lookup = vi.spyOn(dns.promises, "lookup").mockImplementation((() => {
    return new Promise((resolve) => setTimeout(resolve, 1200, loopback));
  }) as never);
  await using a = await startTestPeer(1n);
  await using b = await startTestPeer(2n);
  const url = b.url.replace("127.0.0.1", "slow.test");
  a.transport.setMembers([{ id: 2n, peerUrls: [url] }]);
  const request = createPeerUrlRequester(defaultDialer(silentLogger));
  const response = request(url, { kind: { $case: "clusterView", value: {} } }, { timeoutMs: 1100 });
  await setImmediate();
  expect(lookup).toHaveBeenCalledOnce();
  await expect(response).resolves.toBeDefined();
  await expect.poll(() => a.transport.connectedSinceMs(2n)).toBeDefined();
});

it.each([
  ["its previous address", () => Promise.resolve([{ address: "127.0.0.2", family: 4 }])],
  ["no address", () => failure("ENOTFOUND")],
])("dials a peer where it has called from while DNS returns %s", async (_, lookup) => {
  vi.spyOn(dns.promises, "lookup").mockImplementation(lookup as never);
  await using a = await startTestPeer(1n);
  await using b = await startTestPeer(2n);
  const url = b.url.replace("127.0.0.1", "cached.test");
  b.advertise(url);
  a.transport.setMembers([{ id: 2n, peerUrls: [url] }]);
  const value = ClusterViewAnswer.fromPartial({ clusterId });
  b.listener.reply = () => Promise.resolve({ kind: { $case: "clusterView", value } });
  b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
  await expect.poll(() => b.transport.awaitsCaller(), { interval: 5 }).toBe(true);
  await expect.poll(() => a.transport.connectedSinceMs(2n), { timeout: 30_000 }).toBeDefined();
  expect(b.transport.awaitsCaller()).toBe(false);
  expect(a.transport.addressProblems()).toEqual([]);
});
