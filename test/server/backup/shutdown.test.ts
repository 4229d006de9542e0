/** A stopping member whose leader has gone looks in the store for its last entries. */
import { expect, it, vi } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { awaitBackup } from "../../../src/server/backup/shutdown.js";
import { BackupFixture } from "../offline/backup/backup-fixture.js";

it.each([
  ["no", undefined, 0],
  ["an earlier", 0, 1],
  ["the last", 1, 1],
] as const)("warns only of an incomplete chain: %s segment is missing", async (_, missing, warnings) => {
  using backup = await BackupFixture.create();
  const { writer } = backup;
  const { store, timeline, signal } = writer.options;
  const base = await writer.snapshot("base");
  const segments = [await writer.put("a").ship(), await writer.put("b").ship()] as const;
  if (missing !== undefined) await store.delete([segments[missing].name], signal);
  const [list, warn] = [vi.spyOn(store, "list"), vi.fn()];
  const member = {
    store,
    replica: { status: () => ({ appliedIndex: segments[1].last }) },
    progress: { safe: { ...base, url: store.url, timeline }, lagMs: () => 0 },
    clock: systemClock,
    logger: { warn },
  };
  // One check lists two folders, so a third listing means that the first check has ended.
  await awaitBackup(member as never, () => list.mock.calls.length < 3, signal);
  expect(warn).toHaveBeenCalledTimes(warnings);
});
