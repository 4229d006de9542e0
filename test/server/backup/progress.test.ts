/** The lag and the failures that a member reports for the backup. */
import { expect, it } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { Progress } from "../../../src/server/backup/progress.js";

const safeAt = (index: number) => ({ index, revision: 1, timeMs: 0, url: "", timeline: "", isEncrypted: false });
const failed = (seconds: number) => `${seconds} backup failed; retrying`;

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

it("logs a lasting failure once a minute, another cause sooner, and each recovery", () => {
  let nowMs = 0;
  const lines: string[] = [];
  const log = (message: string) => void lines.push(`${nowMs / 1000} ${message}`);
  const progress = new Progress(
    { ...systemClock, monotonicMs: () => nowMs },
    { ...silentLogger, warn: log, info: log },
  );
  const events = {
    0: "down",
    30: "down",
    60: "down",
    61: "denied",
    70: "denied",
    71: "",
    72: "",
    73: "down",
    74: "",
    80: "denied",
  };
  for (const [seconds, cause] of Object.entries(events)) {
    nowMs = Number(seconds) * 1000;
    if (cause === "") progress.recovered();
    else progress.failed(new Error(`cannot write s3://b/${seconds}: ${cause}`));
  }
  expect(lines).toEqual([failed(0), failed(60), failed(70), "71 backup recovered", failed(80)]);
});
