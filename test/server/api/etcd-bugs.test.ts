/**
 * Requests that crash etcd 3.5.30 or get a wrong response from it, and must do neither in litecd. Cases that need several members are in
 * test/cluster.
 */
import { afterEach, expect, it } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../../proto/status.js";
import { memberVersionAt } from "../../support/versions.js";
import { memberId, useFixtures } from "./fixture.js";
import { compare, like, op, open, put, range, txn } from "./wire.js";

const openFixture = useFixtures(afterEach);
const unknown = 9 as never;

it("rejects an unknown sort target, alone or in a write transaction, before it reaches the Raft log", async () => {
  const { services, context, replica } = openFixture();
  const invalid = { sortTarget: unknown };
  for (const call of [
    services.kv.range(range("a", "b", invalid), context()),
    services.kv.txn(txn({ success: [op.put("x"), op.range("a", "b", invalid)] }), context()),
    services.kv.txn(txn({ success: [op.put("x"), op.txn({ failure: [op.range("a", "b", invalid)] })] }), context()),
  ]) {
    await expect(call).rejects.toMatchObject(like(status.InvalidSortOption));
  }
  expect(replica.proposed).toEqual([]);
});

it("treats an open-ended delete as overlapping every higher key at any nesting level, before it reaches the Raft log", async () => {
  const { services, context, replica } = openFixture();
  const keep = { ignoreValue: true };
  for (const success of [
    [op.del("a", open), op.put("z", "", keep)],
    [op.put("z", "", keep), op.del("a", open)],
    [op.txn({ success: [op.del("a", open)] }), op.put("z", "", keep)],
    [op.del("a", open), op.txn({ failure: [op.put("z", "", keep)] })],
  ]) {
    await expect(services.kv.txn(txn({ success }), context())).rejects.toMatchObject(like(status.DuplicateKey));
  }
  expect(replica.proposed).toEqual([]);
});

it("applies a nested put with ignoreValue and a later sibling's delete of the same key in one revision", async () => {
  const { services, context, replica } = openFixture();
  await services.kv.put(put("z"), context());
  // Siblings in this order pass the overlap check, as in etcd.
  const success = [
    op.txn({ success: [op.put("z", "", { ignoreValue: true })] }),
    op.txn({ success: [op.del("a", open)] }),
  ];
  expect((await services.kv.txn(txn({ success }), context())).header?.revision).toBe(3n);
  expect((await services.kv.range(range("z"), context())).count).toBe(0n);
  expect(replica.state.revision()).toBe(3);
});

it("rejects MemberUpdate with malformed URLs", async () => {
  const { services, context, replica } = openFixture();
  const update = services.cluster.memberUpdate({ ID: memberId, peerURLs: ["garbage"] }, context());
  await expect(update).rejects.toMatchObject(like(status.MemberBadURLs));
  expect(replica.proposed).toEqual([]);
});

it("rejects an unknown alarm action", async () => {
  const { services, context, replica } = openFixture();
  const call = services.maintenance.alarm({ action: unknown, memberID: 0n, alarm: AlarmType.NONE }, context());
  await expect(call).rejects.toMatchObject({ code: Code.INVALID_ARGUMENT });
  expect(replica.proposed).toEqual([]);
});

it("rejects nested puts in either branch when over the quota or under a NOSPACE alarm", async () => {
  const nested = [op.txn({ failure: [op.txn({ success: [op.put("a")] })] })];
  const full = openFixture({ quotaBackendBytes: 1 });
  const alarmed = openFixture();
  const on = { action: Action.ACTIVATE, memberID: 1n, alarm: AlarmType.NOSPACE };
  await alarmed.services.maintenance.alarm(on, alarmed.context());
  for (const { services, context } of [full, alarmed]) {
    for (const branch of [{ success: nested }, { failure: nested }]) {
      await expect(services.kv.txn(txn(branch), context())).rejects.toMatchObject(like(status.NoSpace));
    }
  }
});

it("rejects a compaction at revision 0 and leaves the hash unchanged", async () => {
  const { services, context } = openFixture();
  await services.kv.put(put("a"), context());
  const before = await services.maintenance.hashKV({ revision: 0n }, context());
  const compact = services.kv.compact({ revision: 0n, physical: true }, context());
  await expect(compact).rejects.toMatchObject(like(status.Compacted));
  expect(await services.maintenance.hashKV({ revision: 0n }, context())).toEqual(before);
});

it("enabling and canceling a downgrade both return a response", async () => {
  const { services, context, replica } = openFixture();
  await replica.propose({ $case: "clusterVersionSet", value: { version: memberVersionAt(0) } });
  expect((await services.maintenance.downgrade({ action: 1, version: "3.6" }, context())).version).toBe("3.7");
  expect((await services.maintenance.downgrade({ action: 2, version: "" }, context())).version).toBe("3.7");
});

it("waits for a read barrier in a transaction that only compares", async () => {
  const { services, context, replica } = openFixture();
  await services.kv.txn(txn({}), context());
  await services.kv.txn(txn({ compare: [compare("a")] }), context());
  expect(replica.barriers).toBe(2);
  replica.refusal = status.Timeout;
  await expect(services.kv.txn(txn({}), context())).rejects.toMatchObject(like(status.Timeout));
});
