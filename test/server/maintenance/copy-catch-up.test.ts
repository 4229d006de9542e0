/** How a defragmentation's copy catches up with a member under a sustained load. Time is simulated. */
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { status } from "../../../proto/status.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { CopyCatchUp } from "../../../src/server/maintenance/copy-catch-up.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { RunnerCallbacks } from "../../../src/server/replica/runner-callbacks.js";
import { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import type { CopyPace } from "../../../src/server/state/types.js";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const copySeconds = 20;

interface Load {
  /** The entries that the member applies while it is not paused. */
  readonly perMs: number;
  /** The entries that the copy merges while it is throttled. */
  readonly mergedPerMs?: number;
  /** The entries that the copy applies while the member is paused. */
  readonly pausedPerMs?: number;
  readonly entryBytes?: number;
  /** Delays the first step. */
  readonly stallMs?: number;
}

/** Starts the catch-up of a copy that took `copySeconds`. */
function start({ perMs, mergedPerMs = 20, pausedPerMs = 10, entryBytes = 100, stallMs = 0 }: Load) {
  const entry: Entry = { index: 0, term: 1, kind: "command", data: new Uint8Array(entryBytes) };
  const appliedPerMs = { throttled: 4, unthrottled: 20, paused: pausedPerMs };
  const member = { appliedIndex: perMs * copySeconds * 1000, isPaused: false, pausesMs: [] as number[] };
  const copy = { index: 0, mergedIndex: 0, paces: [] as CopyPace[], failure: undefined as ExportFailed | undefined };
  const startedMs = Date.now();
  const callbacks = new RunnerCallbacks();
  setInterval(() => (member.appliedIndex += member.isPaused ? 0 : perMs), 1);
  const work = (pace: CopyPace, durationMs: number, done: (failure: ExportFailed | undefined) => void): void => {
    setTimeout(() => done(copy.failure), durationMs + (copy.paces.length === 0 ? stallMs : 0));
    copy.paces.push(pace);
  };
  const catchUp = new CopyCatchUp(
    {
      core: {
        get appliedIndex() {
          return Math.floor(member.appliedIndex);
        },
        firstIndex: 1,
        entries: ({ from, to }) => {
          expect(from).toBe(copy.index + 1);
          return Array.from({ length: to - from + 1 }, () => entry);
        },
      },
      state: {
        applyToCopy: ({ entries, pace }, done) => {
          copy.index += entries.length;
          work(pace, entries.length / appliedPerMs[pace], done);
        },
        syncCopy: (pace, done) => {
          const entries = pace === "paused" ? 0 : copy.index - copy.mergedIndex;
          copy.mergedIndex += entries;
          work(pace, 1 + entries / (pace === "throttled" ? mergedPerMs : 100), done);
        },
      },
      retainedLog: { neededAfter: 0, read: vi.fn() },
      clock: { after: (ms, callback) => systemClock.after(ms, callback), monotonicMs: () => Date.now() },
      callbacks,
      pauseApplying: async () => {
        expect(member.isPaused).toBe(false);
        member.isPaused = true;
        const pausedMs = Date.now();
        return () => {
          member.isPaused = false;
          member.pausesMs.push(Date.now() - pausedMs);
        };
      },
    },
    "state-2.db",
    0,
  );
  const ended = vi.fn();
  void catchUp.run().then((pause) => {
    ended({ missing: member.appliedIndex - copy.index, isPaused: member.isPaused });
    pause.resume();
  }, ended);
  /** Advances the time until `isReached` or the end of the catch-up, but for at most five times the duration of the copy. */
  const run = async (isReached = (): boolean => false): Promise<void> => {
    while (!isReached() && ended.mock.calls.length === 0 && Date.now() - startedMs < 5 * copySeconds * 1000) {
      await vi.advanceTimersByTimeAsync(100);
    }
  };
  return { member, copy, callbacks, ended, run };
}

it.each<[string, Load, CopyPace[], boolean]>([
  ["a light load", { perMs: 1 }, ["throttled", "paused"], false],
  ["a light load and a short stall", { perMs: 1, stallMs: 1500 }, ["throttled", "paused"], false],
  ["a load that the throttled copy barely outruns", { perMs: 3 }, ["throttled", "unthrottled", "paused"], false],
  ["a load that is faster than the throttled copy", { perMs: 6 }, ["throttled", "unthrottled", "paused"], false],
  [
    "a load as fast as the throttled merge",
    { perMs: 1, mergedPerMs: 1 },
    ["throttled", "unthrottled", "paused"],
    false,
  ],
  ["a load that is faster than the unthrottled copy", { perMs: 22 }, ["throttled", "unthrottled", "paused"], true],
])("finishes under %s", async (_, load, paces, isMemberLimited) => {
  const { member, copy, ended, run } = start(load);
  await run();
  expect(ended.mock.calls).toEqual([[{ missing: 0, isPaused: true }]]);
  expect([...new Set(copy.paces)]).toEqual(paces);
  expect(member.pausesMs.length > 1).toBe(isMemberLimited);
  // Under the highest load, the first attempt at the final pause is too short.
  expect(Math.max(...member.pausesMs)).toBeLessThanOrEqual(isMemberLimited ? 80 : 40);
  expect(copy.index - copy.mergedIndex).toBeLessThan(2000);
});

it.each([
  [100, "throttled"],
  [100_000, "unthrottled"],
])("tolerates about one step of arrivals: with entries of %i bytes, a stall leaves it %s", async (entryBytes, pace) => {
  // 800 entries are missing at first, and 800 more arrive during the stall.
  const { copy, run } = start({ perMs: 0.04, stallMs: 20_000, entryBytes });
  await run(() => copy.paces.length > 1);
  expect(copy.paces.slice(0, 2)).toEqual(["throttled", pace]);
});

it("limits the final pause to about a second, even if the copy cannot catch up in that time", async () => {
  const { member, ended, run } = start({ perMs: 12, pausedPerMs: 0.1 });
  await run(() => member.pausesMs.filter((ms) => ms >= 1000).length === 10);
  expect([Math.max(...member.pausesMs), ended.mock.calls]).toEqual([1000, []]);
});

it.each(["fails", "is stopped"])("resumes a limited member if the copy %s", async (event) => {
  const { member, copy, callbacks, ended, run } = start({ perMs: 22 });
  await run(() => member.pausesMs.length > 3 && member.isPaused);
  if (event === "fails") copy.failure = new ExportFailed("no space");
  else callbacks.close();
  await run();
  const message = event === "fails" ? expect.stringContaining("no space") : status.Stopped.message;
  expect(ended.mock.calls).toMatchObject([[{ message }]]);
  const pauses = member.pausesMs.length;
  await vi.advanceTimersByTimeAsync(1000);
  expect([member.isPaused, member.pausesMs.length]).toEqual([false, pauses]);
});
