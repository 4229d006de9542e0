/** Damages each object of a small chain in turn. `verify` and `restore` must report it, and never return a wrong state. */

import { generateIdentity } from "age-encryption";
import { describe, expect, it, vi } from "vitest";
import { listSnapshots, readTimeline } from "../../../../src/backup/format/catalog.js";
import { surveyTimeline } from "../../../../src/backup/format/chains.js";
import type { Snapshot } from "../../../../src/backup/format/names.js";
import { deleteBefore, markStart } from "../../../../src/backup/format/retention.js";
import { type ObjectStore, StoreError } from "../../../../src/backup/store/types.js";
import { verifyBackup } from "../../../../src/server/offline/index.js";
import { atRevision, BackupFixture, latest, writeChain } from "./backup-fixture.js";

describe.each([false, true])("a damaged backup (encrypted: %s)", (isEncrypted) => {
  it.each(["deleted", "truncated", "flipped"] as const)("is reported for every object that is %s", async (how) => {
    using backup = await BackupFixture.create({ isEncrypted });
    const { base, periodic, segments, states } = await writeChain(backup.writer);
    // Each object, with a target that needs it. A deleted manifest is reported under the name of its data.
    const cases = [
      ...[base.name, base.manifestName].map((name) => ({ name, target: atRevision(3), data: base.name })),
      ...[periodic.name, periodic.manifestName].map((name) => ({ name, target: latest, data: periodic.name })),
      ...segments.map((name, at) => ({ name, target: at < 2 ? atRevision(5) : latest, data: undefined })),
    ];
    for (const { name, target, data } of cases) {
      using _ = backup.damage(name, how);
      const { findings, point } = await backup.verify();
      const restored = await backup.restore(target).catch((error: Error) => error.message);
      if (how === "deleted" && name === segments.at(-1)) {
        expect([findings, point?.revision, restored]).toMatchObject([[], 7, { revision: 7, state: states.get(7) }]);
        continue;
      }
      const named = how === "deleted" ? (data ?? "the object with log entries") : name;
      const severity = how === "deleted" && name.endsWith(".json") ? "warning" : "error";
      expect(findings, name).toContainEqual({ severity, message: expect.stringContaining(named) });
      const repeated = findings.filter((one) =>
        findings.some((other) => other !== one && other.message.includes(one.message)),
      );
      expect(repeated, name).toEqual([]);
      const report = expect.stringContaining(named);
      if (data === periodic.name) {
        expect(restored, name).toMatchObject({ state: states.get(9), warnings: [report] });
      } else {
        expect(restored, name).toEqual(report);
        expect(restored, name).toMatch(/the (first|last) point that can be restored is revision \d/);
      }
    }
    expect(await backup.verify()).toMatchObject({ findings: [], objects: 6, checked: 6, point: { revision: 9 } });
    expect(backup.leftovers()).toEqual([]);
  });
});

/** Returns a store that calls `before` ahead of each download. */
function observed(store: ObjectStore, before: (name: string) => unknown): ObjectStore {
  const reads: Pick<ObjectStore, "list" | "folders" | "get"> = {
    list: store.list.bind(store),
    folders: store.folders.bind(store),
    async *get(name, signal) {
      await before(name);
      yield* store.get(name, signal);
    },
  };
  return reads as ObjectStore;
}

describe("restore", () => {
  it("reports damage to the age header as damage, and not as a wrong key", async () => {
    using backup = await BackupFixture.create({ isEncrypted: true });
    const { name, sizeBytes } = await backup.writer.snapshot("base");
    using _ = backup.damage(name, "flipped", 90 / sizeBytes);
    await expect(backup.restore()).rejects.toThrow(`${name} is damaged`);
  });

  it.each(["deleted", "flipped"] as const)("names a %s snapshot if the older objects fail too", async (how) => {
    using backup = await BackupFixture.create({ isEncrypted: true });
    const { base, periodic, segments } = await writeChain(backup.writer);
    backup.damage(periodic.name, how);
    const identities = [await generateIdentity()];
    await expect(backup.restore(latest, { identities })).rejects.toThrow(new RegExp(`${base.name}.*${periodic.name}`));
    backup.damage(segments[1]!, "flipped");
    await expect(backup.restore()).rejects.toThrow(new RegExp(`${segments[1]}.*${periodic.name}.* is revision 4 `));
  });

  it("continues with an overlapping segment, without downloading the snapshot again", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    const base = await writer.snapshot("base");
    await writer.put("a").ship();
    await writer.put("b").ship();
    const { name } = await writer.put("c").ship({ first: 3 });
    await writer.put("d").ship({ first: 4 });
    using _ = backup.damage(name, "flipped");
    const downloads: string[] = [];
    const store = observed(writer.options.store, (each) => downloads.push(each));
    expect(await backup.restore(latest, { store })).toMatchObject({
      revision: 5,
      warnings: [expect.stringContaining(name)],
    });
    expect(downloads.filter((each) => each === base.name)).toHaveLength(1);
  });
});

describe("archived objects", () => {
  it("give one finding after a bounded number of reads, and only a warning once they are retrieved", async () => {
    using backup = await BackupFixture.create();
    const { store: real, timeline, signal } = backup.writer.options;
    await backup.writer.snapshot("base");
    for (let count = 0; count < 60; count++) await backup.writer.put("a").ship();
    await backup.writer.snapshot("periodic");
    let [reads, isRetrieved] = [0, false];
    const store = observed(real, (name) => {
      if (name.includes("/log/") && !isRetrieved) throw new StoreError("archived", `read ${++reads}`);
    });
    store.list = async function* (folder, options) {
      for await (const object of real.list(folder, options)) yield { ...object, isArchived: folder.endsWith("/log/") };
    };
    const findings = [{ severity: "error", message: expect.stringMatching(/is in archive storage.*and 59 more/) }];
    expect(
      await verifyBackup(backup.request(latest, { store }), { tempDir: backup.tempDir, checksAll: false }),
    ).toMatchObject({ findings });
    expect(reads).toBeLessThan(40);
    expect(surveyTimeline(await readTimeline(store, timeline, { signal }))).toMatchObject({ findings });
    await expect(backup.restore(atRevision(9), { store })).rejects.toThrow(
      /in archive storage.*all 60 archived objects/,
    );
    isRetrieved = true;
    expect((await backup.verify({ store })).findings).toMatchObject([{ severity: "warning" }]);
  });
});

describe("verify", () => {
  it("passes wherever a retention without a marker starts or stops", async () => {
    using backup = await BackupFixture.create();
    const { base, periodic, segments } = await writeChain(backup.writer);
    await backup.writer.snapshot("periodic");
    const order = [
      base.manifestName,
      base.name,
      ...segments.slice(0, 2),
      periodic.manifestName,
      periodic.name,
      ...segments.slice(2),
    ];
    const real = backup.writer.options.store;
    for (const perListing of [1, 4]) {
      for (let start = 0; start < 6; start++) {
        const deleted: Disposable[] = [];
        const [left, store] = [[...order], observed(real, () => undefined)];
        let listings = 0;
        store.list = (folder, options) => {
          if (listings++ >= start && folder.endsWith("/log/"))
            for (const name of left.splice(0, perListing)) deleted.push(backup.damage(name, "deleted"));
          return real.list(folder, options);
        };
        for (let runs = 0; runs < 2; runs++) {
          const { findings, spans } = await verifyBackup(backup.request(latest, { store }), {
            tempDir: undefined,
            checksAll: true,
          });
          expect([findings.filter(({ severity }) => severity === "error"), spans.at(-1)?.to.revision]).toEqual([[], 9]);
        }
        for (const object of deleted) object[Symbol.dispose]();
      }
    }
  });

  it("fails if the oldest snapshot of a release that writes start markers is gone without one", async () => {
    using backup = await BackupFixture.create();
    const base = await backup.writer.snapshot("base");
    await backup.writer.put("a").ship();
    const { index } = await backup.writer.snapshot("periodic", {
      notes: { writer: { name: "m", host: "h", clientUrls: [] } },
    });
    backup.damage(base.manifestName, "deleted");
    expect((await backup.verify()).findings).toContainEqual({
      severity: "error",
      message: expect.stringContaining("not by retention"),
    });
    await markStart(index, backup.writer.options);
    expect((await backup.verify()).findings).toEqual([]);
  });

  it("only warns of an object that may not be read, once its loss is accepted", async () => {
    using backup = await BackupFixture.create();
    const { periodic, segments } = await writeChain(backup.writer);
    const { store } = backup.writer.options;
    const get = store.get.bind(store);
    vi.spyOn(store, "get").mockImplementation((name, signal) => {
      if (name === segments[0]) throw new StoreError("refused", "denied");
      return get(name, signal);
    });
    await expect(backup.verify({ store })).rejects.toThrow("denied");
    await markStart(periodic.index, backup.writer.options);
    expect((await backup.verify({ store })).findings).toEqual([
      { severity: "warning", message: expect.stringContaining("denied") },
    ]);
  });

  it("follows a retention that overtakes the trial restore twice", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    await writer.snapshot("base");
    let rounds = 0;
    const store = observed(writer.options.store, async () => {
      if (rounds++ >= 2) return;
      await writer.put("a").ship();
      await writer.snapshot("periodic");
      const listing = await listSnapshots(store, writer.options.timeline, writer.options.signal);
      await deleteBefore(listing.snapshots.at(-1) as Snapshot, { ...writer.options, listing });
    });
    expect(await backup.verify({ store })).toMatchObject({
      findings: [{ severity: "warning" }],
      point: { revision: 3 },
    });
  });

  it.each(["deleted", "flipped"] as const)("only warns of a %s object before the start marker", async (how) => {
    using backup = await BackupFixture.create();
    const { periodic, segments } = await writeChain(backup.writer);
    await markStart(periodic.index, backup.writer.options);
    backup.damage(segments[1]!, how);
    expect((await backup.verify()).findings).toMatchObject([{ severity: "warning" }]);
    expect(await backup.restore(atRevision(3))).toMatchObject({ warnings: [] });
    backup.damage(segments[2]!, how);
    expect((await backup.verify()).findings.at(-1)).toMatchObject({ severity: "error" });
  });

  it("does not report points that were stored during the check", async () => {
    using backup = await BackupFixture.create();
    const { base } = await writeChain(backup.writer);
    backup.damage(base.name, "flipped");
    let shipped: Promise<unknown> | undefined;
    const store = observed(backup.writer.options.store, () => (shipped ??= backup.writer.put("late").ship()));
    expect(await backup.verify({ store })).toMatchObject({ point: { revision: 9 }, spans: [{ to: { revision: 9 } }] });
  });

  it("reports all damaged objects, and downloads each object once", async () => {
    using backup = await BackupFixture.create();
    const { base, segments } = await writeChain(backup.writer);
    const names = [base.name, ...segments.slice(0, 2)];
    for (const name of names) backup.damage(name, "flipped");
    const downloads: string[] = [];
    const { findings } = await backup.verify({
      store: observed(backup.writer.options.store, (name) => downloads.push(name)),
    });
    expect(new Set(findings.map(({ message }) => message.split(" ")[0]))).toEqual(new Set(names));
    expect([downloads.length, new Set(downloads).size]).toEqual([8, 8]);
  });

  it.each(["with", "without"])(
    "only warns about the objects that retention deletes meanwhile, %s a trial restore",
    async (trial) => {
      using backup = await BackupFixture.create();
      await writeChain(backup.writer);
      const { options } = backup.writer;
      let expired: Promise<unknown> | undefined;
      const expire = async () => {
        await backup.writer.snapshot("periodic");
        const listing = await listSnapshots(options.store, options.timeline, options.signal);
        await deleteBefore(listing.snapshots.at(-1) as Snapshot, { ...options, listing });
      };
      const request = backup.request(latest, { store: observed(options.store, () => (expired ??= expire())) });
      const result = await verifyBackup(request, {
        tempDir: trial === "with" ? backup.tempDir : undefined,
        checksAll: true,
      });
      const warning = { severity: "warning", message: expect.stringMatching(/^\d objects expired during the check$/) };
      expect(result).toMatchObject({ findings: [warning], spans: [{ to: { revision: 9 } }] });
    },
  );
});
