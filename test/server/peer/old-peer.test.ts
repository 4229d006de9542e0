/** The handshake refuses a peer whose release is too old. */

import { once } from "node:events";
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { checkHello, helloHeaders, readHello } from "../../../src/server/peer/handshake.js";
import { startTestPeer } from "./harness.js";

const hello = readHello(helloHeaders({ clusterId: 1n, from: 3n, to: 2n, peerUrls: [] }));
const check = (serverVersion: string) =>
  checkHello({ ...hello, serverVersion }, { clusterId: 1n, memberId: 2n, isRemoved: () => false });

it.each(["0.1.0", "1.0.0", "1.1.0", "unknown"])("refuses release %s, and names the step to take", (release) => {
  expect(check(release)).toEqual({ kind: "protocol", reason: expect.stringContaining("stop all members") });
});

it.each(["1.2.0-dev", "1.10.0", "2.0.0"])("accepts release %s", (release) => {
  expect(check(release)).toBeUndefined();
});

it("does not use a stream that an old peer has accepted", async () => {
  const old = createServer().on("stream", (stream) => {
    stream.on("error", () => undefined);
    stream.respond({
      ":status": 200,
      "content-type": "application/grpc",
      ...helloHeaders(),
      "litecd-version": "1.0.0",
    });
  });
  await once(old.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void old.close());
  await using peer = await startTestPeer(1n);
  peer.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${(old.address() as AddressInfo).port}`] }]);
  await expect
    .poll(() => peer.lines.join(), { timeout: 15_000 })
    .toMatch(/failed to connect to peer.*stop all members/);
  expect(peer.transport.connectedSinceMs(2n)).toBeUndefined();
});
