/** When a chain gets another snapshot after the clock was set back. */
import { expect, it } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { SnapshotSchedule } from "../../../src/server/backup/snapshot-schedule.js";
import type { BackupConfig } from "../../../src/server/config/config.js";

const [early, late] = [1_000_000, 9_000_000];

it.each([
  { when: "the cluster has accepted a corrected clock", wallMs: early, toMs: early, stateMs: early, isDue: true },
  { when: "the leader does not trust its clock yet", wallMs: early, toMs: 0, stateMs: early, isDue: false },
  { when: "the state has rejected the clock", wallMs: early, toMs: early, stateMs: late, isDue: false },
  { when: "the last write is merely old", wallMs: late, toMs: early, stateMs: early, isDue: false },
  { when: "the clock is a few seconds behind", wallMs: late - 5_000, toMs: early, stateMs: early, isDue: false },
])("is due early if $when: $isDue", ({ wallMs, toMs, stateMs, isDue }) => {
  const clock = { ...systemClock, wallMs: () => wallMs, monotonicMs: () => 0 };
  const schedule = new SnapshotSchedule({ snapshotIntervalMs: 3_600_000 } as BackupConfig, clock);
  schedule.restart({ name: "snapshot", manifestName: "", index: 1, timeMs: late, sizeBytes: 1 }, 0);
  schedule.segmentStored({ last: 2, sizeBytes: 1, toMs }, stateMs);
  expect(schedule.isDue).toBe(isDue);
});

it("is due early if the clock was ahead only between two snapshots", () => {
  let wallMs = early;
  const clock = { ...systemClock, wallMs: () => wallMs, monotonicMs: () => 0 };
  const schedule = new SnapshotSchedule({ snapshotIntervalMs: 3_600_000 } as BackupConfig, clock);
  schedule.restart({ name: "snapshot", manifestName: "", index: 1, timeMs: early, sizeBytes: 1 }, 0);
  for (wallMs of [late, early]) {
    schedule.segmentStored({ last: 2, sizeBytes: 1, toMs: wallMs }, wallMs);
    expect(schedule.isDue).toBe(wallMs === early);
  }
});
