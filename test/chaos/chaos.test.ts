/**
 * Real members as processes, every link of which can break, under a nemesis that kills, pauses, cuts and slows them while
 * clients write, read, watch and hold leases; afterwards every promise is checked.
 * LITECD_TEST_SERVER=etcd runs the same against a real etcd, to check the test itself. With
 * LITECD_TEST_PROXY=1 clients go through gRPC proxies that are killed, too. A failing run keeps what it wrote down.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { etcdIn, litecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { isNightly, isProxied, onlyServer, repeatCommand, seedOr } from "../support/settings.js";
import { compiler } from "../support/slow-disk.js";
import { type ChaosReport, runChaos } from "./run.js";

/** For three and five members together; the checks come on top. */
const minutes = isNightly ? 10 : 0.5;
const seed = seedOr(1);
const program = onlyServer === "etcd" ? etcdIn(realEtcdDirectory) : litecd;
/** Who dialled whom is read from here. */
const missing = existsSync("/proc/net/tcp") ? undefined : "the links between members need Linux";
const verdictMsMax = 120_000;
/** Slow disks need a C compiler, which CI has; elsewhere this kind of fault is left out without one. A real etcd has none. */
const slowDisk =
  program === litecd && (process.env["CI"] === "true" || spawnSync(compiler, ["--version"]).status === 0);

/** What JSON has no words for. */
function plain(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  return value === Infinity ? "never" : value;
}

async function keep(report: ChaosReport, size: number): Promise<string> {
  const path = join(tmpdir(), `litecd-chaos-${size}-${seed}.json`);
  await writeFile(path, JSON.stringify({ ...report, tally: Object.fromEntries(report.tally) }, plain));
  return path;
}

describe.skipIf(missing !== undefined)("a cluster whose members and links fail", () => {
  const forMs = (minutes * 60_000) / 2;
  it.each([3, 5])(
    `of %i members keeps every promise, over ${minutes} minutes`,
    async (size) => {
      const report = await runChaos({ program, size, seed, forMs, slowDisk, proxies: isProxied });
      const { wrong, evidence, tally, revision } = report;
      const again = repeatCommand("test/chaos/chaos");
      console.log(
        `${size} members: ${[...tally].map(([kind, count]) => `${count} ${kind}`).join(", ")}; ${evidence.operations.length} operations, ` +
          `${revision} revisions, ${evidence.sessions.length} watches, ${evidence.leases.length} leases; ${again}`,
      );
      if (wrong.length > 0) {
        const kept = await keep(report, size);
        throw new Error(
          `${wrong.length} promises broken:\n${wrong.slice(0, 12).join("\n")}\nAgain: ${again}\nAll of it: ${kept}`,
        );
      }
      // An empty store has revision 1.
      expect(revision).toBeGreaterThan(1);
      expect(evidence.leases.length).toBeGreaterThan(0);
    },
    forMs + verdictMsMax,
  );
});
