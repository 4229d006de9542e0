/** Types the first guide with an etcd where it says litecd: the same commands have to show the same. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { Desk } from "./desk.js";
import { Names, type Step, stepsIn } from "./transcript.js";

const guide = readFileSync(new URL("../../docs/guides/first-ten-minutes.md", import.meta.url), "utf8");

/**
 * Without what etcd 3.5 does not tell: its version with a snapshot, the revision of a hash, and when keys were changed. What has just come
 * in has the time at which it was seen.
 */
function toldByEtcd(step: Step): Step {
  const isPast = step.typed?.includes(" watch ") === true;
  const shown = step.shown
    .replace(/Server version .*\n|(?<=kB, )3\..*/, "")
    .replace(/^\d+ \w+ \d\d:\d\d:\d\d: (.*), revision (\d+)$/gm, "revision $2: $1")
    .replace(/^(\d\d:\d\d:\d\d {2})(?=revision)/gm, isPast ? "" : "seen $1");
  return { ...step, shown: step.typed?.startsWith("litectl endpoint hashkv") ? shown.replace(/\d+$/m, "0") : shown };
}

it("the first ten minutes go the same way with an etcd", { timeout: 300_000 }, async () => {
  const etcd = join(realEtcdDirectory, "etcd");
  await using desk = await Desk.create({
    name: "litecd",
    command: process.execPath,
    args: [fileURLToPath(new URL("dev-etcd.mjs", import.meta.url)), etcd],
  });
  const steps = stepsIn(guide).map(toldByEtcd);
  expect(steps.length).toBeGreaterThan(10);
  await desk.play(steps, new Names());
});
