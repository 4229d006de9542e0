/** Tests `put --ttl`, which creates a lease for the key. */
import { expect, it } from "vitest";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { run, pairs } = server;
  it("creates a lease for the key, and leaves no lease if the put fails", async () => {
    await expect(run("put", "k", "v", "--ttl", "90s")).resolves.toEqual(succeeded("OK\n"));
    const { lease = 0n } = (await server.client.get("k")) ?? {};
    expect(await server.client.leases.timeToLive(lease)).toMatchObject({ grantedTtl: 90 });
    await server.client.leases.revoke(lease);
    expect(await pairs()).toEqual([]);
    const failed = { exitCode: 1, stdout: "", stderr: "Error: etcdserver: key is not provided\n" };
    await expect(run("put", "", "v", "--ttl", "90s")).resolves.toEqual(failed);
    expect(await server.client.leases.list()).toEqual([]);
  });
});
