/** Runs the getting-started guide with etcd in place of litecd, and expects the same output. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { Sandbox } from "./sandbox.js";
import { parseSteps, type Step, Substitutions } from "./transcript.js";

const guide = readFileSync(new URL("../../docs/guides/first-ten-minutes.md", import.meta.url), "utf8");

/**
 * Removes the output that etcd 3.5 does not provide: the server version of a snapshot, and revision timestamps. Live watch events show
 * their arrival time instead.
 */
function adaptToEtcd(step: Step): Step {
  const isReplayed = step.input?.includes(" watch ") === true;
  const output = step.output
    .replace(/Server version .*\n/, "")
    .replace(/^\d+ \w+ \d\d:\d\d:\d\d: (.*), revision (\d+)$/gm, "revision $2: $1")
    .replace(/^(\d\d:\d\d:\d\d {2})(?=revision)/gm, isReplayed ? "" : "seen $1");
  return { ...step, output };
}

it("docs/guides/first-ten-minutes.md shows the real output with etcd", { timeout: 300_000 }, async () => {
  const etcd = join(realEtcdDirectory, "etcd");
  await using sandbox = await Sandbox.create({
    name: "litecd",
    command: process.execPath,
    args: [fileURLToPath(new URL("dev-etcd.mjs", import.meta.url)), etcd],
  });
  const steps = parseSteps(guide).map(adaptToEtcd);
  expect(steps.length).toBeGreaterThan(10);
  await sandbox.run(steps, new Substitutions());
});
