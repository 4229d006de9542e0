/** The snapshot agent on a member that has a leader but has not applied the latest writes. */
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import { litecd, litectl } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { compiler, SlowDisk } from "../../support/slow-disk.js";

const canPreload = process.platform === "linux" && isInstalled(compiler);

it.skipIf(!canPreload)("the agent keeps its backup when the member lags behind", async () => {
  const disk = await SlowDisk.create();
  onTestFinished(() => disk.dispose());
  await using cluster = await Cluster.start({ program: disk.wrap(litecd), size: 3, flags: [] });
  const leader = await settled(cluster);
  const follower = cluster.members.find((member) => member !== leader)!;
  const backups = join(leader.dataDir, "backups");
  const agent = (endpoint: string, ...flags: string[]) => {
    const argv = ["--endpoints", endpoint, ...flags, "snapshot", "agent", "--once", "--keep=1", backups];
    return spawnSync(litectl.command, [...litectl.args, ...argv], { encoding: "utf8" });
  };
  try {
    await disk.delay(follower.pid!, 60_000);
    await using client = createClient({ endpoints: leader.endpoint });
    await client.put("key", "value");
    expect(agent(leader.endpoint)).toMatchObject({ status: 0 });
    const saved = readdirSync(backups);
    expect(agent(follower.endpoint, "--command-timeout=3s")).toMatchObject({
      status: 5,
      stdout: expect.stringContaining("may lack the latest writes"),
    });
    expect(readdirSync(backups)).toEqual(saved);
  } finally {
    await follower.end("SIGKILL");
  }
});
