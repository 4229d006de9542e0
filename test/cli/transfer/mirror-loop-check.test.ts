/** Tests that a mirror onto its own source is detected even if the probe lease ends early. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { refuseMirrorOntoItself } from "../../../src/cli/transfer/mirror-loop-check.js";
import type { EtcdClient } from "../../../src/client/index.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { toClusterCalls } from "./cluster-calls.js";

let servers: [TestServer, TestServer];

beforeEach(async () => {
  servers = await Promise.all([startTestServer(), startTestServer()]);
});
afterEach(async () => {
  await Promise.all(servers.map((server) => server.close()));
});

const allKeys = { prefix: Buffer.alloc(0), destPrefix: Buffer.alloc(0) };

const check = (source: EtcdClient, destination: EtcdClient) =>
  refuseMirrorOntoItself({ source: toClusterCalls(source), destination: toClusterCalls(destination) }, allKeys);

/** Revokes the next `count` probe leases just before they are looked up at the source. */
function expireProbes(source: EtcdClient, destination: EtcdClient, count: number) {
  const timeToLive = source.leases.timeToLive.bind(source.leases);
  let left = count;
  return vi.spyOn(source.leases, "timeToLive").mockImplementation(async (id, options) => {
    if (left-- > 0) await destination.leases.revoke(id);
    return await timeToLive(id, options);
  });
}

it("refuses the source as destination although the first probe expires", async () => {
  const [source, destination] = [servers[0].client(), servers[0].client()];
  expireProbes(source, destination, 1);
  await expect(check(source, destination)).rejects.toThrow("the destination is the source cluster");
  expect(await source.leases.list()).toEqual([]);
});

it("accepts another cluster although the first probe expires", async () => {
  const [source, destination] = [servers[0].client(), servers[1].client()];
  const lookups = expireProbes(source, destination, 1);
  await check(source, destination);
  expect(lookups).toHaveBeenCalledTimes(2);
  expect(await destination.leases.list()).toEqual([]);
});

it("fails after five probes that all expire", async () => {
  const [source, destination] = [servers[0].client(), servers[1].client()];
  const lookups = expireProbes(source, destination, Infinity);
  await expect(check(source, destination)).rejects.toMatchObject({ code: "LeaseNotFound" });
  expect(lookups).toHaveBeenCalledTimes(5);
});

it("refuses the source as destination when a repeated revoke finds the probe gone", async () => {
  const [source, destination] = [servers[0].client(), servers[0].client()];
  const revoke = destination.leases.revoke.bind(destination.leases);
  const revokes = vi.spyOn(destination.leases, "revoke").mockImplementation(async (id, options) => {
    await revoke(id, options);
    await revoke(id, options);
  });
  await expect(check(source, destination)).rejects.toThrow("the destination is the source cluster");
  expect(revokes.mock.calls).toMatchObject([[expect.any(BigInt), { retry: "idempotent" }]]);
});
