/** Conformance: lease keep-alive and expiry. */

import { expect } from "vitest";
import { Code, status } from "../../proto/status.js";
import { scrape } from "../server/metrics/scrape.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { getHeader } from "./message-builders.js";

/** Raft timing short enough that the minimum TTL is 1 s. */
const QUICK = { "heartbeat-interval": "20", "election-timeout": "200" };

/** Polls until the lease's remaining TTL is `ttl` (-1 once the lease is gone). */
async function waitForTtl(t: Context, ID: bigint, ttl: bigint): Promise<void> {
  await t.eventually(async () => {
    expect((await t.client.leaseTimeToLive({ ID })).TTL).toBe(ttl);
  });
}

conformance("Lease keep alive", (test) => {
  test("responds to each request with the ID and the full TTL", async (t) => {
    const [first, second] = [await t.grant(60n), await t.grant(90n)];
    const stream = t.client.leaseKeepAlive();
    for (const ID of [first, second, first]) stream.send({ ID });
    const replies = await stream.take(3);
    expect(replies.map(({ ID, TTL }) => [ID, TTL])).toEqual([
      [first, 60n],
      [second, 90n],
      [first, 60n],
    ]);
    stream.cancel();
  });

  for (const id of [0n, 4242n, -4242n]) {
    test(`an unknown id (${id}) gets TTL 0 and the stream stays open`, async (t) => {
      const ID = await t.grant();
      const stream = t.client.leaseKeepAlive();
      stream.send({ ID: id });
      const reply = await stream.next();
      expect([reply.ID, reply.TTL]).toEqual([id, 0n]);
      stream.send({ ID });
      expect((await stream.next()).TTL).toBe(600n);
      stream.cancel();
    });
  }

  test("a half-close ends the stream cleanly after the pending responses", async (t) => {
    const ID = await t.grant();
    const stream = t.client.leaseKeepAlive();
    stream.send({ ID });
    stream.halfClose();
    const { messages, end } = await stream.drain();
    expect(messages.map(({ TTL }) => TTL)).toEqual([600n]);
    expect(end.code).toBe(Code.OK);
  });

  test("a half-close without a request ends the stream cleanly", async (t) => {
    const stream = t.client.leaseKeepAlive();
    stream.halfClose();
    expect((await stream.ended()).code).toBe(Code.OK);
  });

  test("the header has the current revision, the cluster ID and the member ID", async (t) => {
    const ID = await t.grant();
    await t.put("a", "v");
    const stream = t.client.leaseKeepAlive();
    stream.send({ ID });
    const header = getHeader(await stream.next());
    expect(t.since(header.revision)).toBe(1);
    expect(header.clusterId).not.toBe(0n);
    expect(header.memberId).not.toBe(0n);
    stream.cancel();
  });

  test("does not increment the revision", async (t) => {
    const ID = await t.grant();
    const stream = t.client.leaseKeepAlive();
    stream.send({ ID });
    await stream.next();
    expect(await t.revision()).toBe(t.base);
    stream.cancel();
  });

  test("a revoked lease gets TTL 0", async (t) => {
    const ID = await t.grant();
    await t.client.leaseRevoke({ ID });
    const stream = t.client.leaseKeepAlive();
    stream.send({ ID });
    expect((await stream.next()).TTL).toBe(0n);
    stream.cancel();
  });

  test("a lease can be kept alive immediately after it is granted", async (t) => {
    const stream = t.client.leaseKeepAlive();
    for (let index = 0; index < 20; index += 1) {
      const ID = await t.grant();
      stream.send({ ID });
      expect((await stream.next()).TTL).toBe(600n);
    }
    stream.cancel();
  });
});

conformance(
  "Lease expiry",
  (test) => {
    test("grants a TTL of 1 s if the election timeout is short enough", async (t) => {
      const { ID, TTL } = await t.client.leaseGrant({ TTL: 1 });
      expect(TTL).toBe(1n);
      await t.client.leaseRevoke({ ID });
    });

    test("an expired lease deletes its keys in one revision, sorted, with ordinary events", async (t) => {
      const { ID } = await t.client.leaseGrant({ TTL: 1 });
      for (const name of ["c", "a", "b"]) await t.put(name, "v", { lease: ID });
      const watch = await t.watch({ prevKv: true });
      const { events } = await watch.next();
      expect(t.formatEvents(events)).toEqual(["delete a @4", "delete b @4", "delete c @4"]);
      expect(events.map(({ prevKv }) => prevKv?.lease)).toEqual([ID, ID, ID]);
      expect((await t.list()).count).toBe(0n);
    });

    test("every call treats an expired lease as not found", async (t) => {
      const { ID } = await t.client.leaseGrant({ TTL: 1 });
      await waitForTtl(t, ID, -1n);
      const stream = t.client.leaseKeepAlive();
      stream.send({ ID });
      expect((await stream.next()).TTL).toBe(0n);
      stream.cancel();
      await t.rejects(t.put("a", "v", { lease: ID }), status.LeaseNotFound);
      await t.rejects(t.client.leaseRevoke({ ID }), status.LeaseNotFound);
      const { leases } = await t.client.leaseLeases();
      expect(leases.some((lease) => lease.ID === ID)).toBe(false);
    });

    test("the expiry of a lease without keys is counted in the metrics and does not increment the revision", async (t) => {
      const expired = async (): Promise<number> =>
        (await scrape(t.server.endpoint)).sum("etcd_debugging_server_lease_expired_total");
      const before = await expired();
      const { ID } = await t.client.leaseGrant({ TTL: 1 });
      await waitForTtl(t, ID, -1n);
      expect(await t.revision()).toBe(t.base);
      await t.eventually(async () => expect(await expired()).toBe(before + 1));
    });

    test("the id of an expired lease may be granted again", async (t) => {
      const { ID } = await t.client.leaseGrant({ TTL: 1, ID: 555 });
      await waitForTtl(t, ID, -1n);
      expect((await t.client.leaseGrant({ TTL: 60, ID: 555 })).TTL).toBe(60n);
      await t.client.leaseRevoke({ ID: 555 });
    });

    test("the remaining TTL decreases, and a keep-alive resets it", async (t) => {
      const ID = await t.grant(4n);
      await waitForTtl(t, ID, 2n);
      const stream = t.client.leaseKeepAlive();
      stream.send({ ID });
      expect((await stream.next()).TTL).toBe(4n);
      expect((await t.client.leaseTimeToLive({ ID })).TTL).toBe(3n);
      stream.cancel();
    });

    test("a lease that is kept alive outlives its TTL", async (t) => {
      const [renewed, abandoned] = [await t.grant(2n), await t.grant(2n)];
      await t.put("kept", "v", { lease: renewed });
      await t.put("left", "v", { lease: abandoned });
      const watch = await t.watch();
      const stream = t.client.leaseKeepAlive();
      const gone = watch.next();
      let isGone = false;
      void gone.finally(() => {
        isGone = true;
      });
      await t.eventually(async () => {
        stream.send({ ID: renewed });
        expect((await stream.next()).TTL).toBe(2n);
        expect(isGone).toBe(true);
      });
      expect(t.formatEvents((await gone).events)).toEqual(["delete left @3"]);
      expect((await t.get("kept")).count).toBe(1n);
      stream.cancel();
    });
  },
  QUICK,
);
