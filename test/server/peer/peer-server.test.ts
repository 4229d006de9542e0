/** Tests how a member handles callers that violate the peer protocol, and what the traffic observer reports. */
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { Client, type ClientDuplexStream, credentials, type Metadata, type StatusObject } from "@grpc/grpc-js";
import { describe, expect, it } from "vitest";
import { Receipt } from "../../../proto/gen/internal/raft.js";
import { frameHeaderBytes } from "../../../src/grpc/frames.js";
import { flowControlWindowBytes, methods } from "../../../src/server/peer/client-connection.js";
import type { PeerObserver } from "../../../src/server/peer/types.js";
import { encodeFrame } from "../../support/network/peer-frames.js";
import { clusterId, heartbeat, helloMetadata, linkAll, sameBytes, startTestPeer, type TestPeer } from "./harness.js";

const polling = { timeout: 10_000, interval: 2 };

/** A Raft stream like the one that a member opens, but opened by a grpc-js client. */
class RawStream implements Disposable {
  readonly call: ClientDuplexStream<Buffer, Buffer>;
  readonly ended: Promise<StatusObject>;
  private readonly client: Client;

  constructor(to: TestPeer, metadata: Metadata = helloMetadata({ clusterId, from: 1n, to: to.id, peerUrls: [] })) {
    this.client = new Client(to.url.replace("http://", ""), credentials.createInsecure());
    this.call = this.client.makeBidiStreamRequest(methods.raft.path, sameBytes, sameBytes, metadata);
    this.call.on("error", () => undefined);
    this.ended = new Promise((resolve) => void this.call.once("status", resolve));
    this.call.resume();
  }

  write(bytes: Uint8Array): void {
    this.call.write(Buffer.from(bytes));
  }

  [Symbol.dispose](): void {
    this.call.cancel();
    this.client.close();
  }
}

const validFrame = encodeFrame({ to: 2n, messages: [heartbeat(1n, 2n, 1)], pingMs: 0 });

describe("a caller", () => {
  it.each<[string, Uint8Array]>([
    ["noise", new Uint8Array([255, 254, 253])],
    ["a frame addressed to another member", encodeFrame({ to: 3n, messages: [heartbeat(1n, 3n, 1)], pingMs: 0 })],
  ])("that sends %s is disconnected, and the member keeps serving", async (_what, bytes) => {
    await using b = await startTestPeer(2n);
    using raw = new RawStream(b);
    raw.write(validFrame);
    await expect.poll(() => b.listener.received.length, polling).toBe(1);
    raw.write(bytes);
    raw.write(validFrame);
    expect(await raw.ended).toMatchObject({ code: 3, details: expect.stringContaining("invalid frame") as string });
    expect(b.listener.received).toHaveLength(1);
    using next = new RawStream(b);
    next.write(validFrame);
    await expect.poll(() => b.listener.received.length, polling).toBe(2);
  });

  it("that sends a frame over the size limit is disconnected", async () => {
    await using b = await startTestPeer(2n, { frameBytesMax: 1_000 });
    using raw = new RawStream(b);
    raw.write(new Uint8Array(1_001));
    expect(await raw.ended).toMatchObject({ code: 8 });
  });

  it.each<[string, string, Metadata]>([
    ["sends no identity", "cluster id mismatch: the caller has none", helloMetadata()],
    ["is two protocol versions ahead", "peer protocol version 3", helloWith("litecd-protocol", "3")],
    ["sends an invalid protocol version", "peer protocol version undefined", helloWith("litecd-protocol", "x")],
    ["sends an invalid cluster id", "cluster id mismatch: the caller has none", helloWith("litecd-cluster", "xyz")],
    [
      "sends an invalid member id",
      "the caller did not send its own member id or the receiver's member id",
      helloWith("litecd-from", "12345678123456781"),
    ],
  ])("that %s is rejected", async (_what, reason, metadata) => {
    await using b = await startTestPeer(2n);
    using raw = new RawStream(b, metadata);
    expect(await raw.ended).toMatchObject({ code: 9, details: expect.stringContaining(reason) as string });
    expect(b.lines.some((line) => line.includes(reason))).toBe(true);
  });

  it("that is one protocol version ahead is accepted", async () => {
    await using b = await startTestPeer(2n);
    using raw = new RawStream(b, helloWith("litecd-protocol", "2"));
    raw.write(validFrame);
    await expect.poll(() => b.listener.received.length, polling).toBe(1);
  });

  it("that sends a ping gets a receipt with the same timestamp", async () => {
    await using b = await startTestPeer(2n);
    using raw = new RawStream(b);
    const receipts: Receipt[] = [];
    raw.call.on("data", (bytes: Buffer) => receipts.push(Receipt.decode(bytes)));
    raw.write(validFrame);
    raw.write(encodeFrame({ to: 2n, messages: [], pingMs: 123.5 }));
    await expect.poll(() => receipts, polling).toEqual([{ pingMs: 123.5 }]);
  });

  it("that does not use HTTP/2 does not affect other callers", async () => {
    await using b = await startTestPeer(2n);
    for (const text of ["GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\u0016\u0003\u0001", ""]) {
      const socket = connect(Number(new URL(b.url).port), "127.0.0.1");
      socket.on("error", () => undefined).resume();
      const closed = new Promise((resolve) => void socket.once("close", resolve));
      socket.end(text);
      await closed;
    }
    using raw = new RawStream(b);
    raw.write(validFrame);
    await expect.poll(() => b.listener.received.length, polling).toBe(1);
  });

  it("gets a large flow-control window, so that it can fill a high-latency link", async () => {
    await using b = await startTestPeer(2n);
    const session = connectHttp2(b.url);
    try {
      await new Promise<void>((resolve) => void session.once("remoteSettings", () => resolve()));
      expect(session.remoteSettings.initialWindowSize).toBe(flowControlWindowBytes);
      await expect.poll(() => session.state.remoteWindowSize, polling).toBe(flowControlWindowBytes);
    } finally {
      session.close();
    }
  });
});

function helloWith(key: string, value: string): Metadata {
  const metadata = helloMetadata({ clusterId, from: 1n, to: 2n, peerUrls: [] });
  metadata.set(key, value);
  return metadata;
}

describe("the observer", () => {
  it("is notified of bytes, round trips, send failures and link state", async () => {
    const counts = { sent: 0, received: 0, failed: 0, trips: [] as number[], links: [] as string[] };
    const observer: PeerObserver = {
      sent: (to, bytes) => {
        if (to === 2n) counts.sent += bytes;
      },
      received: (from, bytes) => {
        if (from === 2n) counts.received += bytes;
      },
      sendFailed: () => (counts.failed += 1),
      roundTrip: (_to, seconds) => counts.trips.push(seconds),
      linked: (to, state) => counts.links.push(`${to} ${state}`),
    };
    await using a = await startTestPeer(1n, { observer, electionMs: 2_000 });
    const b = await startTestPeer(2n, { electionMs: 2_000 });
    linkAll([a, b]);
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
    expect(counts.links).toEqual(["2 up"]);
    expect(counts.trips.length).toBeGreaterThan(0);
    expect(Math.max(...counts.trips)).toBeLessThan(1);
    const { sent, received } = counts;
    expect(received).toBeGreaterThan(0);
    a.transport.send([heartbeat(1n, 2n, 1)]);
    expect(counts.sent).toBe(sent + frameHeaderBytes + validFrame.length);
    await b.transport.close();
    await expect.poll(() => counts.links, polling).toEqual(["2 up", "2 down"]);
    const { failed } = counts;
    a.transport.send([heartbeat(1n, 2n, 1)]);
    expect(counts.failed).toBe(failed + 1);
  });
});
