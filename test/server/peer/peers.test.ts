/** Tests the peer transport over real sockets: which messages are delivered, which are dropped, and what is reported. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Message } from "../../../src/server/raft/types.js";
import { type Clock, systemClock } from "../../../src/server/runtime/clock.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { freePort } from "../../support/free-ports.js";
import { ManualClock } from "../grpc/harness.js";
import { append, clusterId, heartbeat, linkAll, proposal, startRoom, type TestRoom } from "./harness.js";
import { startThrottle } from "./throttle.js";

const polling = { timeout: 15_000, interval: 2 };

/** Waits until all peers are connected in both directions. */
async function connected(...rooms: readonly TestRoom[]): Promise<void> {
  for (const { room, id } of rooms) {
    for (const other of rooms) {
      if (other.id !== id) await expect.poll(() => room.connectedSinceMs(other.id), polling).toBeDefined();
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
function rounds(room: TestRoom): readonly number[] {
  return room.ear.heard.flatMap((message) => (message.kind === "heartbeat" ? [message.readRound] : []));
}

/** Returns the indexes of the received appends. */
function indexes(room: TestRoom): readonly number[] {
  return room.ear.heard.flatMap((message) => (message.kind === "append" ? [message.previousIndex + 1] : []));
}

/** Sends heartbeats until one arrives. */
async function passes(from: TestRoom, to: TestRoom): Promise<void> {
  const before = rounds(to).length;
  await expect
    .poll(() => {
      from.room.send([heartbeat(from.id, to.id, 0)]);
      return rounds(to).length;
    }, polling)
    .toBeGreaterThan(before);
}

/** Counts the log lines that contain `text`. */
function said(room: TestRoom, text: string): number {
  return room.lines.filter((line) => line.includes(text)).length;
}

describe("messages", () => {
  it("reach an unknown member at its advertised URL for as long as it stays connected", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => b.room.connectedSinceMs(1n), polling).toBeDefined();
    await passes(b, a);
    const asked = (): Promise<string> =>
      b.room.ask(1n, { kind: { $case: "clusterView", value: {} } }, { timeoutMs: 10_000 }).then(
        () => "answered",
        () => "no link",
      );
    expect(await asked()).toBe("answered");
    a.room.setMembers([]);
    await expect.poll(() => b.room.connectedSinceMs(1n), polling).toBeUndefined();
    await expect.poll(asked, polling).toBe("no link");
  });

  it("reach a member that has moved at its advertised URL", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    b.room.setMembers([{ id: 1n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => b.room.connectedSinceMs(1n), polling).toBeDefined();
    await passes(b, a);
  });

  it("are not sent to a removed member", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n, { isRemoved: (id) => id === 1n });
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => a.ear.removedCount, polling).toBeGreaterThan(0);
    expect(said(b, "connected to peer")).toBe(0);
  });

  it("reach their recipients, in order within each lane", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    await using c = await startRoom(3n);
    linkAll([a, b, c]);
    await connected(a, b, c);
    for (let turn = 1; turn <= 50; turn += 1) {
      const toB = [append(1n, 2n, { index: turn, bytes: 40_000 }), heartbeat(1n, 2n, turn)];
      a.room.send([...toB, heartbeat(1n, 3n, turn)]);
    }
    const counted = Array.from({ length: 50 }, (_, offset) => offset + 1);
    await expect.poll(() => indexes(b), polling).toEqual(counted);
    await expect.poll(() => [rounds(b), rounds(c)], polling).toEqual([counted, counted]);
    expect(b.ear.heard.find((message) => message.kind === "append")).toEqual(
      append(1n, 2n, { index: 1, bytes: 40_000 }),
    );
    expect([a, b, c].flatMap(({ ear }) => ear.unreachableIds)).toEqual([]);
  });

  it("can carry an entry of 20 MiB", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    linkAll([a, b]);
    await connected(a, b);
    const large = append(1n, 2n, { index: 1, bytes: 20 * 1024 * 1024 });
    a.room.send([large]);
    await expect.poll(() => b.ear.heard.length, polling).toBe(1);
    // `toEqual` is very slow on this many bytes.
    const [heard] = b.ear.heard;
    const [sent] = large.kind === "append" ? large.entries : [];
    const [came] = heard?.kind === "append" ? heard.entries : [];
    expect(Buffer.compare(came?.data ?? Buffer.alloc(0), sent?.data ?? Buffer.alloc(0))).toBe(0);
  });

  it("are delivered once a listener is attached, without reconnecting", async () => {
    await using a = await startRoom(1n, { electionMs: 2_000 });
    await using b = await startRoom(2n, { listener: undefined as never, electionMs: 2_000 });
    linkAll([a, b]);
    await connected(a, b);
    a.room.send([heartbeat(1n, 2n, 1)]);
    const before = b.room.connectedSinceMs(1n);
    b.room.attach(b.ear);
    a.room.send([heartbeat(1n, 2n, 2)]);
    await expect.poll(() => rounds(b).at(-1), polling).toBe(2);
    expect(b.room.connectedSinceMs(1n)).toBe(before);
  });

  it("cannot be sent on behalf of another member", async () => {
    await using a = await startRoom(1n);
    expect(() => a.room.send([heartbeat(5n, 2n, 1)])).toThrow(
      "attempted to send a message on behalf of another member",
    );
  });

  it("are accepted from a member that is not in the membership yet", async () => {
    await using a = await startRoom(1n);
    await using joiner = await startRoom(4n);
    joiner.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await passes(joiner, a);
    expect(joiner.room.connectedSinceMs(1n)).toBeUndefined();
  });

  it("to an unknown member are silently dropped", async () => {
    await using a = await startRoom(1n);
    a.room.send([heartbeat(1n, 9n, 1)]);
    expect(a.ear.unreachableIds).toEqual([]);
  });

  it("do not wait behind a backlog of entries on a slow link", async () => {
    await using a = await startRoom(1n, { electionMs: 1_000 });
    await using b = await startRoom(2n, { electionMs: 1_000 });
    await using slow = await startThrottle(b.url, { bytesPerSecond: 3_000_000 });
    a.room.setMembers([{ id: 2n, peerUrls: [slow.url] }]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    const entries = Array.from({ length: 16 }, (_, offset) => append(1n, 2n, { index: offset + 1, bytes: 500_000 }));
    a.room.send(entries);
    await expect.poll(() => indexes(b).length, polling).toBeGreaterThan(0);
    a.room.send([heartbeat(1n, 2n, 1)]);
    await expect.poll(() => rounds(b), polling).toEqual([1]);
    expect(indexes(b).length).toBeLessThan(entries.length);
    await expect.poll(() => indexes(b).length, polling).toBe(entries.length);
    expect(said(a, "lost connection to peer")).toBe(0);
  });
});

describe("a link that is down", () => {
  it("drops messages and reports the peer as unreachable asynchronously, not once per message", async () => {
    await using a = await startRoom(1n);
    a.room.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    for (let turn = 1; turn <= 100; turn += 1) a.room.send([heartbeat(1n, 2n, turn)]);
    expect(a.ear.unreachableIds).toEqual([]);
    await expect.poll(() => a.ear.unreachableIds, polling).toContain(2n);
    // One report for the batch of messages, and one more for each reconnection attempt.
    expect(a.ear.unreachableIds.length).toBeLessThan(20);
    expect(a.room.connectedSinceMs(2n)).toBeUndefined();
    expect(a.ear.refusals).toEqual([]);
  });

  it("reconnects after the connection is lost", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    const sinceMs = a.room.connectedSinceMs(2n) ?? 0;
    for (let round = 0; round < 3; round += 1) {
      proxy.cut();
      await expect.poll(() => a.ear.unreachableIds, polling).toContain(2n);
      await expect.poll(() => a.room.connectedSinceMs(2n), polling).toBeGreaterThan(sinceMs);
      await passes(a, b);
    }
    expect(a.ear.refusals).toEqual([]);
  });

  it("reconnects without waiting for the backoff when the peer restarts and dials in", async () => {
    // A lane's fourth backoff is 400 ms. This clock never fires that timer.
    let endlessPauses = 0;
    const clock: Clock = {
      ...systemClock,
      after: (delayMs, callback) => {
        if (delayMs < 400) return systemClock.after(delayMs, callback);
        if (delayMs === 400) endlessPauses += 1;
        return () => undefined;
      },
    };
    const random = { below: (bound: number) => bound - 1, bytes: () => new Uint8Array() };
    await using a = await startRoom(1n, { clock, random });
    const url = `http://127.0.0.1:${await freePort()}`;
    a.room.setMembers([{ id: 2n, peerUrls: [url] }]);
    await expect.poll(() => endlessPauses, polling).toBe(2);
    await using b = await startRoom(2n, { listenUrls: [url] });
    a.room.send([heartbeat(1n, 2n, 1)]);
    expect(b.ear.heard).toEqual([]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await passes(a, b);
  });
});

describe("forwarded proposals", () => {
  it("are reported as unsent, asynchronously, if no link accepts them; other messages are not", async () => {
    await using a = await startRoom(1n);
    a.room.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    const first = proposal(1n, 2n, { requestId: 1, bytes: 10 });
    const second = proposal(1n, 9n, { requestId: 2, bytes: 10 });
    a.room.send([first, heartbeat(1n, 2n, 1), second, heartbeat(1n, 9n, 2)]);
    expect(a.ear.unsentProposals).toEqual([]);
    await Promise.resolve();
    expect(a.ear.unsentProposals).toEqual([first, second]);
  });

  it("are not reported as unsent if they are delivered", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    linkAll([a, b]);
    await connected(a, b);
    const arrives = proposal(1n, 2n, { requestId: 1, bytes: 10 });
    a.room.send([arrives]);
    await expect.poll(() => b.ear.heard, polling).toEqual([arrives]);
    expect(a.ear.unsentProposals).toEqual([]);
  });

  it("are reported as unsent once if the queue is full or the link breaks while they are queued, but not if they were in flight", async () => {
    await using a = await startRoom(1n, { electionMs: 5_000 });
    await using b = await startRoom(2n, { electionMs: 5_000 });
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    proxy.flow({ requests: "hold" });
    const bytes = 1024 * 1024;
    const proposals = Array.from({ length: 40 }, (_, offset) => proposal(1n, 2n, { requestId: offset + 1, bytes }));
    for (const each of proposals) a.room.send([each]);
    await Promise.resolve();
    const givenBack = (): number[] => a.ear.unsentProposals.map(({ requestId }) => requestId);
    const refused = givenBack();
    // The first few are sent immediately, and 16 MiB are queued.
    expect(refused.length).toBeGreaterThan(15);
    expect(refused).toEqual(proposals.slice(-refused.length).map(({ requestId }) => requestId));
    proxy.cut();
    await expect.poll(() => givenBack().length, polling).toBeGreaterThan(refused.length + 5);
    expect(new Set(givenBack()).size).toBe(givenBack().length);
    expect(givenBack()).not.toContain(1);
    expect(b.ear.heard.filter(({ kind }) => kind === "proposeForward")).toEqual([]);
  });
});

describe("a peer whose process has exited", () => {
  it("is reported as refusing connections without a backoff, and repeatedly while it is down", async () => {
    const clock = new ManualClock();
    await using a = await startRoom(1n, { clock });
    const b = await startRoom(2n);
    linkAll([a, b]);
    await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeDefined();
    // Long enough for the link to count as stable.
    clock.advance(100);
    await b.room.close();
    await expect.poll(() => a.ear.refusals, polling).toEqual([2n]);
    await pollAdvancing(clock, () => a.ear.refusals.length).toBeGreaterThan(2);
    expect(a.room.connectedSinceMs(2n)).toBeUndefined();
  });

  it("is not reported when only its connections broke", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    await passes(a, b);
    proxy.admit("refuse");
    proxy.cut();
    // The proxy accepts and then resets the connection, which indicates that the process is running.
    await expect.poll(() => a.lines.some((line) => line.includes("failed to connect to peer")), polling).toBe(true);
    expect(a.ear.refusals).toEqual([]);
  });

  it("is not reported while another of its URLs is reachable", async () => {
    await using a = await startRoom(1n);
    const dead = `http://127.0.0.1:${await freePort()}`;
    await using b = await startRoom(2n);
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [dead, proxy.endpoint] }]);
    await passes(a, b);
    proxy.cut();
    await passes(a, b);
    expect(a.ear.refusals).toEqual([]);
  });
});

describe("an unresponsive peer", () => {
  it.each(["requests", "replies"] as const)(
    "(%s are dropped) soon counts as disconnected and is redialed",
    async (way) => {
      const clock = new ManualClock();
      await using a = await startRoom(1n, { clock });
      await using b = await startRoom(2n, { clock });
      await using proxy = await startTcpProxy(b.url);
      a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
      b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
      await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeDefined();
      proxy.flow({ [way]: "swallow" });
      const cutMs = clock.monotonicMs();
      await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeUndefined();
      // One election timeout, and some time for receipts in flight.
      expect(clock.monotonicMs() - cutMs).toBeLessThan(300);
      await pollAdvancing(clock, () => said(a, "no response to pings for")).toBe(1);
      expect(a.ear.unreachableIds).toContain(2n);
      proxy.flow({ [way]: "pass" });
      await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeDefined();
      await passes(a, b);
      expect(a.ear.refusals).toEqual([]);
    },
  );

  it("stays active through less than 5 s of silence, but not through a broken connection", async () => {
    const clock = new ManualClock();
    await using a = await startRoom(1n, { clock });
    await using b = await startRoom(2n, { clock });
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeDefined();
    const sinceMs = a.room.activeSinceMs(2n) ?? Infinity;
    proxy.flow({ replies: "swallow" });
    await pollAdvancing(clock, () => said(a, "no response to pings for")).toBe(1);
    proxy.flow({ replies: "pass" });
    await pollAdvancing(clock, () => a.room.connectedSinceMs(2n)).toBeDefined();
    expect(a.room.activeSinceMs(2n)).toBe(sinceMs);
    proxy.cut();
    await pollAdvancing(clock, () => a.room.activeSinceMs(2n)).toBeGreaterThan(sinceMs);
  });

  it("that never responds is redialed repeatedly without leaking connections", async () => {
    await using a = await startRoom(1n);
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
    a.room.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${port}`] }]);
    // Each of the two lanes probes the port and then opens a stream.
    await expect.poll(() => accepted, polling).toBeGreaterThan(11);
    await expect.poll(() => open.size, polling).toBeLessThanOrEqual(2);
    await a.room.close();
    await expect.poll(() => open.size, polling).toBe(0);
    await new Promise((resolve) => silent.close(resolve));
  });

  it("has a bounded send queue, and dropped messages are reported", async () => {
    await using a = await startRoom(1n, { electionMs: 5_000 });
    await using b = await startRoom(2n, { electionMs: 5_000 });
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, b);
    proxy.flow({ requests: "hold" });
    const message: Message = append(1n, 2n, { index: 1, bytes: 1024 * 1024 });
    let sent = 0;
    await expect
      .poll(
        () => {
          a.room.send([message]);
          sent += 1;
          return a.ear.unreachableIds;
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
    await using a = await startRoom(1n, { electionMs: 5_000 });
    await using b = await startRoom(2n);
    await using proxy = await startTcpProxy(b.url);
    a.room.setMembers([{ id: 2n, peerUrls: [`http://127.0.0.1:${await freePort()}`] }]);
    a.room.setMembers([{ id: 2n, peerUrls: [proxy.endpoint] }]);
    await passes(a, b);
    await expect.poll(() => proxy.connectionCount, polling).toBe(2);
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await passes(a, b);
    // Open streams still reach the right member after its URL changes, so they stay open.
    expect(proxy.connectionCount).toBe(2);
    proxy.cut();
    await expect.poll(() => said(a, "connected to peer"), polling).toBe(2);
    await passes(a, b);
    expect(proxy.connectionCount).toBe(0);
    const lines = a.lines.length;
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await passes(a, b);
    expect(a.lines).toHaveLength(lines);
    a.room.setMembers([]);
    const heard = b.ear.heard.length;
    a.room.send([heartbeat(1n, 2n, 5)]);
    expect(a.room.connectedSinceMs(2n)).toBeUndefined();
    await expect(a.room.ask(2n, { kind: undefined }, { timeoutMs: 100 })).rejects.toThrow("peer unreachable");
    expect(b.ear.heard.length).toBe(heard);
  });

  it("with an invalid URL do not affect other URLs or members", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    a.room.setMembers([
      { id: 2n, peerUrls: ["gopher://2", b.url] },
      { id: 3n, peerUrls: ["http://no-port"] },
    ]);
    await passes(a, b);
    expect(a.lines.some((line) => line.includes("invalid peer URL gopher://2"))).toBe(true);
    expect(a.room.connectedSinceMs(3n)).toBeUndefined();
  });

  it("can connect over Unix domain sockets", async () => {
    const path = join(tmpdir(), `litecd-peer-${process.pid}.sock`);
    await using a = await startRoom(1n);
    await using b = await startRoom(2n, { listenUrls: [`unix://${path}`] });
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await passes(a, b);
  });
});

describe("a member rejects", () => {
  it("a member of another cluster, and both sides log the reason once", async () => {
    await using a = await startRoom(1n, { clusterId: 0xc2n });
    await using b = await startRoom(2n);
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => said(a, "cluster id mismatch: the caller has c2, the receiver has c1"), polling).toBe(1);
    await expect.poll(() => said(b, "cluster id mismatch: the caller has c2, the receiver has c1"), polling).toBe(1);
    a.room.send([heartbeat(1n, 2n, 1)]);
    const sinceMs = performance.now();
    await expect.poll(() => performance.now() - sinceMs, polling).toBeGreaterThan(300);
    expect(said(a, "the caller has c2")).toBe(1);
    expect(said(b, "the caller has c2")).toBe(1);
    expect(b.ear.heard).toEqual([]);
    expect(a.ear.removedCount).toBe(0);
  });

  it("a caller that expects a different member id", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n);
    a.room.setMembers([{ id: 3n, peerUrls: [b.url] }]);
    await expect
      .poll(
        () => a.lines.some((line) => line.includes("member id mismatch: the caller expected 3, but reached 2")),
        polling,
      )
      .toBe(true);
    expect(b.ear.heard).toEqual([]);
  });

  it("a removed member, and notifies it of its removal", async () => {
    await using a = await startRoom(1n);
    await using b = await startRoom(2n, { isRemoved: (id) => id === 1n });
    a.room.setMembers([{ id: 2n, peerUrls: [b.url] }]);
    await expect.poll(() => a.ear.removedCount, polling).toBeGreaterThan(0);
    expect(b.lines.some((line) => line.includes("the caller was removed from the cluster"))).toBe(true);
  });

  it("a member that is removed while it is connected", async () => {
    const removed = new Set<bigint>();
    await using a = await startRoom(1n);
    await using b = await startRoom(2n, { isRemoved: (id) => removed.has(id) });
    await using c = await startRoom(3n);
    linkAll([a, b, c]);
    await connected(a, b, c);
    removed.add(1n);
    b.room.setMembers([{ id: 3n, peerUrls: [c.url] }]);
    await expect.poll(() => a.ear.removedCount, polling).toBeGreaterThan(0);
    expect(c.ear.removedCount).toBe(0);
    await passes(b, c);
    await passes(c, b);
  });
});

describe("a transport", () => {
  it("sends and receives nothing after close, and releases its port", async () => {
    await using a = await startRoom(1n);
    const b = await startRoom(2n);
    linkAll([a, b]);
    await connected(a, b);
    await b.room.close();
    await b.room.close();
    b.room.send([heartbeat(2n, 1n, 1)]);
    b.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await using again = await startRoom(2n, { listenUrls: [b.url], clusterId });
    again.room.setMembers([{ id: 1n, peerUrls: [a.url] }]);
    await connected(a, again);
    expect(b.ear.heard).toEqual([]);
    expect(rounds(a)).toEqual([]);
  });

  it("fails to start if one of its URLs is in use, and releases the others", async () => {
    await using a = await startRoom(1n);
    const port = await freePort();
    const free = `http://127.0.0.1:${port}`;
    await expect(startRoom(2n, { listenUrls: [free, a.url] })).rejects.toThrow("EADDRINUSE");
    await using b = await startRoom(2n, { listenUrls: [free] });
    expect(b.url).toBe(free);
  });

  it("fails to start on an https URL without a certificate", async () => {
    await expect(startRoom(2n, { listenUrls: ["https://127.0.0.1:0"] })).rejects.toThrow("no certificate and key");
  });
});
