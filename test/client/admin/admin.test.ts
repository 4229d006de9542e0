/** Cluster administration: members, alarms, hashes, downgrades, and methods that an old server does not support. */

import { describe, expect, it } from "vitest";
import {
  bytes,
  createClient,
  type EtcdClient,
  op,
  type Transport,
  UnsupportedError,
} from "../../../src/client/index.js";
import { TransportError } from "../../../src/client/transport/transport.js";
import { incompressible } from "../../support/incompressible.js";
import { hourMs } from "../../support/timing.js";
import { onTargets, withServer } from "../on-targets.js";

const peer = (port: number): string[] => [`http://127.0.0.1:${port}`];

onTargets("admin", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => ({ client } = started), { flags: ["--quota-backend-bytes=33554432"] });

  it("adds, updates and removes a learner, and fails to promote it before it is ready", async () => {
    const [self] = await client.cluster.members();
    const learner = await client.cluster.addLearner(peer(1));
    expect(learner).toMatchObject({ name: "", peerUrls: peer(1), clientUrls: [], learner: true });
    const moved = await client.cluster.update(learner.id, peer(2));
    expect(moved.find(({ id }) => id === learner.id)?.peerUrls).toEqual(peer(2));
    await expect(client.cluster.promote(learner.id)).rejects.toMatchObject({
      code: "LearnerNotReady",
      outcome: "not-applied",
    });
    expect(await client.cluster.members()).toHaveLength(2);
    expect(await client.cluster.remove(learner.id)).toEqual([self]);
    expect(await client.cluster.members({ consistency: "serializable" })).toEqual([self]);
    const unknown = { code: "MemberNotFound" };
    await expect(client.cluster.remove(1n)).rejects.toMatchObject(unknown);
    await expect(client.cluster.update(1n, peer(3))).rejects.toMatchObject(unknown);
    await expect(client.cluster.promote(1n)).rejects.toMatchObject(unknown);
  });

  it("adds a voter, which counts towards the quorum immediately", async () => {
    await using lone = await target.start();
    await using localClient = createClient({ endpoints: lone.endpoint });
    expect(await localClient.cluster.add(peer(1))).toMatchObject({ peerUrls: peer(1), learner: false });
    expect(await localClient.cluster.members({ consistency: "serializable" })).toHaveLength(2);
    const put = localClient.put("no-quorum", "1", { timeoutMs: 400 });
    await expect(put).rejects.toMatchObject({ name: "EtcdError" });
  });

  it("reports and disarms the alarm of a member that has no space left", async () => {
    await using full = await target.start({ flags: ["--quota-backend-bytes=2097152"] });
    await using localClient = createClient({ endpoints: full.endpoint });
    const value = incompressible(1024 * 1024);
    const fill = async (): Promise<void> => {
      for (let index = 0; index < 20; index++) await localClient.as(bytes).put(`fill/${index}`, value);
    };
    await expect(fill()).rejects.toMatchObject({ code: "NoSpace", outcome: "unknown", retryable: false });
    const { header } = await localClient.maintenance.status();
    const alarm = { memberId: header.memberId, alarm: "nospace" as const };
    expect(await localClient.maintenance.alarms()).toEqual([alarm]);
    const other = { memberId: header.memberId, alarm: "corrupt" as const };
    expect(await localClient.maintenance.disarm([other, alarm])).toEqual([alarm]);
    expect(await localClient.maintenance.alarms()).toEqual([]);
  });

  it("never reports a write that exceeds the quota as not applied", async () => {
    const overfill = async (): Promise<{ readonly stored: number; readonly written: number }> => {
      await using full = await target.start({ flags: ["--quota-backend-bytes=2097152"] });
      await using localClient = createClient({ endpoints: full.endpoint, timeoutMs: hourMs });
      const value = incompressible(200_000);
      // Sent concurrently, so etcd accepts them before the quota is exceeded and applies some of them afterwards.
      const writes = Array.from({ length: 150 }, (_, index) => {
        const key = `fill/${index}`;
        return index % 2 === 0
          ? localClient.as(bytes).put(key, value)
          : localClient.txn({ then: [op.put(key, value)] });
      });
      const grants = Array.from({ length: 5 }, () => localClient.leases.grant(60, { keepAlive: false }));
      const results = await Promise.allSettled<unknown>([...writes, ...grants]);
      const refused = results.flatMap((result) => (result.status === "rejected" ? [result.reason as unknown] : []));
      for (const error of refused) expect(error).toMatchObject({ code: "NoSpace", outcome: "unknown", attempts: 1 });
      const { kvs } = await localClient.list({ prefix: "fill/" });
      expect(kvs.every(({ version }) => version === 1)).toBe(true);
      const written = results.slice(0, writes.length).filter(({ status }) => status === "fulfilled").length;
      return { stored: kvs.length, written };
    };
    let found = await overfill();
    // litecd returns success for every write that it applied. etcd fails some applied writes, unless it detects the new size before
    // accepting them.
    if (target.name !== "etcd") return expect(found.stored).toBe(found.written);
    for (let tries = 1; tries < 15 && found.stored === found.written; tries++) found = await overfill();
    expect(found.stored).toBeGreaterThan(found.written);
  });

  it("hashes the whole database and the keys of a revision", async () => {
    const { header } = await client.put("hashed", "1");
    const { hash } = await client.maintenance.hash();
    expect(Number.isInteger(hash)).toBe(true);
    const keys = await client.maintenance.hashKv({ revision: header.revision });
    await client.put("hashed", "2");
    expect(await client.maintenance.hashKv({ revision: header.revision })).toMatchObject({ hash: keys.hash });
    expect((await client.maintenance.hashKv()).hash).not.toBe(keys.hash);
    await expect(client.maintenance.hashKv({ revision: 10n ** 9n })).rejects.toMatchObject({ code: "FutureRev" });
  });

  it("validates, enables, shows and cancels a downgrade", async () => {
    const { downgrade } = client.maintenance;
    const { version } = await client.maintenance.status();
    const [major = 0, minor = 0] = version.split(".").map(Number);
    const [current, previous] = [`${major}.${minor}`, `${major}.${minor - 1}`];
    const tooFar = downgrade.validate(`${major}.${minor - 2}`);
    await expect(tooFar).rejects.toMatchObject({ code: "InvalidDowngradeTargetVersion" });
    await expect(downgrade.validate("old")).rejects.toMatchObject({ code: "WrongDowngradeVersionFormat" });
    expect((await downgrade.validate(previous)).startsWith(current)).toBe(true);
    if (minor < 6) {
      // These versions execute the request but then time out instead of responding.
      await expect(downgrade.cancel()).rejects.toMatchObject({ code: "NoInflightDowngrade" });
      return;
    }
    expect(await downgrade.enable(previous)).toBe(current);
    expect((await client.maintenance.status()).downgradeTo?.startsWith(previous)).toBe(true);
    expect(await downgrade.cancel()).toBe(current);
    expect((await client.maintenance.status()).downgradeTo).toBeUndefined();
  });

  it("names the method in the error if the server does not support it", async () => {
    const { version } = await client.maintenance.status();
    const read = async (): Promise<number> => {
      let count = 0;
      for await (const { rangeResponse } of client.raw.kv.rangeStream({ key: new TextEncoder().encode("hashed") })) {
        count += rangeResponse?.kvs.length ?? 0;
      }
      return count;
    };
    if (!version.startsWith("3.5.")) return expect(await read()).toBe(1);
    return expect(read()).rejects.toMatchObject({ method: "/etcdserverpb.KV/RangeStream" });
  });
});

describe("a call to a method that the server is too old to support", () => {
  it("fails after one attempt with an UnsupportedError whose outcome is not-applied", async () => {
    const refusal = new TransportError("unknown method AuthStatus", { grpcStatus: 12, sent: true });
    const unary = (): Promise<never> => Promise.reject(refusal);
    const connection = { isReady: () => true, ready: () => Promise.resolve(), unary, close: () => {} };
    const transport = { connect: () => connection } as unknown as Transport;
    await using client = createClient({ endpoints: "old", transport });
    const failure: unknown = await client.auth.status().catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(UnsupportedError);
    expect(failure).toMatchObject({
      code: "Unsupported",
      method: "/etcdserverpb.Auth/AuthStatus",
      outcome: "not-applied",
      attempts: 1,
      retryable: false,
    });
  });
});
