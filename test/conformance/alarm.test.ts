/** Conformance: alarms, the requests that they block, and the backend quota that raises NOSPACE. */

import { expect } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../proto/status.js";
import { incompressible } from "../support/incompressible.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { bytes, compare, deleteOp, getHeader, putOp, rangeOp, txnOp } from "./message-builders.js";

const FRESH = { fresh: true } as const;
const { NONE, NOSPACE, CORRUPT } = AlarmType;

async function alarms(t: Context, request: Parameters<Context["client"]["alarm"]>[0] = {}): Promise<string[]> {
  const response = await t.client.alarm({ action: Action.GET, ...request });
  return response.alarms.map(({ memberID, alarm }) => `${memberID} ${alarm}`);
}

function raise(t: Context, alarm: AlarmType, memberID = 7n) {
  return t.client.alarm({ action: Action.ACTIVATE, alarm, memberID });
}

function disarm(t: Context, alarm: AlarmType, memberID = 7n) {
  return t.client.alarm({ action: Action.DEACTIVATE, alarm, memberID });
}

async function fillsQuota(t: Context, quotaBytes: number): Promise<void> {
  await t.put("first", incompressible(1000));
  const puts = t.differs({ etcd35: 10_000, ours: 100, why: "etcd updates its size only on commit, every 100 ms" });
  const more = async (): Promise<void> => {
    for (let count = 0; count < puts; count += 1)
      await t.put(`more/${count}`, incompressible(Math.floor(quotaBytes / 40)));
  };
  await t.rejects(more(), status.NoSpace);
  const { header } = await t.client.status();
  await t.eventually(async () => {
    expect(await alarms(t)).toEqual([`${header?.memberId} ${NOSPACE}`]);
  });
}

conformance("Alarm", (test) => {
  test("lists no alarms on a new server", async (t) => {
    const response = await t.client.alarm();
    expect(response.alarms).toEqual([]);
    expect(getHeader(response).revision).toBe(t.base);
  });

  test(
    "activate returns the alarm, which stays active until it is deactivated",
    async (t) => {
      expect((await raise(t, NOSPACE)).alarms).toEqual([{ memberID: 7n, alarm: NOSPACE }]);
      expect(await alarms(t)).toEqual([`7 ${NOSPACE}`]);
      expect((await disarm(t, NOSPACE)).alarms).toEqual([{ memberID: 7n, alarm: NOSPACE }]);
      expect(await alarms(t)).toEqual([]);
    },
    FRESH,
  );

  test(
    "activating an active alarm returns it without adding a duplicate",
    async (t) => {
      await raise(t, NOSPACE);
      expect((await raise(t, NOSPACE)).alarms).toEqual([{ memberID: 7n, alarm: NOSPACE }]);
      expect(await alarms(t)).toEqual([`7 ${NOSPACE}`]);
    },
    FRESH,
  );

  test("activating NONE does nothing", async (t) => {
    expect((await raise(t, NONE)).alarms).toEqual([]);
    expect(await alarms(t)).toEqual([]);
  });

  test(
    "get filters by type, treats NONE as all types and ignores the member ID",
    async (t) => {
      await raise(t, NOSPACE, 7n);
      await raise(t, NOSPACE, 8n);
      await raise(t, CORRUPT, 7n);
      expect(new Set(await alarms(t, { alarm: NONE }))).toEqual(
        new Set([`7 ${NOSPACE}`, `8 ${NOSPACE}`, `7 ${CORRUPT}`]),
      );
      expect(new Set(await alarms(t, { alarm: NOSPACE, memberID: 99 }))).toEqual(
        new Set([`7 ${NOSPACE}`, `8 ${NOSPACE}`]),
      );
      expect(await alarms(t, { alarm: CORRUPT })).toEqual([`7 ${CORRUPT}`]);
    },
    FRESH,
  );

  test(
    "deactivate requires both the member ID and the type to match",
    async (t) => {
      await raise(t, NOSPACE);
      expect((await disarm(t, NOSPACE, 0n)).alarms).toEqual([]);
      expect((await disarm(t, NOSPACE, 8n)).alarms).toEqual([]);
      expect((await disarm(t, CORRUPT, 7n)).alarms).toEqual([]);
      expect((await disarm(t, NONE, 7n)).alarms).toEqual([]);
      expect(await alarms(t)).toEqual([`7 ${NOSPACE}`]);
    },
    FRESH,
  );

  test(
    "writes stay blocked until the alarms of all members are deactivated",
    async (t) => {
      await raise(t, NOSPACE, 7n);
      await raise(t, NOSPACE, 8n);
      await disarm(t, NOSPACE, 7n);
      await t.rejects(t.put("a"), status.NoSpace);
      await disarm(t, NOSPACE, 8n);
      await t.put("a");
    },
    FRESH,
  );

  test(
    "status lists each alarm as text",
    async (t) => {
      await raise(t, NOSPACE);
      await raise(t, CORRUPT, 0n);
      const why = "3.5 prints each field with a space after it";
      const expected = t.differs({
        etcd35: ["memberID:7 alarm:NOSPACE ", "alarm:CORRUPT "],
        ours: ["memberID:7 alarm:NOSPACE", "alarm:CORRUPT"],
        why,
      });
      expect(new Set((await t.client.status()).errors)).toEqual(new Set(expected));
    },
    FRESH,
  );

  test(
    "does not increment the revision",
    async (t) => {
      expect(getHeader(await raise(t, NOSPACE)).revision).toBe(t.base);
      expect(await t.revision()).toBe(t.base);
    },
    FRESH,
  );

  test(
    "rejects an unknown action or type",
    async (t) => {
      const unknown = [
        t.client.alarm({ action: 9 as never, alarm: NOSPACE }),
        t.client.alarm({ action: Action.ACTIVATE, alarm: 9 as never }),
      ];
      for (const call of unknown) await expect(call).rejects.toMatchObject({ code: Code.INVALID_ARGUMENT });
      expect(await alarms(t)).toEqual([]);
    },
    { oursOnly: "an unknown action crashes etcd 3.5.30" },
  );
});

conformance("Alarm NOSPACE", (test) => {
  test(
    "rejects put, lease grant and every txn with a put in either branch",
    async (t) => {
      await t.put("a", "v");
      await raise(t, NOSPACE);
      await t.rejects(t.put("b"), status.NoSpace);
      await t.rejects(t.client.leaseGrant({ TTL: 60 }), status.NoSpace);
      await t.rejects(t.client.txn({ success: [putOp(t.key("b"))] }), status.NoSpace);
      await t.rejects(t.client.txn({ failure: [putOp(t.key("b"))] }), status.NoSpace);
      await t.rejects(t.client.txn({ success: [rangeOp(t.key("a")), putOp(t.key("b"))] }), status.NoSpace);
      expect(await t.revision()).toBe(t.base + 1n);
    },
    FRESH,
  );

  test(
    "rejects a put in a nested txn, except on etcd 3.5",
    async (t) => {
      await raise(t, NOSPACE);
      const call = t.client.txn({ success: [txnOp({ success: [putOp(t.key("b"))] })] });
      if (t.target.isEtcd35)
        expect((await call).succeeded).toBe(true); // rejected since 3.5.33
      else await t.rejects(call, status.NoSpace);
    },
    FRESH,
  );

  test(
    "allows reads, deletes, compaction, revoke, keep alive and defragmentation",
    async (t) => {
      const lease = await t.grant();
      await t.put("a", "v");
      await t.put("b", "v");
      await raise(t, NOSPACE);
      expect((await t.list()).count).toBe(2n);
      expect((await t.del("a")).deleted).toBe(1n);
      expect((await t.client.txn({ success: [rangeOp(t.key("b"))] })).succeeded).toBe(true);
      expect((await t.client.txn({ success: [deleteOp(t.key("b"))] })).succeeded).toBe(true);
      expect((await t.client.txn({ compare: [compare(t.key("b")).version("=", 0n)] })).succeeded).toBe(true);
      await t.client.compact({ revision: await t.revision(), physical: true });
      const stream = t.client.leaseKeepAlive();
      stream.send({ ID: lease });
      expect((await stream.next()).TTL).toBe(600n);
      stream.cancel();
      await t.client.leaseRevoke({ ID: lease });
      await t.client.defragment();
      expect((await t.client.memberList()).members).toHaveLength(1);
    },
    FRESH,
  );

  test(
    "request validation errors take precedence over the alarm",
    async (t) => {
      await raise(t, NOSPACE);
      await t.rejects(t.client.put({}), status.EmptyKey);
      await t.rejects(t.client.txn({ success: [{}] }), status.KeyNotFound);
      // The TTL is validated when the entry is applied, which is after the alarm check.
      await t.rejects(t.client.leaseGrant({ TTL: 2n ** 62n }), status.NoSpace);
    },
    FRESH,
  );

  test("a small quota accepts the first puts and eventually raises the alarm", (t) => fillsQuota(t, 100_000), {
    fresh: { "quota-backend-bytes": "100000" },
  });

  test("a quota of ten pages accepts the first puts and eventually raises the alarm", (t) => fillsQuota(t, 40_000), {
    fresh: { "quota-backend-bytes": "40000" },
    oursOnly: "after a slow start, etcd's empty database can already occupy ten pages",
  });

  test(
    "exceeding the quota raises the alarm for this member; delete, compact, defragment and disarm restore writes",
    async (t) => {
      const value = incompressible(500_000);
      let rejected = false;
      for (let index = 0; index < 40 && !rejected; index += 1) {
        rejected = await t.put(`k${index}`, value).then(
          () => false,
          () => true,
        );
      }
      await t.rejects(t.put("more", value), status.NoSpace);
      const { header } = await t.client.status();
      await t.eventually(async () => {
        expect(await alarms(t)).toEqual([`${header?.memberId} ${NOSPACE}`]);
      });
      // The quota check precedes request validation.
      await t.rejects(t.client.put({ value: bytes(value) }), status.NoSpace);
      await t.rejects(t.client.txn({ success: [putOp(t.key("k0"), value), {}] }), status.NoSpace);
      await t.delAll();
      await t.client.compact({ revision: await t.revision(), physical: true });
      await t.client.defragment();
      await t.rejects(t.put("a"), status.NoSpace);
      await disarm(t, NOSPACE, header?.memberId);
      await t.put("a", "again");
      expect((await t.list()).count).toBe(1n);
    },
    { fresh: { "quota-backend-bytes": "4194304" } },
  );
});

conformance("Alarm CORRUPT", (test) => {
  test(
    "rejects every write with DATA_LOSS",
    async (t) => {
      const lease = await t.grant();
      await t.put("a", "v");
      await raise(t, CORRUPT);
      await t.rejects(t.put("b"), status.Corrupt);
      await t.rejects(t.del("a"), status.Corrupt);
      await t.rejects(t.client.txn({ success: [putOp(t.key("b"))] }), status.Corrupt);
      await t.rejects(t.client.txn({ success: [deleteOp(t.key("a"))] }), status.Corrupt);
      await t.rejects(t.client.compact({ revision: t.base + 1n }), status.Corrupt);
      await t.rejects(t.client.leaseGrant({ TTL: 60 }), status.Corrupt);
      await t.rejects(t.client.leaseRevoke({ ID: lease }), status.Corrupt);
      await disarm(t, CORRUPT);
      expect((await t.del("a")).deleted).toBe(1n);
    },
    FRESH,
  );

  test(
    "allows reads, read-only txns, HashKV and alarms",
    async (t) => {
      await t.put("a", "v");
      await raise(t, CORRUPT);
      expect((await t.list()).count).toBe(1n);
      expect((await t.client.txn({ success: [rangeOp(t.key("a"))] })).responses).toHaveLength(1);
      expect((await t.client.hashKv({})).hash).toBeGreaterThan(0);
      expect(await alarms(t)).toEqual([`7 ${CORRUPT}`]);
    },
    FRESH,
  );
});
