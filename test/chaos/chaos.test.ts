/**
 * Chaos test: members run as real processes behind breakable links. A nemesis kills, pauses, partitions and slows them while clients write,
 * read, watch and hold leases. Afterwards the recorded history is checked against every guarantee.
 *
 * LITECD_TEST_SERVER=etcd runs it against a real etcd, to validate the test itself. With LITECD_TEST_PROXY=1, clients connect through gRPC
 * proxies, which are also killed. A failing run saves its history to a file.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { isNightly, isProxied, onlyServer, repeatCommand, seedOfRun } from "../support/settings.js";
import { compiler } from "../support/slow-disk.js";
import { type ChaosReport, runChaos } from "./run.js";

/** Total duration of the three-member and five-member runs, excluding verification. */
const minutes = isNightly ? 10 : 0.5;
const program = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : litecd;
/** `Links` reads this file to find out which process opened a connection. */
const skipReason = existsSync("/proc/net/tcp") ? undefined : "the links between members need Linux";
const verificationMsMax = 120_000;
/** Slow-disk faults need a C compiler. CI has one; elsewhere they are skipped if it is missing. Not used with etcd. */
const slowDisk =
  program === litecd && (process.env["CI"] === "true" || spawnSync(compiler, ["--version"]).status === 0);

/** JSON replacer for bigint and Infinity. */
function jsonReplacer(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  return value === Infinity ? "never" : value;
}

async function saveReport(report: ChaosReport, size: number, seed: number): Promise<string> {
  const path = join(tmpdir(), `litecd-chaos-${size}-${seed}.json`);
  await writeFile(path, JSON.stringify({ ...report, tally: Object.fromEntries(report.tally) }, jsonReplacer));
  return path;
}

describe.skipIf(skipReason !== undefined)("a cluster under member and network faults", () => {
  const forMs = (minutes * 60_000) / 2;
  it.each([3, 5])(
    `upholds every guarantee with %i members (${minutes} minutes in total)`,
    async (size) => {
      const seed = seedOfRun(size === 3 ? 0 : 1);
      const report = await runChaos({ program, size, seed, forMs, slowDisk, proxies: isProxied });
      const { violations, evidence, tally, revision } = report;
      const reproduce = repeatCommand("test/chaos/chaos");
      console.log(
        `${size} members: ${[...tally].map(([kind, count]) => `${count} ${kind}`).join(", ")}; ${evidence.operations.length} operations, ` +
          `${revision} revisions, ${evidence.sessions.length} watches, ${evidence.leases.length} leases; ${reproduce}`,
      );
      if (violations.length > 0) {
        const reportPath = await saveReport(report, size, seed);
        throw new Error(
          `${violations.length} violations:\n${violations.slice(0, 12).join("\n")}\nTo reproduce: ${reproduce}\nFull report: ${reportPath}`,
        );
      }
      // An empty store has revision 1.
      expect(revision).toBeGreaterThan(1);
      expect(evidence.leases.length).toBeGreaterThan(0);
    },
    forMs + verificationMsMax,
  );
});
