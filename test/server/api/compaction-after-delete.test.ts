/** A compaction right after a large delete cancels no watch that was up to date. */
import { expect, it, onTestFinished } from "vitest";
import { watching } from "../../proxy/fixture.js";
import { Member, residentLitecd } from "../../support/member.js";
import { rawClient } from "../../support/raw-client.js";
import { bytes, op } from "../state/state-fixture.js";

it("delivers the delete, its previous values and the next revision, but refuses a new watch of them", async () => {
  await using member = await Member.create(residentLitecd, ["--max-txn-ops=10000"]);
  await member.start();
  const client = rawClient(member.endpoint);
  onTestFinished(() => client.close());
  for (let part = 0; part < 7; part += 1)
    await client.txn({ success: Array.from({ length: 10_000 }, (_, n) => op.put(`k/${part >> 1}/${part}${n}`, "v")) });
  const large = await watching(client, "k/0/", { prevKv: true });
  const small = await watching(client, "other/");
  const { header } = await client.deleteRange({ key: bytes("k/"), rangeEnd: bytes("k0") });
  const revision = header?.revision ?? 0n;
  for (const key of ["k/0/new", "other/k", "last"]) await client.put({ key: bytes(key) });
  await client.compact({ revision: revision + 3n });

  const late = await watching(client, "k/0/", { startRevision: revision });
  expect(await late.next()).toMatchObject({ canceled: true, compactRevision: revision + 3n });
  expect((await small.next()).events).toHaveLength(1);
  const { events } = await large.next(60_000);
  expect(events.filter(({ prevKv }) => prevKv?.value.length === 1)).toHaveLength(20_000);
  expect((await large.next()).events).toMatchObject([{ kv: { modRevision: revision + 1n } }]);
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
