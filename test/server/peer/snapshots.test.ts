/** Tests snapshot transfer between members: a snapshot is delivered complete and unchanged, or not at all. */
import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client, credentials } from "@grpc/grpc-js";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { SnapshotPart } from "../../../proto/gen/internal/raft.js";
import { methods } from "../../../src/server/peer/client-connection.js";
import type { OutgoingSnapshot, SnapshotHead, SnapshotSink } from "../../../src/server/replica/types.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { memorySnapshot } from "../../support/clients/snapshot-stream.js";
import { clusterId, heartbeat, helloMetadata, linkAll, sameBytes, startTestPeer, type TestPeer } from "./harness.js";

const polling = { timeout: 10_000, interval: 2 };
const sizeBytes = 3 * 1024 * 1024 + 17;

let folder = "";
let path = "";
let sha256 = "";

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "litecd-peer-"));
  path = join(folder, "state.db");
  const content = randomBytes(sizeBytes);
  writeFileSync(path, content);
  sha256 = createHash("sha256").update(content).digest("hex");
});

afterAll(() => {
  rmSync(folder, { recursive: true, force: true });
});

function createSnapshot(from: bigint, file = path): OutgoingSnapshot {
  const content = memorySnapshot(readFileSync(file));
  return { from, senderTerm: 3, index: 1_000, term: 2, sizeBytes: content.sizeBytes, content };
}

/** A snapshot sink that records the bytes and the outcome of a transfer. */
class RecordingSink implements SnapshotSink {
  readonly heads: SnapshotHead[] = [];
  readonly hash = createHash("sha256");
  bytes = 0;
  finished = 0;
  readonly aborts: unknown[] = [];
  /** Awaited before each write, so that a test can block the sink. */
  gate: () => Promise<void> = () => Promise.resolve();
  beforeFinish: () => Promise<void> = () => Promise.resolve();

  open(head: SnapshotHead): SnapshotSink {
    this.heads.push(head);
    return this;
  }

  async write(chunk: Uint8Array): Promise<void> {
    await this.gate();
    this.hash.update(chunk);
    this.bytes += chunk.length;
  }

  async finish(): Promise<void> {
    await this.beforeFinish();
    this.finished += 1;
  }

  abort(reason: unknown): void {
    this.aborts.push(reason);
  }
}

/** A promise that the test resolves by calling `open`. */
class Latch {
  readonly opened: Promise<void>;
  private resolve: (() => void) | undefined;

  constructor() {
    this.opened = new Promise((resolve) => {
      this.resolve = resolve;
    });
  }

  open(): void {
    this.resolve?.();
  }
}

/** Gives every transport the same instance id. */
const sameInstance = { random: { below: () => 0, bytes: (length: number) => new Uint8Array(length) } };

async function startPair(): Promise<AsyncDisposable & { a: TestPeer; b: TestPeer; sink: RecordingSink }> {
  const a = await startTestPeer(1n, sameInstance);
  const b = await startTestPeer(2n);
  const sink = new RecordingSink();
  b.listener.sink = (head) => sink.open(head);
  linkAll([a, b]);
  await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
  return {
    a,
    b,
    sink,
    async [Symbol.asyncDispose]() {
      await Promise.all([a.transport.close(), b.transport.close()]);
    },
  };
}

describe("a snapshot", () => {
  it("is delivered intact after its header, and completes only when the receiver has finished", async () => {
    await using pair = await startPair();
    const finish = new Latch();
    pair.sink.beforeFinish = () => finish.opened;
    const sent = pair.a.transport.sendSnapshot(2n, createSnapshot(1n)).then(() => "through");
    await expect.poll(() => pair.sink.bytes, polling).toBe(sizeBytes);
    expect(await Promise.race([sent, new Promise((resolve) => setImmediate(() => resolve("not yet")))])).toBe(
      "not yet",
    );
    finish.open();
    expect(await sent).toBe("through");
    expect(pair.sink.heads).toEqual([{ from: 1n, senderTerm: 3, index: 1_000, term: 2, sizeBytes }]);
    expect(pair.sink.hash.digest("hex")).toBe(sha256);
    expect(pair.sink.finished).toBe(1);
    expect(pair.sink.aborts).toEqual([]);
  });

  it("may be empty", async () => {
    await using pair = await startPair();
    const empty = join(folder, "empty");
    writeFileSync(empty, "");
    await pair.a.transport.sendSnapshot(2n, createSnapshot(1n, empty));
    expect([pair.sink.bytes, pair.sink.finished]).toEqual([0, 1]);
  });

  it("applies backpressure when the receiver is slow", async () => {
    await using pair = await startPair();
    const large = join(folder, "large");
    writeFileSync(large, Buffer.alloc(64 * 1024 * 1024));
    const gate = new Latch();
    pair.sink.gate = () => gate.opened;
    let sentBytes = 0;
    await using counting = await startTestPeer(3n, {
      observer: {
        sent: (_to, bytes) => (sentBytes += bytes),
        received: () => undefined,
        sendFailed: () => undefined,
        roundTrip: () => undefined,
        linked: () => undefined,
      },
    });
    counting.transport.setMembers([{ id: 2n, peerUrls: [pair.b.url] }]);
    await expect.poll(() => sentBytes, polling).toBeGreaterThan(0);
    const sending = counting.transport.sendSnapshot(2n, createSnapshot(3n, large));
    await expect.poll(() => pair.sink.heads.length, polling).toBe(1);
    let before = -1;
    // Wait until the transfer stalls. Pings continue, but they are small.
    await expect
      .poll(
        () => {
          const grown = sentBytes - before;
          before = sentBytes;
          return grown;
        },
        { timeout: 10_000, interval: 300 },
      )
      .toBeLessThan(10_000);
    expect(sentBytes).toBeLessThan(32 * 1024 * 1024);
    gate.open();
    await sending;
    expect(pair.sink.bytes).toBe(64 * 1024 * 1024);
  });

  it("is intact at lengths around the message size and the read size", async () => {
    await using pair = await startPair();
    const message = 16_384 - 8;
    const lengths = [1, 127, 128, message - 1, message, message + 1, 32 * message - 1, 32 * message, 32 * message + 1];
    for (const length of lengths) {
      const file = join(folder, `of-${length}`);
      const content = randomBytes(length);
      writeFileSync(file, content);
      const sink = new RecordingSink();
      pair.b.listener.sink = (head) => sink.open(head);
      await pair.a.transport.sendSnapshot(2n, createSnapshot(1n, file));
      expect(sink.hash.digest("hex")).toBe(createHash("sha256").update(content).digest("hex"));
    }
  });

  it("does not delay Raft messages, and is read in small chunks", async () => {
    await using pair = await startPair();
    const large = join(folder, "hundred");
    const file = await open(large, "w");
    for (let part = 0; part < 100; part += 1) await file.write(Buffer.alloc(1024 * 1024, part));
    await file.close();
    const snapshot = createSnapshot(1n, large);
    const read = vi.spyOn(snapshot.content, "read");
    // The transfer cannot end before five heartbeats have arrived.
    const gate = new Latch();
    pair.sink.gate = () => gate.opened;
    const transfer = { state: "in flight" };
    const sent = pair.a.transport.sendSnapshot(2n, snapshot).finally(() => (transfer.state = "over"));
    let beats = 0;
    while (transfer.state === "in flight") {
      beats += 1;
      pair.a.transport.send([heartbeat(1n, 2n, beats)]);
      const beat = beats;
      await expect.poll(() => pair.b.listener.received.length, polling).toBe(beat);
      if (beat === 5) gate.open();
    }
    await sent;
    expect(pair.sink.bytes).toBe(100 * 1024 * 1024);
    expect(Math.max(...read.mock.calls.map(([buffer]) => buffer.length))).toBeLessThanOrEqual(512 * 1024);
  });

  it("is limited to one at a time per peer", async () => {
    await using pair = await startPair();
    const finish = new Latch();
    pair.sink.beforeFinish = () => finish.opened;
    const first = pair.a.transport.sendSnapshot(2n, createSnapshot(1n));
    await expect(pair.a.transport.sendSnapshot(2n, createSnapshot(1n))).rejects.toThrow(
      "another snapshot is already being sent",
    );
    await expect.poll(() => pair.sink.bytes, polling).toBe(sizeBytes);
    // Simulates a sender that has given up on its first transfer without the receiver noticing.
    await using restarted = await startTestPeer(1n, sameInstance);
    restarted.transport.setMembers([{ id: 2n, peerUrls: [pair.b.url] }]);
    await expect
      .poll(
        () => restarted.transport.sendSnapshot(2n, createSnapshot(1n)).catch((error: unknown) => String(error)),
        polling,
      )
      .toContain("a snapshot from the same sender is already being received");
    finish.open();
    await first;
    pair.sink.beforeFinish = () => Promise.resolve();
    await pair.a.transport.sendSnapshot(2n, createSnapshot(1n));
    expect(pair.sink.finished).toBe(2);
  });
});

describe("a snapshot transfer fails if", () => {
  it("the receiver refuses it, and the sender gets the reason", async () => {
    await using pair = await startPair();
    pair.b.listener.sink = () => {
      throw new Error("this member is further than index 1000");
    };
    await expect(pair.a.transport.sendSnapshot(2n, createSnapshot(1n))).rejects.toThrow("further than index 1000");
  });

  it("the receiver cannot write it", async () => {
    await using pair = await startPair();
    pair.sink.gate = () => Promise.reject(new Error("the disk is full"));
    await expect(pair.a.transport.sendSnapshot(2n, createSnapshot(1n))).rejects.toThrow("the disk is full");
    expect(pair.sink.aborts).toMatchObject([{ message: "the disk is full" }]);
    expect(pair.sink.finished).toBe(0);
  });

  it("the receiver cannot install it", async () => {
    await using pair = await startPair();
    pair.sink.beforeFinish = () => Promise.reject(new Error("another cluster's state"));
    await expect(pair.a.transport.sendSnapshot(2n, createSnapshot(1n))).rejects.toThrow("another cluster's state");
    expect(pair.sink.aborts).toHaveLength(1);
  });

  it("the file is shorter than the size in the header", async () => {
    await using pair = await startPair();
    const head = { ...createSnapshot(1n), sizeBytes: sizeBytes + 1 };
    await expect(pair.a.transport.sendSnapshot(2n, head)).rejects.toThrow(`the snapshot ended after ${sizeBytes}`);
    await expect.poll(() => pair.sink.aborts.length, polling).toBe(1);
    expect(pair.sink.finished).toBe(0);
  });

  it("there is no link", async () => {
    await using pair = await startPair();
    await expect(pair.a.transport.sendSnapshot(9n, createSnapshot(1n))).rejects.toThrow("not connected to this peer");
  });

  it("the sender cancels it while the receiver is not reading, and the next transfer succeeds", async () => {
    await using pair = await startPair();
    const gate = new Latch();
    pair.sink.gate = () => gate.opened;
    const content = memorySnapshot(Buffer.alloc(64 * 1024 * 1024));
    const sent = pair.a.transport.sendSnapshot(2n, { ...createSnapshot(1n), sizeBytes: content.sizeBytes, content });
    await expect.poll(() => pair.sink.heads.length, polling).toBe(1);
    content.cancel(new Error("stalled"));
    await expect(sent).rejects.toThrow("stalled");
    gate.open();
    await expect.poll(() => pair.sink.aborts.length, polling).toBe(1);
    await pair.a.transport.sendSnapshot(2n, createSnapshot(1n));
    expect(pair.sink.finished).toBe(1);
  });

  it("the connection breaks during the transfer", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    const sink = new RecordingSink();
    b.listener.sink = (head) => sink.open(head);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    await expect
      .poll(() => {
        a.transport.send([heartbeat(1n, 2n, 1)]);
        return b.listener.received.length;
      }, polling)
      .toBeGreaterThan(0);
    sink.gate = async () => {
      if (sink.bytes > 1_000_000) proxy.cut();
    };
    // If the sender's write consumes the reset, its read sees only the end of the stream.
    await expect(a.transport.sendSnapshot(2n, createSnapshot(1n))).rejects.toThrow(
      /connection lost|ECONNRESET|the peer closed the connection/,
    );
    await expect.poll(() => sink.aborts.length, polling).toBe(1);
    expect(sink.finished).toBe(0);
  });

  it("the sender is closed during the transfer", async () => {
    await using pair = await startPair();
    pair.sink.gate = () => new Promise(() => undefined);
    const sent = pair.a.transport.sendSnapshot(2n, createSnapshot(1n));
    const failed = expect(sent).rejects.toThrow("closed");
    await expect.poll(() => pair.sink.heads.length, polling).toBe(1);
    await pair.a.transport.close();
    await failed;
  });
});

type Part = NonNullable<SnapshotPart["kind"]>;

/** Sends arbitrary parts as member 1. Resolves to the receiver's error text, or "taken" on success. */
function sendForged(to: TestPeer, parts: readonly (Part | Uint8Array)[]): Promise<string> {
  const client = new Client(to.url.replace("http://", ""), credentials.createInsecure());
  const metadata = helloMetadata({ clusterId, from: 1n, to: to.id, peerUrls: [] });
  return new Promise<string>((resolve) => {
    const call = client.makeClientStreamRequest(methods.snapshot.path, sameBytes, sameBytes, metadata, (error) => {
      client.close();
      resolve(error?.details ?? "taken");
    });
    for (const part of parts) {
      call.write(Buffer.from(part instanceof Uint8Array ? part : SnapshotPart.encode({ kind: part }).finish()));
    }
    call.end();
  });
}

describe("snapshot stream validation", () => {
  const content = new Uint8Array(1_000).fill(5);
  const digest = createHash("sha256").update(content).digest();
  const numbers = { senderTerm: 3n, index: 1_000n, term: 2n, sizeBytes: 1_000n };
  const start: Part = { $case: "start", value: { from: 1n, ...numbers } };
  const data: Part = { $case: "data", value: content };
  const end: Part = { $case: "end", value: { sizeBytes: 1_000n, sha256: digest } };
  const flipped: Part = { $case: "data", value: content.with(500, 4) };
  const endPart = (value: { sizeBytes?: bigint; sha256?: Uint8Array }): Part => {
    return { $case: "end", value: { sizeBytes: 1_000n, sha256: digest, ...value } };
  };

  it("accepts the valid stream that the invalid cases are derived from", async () => {
    await using b = await startTestPeer(2n);
    const sink = new RecordingSink();
    b.listener.sink = (head) => sink.open(head);
    expect(await sendForged(b, [start, data, end])).toBe("taken");
    expect(sink.finished).toBe(1);
  });

  it.each<[string, string, readonly (Part | Uint8Array)[]]>([
    ["a flipped bit", "SHA-256 mismatch", [start, flipped, end]],
    ["a wrong hash", "SHA-256 mismatch", [start, data, endPart({ sha256: new Uint8Array(32) })]],
    ["a missing hash", "SHA-256 mismatch", [start, data, endPart({ sha256: new Uint8Array(0) })]],
    ["too few bytes", "received 500 of 1000 bytes", [start, { $case: "data", value: content.subarray(500) }, end]],
    ["too many bytes", "the snapshot is longer than the announced 1000 bytes", [start, data, data, end]],
    ["a wrong size in the end message", "received 1000 of 1000 bytes", [start, data, endPart({ sizeBytes: 999n })]],
    ["a missing end message", "unexpected end of the snapshot stream", [start, data]],
    ["a second header", "unexpected message in the snapshot stream", [start, start]],
    ["garbage bytes", "failed to decode a snapshot message", [start, new Uint8Array([255, 255, 255])]],
  ])("rejects %s", async (_why, reason, parts) => {
    await using b = await startTestPeer(2n);
    const sink = new RecordingSink();
    b.listener.sink = (head) => sink.open(head);
    expect(await sendForged(b, parts)).toContain(reason);
    expect(sink.finished).toBe(0);
    expect(sink.aborts).toHaveLength(1);
  });

  it.each<[string, string, readonly (Part | Uint8Array)[]]>([
    ["an empty stream", "unexpected end of the snapshot stream", []],
    ["a missing header", "the snapshot does not start with a header", [data, end]],
    [
      "a header with the wrong sender",
      "the sender id in the snapshot header is not the id of the calling member",
      [{ $case: "start", value: { from: 7n, ...numbers } }],
    ],
    [
      "a header with a size above 2^53",
      "the snapshot header has an integer above 2^53",
      [{ $case: "start", value: { from: 1n, ...numbers, sizeBytes: 2n ** 63n } }],
    ],
  ])("rejects %s before opening a sink", async (_why, reason, parts) => {
    await using b = await startTestPeer(2n);
    const sink = new RecordingSink();
    b.listener.sink = (head) => sink.open(head);
    expect(await sendForged(b, parts)).toContain(reason);
    expect(sink.heads).toEqual([]);
  });
});
