/** Log destinations, log file rotation, and changing the log level at runtime. */
import { closeSync, createReadStream, fstatSync, openSync, renameSync, writeSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { dirname, extname, join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { writeAtomically } from "../base/files/atomic-write.js";
import { createLogger, type Logger, type LogLevel } from "../runtime/logger.js";
import type { LogConfig, LogOutput, LogRotation } from "./config/config.js";

export interface OpenLog {
  readonly logger: Logger;
  /**
   * Switches between "debug" and the configured level, and returns the new level. If "debug" is the configured level, switches between
   * "debug" and "info". Only SIGUSR2 calls this method. There is no HTTP endpoint, because clients must not be able to change the level.
   */
  toggleDebug(): LogLevel;
}

export interface StandardOutputs {
  readonly stdout: { write(text: string): unknown };
  readonly stderr: { write(text: string): unknown };
}

type Writer = (line: string) => void;

/** Throws the system error if a log file cannot be opened. */
export function openLog(config: LogConfig, standard: StandardOutputs): OpenLog {
  let { level } = config;
  const normalLevel = level === "debug" ? "info" : level;
  const writers = config.outputs.map((output) => createWriter(output, config, standard));
  const write = (line: string): void => writers.forEach((writer) => writer(line));
  return {
    logger: createLogger({ level: () => level, format: config.format, write, now: () => new Date() }, "main"),
    toggleDebug: () => {
      level = level === "debug" ? normalLevel : "debug";
      return level;
    },
  };
}

function createWriter(output: LogOutput, { rotation }: LogConfig, { stdout, stderr }: StandardOutputs): Writer {
  switch (output.kind) {
    case "stderr":
      return (line) => void stderr.write(line);
    case "stdout":
      return (line) => void stdout.write(line);
    case "file": {
      const { path } = output;
      let failed = false;
      const onFailure = (error: unknown): void => {
        if (!failed) stderr.write(`litecd: failed to write to ${path}, log lines are being lost: ${String(error)}\n`);
        failed = true;
      };
      const file = new LogFile({ path, rotation, now: () => new Date(), onFailure });
      return (line) => file.write(line);
    }
  }
}

export interface LogFileOptions {
  readonly path: string;
  readonly rotation: LogRotation | undefined;
  readonly now: () => Date;
  /** Called whenever a write, rotation or cleanup fails. If the disk is full, log lines are lost, but logging does not stop the member. */
  readonly onFailure: (error: unknown) => void;
}

const msPerDay = 86_400_000;

/**
 * A log file. Writes are synchronous, so the last line survives a process crash. With rotation, a full file is renamed to name-<time>.ext,
 * and older files are compressed or deleted, as in etcd.
 */
export class LogFile {
  private readonly options: LogFileOptions;
  private file: number;
  private sizeBytes: number;
  private cleaning: Promise<void> = Promise.resolve();

  /** Throws the system error if the file cannot be opened. */
  constructor(options: LogFileOptions) {
    this.file = openSync(options.path, "a", 0o600);
    const found = fstatSync(this.file);
    this.sizeBytes = found.size;
    // Devices and pipes are not rotated. Store an absolute path, because the process may change its working directory.
    const rotation = found.isFile() ? options.rotation : undefined;
    this.options = { ...options, rotation, path: resolve(options.path) };
  }

  write(line: string): void {
    const { rotation, onFailure } = this.options;
    try {
      const bytes = Buffer.byteLength(line);
      if (rotation !== undefined && this.sizeBytes > 0 && this.sizeBytes + bytes > rotation.bytesMax) {
        this.rotate(rotation);
      }
      writeSync(this.file, line);
      this.sizeBytes += bytes;
    } catch (error) {
      onFailure(error);
    }
  }

  /** Resolves when the pending compression and deletion of rotated files has finished. */
  settled(): Promise<void> {
    return this.cleaning;
  }

  private rotate(rotation: LogRotation): void {
    const { path, now, onFailure } = this.options;
    renameSync(path, backupName(path, timeText(now(), rotation.localTime)));
    const next = openSync(path, "a", 0o600);
    closeSync(this.file);
    this.file = next;
    this.sizeBytes = 0;
    this.cleaning = this.cleaning.then(() => this.cleanUp(rotation)).catch(onFailure);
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
