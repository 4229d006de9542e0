/** The lifecycle of a cluster of processes: bootstrap, restarts, leader failure, data loss, joining and disaster recovery. */
import { readdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { freePorts } from "../support/free-ports.js";
import type { Member } from "../support/member.js";
import { leaderAmong, withClient } from "./member-requests.js";

const value = Buffer.from("v");

onLitecdCluster("A cluster of processes", ({ program, flags: baseFlags }) => {
  const flags = [...baseFlags, ...quickTicks];
  const open: Cluster[] = [];

  afterEach(async () => {
    await Promise.all(open.splice(0).map((cluster) => cluster.dispose()));
  });

  function tracked(cluster: Cluster): Cluster {
    open.push(cluster);
    return cluster;
  }

  const createCluster = async (size: number, more: readonly string[] = []): Promise<Cluster> =>
    tracked(await Cluster.create({ program, size, flags: [...flags, ...more] }));
  const startCluster = async (size: number): Promise<Cluster> => tracked(await Cluster.start({ program, size, flags }));

  it("bootstraps as its members start one by one, and serves nothing before it has a quorum", async () => {
    const cluster = await createCluster(3);
    const [first, second, third] = [cluster.member(1), cluster.member(2), cluster.member(3)];
    first.launch();
    await waitForLog(first, "failed to get the member list from a peer");
    await waitForLog(first, "failed to connect to peer");
    await expect(withClient(first, (t) => t.status({}, { timeoutMs: 300 }))).rejects.toMatchObject({ code: 4 });
    second.launch();
    await Promise.all([first.ready(), second.ready()]);
    await withClient(first, (t) => t.put({ key: Buffer.from("early"), value }));
    await third.start();
    await withClient(third, async (t) => {
      expect((await t.range({ key: Buffer.from("early") })).count).toBe(1n);
      expect((await t.memberList()).members.map(({ name }) => name).toSorted()).toEqual(["m1", "m2", "m3"]);
    });
  });

  it("lets a member that is waiting for its peers exit cleanly on SIGTERM", async () => {
    const cluster = await createCluster(3);
    const [metricsPort] = await freePorts(1);
    cluster.member(1).launch([`--listen-metrics-urls=http://127.0.0.1:${metricsPort}`]);
    await waitForLog(cluster.member(1), "failed to connect to peer");
    // Health and metrics are served before there is a leader.
    const health = await fetch(`http://127.0.0.1:${metricsPort}/health`);
    expect([health.status, await health.text()]).toEqual([503, expect.stringContaining("RAFT NO LEADER")]);
    expect(await cluster.member(1).end("SIGTERM")).toBe(0);
  });

  it("keeps every acknowledged write through a rolling restart and a leader crash", async () => {
    const cluster = await startCluster(3);
    const written: string[] = [];
    const write = async (member: Member, name: string): Promise<void> => {
      await vi.waitFor(() => withClient(member, (t) => t.put({ key: Buffer.from(name), value })), { timeout: 15_000 });
      written.push(name);
    };
    for (const [at, member] of cluster.members.entries()) {
      expect(await member.end("SIGTERM")).toBe(0);
      await write(cluster.members[(at + 1) % 3] ?? member, `without-${member.name}`);
      await member.start();
      await write(member, `again-${member.name}`);
    }
    const leader = await leaderAmong(cluster.members);
    const others = cluster.members.filter((member) => member !== leader);
    await leader.end("SIGKILL");
    for (const member of others) await write(member, `orphan-${member.name}`);
    await leader.start();
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    // Once a member has data, it ignores the --initial-cluster flags.
    const wrongFlags = ["--initial-cluster=x=http://127.0.0.1:1", "--initial-cluster-token=other"];
    await Promise.all(cluster.members.map((member) => member.start(wrongFlags)));
    for (const member of cluster.members) {
      const { kvs } = await withClient(member, (t) => t.range({ key: Buffer.from("\0"), rangeEnd: Buffer.from("\0") }));
      expect(kvs.map(({ key }) => Buffer.from(key).toString())).toEqual(written.toSorted());
    }
  });

  it("refuses a member that lost its data, whether it tries to bootstrap or to join", async () => {
    const cluster = await startCluster(3);
    const wiped = cluster.member(2);
    await wiped.end("SIGKILL");
    await rm(wiped.dataDir, { recursive: true });
    for (const more of [[], ["--initial-cluster-state=existing"]]) {
      wiped.launch(more);
      expect(await wiped.gone()).toBe(1);
      expect(wiped.log).toMatch(/member [0-9a-f]+ has already been bootstrapped/);
      expect(readdirSync(join(wiped.dataDir, "member"))).toEqual(["emptied"]);
    }
  });

  it("refuses to start if the peer port is in use, and logs why", async () => {
    const cluster = await startCluster(1);
    const [other] = (await createCluster(1)).members;
    other?.launch([`--listen-peer-urls=${cluster.member(1).peerUrl}`]);
    expect(await other?.gone()).toBe(1);
    expect(other?.log).toMatch(/EADDRINUSE: address already in use 127\.0\.0\.1:\d+/);
  });

  it("refuses a joining member whose --initial-cluster does not match the membership", async () => {
    const cluster = await startCluster(1);
    const outsider = await cluster.prepare("stranger", cluster.members.slice(0, 1));
    outsider.launch();
    expect(await outsider.gone()).toBe(1);
    expect(outsider.log).toContain("error validating peerURLs: member count is unequal");
    const lost = await cluster.prepare("lost", []);
    lost.launch();
    expect(await lost.gone()).toBe(1);
    expect(lost.log).toContain("could not retrieve cluster information from the given URLs");
    const { members } = await withClient(cluster.member(1), (t) => t.memberAdd({ peerURLs: ["http://127.0.0.1:9"] }));
    expect(members).toHaveLength(2);
    outsider.launch();
    expect(await outsider.gone()).toBe(1);
    expect(outsider.log).toMatch(/no match found for existing member \([0-9a-f]+, http:\/\/127\.0\.0\.1:9\)/);
  });

  it("keeps clusters with different tokens apart", async () => {
    const cluster = await createCluster(2);
    cluster.member(1).launch(["--initial-cluster-token=one"]);
    cluster.member(2).launch(["--initial-cluster-token=two"]);
    await waitForLog(cluster.member(1), "rejected a peer connection");
    await waitForLog(cluster.member(2), "rejected a peer connection");
    expect(await Promise.all(cluster.members.map((member) => member.end("SIGTERM")))).toEqual([0, 0]);
  });

  it("continues as a single member when a survivor starts with --force-new-cluster", async () => {
    const cluster = await startCluster(3);
    const survivor = cluster.member(2);
    await withClient(survivor, (t) => t.put({ key: Buffer.from("kept"), value }));
    const { header: before } = await withClient(survivor, (t) => t.memberList());
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    await survivor.start(["--force-new-cluster"]);
    await withClient(survivor, async (t) => {
      const { header, members } = await t.memberList();
      expect(members.map(({ name }) => name)).toEqual(["m2"]);
      expect(header?.clusterId).toBe(before?.clusterId);
      expect((await t.range({ key: Buffer.from("kept") })).count).toBe(1n);
      await t.put({ key: Buffer.from("alone"), value });
    });
    // A dropped member restarts and finds that it was removed.
    const dropped = cluster.member(1);
    dropped.launch();
    expect(await dropped.gone()).toBe(0);
    expect(dropped.log).toContain("the member has been permanently removed from the cluster");
    await survivor.end("SIGTERM");
    await survivor.start();
    await withClient(survivor, async (t) => expect((await t.memberList()).members).toHaveLength(1));
  });
});

/** Waits until the member's log contains the text. */
async function waitForLog(member: Member, text: string): Promise<void> {
  await vi.waitFor(() => expect(member.log).toContain(text), { timeout: 15_000, interval: 20 });
}
