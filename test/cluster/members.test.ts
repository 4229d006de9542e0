/**
 * Membership changes on a running cluster, made with the real etcdctl: members are added as learners, promoted, made leader, given new URLs
 * and removed while the cluster serves requests. The tests share one cluster and depend on their order.
 */

import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { status } from "../../proto/status.js";
import { scrape } from "../server/metrics/scrape.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import { incompressible } from "../support/incompressible.js";
import type { Member } from "../support/member.js";
import { etcdctl, retryEtcdctl } from "./etcdctl.js";
import { asRpcError, errorDetails, leaderAmong, withClient } from "./member-requests.js";

const everything = { key: Buffer.from("\0"), rangeEnd: Buffer.from("\0") };
const quota = "--quota-backend-bytes=3000000";

onLitecdCluster("A cluster whose membership changes", ({ program, flags }) => {
  let cluster: Cluster;
  let initialEndpoints: readonly string[];
  let newcomer: Member;

  beforeAll(async () => {
    cluster = await Cluster.start({ program, size: 3, flags: [...flags, ...quickTicks, quota] });
    initialEndpoints = cluster.endpoints;
  });

  afterAll(() => cluster?.dispose());

  async function hexMemberId(member: Member): Promise<string> {
    const { members } = JSON.parse(await retryEtcdctl(initialEndpoints, "member", "list", "-w", "json")) as {
      members: { ID: bigint; peerURLs: string[] }[];
    };
    const index = members.findIndex(({ peerURLs }) => peerURLs.includes(member.peerUrl));
    // JSON numbers lose the last digits of an ID. The plain list has the IDs in hex, in the same order.
    const lines = (await retryEtcdctl(initialEndpoints, "member", "list")).trimEnd().split("\n");
    return lines[index]?.split(",")[0] ?? "no such member";
  }

  it("refuses a change right after its members have connected", async () => {
    const { code, problem } = await etcdctl(initialEndpoints, "member", "add", "x", "--peer-urls=http://127.0.0.1:1");
    expect([code, problem]).toEqual([1, `Error: ${status.Unhealthy.message}`]);
  });

  it("has one leader, on which all members agree", async () => {
    const table = await retryEtcdctl(initialEndpoints, "endpoint", "status", "--cluster");
    const lines = table.trimEnd().split("\n");
    expect(lines).toHaveLength(3);
    expect(lines.filter((line) => line.includes(", true, false, "))).toHaveLength(1);
    const leaders = await Promise.all(
      cluster.members.map((member) => withClient(member, async (t) => (await t.status()).leader)),
    );
    expect(new Set(leaders).size).toBe(1);
  });

  it("accepts writes on every member and serves them from every member", async () => {
    for (const member of cluster.members) {
      await withClient(member, (t) => t.put({ key: Buffer.from(member.name), value: Buffer.from("here") }));
      for (const reader of cluster.members) {
        const { kvs } = await withClient(reader, (t) => t.range({ key: Buffer.from(member.name) }));
        expect(kvs).toHaveLength(1);
      }
    }
  });

  it("exports metrics of peer traffic", async () => {
    const text = await (await fetch(`http://${cluster.member(1).endpoint}/metrics`)).text();
    const values = (name: string): number[] =>
      [...text.matchAll(new RegExp(`^${name}{[^}]*} (.*)$`, "gm"))].map(([, value]) => Number(value));
    expect(values("etcd_network_active_peers")).toEqual([1, 1]);
    for (const name of ["sent_bytes_total", "received_bytes_total", "round_trip_time_seconds_count"]) {
      const counts = values(`etcd_network_peer_${name}`);
      expect([counts.length, counts.every((count) => count > 0)]).toEqual([2, true]);
    }
    expect(text).toMatch(/^etcd_cluster_version\{cluster_version="3.7"\} 1$/m);
  });

  it("accepts only one learner at a time", async () => {
    newcomer = await cluster.prepare("m4");
    const output = await retryEtcdctl(
      initialEndpoints,
      "member",
      "add",
      "m4",
      `--peer-urls=${newcomer.peerUrl}`,
      "--learner",
    );
    expect(output).toContain(`ETCD_INITIAL_CLUSTER_STATE="existing"`);
    const second = await etcdctl(
      initialEndpoints,
      "member",
      "add",
      "m5",
      "--peer-urls=http://127.0.0.1:1",
      "--learner",
    );
    expect(second.problem).toBe(`Error: ${status.TooManyLearners.message}`);
    const used = await etcdctl(initialEndpoints, "member", "add", "m5", `--peer-urls=${cluster.member(1).peerUrl}`);
    expect(used.problem).toBe(`Error: ${status.PeerURLExist.message}`);
    expect(await retryEtcdctl(initialEndpoints, "member", "list")).toMatch(/, unstarted, , .*, , true/);
  });

  it("does not promote a learner that has not started yet", async () => {
    const { problem } = await etcdctl(initialEndpoints, "member", "promote", await hexMemberId(newcomer));
    expect(problem).toBe(`Error: ${status.LearnerNotReady.message}`);
  });

  it("brings the learner up to date, and the learner serves only status and serializable reads", async () => {
    await newcomer.start();
    await withClient(newcomer, async (t) => {
      expect((await t.range({ ...everything, serializable: true })).count).toBe(3n);
      expect(await t.status()).toMatchObject({ isLearner: true });
      await expect(t.range(everything)).rejects.toMatchObject(asRpcError(status.NotSupportedForLearner));
      await expect(t.put({ key: Buffer.from("a") })).rejects.toMatchObject(asRpcError(status.NotSupportedForLearner));
      await expect(t.memberList()).rejects.toMatchObject(asRpcError(status.NotSupportedForLearner));
    });
    expect((await fetch(`http://${newcomer.endpoint}/health`)).status).toBe(200);
    const ready = await fetch(`http://${newcomer.endpoint}/readyz`);
    expect([ready.status, (await ready.text()).includes("[-]non_learner failed")]).toEqual([503, true]);
  });

  it("keeps a learner a learner when its URLs are updated, and refuses to transfer leadership to it", async () => {
    const id = await hexMemberId(newcomer);
    await retryEtcdctl(initialEndpoints, "member", "update", id, `--peer-urls=${newcomer.peerUrl}`);
    expect(await retryEtcdctl(initialEndpoints, "member", "list")).toMatch(/, started, m4, .*, true/);
    const { problem } = await etcdctl(initialEndpoints, "move-leader", id);
    expect(problem).toContain(status.BadLeaderTransferee.message);
  });

  it("promotes the learner once it is up to date, and refuses a second promotion", async () => {
    const id = await hexMemberId(newcomer);
    await retryEtcdctl(initialEndpoints, "member", "promote", id);
    expect(await retryEtcdctl(initialEndpoints, "member", "list")).toMatch(/, started, m4, .*, false/);
    const { problem } = await etcdctl(initialEndpoints, "member", "promote", id);
    expect(problem).toBe(`Error: ${status.MemberNotLearner.message}`);
    await withClient(newcomer, async (t) => {
      await expect.poll(async () => (await t.status()).isLearner).toBe(false);
      await t.put({ key: Buffer.from("m4"), value: Buffer.from("here") });
      expect((await t.range(everything)).count).toBe(4n);
    });
  });

  it("exports metrics of successful and refused promotions and of the learner's initial snapshot", async () => {
    const scrapes = await Promise.all(cluster.members.map(({ endpoint }) => scrape(endpoint)));
    const counted = (sample: string, labels = {}): number =>
      scrapes.reduce((sum, one) => sum + one.sum(sample, labels), 0);
    expect(counted("etcd_server_learner_promote_successes")).toBe(1);
    for (const { message } of [status.LearnerNotReady, status.MemberNotLearner]) {
      const refusals = counted("etcd_server_learner_promote_failures", { Reason: message });
      expect([message, refusals > 0]).toEqual([message, true]);
    }
    const learned = await scrape(newcomer.endpoint);
    for (const times of ["etcd_snap_db_fsync_duration_seconds", "etcd_snap_db_save_total_duration_seconds"]) {
      const [count, seconds] = [learned.sum(`${times}_count`), learned.sum(`${times}_sum`)];
      expect([times, count > 0, seconds > 0]).toEqual([times, true, true]);
    }
  });

  it("transfers leadership to the requested member, but only if the request goes to the leader", async () => {
    // Any voter may be the leader by now, including the newcomer, so etcdctl needs all endpoints.
    const endpoints = [...initialEndpoints, newcomer.endpoint];
    for (const target of [cluster.member(1), newcomer]) {
      const id = await hexMemberId(target);
      expect(await retryEtcdctl(endpoints, "move-leader", id)).toContain("Leadership transferred from");
      expect(await leaderAmong(cluster.members)).toBe(target);
    }
    await withClient(cluster.member(1), async (t) => {
      const { header } = await t.status();
      await expect(t.moveLeader({ targetID: header?.memberId ?? 0n })).rejects.toMatchObject(
        asRpcError(status.NotLeader),
      );
    });
    await withClient(newcomer, async (t) => {
      await expect(t.moveLeader({ targetID: 99n })).rejects.toMatchObject(asRpcError(status.BadLeaderTransferee));
    });
  });

  it("times out a leadership transfer to an unresponsive member", async () => {
    const paused = cluster.member(3);
    const { header } = await withClient(paused, (t) => t.status());
    paused.signal("SIGSTOP");
    try {
      await withClient(newcomer, async (t) => {
        const moved = t.moveLeader({ targetID: header?.memberId ?? 0n });
        await expect(moved).rejects.toMatchObject(asRpcError(status.LeaderTransferTimeout));
        await t.put({ key: Buffer.from("m4"), value: Buffer.from("still here") });
      });
    } finally {
      paused.signal("SIGCONT");
    }
  });

  it("has the same hash on every member, before and after a compaction and a defragmentation", async () => {
    const hashes = async (): Promise<Set<string>> => {
      const output = await retryEtcdctl(initialEndpoints, "endpoint", "hashkv", "--cluster");
      return new Set(
        output
          .trimEnd()
          .split("\n")
          .map((line) => line.split(", ")[1] ?? ""),
      );
    };
    // When the paused member resumes, it may receive the old transfer request and become leader.
    const revision = await vi.waitFor(
      () => withClient(newcomer, async (t) => (await t.range(everything)).header?.revision ?? 0n),
      { timeout: 15_000 },
    );
    const settled = (): Promise<void> =>
      vi.waitFor(async () => expect((await hashes()).size).toBe(1), { timeout: 15_000 });
    await settled();
    await retryEtcdctl(initialEndpoints, "compaction", "--physical", String(revision));
    for (const member of cluster.members) {
      await withClient(member, async (t) => {
        const old = t.range({ ...everything, revision: revision - 1n });
        await expect(old).rejects.toMatchObject(asRpcError(status.Compacted));
      });
    }
    await settled();
    const output = await retryEtcdctl(initialEndpoints, "defrag", "--cluster");
    expect(output.match(/Finished defragmenting etcd member/g)).toHaveLength(4);
    await settled();
  });

  it("raises the NOSPACE alarm on every member when one exceeds its quota, and recovers once space is freed", async () => {
    const value = incompressible(300_000);
    const full = await vi.waitFor(
      async () => {
        const output = await withClient(cluster.member(2), (t) =>
          t.put({ key: Buffer.from("big"), value }).then(() => "ok", errorDetails),
        );
        expect(output).not.toBe("ok");
        return output;
      },
      { timeout: 15_000, interval: 0 },
    );
    expect(full).toBe(status.NoSpace.message);
    for (const member of cluster.members) {
      await vi.waitFor(
        () =>
          withClient(member, async (t) => {
            await expect(t.put({ key: Buffer.from("a") })).rejects.toMatchObject(asRpcError(status.NoSpace));
            await t.range(everything);
          }),
        { timeout: 15_000 },
      );
    }
    expect(await retryEtcdctl(initialEndpoints, "alarm", "list")).toContain("alarm:NOSPACE");
    const revision = await withClient(newcomer, async (t) => (await t.range(everything)).header?.revision ?? 0n);
    await retryEtcdctl(initialEndpoints, "compaction", "--physical", String(revision));
    await retryEtcdctl(initialEndpoints, "defrag", "--cluster");
    await retryEtcdctl(initialEndpoints, "alarm", "disarm");
    for (const member of cluster.members) {
      await vi.waitFor(() => withClient(member, (t) => t.put({ key: Buffer.from(member.name) })), { timeout: 10_000 });
    }
  });

  it("shuts a removed member down and does not let it restart", async () => {
    const gone = cluster.member(3);
    const id = await hexMemberId(gone);
    expect(await retryEtcdctl(cluster.endpoints, "member", "remove", id)).toContain(
      `Member ${id.padStart(16)} removed from cluster`,
    );
    expect(await gone.gone()).toBe(0);
    expect(gone.log).toContain("the member has been permanently removed from the cluster");
    expect(gone.log).toContain("data-dir used by this member must be removed");
    gone.launch();
    expect(await gone.gone()).toBe(0);
    expect(gone.log).toContain("the member has been permanently removed from the cluster");
    const again = await etcdctl(initialEndpoints.slice(0, 2), "member", "remove", id);
    expect(again.problem).toMatch(/member not found/i);
    initialEndpoints = initialEndpoints.slice(0, 2);
  });

  it("elects a new leader when the leader is removed", async () => {
    await retryEtcdctl(
      cluster.endpoints.filter((endpoint) => endpoint !== cluster.member(3).endpoint),
      "move-leader",
      await hexMemberId(newcomer),
    );
    const output = await retryEtcdctl(initialEndpoints, "member", "remove", await hexMemberId(newcomer));
    expect(output).toContain("removed from cluster");
    expect(await newcomer.gone()).toBe(0);
    const leader = await leaderAmong([cluster.member(1), cluster.member(2)]);
    await withClient(leader, (t) => t.put({ key: Buffer.from("after"), value: Buffer.from("all") }));
    expect(await retryEtcdctl(initialEndpoints, "member", "list")).not.toContain("m4");
  });

  it("reconnects to a member that moves to another peer URL", async () => {
    const mover = cluster.member(2);
    const moved = await cluster.prepare("elsewhere", []);
    const output = await retryEtcdctl(
      initialEndpoints,
      "member",
      "update",
      await hexMemberId(mover),
      `--peer-urls=${moved.peerUrl}`,
    );
    expect(output).toContain("updated in cluster");
    await mover.end("SIGKILL");
    await mover.start([`--listen-peer-urls=${moved.peerUrl}`]);
    await withClient(mover, (t) => t.put({ key: Buffer.from("moved"), value: Buffer.from("in") }));
  });
});
