/** Log destinations, and changing the log level at runtime. */
import { appendFile, appendFileSync, close, fstatSync, open, openSync } from "node:fs";
import { resolve } from "node:path";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { createLogger, type Logger, type LogLevel } from "../runtime/logger.js";
import type { World } from "../runtime/process.js";
import type { LogConfig, LogOutput, LogRotation } from "./config/config.js";
import { LogRotator } from "./log-rotation.js";

export interface OpenLog {
  readonly logger: Logger;
  /**
   * Switches between "debug" and the configured level, and returns the new level. If "debug" is the configured level, switches between
   * "debug" and "info". Only SIGUSR2 calls this method. There is no HTTP endpoint, because clients must not be able to change the level.
   */
  toggleDebug(): LogLevel;
}

type Writer = (line: string) => void;

/** Throws the system error if a log file cannot be opened. */
export function openLog(config: LogConfig, world: World): OpenLog {
  let { level } = config;
  const normalLevel = level === "debug" ? "info" : level;
  const writers = config.outputs.map((output) => createWriter(output, config, world));
  const write = (line: string): void => writers.forEach((writer) => writer(line));
  return {
    logger: createLogger({ level: () => level, format: config.format, write, now: () => new Date() }, "main"),
    toggleDebug: () => {
      level = level === "debug" ? normalLevel : "debug";
      return level;
    },
  };
}

function createWriter(output: LogOutput, { rotation }: LogConfig, world: World): Writer {
  if (output.kind === "file") return fileWriter({ path: output.path, rotation }, world);
  const stream = world[output.kind];
  // The runtime would write synchronously to a stream that is redirected to a file.
  if (stream.fd === undefined || !fstatSync(stream.fd).isFile()) return (line) => void stream.write(line);
  return fileWriter({ path: output.kind, descriptor: stream.fd, rotation: undefined }, world);
}

function fileWriter(target: Omit<LogFileOptions, "now" | "onFailure">, world: World): Writer {
  let failed = false;
  const onFailure = (error: unknown): void => {
    if (!failed && target.descriptor === undefined)
      world.stderr.write(`litecd: failed to write to ${target.path}, log lines are being lost: ${String(error)}\n`);
    failed = true;
  };
  const file = new LogFile({ ...target, now: () => new Date(), onFailure });
  world.on("exit", () => file.flushSync());
  return (line) => file.write(line);
}

export interface LogFileOptions {
  readonly path: string;
  /** Given if the file is already open. */
  readonly descriptor?: number;
  readonly rotation: LogRotation | undefined;
  readonly now: () => Date;
  /** Called whenever a write, rotation or cleanup fails. If the disk is full, log lines are lost, but logging does not stop the member. */
  readonly onFailure: (error: unknown) => void;
}

/** The lines that can wait for a stalled disk. Further lines are dropped. */
const waitingLinesMax = 10_000;

/** A log file. It is written in the background, so that a stalled disk does not stop heartbeats and lease renewals. */
export class LogFile {
  private readonly options: LogFileOptions;
  private file: number;
  private sizeBytes: number;
  private readonly rotator: LogRotator | undefined;
  private readonly waiting: string[] = [];
  private writing: Promise<void> | undefined;

  /** Throws the system error if the file cannot be opened. */
  constructor(options: LogFileOptions) {
    this.file = options.descriptor ?? openSync(options.path, "a", 0o600);
    const found = fstatSync(this.file);
    this.sizeBytes = found.size;
    // Devices and pipes are not rotated. Store an absolute path, because the process may change its working directory.
    const rotation = found.isFile() ? options.rotation : undefined;
    this.options = { ...options, rotation, path: resolve(options.path) };
    this.rotator = rotation && new LogRotator({ ...this.options, rotation });
  }

  write(line: string): void {
    if (this.waiting.length >= waitingLinesMax) return this.options.onFailure("the disk is too slow");
    this.waiting.push(line);
    this.writing ??= this.writeWaiting();
  }

  /** Writes the waiting lines as the process exits. */
  flushSync(): void {
    try {
      if (this.waiting.length > 0) appendFileSync(this.file, this.waiting.splice(0).join(""));
    } catch (error) {
      this.options.onFailure(error);
    }
  }

  /** Resolves when all lines are written, and the compression and deletion of rotated files has finished. */
  async settled(): Promise<void> {
    await this.writing;
    await this.rotator?.cleaning;
  }

  private async writeWaiting(): Promise<void> {
    // A line that is logged just before an exit must still be waiting then.
    await setImmediate();
    while (this.waiting.length > 0) await this.writeBatch().catch(this.options.onFailure);
    this.writing = undefined;
  }

  /** Writes the lines that fit before the next rotation. */
  private async writeBatch(): Promise<void> {
    const bytesMax = this.options.rotation?.bytesMax ?? Infinity;
    let [text, bytes] = ["", 0];
    for (let line = this.waiting[0]; line !== undefined; line = this.waiting[0]) {
      const lineBytes = Buffer.byteLength(line);
      if (bytes > 0 && this.sizeBytes + bytes + lineBytes > bytesMax) break;
      [text, bytes] = [text + this.waiting.shift(), bytes + lineBytes];
    }
    if (this.sizeBytes > 0 && this.sizeBytes + bytes > bytesMax) await this.rotate();
    await promisify(appendFile)(this.file, text);
    this.sizeBytes += bytes;
  }

  private async rotate(): Promise<void> {
    await this.rotator?.rotate();
    const old = this.file;
    this.file = await promisify(open)(this.options.path, "a", 0o600);
    this.sizeBytes = 0;
    await promisify(close)(old);
  }
}
