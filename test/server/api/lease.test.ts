/** The Lease service on a real state machine. The lease clock is a stub that always reports one second less than the TTL. */
import { afterEach, describe, expect, it } from "vitest";
import type { LeaseKeepAliveRequest } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { useFixtures } from "./fixture.js";
import { all, Inbox, like, next, put, range, text } from "./wire.js";

const openFixture = useFixtures(afterEach);

describe("LeaseGrant", () => {
  it("uses the requested ID, even a negative one, and raises a short TTL to the minimum", async () => {
    const { services, context } = openFixture();
    for (const [ID, TTL, granted] of [
      [77n, 30n, 30n],
      [-5n, 1n, 2n],
      [6n, 0n, 2n],
      [7n, -9n, 2n],
      [8n, 9_000_000_000n, 9_000_000_000n],
    ] as const) {
      const { ID: id, TTL: ttl, error } = await services.lease.leaseGrant({ ID, TTL }, context());
      expect([id, ttl, error]).toEqual([ID, granted, ""]);
    }
  });

  it("assigns a missing ID before proposing", async () => {
    const { services, context, replica } = openFixture();
    const { ID } = await services.lease.leaseGrant({ ID: 0n, TTL: 10n }, context());
    expect(ID).toBeGreaterThan(0n);
    expect(replica.proposed).toEqual([{ $case: "leaseGrant", value: { id: ID, ttlSeconds: 10n } }]);
  });

  it("rejects an excessive TTL before checking the ID, and rejects an ID in use", async () => {
    const { services, context } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    const tooLong = services.lease.leaseGrant({ ID: 7n, TTL: 9_000_000_001n }, context());
    await expect(tooLong).rejects.toMatchObject(like(status.LeaseTTLTooLarge));
    await expect(services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context())).rejects.toMatchObject(
      like(status.LeaseExist),
    );
  });
});

describe("LeaseRevoke", () => {
  it("deletes the attached keys in one revision and returns that revision in the header", async () => {
    const { services, context } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    for (const key of ["b", "a"]) await services.kv.put(put(key, "v", { lease: 7n }), context());
    const { header } = await services.lease.leaseRevoke({ ID: 7n }, context());
    expect(header?.revision).toBe(4n);
    expect((await services.kv.range(range("a", "z"), context())).count).toBe(0n);
  });

  it("fails with LeaseNotFound for an unknown lease", async () => {
    const { services, context } = openFixture();
    for (const ID of [0n, 5n]) {
      await expect(services.lease.leaseRevoke({ ID }, context())).rejects.toMatchObject(like(status.LeaseNotFound));
    }
  });
});

describe("LeaseKeepAlive", () => {
  it("responds to each request in order, with TTL 0 for an unknown lease, and ends when the request stream ends", async () => {
    const { services, context, calls } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    const requests = new Inbox<LeaseKeepAliveRequest>();
    requests.send({ ID: 7n }, { ID: 5n }, { ID: 7n });
    requests.close();
    const responses = await all(services.lease.leaseKeepAlive(requests, context()));
    expect(responses.map(({ ID, TTL }) => [ID, TTL])).toEqual([
      [7n, 10n],
      [5n, 0n],
      [7n, 10n],
    ]);
    expect(calls).toEqual(["leaseGrant", "leaseRenew", "leaseRenew"]);
  });

  it("returns the revision from before the renewal", async () => {
    const { services, context, replica } = openFixture();
    Object.assign(replica.leases, {
      renew: async () => {
        await services.kv.put(put("a"), context());
        return 10;
      },
    });
    const requests = new Inbox<LeaseKeepAliveRequest>();
    requests.send({ ID: 7n });
    const stream = services.lease.leaseKeepAlive(requests, context())[Symbol.asyncIterator]();
    expect((await next(stream)).header?.revision).toBe(1n);
    requests.close();
  });

  it("fails the stream if a renewal fails", async () => {
    const { WireError } = await import("../../../proto/status.js");
    const { services, context, replica } = openFixture();
    Object.assign(replica.leases, { renew: () => Promise.reject(new WireError(status.NotPrimaryLessor)) });
    const requests = new Inbox<LeaseKeepAliveRequest>();
    requests.send({ ID: 7n });
    const responses = all(services.lease.leaseKeepAlive(requests, context()));
    await expect(responses).rejects.toMatchObject(like(status.NotPrimaryLessor));
  });
});

describe("LeaseTimeToLive", () => {
  it("returns the remaining and granted TTL, and the keys on request", async () => {
    const { services, context } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    await services.kv.put(put("a", "v", { lease: 7n }), context());
    const withKeys = await services.lease.leaseTimeToLive({ ID: 7n, keys: true }, context());
    expect([withKeys.ID, withKeys.TTL, withKeys.grantedTTL, withKeys.keys.map(text)]).toEqual([7n, 9n, 10n, ["a"]]);
    expect((await services.lease.leaseTimeToLive({ ID: 7n, keys: false }, context())).keys).toEqual([]);
  });

  it("returns -1 for an unknown lease", async () => {
    const { services, context } = openFixture();
    const response = await services.lease.leaseTimeToLive({ ID: 7n, keys: true }, context());
    expect(response).toMatchObject({ ID: 7n, TTL: -1n, grantedTTL: 0n, keys: [] });
  });

  it("fails if the leader's lease clock fails, instead of estimating the TTL", async () => {
    const { services, context, replica } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    replica.refusal = status.LeaderChanged;
    const call = services.lease.leaseTimeToLive({ ID: 7n, keys: false }, context());
    await expect(call).rejects.toMatchObject(like(status.LeaderChanged));
  });

  it("waits for a read barrier only if keys are requested", async () => {
    const { services, context, replica } = openFixture();
    await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
    await services.lease.leaseTimeToLive({ ID: 7n, keys: false }, context());
    expect(replica.barriers).toBe(0);
    await services.lease.leaseTimeToLive({ ID: 7n, keys: true }, context());
    expect(replica.barriers).toBe(1);
  });
});

it("lists the stored leases on a member that does not track expiry", async () => {
  const { services, context, replica } = openFixture();
  await services.lease.leaseGrant({ ID: 7n, TTL: 10n }, context());
  Object.assign(replica.leases, { ordered: () => [] });
  expect((await services.lease.leaseLeases({}, context())).leases).toEqual([{ ID: 7n }]);
});

it("the list of leases follows the state while the leader's expiry heap lags behind", async () => {
  const { services, context, replica } = openFixture();
  for (const ID of [1n, 2n, 3n]) await services.lease.leaseGrant({ ID, TTL: 10n }, context());
  Object.assign(replica.leases, { ordered: () => [3n, 9n, 1n] });
  expect((await services.lease.leaseLeases({}, context())).leases).toEqual([{ ID: 3n }, { ID: 1n }, { ID: 2n }]);
});
