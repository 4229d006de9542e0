/** The work that a start after a crash leaves to the background, and does at once on a disk that is short of space. Needs `dist`. */
import { cpSync, mkdirSync, readdirSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { closeDurable, prepareDurable } from "../../../src/server/member/data-directory.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import {
  appendAndApply,
  close,
  newClusterBootstrap,
  newDirectory,
  openDurable,
  puts,
} from "../workers/runner-fixture.js";

/** Returns a new directory on a tmpfs, which uses memory only for its contents. */
function directoryOn(diskMebibytes: number): string {
  const directory = newDirectory();
  const disk = new SmallDisk(directory.dir, diskMebibytes);
  onTestFinished(() => {
    disk.remove();
    directory.remove();
  });
  const dir = join(directory.dir, "member");
  mkdirSync(dir);
  return dir;
}

describe.skipIf(noSmallDisk !== undefined).each([
  { diskMebibytes: 4096, isDeferred: true },
  { diskMebibytes: 1024, isDeferred: false },
])("a start after a crash on a disk of $diskMebibytes MiB (needs root)", ({ diskMebibytes, isDeferred }) => {
  it("truncates a long WAL", async () => {
    const [crashed, dir, onFatal] = [newDirectory(), directoryOn(diskMebibytes), vi.fn()];
    onTestFinished(() => crashed.remove());
    // Nothing checkpoints an inline state without ticks, so the copied files are consistent.
    const before = await openDurable({ mode: "inline", dir: crashed.dir, onFatal });
    await appendAndApply(before, puts(2, 100, 100_000));
    cpSync(crashed.dir, dir, { recursive: true });
    await close(before);

    const after = await openDurable({ mode: "threaded", dir, onFatal });
    onTestFinished(() => close(after));
    expect(after.state.walBytes() > 10e6).toBe(isDeferred);
    expect(after.state.reader.changesSince(0, 1000)).toHaveLength(100);
    await expect.poll(() => after.state.walBytes()).toBe(0);
    expect(statSync(join(dir, after.state.file)).size).toBeGreaterThan(10e6);
    expect(onFatal).not.toHaveBeenCalled();
  });

  it("deletes the copy of an interrupted defragmentation", async () => {
    const [dir, onFatal, warn] = [directoryOn(diskMebibytes), vi.fn(), vi.fn()];
    const sizes = { "state-2.db": 100e6, "state-2.db-wal": 90e6, "state-2.db-shm": 1000, "removed-1.tmp": 80e6 };
    const options = { dir, unsafeNoFsync: true, clock: systemClock, observer: undefined, onFatal };
    await closeDurable(await prepareDurable("inline").open({ ...options, bootstrap: newClusterBootstrap }));
    for (const [name, bytes] of Object.entries(sizes)) {
      writeFileSync(join(dir, name), "");
      truncateSync(join(dir, name), bytes);
    }
    const leftovers = () => readdirSync(dir).filter((name) => /^(state-2|removed)/.test(name));

    await closeDurable(await prepareDurable("inline").open({ ...options, bootstrap: undefined }));
    expect(leftovers()).toEqual(isDeferred ? ["removed-1.tmp", "removed-2.tmp", "removed-3.tmp"] : ["removed-1.tmp"]);
    await snapshotFilesIn(dir, { warn }).settled();
    expect([leftovers(), warn.mock.calls, onFatal.mock.calls]).toEqual([[], [], []]);
  });
});
