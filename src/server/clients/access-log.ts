/**
 * The access log: one line of JSON per request. Lines are buffered and written in the background, one write at a time. If the disk is full
 * or slow, the buffer fills and further lines are dropped and counted, so no request ever waits for the log.
 */
import { once } from "node:events";
import { type BigIntStats, constants, writeSync } from "node:fs";
import { type FileHandle, open, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { deadline, pause } from "../../base/async/cancellation.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { keyField, truncateForLog } from "../../runtime/client-logging.js";
import type { Clock } from "../../runtime/clock.js";
import { type Logger, toJson } from "../../runtime/logger.js";
import type { ClientMetrics } from "../../serving/metrics/clients.js";
import type { AccessLogConfig } from "../config/config.js";
import { LogRotator } from "../log-rotation.js";
import type { EndedCall } from "./call-account.js";

export interface AccessLogOptions extends AccessLogConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: ClientMetrics;
}

const bufferedLengthMax = 4 << 20;
const flushMs = 50;
const retryMs = 1000;
const closeMsMax = 2000;
const newline = 0x0a;
/** Linux writes up to this many bytes to a pipe either completely or not at all (PIPE_BUF). */
const atomicBytesMax = 4096;

export class AccessLog {
  private readonly options: AccessLogOptions;
  private readonly rotator: LogRotator | undefined;
  private file: FileHandle;
  private lines: string[] = [];
  private bufferedLength = 0;
  /** The rest of a batch that a write did not take. */
  private unwritten: Buffer = Buffer.alloc(0);
  private isWithinLine = false;
  /** The wait before the next write to a full pipe. It doubles, up to `flushMs`, for as long as the reader takes nothing. */
  private fullPipeMs = 0;
  private cancelFlush: (() => void) | undefined;
  private flushing: Promise<void> | undefined;
  private isClosed = false;
  private hasFailed = false;
  /** The lines that were dropped since the last warning about them. */
  private dropped = 0;

  private constructor(options: AccessLogOptions, file: FileHandle) {
    const { path, rotation, clock, logger } = options;
    this.options = options;
    this.file = file;
    const onFailure = (error: unknown): void => logger.warn("failed to clean up rotated access logs", { path, error });
    this.rotator = rotation && new LogRotator({ path, rotation, now: () => new Date(clock.wallMs()), onFailure });
  }

  /** Rejects if the file cannot be opened. */
  static async open(given: AccessLogOptions): Promise<AccessLog> {
    // Store an absolute path, because the process may change its working directory.
    const options = { ...given, path: resolve(given.path) };
    try {
      const isTorn = await endsWithinLine(options.path);
      const log = new AccessLog(options, await openFile(options.path));
      // End the line that a crash or a full disk cut off, so that it does not spoil the next one.
      if (isTorn) [log.unwritten, log.isWithinLine] = [Buffer.of(newline), true];
      return log;
    } catch (cause) {
      throw isSystemError(cause) ? accessLogError(options.path, cause) : cause;
    }
  }

  record(call: EndedCall, code: string): void {
    const { requests, metrics, logger, path, clock } = this.options;
    if (requests !== "all" && !call.isWrite) return;
    if (this.bufferedLength >= bufferedLengthMax) {
      if (this.dropped === 0)
        logger.warn("the access log is dropping lines, because its disk is full or slow", { path });
      this.dropped += 1;
      metrics.accessLogFailing.set(1);
      return metrics.accessLogDropped.inc();
    }
    const line = formatLine(call, code, clock.wallMs());
    this.lines.push(line);
    this.bufferedLength += line.length;
    this.flushAfter(flushMs);
  }

  /** Writes the buffered lines, but does not wait long for a disk that hangs. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.cancelFlush?.();
    const timeout = deadline(this.options.clock, closeMsMax);
    const finish = async (): Promise<void> => {
      await this.flushing;
      while (this.hasPending && !timeout.signal.aborted) {
        const result = await this.flush();
        if (result === "failed") break;
        if (result === "full") await pause(this.options.clock, this.fullPipeMs);
      }
      await this.file.close().catch((error: unknown) => this.failed(error));
    };
    await Promise.race([finish().finally(timeout.cancel), once(timeout.signal, "abort")]);
    const lines = this.dropped + this.lines.length + countLines(this.unwritten);
    if (lines > 0) this.options.logger.warn("the access log lost lines", { path: this.options.path, lines });
  }

  private get hasPending(): boolean {
    return this.lines.length + this.unwritten.length > 0;
  }

  private flushAfter(delayMs: number): void {
    if (this.cancelFlush !== undefined || this.isClosed) return;
    this.cancelFlush = this.options.clock.after(delayMs, () => {
      this.flushing = this.flush().then((result) => {
        this.cancelFlush = undefined;
        if (this.hasPending) this.flushAfter({ written: flushMs, full: this.fullPipeMs, failed: retryMs }[result]);
      });
    });
  }

  /** Writes the rest of the current batch, otherwise a new batch. */
  private async flush(): Promise<"written" | "full" | "failed"> {
    const { logger, path } = this.options;
    if (this.unwritten.length === 0) {
      this.unwritten = Buffer.from(this.lines.join(""));
      this.lines = [];
      this.bufferedLength = 0;
    }
    try {
      const current = await this.file.stat({ bigint: true });
      if (current.isFile()) await this.followRotation(current);
      const isPipe = current.isFIFO() && process.platform === "linux";
      while (this.unwritten.length > 0) {
        const bytesWritten = isPipe
          ? writeLinesToPipe(this.file, this.unwritten)
          : (await this.file.write(this.unwritten)).bytesWritten;
        if (bytesWritten > 0) this.isWithinLine = this.unwritten[bytesWritten - 1] !== newline;
        this.unwritten = this.unwritten.subarray(bytesWritten);
        this.fullPipeMs = 0;
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") {
        this.fullPipeMs = Math.min(flushMs, 2 * this.fullPipeMs || 1);
        return "full";
      }
      this.failed(error);
      return "failed";
    }
    if (this.bufferedLength >= bufferedLengthMax) return "written";
    if (this.hasFailed || this.dropped > 0)
      logger.warn("the access log is written again", { path, "lines-lost": this.dropped });
    this.hasFailed = false;
    this.dropped = 0;
    this.options.metrics.accessLogFailing.set(0);
    return "written";
  }

  /** Rotates a full file, and opens the path again if the file was renamed or deleted. Tools like logrotate therefore need no signal. */
  private async followRotation(current: BigIntStats): Promise<void> {
    const { path, rotation, metrics } = this.options;
    const named = await stat(path, { bigint: true }).catch(() => undefined);
    const isSame = named?.ino === current.ino && named.dev === current.dev;
    const isFull =
      rotation !== undefined && current.size > 0n && Number(current.size) + this.unwritten.length > rotation.bytesMax;
    if (isSame && isFull && !this.isWithinLine) await this.rotator?.rotate();
    else if (isSame && current.size > 0n) return;
    // A file that is new or was truncated must not start in the middle of a line.
    if (this.isWithinLine) {
      this.unwritten = this.unwritten.subarray(this.unwritten.indexOf(newline) + 1);
      this.isWithinLine = false;
      this.dropped += 1;
      metrics.accessLogDropped.inc();
    }
    const old = this.file;
    this.file = await openFile(path);
    await old.close();
  }

  private failed(error: unknown): void {
    if (!this.hasFailed) this.options.logger.warn("failed to write the access log", { path: this.options.path, error });
    this.hasFailed = true;
    this.options.metrics.accessLogFailing.set(1);
  }
}

/** The error has a code, so that it is reported without a stack. */
export function accessLogError(path: string, cause: Pick<NodeJS.ErrnoException, "code" | "message">): Error {
  const why = cause.code === "ENXIO" ? "it is a socket, or a pipe without a reader" : cause.message;
  return Object.assign(new Error(`cannot open --access-log ${path}: ${why}`, { cause }), { code: cause.code });
}

/** Without O_NONBLOCK, a pipe would block a thread until it has a reader with free capacity. */
function openFile(path: string): Promise<FileHandle> {
  const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK } = constants;
  return open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, 0o600);
}

/** Returns false if the path is not a readable file. Opening it for writing reports any problem that matters. */
async function endsWithinLine(path: string): Promise<boolean> {
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isFile() !== true || stats.size === 0) return false;
  const file = await open(path).catch(() => undefined);
  try {
    const last = await file?.read(Buffer.alloc(1), 0, 1, stats.size - 1);
    return last?.bytesRead === 1 && last.buffer[0] !== newline;
  } finally {
    await file?.close();
  }
}

/**
 * Writes as many whole lines as fit into one atomic write, so that a member that exits leaves no partial line in a full pipe. Returns the
 * number of bytes written. The pipe never blocks, and one such write per turn of the event loop would not keep up with the requests.
 */
function writeLinesToPipe(pipe: FileHandle, bytes: Buffer): number {
  const end = bytes.lastIndexOf(newline, atomicBytesMax - 1) + 1 || bytes.indexOf(newline) + 1;
  return writeSync(pipe.fd, bytes, 0, end);
}

function countLines(bytes: Buffer): number {
  return bytes.reduce((count, byte) => count + Number(byte === newline), 0);
}

function formatLine(call: EndedCall, code: string, nowMs: number): string {
  const { share, method, accesses } = call;
  // The main key of a transaction is the first one that it writes.
  const main = accesses.find(({ isWrite }) => isWrite) ?? accesses[0];
  const line = {
    time: new Date(nowMs).toISOString(),
    address: share.address,
    user: truncateForLog(share.user),
    user_agent: share.userAgent,
    method: method.name,
    key: main && keyField(main.key),
    range_end: main === undefined || main.rangeEnd.length === 0 ? undefined : keyField(main.rangeEnd),
    keys: accesses.length > 1 ? accesses.map(({ key }) => keyField(key)) : undefined,
    request_bytes: call.requestBytes,
    response_bytes: call.responseBytes,
    duration_ms: Math.round(call.durationMs * 1000) / 1000,
    code,
  };
  return `${toJson(line)}\n`;
}
