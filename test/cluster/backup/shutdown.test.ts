/** A stopping member leaves all its writes in the backup, or warns. */
import { expect, it, vi } from "vitest";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import { litecd, Member } from "../../support/member.js";
import { BackupFolder, backupState, caughtUp, newRecipient, polling, slowStop, write } from "./backup-folder.js";

const warning = "may not be in the backup";

/** Three members that upload only on request. All know where the backup ends. The leader comes first. */
async function startMembers(cluster: Cluster): Promise<[Member, Member, Member]> {
  await Promise.all(cluster.members.map((member) => member.start()));
  const leader = await settled(cluster);
  await expect.poll(async () => (await backupState(leader, true)).safeRevision).toBe(1n);
  // The first segment does not wait for the interval.
  await write(leader).then(() => backupState(leader, true));
  for (const { endpoint } of cluster.members) {
    const metrics = async () => await (await fetch(`http://${endpoint}/metrics`)).text();
    await expect.poll(metrics).toMatch(/^litecd_backup_safe_timestamp_seconds [1-9]/m);
  }
  return [leader, ...cluster.members.filter((member) => member !== leader)] as [Member, Member, Member];
}

async function createCluster(folder: BackupFolder): Promise<Cluster> {
  const flags = [...folder.flags, ...slowStop, "--backup-interval=10m", await newRecipient()];
  return await Cluster.create({ program: litecd, size: 3, flags });
}

it("stores a follower's writes with and without a leader, and the restarted cluster continues the chain", async () => {
  using folder = new BackupFolder();
  await using cluster = await createCluster(folder);
  const [leader, one, other] = await startMembers(cluster);
  const first = await write(one);
  expect(await one.end("SIGTERM")).toBe(0);
  expect(await folder.survey()).toEqual({ spans: [[1, first]], findings: [] });

  const second = await write(other);
  await leader.end("SIGKILL");
  expect(await other.end("SIGTERM")).toBe(0);
  expect(await folder.survey()).toEqual({ spans: [[1, second]], findings: [] });
  expect(one.log + other.log).not.toContain(warning);

  await Promise.all(cluster.members.map((member) => member.start(["--backup-interval=100ms"])));
  const third = await write(leader);
  await caughtUp(leader);
  expect((await backupState(leader, true)).problems).toEqual([]);
  expect(await folder.survey()).toEqual({ spans: [[1, third]], findings: [] });
});

it.each(["with the leader", "once one of them leads"])(
  "stores every acknowledged write when the followers stop %s",
  async (when) => {
    using folder = new BackupFolder();
    await using cluster = await createCluster(folder);
    const [leader, ...followers] = await startMembers(cluster);
    let [acknowledged, term] = [0, 0];
    const writers = cluster.members.map(async ({ endpoint }) => {
      for (;;) {
        const request = { method: "POST", body: '{"key":"YQ=="}' };
        const response = await fetch(`http://${endpoint}/v3/kv/put`, request);
        const { header } = (await response.json()) as { header?: { revision: string; raft_term: string } };
        acknowledged = Math.max(acknowledged, Number(header?.revision ?? 0));
        term = Math.max(term, Number(header?.raft_term ?? 0));
      }
    });
    // Each writer ends when its member refuses the connection.
    const written = Promise.allSettled(writers);
    await expect.poll(() => acknowledged).toBeGreaterThan(20);
    const oldTerm = term;
    leader.signal("SIGTERM");
    if (when !== "with the leader") await expect.poll(() => term, { interval: 1 }).toBeGreaterThan(oldTerm);
    await Promise.all([leader.gone(), ...followers.map((member) => member.end("SIGTERM")), written]);
    const { spans, findings } = await folder.survey();
    expect([spans.length, findings]).toEqual([1, []]);
    expect(spans[0]?.[1]).toBeGreaterThanOrEqual(acknowledged);
    for (const { log } of cluster.members) expect(log).not.toContain(warning);
  },
);

it("warns during an outage of the store, and completes the backup just after one", async () => {
  using folder = new BackupFolder();
  await using member = await Member.create(litecd, [...folder.flags, ...slowStop]);
  const writeDuringOutage = async () => {
    await member.start();
    await caughtUp(member);
    folder.unmount();
    await write(member);
    await vi.waitFor(async () => expect(await backupState(member)).toMatchObject({ failing: true }), polling);
  };
  await writeDuringOutage();
  expect(await member.end("SIGTERM")).toBe(0);
  expect(member.log).toMatch(/may not be in the backup.*"safe-revision":1,.*cannot write/);
  folder.mount();

  await writeDuringOutage();
  folder.mount();
  await member.end("SIGTERM");
  expect(await folder.survey()).toEqual({ spans: [[1, 3]], findings: [] });
  expect(member.log).not.toContain(warning);
});
