/** Waits that assume a leader end when that leader hands over, although its disk or its process is still stalled. */
import { expect, it, onTestFinished, vi } from "vitest";
import { status } from "../../../../proto/status.js";
import { silentLogger } from "../../../../src/runtime/logger.js";
import { Admissions } from "../../../../src/server/replica/membership/admissions.js";
import { InMemoryCluster, neverAborted, peerUrl, putCommand } from "../in-memory-cluster.js";

/** Longer than a handover, and shorter than the request timeout of 7 s. */
const handOverMs = 3000;

async function startWithLease() {
  const cluster = new InMemoryCluster({ leaseCheckpoint: true });
  onTestFinished(() => cluster.close());
  cluster.bootstrap(3);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  await cluster.settle(leader.replica.propose({ $case: "leaseGrant", value: { id: 7n, ttlSeconds: 600n } }));
  /** Stalls the leader's disk, and commits an entry that the leader therefore cannot apply. */
  const stall = async (): Promise<void> => {
    cluster.hangingDisk = leader.id;
    await cluster.settle(follower.replica.propose(putCommand("k")));
  };
  return { cluster, leader, follower, stall };
}

it("moves the renewals and TTL queries of a stalled leader to the next leader", async () => {
  const { cluster, leader, follower, stall } = await startWithLease();
  await stall();
  const calls = [leader, follower].flatMap(({ replica: { leases } }) => [
    leases.renew(7n, neverAborted()),
    leases.timeToLive(7n, neverAborted()).then((time) => time?.grantedSeconds),
  ]);
  expect(await cluster.settle(Promise.all(calls), handOverMs)).toEqual([600, 600, 600, 600]);
});

it("renews a lease for the time of an inherited checkpoint until the next leader has cleared it", async () => {
  const { cluster, leader, follower } = await startWithLease();
  const value = { leases: [{ id: 7n, remainingSeconds: 400n }], onlyInTerm: BigInt(leader.core.term) };
  await cluster.settle(leader.replica.proposeAsLeader({ $case: "leaseCheckpoint", value }));
  await cluster.settle(leader.replica.members.transfer(follower.id, neverAborted()));
  await cluster.until(() => follower.replica.leases.primary, "the new leader has inherited the checkpoint");
  cluster.hangingDisk = follower.id;
  expect(await cluster.settle(follower.replica.leases.renew(7n, neverAborted()), 500)).toBe(400);
  await cluster.until(() => !follower.replica.leases.primary, "the stalled leader has handed over", handOverMs);
  expect(await cluster.settle(follower.replica.leases.renew(7n, neverAborted()), handOverMs)).toBe(600);
});

it("stops waiting for a silent leader's response once there is a new leader", async () => {
  const { cluster, leader, follower } = await startWithLease();
  vi.spyOn(leader.listener, "handleRequest").mockReturnValue(new Promise(() => undefined));
  const renewal = follower.replica.leases.renew(7n, neverAborted());
  cluster.isolate(leader.id);
  expect(await cluster.settle(renewal)).toBe(600);
});

it("sends a newcomer to the next leader", async () => {
  const { cluster, leader, stall } = await startWithLease();
  await stall();
  const peers = { connectedSinceMs: () => 0 };
  const timing = { clock: cluster.clock, electionMs: 60_000, heartbeatMs: 100 };
  const admissions = new Admissions({ replica: leader.replica, peers, logger: silentLogger, ...timing });
  const admitted = admissions.admit({ id: 4n, name: "n4", peerUrls: [peerUrl(4n)] }, neverAborted());
  expect(await cluster.settle(admitted, handOverMs)).toEqual({ kind: "notLeader" });
});

it("reports an unknown outcome for a membership change of a deposed leader, and does not send it again", async () => {
  const { cluster, leader, follower } = await startWithLease();
  cluster.isolate(leader.id);
  const update = leader.replica.members.update(follower.id, [peerUrl(9n)], neverAborted());
  update.catch(() => undefined);
  await cluster.until(() => ![undefined, leader.id].includes(follower.core.leader), "there is a new leader");
  cluster.heal();
  await expect(cluster.settle(update)).rejects.toThrow(status.Timeout.message);
  expect(follower.replica.state.members().flatMap(({ peerUrls }) => peerUrls)).not.toContain(peerUrl(9n));
});

it("fails a leadership transfer as soon as a third member is elected", async () => {
  const { cluster, leader, follower } = await startWithLease();
  const third = cluster.running().find(({ id }) => id !== leader.id && id !== follower.id);
  cluster.drops = ({ kind }) => kind === "timeoutNow";
  const transfer = leader.replica.members.transfer(follower.id, neverAborted());
  third?.listener.messages([{ kind: "timeoutNow", from: leader.id, to: third.id, term: leader.core.term }]);
  await expect(cluster.settle(transfer, 1000)).rejects.toThrow(status.LeaderTransferTimeout.message);
});
