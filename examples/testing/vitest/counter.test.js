/** Tests with litecd and vitest. Each file has its own server, which is reset before each test. */
import { startTestServer } from "litecd/testing";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { increment } from "../counter.js";

/** @type {import("litecd/testing").TestServer} */
let server;

beforeAll(async () => {
  // Starts an in-process server. Set ETCD_ENDPOINT to run the same tests against an existing etcd.
  server = await startTestServer({ endpoint: process.env.ETCD_ENDPOINT, faults: true });
});
beforeEach(() => server.reset());
afterAll(() => server.close());

it("starts at 1", async () => {
  const client = server.client();
  expect(await increment(client, "visits")).toBe(1);
  expect(await increment(client, "visits")).toBe(2);
});

it("loses no concurrent increments", async () => {
  const clients = Array.from({ length: 5 }, () => server.client());
  const results = await Promise.all(clients.map((client) => increment(client, "visits")));
  expect(results.toSorted((a, b) => a - b)).toEqual([1, 2, 3, 4, 5]);
});

it("reports an unknown outcome if a response is lost, and applies the write only once", async () => {
  const client = server.client();
  await increment(client, "visits");
  server.fault.loseReplies();
  await expect(client.put("visits", "2", { timeoutMs: 2_000 })).rejects.toMatchObject({ outcome: "unknown" });
  server.fault.heal();
  const visits = await server.client().get("visits");
  expect(visits).toMatchObject({ value: "2", version: 2 });
});
