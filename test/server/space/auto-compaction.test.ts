/** Tests periodic and revision-based auto-compaction, and the revision history that survives restarts. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status, WireError } from "../../../proto/status.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { SpaceController, type SpaceOptions } from "../../../src/server/space/controller.js";
import { Retention } from "../../../src/server/space/policy/compaction.js";
import { RevisionHistoryFile } from "../../../src/server/space/revision-history.js";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** Polls every `stepMs` and compacts when a compaction is due. The revision equals the current time. */
function run(compaction: Retention, times: { from: number; to: number; stepMs: number }): [number, number][] {
  const runs: [number, number][] = [];
  for (let nowMs = times.from; nowMs <= times.to; nowMs += times.stepMs) {
    const target = compaction.due(nowMs, nowMs);
    if (target === undefined) continue;
    runs.push([nowMs, target]);
    compaction.compacted(target, nowMs);
  }
  return runs;
}

describe("automatic compaction", () => {
  it("never runs when it is off", () => {
    expect(new Retention({ kind: "off" }, 0).due(1e9, 1000)).toBeUndefined();
  });

  it("compacts periodically to the revision of one retention period ago, starting after the first full period", () => {
    const compaction = new Retention({ kind: "periodic", retentionMs: 2000 }, 0);
    const runs = run(compaction, { from: 0, to: 8000, stepMs: 100 });
    expect(runs).toEqual([2000, 4000, 6000, 8000].map((atMs) => [atMs, atMs - 2000]));
  });

  it("compacts once an hour when the retention is longer", () => {
    const compaction = new Retention({ kind: "periodic", retentionMs: 5 * hourMs }, 0);
    const runs = run(compaction, { from: 0, to: 8 * hourMs, stepMs: minuteMs });
    expect(runs).toEqual([5, 6, 7, 8].map((hour) => [hour * hourMs, (hour - 5) * hourMs]));
    expect(compaction.ages.samples).toHaveLength(51);
  });

  it("retries a failed compaction after a tenth of the interval", () => {
    const compaction = new Retention({ kind: "periodic", retentionMs: hourMs }, 0);
    const attempts: number[] = [];
    for (let nowMs = 0; nowMs <= 72 * minuteMs; nowMs += minuteMs) {
      if (compaction.due(nowMs, nowMs) !== undefined) attempts.push(nowMs / minuteMs);
    }
    expect(attempts).toEqual([60, 66, 72]);
  });

  it("skips a periodic run when nothing was written since the previous run", () => {
    const compaction = new Retention({ kind: "periodic", retentionMs: 2000 }, 0);
    const targets: number[] = [];
    for (let nowMs = 0; nowMs <= 10_000; nowMs += 200) {
      const target = compaction.due(nowMs, 42);
      if (target === undefined) continue;
      targets.push(target);
      compaction.compacted(target, nowMs);
    }
    expect(targets).toEqual([42]);
  });

  it("compacts all but the configured number of revisions every five minutes", () => {
    const compaction = new Retention({ kind: "revision", retentionRevisions: 100 }, 0);
    expect(compaction.due(4 * minuteMs, 500)).toBeUndefined();
    expect(compaction.due(5 * minuteMs, 90)).toBeUndefined();
    expect(compaction.due(10 * minuteMs, 500)).toBe(400);
    expect(compaction.due(14 * minuteMs, 500)).toBeUndefined();
    expect(compaction.due(15 * minuteMs, 500)).toBe(400);
    compaction.compacted(400, 15 * minuteMs);
    expect(compaction.due(20 * minuteMs, 500)).toBeUndefined();
    expect(compaction.due(25 * minuteMs, 501)).toBe(401);
  });

  it("does not count skipped revisions", () => {
    const skips = [
      { shared: 50, last: 50, next: 1e9 },
      { shared: 1e9 + 20, last: 1e9 + 20, next: 2e9 },
    ];
    const due = (retentionRevisions: number) =>
      new Retention({ kind: "revision", retentionRevisions }, 0).due(5 * minuteMs, 2e9 + 10, skips);
    expect([5, 10, 11, 30, 31, 79, 80].map(due)).toEqual([2e9 + 5, 2e9, 1e9 + 19, 1e9, 49, 1, undefined]);
  });
});

describe("a member with a retention period", () => {
  let dir: string;
  let nowMs: number;
  let wallMs: number;
  let role: "leader" | "follower";
  let compactions: bigint[];
  let failure: WireError | undefined;

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "litecd-compactor-"));
    [nowMs, wallMs, role, compactions, failure] = [0, 1e12, "leader", [], undefined];
  });

  afterEach(() => rmSync(dir, { recursive: true }));

  const revision = () => 1000 + Math.floor((wallMs - 1e12) / minuteMs);

  function compactor(revisionHistory?: RevisionHistoryFile): SpaceController {
    const core = {
      membership: {},
      get role() {
        return role;
      },
    };
    const state = { revision, skips: () => [], alarms: () => [], size: () => ({ allocatedBytes: 0, inUseBytes: 0 }) };
    const idle = { core, state, limits: {}, maintenance: {}, defragmentation: {}, lowDisk: {}, proposals: {} };
    return new SpaceController({
      ...(idle as unknown as SpaceOptions),
      clock: { monotonicMs: () => nowMs, wallMs: () => wallMs, after: () => () => undefined },
      logger: silentLogger,
      autoCompaction: { kind: "periodic", retentionMs: 3 * hourMs },
      revisionHistory,
      proposeAsLeader: async (body) => {
        if (failure !== undefined) throw failure;
        if (body.$case === "compact") compactions.push(body.value.revision);
      },
    });
  }

  async function runMinutes(member: SpaceController, minutes: number): Promise<void> {
    for (let minute = 0; minute < minutes; minute += 1) {
      member.tick(nowMs);
      // Let the proposal settle before the next minute.
      await new Promise(setImmediate);
      nowMs += minuteMs;
      wallMs += minuteMs;
    }
  }

  it("does not compact as a follower, and uses its own samples once it becomes leader", async () => {
    role = "follower";
    const member = compactor();
    await runMinutes(member, 200);
    expect(compactions).toEqual([]);
    role = "leader";
    await runMinutes(member, 10);
    expect(compactions).toHaveLength(1);
  });

  it("treats an already-compacted error as success, and retries after any other failure", async () => {
    const member = compactor();
    failure = new WireError(status.Timeout);
    await runMinutes(member, 185);
    failure = undefined;
    await runMinutes(member, 6);
    expect(compactions).toEqual([1006n]);
    failure = new WireError(status.Compacted);
    await runMinutes(member, 60);
    failure = undefined;
    await runMinutes(member, 30);
    expect(compactions).toHaveLength(1);
  });

  it("persists the age of revisions across restarts", async () => {
    for (let boot = 0; boot < 4; boot += 1) {
      const history = new RevisionHistoryFile(dir, silentLogger);
      await runMinutes(compactor(history), 60);
      await history.settled();
      // The next process starts ten minutes later, with a new monotonic clock.
      nowMs = 5;
      wallMs += 10 * minuteMs;
    }
    // The first revision becomes old enough during the third boot, and the fourth boot checks as soon as it starts.
    expect(compactions).toEqual([1000n, 1030n]);
  });

  it("discards a history file that is unreadable, and samples that are impossible", () => {
    const clock = { monotonicMs: () => 7, wallMs: () => 1000 };
    const history = new RevisionHistoryFile(dir, silentLogger);
    expect(history.read(clock, 100)).toEqual([]);
    const path = join(dir, "revision-history.json");
    writeFileSync(path, "[[1,");
    expect(history.read(clock, 100)).toEqual([]);
    writeFileSync(path, '[[900,50],"x",[950,101],[1001,60]]');
    expect(history.read(clock, 100)).toEqual([{ atMs: -93, revision: 50 }]);
  });

  it("writes at most a thousand samples, including the oldest and the newest", async () => {
    const history = new RevisionHistoryFile(dir, silentLogger);
    const samples = Array.from({ length: 5000 }, (_, at) => ({ atMs: at, revision: at }));
    history.write({ monotonicMs: () => 0, wallMs: () => 0 }, samples);
    await history.settled();
    const written = JSON.parse(readFileSync(join(dir, "revision-history.json"), "utf8")) as number[][];
    expect(written.length).toBeLessThanOrEqual(1001);
    expect([written[0], written.at(-1)]).toEqual([
      [0, 0],
      [4999, 4999],
    ]);
  });
});
