/** Tests pending proposals. Each is settled once, by a result, a failure or the shared timeout, and is held while there is no leader. */
import { describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { Proposals, type Submission } from "../../../src/server/replica/proposals.js";
import type { Applied, CommandResult } from "../../../src/server/state/types.js";

const timeoutMs = 7000;
const healthy = { electionTimeoutMs: 1000, leaderElectedMs: undefined, connectionLost: () => false };

function applied(result: CommandResult): Applied {
  return { index: 9, term: 2, request: undefined, result, changes: undefined, leases: [] };
}

function createFixture(heldBytesMax = 1000) {
  const proposed: number[] = [];
  const core = { term: 2, isApplySlow: false };
  const give = (requestId: number): void => void proposed.push(requestId);
  const proposals = new Proposals({
    timeoutMs,
    heldBytesMax,
    windowBytes: 20_000,
    term: () => core.term,
    isApplySlow: () => core.isApplySlow,
    propose: give,
  });
  const submit = (more: Partial<Submission> = {}, leaderKnown = true) => {
    const sequence = proposals.nextSequence();
    const submission = {
      data: new Uint8Array(100),
      bytes: more.data?.length ?? 100,
      startedMs: 0,
      options: {},
      where: "anywhere",
      ...more,
    } as const;
    return { sequence, result: proposals.submit(sequence, submission, leaderKnown) };
  };
  return { proposals, given: proposed, submit, core };
}

describe("proposals", () => {
  it("resolve with the response and revision of their own entry", async () => {
    const { proposals, submit } = createFixture();
    const [first, second] = [submit(), submit()];
    const previous = undefined;
    proposals.settle(second.sequence, applied({ kind: "ok", revision: 3, response: { kind: "put", previous } }));
    proposals.settle(first.sequence, applied({ kind: "ok", revision: 2, response: { kind: "compact" } }));
    expect(await Promise.all([first.result, second.result])).toEqual([
      { revision: 2, response: { kind: "compact" } },
      { revision: 3, response: { kind: "put", previous } },
    ]);
    expect(proposals.pendingCount).toBe(0);
  });

  it("reject with the error status from applying their entry", async () => {
    const { proposals, submit } = createFixture();
    const { sequence, result } = submit();
    proposals.settle(sequence, applied({ kind: "failed", revision: 2, status: status.LeaseNotFound }));
    await expect(result).rejects.toMatchObject(status.LeaseNotFound);
  });

  it("time out in the order they started, not a millisecond early", async () => {
    const { proposals, submit } = createFixture();
    const first = submit({ startedMs: 100 });
    const second = submit({ startedMs: 101 });
    proposals.expire({ nowMs: 7100, ...healthy });
    await expect(first.result).rejects.toMatchObject(status.Timeout);
    expect(proposals.pendingCount).toBe(1);
    proposals.fail(second.sequence, status.Stopped);
    await expect(second.result).rejects.toMatchObject(status.Stopped);
  });

  it("are canceled when the caller aborts", async () => {
    const { proposals, submit } = createFixture();
    const controller = new AbortController();
    const { result } = submit({ options: controller });
    controller.abort();
    proposals.expire({ nowMs: 1, ...healthy });
    await expect(result).rejects.toMatchObject(status.Canceled);
  });

  it("fail with ContextDeadlineExceeded if they never left this member", async () => {
    const { proposals, submit, given: proposed } = createFixture();
    const { result } = submit({}, false);
    proposals.expire({ nowMs: 7000, ...healthy });
    await expect(result).rejects.toMatchObject(status.ContextDeadlineExceeded);
    expect(proposed).toEqual([]);
  });

  it.each([
    ["started within two election timeouts before the election", 8001, status.TimeoutDueToLeaderFail],
    ["started more than two election timeouts before the election", 7999, status.Timeout],
    ["started under the current leader", 10_000, status.Timeout],
  ])("report whether a leader failure caused their timeout when they %s", async (_when, startedMs, expected) => {
    const { proposals, submit } = createFixture();
    const { result } = submit({ startedMs });
    proposals.expire({ ...healthy, nowMs: 20_000, leaderElectedMs: 10_000 });
    await expect(result).rejects.toMatchObject(expected);
  });

  it("report a connection that was lost since they started", async () => {
    const { proposals, submit } = createFixture();
    const early = submit({ startedMs: 100 });
    const late = submit({ startedMs: 200 });
    proposals.expire({ ...healthy, nowMs: 8000, connectionLost: (startedMs) => startedMs < 150 });
    await expect(early.result).rejects.toMatchObject(status.TimeoutDueToConnectionLost);
    await expect(late.result).rejects.toMatchObject(status.Timeout);
  });
});

describe("proposals that were not appended", () => {
  it("are proposed again with a new request id when a leader is known", () => {
    const { proposals, submit, given: proposed } = createFixture();
    void submit();
    void submit();
    expect(proposals.notAppended(2)).toBe(true);
    proposals.proposeHeld();
    expect(proposed).toEqual([1, 2, 3]);
    proposals.proposeHeld();
    expect(proposed).toEqual([1, 2, 3]);
  });

  it("are not proposed again because of a duplicated old rejection", () => {
    const { proposals, submit, given: proposed } = createFixture();
    void submit();
    proposals.notAppended(1);
    proposals.proposeHeld();
    // A duplicate of the first rejection. Attempt 2 may have been appended by now.
    expect(proposals.notAppended(1)).toBe(true);
    proposals.proposeHeld();
    expect(proposed).toEqual([1, 2]);
  });

  it("are settled by their entry, whichever attempt appended it", async () => {
    const { proposals, submit } = createFixture();
    const { sequence, result } = submit();
    proposals.notAppended(sequence);
    proposals.proposeHeld();
    proposals.settle(sequence, applied({ kind: "ok", revision: 2, response: { kind: "compact" } }));
    expect((await result).revision).toBe(2);
    expect(proposals.notAppended(2)).toBe(false);
  });

  it("are rejected above the limit of held bytes", async () => {
    const { submit, proposals } = createFixture(250);
    void submit({}, false);
    void submit({}, false);
    await expect(submit({}, false).result).rejects.toMatchObject(status.TooManyRequests);
    proposals.proposeHeld();
    void submit({}, false);
    expect(proposals.pendingCount).toBe(3);
  });

  it("are dropped if they require this member to be the leader", async () => {
    const { proposals, submit } = createFixture();
    const { sequence, result } = submit({ where: "here" });
    proposals.notAppended(sequence);
    await expect(result).rejects.toMatchObject(status.RaftProposalDropped);
  });

  it("ignore a request id that does not belong to a proposal", () => {
    const { proposals } = createFixture();
    expect(proposals.notAppended(proposals.nextSequence())).toBe(false);
  });
});

describe("after a leader change", () => {
  it("proposals that were not applied before the new term began are proposed again", async () => {
    const { proposals, given: proposed, submit, core } = createFixture();
    const [applies, lost] = [submit(), submit()];
    proposals.settle(applies.sequence, applied({ kind: "ok", revision: 2, response: { kind: "compact" } }));
    core.term = 3;
    const later = submit();
    proposals.termBegan(3);
    proposals.proposeHeld();
    expect(proposed).toEqual([applies.sequence, lost.sequence, later.sequence, 4]);
    proposals.settle(lost.sequence, applied({ kind: "ok", revision: 3, response: { kind: "compact" } }));
    expect(await lost.result).toMatchObject({ revision: 3 });
    // The leader of term 3 loses a proposal too.
    core.term = 4;
    proposals.termBegan(4);
    proposals.proposeHeld();
    expect(proposed).toHaveLength(5);
    proposals.fail(later.sequence, status.Stopped);
    await expect(later.result).rejects.toMatchObject(status.Stopped);
    expect(proposals.pendingCount).toBe(0);
  });

  it("proposals that a snapshot may contain are not proposed again, and time out", async () => {
    const { proposals, given: proposed, submit, core } = createFixture();
    const doubtful = submit();
    const held = submit({}, false);
    proposals.stateReplaced();
    core.term = 3;
    proposals.termBegan(3);
    proposals.proposeHeld();
    expect(proposed).toEqual([doubtful.sequence, 3]);
    proposals.expire({ nowMs: timeoutMs, ...healthy });
    await expect(doubtful.result).rejects.toMatchObject(status.Timeout);
    await expect(held.result).rejects.toMatchObject(status.Timeout);
  });

  it("proposals that only the old leader could append fail", async () => {
    const { proposals, submit } = createFixture();
    const { result } = submit({ where: "here" });
    proposals.termBegan(3);
    await expect(result).rejects.toMatchObject(status.RaftProposalDropped);
  });
});

/** Two large proposals fill the window. */
const large = { data: new Uint8Array(10_000) };
const done = applied({ kind: "ok", revision: 2, response: { kind: "none" } });

function burst(count: number, heldBytesMax = 100_000) {
  const { proposals, given: proposed, submit, core } = createFixture(heldBytesMax);
  const outcomes = Array.from({ length: count }, () => submit(large).result.catch((error: unknown) => error));
  return { proposals, given: proposed, submit, core, outcomes };
}

/** Applies one command per second, `count` times, and ticks until `endMs`. The window never counts as stalled. */
function drain(proposals: Proposals, count: number, endMs: number): void {
  for (let second = 1; second * 1000 <= endMs; second++) {
    proposals.expire({ nowMs: second * 1000, ...healthy, electionTimeoutMs: 60_000 });
    if (second <= count) proposals.settle(second, done);
    proposals.proposeQueued();
  }
}

describe("large proposals", () => {
  it("wait in order for earlier ones to be applied, while small ones pass", () => {
    const { proposals, given: proposed, submit } = burst(4);
    submit();
    proposals.proposeHeld();
    expect(proposed).toEqual([1, 2, 5]);
    proposals.settle(1, done);
    submit(large);
    proposals.proposeQueued();
    expect(proposed).toEqual([1, 2, 5, 3]);
  });

  it("are refused when the queue is full, and accepted when it has drained", async () => {
    const { proposals, given: proposed, submit, outcomes } = burst(4, 10_000);
    expect(await outcomes[3]).toMatchObject(status.TooManyRequests);
    proposals.settle(1, done);
    proposals.proposeQueued();
    submit(large);
    expect([proposed, proposals.pendingCount]).toEqual([[1, 2, 3], 3]);
  });

  it("that time out in the queue are reported as refused and never sent", async () => {
    const { proposals, given: proposed, outcomes } = burst(3);
    proposals.expire({ nowMs: timeoutMs, ...healthy });
    proposals.proposeHeld();
    expect(await Promise.all(outcomes)).toMatchObject([status.Timeout, status.Timeout, status.TooManyRequests]);
    expect(proposed).toEqual([1, 2]);
  });

  it("get a full timeout when they leave the queue", async () => {
    const { proposals, outcomes } = burst(3);
    proposals.expire({ nowMs: 6900, ...healthy });
    for (const sequence of [1, 2]) proposals.settle(sequence, done);
    proposals.proposeQueued();
    proposals.expire({ nowMs: 6899 + timeoutMs, ...healthy });
    expect(proposals.pendingCount).toBe(1);
    proposals.expire({ nowMs: 6900 + timeoutMs, ...healthy });
    expect(await outcomes[2]).toMatchObject(status.Timeout);
  });

  it("wait beyond the timeout while the queue advances, for up to 30 s", async () => {
    const { proposals, outcomes } = burst(33, 1e6);
    drain(proposals, 33, 33_000);
    const succeeded = Array.from({ length: 31 }, () => ({ revision: 2 }));
    expect(await Promise.all(outcomes)).toMatchObject([...succeeded, status.TooManyRequests, status.TooManyRequests]);
  });

  it.each([
    [16_000, "queued"],
    [17_000, status.TooManyRequests.message],
  ])("fail one timeout after the queue has stopped advancing: the last is at %i ms %s", async (endMs, expected) => {
    const { proposals, outcomes } = burst(14, 1e6);
    drain(proposals, 10, endMs);
    const queued = new Promise((resolve) => setImmediate(resolve, { message: "queued" }));
    expect(await Promise.race([outcomes.at(-1), queued])).toMatchObject({ message: expected });
  });

  it("stay in the window after a cancellation until they are applied", () => {
    const { proposals, given: proposed } = burst(3);
    proposals.fail(1, status.Canceled);
    proposals.proposeQueued();
    expect(proposed).toEqual([1, 2]);
    proposals.settle(1, done);
    proposals.proposeQueued();
    expect(proposed).toEqual([1, 2, 3]);
  });

  it("that were lost leave the window when a later one is applied", () => {
    const { proposals, given: proposed } = burst(5);
    proposals.settle(2, done);
    proposals.proposeQueued();
    expect(proposed).toEqual([1, 2, 3, 4]);
  });

  it("that were lost stop blocking the queue, and are not sent again", () => {
    const { proposals, given: proposed } = burst(5);
    const tick = (nowMs: number): number[] => {
      proposals.expire({ nowMs, ...healthy });
      proposals.proposeHeld();
      return [...proposed];
    };
    expect([tick(100), tick(2000)].flat()).toEqual([1, 2, 1, 2]);
    expect([tick(2100), tick(2200)].flat()).toEqual([1, 2, 3, 4, 1, 2, 3, 4]);
  });

  it("belong to the term in which they leave the queue, so a new term does not repeat them", () => {
    const { proposals, given: proposed, core } = burst(3);
    core.term = 3;
    for (const sequence of [1, 2]) proposals.settle(sequence, done);
    proposals.proposeQueued();
    proposals.termBegan(3);
    proposals.proposeHeld();
    expect(proposed).toEqual([1, 2, 3]);
  });
});

function expensiveBurst(...costs: number[]) {
  const fixture = createFixture();
  const send = (cost: number, startedMs = 0) =>
    fixture.submit({ options: { cost }, startedMs }).result.catch((error: unknown) => error);
  const tick = (nowMs: number): number[] => {
    fixture.proposals.expire({ nowMs, ...healthy });
    fixture.proposals.proposeHeld();
    return [...fixture.given];
  };
  return { ...fixture, send, tick, outcomes: costs.map((cost) => send(cost)) };
}

describe("expensive proposals", () => {
  it("share a window by their cost, while small and large proposals pass", () => {
    const { proposals, submit, tick } = expensiveBurst(0.5, 0.5, 1, 0.1);
    submit();
    submit(large);
    expect(tick(0)).toEqual([1, 2, 5, 6]);
    proposals.settle(1, done);
    expect(tick(100)).toEqual([1, 2, 5, 6, 3]);
  });

  it("of another connection get the next free window, ahead of a backlog", () => {
    const { proposals, submit, tick } = expensiveBurst();
    const finish = (...sequences: number[]): number[] => {
      for (const sequence of sequences) proposals.settle(sequence, done);
      return tick(0);
    };
    for (const cost of [1, 1, 1, 1]) submit({ options: { cost, owner: { client: "a", connection: "" } } });
    expect(finish(1)).toEqual([1, 2]);
    for (const cost of [0.5, 0.5, 0.5]) submit({ options: { cost, owner: { client: "b", connection: "" } } });
    expect(finish(2)).toEqual([1, 2, 5, 6]);
    expect(finish(5, 6)).toEqual([1, 2, 5, 6, 3]);
    expect(finish(3)).toEqual([1, 2, 5, 6, 3, 7, 4]);
  });

  it.each([true, false])(
    "displace the calls of the client that fills the buffer (leader known: %s)",
    async (leaderKnown) => {
      const { proposals, submit, tick } = expensiveBurst(1);
      const refused: unknown[] = [];
      for (const [client, length] of [
        ["a", 200],
        ["a", 200],
        ["a", 600],
        ["a", 100],
        ["b", 300],
        ["b", 400],
      ] as const) {
        const options = { cost: leaderKnown ? 0.1 : 0, owner: { client, connection: "" } };
        const { sequence, result } = submit({ options, data: new Uint8Array(length) }, leaderKnown);
        result.catch(({ message }: Error) => refused.push([sequence, message]));
      }
      expect(proposals.pendingBytes).toBe(100 + 600 + 300);
      proposals.settle(1, done);
      // Held calls are proposed under new ids.
      expect(tick(0)).toEqual(leaderKnown ? [1, 4, 6] : [1, 8, 9]);
      for (const sequence of [4, 6]) expect(proposals.settle(sequence, done)).toBe(true);
      expect(proposals.pendingBytes).toBe(0);
      await expect
        .poll(() => refused)
        .toEqual([5, 2, 3, 7].map((sequence) => [sequence, status.TooManyRequests.message]));
    },
  );

  it("do not delay moderate proposals, which also stay in a window after a timeout", () => {
    const { core, send, tick } = expensiveBurst(1, ...Array<number>(51).fill(0.02));
    core.isApplySlow = true;
    expect(tick(timeoutMs)).toHaveLength(51);
    for (const cost of [0.02, 0.0005]) void send(cost, timeoutMs);
    expect(tick(timeoutMs).slice(51)).toEqual([54]);
  });

  it("block retries after a timeout, until they are applied", async () => {
    const { proposals, core, send, tick, outcomes } = expensiveBurst(1, 1);
    core.isApplySlow = true;
    for (const nowMs of [0, timeoutMs]) tick(nowMs);
    expect(await Promise.all(outcomes)).toMatchObject([status.Timeout, status.TooManyRequests]);
    void send(1, timeoutMs);
    expect(tick(timeoutMs + 5000)).toEqual([1]);
    proposals.settle(1, done);
    expect(tick(timeoutMs + 5100)).toEqual([1, 3]);
  });

  it("that were lost stop blocking the queue, even if other commands are slow at times", () => {
    const { core, tick } = expensiveBurst(1, 1);
    const proposed = [0, 1000, 2000, 3000, 4000].map((nowMs) => {
      core.isApplySlow = nowMs % 2000 > 0;
      return tick(nowMs).length;
    });
    expect(proposed).toEqual([1, 1, 1, 1, 2]);
  });

  it.each(["refused", "notAppended"] as const)("free the window when they are %s after a cancellation", (reject) => {
    const { proposals, tick } = expensiveBurst(1, 1);
    proposals.fail(1, status.Canceled);
    expect(tick(0)).toEqual([1]);
    proposals[reject](1, status.NoSpace);
    expect(tick(100)).toEqual([1, 2]);
  });

  it("free the window when the leader refuses them, or a new term shows that they are lost", () => {
    const { proposals, core, tick } = expensiveBurst(1, 1, 1);
    proposals.refused(1, status.NoSpace);
    expect(tick(0)).toEqual([1, 2]);
    proposals.fail(2, status.Timeout);
    core.term = 3;
    proposals.termBegan(3);
    expect(tick(100)).toEqual([1, 2, 3]);
  });
});
