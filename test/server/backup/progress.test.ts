/** The lag that a member reports for the backup. */
import { expect, it } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { Progress } from "../../../src/server/backup/progress.js";

const safeAt = (index: number) => ({ index, revision: 1, timeMs: 0, url: "", timeline: "" });

it("is the age of the oldest unsafe entry, or the leader's lag after a restart", () => {
  let nowMs = 0;
  const progress = new Progress({ ...systemClock, monotonicMs: () => nowMs }, silentLogger);
  progress.sample(10);
  nowMs = 1000;
  progress.sample(20);
  nowMs = 3000;
  progress.adoptLag(500);
  expect(progress.lagMs()).toBe(3000);
  progress.adoptLag(60_000);
  expect(progress.lagMs()).toBe(60_000);
  progress.safe = safeAt(10);
  expect(progress.lagMs()).toBe(2000);
  progress.safe = safeAt(20);
  expect(progress.lagMs()).toBe(0);
});
