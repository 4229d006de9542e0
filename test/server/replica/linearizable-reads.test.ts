/** Tests the barrier for linearizable reads: batching into rounds, new ids on retry, and leader changes. */
import { describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { LinearizableReads } from "../../../src/server/replica/linearizable-reads.js";

function barrier() {
  const requested: number[] = [];
  let next = 0;
  const nextRequestId = () => {
    next += 1;
    return next;
  };
  const reads = new LinearizableReads({ timeoutMs: 7000, nextRequestId, requestReadIndex: (id) => requested.push(id) });
  return { reads, requested };
}

async function settled(promise: Promise<unknown>): Promise<boolean> {
  const pending = Symbol("pending");
  return (await Promise.race([promise.catch(() => undefined), Promise.resolve(pending)])) !== pending;
}

describe("linearizable reads", () => {
  it("serve every read that arrived before the round with one request", async () => {
    const { reads, requested } = barrier();
    const all = [reads.wait(0), reads.wait(0), reads.wait(0)];
    reads.startRound(0);
    expect(requested).toEqual([1]);
    reads.confirmed(1, 5);
    reads.applied(5);
    await Promise.all(all);
  });

  it("keep a read waiting until its index is applied", async () => {
    const { reads } = barrier();
    const read = reads.wait(0);
    reads.startRound(0);
    reads.confirmed(1, 5);
    reads.applied(4);
    expect(await settled(read)).toBe(false);
    reads.applied(5);
    await read;
  });

  it("do not let a read join a round that has already started", async () => {
    const { reads, requested } = barrier();
    const early = reads.wait(0);
    reads.startRound(0);
    const late = reads.wait(1);
    reads.confirmed(1, 5);
    reads.applied(5);
    await early;
    expect(await settled(late)).toBe(false);
    reads.startRound(1);
    expect(requested).toEqual([1, 2]);
    reads.confirmed(2, 5);
    reads.applied(5);
    await late;
  });

  it("retry with a new id after 500 ms and accept a response to any id of the round", async () => {
    const { reads, requested } = barrier();
    const read = reads.wait(0);
    reads.startRound(0);
    reads.tick(499);
    expect(requested).toEqual([1]);
    reads.tick(500);
    expect(requested).toEqual([1, 2]);
    reads.confirmed(1, 3);
    reads.applied(3);
    await read;
  });

  it("retry immediately when a leader becomes known", () => {
    const { reads, requested } = barrier();
    void reads.wait(0);
    reads.startRound(0);
    reads.leaderKnown(20);
    expect(requested).toEqual([1, 2]);
  });

  it("fail with LeaderChanged on a leader change, and with Timeout after the deadline", async () => {
    const { reads } = barrier();
    const changed = reads.wait(0);
    reads.startRound(0);
    reads.leaderChanged(1);
    await expect(changed).rejects.toMatchObject(status.LeaderChanged);
    const late = reads.wait(10);
    reads.startRound(10);
    reads.tick(7009);
    expect(await settled(late)).toBe(false);
    reads.tick(7010);
    await expect(late).rejects.toMatchObject(status.Timeout);
    expect(reads.failedCount).toBe(2);
  });

  it("are canceled when the caller aborts, and are not retried", async () => {
    const { reads, requested } = barrier();
    const controller = new AbortController();
    const read = reads.wait(0, controller);
    reads.startRound(0);
    controller.abort();
    reads.tick(100);
    await expect(read).rejects.toMatchObject(status.Canceled);
    reads.tick(700);
    expect(requested).toEqual([1]);
  });
});
