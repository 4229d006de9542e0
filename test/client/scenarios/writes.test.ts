/** Writes whose responses are lost: each is applied at most once, and the client reports its outcome correctly. */
import { beforeEach, describe, expect, it } from "vitest";
import { cmp, createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { startTcpProxy } from "../../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

onTargets("lost responses", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  let proxy: TcpProxy;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started));
  withProxy(
    () => server,
    (started) => ({ proxy, client } = started),
  );
  beforeEach(async () => {
    await direct.delete({ all: true });
    await client.get("warm");
  });

  /**
   * Makes the call, waits until the server has applied it (which changes the key `watched`), drops the response and breaks the connection.
   */
  const withLostResponse = async <T>(watched: string, call: () => Promise<T>): Promise<unknown> => {
    const before = (await direct.get(watched))?.modRevision;
    proxy.flow({ replies: "swallow" });
    const settled = call().catch((error: unknown) => error);
    await expect.poll(async () => (await direct.get(watched))?.modRevision).not.toBe(before);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    return settled;
  };

  it("applies a put once and reports an unknown outcome if its response is dropped", async () => {
    const error = await withLostResponse("lost", () => client.put("lost", "1"));
    expect(error).toMatchObject({ name: "EtcdError", outcome: "unknown", attempts: 1, endpoint: proxy.endpoint });
    await client.get("warm");
    expect((await direct.get("lost"))?.version).toBe(1);
  });

  it("retries an idempotent put whose response is dropped", async () => {
    const result = await withLostResponse("vouched", () => client.put("vouched", "1", { retry: "idempotent" }));
    expect(result).toHaveProperty("header.revision");
    expect(await direct.get("vouched")).toMatchObject({ value: "1", version: 2 });
  });

  it("applies each of 100 in-flight puts at most once", async () => {
    proxy.flow({ replies: "swallow" });
    const puts = Array.from({ length: 100 }, (_, index) =>
      client.put(`many/${index}`, "1").catch((error: unknown) => error),
    );
    await expect.poll(() => direct.count({ prefix: "many/" })).toBe(100);
    proxy.flow({ replies: "pass" });
    proxy.cut();
    for (const error of await Promise.all(puts)) expect(error).toMatchObject({ outcome: "unknown", attempts: 1 });
    await client.get("warm");
    const { kvs } = await direct.list({ prefix: "many/" });
    expect(kvs.filter((kv) => kv.version !== 1)).toEqual([]);
  });

  describe("an idempotent conditional write whose response is dropped", () => {
    it("is applied once, and resolved as applied from the key's history", async () => {
      const { header } = await direct.put("guarded", "1");
      const write = { ifRevision: header.revision, previous: true, retry: "idempotent" } as const;
      const result = await withLostResponse("guarded", () => client.put("guarded", "2", write));
      const now = await direct.get("guarded");
      expect(now).toMatchObject({ value: "2", version: 2 });
      expect(result).toMatchObject({ header: { revision: now?.modRevision }, previous: { value: "1" } });
    });

    it("is resolved as applied even if other clients have written the key since", async () => {
      const { header } = await direct.put("guarded", "1");
      proxy.flow({ replies: "swallow" });
      const put = client.put("guarded", "2", { ifRevision: header.revision, retry: "idempotent" });
      await expect.poll(async () => (await direct.get("guarded"))?.version).toBe(2);
      for (let index = 0; index < 5; index++) await direct.put("guarded", `other ${index}`);
      proxy.flow({ replies: "pass" });
      proxy.cut();
      expect((await put).header.revision).toBe(header.revision + 1n);
    });

    it("is resolved as applied if it created the key", async () => {
      const write = { ifAbsent: true, retry: "idempotent" } as const;
      const result = await withLostResponse("made", () => client.put("made", "1", write));
      const now = await direct.get("made");
      expect(now?.version).toBe(1);
      expect(result).toMatchObject({ header: { revision: now?.modRevision } });
    });

    it("has an unknown outcome if it deleted the key, because any client could have deleted it", async () => {
      const { header } = await direct.put("deleted", "1");
      const write = { ifRevision: header.revision, retry: "idempotent" } as const;
      const error = await withLostResponse("deleted", () => client.delete("deleted", write));
      expect(error).toMatchObject({ name: "EtcdError", outcome: "unknown" });
    });

    it("fails with Conflict if another client wrote first", async () => {
      const { header } = await direct.put("raced", "1");
      await direct.put("raced", "theirs");
      proxy.flow({ replies: "swallow" });
      const put = client.put("raced", "mine", { ifRevision: header.revision, retry: "idempotent" });
      const seen = put.catch((error: unknown) => error);
      // A failed compare leaves no trace in the store, so wait for a later write instead.
      const after = client.put("after", "").catch((error: unknown) => error);
      await expect.poll(() => direct.get("after")).toBeDefined();
      proxy.flow({ replies: "pass" });
      proxy.cut();
      expect(await seen).toMatchObject({ code: "Conflict", outcome: "not-applied", current: { key: "raced" } });
      expect(await after).toMatchObject({ outcome: "unknown" });
      expect((await direct.get("raced"))?.value).toBe("theirs");
    });

    it("reports applied if its results cannot be recovered, and unknown if the history is inconclusive", async () => {
      const { header } = await direct.put("results", "1");
      const guard = cmp.modRevision("results").equal(header.revision);
      const both = [op.put("results", "2"), op.get({ prefix: "results" })];
      const idempotent = { retry: "idempotent" } as const;
      const lost = await withLostResponse("results", () => client.txn({ if: [guard], then: both }, idempotent));
      expect(lost).toMatchObject({ outcome: "applied" });
      const other = {
        if: [cmp.modRevision("guard").equal(0n)],
        then: [op.put("elsewhere", "1"), op.put("guard2", "")],
      };
      proxy.flow({ replies: "swallow" });
      const blind = client.txn(other, idempotent).catch((error: unknown) => error);
      await expect.poll(() => direct.get("elsewhere")).toBeDefined();
      await direct.put("guard", "closed");
      proxy.flow({ replies: "pass" });
      proxy.cut();
      expect(await blind).toMatchObject({ outcome: "unknown" });
    });
  });

  it("reports a black-holed put as unknown at its deadline, and sends the next call to another endpoint", async () => {
    await using second = await startTcpProxy(server.endpoint);
    // With a single attempt, the last put fails if the client tries the black hole first.
    await using both = createClient({ endpoints: proxy.endpoint, routing: "pinned", retry: { maxAttempts: 1 } });
    await both.put("hole", "0");
    both.setEndpoints([proxy.endpoint, second.endpoint]);
    await both.put("hole", "0");
    proxy.flow({ requests: "swallow", replies: "swallow" });
    await expect(both.put("hole", "1", { timeoutMs: 1_100 })).rejects.toMatchObject({
      code: "TimedOut",
      outcome: "unknown",
    });
    await both.put("hole", "2");
    expect((await direct.get("hole"))?.value).toBe("2");
  });
});
