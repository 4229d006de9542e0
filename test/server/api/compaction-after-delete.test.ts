/** A compaction right after a large delete cancels no watch that was up to date. */
import { afterEach, expect, it, onTestFinished } from "vitest";
import type { WatchRequest } from "../../../proto/gen/etcd/rpc.js";
import { watching } from "../../proxy/fixture.js";
import { Member, residentLitecd } from "../../support/member.js";
import { rawClient } from "../../support/raw-client.js";
import { bytes, op } from "../state/state-fixture.js";
import { useFixtures } from "./fixture.js";
import { del, Inbox, next, put, times, txn, watchCreate } from "./wire.js";

const openFixture = useFixtures(afterEach);

it("delivers the delete, its previous values and the next revision, but refuses a new watch of them", async () => {
  const { services, context, hub, state } = openFixture({ limits: { txnOpsMax: 10_000 } });
  const { kv } = services;
  const watch = async (name: string, options = {}) => {
    const requests = new Inbox<WatchRequest>();
    const responses = services.watch.watch(requests, context())[Symbol.asyncIterator]();
    requests.send(watchCreate(`${name}/`, { rangeEnd: bytes(`${name}0`), ...options }));
    await next(responses);
    return () => next(responses);
  };
  for (let part = 0; part < 7; part += 1)
    await kv.txn(txn({ success: times(10_000, (n) => op.put(`k/${part >> 1}/${part}${n}`, "v")) }), context());
  const large = await watch("k/0", { prevKv: true });
  const small = await watch("other");
  await kv.deleteRange(del("k/", "k0"), context());
  for (const key of ["k/0/new", "other/k", "last"]) await kv.put(put(key), context());
  await kv.compact({ revision: 12n, physical: false }, context());
  const sweep = async () => {
    while (hub.needsHistory(12)) await new Promise(setImmediate);
    while (state.compactStep());
  };
  const swept = sweep();

  const late = await watch("k/0", { startRevision: 9n });
  expect(await late()).toMatchObject({ canceled: true, compactRevision: 12n });
  expect((await small()).events).toHaveLength(1);
  expect((await large()).events.filter(({ prevKv }) => prevKv?.value.length === 1)).toHaveLength(20_000);
  expect((await large()).events).toMatchObject([{ kv: { modRevision: 10n } }]);
  await swept;
});

it("delivers all previous values of a delete of few, large values", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  const client = rawClient(member.endpoint);
  onTestFinished(() => client.close());
  for (let part = 0; part < 40; part += 1)
    await client.txn({ success: Array.from({ length: 100 }, (_, n) => op.put(`k/${part}/${n}`, "v".repeat(10_000))) });
  const watch = await watching(client, "k/", { prevKv: true });
  await client.deleteRange({ key: bytes("k/"), rangeEnd: bytes("k0") });
  await client.put({ key: bytes("k/new") });
  await client.compact({ revision: 43n });
  expect((await watch.next(60_000)).events.filter(({ prevKv }) => prevKv !== undefined).length).toBe(4000);
  expect((await watch.next()).events).toHaveLength(1);
});
