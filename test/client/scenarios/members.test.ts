/** The client while cluster membership changes, with an endpoint of another cluster in its list. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient, type EtcdClient, isEtcdError, type StatusEvent } from "../../../src/client/index.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import { Member } from "../../support/member.js";
import { onTargets } from "../on-targets.js";

/** Returns the number of reads and writes that a member has received, including failed ones. */
async function servedCount({ endpoint }: Member): Promise<number> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const pattern = /^grpc_server_started_total\{.*grpc_method="(?:Put|Range|Txn|DeleteRange)".*\} (\d+)/gm;
  return [...text.matchAll(pattern)].reduce((sum, match) => sum + Number(match[1]), 0);
}

onTargets("membership changes", ({ name: targetName, program }) => {
  let cluster: Cluster;
  let outsider: Member;
  beforeAll(async () => {
    // The strict reconfig check requires members to be connected for five seconds before another may join.
    const flags = ["--unsafe-no-fsync", "--strict-reconfig-check=false"];
    cluster = await Cluster.start({ program, size: 1, flags });
    // A different name and token produce a different cluster ID.
    outsider = await Member.create(program, [...flags, "--initial-cluster-token=outsider"]);
    await outsider.start();
  });
  afterAll(async () => {
    await outsider.dispose();
    await cluster.dispose();
  });

  it("traffic follows the voting members, and none goes to a learner or to another cluster", async () => {
    await using foreign = createClient({ endpoints: outsider.endpoint });
    const revisionBefore = (await foreign.maintenance.status()).header.revision;
    const first = cluster.member(1);
    await using client = createClient({ endpoints: [first.endpoint, outsider.endpoint] });
    const events = collect(client);
    await traffic(client, 10);
    await expect
      .poll(() => events.find(({ type }) => type === "unhealthy"))
      .toMatchObject({
        endpoint: outsider.endpoint,
        cause: { code: "WrongCluster" },
      });

    const second = await join("second", client, "voter");
    const learner = await join("learner", client, "learner");
    await client.sync();
    const urls = [first, second].map(({ endpoint }) => `http://${endpoint}`);
    expect(client.endpoints.toSorted()).toEqual(urls.toSorted());
    await traffic(client, 10);

    client.setEndpoints([outsider, learner, first, second].map(({ endpoint }) => endpoint));
    await client.ready();
    const learnerBefore = await servedCount(learner);
    const outsiderBefore = await servedCount(outsider);
    const secondBefore = await servedCount(second);
    await traffic(client, 20);
    expect(await servedCount(learner)).toBe(learnerBefore);
    expect(await servedCount(second)).toBeGreaterThan(secondBefore);
    expect(await servedCount(outsider)).toBe(outsiderBefore);

    // A removed etcd leader can exit before the only other voter learns that the removal is committed, and that voter then never gets a
    // quorum. A removed litecd leader waits for that voter.
    if (targetName === "etcd") await makeLeader(client, second);
    await remove(client, first);
    await first.gone();
    await settled({ members: [second] });
    await expect.poll(() => client.sync().then(() => client.endpoints)).toEqual(urls.slice(1));
    await traffic(client, 10);
    expect(await client.count({ all: true })).toBe(1);

    expect((await foreign.list({ all: true })).kvs).toEqual([]);
    expect((await foreign.maintenance.status()).header.revision).toBe(revisionBefore);
  });

  /** Adds and starts a new member, and waits until it has caught up. */
  async function join(name: string, client: EtcdClient, kind: "voter" | "learner"): Promise<Member> {
    const member = await cluster.prepare(name);
    await expect
      .poll(
        () => client.cluster[kind === "voter" ? "add" : "addLearner"]([member.peerUrl]).then(() => "added", errorCode),
        { interval: 200 },
      )
      .toBe("added");
    await member.start();
    const here = { target: { endpoint: member.endpoint } };
    const behind = async (): Promise<boolean> => {
      const { raftAppliedIndex, raftIndex } = await client.maintenance.status(here);
      return raftAppliedIndex < raftIndex || raftIndex === 0n;
    };
    await expect.poll(behind).toBe(false);
    return member;
  }
});

async function traffic(client: EtcdClient, count: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    await client.put("traffic", String(index));
    expect((await client.get("traffic"))?.value).toBe(String(index));
  }
}

async function makeLeader(client: EtcdClient, member: Member): Promise<void> {
  const { header } = await client.maintenance.status({ target: { endpoint: member.endpoint } });
  await expect.poll(() => client.maintenance.moveLeader(header.memberId).then(() => "moved", errorCode)).toBe("moved");
  await settled({ members: [member] });
}

async function remove(client: EtcdClient, member: Member): Promise<void> {
  const { header } = await client.maintenance.status({ target: { endpoint: member.endpoint } });
  await expect
    .poll(() => client.cluster.remove(header.memberId).then(() => "removed", errorCode))
    .toMatch(/^(?:removed|MemberNotFound)$/);
}

/** Returns the code of an `EtcdError`, so that a poll can retry transient errors. */
function errorCode(error: unknown): string {
  if (!isEtcdError(error)) throw error;
  return error.code;
}

/** Returns a live array of the client's status events. */
function collect(client: EtcdClient): StatusEvent[] {
  const events: StatusEvent[] = [];
  void (async () => {
    for await (const event of client.status()) events.push(event);
  })();
  return events;
}
