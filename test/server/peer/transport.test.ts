/** Tests the peer transport over real sockets: which messages are delivered, which are dropped, and what is reported. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { type Clock, systemClock } from "../../../src/runtime/clock.js";
import type { Message } from "../../../src/server/raft/types.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { ManualClock } from "../../serving/grpc/harness.js";
import { freePort } from "../../support/free-ports.js";
import { append, clusterId, heartbeat, linkAll, proposal, startTestPeer, type TestPeer } from "./harness.js";
import { startThrottle } from "./throttle.js";

const polling = { timeout: 15_000, interval: 2 };

/** Waits until all peers are connected in both directions. */
async function connected(...peers: readonly TestPeer[]): Promise<void> {
  for (const { transport: peer, id } of peers) {
    for (const other of peers) {
      if (other.id !== id) await expect.poll(() => peer.connectedSinceMs(other.id), polling).toBeDefined();
    }
  }
}

/** Polls `read`, and advances the clock by 10 ms before each attempt. */
function pollAdvancing<T>(clock: ManualClock, read: () => T) {
  return expect.poll(() => {
    clock.advance(10);
    return read();
  }, polling);
}

/** Returns the read rounds of the received heartbeats. */
function rounds(peer: TestPeer): readonly number[] {
  return peer.listener.received.flatMap((message) => (message.kind === "heartbeat" ? [message.readRound] : []));
}

/** Returns the indexes of the received appends. */
function indexes(peer: TestPeer): readonly number[] {
  return peer.listener.received.flatMap((message) => (message.kind === "append" ? [message.previousIndex + 1] : []));
}

/** Sends heartbeats until one arrives. */
async function waitForDelivery(from: TestPeer, to: TestPeer): Promise<void> {
  const before = rounds(to).length;
  await expect
    .poll(() => {
      from.transport.send([heartbeat(from.id, to.id, 0)]);
      return rounds(to).length;
    }, polling)
    .toBeGreaterThan(before);
}

/** Counts the log lines that contain `text`. */
function countLogLines(peer: TestPeer, text: string): number {
  return peer.lines.filter((line) => line.includes(text)).length;
}

describe("messages", () => {
  it("reach an unknown member at its advertised URL for as long as it stays connected", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => b.transport.connectedSinceMs(1n), polling).toBeDefined();
    await waitForDelivery(b, a);
    const sendRequest = (): Promise<string> =>
      b.transport.ask(1n, { kind: { $case: "clusterView", value: {} } }, { timeoutMs: 10_000 }).then(
        () => "answered",
        () => "no link",
      );
    expect(await sendRequest()).toBe("answered");
    a.transport.setMembers([]);
    await expect.poll(() => b.transport.connectedSinceMs(1n), polling).toBeUndefined();
    await expect.poll(sendRequest, polling).toBe("no link");
  });

  it("reach a member that has moved at its advertised URL", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    b.transport.setMembers([{ id: 1n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => b.transport.connectedSinceMs(1n), polling).toBeDefined();
    await waitForDelivery(b, a);
  });

  it("are not sent to a removed member", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n, { isRemoved: (id) => id === 1n });
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => a.listener.removedCount, polling).toBeGreaterThan(0);
    expect(countLogLines(b, "connected to peer")).toBe(0);
  });

  it("reach their recipients, in order within each lane", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    await using c = await startTestPeer(3n);
    linkAll([a, b, c]);
    await connected(a, b, c);
    for (let sequence = 1; sequence <= 50; sequence += 1) {
      const toB = [append(1n, 2n, { index: sequence, bytes: 40_000 }), heartbeat(1n, 2n, sequence)];
      a.transport.send([...toB, heartbeat(1n, 3n, sequence)]);
    }
    const counted = Array.from({ length: 50 }, (_, offset) => offset + 1);
    await expect.poll(() => indexes(b), polling).toEqual(counted);
    await expect.poll(() => [rounds(b), rounds(c)], polling).toEqual([counted, counted]);
    expect(b.listener.received.find((message) => message.kind === "append")).toEqual(
      append(1n, 2n, { index: 1, bytes: 40_000 }),
    );
    expect([a, b, c].flatMap(({ listener }) => listener.unreachableIds)).toEqual([]);
  });

  it("can carry an entry of 20 MiB", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    linkAll([a, b]);
    await connected(a, b);
    const large = append(1n, 2n, { index: 1, bytes: 20 * 1024 * 1024 });
    a.transport.send([large]);
    await expect.poll(() => b.listener.received.length, polling).toBe(1);
    // `toEqual` is very slow on this many bytes.
    const [received] = b.listener.received;
    const [sent] = large.kind === "append" ? large.entries : [];
    const [delivered] = received?.kind === "append" ? received.entries : [];
    expect(Buffer.compare(delivered?.data ?? Buffer.alloc(0), sent?.data ?? Buffer.alloc(0))).toBe(0);
  });

  it("are delivered once a listener is attached, which the handshake needs", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n, { listener: undefined as never });
    linkAll([a, b]);
    await expect.poll(() => a.lines.join(), polling).toContain("this member is not ready");
    b.transport.attach(b.listener);
    await connected(a, b);
    a.transport.send([heartbeat(1n, 2n, 2)]);
    await expect.poll(() => rounds(b).at(-1), polling).toBe(2);
  });

  it.each(["dials", "is dialed"])("follow the report that a peer remembers a member which %s", async (role) => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    b.listener.remembers.add(1n);
    const [caller, callee] = role === "dials" ? [a, b] : [b, a];
    // The callee cannot call back.
    caller.advertise("http://127.0.0.1:1");
    caller.transport.setMembers([{ id: callee.id, peerUrls: [callee.url] }]);
    await expect.poll(() => [...a.listener.witnesses], polling).toEqual([2n]);
    expect([...b.listener.witnesses]).toEqual([]);
  });

  it("cannot be sent on behalf of another member", async () => {
    await using a = await startTestPeer(1n);
    expect(() => a.transport.send([heartbeat(5n, 2n, 1)])).toThrow(
      "an outgoing Raft message must have this member as its sender",
    );
  });

  it("are accepted from a member that is not in the membership yet", async () => {
    await using a = await startTestPeer(1n);
    await using joiner = await startTestPeer(4n);
    joiner.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await waitForDelivery(joiner, a);
    expect(joiner.transport.connectedSinceMs(1n)).toBeUndefined();
  });

  it("to an unknown member are silently dropped", async () => {
    await using a = await startTestPeer(1n);
    a.transport.send([heartbeat(1n, 9n, 1)]);
    expect(a.listener.unreachableIds).toEqual([]);
  });

  it("do not wait behind a backlog of entries on a slow link", async () => {
    await using a = await startTestPeer(1n, { electionMs: 1_000 });
    await using b = await startTestPeer(2n, { electionMs: 1_000 });
    await using slow = await startThrottle(b.url, { bytesPerSecond: 3_000_000 });
    a.transport.setMembers([{ id: 2n, peerUrls: [slow.url] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    const entries = Array.from({ length: 16 }, (_, offset) => append(1n, 2n, { index: offset + 1, bytes: 500_000 }));
    a.transport.send(entries);
    await expect.poll(() => indexes(b).length, polling).toBeGreaterThan(0);
    a.transport.send([heartbeat(1n, 2n, 1)]);
    await expect.poll(() => rounds(b), polling).toEqual([1]);
    expect(indexes(b).length).toBeLessThan(entries.length);
    await expect.poll(() => indexes(b).length, polling).toBe(entries.length);
    expect(countLogLines(a, "lost connection to peer")).toBe(0);
  });
});

describe("a link that is down", () => {
  it("drops messages and reports the peer as unreachable asynchronously, not once per message", async () => {
    await using a = await startTestPeer(1n);
    a.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    for (let sequence = 1; sequence <= 100; sequence += 1) a.transport.send([heartbeat(1n, 2n, sequence)]);
    expect(a.listener.unreachableIds).toEqual([]);
    await expect.poll(() => a.listener.unreachableIds, polling).toContain(2n);
    // One report for the batch of messages, and one more for each reconnection attempt.
    expect(a.listener.unreachableIds.length).toBeLessThan(20);
    expect(a.transport.connectedSinceMs(2n)).toBeUndefined();
    expect(a.listener.refusals).toEqual([]);
  });

  it("reconnects after the connection is lost", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    b.advertise(proxy.endpoint);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    const sinceMs = a.transport.connectedSinceMs(2n) ?? 0;
    for (let round = 0; round < 3; round += 1) {
      proxy.cut();
      await expect.poll(() => a.listener.unreachableIds, polling).toContain(2n);
      await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeGreaterThan(sinceMs);
      await waitForDelivery(a, b);
    }
    expect(a.listener.refusals).toEqual([]);
  });

  it("reconnects without waiting for the backoff when the peer restarts and dials in", async () => {
    // A lane's fourth backoff is 400 ms. This clock never fires that timer.
    let blockedBackoffs = 0;
    const clock: Clock = {
      ...systemClock,
      after: (delayMs, callback) => {
        if (delayMs < 400) return systemClock.after(delayMs, callback);
        if (delayMs === 400) blockedBackoffs += 1;
        return () => undefined;
      },
    };
    const random = { below: (bound: number) => bound - 1, bytes: () => new Uint8Array() };
    await using a = await startTestPeer(1n, { clock, random });
    const url = `http://127.0.0.1:${await freePort()}`;
    a.transport.setMembers([{ id: 2n, peerUrls: [url] }]);
    await expect.poll(() => blockedBackoffs, polling).toBe(2);
    await using b = await startTestPeer(2n, { listenUrls: [url] });
    a.transport.send([heartbeat(1n, 2n, 1)]);
    expect(b.listener.received).toEqual([]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await waitForDelivery(a, b);
  });
});

describe("forwarded proposals", () => {
  it("are reported as unsent, asynchronously, if no link accepts them; other messages are not", async () => {
    await using a = await startTestPeer(1n);
    a.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    const first = proposal(1n, 2n, { requestId: 1, bytes: 10 });
    const second = proposal(1n, 9n, { requestId: 2, bytes: 10 });
    a.transport.send([first, heartbeat(1n, 2n, 1), second, heartbeat(1n, 9n, 2)]);
    expect(a.listener.unsentProposals).toEqual([]);
    await Promise.resolve();
    expect(a.listener.unsentProposals).toEqual([first, second]);
  });

  it("are not reported as unsent if they are delivered", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    linkAll([a, b]);
    await connected(a, b);
    const arrives = proposal(1n, 2n, { requestId: 1, bytes: 10 });
    a.transport.send([arrives]);
    await expect.poll(() => b.listener.received, polling).toEqual([arrives]);
    expect(a.listener.unsentProposals).toEqual([]);
  });

  it("are reported as unsent once if the queue is full or the link breaks while they are queued, but not if they were in flight", async () => {
    await using a = await startTestPeer(1n, { electionMs: 5_000 });
    await using b = await startTestPeer(2n, { electionMs: 5_000 });
    await using proxy = await startTcpProxy(b.url);
    b.advertise(proxy.endpoint);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    proxy.flow({ requests: "hold" });
    const bytes = 1024 * 1024;
    const proposals = Array.from({ length: 40 }, (_, offset) => proposal(1n, 2n, { requestId: offset + 1, bytes }));
    for (const each of proposals) a.transport.send([each]);
    await Promise.resolve();
    const unsentIds = (): number[] => a.listener.unsentProposals.map(({ requestId }) => requestId);
    const refused = unsentIds();
    // The first few are sent immediately, and 16 MiB are queued.
    expect(refused.length).toBeGreaterThan(15);
    expect(refused).toEqual(proposals.slice(-refused.length).map(({ requestId }) => requestId));
    proxy.cut();
    await expect.poll(() => unsentIds().length, polling).toBeGreaterThan(refused.length + 5);
    expect(new Set(unsentIds()).size).toBe(unsentIds().length);
    expect(unsentIds()).not.toContain(1);
    expect(b.listener.received.filter(({ kind }) => kind === "proposeForward")).toEqual([]);
  });
});

describe("a peer whose process has exited", () => {
  it("is reported as refusing connections without a backoff, and repeatedly while it is down", async () => {
    const clock = new ManualClock();
    await using a = await startTestPeer(1n, { clock });
    const b = await startTestPeer(2n);
    linkAll([a, b]);
    await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeDefined();
    // Long enough for the link to count as stable.
    clock.advance(100);
    await b.transport.close();
    await expect.poll(() => a.listener.refusals, polling).toEqual([2n]);
    await pollAdvancing(clock, () => a.listener.refusals.length).toBeGreaterThan(2);
    expect(a.transport.connectedSinceMs(2n)).toBeUndefined();
  });

  it("is not reported when only its connections broke", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    await waitForDelivery(a, b);
    proxy.admit("refuse");
    proxy.cut();
    // The proxy accepts and then resets the connection, which indicates that the process is running.
    await expect.poll(() => a.lines.some((line) => line.includes("failed to connect to peer")), polling).toBe(true);
    expect(a.listener.refusals).toEqual([]);
  });

  it("is not reported while another of its URLs is reachable", async () => {
    await using a = await startTestPeer(1n);
    const dead = `http://127.0.0.1:${await freePort()}`;
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    a.transport.setMembers([{ id: 2n, peerUrls: [dead, proxy.endpoint] }]);
    await waitForDelivery(a, b);
    proxy.cut();
    await waitForDelivery(a, b);
    expect(a.listener.refusals).toEqual([]);
  });
});

describe("an unresponsive peer", () => {
  it.each(["requests", "replies"] as const)(
    "(%s are dropped) soon counts as disconnected and is redialed",
    async (direction) => {
      const clock = new ManualClock();
      await using a = await startTestPeer(1n, { clock });
      await using b = await startTestPeer(2n, { clock });
      await using proxy = await startTcpProxy(b.url);
      b.advertise(proxy.endpoint);
      a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
      b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
      await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeDefined();
      proxy.flow({ [direction]: "swallow" });
      const cutMs = clock.monotonicMs();
      await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeUndefined();
      // One election timeout, and some time for receipts in flight.
      expect(clock.monotonicMs() - cutMs).toBeLessThan(300);
      await pollAdvancing(clock, () => countLogLines(a, "no response to pings for")).toBe(1);
      expect(a.listener.unreachableIds).toContain(2n);
      proxy.flow({ [direction]: "pass" });
      await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeDefined();
      await waitForDelivery(a, b);
      expect(a.listener.refusals).toEqual([]);
    },
  );

  it("stays active through less than 5 s of silence, but not through a broken connection", async () => {
    const clock = new ManualClock();
    await using a = await startTestPeer(1n, { clock });
    await using b = await startTestPeer(2n, { clock });
    await using proxy = await startTcpProxy(b.url);
    b.advertise(proxy.endpoint);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeDefined();
    const sinceMs = a.transport.activeSinceMs(2n) ?? Infinity;
    proxy.flow({ replies: "swallow" });
    await pollAdvancing(clock, () => countLogLines(a, "no response to pings for")).toBe(1);
    proxy.flow({ replies: "pass" });
    await pollAdvancing(clock, () => a.transport.connectedSinceMs(2n)).toBeDefined();
    expect(a.transport.activeSinceMs(2n)).toBe(sinceMs);
    proxy.cut();
    await pollAdvancing(clock, () => a.transport.activeSinceMs(2n)).toBeGreaterThan(sinceMs);
  });

  it("that never responds is redialed repeatedly without leaking connections", async () => {
    await using a = await startTestPeer(1n);
    const open = new Set<Socket>();
    let accepted = 0;
    const silent = createServer((socket) => {
      accepted += 1;
      open.add(socket);
      socket.on("error", () => undefined).on("close", () => open.delete(socket));
      socket.resume();
    });
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    const { port } = silent.address() as AddressInfo;
    a.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${port}`] }]);
    // Each of the two lanes probes the port and then opens a stream.
    await expect.poll(() => accepted, polling).toBeGreaterThan(11);
    await expect.poll(() => open.size, polling).toBeLessThanOrEqual(2);
    await a.transport.close();
    await expect.poll(() => open.size, polling).toBe(0);
    await new Promise((resolve) => silent.close(resolve));
  });

  it("has a bounded send queue, and dropped messages are reported", async () => {
    await using a = await startTestPeer(1n, { electionMs: 5_000 });
    await using b = await startTestPeer(2n, { electionMs: 5_000 });
    await using proxy = await startTcpProxy(b.url);
    b.advertise(proxy.endpoint);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    proxy.flow({ requests: "hold" });
    const message: Message = append(1n, 2n, { index: 1, bytes: 1024 * 1024 });
    let sent = 0;
    await expect
      .poll(
        () => {
          a.transport.send([message]);
          sent += 1;
          return a.listener.unreachableIds;
        },
        { timeout: 10_000, interval: 1 },
      )
      .toContain(2n);
    // 16 MiB in the queue, 2 MiB in flight, plus the flow-control windows and socket buffers.
    expect(sent).toBeGreaterThan(16);
    expect(sent).toBeLessThan(40);
    proxy.flow({ requests: "pass" });
    await expect.poll(() => indexes(b).length, polling).toBe(sent - 1);
  });
});

describe("members", () => {
  it("are connected, readdressed and disconnected according to setMembers", async () => {
    await using a = await startTestPeer(1n, { electionMs: 5_000 });
    await using b = await startTestPeer(2n);
    await using proxy = await startTcpProxy(b.url);
    a.transport.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    a.transport.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    await waitForDelivery(a, b);
    await expect.poll(() => proxy.connectionCount, polling).toBe(2);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await waitForDelivery(a, b);
    // Open streams still reach the right member after its URL changes, so they stay open.
    expect(proxy.connectionCount).toBe(2);
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeDefined();
    const proxiedSinceMs = a.transport.connectedSinceMs(2n) ?? Number.NaN;
    proxy.cut();
    await expect.poll(() => a.transport.connectedSinceMs(2n), polling).toBeGreaterThan(proxiedSinceMs);
    await waitForDelivery(a, b);
    expect(proxy.connectionCount).toBe(0);
    const directSinceMs = a.transport.connectedSinceMs(2n);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await waitForDelivery(a, b);
    expect(a.transport.connectedSinceMs(2n)).toBe(directSinceMs);
    a.transport.setMembers([]);
    const received = b.listener.received.length;
    a.transport.send([heartbeat(1n, 2n, 5)]);
    expect(a.transport.connectedSinceMs(2n)).toBeUndefined();
    await expect(a.transport.ask(2n, { kind: undefined }, { timeoutMs: 100 })).rejects.toThrow("peer unreachable");
    expect(b.listener.received.length).toBe(received);
  });

  it("with an invalid URL do not affect other URLs or members", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    a.transport.setMembers([
      { id: 2n, peerUrls: ["gopher://2", b.url] },
      { id: 3n, peerUrls: ["http://no-port"] },
    ]);
    await waitForDelivery(a, b);
    expect(a.lines.some((line) => line.includes("invalid peer URL gopher://2"))).toBe(true);
    expect(a.transport.connectedSinceMs(3n)).toBeUndefined();
  });

  it("can connect over Unix domain sockets", async () => {
    const path = join(tmpdir(), `litecd-peer-${process.pid}.sock`);
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n, { listenUrls: [`unix://${path}`] });
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await waitForDelivery(a, b);
  });
});

describe("a member rejects", () => {
  it("a member of another cluster, and both sides log the reason once", async () => {
    await using a = await startTestPeer(1n, { clusterId: 0xc2n });
    await using b = await startTestPeer(2n);
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect
      .poll(() => countLogLines(a, "cluster id mismatch: the caller has c2, the receiver has c1"), polling)
      .toBe(1);
    await expect
      .poll(() => countLogLines(b, "cluster id mismatch: the caller has c2, the receiver has c1"), polling)
      .toBe(1);
    a.transport.send([heartbeat(1n, 2n, 1)]);
    const sinceMs = performance.now();
    await expect.poll(() => performance.now() - sinceMs, polling).toBeGreaterThan(300);
    expect(countLogLines(a, "the caller has c2")).toBe(1);
    expect(countLogLines(b, "the caller has c2")).toBe(1);
    expect(b.listener.received).toEqual([]);
    expect(a.listener.removedCount).toBe(0);
  });

  it("a caller that expects a different member id", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n);
    a.transport.setMembers([{ id: 3n, peerUrls: [b.url] }]);
    await expect
      .poll(
        () => a.lines.some((line) => line.includes("member id mismatch: the caller expected 3, but reached 2")),
        polling,
      )
      .toBe(true);
    expect(b.listener.received).toEqual([]);
  });

  it("a removed member, and notifies it of its removal", async () => {
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n, { isRemoved: (id) => id === 1n });
    a.transport.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => a.listener.removedCount, polling).toBeGreaterThan(0);
    expect(b.lines.some((line) => line.includes("the caller was removed from the cluster"))).toBe(true);
  });

  it("a member that is removed while it is connected", async () => {
    const removed = new Set<bigint>();
    await using a = await startTestPeer(1n);
    await using b = await startTestPeer(2n, { isRemoved: (id) => removed.has(id) });
    await using c = await startTestPeer(3n);
    linkAll([a, b, c]);
    await connected(a, b, c);
    removed.add(1n);
    b.transport.setMembers([{ id: 3n, peerUrls: [c.url] }]);
    await expect.poll(() => a.listener.removedCount, polling).toBeGreaterThan(0);
    expect(c.listener.removedCount).toBe(0);
    await waitForDelivery(b, c);
    await waitForDelivery(c, b);
  });
});

describe("a transport", () => {
  it("sends and receives nothing after close, and releases its port", async () => {
    await using a = await startTestPeer(1n);
    const b = await startTestPeer(2n);
    linkAll([a, b]);
    await connected(a, b);
    await b.transport.close();
    await b.transport.close();
    b.transport.send([heartbeat(2n, 1n, 1)]);
    b.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await using again = await startTestPeer(2n, { listenUrls: [b.url], clusterId });
    again.transport.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, again);
    expect(b.listener.received).toEqual([]);
    expect(rounds(a)).toEqual([]);
  });

  it("fails to start if one of its URLs is in use, and releases the others", async () => {
    await using a = await startTestPeer(1n);
    const port = await freePort();
    const free = `http://127.0.0.1:${port}`;
    await expect(startTestPeer(2n, { listenUrls: [free, a.url] })).rejects.toThrow("EADDRINUSE");
    await using b = await startTestPeer(2n, { listenUrls: [free] });
    expect(b.url).toBe(free);
  });

  it("fails to start on an https URL without a certificate", async () => {
    await expect(startTestPeer(2n, { listenUrls: ["https://127.0.0.1:0"] })).rejects.toThrow("no certificate and key");
  });
});
