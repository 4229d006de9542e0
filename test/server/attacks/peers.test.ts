/** Bad input on a plaintext peer port is limited, while members still exchange Raft messages. */
import { constants } from "node:http2";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { methods } from "../../../src/server/peer/client-connection.js";
import { heartbeat, linkAll, startTestPeer, type TestPeer } from "../peer/harness.js";
import { block, flag, frame, grpcFields, headers, RawConnection, type } from "./frames.js";

const polling = { timeout: 10_000, interval: 5 };

let a: TestPeer;
let b: TestPeer;
let round = 0;

beforeAll(async () => {
  a = await startTestPeer(1n);
  b = await startTestPeer(2n);
  linkAll([a, b]);
  await vi.waitFor(() => expect(a.transport.connectedSinceMs(2n)).toBeDefined(), polling);
});

afterAll(async () => {
  await Promise.all([a.transport.close(), b.transport.close()]);
});

/** Checks that a heartbeat from the other member is still delivered. */
async function expectHeartbeatDelivered(): Promise<void> {
  round += 1;
  a.transport.send([heartbeat(1n, 2n, round)]);
  await expect.poll(() => b.listener.received.at(-1), polling).toEqual(heartbeat(1n, 2n, round));
}

function attacker(): RawConnection {
  return new RawConnection(Number(new URL(b.url).port)).greet();
}

describe("an unauthenticated client on the peer port", () => {
  it("has an oversized request rejected by its length prefix alone", async () => {
    using raw = attacker();
    const half = Buffer.alloc(16);
    half.writeUInt32BE(300_000, 1);
    raw.send(
      headers(1, grpcFields(methods.ask.path), flag.endHeaders),
      frame({ type: type.data, stream: 1, payload: half }),
    );
    await expect.poll(() => raw.resetCode(1), polling).toBe(constants.NGHTTP2_NO_ERROR); // after the status
    expect(b.listener.requests).toEqual([]);
    await expectHeartbeatDelivered();
  });

  it("cannot send headers that are small on the wire but large in memory", async () => {
    using raw = attacker();
    const indexed = Buffer.concat([Buffer.of(0x40), block([["x-long", "y".repeat(3900)]]).subarray(1)]);
    const payload = Buffer.concat([block(grpcFields(methods.ask.path)), indexed, Buffer.alloc(100, 0x80 | 62)]);
    raw.send(frame({ type: type.headers, flags: flag.endHeaders, stream: 1, payload }));
    await expect.poll(() => raw.resetCode(1), polling).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    await expectHeartbeatDelivered();
  });

  it("cannot keep more calls open than a member needs", async () => {
    using raw = attacker();
    await raw.flood(30, (batch) =>
      Array.from({ length: 10 }, (_, at) =>
        headers(1 + 2 * (10 * batch + at), grpcFields(methods.ask.path), flag.endHeaders),
      ),
    );
    await expect.poll(() => raw.resetCode(513), polling).toBe(constants.NGHTTP2_REFUSED_STREAM);
    expect(raw.resetCode(511)).toBeUndefined();
    await expectHeartbeatDelivered();
  });

  it("cannot disrupt members with CONTINUATION floods or rapid resets", async () => {
    using endless = attacker();
    endless.send(headers(1, grpcFields(methods.ask.path), 0));
    await endless.flood(1_000, () => Array.from({ length: 50 }, () => frame({ type: type.continuation, stream: 1 })));
    await endless.closed;
    using rapid = attacker();
    await rapid.flood(100, (batch) =>
      Array.from({ length: 50 }, (_, at) => {
        const stream = 1 + 2 * (50 * batch + at);
        const reset = frame({ type: type.reset, stream, payload: Buffer.of(0, 0, 0, 8) });
        return Buffer.concat([headers(stream, grpcFields(methods.ask.path), flag.endHeaders), reset]);
      }),
    );
    await expectHeartbeatDelivered();
    expect(rapid.goaway).toBeUndefined();
    await expectHeartbeatDelivered();
  });
});
