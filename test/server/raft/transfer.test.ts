/** Tests each rule of leadership transfer: thesis 3.10. */
import { describe, expect, it } from "vitest";
import { RaftCore } from "../../../src/server/raft/core.js";
import type { Message, RaftEvent } from "../../../src/server/raft/types.js";
import {
  accepted,
  bytes,
  config,
  durable,
  from,
  heartbeatReply,
  leading,
  messages,
  proposeChange,
  restored,
  stepAndTake,
  threeMembers,
  ticks,
} from "./support.js";

const transfer = (to: bigint): RaftEvent => ({ kind: "transfer", to });
const propose: RaftEvent = { kind: "propose", requestId: 7, data: bytes("a") };

function takeTimeoutNows(core: RaftCore): readonly Message[] {
  return (core.take()?.send ?? []).filter(({ kind }) => kind === "timeoutNow");
}

describe("a leadership transfer", () => {
  it("sends timeoutNow immediately to a voter that has the whole log", () => {
    const core = leading(threeMembers());
    core.step(transfer(2n));
    expect(core).toMatchObject({ transferring: true, transferTarget: 2n, role: "leader" });
    expect(takeTimeoutNows(core)).toEqual([{ kind: "timeoutNow", from: 1n, to: 2n, term: 1 }]);
    expect(takeTimeoutNows(core)).toEqual([]);
  });

  it("brings the target up to date first", () => {
    const core = leading(threeMembers());
    stepAndTake(core, propose);
    core.step(transfer(2n));
    expect(takeTimeoutNows(core)).toEqual([]);
    core.step(accepted(2n, 1, 2));
    expect(takeTimeoutNows(core)).toHaveLength(1);
  });

  it("rejects all proposals while in progress, including forwarded ones", () => {
    const core = leading(threeMembers());
    core.step(transfer(3n));
    const refused = stepAndTake(core, propose, proposeChange("remove", 2n, 8));
    expect(refused.rejected).toEqual([
      { requestId: 7, reason: "transferring" },
      { requestId: 8, reason: "transferring" },
    ]);
    const forward = { term: 1, boot: 1, sequence: 1, requestId: 9, data: bytes("a") };
    expect(stepAndTake(core, from(2n, "proposeForward", forward)).send).toContainEqual(
      expect.objectContaining({ kind: "proposeRejected", to: 2n, requestId: 9, reason: "transferring" }),
    );
    expect(core.lastIndex).toBe(1);
  });

  it("does not block reads", () => {
    const core = leading(threeMembers());
    core.step(transfer(3n));
    stepAndTake(core, { kind: "read", requestId: 5 });
    expect(stepAndTake(core, heartbeatReply(2n, 1, 1)).reads).toEqual([{ requestId: 5, index: 1 }]);
  });

  it("resends timeoutNow with each heartbeat, in case it was lost", () => {
    const core = leading(threeMembers());
    core.step(transfer(2n));
    takeTimeoutNows(core);
    core.step({ kind: "tick" });
    expect(takeTimeoutNows(core)).toHaveLength(1);
  });

  it("is aborted after an election timeout, and the leader accepts proposals again", () => {
    const core = leading(threeMembers());
    core.step(transfer(3n));
    ticks(core, 9);
    expect(core.transferring).toBe(true);
    core.step(heartbeatReply(2n, 1));
    ticks(core, 1);
    expect(core).toMatchObject({ transferring: false, role: "leader" });
    expect(stepAndTake(core, propose).rejected).toEqual([]);
  });

  it("restarts with a full timeout when the target changes", () => {
    const core = leading(threeMembers());
    core.step(transfer(3n));
    ticks(core, 8);
    core.step(transfer(3n));
    core.step(transfer(2n));
    expect(core.transferTarget).toBe(2n);
    core.step(heartbeatReply(2n, 1));
    ticks(core, 9);
    expect(core.transferring).toBe(true);
  });

  it("is aborted when the target is removed", () => {
    const core = leading(threeMembers());
    core.step(durable(stepAndTake(core, proposeChange("remove", 3n))));
    core.step(transfer(3n));
    core.step(accepted(2n, 1, 2));
    expect(core.transferring).toBe(false);
  });

  it("ends when the leader steps down", () => {
    const core = leading(threeMembers());
    core.step(transfer(3n));
    core.step(from(3n, "vote", { term: 2, lastIndex: 9, lastTerm: 1, forced: true }));
    expect(core).toMatchObject({ transferring: false, role: "follower", term: 2 });
  });

  it.each([1n, 4n, 9n])("is ignored for target %s (the leader itself, a learner or a non-member)", (to) => {
    const membership = { voters: [1n, 2n, 3n], learners: [4n] };
    const core = leading(new RaftCore(config(1n), restored([], { membership })));
    core.step(transfer(to));
    expect(core.transferring).toBe(false);
  });

  it("is ignored on a follower", () => {
    const core = threeMembers();
    core.step(transfer(2n));
    expect(core.transferring).toBe(false);
  });

  it("suggests the active voter with the longest log as the target", () => {
    const core = leading(threeMembers());
    expect(core.transferCandidate).toBe(2n);
    stepAndTake(core, propose);
    core.step(accepted(3n, 1, 2));
    expect(core.transferCandidate).toBe(3n);
    core.step(heartbeatReply(2n, 1));
    ticks(core, 10);
    core.step(heartbeatReply(2n, 1));
    expect(core.transferCandidate).toBe(2n);
    expect(threeMembers().transferCandidate).toBeUndefined();
  });
});

describe("a member that receives timeoutNow", () => {
  const timeoutNow = from(2n, "timeoutNow", { term: 1 });
  const heartbeat = from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 });

  it("campaigns in the next term with forced vote requests and no pre-vote", () => {
    const core = threeMembers();
    core.step(durable(stepAndTake(core, heartbeat)));
    const effects = stepAndTake(core, timeoutNow);
    expect(effects.role).toEqual({ role: "candidate", term: 2, leader: undefined });
    expect(messages(effects)).toMatchObject([
      { kind: "vote", to: 2n, term: 2, forced: true },
      { kind: "vote", to: 3n, term: 2, forced: true },
    ]);
  });

  it("campaigns only if the message is from its leader in the current term", () => {
    const core = threeMembers();
    core.step(heartbeat);
    core.step(from(3n, "timeoutNow", { term: 1 }));
    core.step(from(2n, "timeoutNow", { term: 0 }));
    expect(core).toMatchObject({ role: "follower", leader: 2n, term: 1 });
    core.step(from(2n, "timeoutNow", { term: 5 }));
    expect(core).toMatchObject({ role: "follower", leader: undefined, term: 5 });
  });

  it("does not campaign if it is a learner", () => {
    const core = new RaftCore(config(1n), restored([], { membership: { voters: [2n, 3n], learners: [1n] } }));
    core.step(heartbeat);
    core.step(timeoutNow);
    expect(core).toMatchObject({ role: "follower", term: 1 });
  });

  it("campaigns once even if the message is duplicated", () => {
    const core = threeMembers();
    core.step(heartbeat);
    core.step(timeoutNow);
    core.step(timeoutNow);
    expect(core.term).toBe(2);
  });
});

describe("thesis 4.2.3, a forced vote request", () => {
  it("is processed by members that have an active leader", () => {
    const core = threeMembers();
    core.step(durable(stepAndTake(core, from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 }))));
    const request = { term: 2, lastIndex: 0, lastTerm: 0 };
    core.step(from(3n, "vote", { ...request, forced: false }));
    expect(core.term).toBe(1);
    const effects = stepAndTake(core, from(3n, "vote", { ...request, forced: true }));
    expect(messages(effects)).toMatchObject([{ kind: "voteReply", to: 3n, term: 2, granted: true }]);
  });

  it("still requires an up-to-date log", () => {
    const core = leading(threeMembers());
    const effects = stepAndTake(core, from(3n, "vote", { term: 2, lastIndex: 0, lastTerm: 0, forced: true }));
    expect(messages(effects)).toMatchObject([{ kind: "voteReply", term: 2, granted: false }]);
  });
});
