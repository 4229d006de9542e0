/**
 * The base class of all commands: an oclif command that parses its arguments with etcdctl's grammar. A command validates its arguments,
 * connects, sends its requests and passes the response to the printer.
 */
import type { Config, Interfaces } from "@oclif/core";
import { Command } from "@oclif/core/command";
import { areAnyProtected } from "../admin/connection/private-files.js";
import { virtualProcess } from "../base/command-process.js";
import { formatDuration, InputError } from "../base/go-formats.js";
import type { Program } from "./command-line/command-nodes.js";
import {
  contextFlags,
  environmentName,
  type Flag,
  type FlagTable,
  type FlagValue,
  type FlagValues,
  globalFlags,
} from "./command-line/flags.js";
import { type CommandLine, flagValues, parseCommandLine } from "./command-line/parse-flags.js";
import { asFailure, ExitCode, Failure, quietFailure } from "./failure.js";
import { loadPrinter, parseFormat, ResultPrinter } from "./output/formats.js";
import { commandHelp } from "./output/help.js";
import type { ResultKind } from "./output/results.js";
import { resolveSettings, type Settings } from "./session/resolve-settings.js";
import type { RevisionFlags } from "./session/revision-at-time.js";
import type { Session, SessionConfig } from "./session/session.js";
import { writeError, writeLog, writeOut } from "./terminal/streams.js";

/** The parsed command line, for `execute`. */
export interface Call<Table extends FlagTable> {
  readonly args: readonly string[];
  /** Number of arguments before `--`; undefined if there is no `--`. */
  readonly argsBeforeDashes: number | undefined;
  /** The command's own flags. */
  readonly flags: FlagValues<Table>;
}

/** The flags of a command: its own, and those of its group. */
interface CommandTables<Table extends FlagTable> {
  readonly own: Table;
  readonly group?: FlagTable;
}

export abstract class BaseCommand<Table extends FlagTable = FlagTable> extends Command {
  static override strict = false;
  protected abstract readonly tables: CommandTables<Table>;
  /** Flags that every command of this program accepts. */
  protected readonly globals: FlagTable = globalFlags;
  protected given: ReadonlyMap<string, FlagValue> = new Map();
  private args: readonly string[] = [];
  /** The program that is running this command. Lets a command such as `shell` run other commands. */
  protected readonly program: Program;

  constructor(argv: string[], config: Config, program: Program) {
    super(argv, config);
    this.program = program;
  }

  /** Runs the command. Throws Failure or a client error. A client error is printed with the message that etcdctl would print. */
  protected abstract execute(call: Call<Table>): Promise<void>;

  override async run(): Promise<void> {
    this.parsed = true; // oclif's parser does not support etcdctl's grammar
    const { given, args, argsBeforeDashes, wantsHelp } = await this.parseArgv();
    if (wantsHelp) return writeOut(this.helpText());
    this.given = given;
    this.args = args;
    await this.execute({ args, argsBeforeDashes, flags: flagValues(this.tables.own, given) });
  }

  /**
   * Opens a session, after prompting for any confirmation that the command needs. The caller must close the session. `kind` is the kind of
   * result that the command will print, if known. If the command has already called `sessionConfig`, pass the result as `loadedConfig`.
   */
  protected async connect(kind?: ResultKind, loadedConfig?: SessionConfig): Promise<Session> {
    const resolvedConfig = loadedConfig ?? (await this.sessionConfig(kind));
    const line = { usage: String(this.ctor.usage), args: this.args, given: this.given };
    if (resolvedConfig.context?.protected === true || virtualProcess() !== undefined) {
      const { confirmChange } = await import("./session/confirm-destructive-command.js");
      await confirmChange(line, resolvedConfig);
    }
    const { Session: SessionClass } = await import("./session/session.js");
    const session = await SessionClass.open(resolvedConfig);
    if (!areAnyProtected()) return session;
    const { confirmChangeByAddress } = await import("./session/confirm-destructive-command.js");
    return confirmChangeByAddress(line, session);
  }

  /**
   * Returns a function that determines the revision to read, from `--at` or the command's revision flag. That function returns 0n if
   * neither flag is set. Throws Failure (exit code 128) if the flags are invalid.
   */
  protected async revisionResolver(given: RevisionFlags): Promise<(session: Session) => Promise<bigint>> {
    if (this.given.get("at") === "" && given.at === "") await writeError("Warning: --at is empty and is ignored");
    if (given.at === "") return async () => given.revision;
    const { revisionResolver } = await import("./session/revision-at-time.js");
    return revisionResolver(given);
  }

  /**
   * Combines the command line's flags with those from the environment and the context (a saved connection). Also checks that the output
   * format supports `kind`.
   */
  protected async sessionConfig(kind?: ResultKind): Promise<SessionConfig> {
    const { given, context } = await this.settings();
    const values = flagValues(globalFlags, given);
    if (values.debug) await showFlags({ ...globalFlags, ...this.tables.group }, given);
    const format = parseFormat(values["write-out"]);
    const printer = new ResultPrinter(format, await loadPrinter(format), { hex: values.hex });
    if (kind !== undefined) printer.mustSupport(kind);
    return { values, given, context, printer };
  }

  /**
   * Returns a printer for commands that do not connect. Does not load the active context, because the command may be about to fix a broken
   * context. Throws Failure (exit code 4) if the output format is unknown or cannot print a result of kind "report".
   */
  protected async reportPrinter(): Promise<ResultPrinter> {
    const formatFlags = new Map([...this.given].filter(([name]) => name === "write-out")).set("context", "");
    const { given } = await resolveSettings(formatFlags, globalFlags);
    const format = parseFormat(flagValues(globalFlags, given)["write-out"]);
    const printer = new ResultPrinter(format, await loadPrinter(format), { hex: false });
    printer.mustSupport("report");
    return printer;
  }

  private async parseArgv(): Promise<CommandLine> {
    try {
      const extraFlags = this.globals === globalFlags ? contextFlags : {};
      return parseCommandLine(this.argv, { ...extraFlags, ...this.globals, ...this.tables.group, ...this.tables.own });
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw await this.usageError(error.message);
    }
  }

  /** Prints a parse error followed by the usage, and returns the failure to throw. */
  protected async usageError(message: string): Promise<Failure> {
    await writeError(`Error: ${message}\n${this.helpText("usage")}`);
    return quietFailure(ExitCode.Error, message);
  }

  private async settings(): Promise<Settings> {
    const settings = await resolveSettings(this.given, { ...globalFlags, ...this.tables.group });
    const [conflict] = settings.conflicts;
    if (conflict !== undefined) {
      await writeLog("fatal", shadowedText, { "environment-variable": conflict });
      throw quietFailure(ExitCode.Error, `${shadowedText} ${conflict}`);
    }
    for (const variable of settings.unknown) {
      await writeLog("warn", "unrecognized environment variable", { "environment-variable": variable });
    }
    return settings;
  }

  private helpText(part: "whole" | "usage" = "whole"): string {
    const { usage, summary, description, examples } = this.ctor;
    return commandHelp({
      usage: String(usage),
      text: description ?? summary ?? "",
      examples: (examples ?? []).map(String),
      flags: { ...this.tables.group, ...this.tables.own },
      part,
    });
  }
}

const shadowedText =
  "conflicting environment variable is shadowed by corresponding command-line flag " +
  "(either unset environment variable or disable flag))";

/** Prints every inherited flag in the form of an environment variable, for `--debug`. */
async function showFlags(table: FlagTable, given: ReadonlyMap<string, FlagValue>): Promise<void> {
  for (const [name, flag] of Object.entries(table).toSorted(([left], [right]) => (left < right ? -1 : 1))) {
    const line = await withoutSecret(name, formatFlagValue(flag, given.get(name) ?? flag.initial));
    await writeError(`${environmentName(name)}=${line}`);
  }
}

/**
 * Masks passwords and tokens. etcdctl prints them, but litectl does not, because people without access to the cluster may read the logs.
 */
async function withoutSecret(flagName: string, line: string): Promise<string> {
  if (flagName === "endpoints") {
    // Imported lazily, so that the client is loaded only when needed.
    const { splitEndpoints } = await import("../client/transport/endpoint-urls.js");
    return `[${splitEndpoints([line.slice(1, -1)]).join(",")}]`;
  }
  const secret = "********";
  if (flagName === "user") return line.replace(/:.*$/s, `:${secret}`);
  const isSecret = flagName === "password" || flagName === "auth-jwt-token";
  return isSecret && line !== "" ? secret : line;
}

/** Converts a flag table to oclif's format, for its manifest. */
export function oclifFlags(table: FlagTable): Interfaces.FlagInput {
  return Object.fromEntries(Object.entries(table).map(([name, flag]) => [name, oclifFlag(name, flag)]));
}

function oclifFlag(name: string, flag: Flag): Interfaces.Flag<unknown> {
  const char = flag.short === undefined ? {} : { char: flag.short };
  const common = { name, summary: flag.summary, description: flag.summary, ...char };
  const kind =
    flag.kind === "boolean"
      ? { type: "boolean", allowNo: false, default: flag.initial }
      : { type: "option", multiple: flag.kind === "list", default: formatFlagValue(flag, flag.initial) };
  return { ...common, ...kind } as Interfaces.Flag<unknown>;
}

/** Formats a value as etcdctl does: Go durations, and lists in brackets. */
function formatFlagValue(flag: Flag, value: FlagValue): string {
  if (flag.kind === "duration") return formatDuration(value as bigint);
  return Array.isArray(value) ? `[${value.join(",")}]` : String(value);
}

/**
 * Changes a failure's exit code from 1 to 2. Used by commands that follow diff(1), where exit code 1 is a normal result and 2 or more is an
 * error.
 */
export async function toErrorExitCode(error: unknown): Promise<unknown> {
  const failure = asFailure(error);
  if (failure !== undefined) {
    const { exitCode, message, cause, isReported } = failure;
    return exitCode === ExitCode.Error ? new Failure(ExitCode.BadConnection, message, { cause, isReported }) : error;
  }
  const { errorText } = await import("../admin/error-text.js");
  return new Failure(ExitCode.BadConnection, errorText(error), { cause: error });
}
