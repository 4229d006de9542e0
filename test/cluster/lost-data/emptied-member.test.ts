/** Members that start without their data while their peers are down, so that the check at bootstrap finds nothing. */
import { rmSync } from "node:fs";
import { expect, it, vi } from "vitest";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, type Member } from "../../support/member.js";
import { withClient } from "../member-requests.js";
import { polling } from "../rolling-upgrade.js";

const key = Buffer.from("k");

const put = (member: Member, value: string) =>
  vi.waitFor(() => withClient(member, (t) => t.put({ key, value: Buffer.from(value) })), polling);
const logged = (member: Member, text: string) => vi.waitFor(() => expect(member.log).toContain(text), polling);

async function get(member: Member) {
  const { kvs } = await vi.waitFor(() => withClient(member, (t) => t.range({ key })), polling);
  return kvs.map(({ value }) => Buffer.from(value).toString());
}

it("stops an emptied member for good when it meets an outdated one, and keeps the writes that both lack", async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
  const [intact, emptied, outdated] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  const id = (await withClient(emptied, (t) => t.status({}))).header?.memberId.toString(16);
  await put(outdated, "old");
  await outdated.end("SIGKILL");
  await put(intact, "acknowledged");
  await Promise.all([intact.end("SIGKILL"), emptied.end("SIGKILL")]);
  rmSync(emptied.dataDir, { recursive: true });

  emptied.launch();
  await logged(emptied, "failed to connect to peer");
  outdated.launch();
  expect(await emptied.gone()).toBe(70);
  const advice = new RegExp(`member ${id} has already been bootstrapped.*litectl member remove ${id}`);
  expect(emptied.log).toMatch(advice);
  await logged(outdated, "a peer has lost log entries");

  await outdated.end("SIGKILL");
  emptied.launch();
  expect(await emptied.gone()).toBe(70);
  expect(emptied.log.trimEnd().split("\n").at(-1)).toMatch(advice);

  await Promise.all([intact.start(), outdated.start()]);
  expect(await get(outdated)).toEqual(["acknowledged"]);
});

it("remembers a refused bootstrap while the peers are down, until the member joins under a new id", async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
  const [first, second, emptied] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  const ID = (await withClient(emptied, (t) => t.status({}))).header?.memberId ?? 0n;
  for (const member of [first, second]) await put(member, "acknowledged");
  await emptied.end("SIGKILL");
  rmSync(emptied.dataDir, { recursive: true });
  emptied.launch();
  expect(await emptied.gone()).toBe(1);

  await Promise.all([first.end("SIGTERM"), second.end("SIGTERM")]);
  emptied.launch();
  expect(await emptied.gone()).toBe(70);
  expect(emptied.log).toContain("has already been bootstrapped");

  await Promise.all([first.start(), second.start()]);
  await vi.waitFor(() => withClient(first, (t) => t.memberRemove({ ID })), polling);
  await vi.waitFor(() => withClient(first, (t) => t.memberAdd({ peerURLs: [emptied.peerUrl] })), polling);
  await emptied.start(["--initial-cluster-state=existing"]);
  expect(await get(emptied)).toEqual(["acknowledged"]);
});

it("admits a founder that was killed before it met its peers, and returns late", async () => {
  await using cluster = await Cluster.create({ program: litecd, size: 3, flags: quickTicks });
  const [first, second, late] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  late.launch();
  await logged(late, "failed to connect to peer");
  await late.end("SIGKILL");
  await Promise.all([first.start(), second.start()]);
  await put(first, "early");
  await late.start();
  expect(await get(late)).toEqual(["early"]);
});

it("keeps a member with data apart from the cluster that an emptied member and a late founder have created", async () => {
  await using cluster = await Cluster.create({ program: litecd, size: 3, flags: quickTicks });
  const [intact, emptied, late] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  await Promise.all([intact.start(), emptied.start()]);
  await put(intact, "acknowledged");
  const ID = (await withClient(intact, (t) => t.status({}))).header?.memberId ?? 0n;
  await Promise.all([intact.end("SIGTERM"), emptied.end("SIGTERM")]);
  rmSync(emptied.dataDir, { recursive: true });
  await Promise.all([emptied.start(), late.start()]);
  for (let count = 0; count < 10; count++) await put(late, "other");
  intact.launch();
  const metrics = async () => await (await fetch(`http://${late.endpoint}/metrics`)).text();
  const report = `litecd_peer_entries_lost{Remote="${ID.toString(16)}",lost_by="leader"} 1`;
  await vi.waitFor(async () => expect(await metrics()).toContain(report), polling);
  await intact.end("SIGKILL");
  // The removal must not make the intact member exit with the advice to delete its data.
  await vi.waitFor(() => withClient(late, (t) => t.memberRemove({ ID })), polling);
  await Promise.all([emptied.end("SIGTERM"), late.end("SIGTERM")]);

  for (const member of [intact, late]) member.launch();
  for (const member of [intact, late]) await logged(member, "the cluster was created twice");
  // By the first timeout of its publication, the member has also surveyed its peers.
  await logged(intact, "failed to publish local member");
  expect(intact.log).not.toContain("removed from the cluster");
  await Promise.all([intact.end("SIGKILL"), late.end("SIGKILL")]);
  await intact.start(["--force-new-cluster"]);
  expect(await get(intact)).toEqual(["acknowledged"]);
});
