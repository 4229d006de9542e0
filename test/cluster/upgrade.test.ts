/** A rolling upgrade to the next minor version and back, under load: every write succeeds, and no watch misses a change. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, it, vi } from "vitest";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { litectl, type Member } from "../support/member.js";
import { leaderAmong, withClient } from "./member-requests.js";
import { buildNextVersion } from "./next-version.js";
import { Load, polling, replace, shortLog, start, writePastLogRetention } from "./rolling-upgrade.js";

/**
 * Returns each member's cluster version, its storage version and whether a downgrade is in progress. A member reports its own release's
 * version as 3.7 and the previous release's as 3.6.
 */
function versions(members: readonly Member[]): Promise<readonly unknown[]> {
  return Promise.all(
    members.map(async (member) => {
      const reply = await fetch(`http://${member.endpoint}/version`);
      const { etcdcluster, storage } = (await reply.json()) as Record<string, string>;
      const { downgradeInfo } = await withClient(member, (t) => t.status());
      return [etcdcluster, storage, downgradeInfo?.enabled];
    }),
  );
}

function waitForVersions(members: readonly Member[], wanted: readonly unknown[]): Promise<void> {
  return vi.waitFor(async () => expect(await versions(members)).toEqual(members.map(() => wanted)), polling);
}

onLitecdCluster("A rolling upgrade", ({ program, flags }) => {
  it("goes to the next minor version and back while clients write and watch", { timeout: 300_000 }, async () => {
    await using next = await buildNextVersion();
    const own = [...quickTicks, ...shortLog, "--downgrade-check-time=300ms"];
    await using cluster = await Cluster.start({ program, size: 3, flags: [...flags, ...own] });
    const { members } = cluster;
    await using load = new Load({ endpoints: cluster.endpoints });
    await waitForVersions(members, ["3.7.0", "3.7.0", false]);

    const [first, second, last] = [cluster.member(1), cluster.member(2), cluster.member(3)];
    await replace(first, next);
    await replace(second, next);
    await waitForVersions([last], ["3.7.0", "3.7.0", false]);
    await waitForVersions([first, second], ["3.6.0", "3.6.0", false]);
    // A newer leader brings an older member up to date.
    await last.end("SIGTERM");
    await writePastLogRetention(load);
    expect([first, second]).toContain(await leaderAmong([first, second]));
    await start(last);
    await vi.waitFor(() => expect(last.log).toContain("installed a snapshot"), polling);
    await replace(last, next);
    await waitForVersions(members, ["3.7.0", "3.7.0", false]);

    const enabled = promisify(execFile)(litectl.command, [
      ...litectl.args,
      "--endpoints",
      first.endpoint,
      "downgrade",
      "enable",
      "3.6",
    ]);
    expect((await enabled).stdout).toBe("Downgrade enable success, cluster version 3.7\n");
    await waitForVersions(members, ["3.6.0", "3.6.0", true]);
    for (const member of members) await replace(member, program);
    await waitForVersions(members, ["3.7.0", "3.7.0", false]);

    await load.more(20);
    await load.end();
    const hashes = await Promise.all(members.map((member) => withClient(member, (t) => t.hashKv())));
    expect(new Set(hashes.map(({ hash }) => hash)).size).toBe(1);
  });
});
