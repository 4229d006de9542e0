/** Tests each rule for membership changes (chapter 4 of the Raft thesis). */
import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import { decodeChange, nextMembership } from "../../../src/server/raft/membership.js";
import type { Effects, MembershipChange, RestoredState } from "../../../src/server/raft/types.js";
import {
  accepted,
  bytes,
  changeEntry,
  config,
  durable,
  elected,
  entry,
  from,
  heartbeatReply,
  leading,
  messages,
  proposeChange,
  restored,
  singleVoterLeader,
  stepAndTake,
  terms,
  threeMembers,
  ticks,
} from "./support.js";

/** Commits a leader's proposal: makes it durable, has member 2 acknowledge it, and applies it. Returns the effects of the commit. */
function commit(core: RaftCore, proposed: Effects, acknowledgedBy: readonly bigint[] = [2n]): Effects {
  core.step(durable(proposed));
  const effects = stepAndTake(core, ...acknowledgedBy.map((id) => accepted(id, core.term, core.lastIndex)));
  if (effects.append !== undefined) core.step(durable(effects));
  if (effects.apply !== undefined) core.step({ kind: "applied", index: effects.apply.last });
  return effects;
}

/** Returns the leader of three members after it has committed a change. */
function changed(op: MembershipChange["op"], member: bigint): RaftCore {
  const core = leading(threeMembers());
  commit(core, stepAndTake(core, proposeChange(op, member)));
  core.take();
  return core;
}

function follower(changes: Partial<RestoredState> = {}): RaftCore {
  return threeMembers({ hardState: { term: 1, vote: undefined, commit: 1 }, entries: terms(1), ...changes });
}

/** Returns a leader whose own removal was committed by member 2's acknowledgement. */
function removedLeader(): { readonly core: RaftCore; readonly effects: Effects } {
  const core = leading(threeMembers());
  core.step(accepted(3n, 1, 1));
  const proposed = stepAndTake(core, proposeChange("remove", 1n));
  core.step(durable(proposed));
  return { core, effects: stepAndTake(core, accepted(2n, 1, 2)) };
}

describe("nextMembership", () => {
  const membership = { voters: [1n, 2n], learners: [3n] };
  it.each<[MembershipChange["op"], bigint, readonly bigint[], readonly bigint[]]>([
    ["addVoter", 4n, [1n, 2n, 4n], [3n]],
    ["addLearner", 4n, [1n, 2n], [3n, 4n]],
    ["promote", 3n, [1n, 2n, 3n], []],
    ["remove", 1n, [2n], [3n]],
    ["remove", 3n, [1n, 2n], []],
    ["update", 3n, [1n, 2n], [3n]],
  ])("%s %s", (op, member, voters, learners) => {
    expect(nextMembership(membership, { op, member })).toEqual({ voters, learners });
  });

  it.each<[MembershipChange["op"], bigint]>([
    ["addVoter", 1n],
    ["addVoter", 3n],
    ["addLearner", 2n],
    ["addLearner", 3n],
    ["promote", 1n],
    ["promote", 4n],
    ["remove", 4n],
    ["update", 4n],
  ])("%s %s is invalid", (op, member) => {
    expect(nextMembership(membership, { op, member })).toBeUndefined();
  });

  it("removing the last voter is invalid", () => {
    const change = { op: "remove", member: 1n } as const;
    expect(nextMembership({ voters: [1n], learners: [2n] }, change)).toBeUndefined();
  });
});

describe("thesis 4.1, a change", () => {
  it("is a change entry that contains the operation and the command", () => {
    const core = leading(threeMembers());
    const [added] = stepAndTake(core, proposeChange("addVoter", 4n)).append?.entries ?? [];
    expect(added).toMatchObject({ index: 2, kind: "change" });
    expect(decodeChange(added?.data ?? bytes(""))).toEqual({
      change: { op: "addVoter", member: 4n },
      command: bytes("addVoter 4"),
    });
  });

  it("takes effect when it is committed and not before", () => {
    const core = leading(threeMembers());
    const proposed = stepAndTake(core, proposeChange("addVoter", 4n));
    expect(proposed.membership).toBeUndefined();
    expect(proposed.send.map(({ to }) => to)).not.toContain(4n);
    expect(core.membership.voters).toEqual([1n, 2n, 3n]);

    const effects = commit(core, proposed);
    expect(effects.membership).toEqual({ voters: [1n, 2n, 3n, 4n], learners: [] });
    expect(effects.send).toContainEqual(expect.objectContaining({ kind: "append", to: 4n }));
    expect(core.peer(4n)).toMatchObject({ state: "probe", active: true, lastActiveTicks: 0 });
  });

  it("determines the quorum for all later entries", () => {
    const core = changed("addVoter", 4n);
    core.step(durable(stepAndTake(core, { kind: "propose", requestId: 2, data: bytes("a") })));
    core.step(accepted(2n, 1, 3));
    // Two of four are not a majority.
    expect(core.commitIndex).toBe(2);
    core.step(accepted(4n, 1, 3));
    expect(core.commitIndex).toBe(3);
  });

  it("takes effect on a follower when an append or a heartbeat commits it", () => {
    const byAppend = follower();
    const add = changeEntry(2, 1, "addVoter", 4n);
    const held = stepAndTake(
      byAppend,
      from(2n, "append", { term: 1, previousIndex: 1, previousTerm: 1, entries: [add], commit: 1 }),
    );
    expect(held.membership).toBeUndefined();
    const known = stepAndTake(byAppend, from(2n, "heartbeat", { term: 1, commit: 2, readRound: 0 }));
    expect(known.membership?.voters).toEqual([1n, 2n, 3n, 4n]);

    const atOnce = follower();
    const both = stepAndTake(
      atOnce,
      from(2n, "append", { term: 1, previousIndex: 1, previousTerm: 1, entries: [add], commit: 2 }),
    );
    expect(both.membership?.voters).toEqual([1n, 2n, 3n, 4n]);
  });

  it("has no effect if a conflicting append truncates it", () => {
    const core = follower({ entries: [...terms(1), changeEntry(2, 1, "addVoter", 4n)] });
    stepAndTake(
      core,
      from(2n, "append", { term: 2, previousIndex: 1, previousTerm: 1, entries: [entry(2, 2)], commit: 2 }),
    );
    expect(core).toMatchObject({ commitIndex: 2, changePending: false, membership: { voters: [1n, 2n, 3n] } });
  });

  it("of a member's URLs leaves the configuration unchanged, but still counts as a pending change", () => {
    const core = leading(threeMembers());
    const proposed = stepAndTake(core, proposeChange("update", 3n));
    expect(stepAndTake(core, proposeChange("update", 2n, 7)).rejected).toEqual([
      { requestId: 7, reason: "changePending" },
    ]);
    expect(commit(core, proposed).membership).toBeUndefined();
    expect(core.changePending).toBe(false);
  });
});

describe("a member rejects", () => {
  it("a second change until the first is applied", () => {
    const core = leading(threeMembers());
    const proposed = stepAndTake(core, proposeChange("addVoter", 4n));
    expect(core.changePending).toBe(true);
    core.step(durable(proposed));
    const committed = stepAndTake(core, accepted(2n, 1, 2));
    expect(stepAndTake(core, proposeChange("remove", 3n, 8)).rejected).toEqual([
      { requestId: 8, reason: "changePending" },
    ]);
    core.step({ kind: "applied", index: committed.apply?.last ?? 0 });
    expect(core.changePending).toBe(false);
    expect(stepAndTake(core, proposeChange("remove", 3n, 9)).rejected).toEqual([]);
  });

  it("any change before its no-op entry as leader is applied, because its log may contain an earlier change", () => {
    const core = threeMembers();
    const noop = elected(core);
    expect(stepAndTake(core, proposeChange("remove", 3n, 8)).rejected).toEqual([
      { requestId: 8, reason: "changePending" },
    ]);
    core.step(durable(noop));
    const committed = stepAndTake(core, accepted(2n, 1, 1));
    expect(stepAndTake(core, proposeChange("remove", 3n, 8)).rejected).toHaveLength(1);
    core.step({ kind: "applied", index: committed.apply?.last ?? 0 });
    expect(stepAndTake(core, proposeChange("remove", 3n, 9)).rejected).toEqual([]);
  });

  it("an invalid change, and a change under backpressure", () => {
    const core = leading(threeMembers({}, { limits: { uncommittedBytesMax: 4 } }));
    expect(stepAndTake(core, proposeChange("promote", 3n, 8)).rejected).toEqual([
      { requestId: 8, reason: "changeInvalid" },
    ]);
    const refused = stepAndTake(
      core,
      { kind: "propose", requestId: 1, data: bytes("1234") },
      proposeChange("remove", 3n, 9),
    );
    expect(refused.rejected).toEqual([{ requestId: 9, reason: "tooManyUncommitted" }]);
  });

  it("every change if it is not the leader", () => {
    const core = threeMembers();
    core.step(from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 }));
    expect(stepAndTake(core, proposeChange("remove", 3n, 8)).rejected).toEqual([{ requestId: 8, reason: "noLeader" }]);
  });
});

describe("thesis 4.2.1, new members", () => {
  it("a single-member cluster keeps its leader for an election timeout after adding a member that has not started", () => {
    const core = singleVoterLeader();
    const proposed = stepAndTake(core, proposeChange("addVoter", 2n));
    const committed = stepAndTake(core, durable(proposed));
    expect(committed.membership?.voters).toEqual([1n, 2n]);
    core.step({ kind: "applied", index: 2 });
    ticks(core, 10);
    expect(core.role).toBe("leader");
    ticks(core, 10);
    expect(core.role).toBe("follower");
  });

  it("a learner receives the log, but counts towards the quorum only after its promotion", () => {
    const core = changed("addLearner", 4n);
    core.step(accepted(4n, 1, 2));
    const write = stepAndTake(core, { kind: "propose", requestId: 2, data: bytes("a") });
    expect(write.send).toContainEqual(expect.objectContaining({ to: 4n, entries: [expect.anything()] }));
    core.step(durable(write));
    core.step(accepted(4n, 1, 3));
    expect(core.commitIndex).toBe(2);
    core.step(accepted(2n, 1, 3));
    expect(core.commitIndex).toBe(3);

    core.step({ kind: "applied", index: stepAndTake(core).apply?.last ?? 0 });
    commit(core, stepAndTake(core, proposeChange("promote", 4n)));
    core.step(durable(stepAndTake(core, { kind: "propose", requestId: 3, data: bytes("b") })));
    core.step(accepted(4n, 1, 5));
    expect(core.commitIndex).toBe(4);
    core.step(accepted(2n, 1, 5));
    expect(core.commitIndex).toBe(5);
  });

  it("a member can campaign once its promotion is committed", () => {
    const membership = { voters: [2n, 3n], learners: [1n] };
    const core = new RaftCore(config(1n), restored([], { membership }));
    const promote = changeEntry(1, 1, "promote", 1n);
    stepAndTake(
      core,
      from(2n, "append", { term: 1, previousIndex: 0, previousTerm: 0, entries: [promote], commit: 1 }),
    );
    core.step({ kind: "campaign" });
    expect(core.role).toBe("preCandidate");
  });
});

describe("a removed peer", () => {
  it("gets no messages until a majority of the others has persisted the removal, and is then notified", () => {
    const core = leading(threeMembers());
    core.step(accepted(3n, 1, 1));
    const proposed = stepAndTake(core, proposeChange("remove", 3n));
    core.step(durable(proposed));
    const effects = stepAndTake(core, accepted(2n, 1, 2));
    expect(effects.membership?.voters).toEqual([1n, 2n]);
    expect(core.peer(3n)).toBeUndefined();
    expect(effects.send.filter(({ to }) => to === 3n)).toEqual([]);
    // The leader must persist the commit index even though it has no entries to write.
    expect(effects.append).toMatchObject({ hardState: { commit: 2 }, entries: [] });
    expect(effects.send).toContainEqual(
      expect.objectContaining({ kind: "heartbeat", to: 2n, commit: 2, readRound: 1 }),
    );

    core.step(durable(effects));
    core.step({ kind: "applied", index: 2 });
    expect(messages(core.take() ?? effects).filter(({ to }) => to === 3n)).toEqual([]);
    expect(stepAndTake(core, heartbeatReply(2n, 1, 1)).send).toMatchObject([{ kind: "append", to: 3n, commit: 2 }]);
  });

  it("no longer blocks pending entries when a single voter remains", () => {
    const core = leading(new RaftCore(config(1n), restored([1n, 2n])));
    core.step(
      durable(stepAndTake(core, proposeChange("remove", 2n), { kind: "propose", requestId: 2, data: bytes("a") })),
    );
    core.step(accepted(2n, 1, 2));
    expect(core.commitIndex).toBe(3);
  });

  it("cannot depose the leader with a response from a later term", () => {
    const core = changed("remove", 3n);
    core.step(from(3n, "appendReply", { term: 9, rejected: false, index: 0, hintIndex: 0, hintTerm: 0 }));
    core.step(heartbeatReply(3n, 9));
    expect(core).toMatchObject({ role: "leader", term: 1 });
  });

  it("counts as removed once a leader notifies it, stops campaigning, and still responds to vote requests", () => {
    const core = follower();
    const remove = changeEntry(2, 1, "remove", 1n);
    const append = { term: 1, previousIndex: 1, previousTerm: 1, entries: [remove], commit: 1 };
    core.step(durable(stepAndTake(core, from(2n, "append", append))));
    expect(core.removed).toBe(false);
    const notified = stepAndTake(
      core,
      from(2n, "append", { term: 1, previousIndex: 2, previousTerm: 1, entries: [], commit: 2 }),
    );
    expect(core.removed).toBe(true);
    expect(notified.append).toMatchObject({ hardState: { commit: 2 } });
    core.step(durable(notified));
    core.step({ kind: "campaign" });
    ticks(core, 40);
    expect(core).toMatchObject({ role: "follower", leader: undefined });
    const voted = stepAndTake(core, from(3n, "vote", { term: 2, lastIndex: 2, lastTerm: 1, forced: false }));
    expect(messages(voted)).toMatchObject([{ kind: "voteReply", granted: true, committed: { index: 2, term: 1 } }]);
  });
});

describe("thesis 4.2.2, a removed leader", () => {
  it("stays leader until a majority of the others has persisted the removal, then transfers to the most up-to-date voter", () => {
    const { core, effects } = removedLeader();
    expect(core).toMatchObject({ role: "leader", transferring: true, removed: false });
    expect(effects.send).toContainEqual(
      expect.objectContaining({ kind: "heartbeat", to: 2n, commit: 2, readRound: 1 }),
    );
    expect(effects.send).toContainEqual(expect.objectContaining({ kind: "append", to: 3n, commit: 2 }));
    core.step(heartbeatReply(2n, 1, 1));
    expect(core.take()?.send ?? []).toEqual([]);

    core.step(accepted(3n, 1, 2));
    const beat = stepAndTake(core, { kind: "tick" });
    expect(beat.send).toContainEqual(expect.objectContaining({ kind: "heartbeat", to: 3n, commit: 2, readRound: 2 }));
    const last = stepAndTake(core, heartbeatReply(3n, 1, 2));
    expect(last.send).toContainEqual({ kind: "timeoutNow", from: 1n, to: 2n, term: 1 });
    expect(last.role).toEqual({ role: "follower", term: 1, leader: undefined });
    expect(core.removed).toBe(true);
  });

  it("ignores the reply to a heartbeat that did not commit the removal", () => {
    const { core } = removedLeader();
    core.step(heartbeatReply(2n, 1, 1));
    // Member 3 had not acknowledged the removal when round 1 was sent.
    core.step(heartbeatReply(3n, 1, 1));
    core.take();
    expect(core.role).toBe("leader");
  });

  it("rejects proposals and changes, and ignores transfer requests", () => {
    const { core } = removedLeader();
    const refused = stepAndTake(
      core,
      { kind: "propose", requestId: 5, data: bytes("a") },
      proposeChange("remove", 2n, 6),
    );
    expect(refused.rejected.map(({ reason }) => reason)).toEqual(["transferring", "transferring"]);
    core.step({ kind: "transfer", to: 2n });
    expect(core.transferTarget).toBeUndefined();
  });

  it("does not count itself towards the quorum", () => {
    const core = leading(threeMembers());
    core.step(accepted(3n, 1, 1));
    core.step(
      durable(stepAndTake(core, proposeChange("remove", 1n), { kind: "propose", requestId: 2, data: bytes("a") })),
    );
    core.step(accepted(2n, 1, 2));
    core.step(accepted(2n, 1, 3));
    expect(core.commitIndex).toBe(2);
    core.step(accepted(3n, 1, 3));
    expect(core.commitIndex).toBe(3);
  });

  it("steps down if no peer responds, but does not count as removed yet", () => {
    const { core } = removedLeader();
    ticks(core, 20);
    expect(core).toMatchObject({ role: "follower", removed: false });
  });

  it("transfers to the best voter if no voter has the whole log after an election timeout", () => {
    const core = leading(new RaftCore(config(1n), restored([1n, 2n])));
    core.step(
      durable(stepAndTake(core, proposeChange("remove", 1n), { kind: "propose", requestId: 2, data: bytes("a") })),
    );
    stepAndTake(core, accepted(2n, 1, 2));
    for (let round = 1; round <= 9; round += 1) {
      core.step(heartbeatReply(2n, 1, round));
      stepAndTake(core, { kind: "tick" });
      expect(core.role).toBe("leader");
    }
    core.step({ kind: "tick" });
    expect(core.take()?.send).toContainEqual(expect.objectContaining({ kind: "timeoutNow", to: 2n }));
  });
});

describe("durability of committed changes", () => {
  it.each(["remove", "update"] as const)(
    "a follower writes a change with a commit index that covers the previous %s",
    (op) => {
      const core = follower();
      const entries = [changeEntry(2, 1, op, 3n), changeEntry(3, 1, "addLearner", 4n)];
      const append = from(2n, "append", { term: 1, previousIndex: 1, previousTerm: 1, entries, commit: 2 });
      expect(stepAndTake(core, append).append).toMatchObject({ entries, hardState: { commit: 2 } });
    },
  );

  it("a member that restarts with an applied change above its stored commit index stores the index first", () => {
    const core = follower({ entries: [...terms(1), changeEntry(2, 1, "remove", 3n)], applied: 2 });
    expect(core.take()?.append).toMatchObject({ entries: [], hardState: { commit: 2 } });
  });

  it("a follower persists the commit index of a change before it replies to the heartbeat that committed it", () => {
    const core = follower({ entries: [...terms(1), changeEntry(2, 1, "remove", 3n)] });
    const effects = stepAndTake(core, from(2n, "heartbeat", { term: 1, commit: 2, readRound: 4 }));
    expect(effects.send).toEqual([]);
    expect(effects.append).toMatchObject({
      hardState: { commit: 2 },
      sendAfter: [{ kind: "heartbeatReply", to: 2n, readRound: 4 }],
    });
    core.step(durable(effects));
    const next = stepAndTake(core, from(2n, "heartbeat", { term: 1, commit: 2, readRound: 5 }));
    expect(next).toMatchObject({ append: undefined, send: [{ kind: "heartbeatReply", readRound: 5 }] });
  });

  it("a restarted member replays the changes up to its commit index on the stored configuration, and reports the result once", () => {
    const entries = [...terms(1), changeEntry(2, 1, "addVoter", 4n), changeEntry(3, 1, "remove", 3n)];
    const core = follower({ hardState: { term: 1, vote: undefined, commit: 2 }, entries });
    expect(stepAndTake(core).membership).toEqual({ voters: [1n, 2n, 3n, 4n], learners: [] });
    expect(core.membership.voters).toEqual([1n, 2n, 3n, 4n]);
    core.step({ kind: "applied", index: 2 });
    expect(core.take()?.membership).toBeUndefined();
    expect(core.changePending).toBe(true);
  });

  it("a compaction stores the configuration as of its index", () => {
    const entries = [...terms(1), changeEntry(2, 1, "addVoter", 4n), changeEntry(3, 1, "remove", 3n)];
    const core = follower({ hardState: { term: 1, vote: undefined, commit: 3 }, entries, applied: 3 });
    core.take();
    const compacted = stepAndTake(core, { kind: "compact", index: 2 });
    expect(compacted.append?.compact).toEqual({ to: 2, membership: { voters: [1n, 2n, 3n, 4n], learners: [] } });
    expect(core.membership.voters).toEqual([1n, 2n, 4n]);
  });

  it("a candidate learns of a committed removal from a rejection, and wins without the removed member", () => {
    const core = new RaftCore(
      config(1n),
      restored([1n, 2n], {
        hardState: { term: 1, vote: undefined, commit: 1 },
        entries: [...terms(1), changeEntry(2, 1, "remove", 2n)],
      }),
    );
    stepAndTake(core, { kind: "campaign" });
    const denial = { term: 1, granted: false, committed: { index: 2, term: 1 } };
    const effects = stepAndTake(core, from(2n, "preVoteReply", denial));
    expect(effects).toMatchObject({ membership: { voters: [1n] }, role: { role: "candidate", term: 2 } });
    expect(stepAndTake(core, durable(effects)).role?.role).toBe("leader");
  });

  it("a candidate stops campaigning when it learns of its own removal, and ignores a committed entry with a different term", () => {
    const core = follower({ entries: [...terms(1), changeEntry(2, 1, "remove", 1n)] });
    stepAndTake(core, { kind: "campaign" });
    core.step(from(3n, "preVoteReply", { term: 1, granted: false, committed: { index: 2, term: 2 } }));
    expect(core).toMatchObject({ role: "preCandidate", commitIndex: 1 });
    core.step(from(3n, "preVoteReply", { term: 1, granted: false, committed: { index: 2, term: 1 } }));
    expect(core).toMatchObject({ role: "follower", commitIndex: 2, removed: false });
  });
});

describe("invariant violations", () => {
  it("two changes above the commit index stop the member, at boot or later", () => {
    const entries = [changeEntry(1, 1, "addVoter", 4n), changeEntry(2, 1, "addVoter", 5n)];
    const hardState = { term: 1, vote: undefined, commit: 0 };
    expect(() => threeMembers({ hardState, entries })).toThrow("the Raft state is inconsistent");
    const core = threeMembers();
    const both = from(2n, "append", { term: 1, previousIndex: 0, previousTerm: 0, entries, commit: 0 });
    expect(() => core.step(both)).toThrow("the Raft state is inconsistent");
  });

  it("an invalid committed change stops the member", () => {
    const hardState = { term: 1, vote: undefined, commit: 1 };
    const entries = [changeEntry(1, 1, "addVoter", 2n)];
    expect(() => threeMembers({ hardState, entries })).toThrow("must be valid for the current configuration");
  });
});
