/** Tests with litecd and jest. They are ES modules, so jest needs `node --experimental-vm-modules`. */
import { afterAll, beforeAll, beforeEach, expect, it } from "@jest/globals";
import { startTestServer } from "litecd/testing";
import { increment } from "../counter.js";

/** @type {import("litecd/testing").TestServer} */
let server;

beforeAll(async () => {
  server = await startTestServer({ endpoint: process.env.ETCD_ENDPOINT });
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
