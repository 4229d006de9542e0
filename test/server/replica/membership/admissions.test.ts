/** Tests automatic membership: how the leader admits, promotes, lapses and replaces members. An election timeout is 1 s here. */
import { afterEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { type Logger, silentLogger } from "../../../../src/runtime/logger.js";
import {
  type AdmissionResult,
  Admissions,
  type Newcomer,
} from "../../../../src/server/replica/membership/admissions.js";
import type { Member } from "../../../../src/server/state/types.js";
import {
  InMemoryCluster,
  type InMemoryClusterOptions,
  type MemberInstance,
  neverAborted,
  peerUrl,
} from "../in-memory-cluster.js";

let cluster = new InMemoryCluster();
const admissions = new Map<bigint, Admissions>();
/** The decisions that any member has logged, as "message: id name". */
let logged: string[] = [];
const logger: Logger = {
  ...silentLogger,
  info: (message, fields) =>
    logged.push(`${message}: ${String(fields?.["member-id"])} ${String(fields?.["member-name"])}`),
};

afterEach(async () => {
  const { fatal } = cluster;
  for (const one of admissions.values()) one.stop();
  admissions.clear();
  logged = [];
  await cluster.close();
  expect(fatal).toEqual([]);
});

function manage({ id, replica }: MemberInstance): void {
  const peers = { connectedSinceMs: (other: bigint) => cluster.connectedSinceMs(id, other) };
  const one = new Admissions({ replica, peers, clock: cluster.clock, logger, electionMs: 1000, heartbeatMs: 100 });
  admissions.set(id, one);
  one.start();
}

/** Starts a cluster whose leader is member 1. */
async function start(count: number, options?: InMemoryClusterOptions): Promise<void> {
  cluster = new InMemoryCluster(options);
  cluster.bootstrap(count);
  for (const member of cluster.running()) manage(member);
  cluster.replica(1n).campaign();
  expect((await cluster.leader()).id).toBe(1n);
  await cluster.put(1n, "a");
}

function kill(id: bigint): void {
  admissions.get(id)?.stop();
  cluster.kill(id);
}

/** Returns a newcomer that has the name of member `name` and the peer URL of member `url`. */
function newcomer(id: bigint, { name = id, url = id } = {}): Newcomer {
  return { id, name: `n${name}`, peerUrls: [peerUrl(url)] };
}

function successor(former: bigint): Newcomer {
  return newcomer(former + 10n, { name: former, url: former });
}

function ask(one: Newcomer, leader = 1n): Promise<AdmissionResult> {
  return cluster.settle((admissions.get(leader) as Admissions).admit(one, neverAborted()));
}

/** Asks every 200 ms for `durationMs`, and returns the first result other than "wait", or the last result. */
async function keepAsking(one: Newcomer, durationMs: number, leader = 1n): Promise<AdmissionResult> {
  for (const endMs = cluster.nowMs + durationMs; ; await cluster.run(200)) {
    const result = await ask(one, leader);
    if (result.kind !== "wait" || cluster.nowMs >= endMs) return result;
  }
}

async function publish({ id, name }: Newcomer): Promise<void> {
  await cluster.settle(cluster.replica(id).propose({ $case: "memberPublish", value: { id, name, clientUrls: [] } }));
}

/** Starts an admitted newcomer and waits until it has the data. */
async function startLearner({ id }: Newcomer): Promise<void> {
  manage(cluster.join(id));
  await cluster.until(() => cluster.keys(id).length > 0, "the learner has the data");
}

async function arrive(one: Newcomer): Promise<void> {
  await startLearner(one);
  await publish(one);
}

/** Lets the newcomers ask in the given order every 200 ms, until all of them are voters. Returns their ids in order of admission. */
async function joinAll(newcomers: readonly Newcomer[]): Promise<bigint[]> {
  const admitted: bigint[] = [];
  for (const endMs = cluster.nowMs + 20_000; newcomers.some(({ id }) => !voters().includes(id)); ) {
    expect(cluster.nowMs).toBeLessThan(endMs);
    for (const one of newcomers) {
      if (admitted.includes(one.id) || (await ask(one)).kind !== "admitted") continue;
      admitted.push(one.id);
      await arrive(one);
    }
    await cluster.run(200);
  }
  return admitted;
}

function ids(leader: bigint, filter: (member: Member) => boolean): bigint[] {
  const members = cluster.replica(leader).state.members();
  return members.flatMap((member) => (filter(member) ? [member.id] : [])).toSorted((a, b) => Number(a - b));
}

function voters(leader = 1n): bigint[] {
  return ids(leader, ({ learner }) => !learner);
}

function learners(leader = 1n): bigint[] {
  return ids(leader, ({ learner }) => learner);
}

function waiting(reason: RegExp): unknown {
  return { kind: "wait", reason: expect.stringMatching(reason) };
}

function refused(reason: RegExp): unknown {
  return { kind: "refused", reason: expect.stringMatching(reason) };
}

const admitted = { kind: "admitted" };

describe("admission", () => {
  it("grows one member to three voters without etcd's 5 s health period, and logs each decision once", async () => {
    await start(1);
    const startedMs = cluster.nowMs;
    await joinAll([newcomer(2n), newcomer(3n)]);
    expect(cluster.nowMs - startedMs).toBeLessThan(4000);
    expect(logged).toEqual([
      "admitted a new member as a learner: 2 n2",
      "promoted a learner to a voter: 2 n2",
      "admitted a new member as a learner: 3 n3",
      "promoted a learner to a voter: 3 n3",
    ]);
    const classic = cluster.replica(1n).members.add({ peerUrls: [peerUrl(4n)], learner: true }, neverAborted());
    await expect(cluster.settle(classic)).rejects.toThrow(status.Unhealthy.message);
  });

  it("is idempotent until the learner has started, and refuses the ids of started and removed members", async () => {
    await start(3);
    const one = newcomer(4n);
    expect([await ask(one), await ask(one)]).toEqual([admitted, admitted]);
    expect(logged).toHaveLength(1);
    expect(await ask(newcomer(4n, { url: 5n }))).toEqual(refused(/different peer URL/));
    await arrive(one);
    expect(await ask(one)).toEqual(refused(/already started/));
    expect(await ask(newcomer(2n))).toEqual(refused(/already started/));
    await cluster.settle(cluster.replica(1n).members.remove(4n, neverAborted()));
    expect(await ask(one)).toEqual(refused(/was removed/));
  });

  it.each([{ id: 0n }, { name: "" }, { peerUrls: [] }])("refuses an incomplete newcomer (%#)", async (missing) => {
    await start(1);
    expect(await ask({ ...newcomer(2n), ...missing })).toEqual(refused(/needs an id, a name and a peer URL/));
  });

  it("adds one learner when several ask in the same instant", async () => {
    await start(3);
    const results = await cluster.settle(
      Promise.all([4n, 5n, 6n].map((id) => (admissions.get(1n) as Admissions).admit(newcomer(id), neverAborted()))),
    );
    expect(results.map(({ kind }) => kind)).toEqual(["admitted", "wait", "wait"]);
    expect(learners()).toEqual([4n]);
  });

  it("serves newcomers in order of arrival, and skips one that has stopped asking", async () => {
    await start(1);
    await ask(newcomer(2n));
    expect(await ask(newcomer(3n))).toEqual(waiting(/learner 2 .* has not been promoted/));
    expect(await ask(newcomer(4n))).toEqual(waiting(/another server is waiting/));
    expect(await ask(newcomer(5n))).toEqual(waiting(/2 other servers/));
    await arrive(newcomer(2n));
    expect(await joinAll([newcomer(5n), newcomer(4n)])).toEqual([4n, 5n]);
  });

  it("admits a second learner under --max-learners only once the first has published its name", async () => {
    await start(1, { reconfiguration: { strict: true, learnersMax: 2 } });
    await ask(newcomer(2n));
    expect(await ask(newcomer(3n))).toEqual(waiting(/learner 2/));
    await arrive(newcomer(2n));
    expect(await ask(newcomer(3n))).toEqual(admitted);
    expect(learners()).toEqual([2n, 3n]);
  });

  it("is not decided by a follower, a stopped member or a deposed leader", async () => {
    await start(3);
    expect(await ask(newcomer(4n), 2n)).toEqual({ kind: "notLeader" });
    await ask(newcomer(4n));
    cluster.isolate(1n);
    expect((await ask(newcomer(4n))).kind).toMatch(/wait|notLeader/);
    cluster.heal();
    const { id } = await cluster.leader();
    admissions.get(id)?.stop();
    expect(await ask(newcomer(4n), id)).toEqual({ kind: "notLeader" });
  });

  it("completes and logs an addition whose caller has gone away", async () => {
    await start(1);
    const caller = new AbortController();
    cluster.hangingDisk = 1n;
    const result = (admissions.get(1n) as Admissions).admit(newcomer(2n), caller);
    await cluster.until(() => cluster.instance(1n).core.changePending, "the addition is proposed");
    caller.abort();
    expect((await cluster.settle(result)).kind).toBe("wait");
    cluster.hangingDisk = undefined;
    await cluster.until(() => logged.length > 0, "the addition is logged");
    expect(await ask(newcomer(2n))).toEqual(admitted);
  });
});

describe("promotion", () => {
  it("waits for the learner's name and for steady responses", async () => {
    await start(1);
    await ask(newcomer(2n));
    await startLearner(newcomer(2n));
    await cluster.run(3000);
    expect(learners()).toEqual([2n]);
    cluster.drops = ({ from, kind }) => from === 2n && kind !== "proposeForward";
    await cluster.run(500);
    await publish(newcomer(2n));
    await cluster.run(1000);
    cluster.drops = () => false;
    await cluster.run(400);
    expect(learners()).toEqual([2n]);
    await cluster.run(500);
    expect(voters()).toEqual([1n, 2n]);
  });

  it("waits for a learner that responds but has not caught up", async () => {
    await start(1);
    await ask(newcomer(2n));
    await arrive(newcomer(2n));
    cluster.drops = ({ kind }) => kind === "append";
    for (const key of ["b", "c", "d"]) await cluster.put(1n, key);
    await cluster.run(3000);
    expect(learners()).toEqual([2n]);
    cluster.drops = () => false;
    await cluster.until(() => voters().length === 2, "the learner is promoted");
  });

  it("is carried on by a new leader", async () => {
    await start(3);
    await ask(newcomer(4n));
    await arrive(newcomer(4n));
    expect(learners()).toEqual([4n]);
    kill(1n);
    await cluster.until(() => voters(2n).length === 4, "the learner is promoted");
  });
});

describe("lapsing", () => {
  it("removes a learner that never arrives after 30 election timeouts, and no voter that is down", async () => {
    await start(3);
    kill(3n);
    await ask(newcomer(4n));
    await cluster.run(29_000);
    expect(learners()).toEqual([4n]);
    await cluster.run(2000);
    expect([voters(), learners()]).toEqual([[1n, 2n, 3n], []]);
    expect(logged.slice(1)).toEqual(["removed a learner that stayed silent: 4 n4"]);
  });

  it("does not count a snapshot transfer, or a pause of the leader, as silence", async () => {
    await start(1);
    let finishTransfer: (() => void) | undefined;
    cluster.snapshotGate = new Promise((resolve) => (finishTransfer = resolve));
    await ask(newcomer(2n));
    cluster.jump(60_000);
    await cluster.run(500);
    cluster.join(2n);
    await cluster.until(() => cluster.snapshotsTried > 0, "the transfer has started");
    cluster.drops = ({ from }) => from === 2n;
    await cluster.run(35_000);
    finishTransfer?.();
    await cluster.run(5000);
    expect(learners()).toEqual([2n]);
  });

  it("removes a silent learner that has arrived only when it blocks a newcomer", async () => {
    await start(1);
    await ask(newcomer(2n));
    await arrive(newcomer(2n));
    kill(2n);
    expect(await keepAsking(newcomer(3n), 1000)).toEqual(waiting(/learner 2 \("n2" at/));
    await cluster.run(35_000);
    expect(learners()).toEqual([2n]);
    expect(await ask(newcomer(3n))).toEqual(admitted);
    expect(learners()).toEqual([3n]);
  });
});

describe("replacement", () => {
  it("replaces a voter with the same peer URL after one election timeout of silence", async () => {
    await start(3);
    kill(3n);
    expect(await keepAsking(successor(3n), 500)).toEqual(waiting(/member 3 \("n3" at .* same peer URL.*--advertise/));
    expect(await keepAsking(successor(3n), 1000)).toEqual(admitted);
    expect([voters(), learners()]).toEqual([[1n, 2n], [13n]]);
    expect(logged[0]).toBe("removed a silent member to replace it with a new one: 3 n3");
  });

  it("replaces a voter with only the same name after ten election timeouts of silence", async () => {
    await start(3);
    kill(3n);
    expect(await keepAsking(newcomer(4n, { name: 3n }), 9000)).toEqual(waiting(/same name.*--name/));
    expect(await keepAsking(newcomer(4n, { name: 3n }), 2000)).toEqual(admitted);
    expect(voters()).toEqual([1n, 2n]);
  });

  it("never replaces the leader or a member that is still connected, and lets other newcomers pass", async () => {
    await start(3);
    cluster.drops = ({ from }) => from === 3n;
    await cluster.run(12_000);
    for (const id of [1n, 2n, 3n]) expect(await ask(successor(id))).toEqual(waiting(/same peer URL/));
    expect(await ask(newcomer(4n))).toEqual(admitted);
    expect(voters()).toEqual([1n, 2n, 3n]);
  });

  it("counts only the silence that the current leader has observed", async () => {
    await start(3);
    kill(3n);
    await cluster.run(11_000);
    await cluster.settle(cluster.replica(1n).members.transfer(2n, neverAborted()));
    expect(await keepAsking(newcomer(4n, { name: 3n }), 8000, 2n)).toEqual(waiting(/same name/));
  });

  it("refuses a newcomer whose name and peer URL belong to different members", async () => {
    await start(3);
    expect(await ask(newcomer(4n, { name: 2n, url: 3n }))).toEqual(refused(/different members, 2 .* and 3 /));
  });

  it("replaces a learner that crashed before publishing, but behind the newcomers that were waiting", async () => {
    await start(1);
    await ask(newcomer(2n));
    await ask(newcomer(3n));
    await cluster.run(1200);
    expect(await ask(successor(2n))).toEqual(waiting(/another server/));
    expect(await joinAll([successor(2n), newcomer(3n)])).toEqual([3n, 12n]);
  });

  it("replaces two of five one after the other, removing each only when the learner slot is free", async () => {
    await start(5);
    kill(4n);
    kill(5n);
    expect(await keepAsking(successor(4n), 2000)).toEqual(admitted);
    expect(await keepAsking(successor(5n), 2000)).toEqual(waiting(/learner e /));
    expect(voters()).toEqual([1n, 2n, 3n, 5n]);
    await arrive(successor(4n));
    await joinAll([successor(5n)]);
    expect(voters()).toEqual([1n, 2n, 3n, 14n, 15n]);
  });

  it("proposes nothing while one of three is wiped and another is down", async () => {
    await start(3);
    kill(3n);
    await cluster.run(2000);
    const { lastIndex } = cluster.instance(1n).core;
    kill(2n);
    expect(await keepAsking(successor(3n), 10_000)).toEqual({ kind: "notLeader" });
    expect(cluster.instance(1n).core.lastIndex).toBe(lastIndex);
    manage(cluster.restart(2n));
    expect(await keepAsking(successor(3n), 3000, (await cluster.leader()).id)).toEqual(admitted);
  });

  it("is finished by the next leader after a crash between the removal and the addition", async () => {
    await start(5);
    kill(5n);
    await cluster.run(2000);
    const isAddition = (): boolean => cluster.replica(1n).state.isRemoved(5n);
    cluster.drops = ({ from, kind }) => from === 1n && kind === "append" && isAddition();
    void (admissions.get(1n) as Admissions).admit(successor(5n), neverAborted());
    await cluster.until(isAddition, "the removal is applied");
    kill(1n);
    const { id } = await cluster.leader();
    await cluster.put(id, "b");
    expect([voters(id), learners(id)]).toEqual([[1n, 2n, 3n, 4n], []]);
    expect(await keepAsking(successor(5n), 1000, id)).toEqual(admitted);
  });
});
