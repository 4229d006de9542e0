/** When a leader writes its clock into the log: before it writes anything else, as soon as all members know such marks. */
import { beforeEach, describe, expect, it } from "vitest";
import type { RaftEvent } from "../../../src/server/raft/types.js";
import { TimeMarks, type TimeMarksOptions } from "../../../src/server/replica/time-marks.js";
import { decodeCommand } from "../../../src/server/state/command.js";
import { type TimeSpan, unpackSpan } from "../../../src/server/state/milliseconds.js";

let nowMs: number;
/** How far the wall clock is off. */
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
    state: { reader: { clusterVersion: () => version, sureSeconds: () => sureSeconds } },
    identity: { memberId: 1n },
    bootCount: 1,
    step,
    nextRequestId: () => ++requestId,
  } as unknown as TimeMarksOptions);
});

describe("a mark", () => {
  it("is written at the beginning of a term, and then before the first command of a millisecond", () => {
    marks.beforeCommand();
    marks.termBegan();
    for (const ms of [5000, 5500, 5500, 5501, 9000]) {
      nowMs = ms;
      marks.beforeCommand();
    }
    expect(written).toEqual(["101: 5", "102: 5", "103: 5", "104: 9"]);
    expect(spans).toEqual([5000, 5500, 5501, 9000].map((startMs) => ({ startMs, spanMs: 1 })));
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

  it("is written by nobody who does not lead any more, or again only behind what the others have written", () => {
    marks.termBegan();
    core.role = "follower";
    nowMs = 7000;
    marks.beforeCommand();
    Object.assign(core, { role: "leader", term: 4 });
    marks.beforeCommand();
    marks.termBegan();
    expect(written).toEqual(["101: 5", "102: 7"]);
  });

  it("waits until all members know marks, also if the version was asked for before the term had begun", () => {
    version = undefined;
    marks.versionProposed(7);
    marks.termBegan();
    marks.beforeCommand();
    expect(written).toEqual([]);
    version = "3.8.0";
    marks.applied(7);
    expect(written).toEqual(["101: 5"]);
  });

  it("stands behind no version that an older member may know", () => {
    marks.termBegan();
    marks.versionProposed(7);
    nowMs = 6000;
    marks.beforeCommand();
    version = "3.7.0";
    marks.applied(7);
    marks.beforeCommand();
    expect(written).toEqual(["101: 5"]);
  });

  it("that was refused is written again, and so is one behind a refused change of the version", () => {
    marks.termBegan();
    marks.refused(101);
    marks.beforeCommand();
    marks.versionProposed(7);
    marks.refused(7);
    expect(written).toEqual(["101: 5", "102: 5", "103: 5"]);
  });
});

describe("a clock that goes back", () => {
  const hourMs = 3_600_000;

  /** Whether the leader trusts its clock at each step, which is the time that passes and the clock's error. */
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

  it("is not trusted until it is right again, however long the cluster was idle before", () => {
    expect(trusted([1000, -hourMs], [2000, -hourMs], [1000, 0])).toEqual([false, false, true]);
    expect(trusted([24 * hourMs, -hourMs], [1000, 0])).toEqual([false, true]);
  });

  it("is trusted after five minutes", () => {
    expect(trusted([1, -hourMs], [299_000, -hourMs], [1000, -hourMs], [1, -hourMs])).toEqual([
      false,
      false,
      true,
      true,
    ]);
  });

  it("is trusted at once if it undoes a jump forward, or goes back by little", () => {
    expect(trusted([1000, hourMs], [1000, 0], [10, -1500])).toEqual([true, true, true]);
  });

  it("is not trusted in a new leader that is behind the stored times", () => {
    sureSeconds = (101 * hourMs) / 1000;
    expect(trusted([1000, 0], [1000, hourMs])).toEqual([false, true]);
  });
});
