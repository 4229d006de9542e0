/**
 * Leases against a server: renewal, expiry, outages and revocation. Expiry needs the server's real clock, so these tests compare
 * the order of events. ../lease-renewals.test.ts checks the client's exact timing on a fake clock.
 */
import { setTimeout as delay } from "node:timers/promises";
import { describe, it, vi } from "vitest";
import { createClient, type EtcdClient, type Lease, LeaseLostError } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withServer } from "../on-targets.js";

const hourMs = 3_600_000;
const pollMs = 20;

/** Resolves when a renewal has extended the lease. Throws if the lease is lost first. */
async function nextRenewal(lease: Lease): Promise<void> {
  const deadlineMs = (): number => lease.remainingMs + performance.now();
  const before = deadlineMs();
  while (lease.remainingMs === 0 || deadlineMs() < before + 1_000) {
    lease.signal.throwIfAborted();
    await delay(pollMs);
  }
}

onTargets("a lease", (target) => {
  let server: RealEtcd;
  /** A client with a fault-free connection to the server. */
  let direct: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));

  async function faulty(): Promise<{ proxy: TcpProxy; client: EtcdClient } & AsyncDisposable> {
    const proxy = await startTcpProxy(server.endpoint);
    const client = createClient({ endpoints: proxy.endpoint });
    const dispose = async (): Promise<void> => {
      await client.close();
      await proxy.stop();
    };
    return { proxy, client, [Symbol.asyncDispose]: dispose };
  }

  async function deletion(key: string): Promise<void> {
    while ((await direct.get(key)) !== undefined) await delay(pollMs);
  }

  describe.concurrent("in real time", () => {
    it("is kept alive beyond its TTL, and expires once it is released", async ({ expect }) => {
      await using fixture = await faulty();
      const renewed = await fixture.client.leases.grant(8);
      const released = await fixture.client.leases.grant(8);
      await direct.put("kept", "1", { lease: renewed.id });
      await direct.put("released", "1", { lease: released.id });
      released.release();
      await deletion("released");
      expect((await released.lost).reason).toBe("expired");
      // Without renewals, the older lease would have expired first.
      expect(await direct.get("kept")).toBeDefined();
      expect(renewed.state).toBe("held");
    });

    it("is reported lost no later than the server expires it when its renewals are dropped", async ({ expect }) => {
      await using fixture = await faulty();
      const lease = await fixture.client.leases.grant(8);
      await fixture.client.put("dropped", "1", { lease });
      fixture.proxy.flow({ requests: "swallow", replies: "swallow" });
      await deletion("dropped");
      expect(lease).toMatchObject({ state: "lost", remainingMs: 0 });
      const error = await lease.lost;
      expect(lease.signal.reason).toBe(error);
      expect(error).toBeInstanceOf(LeaseLostError);
      expect(error).toMatchObject({ code: "LeaseLost", reason: "unreachable", leaseId: lease.id });
      fixture.proxy.flow({ requests: "pass", replies: "pass" });
      fixture.proxy.cut();
      await expect(fixture.client.put("dropped", "2", { lease })).rejects.toBe(error);
      await expect(lease.refresh()).rejects.toBe(error);
      expect(await direct.get("dropped")).toBeUndefined();
    });

    it("survives an outage that is shorter than its TTL", async ({ expect }) => {
      await using fixture = await faulty();
      const lease = await fixture.client.leases.grant(15);
      const unrenewed = await direct.leases.grant(15, { keepAlive: false });
      await fixture.client.put("outage", "1", { lease });
      fixture.proxy.flow({ requests: "swallow", replies: "swallow" });
      // The renewal that is due with 10 s left is dropped.
      await expect.poll(() => lease.remainingMs).toBeLessThan(9_500);
      const renewal = nextRenewal(lease);
      fixture.proxy.flow({ requests: "pass", replies: "pass" });
      fixture.proxy.cut();
      await renewal;
      const unrenewedTtl = (await direct.leases.timeToLive(unrenewed.id))?.ttl ?? 0;
      expect((await direct.leases.timeToLive(lease.id))?.ttl).toBeGreaterThan(unrenewedTtl);
      expect(await direct.get("outage")).toBeDefined();
      expect(lease.state).toBe("held");
    });

    it("is lost when another client revokes it, and a pending put with a lost lease is not applied", async ({
      expect,
    }) => {
      await using fixture = await faulty();
      const lease = await fixture.client.leases.grant(12);
      await direct.leases.revoke(lease.id);
      // Only the response to a renewal gives this reason. At the end of the TTL it would be "unreachable".
      expect((await lease.lost).reason).toBe("revoked");

      // The server's response to a put in flight also reveals the revocation.
      const second = await fixture.client.leases.grant(60);
      await fixture.client.get("pending");
      fixture.proxy.flow({ requests: "hold" });
      const pending = fixture.client.put("pending", "1", { lease: second });
      await direct.leases.revoke(second.id);
      fixture.proxy.flow({ requests: "pass" });
      await expect(pending).rejects.toMatchObject({ code: "LeaseNotFound", outcome: "not-applied" });
      expect((await second.lost).reason).toBe("revoked");

      // A put that waits for a connection when the lease is lost is not sent at all.
      const third = await fixture.client.leases.grant(2);
      fixture.proxy.admit("refuse");
      fixture.proxy.cut();
      // This read fails when the client notices that the connection is gone.
      await expect(fixture.client.get("pending", { retry: "none" })).rejects.toMatchObject({ outcome: "not-applied" });
      const waiting = fixture.client.put("pending", "2", { lease: third });
      await expect(waiting).rejects.toMatchObject({ code: "LeaseLost", outcome: "not-applied", reason: "unreachable" });
      expect(await direct.get("pending")).toBeUndefined();
    });

    // The tests that run concurrently see these jumps too, and must not be affected either.
    it("is neither lost nor extended when the wall clock jumps by hours", async ({ expect }) => {
      await using fixture = await faulty();
      vi.useFakeTimers({ toFake: ["Date"], now: Date.now() });
      try {
        const lease = await fixture.client.leases.grant(6);
        await fixture.client.put("clock", "1", { lease });
        for (const jumpMs of [hourMs, -2 * hourMs]) {
          vi.setSystemTime(Date.now() + jumpMs);
          await nextRenewal(lease);
        }
        expect(lease.state).toBe("held");
        expect(await direct.get("clock")).toBeDefined();
        fixture.proxy.flow({ requests: "swallow", replies: "swallow" });
        vi.setSystemTime(Date.now() - hourMs);
        await deletion("clock");
        expect(lease.state).toBe("lost");
        expect((await lease.lost).reason).toBe("unreachable");
      } finally {
        vi.useRealTimers();
      }
    });
  });
});
