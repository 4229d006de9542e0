/**
 * Access to stdin, stdout and stderr. Output to a pipe is raw, and output to a terminal has its control characters escaped. Input is read
 * by line or in full.
 */

import { closeSync, constants, fstatSync, openSync } from "node:fs";
import { isatty, ReadStream } from "node:tty";
import { type CommandInput, virtualProcess } from "../../base/command-process.js";
import { errorCode } from "../../base/error-values.js";
import { byteText, byteTextToBytes, jsonObject, jsonString } from "../../base/go/go-formats.js";
import { killProcess } from "../../base/signals.js";
import { utf8Chunks } from "../../base/text/text-encoding.js";
import { escapeControls, escapeLineFeeds } from "./control-characters.js";

/** Whether a standard stream is a terminal. If none is, as under `nohup`, litectl ignores SIGHUP. */
export const hasTerminal: boolean = [0, 1, 2].some((fd) => isatty(fd));

const [lineFeed, carriageReturn] = [0x0a, 0x0d];

/**
 * Callbacks that run before each write to a terminal. A progress line registers here to erase itself, so that it does not mix with other
 * output.
 */
export const beforeTerminalWrite = new Set<() => void>();

/** Writes to stdout. On a terminal, control characters are printed as \xNN, because values may contain escape sequences. */
export function writeOut(data: string | Uint8Array): Promise<void> {
  return write(process.stdout, data);
}

/**
 * Prepares a key, a name or a line that contains one for `writeOut`. On a terminal, line feeds are printed as \x0a, so that the text cannot
 * forge lines of output.
 */
export function oneLineOnTerminal(text: string): string {
  return process.stdout.isTTY ? escapeLineFeeds(text) : text;
}

/** Like {@link oneLineOnTerminal}, for a key in bytes. */
export function keyOnTerminal(key: Uint8Array): Uint8Array {
  return process.stdout.isTTY ? byteTextToBytes(escapeLineFeeds(byteText(key))) : key;
}

/** Writes binary output to stdout. The bytes are never escaped, even on a terminal. */
export function writeBytes(data: Uint8Array): Promise<void> {
  return writeRaw(process.stdout, data);
}

/** Writes styled text without escaping. The caller must already have escaped any untrusted parts. */
export function writeStyled(text: string, to: "stdout" | "stderr" = "stdout"): Promise<void> {
  return writeRaw(process[to], text);
}

/** Writes a line to stderr. A prompt passes an empty `end`. Masks join tokens, because an error may quote a misplaced argument. */
export function writeError(line: string, end = "\n"): Promise<void> {
  return write(process.stderr, line.replace(/(litecd1\.)[\da-f.]{64,}/gi, "$1********") + end);
}

/** Writes a message to stderr in the format of etcdctl's log lines. Scripts that read etcdctl's stderr already skip such lines. */
export function writeLog(level: "info" | "warn" | "fatal", message: string, fields: Record<string, string> = {}) {
  const members = Object.entries({ level, ts: new Date().toISOString(), msg: message, ...fields });
  return writeError(jsonObject(members.map(([name, value]) => [name, jsonString(value)])));
}

/** Whether stdout is an interactive terminal. */
export function isAtTerminal(): boolean {
  return process.stdout.isTTY && process.env["TERM"] !== "dumb";
}

/**
 * Whether stderr is an interactive terminal. TERM=dumb does not count, because it usually means that a program such as `expect` is waiting
 * for etcdctl's exact output.
 */
export function isStderrInteractive(): boolean {
  return process.stderr.isTTY && process.env["TERM"] !== "dumb";
}

/**
 * Writes to a stream. A string is treated as byte text (see `byteText`), so that keys and file names with invalid UTF-8 are written
 * unchanged.
 */
function write(stream: NodeJS.WriteStream, data: string | Uint8Array): Promise<void> {
  const bytes = typeof data === "string" ? byteTextToBytes(data) : data;
  return writeRaw(stream, stream.isTTY ? escapeControls(bytes) : bytes);
}

/** Resolves when the data is written. On a write error, `main.ts` ends the process. */
function writeRaw(stream: NodeJS.WriteStream, data: string | Uint8Array): Promise<void> {
  if (data.length === 0 || virtualProcess()?.isOver === true) return Promise.resolve();
  if (stream.isTTY) for (const listener of beforeTerminalWrite) listener();
  return new Promise((resolve) => {
    stream.write(data, (error) => {
      if (!error) resolve();
    });
  });
}

/**
 * Reads a command's stdin, by line or in full. If the first call is `line` or `textLine`, the input is converted to UTF-8 from any encoding
 * that `utf8Chunks` supports. Otherwise the bytes are passed through unchanged.
 */
export class InputReader {
  private readonly source: () => AsyncIterable<Buffer>;
  private iterator: AsyncIterator<Buffer> | undefined;
  private buffered: Buffer = Buffer.alloc(0);

  constructor(source: () => AsyncIterable<Buffer>) {
    this.source = source;
  }

  /** Whether reading has started. From then on, the source no longer flows to other readers. */
  get isOpen(): boolean {
    return this.iterator !== undefined;
  }

  /** The input that `litectl shell` provides for the current command in place of stdin, if any. */
  private get shellInput(): CommandInput | undefined {
    const input = virtualProcess()?.input;
    return input === this ? undefined : input;
  }

  /** Returns the next line without its line feed, or undefined if the input ends before a line feed. */
  async line(): Promise<Buffer | undefined> {
    if (this.shellInput !== undefined) return this.shellInput.line();
    this.iterator ??= utf8Chunks(this.source());
    for (;;) {
      const end = this.buffered.indexOf(lineFeed);
      if (end !== -1) {
        const line = this.buffered.subarray(0, end);
        this.buffered = this.buffered.subarray(end + 1);
        return line;
      }
      if (!(await this.readChunk())) return undefined;
    }
  }

  /** Returns the next line without its LF or CRLF, or undefined at the end of input. The last line need not be terminated. */
  async textLine(): Promise<string | undefined> {
    let line = await this.line();
    if (line === undefined) {
      line = await this.rest();
      if (line.length === 0) return undefined;
    }
    return byteText(line.at(-1) === carriageReturn ? line.subarray(0, -1) : line);
  }

  /** Reads all remaining input. */
  async rest(): Promise<Buffer> {
    if (this.shellInput !== undefined) return this.shellInput.rest();
    while (await this.readChunk());
    return this.takeBuffered();
  }

  /** Makes the next read open the source again. */
  restart(): void {
    this.iterator = undefined;
  }

  /** Removes and returns the input that was read ahead from the source. */
  takeBuffered(): Buffer {
    const { buffered } = this;
    this.buffered = Buffer.alloc(0);
    return buffered;
  }

  /** Yields all remaining input in chunks, as they arrive. */
  async *chunks(): AsyncGenerator<Buffer> {
    if (this.shellInput !== undefined) return yield* this.shellInput.chunks();
    do {
      const chunk = this.takeBuffered();
      if (chunk.length > 0) yield chunk;
    } while (await this.readChunk());
  }

  private async readChunk(): Promise<boolean> {
    this.iterator ??= this.source()[Symbol.asyncIterator]();
    const { value, done } = await this.iterator.next();
    if (done === true) return false;
    this.buffered = this.buffered.length === 0 ? value : Buffer.concat([this.buffered, value]);
    return true;
  }
}

/** The only reader of stdin in this process. */
export const standardInput = new InputReader(readStandardInput);

async function* readStandardInput(): AsyncGenerator<Buffer> {
  // Node treats a directory as empty input, and Bun throws.
  if (fstatSync(0).isDirectory()) return;
  yield* process.stdin as AsyncIterable<Buffer>;
  // A closed terminal looks like Ctrl-D, but the input is incomplete.
  if (process.stdin.isTTY && isTerminalClosed()) hangUp();
}

/**
 * Linux hangs up a terminal's descriptors one at a time, and Bun reads stdin through its own. The input can therefore end while descriptor 0
 * still works. By then, the terminal can no longer be opened.
 */
function isTerminalClosed(): boolean {
  try {
    closeSync(openSync("/proc/self/fd/0", constants.O_RDONLY | constants.O_NOCTTY | constants.O_NONBLOCK));
  } catch (error) {
    // Other errors say nothing about a hang-up: /proc may be missing, or the terminal may belong to another user.
    if (errorCode(error) === "EIO") return true;
  }
  return !isatty(0);
}

/** Ctrl-D ends the stream of a terminal, but not the terminal. A prompt calls this first, in case the command has read a value up to there. */
export function reopenTerminal(): void {
  if (!process.stdin.isTTY || !process.stdin.readableEnded) return;
  if (isTerminalClosed()) return hangUp();
  Object.defineProperty(process, "stdin", { value: new ReadStream(0), configurable: true });
  standardInput.restart();
}

/**
 * Kills the process with SIGHUP, even in `litectl shell`. A closed terminal can end stdin before it sends that signal, and sends none if it
 * is not the controlling terminal.
 */
export function hangUp(): void {
  killProcess("SIGHUP");
}

/** Calls `restore` and then {@link hangUp} if the terminal closes while it is in raw mode. Returns a function that stops listening. */
export function onHangUp(restore: () => void): () => void {
  let isRestoring = false;
  const listener = (): void => {
    // Restoring a closed terminal emits another error.
    if (isRestoring) return;
    isRestoring = true;
    restore();
    hangUp();
  };
  // In raw mode, stdin ends or fails only if the terminal hangs up.
  if (process.stdin.isTTY) process.stdin.on("end", listener).on("error", listener);
  process.on("SIGHUP", listener);
  return () => {
    process.stdin.off("end", listener).off("error", listener);
    process.off("SIGHUP", listener);
  };
}
