/** Timing and routing of lease renewals, and lease state when responses are missing. Uses fake timers for millisecond precision. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { createClient, type EtcdClient, type Lease } from "../../../src/client/index.js";
import { FakeKeepAlive } from "./fake-keepalive.js";

let cluster: FakeKeepAlive;
let client: EtcdClient;
/** Simulated time for which the process was suspended. The client's clock is ahead of the timers by this amount. */
let suspendedMs: number;

function setUp(names: readonly string[]): void {
  cluster = new FakeKeepAlive(names);
  suspendedMs = 0;
  const clock = { now: () => performance.now() + suspendedMs };
  client = createClient({ endpoints: names, transport: cluster, clock });
}

async function grant(id = 5n): Promise<Lease> {
  const granting = client.leases.grant(9, { id });
  await vi.advanceTimersByTimeAsync(0);
  return granting;
}

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(async () => {
  await client.close();
  vi.useRealTimers();
});

describe("renewals of a lease", () => {
  it("are sent at a third of the TTL, one at a time, on one stream", async () => {
    setUp(["a"]);
    const lease = await grant();
    await vi.advanceTimersByTimeAsync(2_999);
    expect(cluster.at("a").renewals).toEqual([]);
    await vi.advanceTimersByTimeAsync(12_001);
    const times = cluster.at("a").renewals.map(({ atMs }) => atMs);
    expect(times).toHaveLength(5);
    for (const [index, atMs] of times.slice(1).entries()) expect(atMs - (times[index] ?? 0)).toBe(3_000);
    expect(cluster.at("a").streamCount).toBe(1);
    expect(lease).toMatchObject({ state: "held", ttl: 9 });
  });

  it("count from their send time, so without responses the lease is lost once, one TTL after the last confirmed renewal", async () => {
    setUp(["a"]);
    const lease = await grant();
    let losses = 0;
    lease.signal.addEventListener("abort", () => losses++);
    await vi.advanceTimersByTimeAsync(3_000);
    expect(lease.remainingMs).toBe(9_000);
    cluster.at("a").mode = "silent";
    // The lease expires 1 ms early, because timers have millisecond resolution.
    await vi.advanceTimersByTimeAsync(8_998);
    expect(lease).toMatchObject({ state: "held" });
    await vi.advanceTimersByTimeAsync(2);
    expect(lease).toMatchObject({ state: "lost", remainingMs: 0 });
    expect(await lease.lost).toMatchObject({ reason: "unreachable", outcome: "not-applied" });
    cluster.at("a").mode = "responds";
    const { length } = cluster.at("a").renewals;
    await vi.advanceTimersByTimeAsync(20_000);
    expect(cluster.at("a").renewals).toHaveLength(length);
    expect({ state: lease.state, losses }).toEqual({ state: "lost", losses: 1 });
  });

  it("fail over from an endpoint that does not respond, ends the stream, refuses connections or has no leader", async () => {
    for (const mode of ["silent", "ending", "refuses", "no leader"] as const) {
      setUp(["a", "b"]);
      const lease = await grant();
      await vi.advanceTimersByTimeAsync(3_000);
      expect(cluster.at("a").renewals).toHaveLength(1);
      cluster.at("a").mode = mode;
      await vi.advanceTimersByTimeAsync(12_000);
      expect(lease.state).toBe("held");
      expect(cluster.at("b").renewals.length).toBeGreaterThan(0);
      await client.close();
    }
  });

  it("extend their timeout when every endpoint is slow, so that delayed responses keep the lease alive", async () => {
    setUp(["a", "b"]);
    cluster.ttlSeconds = 60n;
    const lease = await grant();
    cluster.delayMs = 7_000;
    await vi.advanceTimersByTimeAsync(300_000);
    expect(lease).toMatchObject({ state: "held", ttl: 60 });
  });

  it("back off when the server keeps ending the stream without an error", async () => {
    setUp(["a"]);
    cluster.at("a").mode = "ending";
    const lease = await grant();
    await vi.advanceTimersByTimeAsync(2_000);
    expect(cluster.at("a").streamCount).toBeGreaterThan(2);
    expect(cluster.at("a").streamCount).toBeLessThan(100);
    cluster.at("a").mode = "responds";
    await vi.advanceTimersByTimeAsync(3_000);
    expect(lease.remainingMs).toBeGreaterThan(6_500);
  });

  it("do not wait for a new leader after the leader fails", async () => {
    setUp(["a", "b", "c"]);
    const lease = await grant();
    await vi.advanceTimersByTimeAsync(3_000);
    cluster.at("a").mode = "refuses";
    // The other two members still report the old leader, so waiting for a new leader would take three seconds.
    const before = performance.now();
    cluster.at("a").mode = "silent";
    await vi.advanceTimersByTimeAsync(6_100);
    const first = [...cluster.at("b").renewals, ...cluster.at("c").renewals].map(({ atMs }) => atMs - before);
    expect(Math.min(...first)).toBeLessThanOrEqual(6_010);
    expect(lease.remainingMs).toBeGreaterThan(8_000);
  });

  it("go to the leader and follow a leader change", async () => {
    setUp(["a", "b", "c"]);
    cluster.leader = 2n;
    await grant();
    await vi.advanceTimersByTimeAsync(9_000);
    expect(cluster.at("b").renewals.length).toBeGreaterThan(1);
    const elsewhere = cluster.at("a").renewals.length + cluster.at("c").renewals.length;
    expect(elsewhere).toBeLessThanOrEqual(1);
    cluster.leader = 3n;
    cluster.term = 3n;
    // The next renewal response reveals the new term, and the next write looks up the new leader.
    await vi.advanceTimersByTimeAsync(3_000);
    await grant(6n);
    const { length } = cluster.at("c").renewals;
    await vi.advanceTimersByTimeAsync(12_000);
    expect(cluster.at("c").renewals.length - length).toBeGreaterThanOrEqual(5);
    expect(cluster.at("c").streamCount).toBe(1);
  });

  it("share one stream, even if two handles refer to the same lease", async () => {
    setUp(["a"]);
    const leases = await Promise.all([grant(5n), grant(6n), grant(7n)]);
    const attaching = client.leases.attach(5n);
    await vi.advanceTimersByTimeAsync(0);
    const attached = await attaching;
    await vi.advanceTimersByTimeAsync(30_000);
    expect([...leases, attached].map(({ state }) => state)).toEqual(["held", "held", "held", "held"]);
    expect(cluster.at("a").streamCount).toBe(1);
    expect(cluster.at("a").renewals.filter(({ id }) => id === 6n)).toHaveLength(10);
  });

  it("stop when the lease is released, and use a new stream for the next lease", async () => {
    setUp(["a"]);
    const first = await grant(5n);
    await vi.advanceTimersByTimeAsync(3_000);
    first.release();
    await vi.advanceTimersByTimeAsync(9_000);
    expect(first.signal.reason).toMatchObject({ reason: "expired" });
    expect(cluster.at("a").renewals).toHaveLength(1);
    const second = await grant(6n);
    await vi.advanceTimersByTimeAsync(9_000);
    expect(second.state).toBe("held");
    expect(cluster.at("a").streamCount).toBe(2);
  });

  it("are not sent early for a TTL of centuries", async () => {
    setUp(["a"]);
    cluster.ttlSeconds = 9_000_000_000n;
    const lease = await grant();
    await vi.advanceTimersByTimeAsync(60_000);
    expect(cluster.at("a").renewals).toHaveLength(0);
    expect(lease.remainingMs).toBeGreaterThan(8_000_000_000_000);
  });
});

describe("a suspended process", () => {
  it("treats its lease as suspect until the next renewal if it was suspended for more than a third of the TTL", async () => {
    setUp(["a"]);
    cluster.ttlSeconds = 30n;
    const lease = await grant();
    cluster.at("a").mode = "silent";
    suspendedMs = 11_000;
    await vi.advanceTimersByTimeAsync(10_000);
    expect(lease).toMatchObject({ state: "suspect", remainingMs: 0 });
    expect(lease.signal.aborted).toBe(false);
    cluster.at("a").mode = "responds";
    // The client abandons the unresponsive stream and opens a new one after a backoff.
    await vi.advanceTimersByTimeAsync(4_000);
    expect(lease.state).toBe("held");
    expect(lease.remainingMs).toBeGreaterThan(28_000);
  });

  it("treats its lease as lost if it was suspended for longer than the TTL", async () => {
    setUp(["a"]);
    const lease = await grant();
    suspendedMs = 9_000;
    expect(lease).toMatchObject({ state: "lost", remainingMs: 0 });
    await vi.advanceTimersByTimeAsync(3_000);
    expect(lease.signal.reason).toMatchObject({ reason: "unreachable" });
  });
});
