/**
 * Members with matching IDs but different data: restored from different snapshots, split by --force-new-cluster, or first started as
 * single-member clusters.
 */
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from "vitest";
import { restoreBackupToDirectory, restoreBackupToFile } from "../../src/server/offline/index.js";
import { restoreSnapshot } from "../../src/server/offline/snapshot-restore.js";
import { BackupFixture } from "../server/offline/backup/backup-fixture.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { litectl, Member } from "../support/member.js";
import { leaderAmong, withClient } from "./member-requests.js";

const force = ["--force-new-cluster"];
const mismatch = "the members started from different data";
const key = Buffer.from("key");

const newMember = (cluster: Cluster, member: Member) => ({
  dataDir: member.dataDir,
  walDir: undefined,
  initialCluster: cluster.members.map(({ name, peerUrl }) => ({ name, peerUrls: [peerUrl] })),
  name: member.name,
  clusterToken: "etcd-cluster",
});

onLitecdCluster("Separate histories", ({ program, flags: baseFlags }) => {
  const flags = [...baseFlags, ...quickTicks, "--strict-reconfig-check=false"];
  const open: Cluster[] = [];
  afterEach(() => Promise.all(open.splice(0).map((cluster) => cluster.dispose())));

  async function created(size: number): Promise<Cluster> {
    const cluster = await Cluster.create({ program, size, flags });
    open.push(cluster);
    return cluster;
  }

  async function started(size: number): Promise<Cluster> {
    const cluster = await created(size);
    await Promise.all(cluster.members.map((member) => member.start()));
    return cluster;
  }

  async function saveSnapshot(path: string, value: string): Promise<void> {
    await using source = await Member.create(program, baseFlags);
    await source.start();
    await put(source, value);
    await promisify(execFile)(litectl.command, [
      ...litectl.args,
      "--endpoints",
      source.endpoint,
      "snapshot",
      "save",
      path,
    ]);
  }

  describe("a restore", () => {
    let folder: string;
    beforeAll(async () => {
      folder = await mkdtemp(join(tmpdir(), "litecd-snapshots-"));
      // Equal revisions, different values.
      await Promise.all(["a", "b"].map((value) => saveSnapshot(join(folder, value), value)));
    });
    afterAll(() => rm(folder, { recursive: true, force: true }));

    async function restore(cluster: Cluster, member: Member, snapshot: string): Promise<void> {
      await rm(member.dataDir, { recursive: true, force: true });
      await restoreSnapshot({
        snapshot: join(folder, snapshot),
        ...newMember(cluster, member),
        hashCheck: "check",
        bumpRevision: 0n,
      });
    }

    it("forms a cluster from a continuous backup, and tells a member that came from its snapshot file why it is refused", async () => {
      using backup = await BackupFixture.create();
      await backup.writer.newLeader().snapshot("base");
      await backup.writer.put("key", "a").ship();
      const request = { ...backup.request(), bump: () => 10n };
      const cluster = await created(3);
      const [first, second, odd] = [cluster.member(1), cluster.member(2), cluster.member(3)];
      for (const member of [first, second]) await restoreBackupToDirectory(request, newMember(cluster, member));
      await Promise.all([first.start(), second.start()]);
      expect(await get(second)).toBe("a");
      await restoreBackupToFile(request, join(folder, "from-backup"));
      await restore(cluster, odd, "from-backup");
      odd.launch();
      await waitForLog(odd, "restore every member with the same command");
      expect(odd.log).toContain("backup-rev2-bump10-");
    });

    it("keeps out a member with a different snapshot or no snapshot until it is restored like the others", async () => {
      const cluster = await created(3);
      const [first, second, odd] = [cluster.member(1), cluster.member(2), cluster.member(3)];
      for (const member of [first, second]) await restore(cluster, member, "a");
      await Promise.all([first.start(), second.start()]);
      for (const origin of ["empty", "snapshot-rev2-"]) {
        if (origin !== "empty") await restore(cluster, odd, "b");
        odd.launch();
        await Promise.all([waitForLog(odd, mismatch), waitForLog(first, `has origin ${origin}`)]);
        expect(odd.log).toContain("restore every member from the same snapshot");
        expect(await get(second)).toBe("a");
        await odd.stop();
        expect(odd.log).not.toMatch(/ready to serve|connected to peer/);
      }
      await restore(cluster, odd, "a");
      await odd.start();
      expect(await get(odd)).toBe("a");
      expect(odd.log).not.toContain("is ignored");
    });

    it("accepts a member without a recorded origin, and passes the origin on to a member that joins", async () => {
      const cluster = await created(2);
      for (const member of cluster.members) await restore(cluster, member, "a");
      await rm(originFile(cluster.member(2)));
      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.member(1).stop();
      await cluster.member(1).start();
      const joiner = await cluster.prepare("m3");
      await add(cluster.member(1), joiner);
      // Only the member with the origin responds to the joiner.
      cluster.member(2).signal("SIGSTOP");
      joiner.launch();
      await waitForLog(joiner, "connected to peer");
      cluster.member(2).signal("SIGCONT");
      await joiner.ready();
      expect(await get(joiner)).toBe("a");
      expect(await readFile(originFile(joiner), "utf8")).toBe(await readFile(originFile(cluster.member(1)), "utf8"));
    });
  });

  describe("--force-new-cluster", () => {
    it("is ignored with a warning on repeated starts, until the member has started once without it", async () => {
      const cluster = await started(1);
      const first = cluster.member(1);
      await first.stop();
      await first.start(force);
      const second = await cluster.prepare("m2");
      await add(first, second);
      await second.start();
      // With both members down, only the record that the flag was used protects the cluster.
      await Promise.all([first.stop(), second.stop()]);
      first.launch(force);
      await waitForLog(first, "ignoring --force-new-cluster");
      await Promise.all([second.start(), first.ready()]);
      expect(await memberCount(first)).toBe(2);
      expect(first.log + second.log).not.toContain("is ignored");
      await Promise.all([first.stop(), second.stop()]);
      first.launch();
      await waitForLog(first, "failed to connect to peer");
      await first.stop();
      await first.start(force);
      expect(await memberCount(first)).toBe(1);
    });

    it("counts as used when it was given at the very first start", async () => {
      const member = (await created(1)).member(1);
      await member.start(force);
      await member.stop();
      await member.start(force);
      expect(member.log).toContain("ignoring --force-new-cluster");
    });

    it("is refused while the others have a quorum, and works once they have lost it", async () => {
      const cluster = await started(3);
      const [first, second, third] = [cluster.member(1), cluster.member(2), cluster.member(3)];
      await first.end("SIGTERM");
      first.launch(force);
      expect(await first.gone()).toBe(2);
      expect(first.log).toMatch(/refusing --force-new-cluster.*m2 \(http.*Remove the flag/);
      await put(await leaderAmong([second, third]), "still there");
      await third.stop();
      first.launch(force);
      expect(await first.gone()).toBe(2);
      expect(first.log).toContain(`the member at ${second.peerUrl} has later writes`);
      await first.start([...force, "--accept-loss"]);
      expect(first.log).toContain("is removing members that are still running");
      expect(await memberCount(first)).toBe(1);
      // The second member's log has diverged from the forced member's, so they must not exchange any Raft message.
      expect(await second.gone()).toBe(0);
      expect(first.log).not.toContain("connected to peer");
    });

    it("counts members that were added while this one was down, and keeps them out after it has taken effect", async () => {
      const cluster = await started(3);
      const [first, second, third] = [cluster.member(1), cluster.member(2), cluster.member(3)];
      await first.end("SIGTERM");
      const leader = await leaderAmong([second, third]);
      const late = await cluster.prepare("m4");
      const { member } = await add(leader, late, { isLearner: true });
      await late.start();
      await vi.waitFor(() => withClient(leader, (t) => t.memberPromote({ ID: member?.ID ?? 0n })), { timeout: 15_000 });
      first.launch(force);
      expect(await first.gone()).toBe(2);
      expect(first.log).toContain("m4 (http");
      await Promise.all([second.stop(), third.stop(), late.stop()]);
      await first.start(force);
      for (const record of ['{"origin":"empty"}', "{}"]) {
        await writeFile(originFile(late), record);
        late.launch();
        await waitForLog(late, "--force-new-cluster has split the cluster");
        await late.stop();
      }
      expect(first.log).not.toContain("connected to peer");
      await put(first, "alone");
    });
  });

  it("warns when the cluster flags do not match the cluster in the data directory", async () => {
    const cluster = await created(3);
    const member = cluster.member(1);
    await member.start([
      "--initial-cluster=m1=http://localhost:2380",
      "--initial-advertise-peer-urls=http://localhost:2380",
    ]);
    expect(member.log).not.toContain("is ignored");
    await member.stop();
    await member.start();
    expect(member.log).toMatch(/"warn".*--initial-cluster is ignored.*m2=http.*empty --data-dir/);
    expect(member.log).toContain("--initial-advertise-peer-urls has changed");
  });
});

function originFile(member: Member): string {
  return join(member.dataDir, "member", "origin.json");
}

function add(to: Member, { peerUrl }: Member, { isLearner = false } = {}) {
  const call = () => withClient(to, (t) => t.memberAdd({ peerURLs: [peerUrl], isLearner }));
  return vi.waitFor(call, { timeout: 15_000, interval: 100 });
}

async function put(member: Member, value: string): Promise<void> {
  await withClient(member, (t) => t.put({ key, value: Buffer.from(value) }));
}

async function get(member: Member): Promise<string> {
  return Buffer.from((await withClient(member, (t) => t.range({ key }))).kvs[0]?.value ?? []).toString();
}

async function memberCount(member: Member): Promise<number> {
  return (await withClient(member, (t) => t.memberList())).members.length;
}

async function waitForLog(member: Member, text: string): Promise<void> {
  await vi.waitFor(() => expect(member.log).toContain(text), { timeout: 15_000, interval: 20 });
}
