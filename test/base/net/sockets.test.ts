/** Remote addresses. */
import { Socket } from "node:net";
import { expect, it } from "vitest";
import { formatRemoteAddress } from "../../../src/base/net/sockets.js";

it("tells connections without an address apart", () => {
  const socket = new Socket();
  const [first, other, again] = [socket, new Socket(), socket].map(formatRemoteAddress);
  expect(first).toMatch(/^unix:\d+$/);
  expect([other === first, again]).toEqual([false, first]);
});
