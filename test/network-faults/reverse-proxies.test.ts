/** The SDK and a cluster with a reverse proxy between them. Each proxy closes connections and streams differently. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { cmp, createClient, type EtcdClient, op } from "../../src/client/index.js";
import { eventKey, take } from "../client/watch/watch-events.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { residentLitecd } from "../support/member.js";
import { isInPath } from "../support/programs.js";
import { cancelledCount, concurrentCallers, expectCancellationIsolated, numbersTo } from "./mass-cancellation.js";
import { Proxy, proxyKinds } from "./reverse-proxies.js";

const large = "0123456789abcdefg".repeat(60_000);

describe("the SDK behind", () => {
  let cluster: Cluster;

  beforeAll(async () => {
    cluster = await Cluster.start({ program: residentLitecd, size: 3, flags: ["--unsafe-no-fsync", ...quickTicks] });
  });

  afterAll(() => cluster.dispose());

  for (const kind of proxyKinds) {
    const prefixed = (name: string): string => `${kind.name}/${name}`;
    const isAvailable = isInPath(kind.program);
    const title = isAvailable ? kind.name : `${kind.name} (skipped: ${kind.program} is not in the PATH)`;
    describe.skipIf(!isAvailable)(title, () => {
      let proxy: Proxy;
      let client: EtcdClient;

      beforeAll(async () => {
        proxy = await Proxy.open(kind, cluster.endpoints);
        client = createClient({ endpoints: proxy.endpoint });
      });

      afterAll(async () => {
        await client.close();
        await proxy[Symbol.asyncDispose]();
      });

      it("handles puts, transactions, leases and large values", async () => {
        await client.put(prefixed("large"), large);
        expect((await client.get(prefixed("large")))?.value === large).toBe(true);
        const create = { if: [cmp.version(prefixed("a")).equal(0n)], then: [op.put(prefixed("a"), "x")] };
        expect((await client.txn(create)).succeeded).toBe(true);
        expect((await client.txn(create)).succeeded).toBe(false);
        const lease = await client.leases.grant(60);
        await client.put(prefixed("leased"), "x", { lease });
        expect(await lease.refresh()).toBe(60);
        await lease.revoke();
        expect(await client.get(prefixed("leased"))).toBe(undefined);
        await expect(client.put("", "x")).rejects.toMatchObject({ code: "EmptyKey" });
      });

      it("applies each of 3000 writes from 50 callers exactly once", async () => {
        const writing = numbersTo(50).map(async (writer) => {
          for (const at of numbersTo(60)) await client.put(prefixed(`many/${writer}-${at}`), "x");
        });
        await Promise.all(writing);
        const { kvs } = await client.list({ prefix: prefixed("many/") });
        expect(kvs.length).toBe(3_000);
        expect(kvs.filter(({ version }) => version !== 1)).toEqual([]);
      });

      it(`${concurrentCallers} callers lose no calls while another cancels ${cancelledCount}`, async () => {
        await expectCancellationIsolated(client, prefixed("storm"));
      });

      it("resumes a watch when the proxy restarts", async () => {
        await using watch = client.watch({ prefix: prefixed("seen/") });
        await watch.started;
        await using direct = createClient({ endpoints: cluster.endpoints });
        await direct.put(prefixed("seen/1"), "x");
        expect((await take(watch.events(), 1)).map(eventKey)).toEqual([prefixed("seen/1")]);
        await proxy.kill();
        await direct.put(prefixed("seen/2"), "x");
        await proxy.start();
        await direct.put(prefixed("seen/3"), "x");
        expect((await take(watch.events(), 2)).map(eventKey)).toEqual([prefixed("seen/2"), prefixed("seen/3")]);
      });

      it("resumes a watch when the proxy closes idle streams", async () => {
        await using shortTimeoutProxy = await Proxy.open(kind, cluster.endpoints, 1);
        await using watchClient = createClient({ endpoints: shortTimeoutProxy.endpoint });
        const before = await watchCount(cluster);
        await using watch = watchClient.watch({ prefix: prefixed("late/") });
        await watch.started;
        await expect.poll(() => watchCount(cluster)).toBeGreaterThan(before + 1);
        for (const at of numbersTo(3)) await client.put(prefixed(`late/${at}`), "x");
        expect((await take(watch.events(), 3)).map(eventKey)).toEqual(numbersTo(3).map((at) => prefixed(`late/${at}`)));
      });
    });
  }
});

/** Returns the total number of watch streams that the members have started. */
async function watchCount({ endpoints }: Cluster): Promise<number> {
  const texts = await Promise.all(
    endpoints.map(async (endpoint) => (await fetch(`http://${endpoint}/metrics`)).text()),
  );
  const counts = texts.map((text) => /^grpc_server_started_total\{.*grpc_method="Watch".*\} (\d+)$/m.exec(text)?.[1]);
  return counts.reduce((sum, count) => sum + Number(count), 0);
}
