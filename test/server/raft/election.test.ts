/** Tests each election rule, with the section of the Raft thesis where there is one. */
import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import { Prng, RaftState } from "../../../src/server/raft/core-state.js";
import {
  config,
  durable,
  elected,
  from,
  leading,
  messages,
  restored,
  stepAndTake,
  terms,
  threeMembers,
  ticks,
} from "./support.js";

function draws(seed: number): number[] {
  const prng = new Prng(seed);
  return Array.from({ length: 20 }, () => prng.below(1000));
}

const withoutPreVote = { preVote: false };

describe("thesis 3.4, elections", () => {
  it("a follower without a leader campaigns after a random delay of one to two election timeouts", () => {
    const waits = Array.from({ length: 200 }, (_none, seed) => {
      const core = threeMembers({ seed });
      let waited = 0;
      while (core.role === "follower") {
        core.step({ kind: "tick" });
        waited += 1;
      }
      return waited;
    });
    expect(Math.min(...waits)).toBe(10);
    expect(Math.max(...waits)).toBe(19);
    expect(new Set(waits).size).toBe(10);
  });

  it("the randomized timeout takes every value from one to two election timeouts", () => {
    const state = new RaftState(config(1n), restored([1n, 2n]));
    const drawn = new Set(Array.from({ length: 100 }, () => state.randomElectionTimeout()));
    expect([...drawn].toSorted((a, b) => a - b)).toEqual([10, 11, 12, 13, 14, 15, 16, 17, 18, 19]);
  });

  it("a leader's heartbeat resets the election timer", () => {
    const core = threeMembers();
    for (let beat = 0; beat < 10; beat += 1) {
      ticks(core, 9);
      core.step(from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 }));
    }
    expect(core).toMatchObject({ role: "follower", term: 1, leader: 2n });
  });

  it("a candidate increments its term, votes for itself and requests votes from all voters", () => {
    const core = threeMembers({}, withoutPreVote);
    const effects = stepAndTake(core, { kind: "campaign" });
    expect(effects.role).toEqual({ role: "candidate", term: 1, leader: undefined });
    expect(effects.append?.hardState).toEqual({ term: 1, vote: 1n, commit: 0 });
    expect(messages(effects)).toMatchObject([
      { kind: "vote", to: 2n, term: 1, lastIndex: 0, lastTerm: 0, forced: false },
      { kind: "vote", to: 3n, term: 1, lastIndex: 0, lastTerm: 0, forced: false },
    ]);
  });

  it("a candidate wins with a majority and immediately sends an append to all peers", () => {
    const core = threeMembers();
    const effects = elected(core);
    expect(effects.role).toEqual({ role: "leader", term: 1, leader: 1n });
    expect(effects.send).toMatchObject([
      { kind: "append", to: 2n, previousIndex: 0, entries: [{ kind: "noop", term: 1 }] },
      { kind: "append", to: 3n, previousIndex: 0, entries: [{ kind: "noop", term: 1 }] },
    ]);
  });

  it("a candidate that a majority rejects becomes a follower", () => {
    const core = threeMembers({}, withoutPreVote);
    const vote = stepAndTake(core, { kind: "campaign" });
    core.step(durable(vote));
    core.step(from(2n, "voteReply", { term: 1, granted: false }));
    expect(core.role).toBe("candidate");
    core.step(from(3n, "voteReply", { term: 1, granted: false }));
    expect(core.role).toBe("follower");
  });

  it("a candidate follows a leader of its own term", () => {
    const core = threeMembers({}, withoutPreVote);
    stepAndTake(core, { kind: "campaign" });
    core.step(from(3n, "heartbeat", { term: 1, commit: 0, readRound: 0 }));
    expect(core).toMatchObject({ role: "follower", term: 1, leader: 3n });
  });

  it("a candidate that gets no responses starts a new term after its timeout", () => {
    const core = threeMembers({}, withoutPreVote);
    core.step({ kind: "campaign" });
    ticks(core, 20);
    expect(core).toMatchObject({ role: "candidate", term: 2 });
  });

  it("a member votes once per term, and repeats its vote if the same candidate asks again", () => {
    const core = threeMembers();
    const first = stepAndTake(core, from(2n, "vote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(messages(first)).toMatchObject([{ kind: "voteReply", to: 2n, granted: true }]);
    core.step(durable(first));
    expect(
      messages(stepAndTake(core, from(3n, "vote", { term: 1, lastIndex: 9, lastTerm: 1, forced: false }))),
    ).toMatchObject([{ kind: "voteReply", to: 3n, granted: false }]);
    expect(
      messages(stepAndTake(core, from(2n, "vote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }))),
    ).toMatchObject([{ kind: "voteReply", to: 2n, granted: true }]);
  });

  it("a vote from a non-voter and a voter's second response are ignored", () => {
    const core = threeMembers({}, withoutPreVote);
    core.step(durable(stepAndTake(core, { kind: "campaign" })));
    core.step(from(9n, "voteReply", { term: 1, granted: true }));
    core.step(from(3n, "voteReply", { term: 1, granted: false }));
    core.step(from(3n, "voteReply", { term: 1, granted: true }));
    expect(core.role).toBe("candidate");
  });

  it("a delayed vote from an older term is ignored", () => {
    const core = threeMembers({}, withoutPreVote);
    core.step(durable(stepAndTake(core, { kind: "campaign" })));
    core.step(durable(stepAndTake(core, { kind: "campaign" })));
    core.step(from(2n, "voteReply", { term: 1, granted: true }));
    expect(core).toMatchObject({ role: "candidate", term: 2 });
  });
});

describe("thesis 3.6.1, election restriction", () => {
  const log = { hardState: { term: 3, vote: undefined, commit: 0 }, entries: terms(1, 2, 2) };
  it.each([
    ["a log that ends in an older term", { lastIndex: 9, lastTerm: 1 }, false],
    ["a shorter log of the same term", { lastIndex: 2, lastTerm: 2 }, false],
    ["an equal log", { lastIndex: 3, lastTerm: 2 }, true],
    ["a longer log of the same term", { lastIndex: 4, lastTerm: 2 }, true],
    ["a shorter log that ends in a later term", { lastIndex: 1, lastTerm: 3 }, true],
  ])("%s", (_name, ends, granted) => {
    for (const kind of ["vote", "preVote"] as const) {
      const effects = stepAndTake(threeMembers(log), from(2n, kind, { term: 4, forced: false, ...ends }));
      expect(messages(effects)).toMatchObject([{ kind: `${kind}Reply`, granted }]);
    }
  });
});

describe("thesis 3.8, state that must be durable before a message is sent", () => {
  it("a granted vote is sent only after it is written", () => {
    const core = threeMembers();
    const effects = stepAndTake(core, from(2n, "vote", { term: 5, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(effects.send).toEqual([]);
    expect(effects.append).toMatchObject({
      hardState: { term: 5, vote: 2n, commit: 0 },
      sendAfter: [{ kind: "voteReply", term: 5, granted: true }],
    });
  });

  it("a vote is written even if its term is already durable", () => {
    const core = threeMembers({ hardState: { term: 5, vote: undefined, commit: 0 } });
    const effects = stepAndTake(core, from(2n, "vote", { term: 5, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(effects.append?.hardState).toEqual({ term: 5, vote: 2n, commit: 0 });
  });

  it("a candidate counts its own vote and requests votes only after its vote is durable", () => {
    const core = threeMembers({}, withoutPreVote);
    const vote = stepAndTake(core, { kind: "campaign" });
    expect(vote.send).toEqual([]);
    expect(vote.append?.sendAfter.map(({ kind }) => kind)).toEqual(["vote", "vote"]);
    core.step(from(2n, "voteReply", { term: 1, granted: true }));
    expect(core.role).toBe("candidate");
    core.step(durable(vote));
    expect(core.role).toBe("leader");
  });

  it("a reply that waits for a write is dropped when the term changes", () => {
    const core = threeMembers();
    // The first write is in flight, so the reply to the append of term 1 waits for the next write.
    stepAndTake(core, from(2n, "vote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }));
    core.step(from(2n, "append", { term: 1, previousIndex: 0, previousTerm: 0, entries: terms(1), commit: 0 }));
    expect(core.take()?.append).toBeUndefined();
    core.step(from(3n, "append", { term: 2, previousIndex: 0, previousTerm: 0, entries: terms(2), commit: 0 }));
    const second = stepAndTake(core, { kind: "durable", appendId: 1 });
    expect(second.append).toMatchObject({
      entries: [{ term: 2 }],
      sendAfter: [{ kind: "appendReply", to: 3n, term: 2 }],
    });
  });

  it("a restarted member remembers its term and vote", () => {
    const core = threeMembers({ hardState: { term: 5, vote: 3n, commit: 0 } });
    const effects = stepAndTake(core, from(2n, "vote", { term: 5, lastIndex: 9, lastTerm: 5, forced: false }));
    expect(effects.send).toMatchObject([{ kind: "voteReply", term: 5, granted: false }]);
  });
});

describe("thesis 9.6, pre-vote", () => {
  it("requests votes for the next term without entering it, and writes nothing", () => {
    const core = threeMembers({ hardState: { term: 4, vote: undefined, commit: 0 } });
    const effects = stepAndTake(core, { kind: "campaign" });
    expect(core).toMatchObject({ role: "preCandidate", term: 4 });
    expect(effects.append).toBeUndefined();
    expect(effects.send).toMatchObject([
      { kind: "preVote", to: 2n, term: 5 },
      { kind: "preVote", to: 3n, term: 5 },
    ]);
  });

  it("a grant carries the requested term and changes neither the voter's term nor its vote", () => {
    const core = threeMembers({ hardState: { term: 4, vote: 3n, commit: 0 } });
    const effects = stepAndTake(core, from(2n, "preVote", { term: 7, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(effects).toMatchObject({ append: undefined, role: undefined });
    expect(effects.send).toMatchObject([{ kind: "preVoteReply", term: 7, granted: true }]);
    expect(core.term).toBe(4);
  });

  it("a voter can grant pre-votes to several members in the same term", () => {
    const core = threeMembers();
    core.step(from(2n, "preVote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }));
    const effects = stepAndTake(core, from(3n, "preVote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(effects.send.map((message) => "granted" in message && message.granted)).toEqual([true, true]);
  });

  it("a rejection carries the voter's term, so that a lagging member adopts it", () => {
    const core = threeMembers({ hardState: { term: 4, vote: undefined, commit: 0 }, entries: terms(4) });
    const late = stepAndTake(core, from(2n, "preVote", { term: 3, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(late.send).toMatchObject([{ kind: "preVoteReply", term: 4, granted: false }]);

    const behind = threeMembers({ hardState: { term: 2, vote: undefined, commit: 0 } });
    behind.step({ kind: "campaign" });
    behind.step(from(2n, "preVoteReply", { term: 4, granted: false }));
    expect(behind).toMatchObject({ role: "follower", term: 4 });
  });

  it("a pre-candidate with a majority becomes a candidate", () => {
    const core = threeMembers();
    core.step({ kind: "campaign" });
    core.step(from(2n, "preVoteReply", { term: 1, granted: true }));
    expect(core).toMatchObject({ role: "candidate", term: 1 });
  });

  it("a grant for a different term is ignored", () => {
    const core = threeMembers({ hardState: { term: 4, vote: undefined, commit: 0 } });
    core.step({ kind: "campaign" });
    core.step(from(2n, "preVoteReply", { term: 4, granted: true }));
    core.step(from(3n, "preVoteReply", { term: 6, granted: true }));
    expect(core).toMatchObject({ role: "preCandidate", term: 4 });
  });
});

describe("thesis 4.2.3 and 6.2, leader stickiness and check-quorum", () => {
  const heartbeat = from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 });

  it("a follower with an active leader ignores vote and pre-vote requests, and does not adopt their term", () => {
    const core = threeMembers();
    stepAndTake(core, heartbeat);
    core.step(from(3n, "vote", { term: 9, lastIndex: 9, lastTerm: 8, forced: false }));
    core.step(from(3n, "preVote", { term: 9, lastIndex: 9, lastTerm: 8, forced: false }));
    expect(core).toMatchObject({ term: 1, leader: 2n });
    expect(core.take()?.send ?? []).toEqual([]);
  });

  it("a follower ignores vote requests for only one election timeout after the last heartbeat", () => {
    const core = threeMembers({ seed: 3 });
    core.step(heartbeat);
    ticks(core, 9);
    core.step(from(3n, "vote", { term: 9, lastIndex: 9, lastTerm: 8, forced: false }));
    expect(core.term).toBe(1);
    ticks(core, 1);
    core.step(from(3n, "vote", { term: 9, lastIndex: 9, lastTerm: 8, forced: false }));
    expect(core.term).toBe(9);
  });

  it("a leader ignores vote requests", () => {
    const core = leading(threeMembers());
    core.step(from(3n, "vote", { term: 9, lastIndex: 9, lastTerm: 8, forced: false }));
    expect(core).toMatchObject({ role: "leader", term: 1 });
  });

  it("a member in a later term replies to a stale leader, which then steps down", () => {
    const ahead = threeMembers({ hardState: { term: 3, vote: 1n, commit: 0 } });
    const effects = stepAndTake(ahead, from(2n, "heartbeat", { term: 2, commit: 0, readRound: 0 }));
    expect(effects.send).toMatchObject([{ kind: "appendReply", to: 2n, term: 3 }]);

    const leader = leading(threeMembers());
    leader.step(from(3n, "appendReply", { term: 3, rejected: false, index: 0, hintIndex: 0, hintTerm: 0 }));
    expect(leader).toMatchObject({ role: "follower", term: 3, leader: undefined });
  });

  it("a leader steps down after an election timeout without responses from a majority", () => {
    const core = leading(threeMembers());
    ticks(core, 10);
    expect(core.role).toBe("leader");
    ticks(core, 10);
    expect(core).toMatchObject({ role: "follower", term: 1, leader: undefined });
  });

  it("a leader of three stays leader with one response per election timeout", () => {
    const core = leading(threeMembers());
    for (let round = 0; round < 10; round += 1) {
      core.step(from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
      ticks(core, 10);
    }
    expect(core.role).toBe("leader");
  });

  it("a learner's response does not count towards check-quorum", () => {
    const membership = { voters: [1n, 2n], learners: [3n] };
    const core = leading(new RaftCore(config(1n), restored([], { membership })));
    ticks(core, 10);
    core.step(from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
    ticks(core, 10);
    expect(core.role).toBe("follower");
  });
});

describe("thesis 4.2.1, learners", () => {
  const membership = { voters: [2n, 3n], learners: [1n] };
  const learner = (): RaftCore => new RaftCore(config(1n), restored([], { membership }));

  it("never campaign", () => {
    const core = learner();
    ticks(core, 100);
    core.step({ kind: "campaign" });
    expect(core).toMatchObject({ role: "follower", term: 0 });
  });

  it("grant votes, because they may not have seen their own promotion yet", () => {
    const effects = stepAndTake(learner(), from(2n, "vote", { term: 1, lastIndex: 0, lastTerm: 0, forced: false }));
    expect(messages(effects)).toMatchObject([{ kind: "voteReply", granted: true }]);
  });
});

describe("the leaderUnreachable event", () => {
  it("makes a follower forget its leader and grant pre-votes immediately", () => {
    const core = threeMembers({ hardState: { term: 1, vote: 2n, commit: 0 } });
    stepAndTake(core, from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 }));
    const hint = stepAndTake(
      core,
      { kind: "leaderUnreachable" },
      from(3n, "preVote", { term: 2, lastIndex: 0, lastTerm: 0, forced: false }),
    );
    expect(hint.role).toEqual({ role: "follower", term: 1, leader: undefined });
    expect(hint.send).toMatchObject([{ kind: "preVoteReply", granted: true }]);
  });

  it("is ignored by a leader", () => {
    const core = leading(threeMembers());
    core.step({ kind: "leaderUnreachable" });
    expect(core.role).toBe("leader");
  });
});

describe("messages", () => {
  it("addressed to another member are dropped", () => {
    const core = threeMembers();
    core.step(from(2n, "heartbeat", { to: 3n, term: 4, commit: 0, readRound: 0 }));
    expect(core.term).toBe(0);
  });
});

describe("the core's PRNG", () => {
  it("is deterministic for a seed and differs between seeds", () => {
    expect(draws(7)).toEqual(draws(7));
    expect(new Set([1, 2, 3, 2 ** 40, 2 ** 40 + 1].map((seed) => draws(seed).join())).size).toBe(5);
  });

  it("is uniformly distributed", () => {
    const prng = new Prng(1);
    const counts = Array.from({ length: 10 }, () => 0);
    for (let left = 100_000; left > 0; left -= 1) {
      const draw = prng.below(10);
      counts[draw] = (counts[draw] ?? 0) + 1;
    }
    expect(Math.min(...counts)).toBeGreaterThan(9000);
    expect(Math.max(...counts)).toBeLessThan(11_000);
  });
});

/** Returns a member that has committed three entries of term 2. */
const committedMember = () =>
  threeMembers({ hardState: { term: 2, vote: undefined, commit: 3 }, entries: terms(2, 2, 2) });

describe("a vote across two histories, as after a disk was rolled back,", () => {
  it.each([
    ["denied if the candidate's log ends before the commit index", 2, { index: 1, term: 2 }, false],
    ["denied if the candidate has committed another entry", 9, { index: 3, term: 4 }, false],
    ["granted if the committed entries agree", 9, { index: 3, term: 2 }, true],
  ])("is %s", (_, lastIndex, committed, granted) => {
    const effects = stepAndTake(
      committedMember(),
      from(2n, "vote", { term: 5, lastIndex, lastTerm: 4, forced: false, committed }),
    );
    expect(messages(effects)).toMatchObject([{ kind: "voteReply", granted }]);
  });

  it.each([
    [1, "preCandidate"],
    [2, "candidate"],
  ])("counts only if the voter's committed entry agrees (its term is %i)", (term, role) => {
    const core = committedMember();
    core.step({ kind: "campaign" });
    core.step(from(2n, "preVoteReply", { term: 3, granted: true, committed: { index: 2, term } }));
    expect(core.role).toBe(role);
  });
});
