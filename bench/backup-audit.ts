/**
 * Measures a leader's audits of a backup in a directory, in this process. The backup has four chains, and one put per segment.
 * LITECD_BENCH_AUDIT_SEGMENTS sets the number of segments.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "../src/runtime/clock.js";
import { silentLogger } from "../src/runtime/logger.js";
import { Auditor } from "../src/server/backup/auditor.js";
import { OpenChain } from "../src/server/backup/open-chain.js";
import type { ShipperOptions } from "../src/server/backup/types.js";
import { BackupWriter } from "../test/support/backup/backup-writer.js";
import type { Row } from "./report.js";
import { type Progress, rounds } from "./rounds.js";
import { setting } from "./settings.js";

/** As after eight hours of constant writes with the default --backup-interval. */
const [chains, segmentMs] = [4, 2000];
const segments = setting("LITECD_BENCH_AUDIT_SEGMENTS", 14_400, { min: chains, multipleOf: chains });

export async function backupAuditRows(progress: Progress): Promise<Row[]> {
  using writer = await BackupWriter.open({ path: await mkdtemp(join(tmpdir(), "audit-")) });
  progress(`audit: writing ${segments} segments`);
  for (let at = 0; at < segments; at++) {
    if (at % (segments / chains) === 0) await writer.snapshot(at === 0 ? "base" : "periodic");
    writer.mark(at * segmentMs).put(`key-${at % 100}`);
    await writer.ship();
    writer.dropLog();
  }
  const { store, timeline, signal } = writer.options;
  // The parts of a leader that an audit uses.
  const options = {
    store,
    clock: systemClock,
    logger: silentLogger,
    config: { url: store.url, retentionMs: 0 },
    replica: { status: () => ({ term: 1 }) },
    members: { retention: () => ({ longestMs: 0, isKnown: false }) },
  } as unknown as ShipperOptions;
  const samples = { first: [] as number[], later: [] as number[] };
  for (let round = 0; round < rounds; round++) {
    const auditor = new Auditor(options, Object.assign(new OpenChain(options, () => {}), { timeline }));
    for (const [name, seconds] of Object.entries(samples)) {
      const before = process.cpuUsage();
      await auditor.run(signal);
      const { user, system } = process.cpuUsage(before);
      const { result } = auditor;
      if (result?.objects !== segments || (result.loss ?? result.newestDamage) !== undefined)
        throw new Error(`unexpected result: ${JSON.stringify(result)}`);
      seconds.push((user + system) / 1e6);
      progress(`${name} audit: CPU time ${seconds.at(-1)?.toFixed(1)} s`);
    }
  }
  return Object.entries(samples).map(([name, seconds]) => ({
    name: `${name} audit of ${segments} segments: CPU time`,
    unit: "s",
    samples: [seconds],
  }));
}
