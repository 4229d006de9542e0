/** Log lines in etcd's form: JSON with level, ts, caller and msg, one a line. */

/** From "debug", which says everything, to "fatal". */
export type LogLevel = "debug" | "info" | "warn" | "error" | "panic" | "fatal";
/** What a line is about, by name. */
export type LogFields = Readonly<Record<string, unknown>>;

/** Takes lines for the log. */
export interface Logger {
  /** `fields` may be a function if they are expensive: it is called only if the line is written. */
  debug(message: string, fields?: LogFields | (() => LogFields)): void;
  /** Something that is worth knowing. */
  info(message: string, fields?: LogFields): void;
  /** Something that may become a failure. */
  warn(message: string, fields?: LogFields): void;
  /** Something that has failed. */
  error(message: string, fields?: LogFields): void;
  /** A logger whose lines have this name as caller. */
  in(room: string): Logger;
}

const levels: readonly LogLevel[] = ["debug", "info", "warn", "error", "panic", "fatal"];

/** What `createLogger` takes. */
export interface LoggerOptions {
  /** A function if the level may change while the logger is in use. */
  readonly level: LogLevel | (() => LogLevel);
  /** "json" writes an object a line, as etcd does; "console" is for people. */
  readonly format: "json" | "console";
  /** Receives whole lines, newline included. */
  readonly write: (line: string) => void;
  /** The time that lines have. */
  readonly now: () => Date;
}

/** Makes a logger. `caller` says in each line who speaks. */
export function createLogger(options: LoggerOptions, caller = "server"): Logger {
  const emit = (level: LogLevel, message: string, given: LogFields | (() => LogFields) = {}): void => {
    const lowest = typeof options.level === "function" ? options.level() : options.level;
    if (levels.indexOf(level) < levels.indexOf(lowest)) return;
    const fields = typeof given === "function" ? given() : given;
    const head = { level, ts: options.now().toISOString(), caller, msg: message };
    options.write(options.format === "json" ? `${toJson({ ...head, ...fields })}\n` : consoleLine(head, fields));
  };
  return {
    debug: (message, fields) => emit("debug", message, fields),
    info: (message, fields) => emit("info", message, fields),
    warn: (message, fields) => emit("warn", message, fields),
    error: (message, fields) => emit("error", message, fields),
    in: (room) => createLogger(options, room),
  };
}

/** A logger that says nothing; for tests and for servers inside an application. */
export const silentLogger: Logger = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  in: () => silentLogger,
};

function consoleLine(head: { level: string; ts: string; caller: string; msg: string }, fields: LogFields): string {
  const tail = Object.keys(fields).length > 0 ? `\t${toJson(fields)}` : "";
  return `${head.ts}\t${head.level}\t${head.caller}\t${head.msg}${tail}\n`;
}

/** Characters that JSON leaves unescaped, but that break a line or control a terminal. */
const unsafeCharacters = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** JSON with bigints as hex, since they are ids, and errors as their message. */
function toJson(value: unknown): string {
  const json = JSON.stringify(value, (_key, part: unknown) => {
    if (typeof part === "bigint") return part.toString(16);
    if (part instanceof Error) return part.message;
    return part;
  });
  return json.replace(unsafeCharacters, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
