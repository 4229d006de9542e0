/** Tests each rule for snapshots (chapter 5 of the Raft thesis). */
import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import type { Effects, Membership, RaftEvent, RestoredState, SnapshotMeta } from "../../../src/server/raft/types.js";
import {
  accepted,
  bytes,
  changeEntry,
  config,
  durable,
  entry,
  from,
  heartbeatReply,
  leading,
  messages,
  proposeChange,
  restored,
  stepAndTake,
  terms,
  threeMembers,
  ticks,
} from "./support.js";

/** Returns the leader of three members. Its log starts at index 4, and peer 3 has no entries. */
function compactedLeader(): RaftCore {
  const core = leading(threeMembers());
  const values = ["a", "b", "c"].map(
    (value, requestId) => ({ kind: "propose", requestId, data: bytes(value) }) as const,
  );
  core.step(durable(stepAndTake(core, ...values)));
  core.step({ kind: "applied", index: stepAndTake(core, accepted(2n, 1, 4)).apply?.last ?? 0 });
  core.step(durable(stepAndTake(core, { kind: "compact", index: 3 })));
  core.take();
  return core;
}

const rejection = (index: number): RaftEvent =>
  from(3n, "appendReply", { term: 1, rejected: true, index, hintIndex: 0, hintTerm: 0 });

/** Like `compactedLeader`, after peer 3 has rejected the probe and the leader has requested a snapshot for it. */
function leaderSendingSnapshot(): RaftCore {
  const core = compactedLeader();
  expect(stepAndTake(core, rejection(3)).needSnapshot).toEqual([3n]);
  return core;
}

function quiet(core: RaftCore): boolean {
  const { send, needSnapshot } = core.take() ?? {};
  return needSnapshot?.length !== 1 && !send?.some(({ kind, to }) => kind === "append" && to === 3n);
}

const sent = (ok: boolean): RaftEvent => ({ kind: "snapshotSent", peer: 3n, ok });

describe("a leader whose peer needs compacted entries", () => {
  it("requests a snapshot once, and sends no appends until the driver reports the outcome", () => {
    const core = leaderSendingSnapshot();
    core.step({ kind: "propose", requestId: 9, data: bytes("d") });
    core.step(rejection(3));
    core.step(heartbeatReply(3n, 1));
    expect(quiet(core)).toBe(true);
    expect(core.peer(3n)?.state).toBe("snapshot");
  });

  it("requests a snapshot only while the peer is active", () => {
    const core = compactedLeader();
    core.step(rejection(3));
    core.step(heartbeatReply(2n, 1));
    // The quorum check resets the peers' active flags.
    ticks(core, 10);
    expect(quiet(core)).toBe(true);
    expect(stepAndTake(core, heartbeatReply(3n, 1)).needSnapshot).toEqual([3n]);
  });

  it("resumes replication when the peer acknowledges an index from which the log can continue, regardless of the snapshot", () => {
    const core = leaderSendingSnapshot();
    core.step(sent(true));
    core.step(accepted(3n, 1, 2));
    expect(core.peer(3n)?.state).not.toBe("replicate");
    const effects = stepAndTake(core, accepted(3n, 1, 3));
    expect(core.peer(3n)).toMatchObject({ state: "replicate", match: 3 });
    expect(effects.send).toContainEqual(
      expect.objectContaining({ to: 3n, previousIndex: 3, entries: [expect.anything()] }),
    );
  });

  it("resumes replication even before the driver reports the outcome, and does not request a second snapshot", () => {
    const core = leaderSendingSnapshot();
    core.step(accepted(3n, 1, 4));
    expect(core.peer(3n)?.state).toBe("replicate");
    core.step({ kind: "peerUnreachable", peer: 3n });
    core.step(sent(true));
    expect(core.peer(3n)?.state).toBe("probe");
  });

  it("probes the peer on its next response after a failed transfer, and then requests another snapshot", () => {
    const core = leaderSendingSnapshot();
    core.step(sent(false));
    expect(quiet(core)).toBe(true);
    stepAndTake(core, { kind: "tick" });
    expect(stepAndTake(core, heartbeatReply(3n, 1)).send).toContainEqual(
      expect.objectContaining({ kind: "append", to: 3n, previousIndex: 3 }),
    );
    expect(stepAndTake(core, rejection(3)).needSnapshot).toEqual([3n]);
  });

  it("probes a peer that received a snapshot but does not acknowledge it within an election timeout", () => {
    const core = leaderSendingSnapshot();
    core.step(sent(true));
    core.step(heartbeatReply(2n, 1));
    ticks(core, 9);
    expect(quiet(core)).toBe(true);
    core.step({ kind: "tick" });
    expect(core.take()?.send).toContainEqual(expect.objectContaining({ kind: "append", to: 3n, previousIndex: 3 }));
  });

  it("requests another snapshot if the entries after the first have been compacted in the meantime", () => {
    const core = leaderSendingSnapshot();
    core.step(sent(true));
    expect(stepAndTake(core, accepted(3n, 1, 2)).send).toContainEqual(
      expect.objectContaining({ kind: "append", to: 3n, previousIndex: 3 }),
    );
    expect(stepAndTake(core, rejection(3)).needSnapshot).toEqual([3n]);
  });

  it("ignores a transfer outcome for an unknown peer, or after stepping down", () => {
    const core = leaderSendingSnapshot();
    core.step({ kind: "snapshotSent", peer: 9n, ok: true });
    core.step(from(2n, "heartbeat", { term: 2, commit: 0, readRound: 0 }));
    core.step(sent(true));
    expect(core.role).toBe("follower");
  });
});

const wider: Membership = { voters: [1n, 2n, 3n], learners: [4n] };

function snapshot(index: number, term: number, membership = wider): SnapshotMeta {
  return { index, term, membership, file: `state at ${index}` };
}

function received(index: number, term: number, senderTerm = 3): RaftEvent {
  return { kind: "snapshotReceived", from: 2n, term: senderTerm, snapshot: snapshot(index, term) };
}

/** Returns a follower with entries 1 to 4 of terms 1 1 2 2. The first two are committed and applied. */
function follower(changes: Partial<RestoredState> = {}, appendsInflightMax = 1): RaftCore {
  const log = { hardState: { term: 2, vote: undefined, commit: 2 }, entries: terms(1, 1, 2, 2), applied: 2 };
  return threeMembers({ ...log, ...changes }, { limits: { appendsInflightMax } });
}

const append = (previousIndex: number, previousTerm: number, count: number, commit: number): RaftEvent => {
  const entries = Array.from({ length: count }, (_none, offset) => entry(previousIndex + offset + 1, 3));
  return from(2n, "append", { term: 3, previousIndex, previousTerm, entries, commit });
};

describe("a received snapshot", () => {
  it("from a leader of an older term is rejected with the current term", () => {
    const effects = stepAndTake(follower({ hardState: { term: 5, vote: undefined, commit: 2 } }), received(9, 3));
    expect(messages(effects)).toMatchObject([{ kind: "appendReply", to: 2n, term: 5, index: 0 }]);
    expect(effects.append).toBeUndefined();
  });

  it("makes its sender the leader", () => {
    const core = follower();
    stepAndTake(core, received(9, 3));
    expect(core).toMatchObject({ role: "follower", term: 3, leader: 2n });
  });

  it("at or below the commit index is acknowledged with the commit index", () => {
    const core = follower();
    const effects = stepAndTake(core, received(2, 1));
    expect(effects.append?.install).toBeUndefined();
    expect(messages(effects)).toMatchObject([{ kind: "appendReply", rejected: false, index: 2 }]);
    expect(core).toMatchObject({ firstIndex: 1, lastIndex: 4, installs: [] });
  });

  it("whose last entry is in the log only advances the commit index, which activates membership changes", () => {
    const core = follower({ entries: [...terms(1, 1), changeEntry(3, 2, "addLearner", 4n), entry(4, 2)] });
    const effects = stepAndTake(core, received(3, 2));
    expect(effects.append?.install).toBeUndefined();
    expect(messages(effects)).toMatchObject([{ kind: "appendReply", rejected: false, index: 3 }]);
    expect(core).toMatchObject({ firstIndex: 1, lastIndex: 4, commitIndex: 3, membership: wider });
  });

  it("replaces the log, the membership and the state in one write, and is acknowledged after that write", () => {
    const core = follower();
    const effects = stepAndTake(core, received(9, 3));
    expect(effects.append).toMatchObject({
      hardState: { term: 3, vote: undefined, commit: 9 },
      entries: [],
      truncateFrom: undefined,
      compact: undefined,
      install: snapshot(9, 3),
      sendAfter: [{ kind: "appendReply", to: 2n, index: 9 }],
    });
    expect(effects.membership).toEqual(wider);
    expect(core).toMatchObject({ firstIndex: 10, lastIndex: 9, commitIndex: 9, appliedIndex: 2 });
    expect(core.termAt(9)).toBe(3);

    core.step(durable(effects));
    expect(core).toMatchObject({ appliedIndex: 9, stableIndex: 9, installs: [] });
  });

  it("replaces a log that has a different entry at the snapshot's index", () => {
    const core = follower();
    expect(stepAndTake(core, received(4, 3)).append?.install?.index).toBe(4);
    expect(core).toMatchObject({ firstIndex: 5, lastIndex: 4 });
  });

  it("blocks applying until it is durable", () => {
    const core = follower({}, 2);
    const install = stepAndTake(core, received(9, 3));
    const write = stepAndTake(core, append(9, 3, 1, 10));
    core.step({ kind: "compact", index: 2 });
    expect(write.apply).toBeUndefined();
    expect(core.commitIndex).toBe(10);
    core.step(durable(install));
    expect(stepAndTake(core, durable(write)).apply).toMatchObject({ first: 10, last: 10 });
  });

  it("prevents any campaign until it is durable", () => {
    const core = follower();
    const install = stepAndTake(core, received(9, 3));
    core.step({ kind: "campaign" });
    core.step(from(2n, "timeoutNow", { term: 3 }));
    ticks(core, 40);
    expect(core.role).toBe("follower");
    core.step(durable(install));
    core.step({ kind: "campaign" });
    expect(core.role).toBe("preCandidate");
  });

  it("is written first, and later entries are written and acknowledged with the next write", () => {
    const core = follower();
    const install = stepAndTake(core, received(9, 3), append(9, 3, 2, 11));
    expect(install.append).toMatchObject({ entries: [], hardState: { commit: 9 }, sendAfter: [{ index: 9 }] });
    const write = stepAndTake(core, durable(install));
    expect(write.append).toMatchObject({
      entries: [{ index: 10 }, { index: 11 }],
      hardState: undefined,
      sendAfter: [{ index: 11 }],
    });
  });
});

/** Starts a write of entries 3 and 4 of term 3, of which entry 3 is committed. */
function writing(core: RaftCore): Effects {
  return stepAndTake(core, append(2, 1, 2, 3));
}

describe("a snapshot that arrives while work is in flight", () => {
  it("does not count as durable when an older write completes", () => {
    const core = follower({}, 2);
    const older = writing(core);
    const install = stepAndTake(core, received(9, 4, 4));
    core.step(durable(older));
    expect(core).toMatchObject({ stableIndex: 3, appliedIndex: 2 });
    core.step(durable(install));
    expect(core).toMatchObject({ stableIndex: 9, appliedIndex: 9 });
  });

  it("waits for an older write if only one write may be in flight", () => {
    const core = follower();
    const older = writing(core);
    core.step(received(9, 4, 4));
    expect(core.take()?.append).toBeUndefined();
    expect(core.installs).toEqual([snapshot(9, 4)]);
    expect(stepAndTake(core, durable(older)).append?.install?.index).toBe(9);
  });

  it.each(["before", "after"] as const)(
    "allows an older range to be reported as applied %s the snapshot is durable",
    (order) => {
      const core = follower({ hardState: { term: 2, vote: undefined, commit: 4 } });
      expect(stepAndTake(core).apply).toMatchObject({ first: 3, last: 4 });
      const install = stepAndTake(core, received(9, 3));
      const reports: RaftEvent[] = [{ kind: "applied", index: 4 }, durable(install)];
      for (const event of order === "before" ? reports : reports.toReversed()) core.step(event);
      expect(core.appliedIndex).toBe(9);
      const write = stepAndTake(core, append(9, 3, 1, 10));
      expect(stepAndTake(core, durable(write)).apply).toMatchObject({ first: 10, last: 10 });
    },
  );

  it("holds back the next range until the older range is reported as applied", () => {
    const core = follower({ hardState: { term: 2, vote: undefined, commit: 4 } });
    stepAndTake(core);
    core.step(durable(stepAndTake(core, received(9, 3))));
    core.step(durable(stepAndTake(core, append(9, 3, 1, 10))));
    expect(core.take()?.apply).toBeUndefined();
    core.step({ kind: "applied", index: 3 });
    expect(core.take()?.apply).toBeUndefined();
    expect(stepAndTake(core, { kind: "applied", index: 4 }).apply).toMatchObject({ first: 10, last: 10 });
  });

  it("replaces an earlier snapshot whose write has not started", () => {
    const core = follower();
    const older = writing(core);
    core.step(received(9, 4, 4));
    core.step(received(12, 4, 4));
    expect(core.installs).toEqual([snapshot(12, 4)]);
    const install = stepAndTake(core, durable(older));
    expect(install.append).toMatchObject({ install: { index: 12 }, sendAfter: [{ index: 9 }, { index: 12 }] });
    core.step(durable(install));
    expect(core).toMatchObject({ appliedIndex: 12, stableIndex: 12, installs: [] });
  });

  it("is installed after an earlier snapshot whose write is in flight", () => {
    const core = follower({}, 2);
    const first = stepAndTake(core, received(9, 3));
    const second = stepAndTake(core, received(12, 3));
    expect(core.installs.map(({ index }) => index)).toEqual([9, 12]);
    core.step(durable(first));
    expect(core).toMatchObject({ appliedIndex: 9, stableIndex: 9 });
    core.step({ kind: "campaign" });
    expect(core.role).toBe("follower");
    core.step(durable(second));
    expect(core).toMatchObject({ appliedIndex: 12, stableIndex: 12 });
  });
});

function joiner(): RaftCore {
  return new RaftCore(config(1n), restored([]));
}

describe("a joining member", () => {
  it("never campaigns, and follows any leader", () => {
    const core = joiner();
    ticks(core, 50);
    core.step({ kind: "campaign" });
    expect(core).toMatchObject({ role: "follower", term: 0 });
    core.step(from(2n, "heartbeat", { term: 7, commit: 0, readRound: 0 }));
    expect(core).toMatchObject({ role: "follower", term: 7, leader: 2n });
  });

  it("rejects all entries, even from index 1, until a snapshot provides the membership", () => {
    const core = joiner();
    const early = stepAndTake(
      core,
      from(2n, "append", { term: 1, previousIndex: 5, previousTerm: 1, entries: [], commit: 5 }),
    );
    expect(messages(early)).toMatchObject([{ rejected: true, index: 5, hintIndex: 0, hintTerm: 0 }]);
    core.step(durable(early));
    const first = { term: 1, previousIndex: 0, previousTerm: 0, entries: terms(1), commit: 1 };
    expect(messages(stepAndTake(core, from(2n, "append", first)))).toMatchObject([{ rejected: true, index: 0 }]);
    expect(core.lastIndex).toBe(0);
  });

  it("starts from a snapshot, even one taken before the member was added", () => {
    const core = joiner();
    const early = { voters: [2n, 3n], learners: [] };
    const event = { kind: "snapshotReceived", from: 2n, term: 3, snapshot: snapshot(9, 3, early) } as const;
    core.step(durable(stepAndTake(core, event)));
    const add = changeEntry(10, 3, "addLearner", 1n);
    const entries = { term: 3, previousIndex: 9, previousTerm: 3, entries: [add], commit: 10 };
    core.step(durable(stepAndTake(core, from(2n, "append", entries))));
    expect(core).toMatchObject({ membership: { voters: [2n, 3n], learners: [1n] }, removed: false });
  });

  it("always needs a snapshot, because an initial member's log never contains the first entry", () => {
    const bootstrapped = {
      firstIndex: 2,
      previousTerm: 1,
      applied: 1,
      hardState: { term: 1, vote: undefined, commit: 1 },
    };
    const core = leading(threeMembers(bootstrapped));
    const added = stepAndTake(core, proposeChange("addLearner", 4n));
    core.step(durable(added));
    const effects = stepAndTake(core, accepted(2n, 2, 3));
    expect(effects.send).toContainEqual(expect.objectContaining({ to: 4n, kind: "append", previousIndex: 3 }));
    const nothing = { term: 2, rejected: true, index: 3, hintIndex: 0, hintTerm: 0 };
    expect(stepAndTake(core, from(4n, "appendReply", nothing)).needSnapshot).toEqual([4n]);
  });
});
