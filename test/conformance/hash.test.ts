/** Conformance: HashKV, checked against an independent implementation, and Hash. */

import { expect } from "vitest";
import { Code, status } from "../../proto/status.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { historyHash, type StoredRevision } from "./history-hash.js";
import { bytes, deleteOp, getHeader, putOp } from "./message-builders.js";

const FRESH = { fresh: true } as const;

/** The history that `writeHistory` creates in a fresh store. */
const history: readonly StoredRevision[] = [
  put({ main: 2n, sub: 0n }, { key: "a", value: "1", createRevision: 2n, version: 1n }),
  put({ main: 3n, sub: 0n }, { key: "b", value: "", createRevision: 3n, version: 1n }),
  put({ main: 4n, sub: 0n }, { key: "a", value: "2", createRevision: 2n, version: 2n }),
  put({ main: 5n, sub: 0n }, { key: "c", value: "3", createRevision: 5n, version: 1n }),
  put({ main: 5n, sub: 1n }, { key: "d", value: "4", createRevision: 5n, version: 1n }),
  tombstone({ main: 6n, sub: 0n }, "b"),
  tombstone({ main: 7n, sub: 0n }, "c"),
  tombstone({ main: 7n, sub: 1n }, "d"),
  put({ main: 8n, sub: 0n }, { key: "b", value: "5", createRevision: 8n, version: 1n, lease: 99n }),
];

interface Revision {
  readonly main: bigint;
  readonly sub: bigint;
}

function put(
  at: Revision,
  kv: { key: string; value: string; createRevision: bigint; version: bigint; lease?: bigint },
): StoredRevision {
  const { key, value, ...numbers } = kv;
  return { ...at, tombstone: false, kv: { key: bytes(key), value: bytes(value), modRevision: at.main, ...numbers } };
}

function tombstone(at: Revision, key: string): StoredRevision {
  return { ...at, tombstone: true, kv: { key: bytes(key) } };
}

async function writeHistory({ client }: Context): Promise<void> {
  await client.put({ key: bytes("a"), value: bytes("1") });
  await client.put({ key: bytes("b") });
  await client.put({ key: bytes("a"), value: bytes("2") });
  await client.txn({ success: [putOp(bytes("c"), "3"), putOp(bytes("d"), "4")] });
  await client.deleteRange({ key: bytes("b") });
  await client.txn({ success: [deleteOp(bytes("c")), deleteOp(bytes("d"))] });
  await client.leaseGrant({ TTL: 600, ID: 99 });
  await client.put({ key: bytes("b"), value: bytes("5"), lease: 99 });
}

/** Returns the history up to revision `main`, except the entries listed in `excluded` as "main.sub". */
function upTo(main: bigint, ...excluded: string[]): StoredRevision[] {
  return history.filter((entry) => entry.main <= main && !excluded.includes(`${entry.main}.${entry.sub}`));
}

/** Returns the expected `hash_revision`, a field that was added in 3.6. */
function hashRevision(t: Context, revision: bigint): bigint {
  return t.differs({ etcd35: 0n, ours: revision, why: "the field was added in 3.6" });
}

conformance("HashKV", (test) => {
  test(
    "of an empty store is the hash of the bucket name",
    async (t) => {
      const response = await t.client.hashKv({});
      expect({ ...response, header: undefined }).toEqual({
        header: undefined,
        hash: historyHash([]),
        compactRevision: -1n,
        hashRevision: hashRevision(t, 1n),
      });
    },
    FRESH,
  );

  test(
    "matches the reference hash at every revision",
    async (t) => {
      await writeHistory(t);
      for (let revision = 1n; revision <= 8n; revision += 1n) {
        const response = await t.client.hashKv({ revision });
        expect([revision, response.hash, response.compactRevision]).toEqual([
          revision,
          historyHash(upTo(revision)),
          -1n,
        ]);
        expect(response.hashRevision).toBe(hashRevision(t, revision));
        expect(getHeader(response).revision).toBe(8n);
      }
    },
    FRESH,
  );

  test(
    "treats revision 0 as the current revision",
    async (t) => {
      await writeHistory(t);
      const response = await t.client.hashKv({ revision: 0 });
      expect(response.hash).toBe(historyHash(upTo(8n)));
      expect(response.hashRevision).toBe(hashRevision(t, 8n));
    },
    FRESH,
  );

  test(
    "after a compaction omits the revisions that a compaction would remove",
    async (t) => {
      await writeHistory(t);
      await t.client.compact({ revision: 5, physical: true });
      const current = await t.client.hashKv({});
      // A compaction at 5 retains a@4, b@3, c@5.0 and d@5.1. Of those, a compaction at 8 would retain only a@4.
      expect([current.hash, current.compactRevision]).toEqual([historyHash(upTo(8n, "2.0", "3.0", "5.0", "5.1")), 5n]);
      const between = await t.client.hashKv({ revision: 6 });
      expect([between.hash, between.compactRevision]).toEqual([historyHash(upTo(6n, "2.0", "3.0")), 5n]);
    },
    FRESH,
  );

  test(
    "at the compact revision is unchanged by the compaction",
    async (t) => {
      await writeHistory(t);
      const before = await t.client.hashKv({ revision: 5 });
      await t.client.compact({ revision: 5, physical: true });
      const response = await t.client.hashKv({ revision: 5 });
      expect([response.hash, response.compactRevision]).toEqual([historyHash(upTo(5n)), -1n]);
      expect(response).toEqual(before);
    },
    FRESH,
  );

  test(
    "matches the reference hash after two compactions",
    async (t) => {
      await writeHistory(t);
      await t.client.compact({ revision: 3, physical: true });
      await t.client.compact({ revision: 6, physical: true });
      const atCompaction = await t.client.hashKv({ revision: 6 });
      expect([atCompaction.hash, atCompaction.compactRevision]).toEqual([historyHash(upTo(6n, "2.0", "3.0")), 3n]);
      const atPrevious = await t.client.hashKv({ revision: 3 });
      expect([atPrevious.hash, atPrevious.compactRevision]).toEqual([historyHash(upTo(3n)), -1n]);
      const current = await t.client.hashKv({});
      expect([current.hash, current.compactRevision]).toEqual([
        historyHash(upTo(8n, "2.0", "3.0", "5.0", "5.1", "6.0")),
        6n,
      ]);
    },
    FRESH,
  );

  test(
    "at the compaction of an empty store is unchanged, except on etcd 3.5",
    async (t) => {
      await t.client.put({ key: bytes("a"), value: bytes("1") });
      await t.client.compact({ revision: 2, physical: true });
      await t.client.deleteRange({ key: bytes("a") });
      const deletion = tombstone({ main: 3n, sub: 0n }, "a");
      const before = historyHash([...upTo(2n), deletion]);
      expect((await t.client.hashKv({ revision: 3 })).hash).toBe(before);
      await t.client.compact({ revision: 3, physical: true });
      const why = "members running released versions compare this hash with ours and would raise a CORRUPT alarm";
      const after = t.differs({ etcd35: historyHash([deletion]), ours: before, why });
      expect((await t.client.hashKv({ revision: 3 })).hash).toBe(after);
    },
    FRESH,
  );

  test(
    "rejects a revision below the compact revision",
    async (t) => {
      await writeHistory(t);
      await t.client.compact({ revision: 5, physical: true });
      await t.rejects(t.client.hashKv({ revision: 4 }), status.Compacted);
    },
    FRESH,
  );

  test("rejects a future revision", async (t) => {
    await t.rejects(t.client.hashKv({ revision: t.base + 1n }), status.FutureRev);
  });

  test("rejects a negative revision, except on etcd 3.5", async (t) => {
    await t.put("a");
    const call = t.client.hashKv({ revision: -1 });
    if (t.target.isEtcd35)
      expect(getHeader(await call).revision).toBe(t.base + 1n); // 3.5 returns a meaningless hash
    else await expect(call).rejects.toMatchObject({ code: Code.OUT_OF_RANGE });
  });

  test(
    "depends only on the history up to the requested revision",
    async (t) => {
      await writeHistory(t);
      const { hash } = await t.client.hashKv({});
      expect(hash).toBe(historyHash(history));
      await t.client.put({ key: bytes("e") });
      expect((await t.client.hashKv({})).hash).not.toBe(hash);
      expect((await t.client.hashKv({ revision: 8 })).hash).toBe(hash);
    },
    FRESH,
  );

  test(
    "is unchanged by defragmentation",
    async (t) => {
      await writeHistory(t);
      const { hash } = await t.client.hashKv({});
      await t.client.defragment();
      expect((await t.client.hashKv({})).hash).toBe(hash);
    },
    FRESH,
  );
});

conformance("Hash", (test) => {
  test("returns a hash and the current revision", async (t) => {
    await t.put("a");
    const response = await t.client.hash();
    expect(response.hash).toBeGreaterThan(0);
    expect(t.since(getHeader(response).revision)).toBe(1);
  });

  test("changes with the data", async (t) => {
    const before = (await t.client.hash()).hash;
    await t.put("a");
    expect((await t.client.hash()).hash).not.toBe(before);
  });
});
