/** The handshake refuses a peer whose release is too old. */
import { expect, it } from "vitest";
import { checkHello, helloHeaders, readHello } from "../../../src/server/peer/handshake.js";

const hello = readHello(helloHeaders({ clusterId: 1n, from: 3n, to: 2n, peerUrls: [] }));
const check = (serverVersion: string) =>
  checkHello({ ...hello, serverVersion }, { clusterId: 1n, memberId: 2n, isRemoved: () => false });

it.each(["0.1.0", "1.0.0", "unknown"])("refuses release %s, and names the step to take", (release) => {
  expect(check(release)).toEqual({ kind: "protocol", reason: expect.stringContaining("stop all members") });
});

it.each(["1.1.0", "1.2.0-dev", "1.10.0", "2.0.0"])("accepts release %s", (release) => {
  expect(check(release)).toBeUndefined();
});
