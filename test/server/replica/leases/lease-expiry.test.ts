/** Tests lease expiry on the leader: no lease expires early, every lease eventually expires, and a paused clock revokes nothing. */
import { describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { LeaseExpiry } from "../../../../src/server/replica/leases/lease-expiry.js";

function leader(leases: { id: bigint; ttlSeconds: number; remainingSeconds?: number }[] = []) {
  const revoked: { id: bigint; done: () => void; fail: () => void }[] = [];
  let activeMs = 0;
  const advance = (stepMs: number) => {
    activeMs += stepMs;
  };
  const expiry = new LeaseExpiry({
    nowMs: () => activeMs,
    revoke: (id) =>
      new Promise((resolve, reject) => revoked.push({ id, done: resolve, fail: () => reject(new Error("no")) })),
    extendMs: 1000,
  });
  expiry.promote(leases.map((lease) => ({ remainingSeconds: 0, ...lease })));
  return { expiry, advance, revoked, ids: () => revoked.map(({ id }) => id) };
}

describe("lease expiry", () => {
  it("revokes a lease when its time is up and not before", () => {
    const { expiry, advance, ids } = leader();
    expiry.follow([{ kind: "granted", id: 7n, ttlSeconds: 3 }]);
    advance(2999);
    expiry.scan();
    expect(ids()).toEqual([]);
    advance(1);
    expiry.scan();
    expect(ids()).toEqual([7n]);
  });

  it("counts from the last renewal and reports whole seconds left", async () => {
    const { expiry, advance, ids } = leader();
    expiry.follow([{ kind: "granted", id: 7n, ttlSeconds: 3 }]);
    advance(2500);
    expect(expiry.renew(7n)).toBe(3);
    advance(100);
    expect(expiry.remainingSeconds(7n)).toBe(2);
    advance(2899);
    expiry.scan();
    expect(ids()).toEqual([]);
    advance(1);
    expiry.scan();
    expect(ids()).toEqual([7n]);
  });

  it("revokes on time regardless of how many other leases are renewed", () => {
    const { expiry, advance, ids } = leader();
    const renewed = Array.from({ length: 5000 }, (_, index) => BigInt(index + 10));
    expiry.follow([...renewed, 7n].map((id) => ({ kind: "granted", id, ttlSeconds: 3 })));
    advance(1000);
    for (const id of renewed) expiry.renew(id);
    advance(2000);
    expiry.scan();
    expect(ids()).toEqual([7n]);
    advance(999);
    expiry.scan();
    expect(ids()).toEqual([7n]);
  });

  it("drops the extension from a leader change when the lease is renewed", () => {
    const { expiry, advance, ids } = leader([{ id: 1n, ttlSeconds: 10 }]);
    expiry.renew(1n);
    advance(9_999);
    expiry.scan();
    expect(ids()).toEqual([]);
    advance(1);
    expiry.scan();
    expect(ids()).toEqual([1n]);
  });

  it("gives every lease its full TTL plus one election timeout after a leader change", () => {
    const { expiry, advance, ids } = leader([{ id: 1n, ttlSeconds: 10 }]);
    expect(expiry.remainingSeconds(1n)).toBe(11);
    advance(10_999);
    expiry.scan();
    expect(ids()).toEqual([]);
  });

  it("does not renew an expired lease, and reports when it is revoked", async () => {
    const { expiry, advance } = leader();
    expiry.follow([{ kind: "granted", id: 7n, ttlSeconds: 2 }]);
    advance(2000);
    expect([expiry.renew(7n), expiry.isOverdue(7n)]).toEqual([undefined, true]);
    const revoked = expiry.expireNow(7n);
    expiry.follow([{ kind: "revoked", id: 7n }]);
    await revoked;
    expect([expiry.renew(7n), expiry.isOverdue(7n)]).toEqual([undefined, false]);
  });

  it("defers expiry for a pending renewal that arrived in time, but not for a late one", async () => {
    const { expiry, advance, ids } = leader([
      { id: 1n, ttlSeconds: 2 },
      { id: 2n, ttlSeconds: 2 },
    ]);
    advance(2900);
    const [inTime, given] = [expiry.beginRenewal(1n), expiry.beginRenewal(2n)];
    advance(2000);
    expiry.scan();
    expect(ids()).toEqual([]);
    expect(expiry.renew(1n)).toBe(2);
    inTime();
    given();
    // The failed renewal has also restarted the TTL.
    advance(1999);
    expiry.scan();
    expect(ids()).toEqual([]);
    advance(1);
    expiry.beginRenewal(2n);
    expiry.scan();
    expect(ids().toSorted((a, b) => Number(a - b))).toEqual([1n, 2n]);
  });

  it("retries a failed revocation, so that no key outlives its lease forever", async () => {
    const { expiry, advance, revoked, ids } = leader();
    expiry.follow([{ kind: "granted", id: 7n, ttlSeconds: 2 }]);
    advance(2000);
    expiry.scan();
    revoked[0]?.fail();
    await Promise.resolve();
    await Promise.resolve();
    expiry.scan();
    expect(ids()).toEqual([7n, 7n]);
  });

  it("has at most sixteen revocations in flight, and starts more as they finish", async () => {
    const { expiry, advance, revoked } = leader();
    for (let id = 1n; id <= 40n; id += 1n) expiry.follow([{ kind: "granted", id, ttlSeconds: 2 }]);
    advance(2000);
    expiry.scan();
    expect(revoked).toHaveLength(16);
    for (const { id, done } of revoked.slice(0, 16)) {
      expiry.follow([{ kind: "revoked", id }]);
      done();
    }
    await new Promise(setImmediate);
    expect(revoked).toHaveLength(32);
  });

  it("expires nothing on a member that is not the leader", () => {
    const { expiry, advance, ids } = leader([{ id: 1n, ttlSeconds: 2 }]);
    expiry.demote();
    advance(60_000);
    expiry.scan();
    expect(ids()).toEqual([]);
    expect(expiry.primary).toBe(false);
    expect(expiry.ordered()).toEqual([]);
  });

  it("fails the wait for a revocation with NotPrimaryLessor when the member loses leadership", async () => {
    const { expiry, advance } = leader();
    expiry.follow([{ kind: "granted", id: 7n, ttlSeconds: 2 }]);
    advance(2000);
    const revoked = expiry.expireNow(7n);
    expiry.demote();
    await expect(revoked).rejects.toMatchObject(status.NotPrimaryLessor);
  });

  it("starts a lease with the remaining TTL from its checkpoint", () => {
    const { expiry } = leader([{ id: 1n, ttlSeconds: 1000, remainingSeconds: 400 }]);
    expect(expiry.remainingSeconds(1n)).toBe(401);
  });

  it("spreads the expiry of a thousand leases to at most 750 per second, and expires none early", () => {
    const { expiry, advance, revoked } = leader(
      Array.from({ length: 1000 }, (_, n) => ({ id: BigInt(n + 1), ttlSeconds: 10 })),
    );
    advance(10_999);
    expiry.scan();
    expect(revoked).toHaveLength(0);
    const ends = expiry.ordered().map((id) => expiry.remainingSeconds(id));
    expect(ends.filter((seconds) => seconds === 0)).toHaveLength(750);
    expect(ends.filter((seconds) => seconds === 1)).toHaveLength(250);
  });

  it("does not spread the expiry of fewer than a thousand leases", () => {
    const { expiry } = leader(Array.from({ length: 999 }, (_, n) => ({ id: BigInt(n + 1), ttlSeconds: 10 })));
    expect(new Set(expiry.ordered().map((id) => expiry.remainingSeconds(id)))).toEqual(new Set([11]));
  });

  it("checkpoints only leases with a long remaining TTL, rounded up, and tracks each checkpoint until it is cleared", () => {
    const { expiry, advance } = leader();
    expiry.follow([
      { kind: "granted", id: 1n, ttlSeconds: 600 },
      { kind: "granted", id: 2n, ttlSeconds: 300 },
    ]);
    advance(1500);
    expect(expiry.checkpoint(300)).toEqual([{ id: 1n, remainingSeconds: 599 }]);
    expect(expiry.activeCheckpoints(1n)).toBe(1);
    expect(expiry.activeCheckpoints(2n)).toBeUndefined();
    // A second checkpoint is proposed while the first is being cleared, so the second stays active.
    expiry.checkpoint(300);
    expiry.checkpointsCleared(1n, 1);
    expect(expiry.activeCheckpoints(1n)).toBe(2);
    expiry.checkpointsCleared(1n, 2);
    expect(expiry.activeCheckpoints(1n)).toBeUndefined();
  });

  it("lists leases in order of remaining time", () => {
    const { expiry } = leader();
    expiry.follow([
      { kind: "granted", id: 1n, ttlSeconds: 30 },
      { kind: "granted", id: 2n, ttlSeconds: 10 },
      { kind: "granted", id: 3n, ttlSeconds: 20 },
    ]);
    expect(expiry.ordered()).toEqual([2n, 3n, 1n]);
  });
});
