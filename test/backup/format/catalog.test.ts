/** Object names, listings, surveys and retention. */
import { describe, expect, it, vi } from "vitest";
import { listTimelines, readTimeline, type Timeline } from "../../../src/backup/format/catalog.js";
import { surveyTimeline } from "../../../src/backup/format/chains.js";
import { parseSegmentName, parseSnapshotName, segmentName } from "../../../src/backup/format/names.js";
import { deleteBefore, oldestNeeded } from "../../../src/backup/format/retention.js";
import { StoreError } from "../../../src/backup/store/types.js";
import { id, NameStore, segment, signal, snapshot, timelineOf } from "./listings.js";

const object = (name: string) => [{ name, sizeBytes: 1, modifiedMs: 0 }];

const list = (name: string) => listTimelines(new NameStore(snapshot(1), object(name)).store, signal);

const matching = (pattern: RegExp): unknown => expect.stringMatching(pattern);

const chain = () =>
  new NameStore(snapshot(10), segment(11, 18), segment(19, 30), snapshot(20), segment(31, 50), snapshot(50));

function survey(timeline: Timeline): unknown[] {
  const { spans, findings } = surveyTimeline(timeline);
  const ranges = spans.map(({ from, to }) => `${from.revision}-${to.revision}`);
  return [...ranges, ...findings.map(({ severity, message }) => `${severity}: ${message}`)];
}

describe("names", () => {
  it("carry a segment's metadata", () => {
    const range = { first: 7, last: 2 ** 50, previousTerm: 2, term: 3, revision: 9, fromMs: 4, toMs: 5 };
    const info = { ...range, sizeBytes: 6, checksum: "a".repeat(32), isEncrypted: true };
    const name = segmentName(id, info);
    expect(name).toBe(`v1/${id}/log/1125899906842624_from7_term2-3_rev9_ms4-5_6_${"a".repeat(32)}.log.br.age`);
    expect(parseSegmentName(name)).toEqual({ ...info, name });
    for (const other of [`${name}.bak`, `${name}\n`, segmentName(id, { ...info, last: 6 })])
      expect(parseSegmentName(other)).toBeUndefined();
  });

  it("tell a snapshot's data from its manifest", () => {
    const parsed = snapshot(3, { kind: "base" }).map(({ name }) => parseSnapshotName(name));
    expect(parsed).toEqual([expect.objectContaining({ index: 3, kind: "base", timeMs: 3000 }), undefined]);
  });
});

describe("listings", () => {
  it("ignore foreign folders, and refuse a newer format", async () => {
    expect(await list("v1/notes/a")).toEqual([id]);
    expect(await list("v2/notes/a")).toEqual([id]);
    await expect(list(`v2/${id}/a`)).rejects.toThrow("use a newer litectl");
  });

  it("skip the segments that end before an index", async () => {
    const { store } = new NameStore(segment(1, 9), segment(10, 10), segment(8, 100));
    const { segments } = await readTimeline(store, id, { fromIndex: () => 10, signal });
    expect(segments.map(({ last }) => last)).toEqual([100, 10]);
  });
});

describe("surveyTimeline", () => {
  it("joins the snapshots of one chain into one span", async () => {
    const timeline = await timelineOf(snapshot(10), segment(5, 20), snapshot(15), segment(18, 30));
    expect(survey(timeline)).toEqual(["10-30"]);
  });

  it.each([
    ["base", /^warning: the backup has a gap between revision 20 .* and revision 30 /],
    ["periodic", /^error: the object with log entries 21 to 30 is missing/],
  ] as const)("reports absent entries before a %s snapshot", async (kind, finding) => {
    const timeline = await timelineOf(snapshot(10), segment(11, 20), snapshot(30, { kind }));
    expect(survey(timeline)).toEqual(["10-20", "30-30", matching(finding)]);
  });

  it("warns of segments whose snapshot is gone", async () => {
    const timeline = await timelineOf(segment(11, 20), snapshot(20), segment(21, 30));
    expect(survey(timeline)).toEqual(["20-30", matching(/^warning: the segments before revision 20 .* was deleted/)]);
  });

  it("reports an object with the wrong size once", async () => {
    const short = segment(11, 20).map((each) => ({ ...each, sizeBytes: 99 }));
    expect(survey(await timelineOf(snapshot(10), short))).toEqual([
      "10-10",
      matching(/^error: .* 99 bytes instead of 100$/),
    ]);
  });

  it("reports a missing manifest as an error only if restore points depend on it", async () => {
    const [data, log] = [snapshot(10).slice(0, 1), segment(11, 20)];
    expect(survey({ ...(await timelineOf(data, log, snapshot(20))), startIndex: 10 })).toEqual([
      "20-20",
      matching(/^error: the manifest of.*did not finish$/),
    ]);
    expect(survey(await timelineOf(snapshot(10), data, log))).toEqual([
      "10-20",
      matching(/^warning: the manifest of.*; no restore point needs it$/),
    ]);
  });

  it("blames a gap only on the unfinished snapshots that would have shortened it", async () => {
    const [within, later] = [snapshot(20).slice(0, 1), snapshot(40).slice(0, 1)];
    const [, , gap] = survey(await timelineOf(snapshot(10), within, segment(21, 30), snapshot(30), later));
    expect(gap).toContain(within[0]?.name);
    expect(gap).not.toContain(later[0]?.name);
  });

  it("reports foreign objects, and a timeline without a snapshot", async () => {
    expect(survey(await timelineOf(segment(1, 2), object(`v1/${id}/log/x`)))).toEqual([
      "error: the timeline has no complete snapshot",
      `warning: v1/${id}/log/x is not a backup object`,
    ]);
  });
});

describe("retention", () => {
  it.each([
    [50, 45, undefined],
    [50, 31, 10],
    [50, 30, 20],
    // The member's clock is far ahead of the store's.
    [9000, 25, 20],
  ])("at second %i, with a period of %i s, needs snapshot %s", async (now, period, index) => {
    expect(oldestNeeded(await chain().read(), { nowMs: now * 1000, retentionMs: period * 1000 })?.index).toBe(index);
  });

  it("deletes the manifest, the data and then the segments, and keeps a segment that reaches past the snapshot", async () => {
    const names = chain();
    const listing = await names.read();
    const needed = listing.snapshots[1] as Timeline["snapshots"][number];
    expect(await deleteBefore(needed, { store: names.store, timeline: id, listing, signal })).toBe(3);
    expect(names.deleted.map((name) => /(json|db\.gz|log\.br)$/.exec(name)?.[0])).toEqual(["json", "db.gz", "log.br"]);
    expect(survey(await names.read())).toEqual(["20-50"]);
  });

  it("deletes up to a locked snapshot, and leaves that snapshot's chain whole", async () => {
    const names = chain();
    const listing = await names.read();
    const remove = names.delete.bind(names);
    vi.spyOn(names, "delete").mockImplementation(async (batch) => {
      if (batch.includes(listing.snapshots[1]!.manifestName)) throw new StoreError("locked", "locked");
      await remove(batch);
    });
    expect(await deleteBefore(listing.snapshots[2]!, { store: names.store, timeline: id, listing, signal })).toBe(3);
    expect(survey(await names.read())).toEqual(["20-50"]);
  });

  it("leaves one marker of the new start, also if the store was full", async () => {
    const names = chain();
    for (const startIndex of [20, 50]) {
      const listing = await names.read();
      await deleteBefore(listing.snapshots[1]!, { store: names.store, timeline: id, listing, signal });
      expect(await names.read()).toMatchObject({ startIndex, snapshots: { 0: { index: startIndex } } });
      vi.spyOn(names, "put").mockRejectedValueOnce(new StoreError("refused", "no space left"));
    }
    expect(names.objects.filter(({ name }) => name.includes("/start/"))).toHaveLength(1);
  });
});
