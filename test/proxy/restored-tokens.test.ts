/** After a restore, etcd blocks every request whose simple token was issued after the backup. */
import { cpSync, renameSync, rmSync } from "node:fs";
import { expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { createClient } from "../../src/client/index.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { create, startStage } from "./stage.js";

const auth = { username: "root", password: "secret" };

onClusterTargets("a token that is newer than the restored backup", (target) => {
  it("ends its watch at the proxy, and is replaced by the SDK", async () => {
    await using stage = await startStage(target);
    const { member, direct } = stage;
    await stage.put("c/a", "restored");
    await direct.userAdd({ name: "root", password: auth.password });
    await direct.userGrantRole({ user: "root", role: "root" });
    await direct.authEnable({});
    await member.stop();
    const backup = `${member.dataDir}.backup`;
    cpSync(member.dataDir, backup, { recursive: true });
    await member.start();
    await using writer = createClient({ endpoints: member.endpoint, auth });
    // Write more log entries than the logins after the restore will add.
    for (let count = 0; count < 50; count++) await writer.put("c/a", "lost");

    await using near = createClient({ endpoints: member.endpoint, auth });
    await using far = createClient({ endpoints: stage.proxy.endpoint, auth });
    await using nearCache = await createCache(near, { prefix: "c/" });
    await using farCache = await createCache(far, { prefix: "c/" });
    await using caller = createClient({ endpoints: member.endpoint, auth });
    await caller.get("c/a");
    const { token } = await stage.client.authenticate({ name: "root", password: auth.password });
    const stream = stage.client.watch({ metadata: { token } });
    await create(stream, "w/");

    await member.stop();
    rmSync(member.dataDir, { recursive: true });
    renameSync(backup, member.dataDir);
    await member.start();

    const patiently = { timeout: 40_000 };
    await expect.poll(() => caller.put("other", "v", { timeoutMs: 1_000 }), patiently).toBeDefined();
    await expect(stream.next()).rejects.toThrow("the watch cannot continue");
    for (const cache of [nearCache, farCache])
      await expect.poll(() => cache.peekList().kvs.map(({ value }) => value), patiently).toEqual(["restored"]);
  });
});
