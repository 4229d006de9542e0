/** Restores from chains that a real state machine wrote: exact states, times, overlaps, and failures that leave nothing behind. */
import { randomBytes } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { describe, expect, it } from "vitest";
import { encodeEntries } from "../../../../src/backup/format/segment.js";
import { errorMessage } from "../../../../src/base/error-values.js";
import {
  type BackupProgress,
  restoreBackupToDirectory,
  restoreBackupToFile,
} from "../../../../src/server/offline/index.js";
import { checkStateFile } from "../../../../src/server/state/file/inspect-state-file.js";
import { startMs } from "../../../support/backup/backup-writer.js";
import { noSmallDisk, SmallDisk } from "../../../support/files/small-disk.js";
import { atMs, atRevision, BackupFixture, describeState, latest, writeChain } from "./backup-fixture.js";

const memberIn = (dataDir: string) => ({
  dataDir,
  walDir: undefined,
  name: "m",
  clusterToken: "",
  initialCluster: [{ name: "m", peerUrls: ["http://localhost:2380"] }],
});

describe("a restore", () => {
  it("reproduces the state at every revision, with leases, users, members and times", async () => {
    using backup = await BackupFixture.create();
    const { states } = await writeChain(backup.writer);
    expect([...states.keys()]).toEqual([2, 3, 4, 5, 6, 7, 8, 9]);
    for (const [revision, state] of states)
      expect(await backup.restore(atRevision(revision))).toMatchObject({ revision, state, warnings: [] });
    expect(await backup.restore()).toMatchObject({
      timeMs: startMs + 7000,
      hashes: 2,
      isAtRevision: true,
      state: { keys: ["a=2", "c=1", "leased=2", "z=1"], leases: [8], members: [1, 2] },
    });
    expect(backup.leftovers()).toEqual([]);
  });

  it("skips overlapping entries, and stops at a revision within a long segment", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    await writer.newLeader().mark(0).snapshot("base");
    for (let at = 0; at < 1200; at++) {
      writer.put(`k${at % 7}`, String(at));
      if (at % 10 === 0 && at < 400) await writer.ship({ first: Math.max(writer.index - 14, 4) });
    }
    await writer.ship();
    expect((await backup.restore()).state).toEqual(describeState(writer.state.reader));
    expect((await backup.restore(atRevision(1100))).state.keys).toContain(`k${1098 % 7}=1098`);
  });

  it("refuses an overlapping segment from another log", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    await writer.snapshot("base");
    await writer.newLeader().put("a").put("b").ship();
    const entries = [4, 5].map((index) => ({ index, term: 3, kind: "noop" as const, data: new Uint8Array() }));
    const { name } = await writer.newLeader().ship({ first: 4, encoded: [encodeEntries(entries)] });
    await expect(backup.restore()).rejects.toThrow(`${name} does not continue log entry 4 of term 2`);
  });

  it("reports a state that differs from the recorded hash", async () => {
    using backup = await BackupFixture.create();
    await writeChain(backup.writer);
    const { revision, hash } = backup.writer.put("x").apply();
    const { name } = await backup.writer.ship({ checkpoint: { revision, hash: hash + 1 } });
    const message = `the state after ${name} has revision 10 and hash ${hash}, but the cluster recorded revision 10 and hash ${hash + 1}; the last point that can be restored is revision 9`;
    await expect(backup.restore()).rejects.toThrow(message);
    expect((await backup.verify()).findings).toEqual([
      { severity: "error", message: expect.stringContaining(message) },
    ]);
  });

  it("refuses a snapshot whose content differs from its name", async () => {
    using backup = await BackupFixture.create();
    const { name } = await backup.writer.put("a").snapshot("base", { revision: 3 });
    await expect(backup.restore()).rejects.toThrow(`${name} is damaged: its revision is 2`);
  });

  it("fails if the segments end before the revision", async () => {
    using backup = await BackupFixture.create();
    await backup.writer.snapshot("base");
    await backup.writer.put("a").ship({ checkpoint: undefined });
    await expect(backup.restore(atRevision(3))).rejects.toThrow("the last point that can be restored is revision 2");
  });

  it("asks for a newer litectl if an entry has an unknown field", async () => {
    using backup = await BackupFixture.create();
    await backup.writer.snapshot("base");
    const entry = { index: 2, term: 1, kind: "command", data: Uint8Array.of(0xf8, 0x7f, 1) } as const;
    const { name } = await backup.writer.put("a").ship({ encoded: [encodeEntries([entry])] });
    await expect(backup.restore()).rejects.toThrow(`${name} was written by a newer litecd: use a newer litectl`);
  });

  it.each<BackupProgress["step"]>(["download", "check", "replay", "finish"])(
    "leaves nothing if it is aborted at %s",
    async (at) => {
      using backup = await BackupFixture.create();
      await writeChain(backup.writer);
      const request = () => {
        const stop = new AbortController();
        const onProgress = ({ step }: BackupProgress) => (step === at ? stop.abort(new Error("stopped")) : undefined);
        return { ...backup.request(latest, { signal: stop.signal, onProgress }), bump: () => 5n };
      };
      await expect(restoreBackupToDirectory(request(), memberIn(backup.path("a/b")))).rejects.toThrow("stopped");
      await expect(restoreBackupToFile(request(), backup.path("out.db"))).rejects.toThrow("stopped");
      expect(backup.leftovers()).toEqual([]);
    },
  );

  it.skipIf(noSmallDisk !== undefined).each(["file", "directory"])(
    "to a %s reports a full disk at any step, and leaves nothing on it",
    async (kind) => {
      using backup = await BackupFixture.create();
      await backup.writer.snapshot("base");
      await backup.writer.put("large", randomBytes(300_000)).ship();
      const disk = new SmallDisk(backup.path("small"), 2);
      try {
        const [request, out] = [{ ...backup.request(), bump: () => 10n }, backup.path("small/out")];
        const restore = () =>
          kind === "file" ? restoreBackupToFile(request, out) : restoreBackupToDirectory(request, memberIn(out));
        disk.fill(0);
        let freeBytes = 0;
        for (; freeBytes < 1_000_000; freeBytes += 8192) {
          disk.release(freeBytes);
          const before = disk.freeBytes;
          const failure = await restore().then(() => undefined, errorMessage);
          if (failure === undefined) break;
          expect(failure).toMatch(/^(the disk of \S+ is full|not enough disk space)/);
          expect([readdirSync(disk.path, { recursive: true }), disk.freeBytes]).toEqual([["filler"], before]);
        }
        expect(freeBytes).toBeGreaterThan(300_000);
        disk.release(1_000_000);
        const restored = checkStateFile(kind === "file" ? out : `${out}/member/state-1.db`);
        expect(restored).toMatchObject({ kind: "intact", facts: { revision: 12 } });
      } finally {
        disk.remove();
      }
    },
  );

  it("creates private files", async () => {
    using backup = await BackupFixture.create();
    await writeChain(backup.writer);
    const request = { ...backup.request(), bump: () => 0n };
    await restoreBackupToFile(request, backup.path("out.db"));
    await restoreBackupToDirectory(request, memberIn(backup.path("data")));
    const modes = ["out.db", "data", "data/member/state-1.db"].map((name) => statSync(backup.path(name)).mode & 0o777);
    expect(modes).toEqual([0o600, 0o700, 0o600]);
  });
});

describe("a restore to a time", () => {
  it("reaches the revision that the cluster reports for that time", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    await writer.newLeader().mark(0).put("a").snapshot("base");
    await writer.mark(1200).put("a").mark(1700).put("a").ship();
    // These writes get the time of the next mark, two segments later.
    await writer.put("a").newLeader().put("b").ship();
    await writer.put("b").ship();
    await writer.put("b").mark(3500).put("c").undatedMark().put("d").ship();
    // This leader's clock lags by a second.
    await writer.mark(6000).put("e").newLeader().mark(5000).put("f").newLeader().snapshot("periodic");
    await writer.put("g").mark(8000).put("h").ship();
    const times = [0, 1199, 1200, 1699, 1700, 3499, 3500, 5500, 6000, 7999, 8000].map((ms) => [ms, 1] as const);
    for (const [offsetMs, lengthMs] of [...times, ...[1000, 2000, 3000, 8000].map((ms) => [ms, 1000] as const)]) {
      const seconds = Math.floor((startMs + offsetMs) / 1000);
      const { revision, isDoubtful } = writer.state.reader.revisionAt(
        seconds,
        lengthMs === 1 ? offsetMs % 1000 : undefined,
      );
      const restored = await backup.restore(atMs(offsetMs, lengthMs));
      expect([offsetMs, restored.revision, restored.warnings.length > 0]).toEqual([offsetMs, revision, isDoubtful]);
    }
  });

  it.each([false, true])(
    "warns if it stops at a clock that was ahead (corrected in a later segment: %s)",
    async (isLater) => {
      using backup = await BackupFixture.create();
      const { writer } = backup;
      await writer.newLeader().mark(0).snapshot("base");
      writer.mark(1000).put("a").mark(900_000).put("b");
      if (isLater) await writer.ship();
      await writer.mark(20_000).put("c").ship();
      expect(writer.state.reader.revisionAt(startMs / 1000 + 10, 0)).toMatchObject({ revision: 2, isDoubtful: true });
      const warnings = [expect.stringContaining("no reliable time")];
      expect(await backup.restore(atMs(10_000))).toMatchObject({ revision: 2, warnings, doubts: warnings });
      expect(await backup.restore(atMs(500))).toMatchObject({ revision: 1, warnings: [] });
    },
  );

  it("does not trust the time of a snapshot that was taken while the clock was set back", async () => {
    using backup = await BackupFixture.create();
    const { writer } = backup;
    const base = await writer.newLeader().mark(0).snapshot("base");
    await writer.mark(1000).put("a").undatedMark().put("mistake").ship();
    await writer.snapshot("periodic");
    await writer.mark(9000).put("b").ship();
    expect((await backup.restore(atMs(2000))).state.keys).toEqual(["a=v"]);
    backup.damage(base.name, "flipped");
    expect((await backup.restore(atMs(2000))).warnings.join()).toContain("may be later than the requested");
  });

  it.each(["snapshot", "snapshot and log"])(
    "uses a doubtful snapshot if a retired key encrypted the older %s",
    async (old) => {
      using backup = await BackupFixture.create({ isEncrypted: true });
      const { writer } = backup;
      const identity = await generateIdentity();
      const newKey = { recipients: [await identityToRecipient(identity)] };
      await writer.newLeader().mark(0).snapshot("base");
      if (old === "snapshot") Object.assign(writer.options, newKey);
      await writer.mark(1000).put("a").newLeader().ship();
      Object.assign(writer.options, newKey);
      await writer.snapshot("periodic");
      await writer.mark(9000).put("b").ship();
      const { state, warnings } = await backup.restore(atMs(2000), { identities: [identity] });
      expect(state.keys).toEqual(["a=v"]);
      expect(warnings.join()).toContain("may be later than the requested");
    },
  );

  it("names the nearest snapshot of the agent after a fall, and the damaged one that is needed", async () => {
    using backup = await BackupFixture.create({ timeline: "agent-00000000000000c1" });
    const names: string[] = [];
    for (const [at, revision] of [1, 7, 2].entries())
      names.push((await backup.writer.snapshot("base", { index: 0, term: 0, revision, timeMs: startMs + at })).name);
    await expect(backup.restore(atRevision(8))).rejects.toThrow(/fell from 7 to 2.*can be restored is revision 7 /);
    for (const name of names.slice(1)) backup.damage(name, "truncated");
    await expect(backup.restore()).rejects.toThrow(names[2]);
  });

  it("refuses a time that the clock passed twice within one segment", async () => {
    using backup = await BackupFixture.create();
    await backup.writer.newLeader().mark(0).snapshot("base");
    await backup.writer.mark(20_000).put("a").mark(5000).put("b").ship();
    await expect(backup.restore(atMs(10_000))).rejects.toThrow("is ambiguous");
    expect((await backup.restore(atMs(4000))).revision).toBe(1);
  });
});
