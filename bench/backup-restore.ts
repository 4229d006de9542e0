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
import { BackupWriter } from "../test/support/backup/backup-writer.js";
import type { Program } from "../test/support/member.js";
import { cpuTimeUs, diskBytes, memoryUsage } from "./processes.js";
import type { Row } from "./report.js";
import { type Progress, rounds } from "./rounds.js";
import { type Contender, litectlBeside } from "./runtimes.js";
import { setting } from "./settings.js";

/** As in a cluster with 2 500 puts per second, which uploads a segment every 2 s. */
const [segmentPuts, segmentMs, markPuts] = [5000, 2000, 25];
const keys = setting("LITECD_BENCH_RESTORE_KEYS", 1_000_000, { min: segmentPuts, multipleOf: segmentPuts });
/** In hexadecimal, so that a value has 900 bytes and compresses to about half. */
const valueRandomBytes = 450;
const sampleMs = 20;

type Sample = Readonly<Record<"seconds" | "cpuSeconds" | "mebibytes", number>>;

export async function backupRestoreRows(contenders: readonly Contender[], progress: Progress): Promise<Row[]> {
  const directory = await mkdtemp(join(tmpdir(), "restore-"));
  const path = (name: string): string => join(directory, name);
  const identity = await generateIdentity();
  await writeFile(path("key.txt"), identity);
  const { revision, storeBytes } = await writeBackup(path("backup"), await identityToRecipient(identity), progress);
  const flags = [`--identity=${path("key.txt")}`, `--data-dir=${path("data")}`];
  const argv = ["backup", "restore", pathToFileURL(path("backup")).href, ...flags];
  const samples = contenders.map((): Sample[] => []);
  for (let round = 0; round < rounds; round++) {
    for (const [at, { name, program }] of contenders.entries()) {
      const sample = await measure(litectlBeside(program), argv, revision);
      samples[at]?.push(sample);
      await rm(path("data"), { recursive: true });
      progress(`restore: ${name} ${sample.seconds.toFixed(1)} s, ${Math.round(sample.mebibytes)} MiB`);
    }
  }
  const backupBytes = await diskBytes(path("backup"));
  const each = (pick: (sample: Sample) => number): number[][] => samples.map((column) => column.map(pick));
  return [
    { name: "store at the snapshot", unit: "GB", samples: each(() => storeBytes / 1e9) },
    { name: "backup", unit: "GB", samples: each(() => backupBytes / 1e9) },
    { name: `restore with ${keys} later puts`, unit: "s", samples: each(({ seconds }) => seconds) },
    { name: "restore: CPU time", unit: "s", samples: each(({ cpuSeconds }) => cpuSeconds) },
    { name: "restore: peak resident memory", unit: "MiB", samples: each(({ mebibytes }) => mebibytes) },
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

async function measure(litectl: Program, argv: readonly string[], revision: number): Promise<Sample> {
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
