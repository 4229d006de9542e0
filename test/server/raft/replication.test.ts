/** Tests each rule of replication, commit and flow control, with the section of the Raft thesis where there is one. */

import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import { EntriesLost } from "../../../src/server/raft/types.js";
import {
  accepted,
  bytes,
  config,
  durable,
  elected,
  entry,
  from,
  leading,
  messages,
  restored,
  stepAndTake,
  terms,
  threeMembers,
  ticks,
} from "./support.js";

const followerLog = { hardState: { term: 2, vote: undefined, commit: 1 }, entries: terms(1, 1, 2), applied: 1 };

function propose(core: RaftCore, ...values: string[]): ReturnType<typeof stepAndTake> {
  return stepAndTake(
    core,
    ...values.map((value, requestId) => ({ kind: "propose" as const, requestId, data: bytes(value) })),
  );
}

/** Has member 3 acknowledge the no-op entry too, so that both peers are in the replicate state. */
function bothReplicating(core: RaftCore): RaftCore {
  core.step(accepted(3n, core.term, core.lastIndex));
  core.take();
  return core;
}

describe("thesis 3.5, a follower's log", () => {
  it("accepts entries that follow a matching entry, and acknowledges them once they are durable", () => {
    const core = threeMembers(followerLog);
    const effects = stepAndTake(
      core,
      from(2n, "append", { term: 2, previousIndex: 3, previousTerm: 2, entries: [entry(4, 2)], commit: 1 }),
    );
    expect(effects.send).toEqual([]);
    expect(effects.append).toMatchObject({ entries: [{ index: 4 }], truncateFrom: undefined });
    expect(effects.append?.sendAfter).toMatchObject([{ kind: "appendReply", to: 2n, rejected: false, index: 4 }]);
  });

  it("rejects entries whose predecessor is missing or has a different term", () => {
    for (const previous of [
      { previousIndex: 5, previousTerm: 2 },
      { previousIndex: 3, previousTerm: 1 },
    ]) {
      const core = threeMembers(followerLog);
      const effects = stepAndTake(core, from(2n, "append", { term: 3, ...previous, entries: [], commit: 1 }));
      expect(messages(effects)).toMatchObject([{ kind: "appendReply", rejected: true, index: previous.previousIndex }]);
      expect(core.lastIndex).toBe(3);
    }
  });

  it("truncates conflicting entries, in memory and on disk", () => {
    const core = threeMembers(followerLog);
    const effects = stepAndTake(
      core,
      from(2n, "append", { term: 3, previousIndex: 1, previousTerm: 1, entries: [entry(2, 3)], commit: 1 }),
    );
    expect(effects.append).toMatchObject({ truncateFrom: 2, entries: [{ index: 2, term: 3 }] });
    expect(core.lastIndex).toBe(2);
  });

  it("is not truncated by a delayed append that contains only existing entries", () => {
    const core = threeMembers(followerLog);
    const effects = stepAndTake(
      core,
      from(2n, "append", { term: 2, previousIndex: 1, previousTerm: 1, entries: [entry(2, 1)], commit: 1 }),
    );
    expect(core.lastIndex).toBe(3);
    expect(effects.append).toBeUndefined();
    expect(effects.send).toMatchObject([{ kind: "appendReply", rejected: false, index: 2 }]);
  });

  it("responds to an append below the commit index with the commit index", () => {
    const core = threeMembers({ ...followerLog, hardState: { term: 2, vote: undefined, commit: 3 } });
    core.take();
    const effects = stepAndTake(
      core,
      from(2n, "append", { term: 2, previousIndex: 0, previousTerm: 0, entries: terms(1), commit: 1 }),
    );
    expect(effects.send).toMatchObject([{ kind: "appendReply", rejected: false, index: 3 }]);
  });

  it("commits no further than the entries that the message covers", () => {
    const core = threeMembers(followerLog);
    // Entry 3 may differ from the leader's, since this message does not cover it.
    core.step(from(2n, "append", { term: 3, previousIndex: 1, previousTerm: 1, entries: [entry(2, 1)], commit: 3 }));
    expect(core.commitIndex).toBe(2);
  });

  it("never overwrites a committed entry", () => {
    const core = threeMembers({ ...followerLog, hardState: { term: 2, vote: undefined, commit: 3 } });
    core.take();
    expect(() =>
      core.step(from(2n, "append", { term: 3, previousIndex: 3, previousTerm: 2, entries: [entry(3, 3)], commit: 1 })),
    ).toThrow(/committed entry|gap/);
  });
});

describe("thesis 3.5, a leader", () => {
  it("commits an entry that a majority has stored, and notifies the followers immediately", () => {
    const core = bothReplicating(leading(threeMembers()));
    core.step(durable(propose(core, "a")));
    const effects = stepAndTake(core, accepted(3n, 1, 2));
    expect(effects.apply).toMatchObject({ first: 2, last: 2 });
    expect(effects.send).toMatchObject([
      { kind: "append", to: 2n, previousIndex: 2, entries: [], commit: 2 },
      { kind: "append", to: 3n, previousIndex: 2, entries: [], commit: 2 },
    ]);
  });

  it("limits the commit index in a heartbeat to the peer's match index", () => {
    const core = leading(threeMembers());
    core.step({ kind: "tick" });
    expect(core.take()?.send).toMatchObject([
      { kind: "heartbeat", to: 2n, commit: 1, commitTerm: 1 },
      { kind: "heartbeat", to: 3n, commit: 0 },
    ]);
  });

  it("sends a batch of proposals in one message", () => {
    const core = bothReplicating(leading(threeMembers()));
    expect(propose(core, "a", "b", "c").send).toMatchObject([
      { to: 2n, entries: [{ index: 2 }, { index: 3 }, { index: 4 }] },
      { to: 3n, entries: [{ index: 2 }, { index: 3 }, { index: 4 }] },
    ]);
  });
});

describe("thesis 3.6.2, commit by counting", () => {
  it("an entry of an older term that is on a majority is committed only with an entry of the leader's term", () => {
    const core = threeMembers({ hardState: { term: 2, vote: undefined, commit: 0 }, entries: terms(1, 2) });
    core.step(durable(elected(core)));
    core.step(accepted(2n, 3, 2));
    core.step(accepted(3n, 3, 2));
    expect(core.commitIndex).toBe(0);
    core.step(accepted(2n, 3, 3));
    expect(core.commitIndex).toBe(3);
  });
});

describe("thesis 10.2.1, writing and replicating in parallel", () => {
  it("appends are sent while the leader's own write is in flight", () => {
    const core = leading(threeMembers());
    const effects = propose(core, "a");
    expect(effects.send.map(({ to }) => to)).toContain(2n);
    expect(effects.append?.entries).toHaveLength(1);
  });

  it("the leader's own copy counts only when it is durable", () => {
    const membership = { voters: [1n, 2n], learners: [] };
    const core = new RaftCore(config(1n), restored([], { membership }));
    leading(core);
    const write = propose(core, "a");
    core.step(accepted(2n, 1, 2));
    expect(core.commitIndex).toBe(1);
    core.step(durable(write));
    expect(core.commitIndex).toBe(2);
  });

  it("a majority of followers can commit an entry before the leader's write, and the leader applies it after that write", () => {
    const core = bothReplicating(leading(threeMembers()));
    const write = propose(core, "a");
    const effects = stepAndTake(core, accepted(2n, 1, 2), accepted(3n, 1, 2));
    expect(core.commitIndex).toBe(2);
    expect(effects.apply).toBeUndefined();
    expect(stepAndTake(core, durable(write)).apply).toMatchObject({ first: 2, last: 2 });
  });
});

describe("the commit index", () => {
  it("is not written with ordinary entries, and at a clean stop covers only durable entries", () => {
    const core = threeMembers(followerLog);
    const effects = stepAndTake(
      core,
      from(2n, "append", { term: 2, previousIndex: 3, previousTerm: 2, entries: [entry(4, 2)], commit: 4 }),
    );
    expect(effects.append).toMatchObject({ entries: [{ index: 4 }], hardState: undefined });
    expect(core.finalHardState()).toEqual({ term: 2, vote: undefined, commit: 3 });
    core.step(durable(effects));
    expect(core.finalHardState()).toEqual({ term: 2, vote: undefined, commit: 4 });
  });

  it("does not trigger a write by itself", () => {
    const core = threeMembers(followerLog);
    const effects = stepAndTake(core, from(2n, "heartbeat", { term: 2, commit: 3, readRound: 0 }));
    expect(effects.append).toBeUndefined();
    expect(effects.apply).toMatchObject({ first: 2, last: 3 });
  });
});

describe("a follower whose state machine lags", () => {
  const limits = { followerLagBytesMax: 600 };
  const head = { term: 2, previousTerm: 2 };

  /** Returns a follower with three committed but unapplied entries, which exceeds the lag limit. */
  function behind(): RaftCore {
    const core = threeMembers({ hardState: { term: 2, vote: undefined, commit: 0 } }, { limits });
    const entries = [entry(1, 2), entry(2, 2), entry(3, 2)];
    const first = stepAndTake(
      core,
      from(2n, "append", { ...head, previousIndex: 0, previousTerm: 0, entries, commit: 3 }),
    );
    expect(first.append?.sendAfter).toMatchObject([{ kind: "appendReply", rejected: false, index: 3 }]);
    core.step(durable(first));
    core.take();
    return core;
  }

  function append(previousIndex: number, count: number, commit = 0) {
    const entries = Array.from({ length: count }, (_, n) => entry(previousIndex + 1 + n, 2));
    return from(2n, "append", { ...head, previousIndex, entries, commit });
  }

  it("drops new entries without replying", () => {
    const core = behind();
    core.step(append(3, 1, 4));
    expect([core.lastIndex, core.commitIndex, core.take()]).toEqual([3, 3, undefined]);
    // The next append is rejected because of the gap, so the leader stops pipelining.
    expect(stepAndTake(core, append(4, 1)).send).toMatchObject([{ kind: "appendReply", rejected: true, index: 4 }]);
  });

  it("replies to an append without new entries", () => {
    const core = behind();
    expect(stepAndTake(core, append(2, 1)).send).toMatchObject([{ kind: "appendReply", rejected: false, index: 3 }]);
    expect(stepAndTake(core, append(3, 0)).send).toMatchObject([{ kind: "appendReply", rejected: false, index: 3 }]);
  });

  it("does not campaign, because dropped appends still reset the election timer", () => {
    const core = behind();
    for (let beat = 0; beat < 50; beat += 1) {
      core.step({ kind: "tick" });
      core.step(append(3, 1));
    }
    expect(core).toMatchObject({ role: "follower", leader: 2n, term: 2 });
    expect(stepAndTake(core, from(2n, "heartbeat", { term: 2, commit: 3, readRound: 5 })).send).toMatchObject([
      { kind: "heartbeatReply", readRound: 5 },
    ]);
  });

  it("accepts entries again once it has applied enough", () => {
    const core = behind();
    core.step({ kind: "applied", index: 3 });
    const effects = stepAndTake(core, append(3, 1));
    expect(effects.append).toMatchObject({ entries: [{ index: 4 }], sendAfter: [{ kind: "appendReply", index: 4 }] });
  });

  it("accepts uncommitted entries, because a quorum may need them", () => {
    const core = threeMembers({ hardState: { term: 2, vote: undefined, commit: 0 } }, { limits });
    core.step(from(2n, "append", { ...head, previousIndex: 0, previousTerm: 0, entries: [entry(1, 2)], commit: 0 }));
    core.step(append(1, 5));
    core.step(append(6, 5));
    expect(core.lastIndex).toBe(11);
  });
});

describe("flow control", () => {
  const small = { limits: { inflightMessagesMax: 2, messageBytesMax: 10 } };

  it("a peer is probed with one message until it responds", () => {
    const core = leading(threeMembers());
    expect(core.peer(3n)).toMatchObject({ state: "probe", match: 0 });
    expect(propose(core, "a").send.filter(({ to }) => to === 3n)).toEqual([]);
    core.step(accepted(3n, 1, 1));
    expect(core.peer(3n)).toMatchObject({ state: "replicate", match: 1 });
    expect(core.take()?.send.filter(({ to }) => to === 3n)).toMatchObject([{ entries: [{ index: 2 }] }]);
  });

  it("an acknowledgement that does not advance the match index also ends the probe", () => {
    const core = leading(threeMembers());
    core.step(accepted(3n, 1, 0));
    expect(core.peer(3n)?.state).toBe("replicate");
  });

  it("a lost probe is retried once per heartbeat interval, regardless of the number of reads", () => {
    const core = leading(threeMembers());
    const probes = (): number =>
      (core.take()?.send ?? []).filter(({ kind, to }) => kind === "append" && to === 3n).length;
    core.step(from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
    expect(probes()).toBe(0);
    core.step({ kind: "tick" });
    core.step(from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
    expect(probes()).toBe(1);
    core.step(from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
    expect(probes()).toBe(0);
  });

  it("a full window holds back entries, and each acknowledgement releases more", () => {
    const core = bothReplicating(leading(threeMembers({}, small)));
    const sent = propose(core, "123456", "123456", "123456", "123456").send.filter(({ to }) => to === 3n);
    expect(sent).toMatchObject([{ entries: [{ index: 2 }] }, { entries: [{ index: 3 }] }]);
    const more = stepAndTake(core, accepted(3n, 1, 2)).send;
    expect(more).toMatchObject([{ to: 3n, previousIndex: 3, entries: [{ index: 4 }] }]);
  });

  it("the window is bounded by bytes as well", () => {
    const core = bothReplicating(leading(threeMembers({}, { limits: { inflightBytesMax: 10, messageBytesMax: 8 } })));
    const sent = propose(core, "12345678", "12345678", "12345678").send.filter(({ to }) => to === 3n);
    expect(sent).toHaveLength(2);
  });

  it("an entry above the message size limit is sent alone", () => {
    const core = bothReplicating(leading(threeMembers({}, small)));
    const sent = propose(core, "a value above the limit", "b").send.filter(({ to }) => to === 3n);
    expect(sent).toMatchObject([{ entries: [{ index: 2 }] }, { entries: [{ index: 3 }] }]);
  });

  it("a full window still lets an empty append through after a heartbeat", () => {
    const core = bothReplicating(leading(threeMembers({}, small)));
    propose(core, "123456", "123456", "123456");
    core.step({ kind: "tick" });
    core.take();
    const effects = stepAndTake(core, from(3n, "heartbeatReply", { term: 1, readRound: 0 }));
    expect(effects.send).toMatchObject([{ kind: "append", to: 3n, previousIndex: 3, entries: [] }]);
  });

  it("a rejection resets a peer to probing after its match index", () => {
    const core = bothReplicating(leading(threeMembers()));
    propose(core, "a", "b");
    const lost = { term: 1, rejected: true, index: 3, hintIndex: 1, hintTerm: 1 };
    const effects = stepAndTake(core, from(3n, "appendReply", lost));
    expect(effects.send).toMatchObject([
      { kind: "append", to: 3n, previousIndex: 1, entries: [{ index: 2 }, { index: 3 }] },
    ]);
    expect(core.peer(3n)).toMatchObject({ state: "probe", match: 1, next: 2 });
  });

  it("a peer whose messages were dropped is probed", () => {
    const core = bothReplicating(leading(threeMembers()));
    propose(core, "a");
    core.step({ kind: "peerUnreachable", peer: 3n });
    expect(core.peer(3n)).toMatchObject({ state: "probe", next: 2 });
  });

  it("a peer that lacks compacted entries is probed once at the start of the log, then waits for a snapshot", () => {
    const core = leading(threeMembers());
    core.step(durable(propose(core, "a", "b", "c")));
    const commit = stepAndTake(core, accepted(2n, 1, 4));
    core.step({ kind: "applied", index: commit.apply?.last ?? 0 });
    const compacted = stepAndTake(core, { kind: "compact", index: 3 });
    expect(compacted.send).toMatchObject([{ to: 3n, previousIndex: 3, entries: [{ index: 4 }] }]);
    core.step(from(3n, "appendReply", { term: 1, rejected: true, index: 3, hintIndex: 0, hintTerm: 0 }));
    expect(core.peer(3n)?.state).toBe("snapshot");
    expect(propose(core, "d").send.filter(({ to }) => to === 3n)).toEqual([]);
    core.step(accepted(3n, 1, 3));
    expect(core.peer(3n)).toMatchObject({ state: "replicate", match: 3 });
  });
});

describe("conflict backtracking", () => {
  it("a rejection hints at the follower's last entry that can match, so that each term costs one probe", () => {
    const follower = threeMembers({
      hardState: { term: 3, vote: undefined, commit: 0 },
      entries: terms(1, 1, 1, 2, 2, 2, 3, 3, 3),
    });
    const effects = stepAndTake(
      follower,
      from(2n, "append", { term: 7, previousIndex: 9, previousTerm: 1, entries: [], commit: 0 }),
    );
    expect(messages(effects)).toMatchObject([{ rejected: true, index: 9, hintIndex: 3, hintTerm: 1 }]);
  });

  it("the leader backtracks to its last entry whose term is not newer than the hint", () => {
    const core = threeMembers({ hardState: { term: 6, vote: undefined, commit: 0 }, entries: terms(1, 1, 4, 4, 5, 6) });
    elected(core);
    const effects = stepAndTake(
      core,
      from(3n, "appendReply", { term: 7, rejected: true, index: 6, hintIndex: 6, hintTerm: 3 }),
    );
    expect(effects.send).toMatchObject([{ to: 3n, previousIndex: 2, previousTerm: 1 }]);
  });

  it("a rejection that does not match the current probe is stale and ignored", () => {
    const core = threeMembers({ hardState: { term: 1, vote: undefined, commit: 0 }, entries: terms(1, 1, 1) });
    elected(core);
    core.step(from(3n, "appendReply", { term: 2, rejected: true, index: 2, hintIndex: 0, hintTerm: 0 }));
    expect(core.peer(3n)?.next).toBe(4);
  });
});

describe("applying", () => {
  it("proceeds one range at a time, within the entry and byte limits, but with at least one entry", () => {
    const core = new RaftCore(
      config(1n, { limits: { applyEntriesMax: 2, applyBytesMax: 6 } }),
      restored([1n, 2n, 3n], {
        hardState: { term: 1, vote: undefined, commit: 5 },
        entries: ["aaa", "bbb", "c", "a long one", "d"].map((value, offset) => entry(offset + 1, 1, value)),
      }),
    );
    const ranges: (readonly [number, number])[] = [];
    for (let effects = core.take(); effects?.apply !== undefined; effects = core.take()) {
      ranges.push([effects.apply.first, effects.apply.last]);
      expect(core.take()).toBeUndefined();
      core.step({ kind: "applied", index: effects.apply.last });
    }
    expect(ranges).toEqual([
      [1, 2],
      [3, 3],
      [4, 4],
      [5, 5],
    ]);
  });
});

describe("thesis 3.9, timing", () => {
  it("a leader sends heartbeats once per heartbeat interval", () => {
    const core = leading(threeMembers({}, { heartbeatTicks: 3 }));
    ticks(core, 6);
    expect(core.take()?.send.filter(({ kind }) => kind === "heartbeat")).toHaveLength(4);
  });
});

/** Returns a follower in term 2 whose log has entries 1 to 3, of term 2. */
function followerOfThreeEntries(): RaftCore {
  const core = threeMembers({ hardState: { term: 2, vote: undefined, commit: 0 } });
  const entries = [1, 2, 3].map((index) => ({ index, term: 2, kind: "noop" as const, data: new Uint8Array() }));
  core.step(from(2n, "append", { term: 2, previousIndex: 0, previousTerm: 0, entries, commit: 0 }));
  return core;
}

describe("a heartbeat that commits an acknowledged entry", () => {
  it.each([
    ["the log ends before that entry", { term: 2, commit: 4 }],
    ["the log has another entry at that index", { term: 2, commit: 3, commitTerm: 1 }],
    ["the member has forgotten the term of its acknowledgement", { term: 3, commit: 3 }],
  ])("proves a loss if %s", (_, heartbeat) => {
    const core = followerOfThreeEntries();
    expect(() => core.step(from(2n, "heartbeat", { ...heartbeat, readRound: 0 }))).toThrow(EntriesLost);
    expect(core).toMatchObject({ term: 2, commitIndex: 0 });
  });

  it.each([
    ["the log has that entry", { term: 2, commit: 3, commitTerm: 2 }],
    ["the leader does not send the entry's term", { term: 2, commit: 3 }],
    ["a new leader has no acknowledgement yet", { term: 3, commit: 0 }],
    ["it is from an earlier term, whose entries were overwritten", { term: 1, commit: 9, commitTerm: 1 }],
  ])("proves nothing if %s", (_, heartbeat) => {
    expect(() => followerOfThreeEntries().step(from(2n, "heartbeat", { ...heartbeat, readRound: 0 }))).not.toThrow();
  });
});

const command = (index: number, term: number, data = "") => ({
  index,
  term,
  kind: "command" as const,
  data: bytes(data),
});

/** Returns a step in which a leader of term 3 appends to a follower that has committed entries 1 to 3, of term 2. */
function appendFromLeader(
  previousIndex: number,
  previousTerm: number,
  entries: ReturnType<typeof command>[],
  isCompacted = false,
) {
  const core = followerOfThreeEntries();
  core.step(from(2n, "heartbeat", { term: 2, commit: 3, readRound: 0 }));
  if (isCompacted) {
    core.step({ kind: "durable", appendId: core.take()?.append?.id ?? 0 });
    core.take();
    core.step({ kind: "applied", index: 3 });
    core.step({ kind: "compact", index: 3 });
  }
  return () => core.step(from(3n, "append", { term: 3, previousIndex, previousTerm, entries, commit: 0 }));
}

it("asks a new leader for the last committed entry again, in case its term was used twice", () => {
  const core = threeMembers({ hardState: { term: 2, vote: undefined, commit: 3 }, entries: terms(2, 2, 2) });
  const probe = from(2n, "append", { term: 3, previousIndex: 9, previousTerm: 3, entries: [], commit: 9 });
  expect(messages(stepAndTake(core, probe))).toMatchObject([{ rejected: true, hintIndex: 2, hintTerm: 2 }]);
});

describe("an append that covers committed entries", () => {
  it.each<[string, Parameters<typeof appendFromLeader>]>([
    ["has another term at a committed index", [1, 2, [command(2, 3)]]],
    ["follows another entry at the commit index", [3, 3, [command(4, 3)]]],
    ["has other data in a term that was used twice", [2, 2, [command(3, 2, "other"), command(4, 3)]]],
    ["has a later term than a compacted entry can have", [1, 2, [command(2, 3)], true]],
  ])("shows that the leader lacks entries if it %s", (_, request) => {
    expect(appendFromLeader(...request)).toThrow(expect.objectContaining({ kind: "ahead-of-leader" }));
  });

  it.each<[string, Parameters<typeof appendFromLeader>]>([
    ["repeats them", [1, 2, [command(2, 2), command(3, 2), command(4, 3)]]],
    ["repeats compacted entries", [0, 0, [command(1, 1), command(2, 2)], true]],
    ["starts after them", [5, 3, [command(6, 3)]]],
  ])("is harmless if it %s", (_, request) => {
    expect(appendFromLeader(...request)).not.toThrow();
  });
});
