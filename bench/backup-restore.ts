/**
 * Measures `litectl backup restore` of an encrypted backup in a directory: a snapshot of a million keys (1 GB), and a million later puts of
 * random keys. LITECD_BENCH_RESTORE_KEYS sets both numbers.
 */
import { execFile } from "node:child_process";
import { randomBytes, randomInt } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { BackupWriter } from "../test/support/backup-writer.js";
import { litectl } from "../test/support/member.js";
import { cpuTimeUs, diskBytes, memoryUsage } from "./processes.js";
import type { Row } from "./report.js";
import { type Progress, rounds } from "./rounds.js";
import { setting } from "./settings.js";

/** As in a cluster with 2 500 puts per second, which uploads a segment every 2 s. */
const [segmentPuts, segmentMs, markPuts] = [5000, 2000, 25];
const keys = setting("LITECD_BENCH_RESTORE_KEYS", 1_000_000, { min: segmentPuts, multipleOf: segmentPuts });
/** In hexadecimal, so that a value has 900 bytes and compresses to about half. */
const valueRandomBytes = 450;
const sampleMs = 20;

export const restoreColumns: readonly string[] = ["litectl"];

export async function backupRestoreRows(progress: Progress): Promise<Row[]> {
  const directory = await mkdtemp(join(tmpdir(), "restore-"));
  const path = (name: string): string => join(directory, name);
  const identity = await generateIdentity();
  await writeFile(path("key.txt"), identity);
  const { revision, storeBytes } = await writeBackup(path("backup"), await identityToRecipient(identity), progress);
  const samples: Awaited<ReturnType<typeof measure>>[] = [];
  for (let round = 0; round < rounds; round++) {
    const flags = [`--identity=${path("key.txt")}`, `--data-dir=${path("data")}`];
    samples.push(await measure(["backup", "restore", pathToFileURL(path("backup")).href, ...flags], revision));
    await rm(path("data"), { recursive: true });
    progress(`restore: round ${round + 1} of ${rounds}`);
  }
  return [
    { name: "store at the snapshot", unit: "GB", samples: [[storeBytes / 1e9]] },
    { name: "backup", unit: "GB", samples: [[(await diskBytes(path("backup"))) / 1e9]] },
    { name: `restore with ${keys} later puts`, unit: "s", samples: [samples.map(({ seconds }) => seconds)] },
    { name: "restore: CPU time", unit: "s", samples: [samples.map(({ cpuSeconds }) => cpuSeconds)] },
    { name: "restore: peak resident memory", unit: "MiB", samples: [samples.map(({ mebibytes }) => mebibytes)] },
  ];
}

async function writeBackup(path: string, recipient: string, progress: Progress) {
  using writer = await BackupWriter.open({ path, recipients: [recipient] });
  let count = 0;
  const putMany = (choose: () => number): void => {
    for (const end = count + segmentPuts; count < end; count++) {
      if (count % markPuts === 0) writer.mark((count * segmentMs) / segmentPuts);
      writer.put(`/registry/items/${String(choose()).padStart(9, "0")}`, randomBytes(valueRandomBytes).toString("hex"));
    }
  };
  progress(`restore: writing ${keys} keys`);
  for (let done = 0; done < keys; done += segmentPuts) {
    putMany(() => count);
    writer.dropLog();
  }
  const storeBytes = writer.state.reader.size().inUseBytes;
  await writer.snapshot("base");
  progress(`restore: writing ${keys} later puts`);
  for (let done = 0; done < keys; done += segmentPuts) {
    putMany(() => randomInt(keys));
    await writer.ship();
    writer.dropLog();
  }
  return { revision: writer.apply().revision, storeBytes };
}

async function measure(argv: readonly string[], revision: number) {
  const startMs = performance.now();
  const running = promisify(execFile)(litectl.command, [...litectl.args, ...argv]);
  const { pid = 0 } = running.child;
  let last = { cpuSeconds: 0, mebibytes: 0 };
  const timer = setInterval(() => {
    try {
      last = { cpuSeconds: cpuTimeUs([pid]) / 1e6, mebibytes: memoryUsage(pid).peakMebibytes };
    } catch {
      // The process has exited.
    }
  }, sampleMs);
  const { stdout } = await running.finally(() => clearInterval(timer));
  if (!stdout.startsWith(`Restored revision ${revision} `)) throw new Error(`unexpected output: ${stdout}`);
  return { ...last, seconds: (performance.now() - startMs) / 1000 };
}
