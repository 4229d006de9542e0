/** Timelines into which a rolled-back or cloned member wrote a second history. No restore may mix the two. */
import { describe, expect, it } from "vitest";
import { startMarkerName } from "../../../../src/backup/format/names.js";
import { openRestoredState } from "../../../../src/server/offline/index.js";
import { BackupWriter } from "../../../support/backup/backup-writer.js";
import { noSmallDisk, SmallDisk } from "../../../support/files/small-disk.js";
import { atMs, atRevision, BackupFixture, describeState, latest, writeChain } from "./backup-fixture.js";

/** Stores the first snapshot, and returns a copy of the cluster at that point. */
async function copyOf(backup: BackupFixture): Promise<BackupWriter> {
  await backup.writer.newLeader().mark(0).snapshot("base");
  const copy = await BackupWriter.open({ path: backup.path("store"), timeline: backup.writer.options.timeline });
  return copy.newLeader().mark(0).dropLog();
}

/** Stores revisions 2 and 3 of one history. Returns a copy that has others, and has yet to ship its revisions 4 to 6. */
async function rolledBack(backup: BackupFixture): Promise<BackupWriter> {
  const copy = await copyOf(backup);
  await backup.writer.mark(1000).put("old1").put("old2").ship();
  copy.mark(2000).put("a").put("b").dropLog();
  return copy.mark(3000).put("c").mark(4000).put("d").newLeader().mark(5000).put("e");
}

const keysAt = async (backup: BackupFixture, revision: number) =>
  (await backup.restore(atRevision(revision))).state.keys.join(" ").replaceAll("=v", "");
const lastIsThree = "the last point that can be restored is revision 3 ";

describe("a spliced timeline", () => {
  it.each(["its segment", "a later segment", "a snapshot"])(
    "is refused up to the next snapshot, by the hash of %s",
    async (where) => {
      using backup = await BackupFixture.create();
      using copy = await rolledBack(backup);
      await copy.ship(where === "its segment" ? {} : { checkpoint: undefined });
      if (where === "a later segment") await copy.mark(5500).ship();
      await copy.snapshot("periodic");
      for (const target of [atRevision(4), atRevision(5), atMs(2500), atMs(3500)])
        await expect(backup.restore(target)).rejects.toThrow(lastIsThree);
      await copy.mark(6000).put("f").put("g").ship();
      const restored = await Promise.all([2, 3, 6, 7].map((revision) => keysAt(backup, revision)));
      expect(restored).toEqual(["old1", "old1 old2", "a b c d e", "a b c d e f"]);
      expect(await backup.restore(atMs(1000))).toMatchObject({ revision: 3 });
      expect(backup.leftovers()).toEqual([]);
    },
  );

  it("names a true last point for a target beyond its end", async () => {
    using backup = await BackupFixture.create();
    using copy = await rolledBack(backup);
    await copy.ship();
    for (const target of [latest, atRevision(99), atMs(99_000)])
      await expect(backup.restore(target)).rejects.toThrow(lastIsThree);
  });

  it("fails verify until the start marker has passed the splice", async () => {
    using backup = await BackupFixture.create();
    using copy = await rolledBack(backup);
    await copy.ship();
    const { index } = await copy.snapshot("periodic");
    expect(await backup.verify()).toMatchObject({
      findings: [{ severity: "error", message: expect.stringContaining(lastIsThree) }],
      spans: [{ to: { revision: 3 } }, { from: { revision: 6 } }],
    });
    const { store, timeline, signal } = copy.options;
    await store.put(startMarkerName(timeline, index), Uint8Array.of(0), signal);
    expect((await backup.verify()).findings).toEqual([]);
  });

  it("restores a revision that only the abandoned history reached", async () => {
    using backup = await BackupFixture.create();
    using copy = await copyOf(backup);
    await backup.writer.put("old1").put("old2").ship();
    await copy.mark(1000).mark(2000).dropLog().newLeader().ship();
    await copy.snapshot("periodic");
    expect(await keysAt(backup, 3)).toBe("old1 old2");
  });
});

describe("two clones", () => {
  it("with equal terms are reported, and never mixed even without a hash", async () => {
    using backup = await BackupFixture.create();
    using copy = await copyOf(backup);
    await backup.writer.put("a").ship();
    await copy.put("x").put("y").ship();
    const message = expect.stringContaining("contradict each other");
    expect(await backup.restore()).toMatchObject({ state: { keys: ["x=v", "y=v"] }, warnings: [message] });
    expect((await backup.verify()).findings).toEqual([{ severity: "error", message }]);
    await backup.writer.put("b").put("c").ship({ checkpoint: undefined });
    await expect(backup.restore()).rejects.toThrow(lastIsThree);
  });

  it("with different terms do not affect the points from the next snapshot on", async () => {
    using backup = await BackupFixture.create();
    using copy = await copyOf(backup);
    await copy.newLeader().put("x").ship();
    await backup.writer.put("a").put("b").put("c").ship();
    await backup.writer.snapshot("periodic");
    await backup.writer.put("d").ship();
    await expect(backup.restore(atRevision(2))).rejects.toThrow("contradict each other");
    expect([await keysAt(backup, 4), await keysAt(backup, 5)]).toEqual(["a b c", "a b c d"]);
    expect(await backup.verify()).toMatchObject({
      findings: [{ severity: "error" }],
      point: { revision: 5 },
      spans: [{ to: { revision: 1 } }, { from: { revision: 4 } }],
    });
  });
});

describe("the check of a point inside a segment", () => {
  it("warns while the next hash is absent or unreadable", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    await writer.snapshot("base");
    await writer.put("a").put("b").ship({ checkpoint: undefined });
    const message = expect.stringContaining("could not be checked against a recorded hash");
    expect(await backup.restore()).toMatchObject({ warnings: [message], hashes: 0 });
    expect((await backup.verify()).findings).toEqual([{ severity: "warning", message }]);
    const { name, first } = await writer.put("c").ship();
    backup.damage(name, "flipped");
    expect(await backup.restore(atRevision(2))).toMatchObject({ warnings: [expect.stringContaining(name)] });
    await writer.put("d").ship({ first });
    expect(await backup.restore(atRevision(2))).toMatchObject({ state: { keys: ["a=v"] }, warnings: [], hashes: 1 });
  });

  it.skipIf(noSmallDisk !== undefined)("works without space for a copy of the state", async () => {
    using backup = await BackupFixture.create();
    const { states } = await writeChain(backup.writer);
    const disk = new SmallDisk(backup.path("small"), 2);
    try {
      using state = await openRestoredState(backup.request(atRevision(3)), { tempDir: disk.path });
      expect([describeState(state.reader), state.point.hashes]).toEqual([states.get(3), 1]);
    } finally {
      disk.remove();
    }
  });
});
