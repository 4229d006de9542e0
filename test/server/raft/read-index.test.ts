/** Tests linearizable reads (ReadIndex) on the leader and through a follower: thesis 6.4. */
import { describe, expect, it } from "vitest";
import {
  accepted,
  durable,
  elected,
  from,
  leading,
  singleVoterLeader,
  stepAndTake,
  threeMembers,
  ticks,
} from "./support.js";

const read = (requestId: number): { readonly kind: "read"; readonly requestId: number } => ({
  kind: "read",
  requestId,
});
const echo = (sender: bigint, readRound: number): ReturnType<typeof from> =>
  from(sender, "heartbeatReply", { term: 1, readRound });
const heartbeat = from(2n, "heartbeat", { term: 1, commit: 0, readRound: 0 });

describe("a leader", () => {
  it("sends one heartbeat round for a batch of reads, and confirms them when a majority has replied", () => {
    const core = leading(threeMembers());
    const started = stepAndTake(core, read(1), read(2));
    expect(started.reads).toEqual([]);
    expect(started.send).toMatchObject([
      { kind: "heartbeat", to: 2n, readRound: 1 },
      { kind: "heartbeat", to: 3n, readRound: 1 },
    ]);
    expect(stepAndTake(core, echo(3n, 1)).reads).toEqual([
      { requestId: 1, index: 1 },
      { requestId: 2, index: 1 },
    ]);
    core.step(echo(2n, 1));
    expect(core.take()?.reads ?? []).toEqual([]);
  });

  it("defers a read that arrives during a heartbeat round to the next round", () => {
    const core = leading(threeMembers());
    stepAndTake(core, read(1));
    core.step(read(2));
    expect(core.take()).toBeUndefined();
    const next = stepAndTake(core, echo(2n, 1));
    expect(next.reads).toEqual([{ requestId: 1, index: 1 }]);
    expect(next.send).toMatchObject([{ readRound: 2 }, { readRound: 2 }]);
    expect(stepAndTake(core, echo(2n, 2)).reads).toEqual([{ requestId: 2, index: 1 }]);
  });

  it("ignores a reply from an older round", () => {
    const core = leading(threeMembers());
    stepAndTake(core, read(1));
    stepAndTake(core, echo(2n, 1), read(2));
    core.step(echo(3n, 1));
    expect(core.take()?.reads ?? []).toEqual([]);
  });

  it("repeats the round with the next heartbeat, in case a message was lost", () => {
    const core = leading(threeMembers());
    stepAndTake(core, read(1));
    expect(stepAndTake(core, { kind: "tick" }).send).toMatchObject([{ readRound: 1 }, { readRound: 1 }]);
  });

  it("confirms no reads until an entry of its own term is committed", () => {
    const core = threeMembers();
    const noop = elected(core);
    core.step(read(1));
    core.step(echo(2n, 1));
    core.step(durable(noop));
    core.take();
    const committed = stepAndTake(core, accepted(2n, 1, 1));
    expect(committed.reads).toEqual([]);
    expect(committed.send).toContainEqual(expect.objectContaining({ kind: "heartbeat", readRound: 1 }));
    expect(stepAndTake(core, echo(2n, 1)).reads).toEqual([{ requestId: 1, index: 1 }]);
  });

  it("rejects all pending reads when it steps down", () => {
    const core = leading(threeMembers());
    stepAndTake(core, read(1));
    core.step(read(2));
    const effects = stepAndTake(core, from(2n, "heartbeat", { term: 2, commit: 0, readRound: 0 }));
    expect(effects.rejected).toEqual([
      { requestId: 1, reason: "leaderChanged" },
      { requestId: 2, reason: "leaderChanged" },
    ]);
    core.step(echo(3n, 1));
    expect(core.take()?.reads ?? []).toEqual([]);
  });

  it("that is the only voter includes the entries that it may have applied early in a forwarded read", () => {
    const core = singleVoterLeader();
    const write = stepAndTake(core, { kind: "propose", requestId: 1, data: Buffer.from("a") });
    expect(core.committedOnceDurable(1)).toMatchObject([{ index: 2 }]);
    core.step(from(2n, "readForward", { term: 1, boot: 4, requestId: 9 }));
    expect(core.take()?.send ?? []).toEqual([]);
    expect(stepAndTake(core, durable(write)).send).toMatchObject([{ kind: "readReply", requestId: 9, index: 2 }]);
  });

  it("confirms a forwarded read in the same way as a local one", () => {
    const core = leading(threeMembers());
    stepAndTake(core, from(3n, "readForward", { term: 1, boot: 4, requestId: 9 }));
    const effects = stepAndTake(core, echo(2n, 1));
    expect(effects.reads).toEqual([]);
    expect(effects.send).toContainEqual({
      kind: "readReply",
      from: 1n,
      to: 3n,
      term: 1,
      boot: 4,
      requestId: 9,
      index: 1,
    });
  });
});

describe("a follower", () => {
  it("forwards one request per batch of reads, each with a new id", () => {
    const core = threeMembers({ bootCount: 4 });
    stepAndTake(core, heartbeat);
    const first = stepAndTake(core, read(11), read(12));
    expect(first.send).toEqual([{ kind: "readForward", from: 1n, to: 2n, term: 1, boot: 4, requestId: 1 }]);
    expect(stepAndTake(core, read(13)).send).toMatchObject([{ kind: "readForward", requestId: 2 }]);
    expect(stepAndTake(core, from(2n, "readReply", { term: 1, boot: 4, requestId: 1, index: 7 })).reads).toEqual([
      { requestId: 11, index: 7 },
      { requestId: 12, index: 7 },
    ]);
  });

  it("ignores replies that are for an earlier boot, from another member or duplicated", () => {
    const core = threeMembers({ bootCount: 4 });
    stepAndTake(core, heartbeat);
    stepAndTake(core, read(11));
    core.step(from(2n, "readReply", { term: 1, boot: 3, requestId: 1, index: 2 }));
    core.step(from(3n, "readReply", { term: 1, boot: 4, requestId: 1, index: 2 }));
    expect(core.take()?.reads ?? []).toEqual([]);
    const reply = from(2n, "readReply", { term: 1, boot: 4, requestId: 1, index: 7 });
    expect(stepAndTake(core, reply, reply).reads).toEqual([{ requestId: 11, index: 7 }]);
  });

  it("retries with a new id after an election timeout without a reply", () => {
    const core = threeMembers();
    stepAndTake(core, heartbeat);
    stepAndTake(core, read(11));
    ticks(core, 5);
    core.step(heartbeat);
    core.take();
    ticks(core, 5);
    expect(core.take()?.send).toMatchObject([{ kind: "readForward", requestId: 2 }]);
    core.step(from(2n, "readReply", { term: 1, boot: 0, requestId: 1, index: 7 }));
    expect(core.take()?.reads ?? []).toEqual([]);
  });

  it("rejects pending reads when the leader changes, and new reads while there is no leader", () => {
    const core = threeMembers();
    stepAndTake(core, heartbeat);
    stepAndTake(core, read(11));
    const changed = stepAndTake(core, from(3n, "heartbeat", { term: 2, commit: 0, readRound: 0 }));
    expect(changed.rejected).toEqual([{ requestId: 11, reason: "leaderChanged" }]);
    core.step({ kind: "leaderUnreachable" });
    expect(stepAndTake(core, read(12)).rejected).toEqual([{ requestId: 12, reason: "noLeader" }]);
  });
});
