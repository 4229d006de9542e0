/** A compaction right after a large delete cancels no watch that was up to date. */
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import type { WatchRequest } from "../../../proto/gen/etcd/rpc.js";
import { InMemoryCluster } from "../replica/in-memory-cluster.js";
import { bytes, op } from "../state/state-fixture.js";
import { useFixtures } from "./fixture.js";
import { del, Inbox, next, put, times, txn, watchCreate } from "./wire.js";

const openFixture = useFixtures(afterEach);

function openMember() {
  const { services, context, hub, state } = openFixture({ limits: { txnOpsMax: 10_000 } });
  const { kv } = services;
  const watch = async (name: string, options = {}) => {
    const requests = new Inbox<WatchRequest>();
    const responses = services.watch.watch(requests, context())[Symbol.asyncIterator]();
    requests.send(watchCreate(`${name}/`, { rangeEnd: bytes(`${name}0`), ...options }));
    await next(responses);
    return () => next(responses);
  };
  const sweep = async (revision: number) => {
    while (hub.needsHistory(revision)) await new Promise(setImmediate);
    while (state.compactStep());
  };
  return { kv, context, watch, sweep };
}

it("delivers the delete, its previous values and the next revision, but refuses a new watch of them", async () => {
  const { kv, context, watch, sweep } = openMember();
  for (let part = 0; part < 7; part += 1)
    await kv.txn(txn({ success: times(10_000, (n) => op.put(`k/${part >> 1}/${part}${n}`, "v")) }), context());
  const large = await watch("k/0", { prevKv: true });
  const small = await watch("other");
  await kv.deleteRange(del("k/", "k0"), context());
  for (const key of ["k/0/new", "other/k", "last"]) await kv.put(put(key), context());
  await kv.compact({ revision: 12n, physical: false }, context());
  const swept = sweep(12);

  const late = await watch("k/0", { startRevision: 9n });
  expect(await late()).toMatchObject({ canceled: true, compactRevision: 12n });
  expect((await small()).events).toHaveLength(1);
  expect((await large()).events.filter(({ prevKv }) => prevKv?.value.length === 1)).toHaveLength(20_000);
  expect((await large()).events).toMatchObject([{ kv: { modRevision: 10n } }]);
  await swept;
});

it("delivers all previous values of a delete of few, large values", async () => {
  const { kv, context, watch, sweep } = openMember();
  for (let part = 0; part < 40; part += 1)
    await kv.txn(txn({ success: times(100, (n) => op.put(`k/${part}/${n}`, "v".repeat(10_000))) }), context());
  const receive = await watch("k", { prevKv: true });
  await kv.deleteRange(del("k/", "k0"), context());
  await kv.put(put("k/new"), context());
  await kv.compact({ revision: 43n, physical: false }, context());
  const swept = sweep(43);
  expect((await receive()).events.filter(({ prevKv }) => prevKv !== undefined).length).toBe(4000);
  expect((await receive()).events).toHaveLength(1);
  await swept;
});

it("keeps compacted history in a running member while the watch hub needs it", async () => {
  const cluster = new InMemoryCluster();
  onTestFinished(() => cluster.close());
  cluster.bootstrap(1);
  const { id, replica, hub } = await cluster.leader();
  const needsHistory = vi.spyOn(hub, "needsHistory").mockReturnValue(true);
  for (const value of ["a", "b", "c"]) await cluster.put(id, "k", value);
  await cluster.settle(replica.propose({ $case: "compact", value: { revision: 4n, physical: false } }));
  await cluster.run(10_000);
  expect(replica.state.sweptRevision()).toBeLessThan(4);
  needsHistory.mockRestore();
  await cluster.until(() => replica.state.sweptRevision() === 4, "the history is deleted", 1000);
});
