/** A member whose disk was restored from an older copy stops, stays out, and can still become a new cluster. */
import { cpSync, existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { litecd, type Member } from "../../support/member.js";

const key = Buffer.from("k");

function connect({ endpoint }: Member): RawClient {
  const client = rawClient(endpoint);
  onTestFinished(() => client.close());
  return client;
}

async function lastWords(member: Member): Promise<string> {
  member.launch();
  expect(await member.gone()).toBe(70);
  expect(member.log).not.toMatch(/InvariantError|\\n +at /);
  return member.log.trimEnd().split("\n").at(-1) ?? "";
}

it("stops a member with a rolled-back disk for good, except with --force-new-cluster", async () => {
  // A long election timeout keeps the leader that has the member's acknowledgements.
  await using cluster = await Cluster.start({ program: litecd, size: 3, flags: ["--election-timeout=5000"] });
  const statuses = await Promise.all(cluster.members.map((member) => connect(member).status()));
  const at = statuses.findIndex(({ header, leader }) => header?.memberId !== leader);
  const [member, id] = [cluster.member(at + 1), statuses[at]?.header?.memberId.toString(16)];
  const others = cluster.members.filter((other) => other !== member);
  await connect(member).put({ key, value: Buffer.from("old") });
  await member.stop();
  const copy = join(member.directory, "copy");
  cpSync(member.dataDir, copy, { recursive: true });
  await member.start();
  // The response to the second write shows that the leader has received the acknowledgement of the first.
  for (const value of ["newer", "newest"]) await connect(member).put({ key, value: Buffer.from(value) });
  await member.stop();
  rmSync(member.dataDir, { recursive: true });
  cpSync(copy, member.dataDir, { recursive: true });

  const advice = `replace this member: run 'litectl member remove ${id}'`;
  expect(await lastWords(member)).toContain(advice);
  for (const { endpoint } of others) {
    const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
    expect(metrics).toContain(`litecd_peer_entries_lost{Remote="${id}",lost_by="peer"} 1`);
  }

  await Promise.all(others.map((other) => other.stop()));
  expect(await lastWords(member)).toContain(advice);

  await member.start(["--force-new-cluster", ...quickTicks]);
  expect((await connect(member).range({ key })).kvs).toMatchObject([{ value: Buffer.from("old") }]);
  expect(existsSync(join(member.dataDir, "member", "entries-lost"))).toBe(false);
});

it("stops the only member with some writes after a rolled-back disk has let the others elect a leader", async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 3, flags: quickTicks });
  const [intact, absent, restored] = [cluster.member(1), cluster.member(2), cluster.member(3)];
  await connect(intact).put({ key, value: Buffer.from("old") });
  await Promise.all([absent.stop(), restored.stop()]);
  const copy = join(restored.directory, "copy");
  cpSync(restored.dataDir, copy, { recursive: true });
  await restored.start();
  await connect(intact).put({ key, value: Buffer.from("acknowledged") });
  // After a kill, a member cannot distinguish its last writes from uncommitted entries.
  await Promise.all([intact.end("SIGTERM"), restored.stop()]);
  rmSync(restored.dataDir, { recursive: true });
  cpSync(copy, restored.dataDir, { recursive: true });
  await Promise.all([absent.start(), restored.start()]);
  // The others first repeat the intact member's term. A later leader must not hide that.
  for (let elections = 0; elections < 3; elections++) {
    const { leader, header } = await connect(absent).status();
    const [from, to] = leader === header?.memberId ? [absent, restored] : [restored, absent];
    await connect(from).moveLeader({ targetID: (await connect(to).status()).header?.memberId ?? 0n });
    await connect(to).put({ key: Buffer.from("other"), value: key });
  }

  const advice = "this member has acknowledged writes that the leader lacks";
  expect(await lastWords(intact)).toContain(advice);
  expect(await (await fetch(`http://${absent.endpoint}/metrics`)).text()).toContain('lost_by="leader"} 1');
  await Promise.all([absent.stop(), restored.stop()]);
  expect(await lastWords(intact)).toContain(advice);
  await intact.start(["--force-new-cluster"]);
  expect((await connect(intact).range({ key })).kvs).toMatchObject([{ value: Buffer.from("acknowledged") }]);
});
