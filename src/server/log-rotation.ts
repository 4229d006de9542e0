/** Rotates a log file as etcd does: a full file is renamed to name-<time>.ext, and older files are compressed or deleted. */
import { createReadStream } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { dirname, extname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { writeAtomically } from "../base/files/atomic-write.js";
import type { LogRotation } from "./config/config.js";

export interface LogRotatorOptions {
  /** An absolute path. */
  readonly path: string;
  readonly rotation: LogRotation;
  readonly now: () => Date;
  /** Called if compressing or deleting older files fails. */
  readonly onFailure: (error: unknown) => void;
}

const msPerDay = 86_400_000;

export class LogRotator {
  /** Resolves when the pending compression and deletion of rotated files has finished. */
  cleaning: Promise<void> = Promise.resolve();
  private readonly options: LogRotatorOptions;

  constructor(options: LogRotatorOptions) {
    this.options = options;
  }

  /** Renames the file. The caller then opens the path again. */
  async rotate(): Promise<void> {
    await rename(this.options.path, this.nextName());
    this.startCleanUp();
  }

  private nextName(): string {
    const { path, now, rotation } = this.options;
    return backupName(path, timeText(now(), rotation.localTime));
  }

  private startCleanUp(): void {
    this.cleaning = this.cleaning.then(() => this.cleanUp(this.options.rotation)).catch(this.options.onFailure);
  }

  private async cleanUp({ backupsMax, ageDaysMax, compress, localTime }: LogRotation): Promise<void> {
    const { path, now } = this.options;
    const backups = await listBackups(path, localTime ? "" : "Z");
    const oldestMs = ageDaysMax === 0 ? -Infinity : now().getTime() - ageDaysMax * msPerDay;
    const shouldKeep = ({ atMs }: Backup, index: number): boolean =>
      (backupsMax === 0 || index < backupsMax) && atMs >= oldestMs;
    for (const [index, backup] of backups.entries()) {
      if (!shouldKeep(backup, index)) await rm(backup.path, { force: true });
      else if (compress && !backup.path.endsWith(".gz")) await compressFile(backup.path);
    }
  }
}

interface Backup {
  readonly path: string;
  readonly atMs: number;
}

/** Returns the path of a rotated file. For example, `log/litecd.log` becomes `log/litecd-2026-12-18T21-16-12.139.log`. */
function backupName(path: string, time: string): string {
  const extension = extname(path);
  return `${path.slice(0, path.length - extension.length)}-${time}${extension}`;
}

/** Lists the rotated files of a log, newest first. */
async function listBackups(path: string, zone: "" | "Z"): Promise<readonly Backup[]> {
  const directory = dirname(path);
  const [before = "", after = ""] = backupName(path, "\n").split("\n");
  const start = join(directory, before.slice(before.lastIndexOf("/") + 1));
  const found = (await readdir(directory)).flatMap((name): Backup[] => {
    const file = join(directory, name);
    const plain = file.replace(/\.gz$/, "");
    if (!plain.startsWith(start) || !plain.endsWith(after)) return [];
    const time = plain.slice(start.length, plain.length - after.length);
    const [, day, hour, minute, second] = /^(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d\.\d{3})$/.exec(time) ?? [];
    return day === undefined ? [] : [{ path: file, atMs: Date.parse(`${day}T${hour}:${minute}:${second}${zone}`) }];
  });
  return found.toSorted((a, b) => b.atMs - a.atMs);
}

function timeText(now: Date, localTime: boolean): string {
  const shown = localTime ? new Date(now.getTime() - now.getTimezoneOffset() * 60_000) : now;
  return shown.toISOString().replaceAll(":", "-").replace("Z", "");
}

/** Removes the original only once the compressed file is durable. */
async function compressFile(path: string): Promise<void> {
  const { createGzip } = await import("node:zlib");
  await writeAtomically(`${path}.gz`, ".tmp", ({ write }) =>
    pipeline(createReadStream(path), createGzip(), async (parts: AsyncIterable<Buffer>) => {
      for await (const part of parts) await write(part);
    }),
  );
  await rm(path, { force: true });
}
