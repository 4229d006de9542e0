/** Restore plans: which objects a target needs, and why a target cannot be reached. */
import { describe, expect, it } from "vitest";
import { type Timeline, withDamage } from "../../../src/backup/format/catalog.js";
import { agentTimeline } from "../../../src/backup/format/names.js";
import { planRestore, type Target } from "../../../src/backup/format/plan.js";
import { NameStore, segment, snapshot, timelineOf } from "./listings.js";

const latest: Target = { kind: "latest" };
const revision = (number: number): Target => ({ kind: "revision", revision: number });
const second = (number: number): Target => ({ kind: "time", fromMs: number * 1000, toMs: number * 1000 + 999 });

/** Returns the snapshot's revision and the segments' ranges. */
function plan(timeline: Timeline, target: Target): string {
  const planned = planRestore(timeline, target);
  return [planned.snapshot.revision, ...planned.segments.map(({ first, last }) => `${first}-${last}`)].join(" ");
}

const chain = () => timelineOf(snapshot(10), segment(11, 20), segment(21, 30), snapshot(25), segment(31, 40));

describe("planRestore", () => {
  it.each<[Target, string]>([
    [latest, "25 21-30 31-40"],
    [revision(10), "10"],
    [revision(11), "10 11-20"],
    [revision(20), "10 11-20"],
    [revision(25), "10 11-20 21-30"],
    [revision(26), "25 21-30"],
    [second(10), "10 11-20"],
    [second(20), "10 11-20 21-30"],
    [second(25), "25 21-30"],
    [second(40), "25 21-30 31-40"],
  ])("plans %o as %s", async (target, expected) => {
    expect(plan(await chain(), target)).toBe(expected);
  });

  it.each<[Target, RegExp]>([
    [revision(9), /the first point that can be restored is revision 10 /],
    [second(9), /the first point that can be restored is revision 10 /],
    [revision(41), /nothing later; the last point that can be restored is revision 40 /],
    [second(41), /nothing later; the last point that can be restored is revision 40 /],
  ])("refuses %o, which is outside the span", async (target, message) => {
    const timeline = await chain();
    expect(() => plan(timeline, target)).toThrow(message);
  });

  it.each([
    [[], "revision 20 or later at 1970-01-01T00:00:30.000Z"],
    [snapshot(30), "revision 30 at 1970-01-01T00:00:30.000Z"],
    [segment(31, 40), "revision 40 at 1970-01-01T00:00:40.000Z"],
  ])("names the last revision as exact only if it is recorded (%#)", async (later, point) => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), segment(21, 30, { revision: 0 }), later);
    expect(() => plan(timeline, second(99))).toThrow(`the last point that can be restored is ${point}`);
  });

  it("takes the longest of overlapping segments, and another if that one is damaged", async () => {
    const long = segment(11, 30);
    const timeline = await timelineOf(snapshot(10), segment(11, 15), long, segment(14, 22), segment(23, 35));
    expect(plan(timeline, latest)).toBe("10 11-30 23-35");
    expect(plan(withDamage(timeline, new Map([[long[0]?.name ?? "", "damaged"]])), latest)).toBe(
      "10 11-15 14-22 23-35",
    );
  });

  it("restores up to a missing segment, and not beyond it", async () => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), segment(31, 40));
    expect(plan(timeline, revision(20))).toBe("10 11-20");
    for (const target of [latest, revision(21), second(20), second(35)])
      expect(() => plan(timeline, target)).toThrow(/entries 21 to 30 is missing.* is revision 20 /);
  });

  it("restores on both sides of a gap, and not inside it", async () => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), snapshot(50, { kind: "base" }), segment(51, 60));
    expect([revision(15), revision(50), latest].map((target) => plan(timeline, target))).toEqual([
      "10 11-20",
      "50",
      "50 51-60",
    ]);
    for (const target of [revision(30), second(30)]) expect(() => plan(timeline, target)).toThrow("has a gap between");
  });

  it("does not pass off an older chain as the latest state if the newest snapshot is damaged", async () => {
    const newest = snapshot(50, { kind: "base" });
    const timeline = await timelineOf(snapshot(10), segment(11, 20), newest.slice(1));
    expect(() => plan(timeline, latest)).toThrow(`${newest[0]?.name} is missing`);
  });

  it("accepts a time in an idle period that a later snapshot covers", async () => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), snapshot(20, { timeMs: 90_000 }));
    expect(plan(timeline, second(50))).toBe("10 11-20");
  });

  it("includes segments without a checkpoint if they may reach the revision", async () => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20, { revision: 0 }));
    expect(plan(timeline, revision(15))).toBe("10 11-20");
  });

  it("restores only the part before two contradicting objects", async () => {
    const fork = [segment(21, 30, { term: 3 }), segment(21, 35, { term: 2 })];
    const timeline = await timelineOf(snapshot(10), segment(11, 20), ...fork);
    expect(plan(timeline, revision(20))).toBe("10 11-20");
    expect(() => plan(timeline, latest)).toThrow(/contradict each other.* is revision 20 /);
  });

  it("refuses a time that the clock passed twice", async () => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), segment(21, 30, { fromMs: 11_000, toMs: 19_000 }));
    expect(() => plan(timeline, second(15))).toThrow("is ambiguous");
  });

  it("takes the end from the segments, and explains a refused time, if the snapshot's clock was ahead", async () => {
    const timeline = await timelineOf(snapshot(10, { timeMs: 900_000 }), segment(11, 20));
    expect(() => plan(timeline, revision(21))).toThrow("is revision 20 at 1970-01-01T00:00:20.000Z");
    for (const time of [5, 15]) expect(() => plan(timeline, second(time))).toThrow(/set back; choose a revision/);
    expect(plan(timeline, revision(15))).toBe("10 11-20");
  });

  it("restores only the whole snapshots of snapshot agent", async () => {
    const agent = agentTimeline(1n);
    const taken = [5, 9].map((at) => snapshot(0, { term: 0, revision: at, timeMs: at * 1000, kind: "base" }, agent));
    const timeline = await new NameStore(...taken).read(agent);
    expect([latest, revision(5), second(5)].map((target) => plan(timeline, target))).toEqual(["9", "5", "5"]);
    for (const target of [revision(7), second(7)])
      expect(() => plan(timeline, target)).toThrow(/only whole snapshots.* is revision 5 /);
  });
});
