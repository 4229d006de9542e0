/** Waiting for leadership or a lock during an outage that outlasts the waiter's lease. */
import { expect, it } from "vitest";
import { barrier, campaign, lock, session } from "../../../src/client/concurrency/index.js";
import { createClient, observe } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import { onTargets } from "./on-targets.js";

const pollOptions = { timeout: 20_000, interval: 10 };

onTargets("outage", (fixture) => {
  it("requeues candidates and lock waiters with new leases, and removes their old keys", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using proxy = await startTcpProxy(server.endpoint);
    await using faulty = createClient({ endpoints: proxy.endpoint });
    const holders = [await campaign(client, `${name}/e`, "first"), await lock(client, `${name}/l`)];
    const stop = new AbortController();
    const candidate = campaign(faulty, `${name}/e`, "second", { ttl: 2 });
    const waiter = lock(faulty, `${name}/l`, { ttl: 2 });
    const outcomes = Promise.allSettled([
      campaign(faulty, `${name}/e`, "aborted", { ttl: 2, signal: stop.signal }),
      campaign(faulty, `${name}/e`, "shared", { lease: await session(faulty, { ttl: 2 }) }),
      barrier(faulty, `${name}/b`, 2, { ttl: 2 }),
    ]);
    await expect.poll(() => client.count({ prefix: `${name}/` }), pollOptions).toBe(7);
    const oldLeases = (await client.list({ prefix: `${name}/` })).kvs.map(({ lease }) => lease ?? 0n);
    // The server keeps the old leases, as it does when the whole cluster was down.
    await using keeper = createClient({ endpoints: server.endpoint });
    await Promise.all(oldLeases.map((id) => keeper.leases.attach(id)));

    let lost = 0;
    using _ = observe("litecd:lease:lost", ({ reason }) => (lost += Number(reason === "unreachable")));
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => lost, pollOptions).toBe(5);
    stop.abort();
    const codes = ["Aborted", "LeaseLost", "LeaseLost"];
    expect(await outcomes).toMatchObject(codes.map((code) => ({ reason: { code } })));
    proxy.admit("all");
    await Promise.all(holders.map((held) => held.release()));
    // These keys remain, because their candidates gave up during the outage.
    const abandoned = (await client.list({ prefix: `${name}/e/` })).kvs.filter(({ value }) => value !== "second");
    await Promise.all(abandoned.map(({ key }) => client.delete(key)));
    for (const held of await Promise.all([candidate, waiter])) {
      expect(oldLeases).not.toContain(held.lease.id);
      expect((await client.txn({ if: [held.guard()], then: [] })).succeeded).toBe(true);
      await held.release();
    }
  });

  it("keeps a campaign that starts during the outage waiting, and logs a warning", async () => {
    await using proxy = await startTcpProxy(fixture.server.endpoint);
    const messages: string[] = [];
    const log = ({ message }: { readonly message: string }): void => void messages.push(message);
    await using faulty = createClient({ endpoints: proxy.endpoint, timeoutMs: 500, log });
    proxy.admit("refuse");
    const candidate = campaign(faulty, fixture.name(), "me");
    await expect.poll(() => messages.join("\n"), pollOptions).toContain("waiting for the cluster");
    proxy.admit("all");
    expect((await candidate).signal.aborted).toBe(false);
  });
});
