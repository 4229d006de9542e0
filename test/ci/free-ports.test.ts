/** Port reservations keep concurrent tests, and concurrent test runs, from reaching each other's servers. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, it } from "vitest";
import { freePort, reservePort } from "../support/free-ports.js";

it("refuses a reserved port, although no server listens on it", async () => {
  expect(await reservePort(await freePort())).toBe(false);
});

it("refuses a port on which a server listens", async () => {
  await using server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  expect(await reservePort((server.address() as AddressInfo).port)).toBe(false);
});
