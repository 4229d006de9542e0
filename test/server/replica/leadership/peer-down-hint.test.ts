/** Tests the peer-down hint, which replaces a leader whose process has exited without waiting for the election timeout. */
import { afterEach, describe, expect, it } from "vitest";
import type { RaftEvent } from "../../../../src/server/raft/types.js";
import { PeerDown } from "../../../../src/server/replica/leadership/peer-down.js";
import { InMemoryCluster } from "../in-memory-cluster.js";

let cluster = new InMemoryCluster();

afterEach(async () => {
  const { fatal } = cluster;
  await cluster.close();
  expect(fatal).toEqual([]);
});

describe("a leader whose host refuses connections", () => {
  it("is replaced within a fraction of the election timeout, repeatedly", async () => {
    cluster = new InMemoryCluster({ refuses: true });
    cluster.bootstrap(3);
    for (let round = 0; round < 10; round += 1) {
      const leader = await cluster.leader();
      await cluster.put(leader.id, `k${round}`);
      const killedMs = cluster.nowMs;
      cluster.kill(leader.id);
      const next = await cluster.leader();
      expect(cluster.nowMs - killedMs).toBeLessThan(500);
      expect(await cluster.put(next.id, `next${round}`)).toBe(2 * round + 3);
      cluster.restart(leader.id);
    }
  });

  it("makes a survivor report an election in progress for one election timeout, however often it campaigns", async () => {
    cluster = new InMemoryCluster({ refuses: true });
    cluster.bootstrap(3);
    expect(cluster.replica(1n).isElecting()).toBe(false);
    const { id, replica } = await cluster.follower();
    expect(replica.isElecting()).toBe(false);
    for (const other of cluster.running()) if (other.id !== id) cluster.kill(other.id);
    await cluster.until(() => !replica.hasLeader(), "the survivor has no leader");
    await cluster.run(900);
    expect(replica.isElecting()).toBe(true);
    await cluster.run(100);
    for (let check = 0; check < 30; check += 1) {
      expect(replica.isElecting()).toBe(false);
      await cluster.run(100);
    }
  });

  it("stays leader if a majority still follows it", async () => {
    cluster = new InMemoryCluster();
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    const { term } = leader.core;
    follower.listener.refused(leader.id);
    await cluster.run(3000);
    expect((await cluster.leader()).id).toBe(leader.id);
    expect(leader.core.term).toBe(term);
  });

  it("is not suspected when the connection is refused by a different member", async () => {
    cluster = new InMemoryCluster();
    cluster.bootstrap(3);
    const leader = await cluster.leader();
    const follower = await cluster.follower();
    const other = cluster.running().find(({ id }) => id !== leader.id && id !== follower.id);
    follower.listener.refused(other?.id ?? 0n);
    expect(follower.core.leader).toBe(leader.id);
  });
});

/** Creates a `PeerDown` for a follower of leader 1, with a clock that the test advances. */
function createHint() {
  const core = { leader: 1n as bigint | undefined, role: "follower" as const, term: 2 };
  const events: { readonly kind: RaftEvent["kind"]; readonly atMs: number }[] = [];
  let nowMs = 0;
  let next: { readonly atMs: number; readonly callback: () => void } | undefined;
  const clock = {
    wallMs: () => nowMs,
    monotonicMs: () => nowMs,
    after: (delayMs: number, callback: () => void) => {
      const timer = { atMs: nowMs + delayMs, callback };
      next = timer;
      return () => {
        if (next === timer) next = undefined;
      };
    },
  };
  const hint = new PeerDown({
    core,
    clock,
    random: { below: (bound) => bound - 1, bytes: (length) => new Uint8Array(length) },
    electionMs: 1000,
    step: ({ kind }) => {
      events.push({ kind, atMs: nowMs });
      if (kind === "leaderUnreachable") core.leader = undefined;
    },
  });
  const run = (untilMs: number): void => {
    while (next !== undefined && next.atMs <= untilMs) {
      const { atMs, callback } = next;
      next = undefined;
      nowMs = atMs;
      callback();
    }
    nowMs = untilMs;
  };
  return { core, hint, events, run };
}

describe("a member whose leader has exited", () => {
  it("campaigns within 50 ms, and retries with jitter until a leader is known", () => {
    const { core, hint, events, run } = createHint();
    hint.refused(1n);
    run(400);
    expect(events).toEqual([
      { kind: "leaderUnreachable", atMs: 0 },
      { kind: "campaign", atMs: 50 },
      { kind: "campaign", atMs: 200 },
      { kind: "campaign", atMs: 350 },
    ]);
    core.leader = 2n;
    run(2000);
    expect(events).toHaveLength(4);
  });

  it("falls back to the core's election timer after two election timeouts", () => {
    const { hint, events, run } = createHint();
    hint.refused(1n);
    run(60_000);
    expect(events.at(-1)?.atMs).toBeLessThan(2000);
  });
});
