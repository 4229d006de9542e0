/**
 * Repeatedly kills the member with SIGKILL under load, and checks after each restart that no acknowledged write is lost.
 * LITECD_TEST_SERVER=etcd runs the same loop against a real etcd, to validate the test itself.
 */

import { rm } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { copyAsDiskImage } from "../support/files/disk-image.js";
import { etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { halves, isNightly, onlyServer, repeatCommand, seedOfRun } from "../support/settings.js";
import { runCrashes } from "./run.js";

const allCycles = isNightly ? 500 : 20;
const program = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : litecd;

/** Copies the data directory after the first kill, and restores that stale copy after each later kill. */
async function rollBackData(directory: string, cycle: number): Promise<void> {
  const [data, copy] = [join(directory, "data"), join(directory, "copy")];
  if (cycle === 1) return copyAsDiskImage(data, copy);
  await rm(data, { recursive: true });
  copyAsDiskImage(copy, data);
}

describe("a member that is killed under load", () => {
  it.each(halves(allCycles))(
    "loses no acknowledged write, applies none twice and never lowers its revision over $count kills with seed $seed",
    async ({ seed, count: cycles }) => {
      const reproduce = repeatCommand("test/crash/crash");
      const report = await runCrashes({ program, seed, cycles }).catch((error: unknown) => {
        throw new Error(`${error instanceof Error ? error.message : String(error)}\nTo reproduce: ${reproduce}`, {
          cause: error,
        });
      });
      console.log(
        `${report.kills} kills, ${report.revisions} revisions, slowest start ${Math.round(report.slowestStartMs)} ms; ${reproduce}`,
      );
      expect(report.kills).toBeGreaterThanOrEqual(cycles);
      expect(report.revisions).toBeGreaterThan(cycles);
    },
    180_000 + allCycles * 15_000,
  );

  it("fails the check when its data directory is rolled back to an older state", async () => {
    const run = runCrashes({ program, seed: seedOfRun(0), cycles: 2, whileDead: rollBackData });
    await expect(run).rejects.toThrow(/lost|went back|not ready|ended with/);
  });
});
