/** Tests backpressure on proposals, and proposals forwarded by a follower. */
import { describe, expect, it } from "vitest";
import type { RaftCore } from "../../../src/server/raft/core.js";
import type { RaftEvent } from "../../../src/server/raft/types.js";
import { bytes, durable, from, leading, singleVoterLeader, stepAndTake, threeMembers } from "./support.js";

const propose = (requestId: number, value: string): RaftEvent => ({ kind: "propose", requestId, data: bytes(value) });
const forward = (sequence: number, boot = 1): RaftEvent =>
  from(3n, "proposeForward", { term: 1, boot, sequence, requestId: 7, data: bytes("a") });
const heartbeat = from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 });

/** Commits the pending entries without applying them. */
function commitAll(core: RaftCore): void {
  for (let effects = core.take(); effects?.append !== undefined; effects = core.take()) core.step(durable(effects));
}

describe("a leader under backpressure", () => {
  it("rejects a proposal that would exceed the uncommitted bytes limit, and accepts it after a commit", () => {
    const core = leading(threeMembers({}, { limits: { uncommittedBytesMax: 10 } }));
    const effects = stepAndTake(core, propose(1, "123456"), propose(2, "12345"), propose(3, "1234"));
    expect(effects.rejected).toEqual([{ requestId: 2, reason: "tooManyUncommitted" }]);
    expect(core.lastIndex).toBe(3);
    core.step(durable(effects));
    core.step(from(2n, "appendReply", { term: 1, rejected: false, index: 3, hintIndex: 0, hintTerm: 0 }));
    expect(stepAndTake(core, propose(4, "12345")).rejected).toEqual([]);
  });

  it("accepts one proposal of any size when nothing is uncommitted", () => {
    const core = leading(threeMembers({}, { limits: { uncommittedBytesMax: 10 } }));
    expect(stepAndTake(core, propose(1, "far above the limit")).rejected).toEqual([]);
  });

  it("rejects proposals while the state machine is too many entries behind", () => {
    const core = singleVoterLeader({ limits: { appliedLagEntriesMax: 2 } });
    for (const requestId of [1, 2, 3]) {
      core.step(propose(requestId, "a"));
      commitAll(core);
    }
    expect(core.commitIndex - core.appliedIndex).toBe(3);
    expect(stepAndTake(core, propose(4, "a")).rejected).toEqual([{ requestId: 4, reason: "tooManyUnapplied" }]);
    core.step({ kind: "applied", index: 2 });
    expect(stepAndTake(core, propose(5, "a")).rejected).toEqual([]);
  });

  it("rejects proposals while the state machine is too many bytes behind", () => {
    const core = singleVoterLeader({ limits: { appliedLagBytesMax: 10 } });
    core.step(propose(1, "123456789ab"));
    commitAll(core);
    expect(stepAndTake(core, propose(2, "a")).rejected).toEqual([{ requestId: 2, reason: "tooManyUnapplied" }]);
  });
});

describe("a follower", () => {
  it("rejects proposals while there is no leader", () => {
    expect(stepAndTake(threeMembers(), propose(1, "a")).rejected).toEqual([{ requestId: 1, reason: "noLeader" }]);
  });

  it("forwards a proposal to its leader, and reports the leader's rejection", () => {
    const core = threeMembers({ bootCount: 2 });
    stepAndTake(core, heartbeat);
    expect(stepAndTake(core, propose(7, "a")).send).toMatchObject([
      { kind: "proposeForward", to: 2n, boot: 2, sequence: 1, requestId: 7, data: bytes("a") },
    ]);
    const refusal = { term: 1, requestId: 7, reason: "tooManyUnapplied" } as const;
    core.step(from(2n, "proposeRejected", { ...refusal, boot: 1 }));
    expect(core.take()?.rejected ?? []).toEqual([]);
    expect(stepAndTake(core, from(2n, "proposeRejected", { ...refusal, boot: 2 })).rejected).toEqual([
      { requestId: 7, reason: "tooManyUnapplied" },
    ]);
  });

  it("ignores a proposal that is forwarded to it", () => {
    const core = threeMembers();
    core.step(heartbeat);
    core.take();
    core.step(from(3n, "proposeForward", { term: 1, boot: 1, sequence: 1, requestId: 1, data: bytes("a") }));
    expect(core.take()).toBeUndefined();
    expect(core.lastIndex).toBe(0);
  });
});

describe("a leader that receives a forwarded proposal", () => {
  it("appends it once even if the message is duplicated", () => {
    const core = leading(threeMembers());
    for (const event of [forward(1), forward(1), forward(2), forward(1)]) core.step(event);
    expect(core.lastIndex).toBe(3);
  });

  it("resets duplicate detection when the follower restarts", () => {
    const core = leading(threeMembers());
    for (const event of [forward(5), forward(1, 2), forward(6)]) core.step(event);
    expect(core.lastIndex).toBe(3);
  });

  it("notifies the follower if it rejects the proposal", () => {
    const core = leading(threeMembers({}, { limits: { uncommittedBytesMax: 1 } }));
    const effects = stepAndTake(core, propose(1, "x"), forward(1));
    expect(effects.send).toContainEqual({
      kind: "proposeRejected",
      from: 1n,
      to: 3n,
      term: 1,
      boot: 1,
      requestId: 7,
      reason: "tooManyUncommitted",
    });
  });
});
