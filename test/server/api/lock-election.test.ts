/** The Lock and Election services, which the server builds on KV, Lease and Watch. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { Code, status } from "../../../proto/status.js";
import { type ApiFixture, useFixtures } from "./fixture.js";
import { bytes, del, like, next, open, put, range, text } from "./wire.js";

const openFixture = useFixtures(afterEach);
const unknown = (wire: { readonly message: string }) => like({ code: Code.UNKNOWN, message: wire.message });

async function grant({ services, context }: ApiFixture, ID: bigint): Promise<void> {
  await services.lease.leaseGrant({ ID, TTL: 60n }, context());
}

async function keys({ services, context }: ApiFixture): Promise<string[]> {
  return (await services.kv.range(range("\0", open), context())).kvs.map(({ key }) => text(key));
}

/** Resolves once the key exists, which means that its waiter is in the queue. */
async function waitUntilQueued(fixture: ApiFixture, key: string): Promise<void> {
  await expect.poll(() => keys(fixture)).toContain(key);
}

describe("a lock", () => {
  it("is a key made of the name and the lease ID in hex, and the same lease can acquire it again", async () => {
    const fixture = openFixture();
    const { services, context } = fixture;
    await grant(fixture, 0x77n);
    const { key, header } = await services.lock.lock({ name: bytes("L"), lease: 0x77n }, context());
    expect([text(key), header?.revision]).toEqual(["L/77", 2n]);
    const again = await services.lock.lock({ name: bytes("L"), lease: 0x77n }, context());
    expect(text(again.key)).toBe("L/77");
    expect((await services.kv.range(range("L/77"), context())).kvs[0]).toMatchObject({ lease: 0x77n, version: 1n });
  });

  it("works for an empty name and a negative lease", async () => {
    const fixture = openFixture();
    await grant(fixture, -0x77n);
    const { key } = await fixture.services.lock.lock({ name: bytes(""), lease: -0x77n }, fixture.context());
    expect(text(key)).toBe("/-77");
  });

  it("grants a lease of 60 s to a caller without one", async () => {
    const { services, context, replica } = openFixture();
    const { key } = await services.lock.lock({ name: bytes("L"), lease: 0n }, context());
    const [lease] = replica.state.leases();
    expect(lease?.ttlSeconds).toBe(60);
    expect(text(key)).toBe(`L/${lease?.id.toString(16)}`);
  });

  it("is released if the call fails after its wait", async () => {
    const fixture = openFixture();
    const { services, context } = fixture;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    const held = await services.lock.lock({ name: bytes("L"), lease: 1n }, context());
    const read = services.kv.range;
    vi.spyOn(services.kv, "range").mockImplementation((request, call) =>
      text(request.key) === "L/2" ? Promise.reject(new Error("no read")) : read(request, call),
    );
    const failure = services.lock.lock({ name: bytes("L"), lease: 2n }, context()).catch(String);
    await waitUntilQueued(fixture, "L/2");
    await services.lock.unlock(held, context());
    expect([await failure, await keys(fixture)]).toEqual(["Error: no read", []]);
  });

  it("is granted to waiters in arrival order", async () => {
    const fixture = openFixture();
    const { services, context } = fixture;
    const order: string[] = [];
    const take = async (lease: bigint): Promise<void> => {
      await services.lock.lock({ name: bytes("L"), lease }, context());
      order.push(lease.toString());
    };
    for (const lease of [1n, 2n, 3n]) await grant(fixture, lease);
    await take(1n);
    const second = take(2n);
    await waitUntilQueued(fixture, "L/2");
    const third = take(3n);
    await waitUntilQueued(fixture, "L/3");
    expect(order).toEqual(["1"]);
    await services.lock.unlock({ key: bytes("L/1") }, context());
    await second;
    expect(order).toEqual(["1", "2"]);
    await services.lock.unlock({ key: bytes("L/2") }, context());
    await third;
  });

  it("is independent of a lock whose name it is a prefix of", async () => {
    const fixture = openFixture();
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    await fixture.services.lock.lock({ name: bytes("L"), lease: 1n }, fixture.context());
    await fixture.services.lock.lock({ name: bytes("L2"), lease: 2n }, fixture.context());
  });

  it("is not granted to a waiter whose lease has been revoked", async () => {
    const fixture = openFixture();
    const { services, context } = fixture;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    await services.lock.lock({ name: bytes("L"), lease: 1n }, context());
    const waiting = services.lock.lock({ name: bytes("L"), lease: 2n }, context());
    await waitUntilQueued(fixture, "L/2");
    await services.lease.leaseRevoke({ ID: 2n }, context());
    await services.lock.unlock({ key: bytes("L/1") }, context());
    await expect(waiting).rejects.toMatchObject(like(status.MutexSessionExpired));
  });

  it("removes the key and the watch of a waiter that cancels", async () => {
    const fixture = openFixture();
    const { services, context, hub } = fixture;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    await services.lock.lock({ name: bytes("L"), lease: 1n }, context());
    const abort = new AbortController();
    const waiting = services.lock.lock({ name: bytes("L"), lease: 2n }, context(abort.signal));
    await waitUntilQueued(fixture, "L/2");
    await expect.poll(() => hub.stats().watchers).toBe(1);
    abort.abort();
    await expect(waiting).rejects.toMatchObject(like(status.Canceled));
    expect(await keys(fixture)).toEqual(["L/1"]);
    expect(hub.stats().streams).toBe(0);
  });

  it("survives a compaction past the start revision of the waiter's watch", async () => {
    const fixture = openFixture({ watchLimits: { queueMessagesMax: 1 } });
    const { services, context } = fixture;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    await services.lock.lock({ name: bytes("L"), lease: 1n }, context());
    const waiting = services.lock.lock({ name: bytes("L"), lease: 2n }, context());
    await waitUntilQueued(fixture, "L/2");
    for (let n = 0; n < 5; n += 1) await services.kv.put(put("L/1"), context());
    await services.kv.compact({ revision: 7n, physical: true }, context());
    await services.kv.deleteRange(del("L/1"), context());
    expect(text((await waiting).key)).toBe("L/2");
  });

  it("fails with code UNKNOWN and the message of the underlying error", async () => {
    const { services, context } = openFixture();
    const lock = services.lock.lock({ name: bytes("L"), lease: 99n }, context());
    await expect(lock).rejects.toMatchObject(unknown(status.LeaseNotFound));
    const unlock = services.lock.unlock({ key: bytes("") }, context());
    await expect(unlock).rejects.toMatchObject(unknown(status.EmptyKey));
    expect((await services.lock.unlock({ key: bytes("nobody") }, context())).header?.revision).toBe(1n);
  });
});

describe("an election", () => {
  const name = bytes("E");

  it("is won by the first candidate, which can then proclaim and resign", async () => {
    const fixture = openFixture();
    const { election } = fixture.services;
    await grant(fixture, 0xabn);
    const { leader } = await election.campaign({ name, lease: 0xabn, value: bytes("one") }, fixture.context());
    expect(leader).toMatchObject({ name, rev: 2n, lease: 0xabn });
    expect(text(leader?.key)).toBe("E/ab");
    await election.proclaim({ leader, value: bytes("two") }, fixture.context());
    const now = await election.leader({ name }, fixture.context());
    expect([text(now.kv?.value), now.kv?.lease, now.header?.revision]).toEqual(["two", 0xabn, 3n]);
    await election.resign({ leader }, fixture.context());
    await expect(election.leader({ name }, fixture.context())).rejects.toMatchObject(like(status.ElectionNoLeader));
  });

  it("lets a candidate change its value by campaigning again", async () => {
    const fixture = openFixture();
    const { election } = fixture.services;
    await grant(fixture, 1n);
    await election.campaign({ name, lease: 1n, value: bytes("one") }, fixture.context());
    const again = await election.campaign({ name, lease: 1n, value: bytes("two") }, fixture.context());
    expect([again.leader?.rev, again.header?.revision]).toEqual([2n, 3n]);
    expect(text((await election.leader({ name }, fixture.context())).kv?.value)).toBe("two");
  });

  it("passes to the next candidate when the leader resigns", async () => {
    const fixture = openFixture();
    const { election } = fixture.services;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    const first = await election.campaign({ name, lease: 1n, value: bytes("one") }, fixture.context());
    const second = election.campaign({ name, lease: 2n, value: bytes("two") }, fixture.context());
    await waitUntilQueued(fixture, "E/2");
    await election.resign({ leader: first.leader }, fixture.context());
    expect((await second).leader?.rev).toBe(3n);
  });

  it("rejects Proclaim and ignores Resign with a stale leader key, and rejects both without a leader key", async () => {
    const fixture = openFixture();
    const { election } = fixture.services;
    const stale = { name, key: bytes("E/1"), rev: 99n, lease: 0n };
    const proclaim = election.proclaim({ leader: stale, value: bytes("v") }, fixture.context());
    await expect(proclaim).rejects.toMatchObject(like(status.ElectionNotLeader));
    expect((await election.resign({ leader: stale }, fixture.context())).header?.revision).toBe(1n);
    for (const call of [
      election.proclaim({ leader: undefined, value: bytes("v") }, fixture.context()),
      election.resign({ leader: undefined }, fixture.context()),
    ]) {
      await expect(call).rejects.toMatchObject(like(status.ElectionLeaderMissing));
    }
  });

  it("removes a candidate that cancels, and fails a candidate whose lease has been revoked", async () => {
    const fixture = openFixture();
    const { election, lease: leases } = fixture.services;
    for (const lease of [1n, 2n, 3n]) await grant(fixture, lease);
    const first = await election.campaign({ name, lease: 1n, value: bytes("one") }, fixture.context());
    const abort = new AbortController();
    const second = election.campaign({ name, lease: 2n, value: bytes("two") }, fixture.context(abort.signal));
    await waitUntilQueued(fixture, "E/2");
    const third = election.campaign({ name, lease: 3n, value: bytes("three") }, fixture.context());
    await waitUntilQueued(fixture, "E/3");
    abort.abort();
    await expect(second).rejects.toMatchObject(like(status.Canceled));
    await leases.leaseRevoke({ ID: 3n }, fixture.context());
    await election.resign({ leader: first.leader }, fixture.context());
    await expect(third).rejects.toMatchObject(like(status.ElectionNotLeader));
    expect(await keys(fixture)).toEqual([]);
  });

  it("sends observers nothing until there is a leader, then every new value and leader", async () => {
    const fixture = openFixture();
    const { election } = fixture.services;
    for (const lease of [1n, 2n]) await grant(fixture, lease);
    const abort = new AbortController();
    const seen = election.observe({ name }, fixture.context(abort.signal))[Symbol.asyncIterator]();
    const first = next(seen);
    const { leader } = await election.campaign({ name, lease: 1n, value: bytes("one") }, fixture.context());
    expect(text((await first).kv?.value)).toBe("one");
    await election.proclaim({ leader, value: bytes("uno") }, fixture.context());
    const changed = await next(seen);
    expect([text(changed.kv?.value), changed.header?.revision]).toEqual(["uno", 3n]);
    await election.resign({ leader }, fixture.context());
    const second = next(seen);
    await election.campaign({ name, lease: 2n, value: bytes("two") }, fixture.context());
    expect(text((await second).kv?.value)).toBe("two");
    const ending = seen.next();
    abort.abort();
    await expect(ending).rejects.toMatchObject(like(status.Canceled));
    expect(fixture.hub.stats().streams).toBe(0);
  });

  it("fails with code UNKNOWN and the message of the underlying error", async () => {
    const { services, context, replica } = openFixture();
    const campaign = services.election.campaign({ name, lease: 99n, value: bytes("v") }, context());
    await expect(campaign).rejects.toMatchObject(unknown(status.LeaseNotFound));
    replica.refusal = status.Timeout;
    await expect(services.election.leader({ name }, context())).rejects.toMatchObject(unknown(status.Timeout));
    const observed = services.election.observe({ name }, context())[Symbol.asyncIterator]();
    await expect(observed.next()).rejects.toMatchObject(unknown(status.Timeout));
  });
});
