/** Tests the old cluster after a cutover: litecd's fence, and the guard of etcd's. Needs `dist`. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { guardedLeaseId } from "../../../proto/status.js";
import { atCurrentMember } from "../../../src/cli/transfer/mirror-leases.js";
import { lock } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { acceptsWrites, type End, ended, Moving, type MovingOptions, type Server } from "./moving.js";

const oneKey = ({ client }: End) => client.put("key", "1");
const etcdctlDisarm = ({ address }: End) =>
  promisify(execFile)(join(realEtcdDirectory, "etcdctl"), ["--endpoints", address, "alarm", "disarm"]);

async function disarm({ client: { raw } }: End, type: AlarmType): Promise<void> {
  for (const { memberID, alarm } of (await raw.maintenance.alarm({})).alarms)
    if (alarm === type) await raw.maintenance.alarm({ action: 2, memberID, alarm });
}

/** Cuts over from etcd, and returns the mirror once it guards. */
async function guarded(moving: Moving) {
  const guard = await moving.follow();
  await moving.cutOver();
  await guard.waitForOutput("Guarding it");
  return guard;
}

const fromEtcd = (options?: MovingOptions, from: Server = "etcd") => Moving.start(from, "litecd", oneKey, options);

describe("a litecd cluster that has moved", () => {
  it("ends locks, watches and reads, names the new cluster, and stays so after etcdctl and a restart", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey, { size: 3 });
    const { source, destination } = moving;
    const held = await lock(source.client, "job", { ttl: 6 });
    const watch = source.client.watch("key");
    const watching = watch[Symbol.asyncIterator]()
      .next()
      .catch((error: unknown) => error);
    await moving.cutOver();
    await using _ = await lock(destination.client, "job");
    expect(held.signal.aborted).toBe(true);
    const moved = `moved to ${destination.address}`;
    expect(String(await watching)).toContain(moved);
    await expect(etcdctlDisarm(source)).rejects.toThrow();
    await Promise.all(source.cluster.members.map((member) => member.stop()));
    await Promise.all(source.cluster.members.map((member) => member.start()));
    expect(await acceptsWrites(source)).toBe(false);
    for (const endpoint of source.client.endpoints)
      await expect(source.client.get("key", { target: { endpoint } })).rejects.toThrow(moved);
    expect((await ended(moving.litectl(["get", "key"]))).stderr).toContain(moved);
    expect((await ended(moving.litectl(["doctor"]))).stdout).toContain("3 members: 1 critical");
    expect(await source.client.get("key", { consistency: "serializable" })).toMatchObject({ value: "1" });
  });

  it("gives a snapshot that restores without the fence", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    await moving.cutOver();
    await moving.restoreDestination();
    await moving.destination.client.put("key", "2");
    expect(await moving.destination.client.get("key")).toMatchObject({ value: "2" });
  });
});

describe("the guard of an etcd cluster", () => {
  it("is required, and keeps a lock from a second holder for as long as the first renews it", async () => {
    await using moving = await fromEtcd();
    await using behind = createClient({ endpoints: moving.source.address, followMoves: false });
    const held = await lock(behind, "job", { ttl: 5 });
    expect(await moving.refusal()).toMatch(/the source has leases.*without --cut-over/);
    expect(await acceptsWrites(moving.source)).toBe(true);
    const guard = await guarded(moving);
    await expect(lock(moving.destination.client, "job", { timeoutMs: 8_000 })).rejects.toMatchObject({
      code: "TimedOut",
    });
    expect(held.signal.aborted).toBe(false);
    await guard.waitForOutput(`still renew 1 lease at the old cluster: ${held.lease.id.toString(16)}`);
    held.lease.release();
    await using _ = await lock(moving.destination.client, "job");
    await moving.source.cluster.member(1).stop();
    guard.child.kill("SIGINT");
    expect([(await ended(guard)).exit, guard.stdout]).toEqual([
      0,
      expect.stringContaining("The old cluster is stopped"),
    ]);
  });

  it("takes neither a new leader nor the reverse mirror for a client", async () => {
    await using moving = await fromEtcd({ size: 3 });
    const { source, destination } = moving;
    const { id } = await source.client.leases.grant(60, { keepAlive: false });
    const guard = await guarded(moving);
    await destination.client.leases.revoke(id);
    const restarted = source.cluster.members.slice(1);
    await Promise.all(restarted.map((member) => member.stop()));
    await Promise.all(restarted.map((member) => member.start()));
    moving.swap();
    await moving.follow("--lift-fence", "--yes");
    expect([(await ended(guard)).exit, guard.stderr]).toEqual([0, ""]);
  });

  it("does not report two holders for a client that has switched and revoked its own lease", async () => {
    await using moving = await fromEtcd();
    const { source, destination } = moving;
    const { id } = await source.client.leases.grant(4, { keepAlive: false });
    const renewing = await source.client.leases.attach(id);
    const guard = await guarded(moving);
    await guard.waitForOutput("Switch the clients that still renew");
    renewing.release();
    await destination.client.leases.revoke(id);
    await expect.poll(async () => (await destination.client.leases.list()).includes(guardedLeaseId(id))).toBe(false);
    expect([guard.exit, guard.stderr]).toEqual([null, ""]);
  });

  it("outlasts a crash of the old cluster, is reported by doctor, and fails if it is ended too early", async () => {
    await using moving = await fromEtcd();
    const [old, lease] = [moving.source.cluster.member(1), await moving.source.client.leases.grant(4)];
    await moving.source.client.put("held", "1", { lease });
    const guard = await guarded(moving);
    await old.end("SIGKILL");
    await guard.waitForOutput("No old member is running");
    expect(guard.stdout).toContain(`Keeping 1 lease alive: ${lease.id.toString(16)}`);
    const doctor = await ended(moving.litectl(["doctor"], moving.destination.address));
    expect(doctor.stdout).toMatch(new RegExp(`The guard of a live move[^.]+including\\s+${lease.id.toString(16)}`));
    await old.start();
    expect([guard.exit, await moving.destination.client.count("held")]).toEqual([null, 1]);
    guard.child.kill("SIGINT");
    expect([(await ended(guard)).exit, guard.stderr]).toEqual([1, expect.stringContaining("run without a guard")]);
  });

  it("keeps renewing while the old cluster only times out", async () => {
    await using moving = await fromEtcd();
    await moving.source.client.put("held", "1", { lease: await moving.source.client.leases.grant(4) });
    const guard = await guarded(moving);
    moving.source.cluster.member(1).signal("SIGSTOP");
    moving.defer(() => moving.source.cluster.member(1).signal("SIGCONT"));
    await guard.waitForOutput("Cannot check the fence");
    expect([guard.exit, await moving.destination.client.count("held")]).toEqual([null, 1]);
  });

  it.each<Server>(["etcd", "etcd 3.4"])("restores the fence of %s, which a large put does not open", async (from) => {
    await using moving = await fromEtcd({ flags: ["--quota-backend-bytes=1000000"] }, from);
    const { source } = moving;
    const guard = await guarded(moving);
    await expect(source.client.put("large", "x".repeat(990_000))).rejects.toThrow();
    expect([await acceptsWrites(source), guard.stderr]).toEqual([false, ""]);
    const openings = [() => disarm(source, AlarmType.NOSPACE), () => etcdctlDisarm(source)];
    for (const [at, open] of openings.entries()) {
      // The guard must not act halfway.
      guard.child.kill("SIGSTOP");
      await open();
      expect(await acceptsWrites(source)).toBe(true);
      guard.child.kill("SIGCONT");
      await expect.poll(() => guard.stderr.match(/restored it/g)?.length).toBe(at + 1);
      expect(await acceptsWrites(source)).toBe(false);
    }
    expect((await ended(moving.litectl(["doctor"]))).stdout).not.toContain("active NOSPACE");
  });

  it("fails if the old cluster has acknowledged a write, and so does a later one", async () => {
    await using moving = await fromEtcd();
    const guard = await guarded(moving);
    guard.child.kill("SIGSTOP");
    await disarm(moving.source, AlarmType.NOSPACE);
    await moving.source.client.put("lost", "1");
    guard.child.kill("SIGCONT");
    expect([(await ended(guard)).exit, guard.stderr]).toEqual([1, expect.stringContaining("changes after revision 2")]);
    expect(await acceptsWrites(moving.source)).toBe(false);
    const later = await ended(moving.mirror());
    expect([later.exit, later.stderr]).toEqual([1, expect.stringContaining("that the new one lacks")]);
  });

  it.each(["running", "suspended"])("never fences a cluster that is in use again, if it was %s", async (state) => {
    await using moving = await fromEtcd();
    const guard = await guarded(moving);
    if (state === "suspended") guard.child.kill("SIGSTOP");
    await moving.succeed(["alarm", "disarm", "--lift-fence"]);
    guard.child.kill("SIGCONT");
    expect((await ended(guard)).exit).toBe(state === "running" ? 0 : 1);
    expect((await moving.source.client.raw.maintenance.alarm({})).alarms).toEqual([]);
    expect(await acceptsWrites(moving.source)).toBe(true);
  });

  it("leaves the new cluster alone if its own address for the source is switched", async () => {
    await using moving = await fromEtcd();
    const forwarder = await moving.forwarder();
    moving.source.address = forwarder.endpoint;
    const guard = await guarded(moving);
    moving.switchClients(forwarder);
    await moving.source.cluster.member(1).stop();
    await guard.waitForOutput("No old member is running");
    guard.child.kill("SIGINT");
    expect([(await ended(guard)).exit, guard.stderr]).toEqual([0, ""]);
    expect(await acceptsWrites(moving.destination)).toBe(true);
  });
});

it("takes a member's word on a lease only after that member has served a linearizable read", async () => {
  const readers = [1n, 1n, 2n];
  const client = { raw: { kv: { range: async () => ({ header: { memberId: readers.shift() } }) } } };
  const responses = ["stale", "current"].map((text) => ({ header: { memberId: 2n } as never, text }));
  const call = async () => responses.shift() as (typeof responses)[number];
  expect((await atCurrentMember(client as unknown as EtcdClient, call, {})).text).toBe("current");
});
