/** Tests the handling of a member's own lost entries, and of its peers' reports. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { assertNoLostEntries, recordLostEntries } from "../../../src/server/member/lost-entries-record.js";
import { InMemoryCluster, neverAborted } from "./in-memory-cluster.js";

const report = { kind: { $case: "clusterView", value: { entriesLost: true } } } as const;

async function startThree() {
  const cluster = new InMemoryCluster();
  onTestFinished(() => cluster.close());
  cluster.bootstrap(3);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  return { cluster, leader, follower, reported: () => leader.replica.counts().peersWithLostEntries };
}

it("shows a peer's report until that peer is removed, and ignores the report of a non-member", async () => {
  const { cluster, leader, follower, reported } = await startThree();
  await leader.listener.handleRequest(undefined, report);
  expect(reported()).toEqual([]);
  await leader.listener.handleRequest(follower.id, report);
  await cluster.run(300);
  cluster.kill(follower.id);
  await cluster.run(6000);
  expect(reported()).toEqual([{ id: follower.id, lostBy: "peer" }]);
  await cluster.settle(leader.replica.members.remove(follower.id, neverAborted()));
  expect(reported()).toEqual([]);
});

it("drops the report of a peer that takes part in Raft again", async () => {
  const { cluster, leader, follower, reported } = await startThree();
  await leader.listener.handleRequest(follower.id, report);
  await cluster.until(() => reported().length === 0, "the report is dropped", 3000);
});

it("advises a member of a managed cluster to join again, also if the record cannot be written", () => {
  const dir = mkdtempSync(join(tmpdir(), "litecd-lost-entries-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const place = { dir, memberId: 1n, isManaged: true };
  const advice = "replace this member: empty its data directory and run 'litecd join' again";
  expect(recordLostEntries(place, "entries-lost", "evidence").message).toContain(advice);
  expect(() => assertNoLostEntries(place)).toThrow(advice);
  const { message } = recordLostEntries({ ...place, dir: join(dir, "missing") }, "entries-lost", "evidence");
  expect(message).toContain("recording this failed");
  expect(message).toContain(advice);
});
