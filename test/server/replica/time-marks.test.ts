/** Tests when a leader writes time marks (its wall clock) to the log: before any other command, once all members support them. */
import { beforeEach, describe, expect, it } from "vitest";
import type { RaftEvent } from "../../../src/server/raft/types.js";
import { TimeMarks, type TimeMarksOptions } from "../../../src/server/replica/time-marks.js";
import { decodeCommand } from "../../../src/server/state/command-codec.js";
import { type TimeSpan, unpackSpan } from "../../../src/server/state/time/timestamp-milliseconds.js";

let nowMs: number;
/** Offset of the wall clock from the true time. */
let errorMs: number;
let sureSeconds: number;
let spans: (TimeSpan | undefined)[];
let version: string | undefined;
let core: { role: string; term: number };
let written: string[];
let marks: TimeMarks;

beforeEach(() => {
  [nowMs, version, core, written] = [5000, "3.8.0", { role: "leader", term: 2 }, []];
  [errorMs, sureSeconds, spans] = [0, 0, []];
  let requestId = 100;
  const step = (event: RaftEvent): void => {
    if (event.kind !== "propose") throw new Error(`unexpected: ${event.kind}`);
    const { body, span = 0 } = decodeCommand(event.data);
    spans.push(unpackSpan(span));
    written.push(body.$case === "timeMark" ? `${event.requestId}: ${body.value.seconds}` : body.$case);
  };
  marks = new TimeMarks({
    core,
    clock: { wallMs: () => nowMs + errorMs, monotonicMs: () => nowMs },
    state: { reader: { clusterVersion: () => version, reliableSeconds: () => sureSeconds } },
    identity: { memberId: 1n },
    bootCount: 1,
    step,
    nextRequestId: () => ++requestId,
  } as unknown as TimeMarksOptions);
});

describe("a time mark", () => {
  it("is written at the start of a term, and then before the first command of a millisecond", () => {
    marks.beforeCommand();
    marks.termBegan();
    for (const ms of [5000, 5500, 5500, 5501, 9000]) {
      nowMs = ms;
      marks.beforeCommand();
    }
    expect(written).toEqual(["101: 5", "102: 5", "103: 5", "104: 9"]);
    expect(spans).toEqual([5000, 5500, 5501, 9000].map((startMs) => ({ startMs, spanMs: 1 })));
  });

  it.each([
    [5200, 5230, { startMs: 5200, spanMs: 31 }],
    [5200, 5299, { startMs: 5200, spanMs: 0 }],
    [5990, 6010, { startMs: 6000, spanMs: 11 }],
    [5200, 5100, { startMs: 5100, spanMs: 1 }],
  ])("covers the commands proposed since %i if it is the term's first mark at %i", (commandMs, markMs, span) => {
    nowMs = commandMs;
    marks.beforeCommand();
    nowMs = markMs;
    marks.beforeCommand();
    marks.termBegan();
    nowMs = 7500;
    marks.beforeCommand();
    expect(spans).toEqual([span, { startMs: 7500, spanMs: 1 }]);
  });

  it("covers the unmarked commands of a rejected mark, but not those of an earlier term", () => {
    marks.beforeCommand();
    [core.term, nowMs] = [4, 5010];
    marks.beforeCommand();
    nowMs = 5020;
    marks.termBegan();
    marks.refused(101);
    marks.beforeCommand();
    core.term = 6;
    marks.beforeCommand();
    [core.term, nowMs] = [8, 5030];
    marks.termBegan();
    expect(spans.map((span) => span?.startMs)).toEqual([5010, 5010, 5030]);
  });

  it("is written about 50 times a second under load, and covers every command", () => {
    marks.termBegan();
    for (; nowMs < 15_000; nowMs++) {
      marks.beforeCommand();
      const { startMs = 0, spanMs = 0 } = spans.at(-1) ?? {};
      expect(nowMs >= startMs && nowMs < startMs + spanMs && (startMs % 1000) + spanMs <= 1000).toBe(true);
    }
    expect(spans.length).toBeLessThan(550);
    nowMs += 100;
    marks.beforeCommand();
    expect(spans.at(-1)?.spanMs).toBe(1);
  });

  it("is not written after leadership is lost, and is written again only once the member's new term has begun", () => {
    marks.termBegan();
    core.role = "follower";
    nowMs = 7000;
    marks.beforeCommand();
    Object.assign(core, { role: "leader", term: 4 });
    marks.beforeCommand();
    marks.termBegan();
    expect(written).toEqual(["101: 5", "102: 7"]);
  });

  it("is not written until all members support marks, even if the cluster version was proposed before the term began", () => {
    version = undefined;
    marks.versionProposed(7);
    marks.termBegan();
    marks.beforeCommand();
    expect(written).toEqual([]);
    version = "3.8.0";
    marks.applied(7);
    expect(written).toEqual(["101: 5"]);
  });

  it("is not written after a proposed cluster version that may not support marks", () => {
    marks.termBegan();
    marks.versionProposed(7);
    nowMs = 6000;
    marks.beforeCommand();
    version = "3.7.0";
    marks.applied(7);
    marks.beforeCommand();
    expect(written).toEqual(["101: 5"]);
  });

  it("is written again after it is rejected, and after a version change is rejected", () => {
    marks.termBegan();
    marks.refused(101);
    marks.beforeCommand();
    marks.versionProposed(7);
    marks.refused(7);
    expect(written).toEqual(["101: 5", "102: 5", "103: 5"]);
  });
});

describe("a wall clock that jumps backward", () => {
  const hourMs = 3_600_000;

  /** Returns whether the leader trusts its clock after each step. A step is the elapsed time and the clock's offset. */
  function trusted(...steps: (readonly [passedMs: number, errorMs: number])[]): boolean[] {
    nowMs = 100 * hourMs;
    marks.termBegan();
    return steps.map(([passedMs, offMs]) => {
      [nowMs, errorMs] = [nowMs + passedMs, offMs];
      marks.beforeCommand();
      expect(spans.at(-1)?.startMs).toBe(nowMs + errorMs);
      return written.at(-1)?.endsWith(": 0") === false;
    });
  }

  it("is not trusted until it is correct again, however long the cluster was idle before", () => {
    expect(trusted([1000, -hourMs], [2000, -hourMs], [1000, 0])).toEqual([false, false, true]);
    expect(trusted([24 * hourMs, -hourMs], [1000, 0])).toEqual([false, true]);
  });

  it.each([2100, 3000])("by %i ms is not trusted until it has caught up completely", (jumpMs) => {
    const steps = [900, 1000, jumpMs - 1001, 1].map((passedMs) => [passedMs, -jumpMs] as const);
    expect(trusted(...steps)).toEqual([false, false, false, true]);
  });

  it("is trusted after five minutes", () => {
    expect(trusted([1, -hourMs], [299_000, -hourMs], [1000, -hourMs], [1, -hourMs])).toEqual([
      false,
      false,
      true,
      true,
    ]);
  });

  it("is trusted immediately if it undoes a forward jump, or if the jump is small", () => {
    expect(trusted([1000, hourMs], [1000, 0], [10, -1500])).toEqual([true, true, true]);
  });

  it("is not trusted on a new leader whose clock is behind the stored times", () => {
    sureSeconds = (101 * hourMs) / 1000;
    expect(trusted([1000, 0], [1000, hourMs])).toEqual([false, true]);
  });
});
