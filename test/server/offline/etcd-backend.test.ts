/** Tests with unusual etcd databases. They are built by hand, because etcd cannot be made to produce such files on demand. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Permission_Type, Role } from "../../../proto/gen/etcd/auth.js";
import { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { hashKvAt, OfflineRefused, restoreSnapshot, snapshotStatus } from "../../../src/server/offline/index.js";
import { BboltPages, type BboltPair, inlineBucket } from "../../support/files/bbolt-file.js";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litecd-bbolt-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

function revision(main: number, position = 0, tombstone = ""): Buffer {
  const bytes = Buffer.alloc(17, "_");
  bytes.writeBigUInt64BE(BigInt(main), 0);
  bytes.writeBigUInt64BE(BigInt(position), 9);
  return Buffer.concat([bytes, Buffer.from(tombstone)]);
}

function put(key: string, modRevision: number, version = 1, position = 0): BboltPair {
  const createRevision = BigInt(modRevision - version + 1);
  const kv = { key: Buffer.from(key), createRevision, modRevision: BigInt(modRevision), version: BigInt(version) };
  return { key: revision(modRevision, position), value: KeyValue.encode(KeyValue.fromPartial(kv)).finish() };
}

function remove(key: string, main: number): BboltPair {
  const kv = KeyValue.fromPartial({ key: Buffer.from(key) });
  return { key: revision(main, 0, "t"), value: KeyValue.encode(kv).finish() };
}

let files = 0;
/** Writes a database with these buckets and returns its path. */
async function database(buckets: Readonly<Record<string, readonly BboltPair[]>>): Promise<string> {
  const pages = new BboltPages();
  const root = Object.entries(buckets).map(([key, pairs]) => ({ key, value: inlineBucket(pairs), isBucket: true }));
  const path = join(directory, `${files++}.db`);
  await writeFile(path, pages.file(pages.leaf(root)));
  return path;
}

const restore = (snapshot: string): Promise<string> => {
  const dataDir = join(directory, `data-${files++}`);
  return restoreSnapshot({
    snapshot,
    dataDir,
    walDir: undefined,
    initialCluster: [{ name: "m1", peerUrls: ["http://localhost:2380"] }],
    name: "m1",
    clusterToken: "t",
    hashCheck: "skip",
    bumpRevision: 0n,
  }).then(() => dataDir);
};

async function refusal(work: Promise<unknown>): Promise<string> {
  const error = await work.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (!(error instanceof OfflineRefused))
    throw error instanceof Error ? error : new Error("expected an OfflineRefused error");
  return error.message;
}

describe("an etcd database", () => {
  it("treats an interrupted compaction as finished and ignores the leftover changes", async () => {
    const rest = [put("a", 3, 2), remove("b", 4), put("c", 5), put("a", 6, 5)];
    const key = [put("a", 2), ...rest];
    const whole = await database({ key, meta: [{ key: "scheduledCompactRev", value: revision(5) }] });
    expect(await snapshotStatus(whole)).toMatchObject({ revision: 6, keys: 2, version: "" });
    const done = await database({
      key: [put("a", 3, 2), put("c", 5), put("a", 6, 5)],
      meta: [
        { key: "finishedCompactRev", value: revision(5) },
        { key: "scheduledCompactRev", value: revision(5) },
      ],
    });
    expect(await snapshotStatus(done)).toMatchObject({ revision: 6, keys: 2 });
    const hash = await hashKvAt(done, 0);
    expect(hash).toMatchObject({ hashRevision: 6, compactRevision: 5 });
    expect(await hashKvAt(whole, 0)).toEqual(hash);
    expect(await hashKvAt(await restore(whole), 0)).toEqual(hash);
  });

  it("keeps the union of several grants for one range", async () => {
    const { READ, WRITE, READWRITE } = Permission_Type;
    const grants = { a: [READ, WRITE], b: [WRITE, READ, READ], c: [READWRITE, READ], d: [WRITE, WRITE] };
    const keyPermission = Object.entries(grants).flatMap(([key, types]) =>
      types.map((permType) => ({ key: Buffer.from(key), permType })),
    );
    const otherRange = { key: Buffer.from("d"), rangeEnd: Buffer.from("e"), permType: READ };
    const role = Role.fromPartial({ name: Buffer.from("app"), keyPermission: [...keyPermission, otherRange] });
    const dataDir = await restore(
      await database({ authRoles: [{ key: "app", value: Role.encode(role).finish() }], key: [], meta: [] }),
    );
    const state = new BetterSqlite3(join(dataDir, "member", "state-1.db"), { readonly: true });
    const types = state.prepare("SELECT type FROM auth_permission ORDER BY key, range_end").pluck().all();
    state.close();
    expect(types).toEqual([READWRITE, READWRITE, READWRITE, WRITE, READ]);
  });

  it("is at its compact revision if the compaction removed the newest change", async () => {
    const meta = [{ key: "finishedCompactRev", value: revision(9) }];
    expect(await hashKvAt(await restore(await database({ key: [put("a", 2)], meta })), 0)).toMatchObject({
      revision: 9,
    });
  });

  it("is at the revision to which etcdutl bumped it with an empty pair", async () => {
    const key = [put("a", 2), { key: revision(1002), value: "" }];
    const bumped = await database({ key, meta: [{ key: "scheduledCompactRev", value: revision(1002) }] });
    expect(await snapshotStatus(bumped)).toMatchObject({ revision: 1002, keys: 1 });
    expect(await hashKvAt(await restore(bumped), 0)).toMatchObject({ revision: 1002, compactRevision: 1002 });
  });

  it("is rejected, leaving no files behind, if it is newer than 3.7 or exceeds litecd's limits", async () => {
    const newer = await database({ key: [put("a", 2)], meta: [{ key: "storageVersion", value: "3.8.0" }] });
    const before = await readdir(directory);
    expect(await refusal(restore(newer))).toBe(
      "the snapshot has storage version 3.8.0; this litectl supports snapshots of etcd 3.7 and older",
    );
    expect(await readdir(directory)).toEqual(before);
    const last = 2 ** 20 - 2;
    await restore(await database({ key: [put("a", 2, 1, last)], meta: [{ key: "storageVersion", value: "3.7.1" }] }));
    expect(await refusal(restore(await database({ key: [put("a", 2, 1, last + 1)], meta: [] })))).toContain(
      `the change at revision 2, sub-revision ${last + 1} cannot be stored in litecd`,
    );
  });

  it("is distinguished from other bbolt files", async () => {
    const path = await database({ buckets: [], of: [], others: [] });
    const text = `${path} is a bbolt database, but not an etcd database: it has no bucket "key"`;
    expect(await refusal(snapshotStatus(path))).toBe(text);
    expect(await refusal(restore(path))).toBe(text);
  });

  it.each([
    ["a change without a revision", [{ key: "x", value: "" }], "is not a valid revision key"],
    [
      "a change that is not a key-value pair",
      [{ key: revision(2), value: "\xff\xff" }],
      "the change at revision 2, sub-revision 0 cannot be decoded",
    ],
    [
      "a change stored under the wrong revision",
      [{ ...put("a", 3), key: revision(2) }],
      "has an invalid key-value pair",
    ],
  ])("with %s is reported as damaged", async (_name, key, message) => {
    const path = await database({ key, meta: [] });
    for (const work of [snapshotStatus, (file: string) => hashKvAt(file, 0), restore]) {
      expect(await refusal(work(path))).toContain(`snapshot file integrity check failed. ${path}: `);
    }
    expect(await refusal(snapshotStatus(path))).toContain(message);
  });
});
