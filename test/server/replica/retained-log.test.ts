/** Which log compactions reach raft.db while a defragmentation or the backup needs entries. */
import { expect, it, vi } from "vitest";
import type { LogBatch } from "../../../src/server/raft-log/types.js";
import { RetainedLog } from "../../../src/server/replica/retained-log.js";

const membership = { voters: [1n], learners: [] };

/** For the backup, each append counts as 200 bytes. The limit for a defragmentation is four times `logBytesMax`. */
function setUp(logBytesMax = 250, loaded = { firstIndex: 1, lastIndex: 0, logBytes: 0 }) {
  const written: LogBatch[] = [];
  const log = new RetainedLog(
    { append: (batch) => written.push(batch), read: (_range, done) => done([]) },
    loaded,
    logBytesMax,
  );
  /** Appends 100 bytes, and returns the index up to which raft.db is compacted with them. */
  const append = (to?: number, more: Partial<LogBatch> = {}): number | undefined => {
    const entries = [{ index: 1, term: 1, kind: "command", data: new Uint8Array(100) } as const];
    const compact = to === undefined ? undefined : { to, membership };
    log.append(
      { hardState: undefined, truncateFrom: undefined, install: undefined, entries, compact, ...more },
      vi.fn(),
    );
    return written.at(-1)?.compact?.to;
  };
  const has = (from: number): boolean => {
    const done = vi.fn();
    log.read({ from, to: from, bytesMax: 1 }, done);
    return done.mock.calls[0]?.[0] !== undefined;
  };
  return { log, append, has };
}

it("defers compactions of needed entries, and then writes one per batch", () => {
  const { log, append } = setUp();
  expect(append(5)).toBe(5);
  log.neededAfter = 10;
  expect([append(10), append(11), append(20), append(30)]).toEqual([10, undefined, undefined, undefined]);
  log.neededAfter = 19;
  expect([append(), append()]).toEqual([11, undefined]);
  log.neededAfter = undefined;
  expect([append(40), append(), append(), append()]).toEqual([20, 30, 40, undefined]);
});

it("discards needed entries at the size limit, and reports them as missing", () => {
  const { log, append, has } = setUp(75);
  log.neededAfter = 10;
  expect([append(20), append(), append(), has(11)]).toEqual([undefined, undefined, undefined, true]);
  expect([append(), has(20), has(21)]).toEqual([20, false, true]);
});

it("forgets deferred compactions when a snapshot replaces the log", () => {
  const { log, append, has } = setUp();
  log.neededAfter = 10;
  append(20);
  log.neededAfter = undefined;
  const install = { index: 50, term: 1, membership, file: "state-2.db" };
  expect([append(undefined, { install, entries: [] }), append()]).toEqual([undefined, undefined]);
  expect([has(50), has(51)]).toEqual([false, true]);
});

it("retains entries for the backup within the backup's own limit", () => {
  const { log, append } = setUp(1);
  log.backup = { after: 10, bytesMax: 400 };
  expect([append(10), append(20), append(), append()]).toEqual([10, undefined, undefined, 20]);
  expect(append(30)).toBeUndefined();
  log.backup = { after: 30, bytesMax: 400 };
  expect(append()).toBe(30);
});

it("counts the entries that were retained before a restart toward the limit", () => {
  const { log, append, has } = setUp(1000, { firstIndex: 11, lastIndex: 20, logBytes: 700 });
  log.backup = { after: 10, bytesMax: 1000 };
  expect([has(10), has(11)]).toEqual([false, true]);
  expect([append(15), append()]).toEqual([undefined, 15]);
});
