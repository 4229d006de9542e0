/** Conformance: status, defragmentation, snapshot, leader transfer and downgrade on one member. */

import { createHash } from "node:crypto";
import { expect } from "vitest";
import { DowngradeRequest_DowngradeAction as Action, type SnapshotResponse } from "../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../proto/status.js";
import { incompressible } from "../support/incompressible.js";
import type { Context } from "./context.js";
import { conformance } from "./harness.js";
import { getHeader } from "./message-builders.js";

const QUOTA_DEFAULT = 2n * 1024n ** 3n;
const BLOB_BYTES = 32_768;

conformance("Status", (test) => {
  test("version is plain x.y.z", async (t) => {
    const { version } = await t.client.status();
    expect(version).toMatch(t.target.isEtcd35 ? /^3\.5\.\d+$/ : /^3\.7\.\d+$/);
  });

  test("reports the only member as leader, with a consistent Raft term and indexes", async (t) => {
    await t.put("a");
    const response = await t.client.status();
    const header = getHeader(response);
    expect(response.leader).toBe(header.memberId);
    expect(response.raftTerm).toBe(header.raftTerm);
    expect(response.raftTerm).toBeGreaterThan(0n);
    expect(response.raftAppliedIndex).toBeGreaterThan(0n);
    expect(response.raftIndex).toBeGreaterThanOrEqual(response.raftAppliedIndex);
    expect(response.isLearner).toBe(false);
    expect(response.errors).toEqual([]);
    expect(t.since(header.revision)).toBe(1);
  });

  test("the applied index grows with each write and not with reads", async (t) => {
    const before = (await t.client.status()).raftAppliedIndex;
    await t.putAll("a", "b");
    const after = (await t.client.status()).raftAppliedIndex;
    const why = "litecd precedes the first write of each second with a timestamp entry";
    expect(t.differs({ etcd35: [2n], ours: [2n, 3n, 4n], why })).toContain(after - before);
    await t.list();
    expect((await t.client.status()).raftAppliedIndex).toBe(after);
  });

  test("the size in use is positive and at most the allocated size", async (t) => {
    await t.put("a", incompressible(100_000));
    const { dbSize, dbSizeInUse } = await t.client.status();
    expect(dbSizeInUse).toBeGreaterThan(0n);
    expect(dbSize).toBeGreaterThanOrEqual(dbSizeInUse);
  });

  test("the allocated size grows with the data", async (t) => {
    const before = (await t.client.status()).dbSize;
    for (let index = 0; index < 8; index += 1) await t.put(`k${index}`, incompressible(1_000_000));
    await t.eventually(async () => {
      expect((await t.client.status()).dbSize - before).toBeGreaterThan(4_000_000n);
    });
  });

  test("reports the fields that were added in 3.6", async (t) => {
    const { storageVersion, dbSizeQuota, downgradeInfo } = await t.client.status();
    expect({ storageVersion, dbSizeQuota, downgradeInfo }).toEqual(
      t.differs({
        etcd35: { storageVersion: "", dbSizeQuota: 0n, downgradeInfo: undefined },
        ours: {
          storageVersion: expect.stringMatching(/^3\.7\.0$/),
          dbSizeQuota: QUOTA_DEFAULT,
          downgradeInfo: { enabled: false, targetVersion: "" },
        },
        why: "3.5 does not have these fields",
      }),
    );
  });

  test(
    "reports the configured quota",
    async (t) => {
      expect((await t.client.status()).dbSizeQuota).toBe(123_456_789n);
    },
    { fresh: { "quota-backend-bytes": "123456789" }, oursOnly: "the field was added in 3.6" },
  );
});

conformance("Defragment", (test) => {
  test("responds without a header and preserves the data", async (t) => {
    await t.putAll("a", "b", "c");
    await t.del("b");
    const response = await t.client.defragment();
    expect(response.header).toBeUndefined();
    expect(t.names((await t.list()).kvs)).toEqual(["a", "c"]);
    expect((await t.list({ revision: t.base + 3n })).count).toBe(3n);
    expect(await t.revision()).toBe(t.base + 4n);
  });

  test(
    "reclaims space after a compaction",
    async (t) => {
      for (let index = 0; index < 8; index += 1) await t.put("a", incompressible(1_000_000));
      await t.client.compact({ revision: await t.revision(), physical: true });
      const before = (await t.client.status()).dbSize;
      await t.client.defragment();
      expect(before - (await t.client.status()).dbSize).toBeGreaterThan(4_000_000n);
      expect(t.summarize((await t.get("a")).kvs[0])?.version).toBe(8);
    },
    { fresh: true },
  );

  test("preserves leases and watchers", async (t) => {
    const lease = await t.grant();
    await t.put("a", "v", { lease });
    const watch = await t.watch();
    await t.client.defragment();
    await t.client.leaseRevoke({ ID: lease });
    expect(t.formatEvents(await watch.events(1))).toEqual(["delete a @2"]);
  });

  test("loses no concurrent writes", async (t) => {
    const puts = Array.from({ length: 50 }, (_, index) => t.put(`k${index}`));
    await Promise.all([t.client.defragment(), ...puts]);
    expect((await t.list()).count).toBe(50n);
  });
});

async function takeSnapshot(t: Context): Promise<SnapshotResponse[]> {
  const { messages, end } = await t.client.snapshot().drain();
  expect(end.code).toBe(Code.OK);
  return messages;
}

conformance("Snapshot", (test) => {
  test("the last message is the SHA-256 of all blobs before it", async (t) => {
    await t.put("a", incompressible(200_000));
    const messages = await takeSnapshot(t);
    const sum = createHash("sha256");
    for (const { blob } of messages.slice(0, -1)) sum.update(blob);
    const last = messages.at(-1);
    expect(Buffer.from(last?.blob ?? []).toString("hex")).toBe(sum.digest("hex"));
    expect(last?.remainingBytes).toBe(0n);
  });

  test("every blob has 32768 bytes, except that the last may be shorter", async (t) => {
    const blobs = (await takeSnapshot(t)).slice(0, -1).map(({ blob }) => blob.length);
    expect(blobs.length).toBeGreaterThan(0);
    expect(blobs.slice(0, -1).every((size) => size === BLOB_BYTES)).toBe(true);
    expect(blobs.at(-1)).toBeLessThanOrEqual(BLOB_BYTES);
  });

  test("remaining_bytes counts down to 0 with the last blob", async (t) => {
    const messages = (await takeSnapshot(t)).slice(0, -1);
    const total = messages.reduce((sum, { blob }) => sum + blob.length, 0);
    let left = BigInt(total);
    for (const { blob, remainingBytes } of messages) {
      left -= BigInt(blob.length);
      expect(remainingBytes).toBe(left);
    }
    expect(left).toBe(0n);
  });

  test("messages have no header", async (t) => {
    const messages = await takeSnapshot(t);
    expect(messages.every(({ header }) => header === undefined)).toBe(true);
  });

  test("reports the storage version", async (t) => {
    const versions = new Set((await takeSnapshot(t)).map(({ version }) => version));
    const why = "the field was added in 3.6";
    expect(versions).toEqual(new Set([t.differs({ etcd35: "", ours: "3.7.0", why })]));
  });

  test("writes continue while a snapshot is streamed", async (t) => {
    await t.put("a", incompressible(1_000_000));
    const stream = t.client.snapshot();
    await stream.next();
    await t.put("b");
    expect((await stream.ended()).code).toBe(Code.OK);
    expect((await t.list()).count).toBe(2n);
  });

  test("canceling the stream does not affect later writes or snapshots", async (t) => {
    await t.put("a", incompressible(1_000_000));
    const stream = t.client.snapshot();
    await stream.next();
    stream.cancel();
    expect((await stream.ended()).code).toBe(Code.CANCELLED);
    await t.put("b");
    expect((await takeSnapshot(t)).length).toBeGreaterThan(1);
  });
});

conformance("Move leader", (test) => {
  test("to the current leader is a no-op and returns no header", async (t) => {
    const { leader, raftTerm } = await t.client.status();
    const response = await t.client.moveLeader({ targetID: leader });
    expect(response.header).toBeUndefined();
    expect(await t.client.status()).toMatchObject({ leader, raftTerm });
  });

  for (const targetID of [0n, 12345n]) {
    test(`rejects the unknown member ${targetID}`, async (t) => {
      await t.rejects(t.client.moveLeader({ targetID }), status.BadLeaderTransferee);
    });
  }
});

/** Returns the version one minor release below the cluster version. */
function previousMinor(t: Context): string {
  return t.differs({ etcd35: "3.4", ours: "3.6", why: "each server can downgrade by one minor version" });
}

function clusterVersion(t: Context): string {
  return t.differs({
    etcd35: "3.5.0",
    ours: "3.7",
    why: "3.5 returns the full version; 3.6 and later return major.minor",
  });
}

conformance("Downgrade", (test) => {
  test("accepts the previous minor version", async (t) => {
    const response = await t.client.downgrade({ action: Action.VALIDATE, version: previousMinor(t) });
    expect(response.version).toBe(clusterVersion(t));
    expect(getHeader(response).revision).toBe(t.base);
  });

  test("accepts a full x.y.z version", async (t) => {
    const { version } = await t.client.downgrade({ action: Action.VALIDATE, version: `${previousMinor(t)}.0` });
    expect(version).toBe(clusterVersion(t));
  });

  for (const version of ["xyz", "3.x", "3.4.5.6"]) {
    test(`rejects the malformed version "${version}"`, async (t) => {
      await t.rejects(t.client.downgrade({ action: Action.VALIDATE, version }), status.WrongDowngradeVersionFormat);
    });
  }

  for (const version of ["3.1", "3.9", "2.4", "4.6"]) {
    test(`rejects the target version ${version}`, async (t) => {
      await t.rejects(t.client.downgrade({ action: Action.VALIDATE, version }), status.InvalidDowngradeTargetVersion);
    });
  }

  test("rejects the current version", async (t) => {
    const version = t.differs({ etcd35: "3.5", ours: "3.7", why: "each server's own version" });
    await t.rejects(t.client.downgrade({ action: Action.VALIDATE, version }), status.InvalidDowngradeTargetVersion);
  });

  test("cancel succeeds if no downgrade is in progress, except on etcd 3.5", async (t) => {
    const call = t.client.downgrade({ action: Action.CANCEL });
    if (t.target.isEtcd35)
      await t.rejects(call, status.NoInflightDowngrade); // 3.6 and later return OK
    else expect((await call).version).toBe(clusterVersion(t));
  });

  test("rejects an unknown action with code UNKNOWN", async (t) => {
    await t.rejects(t.client.downgrade({ action: 9 as never, version: "3.4" }), status.UnknownMethod);
  });

  test(
    "enable starts a downgrade that Status reports, a second enable is rejected, and cancel ends it",
    async (t) => {
      const version = previousMinor(t);
      expect((await t.client.downgrade({ action: Action.ENABLE, version })).version).toBe(clusterVersion(t));
      expect((await t.client.status()).downgradeInfo).toEqual({ enabled: true, targetVersion: `${version}.0` });
      await t.rejects(t.client.downgrade({ action: Action.ENABLE, version }), status.DowngradeInProcess);
      await t.rejects(t.client.downgrade({ action: Action.VALIDATE, version }), status.DowngradeInProcess);
      await t.client.downgrade({ action: Action.CANCEL });
      expect((await t.client.status()).downgradeInfo).toEqual({ enabled: false, targetVersion: "" });
    },
    { fresh: true, oursOnly: "3.5.30 enables the downgrade but returns a timeout after 7 s" },
  );
});
