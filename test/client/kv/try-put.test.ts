/** `tryPut`: a conditional put that reports a failed condition in its result. */
import { expect, expectTypeOf, it } from "vitest";
import { type EtcdClient, json, type KeyValue } from "../../../src/client/index.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { hourMs } from "../../support/timing.js";
import { afterResponse } from "../after-response.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

onTargets("tryPut", (target) => {
  let server: RealEtcd;
  let client: EtcdClient;
  let proxy: TcpProxy;
  let proxied: EtcdClient;
  withServer(target, (started) => ({ server, client } = started));
  withProxy(
    () => server,
    (started) => ({ proxy, client: proxied } = started),
  );

  it("writes an unchanged key, and otherwise returns the decoded current entry", async () => {
    const view = client.namespace("view/").as(json<number>());
    const ifRevision = (await view.tryPut("a", 1, { ifAbsent: true })).header.revision;
    expect(await view.tryPut("a", 2, { ifRevision, previous: true })).toMatchObject({
      succeeded: true,
      previous: { value: 1 },
    });
    const stale = await view.tryPut("a", 3, { ifRevision });
    expect(stale).toMatchObject({ succeeded: false, current: { key: "a", value: 2, modRevision: ifRevision + 1n } });
    if (!stale.succeeded) expectTypeOf(stale.current).toEqualTypeOf<KeyValue<number> | undefined>();
    await view.delete("a");
    expect(await view.tryPut("a", 4, { ifRevision })).toMatchObject({ succeeded: false, current: undefined });
    expect(await view.tryPut("a", 5, { ifRevision: 0n })).toMatchObject({ succeeded: true });
  });

  it("lets one of many callers create a key, and keeps only that caller's lease", async () => {
    const options = { ifAbsent: true, ttl: 600, timeoutMs: hourMs } as const;
    const results = await Promise.all(Array.from({ length: 100 }, (_, at) => client.tryPut("owner", `${at}`, options)));
    const owner = await client.get("owner");
    expect(results.flatMap(({ succeeded }, at) => (succeeded ? `${at}` : []))).toEqual([owner?.value]);
    expect(await client.leases.list()).toEqual([owner?.lease]);
  });

  it("rejects with an unknown outcome if the response is lost", async () => {
    using _ = afterResponse("LeaseGrant", async () => proxy.flow({ replies: "swallow" }));
    const attempt = proxied.tryPut("lost", "1", { ifAbsent: true, ttl: 600, timeoutMs: hourMs });
    await expect.poll(() => client.count("lost"), { timeout: 20_000 }).toBe(1);
    proxy.cut();
    proxy.flow({ replies: "pass" });
    await expect(attempt).rejects.toMatchObject({ outcome: "unknown" });
  });

  it("refuses a missing or contradictory condition, and unknown options", async () => {
    for (const options of [undefined, {}, { ifRevision: undefined }, { ifAbsent: false }])
      await expect(client.tryPut("refused", "1", options as never)).rejects.toThrow("needs a condition");
    // @ts-expect-error -- the conditions are mutually exclusive
    await expect(client.tryPut("refused", "1", { ifAbsent: true, ifRevision: 1n })).rejects.toThrow(TypeError);
    await expect(client.tryPut("refused", "1", { ifAbsent: true, ifValue: "0" } as never)).rejects.toThrow("no option");
    expect(await client.count("refused")).toBe(0);
  });
});
