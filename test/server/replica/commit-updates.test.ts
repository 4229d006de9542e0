/** The leader omits commit updates between closely spaced writes, and never delays one that a follower's client waits for. */
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import type { Message } from "../../../src/server/raft/types.js";
import { CommitUpdates } from "../../../src/server/replica/commit-updates.js";
import { RaftDriver } from "../../../src/server/replica/raft-driver.js";
import type { LogRunner, StateRunner } from "../../../src/server/workers/runner-interfaces.js";
import { ManualClock } from "../../serving/grpc/harness.js";
import { entry, from, threeMembers } from "../raft/support.js";
import { InMemoryCluster, putCommand } from "./in-memory-cluster.js";

const ignore = (): void => undefined;
const listeners = {
  send: ignore,
  onIteration: ignore,
  onApplied: ignore,
  onRole: ignore,
  onRead: ignore,
  onRejected: ignore,
  onNeedSnapshot: ignore,
  onInstalled: ignore,
  onFatal: (error: unknown) => expect.unreachable(String(error)),
};

const head = { from: 1n, term: 1 } as const;

function append(to: bigint, index: number): Message {
  const previous = { previousIndex: index - 1, previousTerm: 1 };
  return { ...head, kind: "append", to, ...previous, entries: [entry(index, 1)], commit: index - 1 };
}

function update(to: bigint, commit: number): Message {
  return { ...head, kind: "append", to, previousIndex: commit, previousTerm: 1, entries: [], commit, quiet: true };
}

describe("a commit update", () => {
  let clock: ManualClock;
  let sent: Message[];
  let updates: CommitUpdates;
  let index: number;

  beforeEach(() => {
    clock = new ManualClock();
    sent = [];
    updates = new CommitUpdates(clock, (messages) => sent.push(...messages));
    index = 0;
  });

  /** Replicates and commits `count` entries, each after a pause. Returns the recipients of the last entry's commit update. */
  function write(count: number, pauseMs: number): readonly bigint[] {
    for (let left = count; left > 0; left -= 1) {
      clock.advance(pauseMs);
      index += 1;
      updates.send([append(2n, index), append(3n, index)]);
      sent.length = 0;
      updates.send([update(2n, index), update(3n, index)]);
    }
    return sent.splice(0).map(({ to }) => to);
  }

  it("is sent immediately after an isolated write", () => {
    expect(write(10, 4)).toEqual([2n, 3n]);
    expect(clock.waiting).toBe(0);
  });

  it("is dropped if the next append follows closely", () => {
    expect(write(10, 1)).toEqual([]);
    updates.send([append(2n, 11), append(3n, 11)]);
    expect(clock.waiting).toBe(0);
    expect(sent).toEqual([append(2n, 11), append(3n, 11)]);
  });

  it("is sent after 3 ms if no append follows, and the next update is not delayed", () => {
    write(10, 1);
    clock.advance(2);
    expect(sent).toEqual([]);
    clock.advance(1);
    expect(sent).toEqual([update(2n, 10), update(3n, 10)]);
    expect(write(1, 0)).toEqual([2n, 3n]);
  });

  it("is sent immediately to a follower until its forwarded proposal is committed", () => {
    write(10, 1);
    updates.expedite(3n, 12);
    expect([write(1, 1), write(1, 1), write(1, 1)]).toEqual([[3n], [3n], []]);
  });

  it("is sent together with a read index", () => {
    write(10, 1);
    const reply: Message = { ...head, kind: "readReply", to: 2n, boot: 1, requestId: 1, index: 10 };
    updates.send([reply]);
    expect(sent).toEqual([update(2n, 10), reply]);
  });

  it("is not sent after the member has stopped", () => {
    write(10, 1);
    updates.discard();
    clock.advance(10);
    expect(sent).toEqual([]);
  });
});

it("three replicas exchange no commit updates between consecutive writes, except for a forwarded write", async () => {
  const cluster = new InMemoryCluster();
  onTestFinished(() => cluster.close());
  cluster.bootstrap(3);
  const [leader, follower] = [await cluster.leader(), await cluster.follower()];
  const writes = async (): Promise<void> => {
    for (let n = 0; n < 10; n += 1) await leader.replica.propose(putCommand(`warm${n}`));
    cluster.delivered.length = 0;
    for (let n = 0; n < 10; n += 1) await leader.replica.propose(putCommand(`k${n}`));
    await follower.replica.propose(putCommand("forwarded"));
  };
  const written = writes().then(() => "done");
  // Undo each step of the clock, so that no delayed update is ever due.
  for (let steps = 0; steps < 20; steps += 1) {
    await cluster.run(10);
    cluster.jump(-10);
  }
  expect(await Promise.race([written, Promise.resolve("waiting")])).toBe("done");
  const updated = cluster.delivered.filter((message) => message.kind === "append" && message.quiet === true);
  expect(updated.filter(({ to }) => to === follower.id)).toHaveLength(1);
  await cluster.run(20);
  expect(cluster.running().map(({ id }) => cluster.keys(id).length)).toEqual([21, 21, 21]);
});

it.each([
  ["writes before it applies if its disk is fast", 1, false, ["append", "apply"]],
  ["applies first if its disk is slow", 2, false, ["apply", "append"]],
  ["applies first if a client is waiting", 1, true, ["apply", "append"]],
])("a follower that gets a commit index with new entries %s", (_title, writeMs, isWaiting, expected) => {
  const clock = new ManualClock();
  const order: string[] = [];
  const log: Pick<LogRunner, "append"> = {
    append: (_batch, done) => {
      order.push("append");
      clock.advance(writeMs);
      done();
    },
  };
  const driver = new RaftDriver({
    core: threeMembers(),
    log,
    state: { apply: () => void order.push("apply") } as unknown as StateRunner,
    clock,
    schedule: (work) => work(),
    hasWaitingCalls: () => isWaiting,
    ...listeners,
  });
  for (const index of [1, 2]) {
    order.length = 0;
    const previous = { previousIndex: index - 1, previousTerm: index - 1 };
    driver.step(from(2n, "append", { term: 1, ...previous, entries: [entry(index, 1)], commit: index - 1 }));
  }
  expect(order).toEqual(expected);
});

/** Commits eight entries. `batches` lists the indexes of each applied batch. */
function follow({ hasWaitingCalls = false, hasClients = false }) {
  const clock = new ManualClock();
  const batches: number[][] = [];
  const state: Pick<StateRunner, "apply"> = {
    apply: (entries, done) => {
      batches.push(entries.map(({ index }) => index));
      done([]);
    },
  };
  const driver = new RaftDriver({
    core: threeMembers(),
    log: { append: (_batch, done) => done() },
    state: state as StateRunner,
    clock,
    schedule: (work) => work(),
    hasWaitingCalls: () => hasWaitingCalls,
    ...listeners,
  });
  driver.setHasClients(hasClients);
  for (let index = 1; index <= 8; index++) {
    clock.advance(1);
    const previous = { previousIndex: index - 1, previousTerm: Math.min(1, index - 1) };
    driver.step(from(2n, "append", { term: 1, ...previous, entries: [entry(index, 1)], commit: index }));
  }
  return { batches, clock, driver };
}

describe("a follower that learns of one commit per millisecond", () => {
  it("applies the first at once, and the others every 5 ms", () => {
    const { batches, clock } = follow({});
    expect(batches).toEqual([[1], [2, 3, 4, 5]]);
    clock.advance(2);
    expect(batches).toHaveLength(2);
    clock.advance(1);
    expect(batches.slice(2)).toEqual([[6, 7, 8]]);
    expect(clock.waiting).toBe(0);
  });

  it.each(["hasWaitingCalls", "hasClients"])("applies each at once if it %s", (reason) => {
    expect(follow({ [reason]: true }).batches).toEqual([[1], [2], [3], [4], [5], [6], [7], [8]]);
  });

  it("applies the postponed entries as soon as a client connects", () => {
    const { batches, driver } = follow({});
    driver.setHasClients(true);
    expect(batches.slice(2)).toEqual([[6, 7, 8]]);
  });

  it("leaves no timer behind when it stops", () => {
    const { clock, driver } = follow({});
    driver.stop();
    expect(clock.waiting).toBe(0);
  });
});
