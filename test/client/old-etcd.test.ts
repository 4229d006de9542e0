/**
 * etcd before 3.4.25 can send a requested progress response ahead of the events that it covers. scripts/etcd.mjs installs such a version.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { reportsProgressEarly } from "../../src/client/watch/stream/progress-verification.js";
import { etcdIn } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { type RealEtcd, startRealEtcd } from "../support/real-etcd.js";
import { cacheDirectory } from "../support/settings.js";
import { take, watcherCount } from "./watch/watch-events.js";

/** Several times the 1,000 revisions that etcd sends per batch. */
const count = 4_500;

it("does not trust progress responses from etcd before 3.4.25 and 3.5.8", () => {
  const versions = ["3.4.9", "3.4.24", "3.4.25", "3.5.0-rc.1", "3.5.7", "3.5.8", "3.5.30", "3.6.0", ""];
  expect(versions.filter(reportsProgressEarly)).toEqual(["3.4.9", "3.4.24", "3.5.0-rc.1", "3.5.7"]);
});

describe("an old etcd", () => {
  let server: RealEtcd;
  let proxy: ProxyProcess;
  let direct: EtcdClient;
  let last = 0n;
  beforeAll(async () => {
    server = await startRealEtcd({ program: etcdIn(join(cacheDirectory, "etcd-3.4")) });
    proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${server.endpoint}`]);
    direct = createClient({ endpoints: server.endpoint });
    for (let at = 0; at < count; at += 100) {
      await Promise.all(Array.from({ length: 100 }, (_, index) => direct.put(`p/${at + index}`, "v")));
    }
    last = (await direct.delete("p/0")).header.revision;
  });
  afterAll(async () => {
    await direct.close();
    await Promise.all([proxy.end("SIGKILL"), server.stop()]);
  });

  describe.each(["directly", "through the proxy"])("%s", (route) => {
    const connect = (): EtcdClient => createClient({ endpoints: (route === "directly" ? server : proxy).endpoint });

    it.each([
      [undefined, count + 1],
      ["delete", 1],
    ] as const)("reports progress only after the events that it covers (only: %s)", async (only, expected) => {
      await using client = connect();
      const watch = client.watch({ prefix: "p/" }, { from: 1, only, highWaterMark: 2 * count });
      await expect.poll(() => watch.requestProgress()).toBeGreaterThanOrEqual(last);
      await watch.close();
      expect(await take(watch.events(), Infinity)).toHaveLength(expected);
    });

    it("returns the whole history of a deleted key", async () => {
      await using client = connect();
      expect(await take(client.history("p/0"), Infinity)).toMatchObject([{ type: "put" }, { type: "delete" }]);
    });

    it("serves linearizable reads from a new cache, also after writes outside its range", async () => {
      await using client = connect();
      for (const value of ["1", "2", "3"]) {
        await using cache = await createCache(client, { prefix: "c/" });
        await direct.put("c/k", value);
        await direct.put("elsewhere", value);
        expect(await cache.get("c/k")).toMatchObject({ value });
      }
    });
  });

  it("has no watchers left afterwards", async () => {
    await expect.poll(() => watcherCount(server)).toBe(0);
  });
});
