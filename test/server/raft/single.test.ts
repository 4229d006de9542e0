/** Tests a single-member cluster, which uses the same core with its own disk as the quorum and needs no extra Ready loop iterations. */
import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import {
  bytes,
  config,
  durable,
  leading,
  proposeChange,
  restored,
  singleVoterLeader,
  stepAndTake,
  terms,
  threeMembers,
} from "./support.js";

describe("a single voter", () => {
  it("becomes leader as soon as its own vote is durable, and not before", () => {
    const core = new RaftCore(config(1n), restored([1n]));
    const vote = stepAndTake(core, { kind: "campaign" });
    expect(vote.append).toMatchObject({ hardState: { term: 1, vote: 1n, commit: 0 }, entries: [], sendAfter: [] });
    expect(vote.send).toEqual([]);
    expect(core.role).toBe("candidate");
    core.step({ kind: "tick" });
    expect(core.role).toBe("candidate");

    const noop = stepAndTake(core, durable(vote));
    expect(noop.role).toEqual({ role: "leader", term: 1, leader: 1n });
    expect(noop.append?.entries).toMatchObject([{ index: 1, term: 1, kind: "noop" }]);
  });

  it("commits a proposal and returns it for applying in the iteration in which it becomes durable", () => {
    const core = singleVoterLeader();
    const proposed = stepAndTake(core, { kind: "propose", requestId: 1, data: bytes("a") });
    expect(proposed).toMatchObject({ apply: undefined, send: [], append: { entries: [{ index: 2 }] } });
    expect(core.commitIndex).toBe(1);

    const done = stepAndTake(core, durable(proposed));
    expect(done).toMatchObject({ append: undefined, apply: { first: 2, last: 2 } });
    expect(core.commitIndex).toBe(2);
  });

  it("writes a batch of proposals in one append, and those that arrive in the meantime in the next", () => {
    const core = singleVoterLeader();
    const first = stepAndTake(
      core,
      { kind: "propose", requestId: 1, data: bytes("a") },
      { kind: "propose", requestId: 2, data: bytes("b") },
    );
    expect(first.append?.entries.map(({ index }) => index)).toEqual([2, 3]);

    for (const requestId of [3, 4, 5]) core.step({ kind: "propose", requestId, data: bytes("c") });
    expect(core.take()).toBeUndefined();

    const second = stepAndTake(core, durable(first));
    expect(second.apply).toMatchObject({ first: 2, last: 3 });
    expect(second.append?.entries.map(({ index }) => index)).toEqual([4, 5, 6]);
  });

  it("starts a second append while the first is in flight if appendsInflightMax is 2", () => {
    const core = singleVoterLeader({ limits: { appendsInflightMax: 2 } });
    const first = stepAndTake(core, { kind: "propose", requestId: 1, data: bytes("a") });
    const second = stepAndTake(core, { kind: "propose", requestId: 2, data: bytes("b") });
    expect(second.append).toMatchObject({ id: (first.append?.id ?? 0) + 1, entries: [{ index: 3 }] });
    core.step({ kind: "propose", requestId: 3, data: bytes("c") });
    expect(core.take()).toBeUndefined();
  });

  it("reports which entries being written will be committed once durable, in ranges within the apply limit", () => {
    const core = singleVoterLeader({ limits: { applyEntriesMax: 2 } });
    const decided = (after: number) => core.committedOnceDurable(after).map(({ index }) => index);
    for (const requestId of [1, 2, 3]) core.step({ kind: "propose", requestId, data: bytes("a") });
    expect(decided(1)).toEqual([]);
    const written = stepAndTake(core, { kind: "propose", requestId: 4, data: bytes("a") });
    core.step({ kind: "propose", requestId: 5, data: bytes("b") });
    expect([decided(1), decided(3), decided(5)]).toEqual([[2, 3], [4, 5], []]);
    expect(stepAndTake(core, durable(written)).apply).toMatchObject({ first: 2, last: 3 });
  });

  it("reports no entries as committed once durable during a membership change or with other voters", () => {
    const core = singleVoterLeader();
    stepAndTake(core, proposeChange("addVoter", 2n));
    expect(core.committedOnceDurable(1)).toEqual([]);
    const leader = leading(threeMembers());
    stepAndTake(leader, { kind: "propose", requestId: 1, data: bytes("a") });
    expect(leader.committedOnceDurable(0)).toEqual([]);
  });

  it("writes entries without the hard state, and stores the commit index with a compaction", () => {
    const core = singleVoterLeader();
    const first = stepAndTake(core, { kind: "propose", requestId: 1, data: bytes("a") });
    expect(first.append).toMatchObject({ entries: [{ index: 2 }], hardState: undefined });
    const compaction = stepAndTake(core, durable(first), { kind: "compact", index: 1 });
    expect(compaction.append).toMatchObject({ compact: { to: 1 }, hardState: { term: 1, vote: 1n, commit: 2 } });
    expect(core.finalHardState()).toBeUndefined();
  });

  it("does not pause on a full disk before its election, so that clients wait for the replay of its log", () => {
    const core = new RaftCore(config(1n), restored([1n]));
    core.step({ kind: "diskSpace", reserveBytes: 0 });
    expect([core.role, core.paused]).toEqual(["follower", false]);
  });

  it("holds a read until the term's no-op entry is committed, and confirms later reads immediately", () => {
    const core = new RaftCore(
      config(1n),
      restored([1n], { hardState: { term: 3, vote: 1n, commit: 2 }, entries: terms(1, 3) }),
    );
    const vote = stepAndTake(core, { kind: "campaign" });
    const noop = stepAndTake(core, durable(vote), { kind: "read", requestId: 7 });
    expect(noop.reads).toEqual([]);
    expect(stepAndTake(core, durable(noop)).reads).toEqual([{ requestId: 7, index: 3 }]);
    expect(stepAndTake(core, { kind: "read", requestId: 8 }).reads).toEqual([{ requestId: 8, index: 3 }]);
  });

  it("replays the committed entries after a restart, and the rest once its no-op entry is durable", () => {
    const core = new RaftCore(
      config(1n),
      restored([1n], { hardState: { term: 2, vote: 1n, commit: 3 }, entries: terms(1, 1, 2, 2), applied: 1 }),
    );
    const replay = stepAndTake(core, { kind: "campaign" });
    expect(replay.apply).toMatchObject({ first: 2, last: 3 });
    const noop = stepAndTake(core, durable(replay), { kind: "applied", index: 3 });
    expect(noop.apply).toBeUndefined();
    expect(stepAndTake(core, durable(noop)).apply).toMatchObject({ first: 4, last: 5 });
  });

  it("drops compacted entries from memory and persists the compaction in a separate write", () => {
    const core = singleVoterLeader();
    const proposed = stepAndTake(core, { kind: "propose", requestId: 1, data: bytes("a") });
    stepAndTake(core, durable(proposed));
    const compacted = stepAndTake(core, { kind: "applied", index: 2 }, { kind: "compact", index: 1 });
    expect(compacted.append).toMatchObject({
      compact: { to: 1, membership: { voters: [1n], learners: [] } },
      entries: [],
      hardState: { commit: 2 },
    });
    expect(core).toMatchObject({ firstIndex: 2, lastIndex: 2, logBytes: 1 });
  });

  it("produces no effects from ticks alone", () => {
    const core = singleVoterLeader();
    core.take();
    for (let count = 0; count < 100; count += 1) core.step({ kind: "tick" });
    expect(core.take()).toBeUndefined();
    expect(core.role).toBe("leader");
  });

  it("campaigns by itself after the election timeout", () => {
    const core = new RaftCore(config(1n), restored([1n]));
    for (let count = 0; count < 20; count += 1) core.step({ kind: "tick" });
    expect(core.role).toBe("candidate");
  });
});
