/** After a restore, etcd blocks every request whose simple token was issued after the backup. */

import { renameSync, rmSync } from "node:fs";
import { expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { createClient } from "../../src/client/index.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { copyAsDiskImage } from "../support/files/disk-image.js";
import { create, startProxyFixture } from "./fixture.js";

const auth = { username: "root", password: "secret" };

onClusterTargets("a token that is newer than the restored backup", (target) => {
  it("ends its watch at the proxy, and is replaced by the SDK", async () => {
    await using fixture = await startProxyFixture(target);
    const { member, direct } = fixture;
    await fixture.put("c/a", "restored");
    await direct.userAdd({ name: "root", password: auth.password });
    await direct.userGrantRole({ user: "root", role: "root" });
    await direct.authEnable({});
    await member.stop();
    const backup = `${member.dataDir}.backup`;
    copyAsDiskImage(member.dataDir, backup);
    await member.start();
    await using writer = createClient({ endpoints: member.endpoint, auth });
    // Write more log entries than the logins after the restore will add.
    for (let count = 0; count < 50; count++) await writer.put("c/a", "lost");

    await using directClient = createClient({ endpoints: member.endpoint, auth });
    await using proxiedClient = createClient({ endpoints: fixture.proxy.endpoint, auth });
    await using directCache = await createCache(directClient, { prefix: "c/" });
    await using proxiedCache = await createCache(proxiedClient, { prefix: "c/" });
    await using caller = createClient({ endpoints: member.endpoint, auth });
    await caller.get("c/a");
    const { token } = await fixture.client.authenticate({ name: "root", password: auth.password });
    const stream = fixture.client.watch({ metadata: { token } });
    await create(stream, "w/");

    await member.stop();
    rmSync(member.dataDir, { recursive: true });
    renameSync(backup, member.dataDir);
    await member.start();

    const longTimeout = { timeout: 40_000 };
    await expect.poll(() => caller.put("other", "v", { timeoutMs: 1_000 }), longTimeout).toBeDefined();
    await expect(stream.next()).rejects.toThrow("the watch cannot continue");
    for (const cache of [directCache, proxiedCache])
      await expect.poll(() => cache.peekList().kvs.map(({ value }) => value), longTimeout).toEqual(["restored"]);
  });
});
