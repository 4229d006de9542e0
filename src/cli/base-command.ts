/**
 * The base class of all commands. A command declares its arguments and flags in oclif's terms. Its `execute` method validates the
 * arguments, connects, sends its requests and passes the response to the printer.
 */

import { Command } from "@oclif/core/command";
import type { Config } from "@oclif/core/config";
import { loadHelpClass } from "@oclif/core/help";
import type { LoadOptions } from "@oclif/core/interfaces";
import { areAnyProtected } from "../admin/connection/private-files.js";
import { virtualProcess } from "../base/command-process.js";
import { goBoolean } from "../base/go/go-boolean.js";
import { formatDuration, InputError } from "../base/go/go-formats.js";
import type { CopySource } from "./backup/open-copy.js";
import { backupPointFlags, copyFlags } from "./command-line/backup-flags.js";
import { type CommandLine, parseCommandLine } from "./command-line/etcdctl-grammar.js";
import {
  acceptLossVariable,
  contextFlags,
  defaultValue,
  type FlagTable,
  type FlagValue,
  type FlagValues,
  flagValues,
  globalFlags,
  valueType,
} from "./command-line/flags.js";
import { asFailure, badArguments, ExitCode, Failure, quietFailure } from "./failure.js";
import { ResultPrinter } from "./output/formats.js";
import type { ResultKind } from "./output/results.js";
import { resolveSettings, type Settings } from "./session/resolve-settings.js";
import type { RevisionFlags } from "./session/revision-at-time.js";
import type { Session, SessionConfig } from "./session/session.js";
import { writeError, writeLog } from "./terminal/streams.js";

/** The parsed command line, for `execute`. */
export interface Call<Class extends typeof Command> {
  /** Not checked against `static args`, because etcdctl has a different message for each command. */
  readonly args: readonly string[];
  /** Number of arguments before `--`; undefined if there is no `--`. */
  readonly argsBeforeDashes: number | undefined;
  /** The command's own flags. */
  readonly flags: FlagValues<Class["flags"]>;
}

export abstract class BaseCommand<Class extends typeof Command> extends Command {
  /** Set by a command without arguments, which then need not check for them. */
  static override strict = false;
  static override baseFlags: FlagTable = { ...globalFlags, ...contextFlags };
  /** The heading in the root help: a key of `categories`. */
  static category = "utility";
  /** Whether the command may delete or overwrite data. Such a command needs confirmation in a protected context. */
  static isDestructive = true;
  protected given: ReadonlyMap<string, FlagValue> = new Map();
  /** Whether exit code 1 is reserved for a negative result, as in diff(1). An error then exits with 2 or more. */
  protected readonly exitsLikeDiff: boolean = false;
  /** Set by `execute` for a result that exits with code 1, such as a difference or a search without matches. */
  protected isResultNegative = false;
  private args: readonly string[] = [];

  /** Runs the command with the loaded configuration. oclif's own method would load it a second time. */
  static override run<T extends Command>(
    this: new (
      argv: string[],
      config: Config,
    ) => T,
    argv: string[] = [],
    config?: LoadOptions,
  ): Promise<ReturnType<T["run"]>> {
    return new this(argv, config as Config).run() as Promise<ReturnType<T["run"]>>;
  }

  /** Runs the command. Throws Failure or a client error. A client error is printed with the message that etcdctl would print. */
  protected abstract execute(call: Call<Class>): Promise<void>;

  override async run(): Promise<void> {
    try {
      await this.parseAndExecute();
    } catch (error) {
      throw this.exitsLikeDiff ? await toErrorExitCode(error) : error;
    }
    if (this.isResultNegative) throw quietFailure(ExitCode.Error);
  }

  private async parseAndExecute(): Promise<void> {
    const { given, args, argsBeforeDashes, wantsHelp } = await this.parseArgv();
    if (wantsHelp) return this.showHelp({ sendToStderr: false });
    const own: Class["flags"] = this.ctor.flags ?? {};
    const missing = Object.keys(own).filter((name) => own[name]?.required === true && !given.has(name));
    if (missing.length > 0)
      throw await this.usageError(`required flag(s) ${missing.map((name) => `"${name}"`).join(", ")} not set`);
    if (this.ctor.strict && args.length > 0)
      throw badArguments(`'${this.ctor.id.replaceAll(":", " ")}' takes no arguments`);
    if ("from-backup" in own) checkCopyFlags(given);
    const acceptsLoss = "accept-loss" in own && goBoolean(process.env[acceptLossVariable]) === true;
    this.given = acceptsLoss ? new Map([["accept-loss", true], ...given]) : given;
    this.args = args;
    await this.execute({ args, argsBeforeDashes, flags: flagValues(own, this.given) });
  }

  /**
   * Opens a session, after prompting for any confirmation that the command needs. The caller must close the session. `kind` is the kind of
   * result that the command will print, if known. If the command has already called `sessionConfig`, pass the result as `loadedConfig`.
   */
  protected async connect(kind?: ResultKind, loadedConfig?: SessionConfig): Promise<Session> {
    const resolvedConfig = loadedConfig ?? (await this.sessionConfig(kind));
    const { isDestructive } = this.ctor as typeof BaseCommand;
    const line = { id: this.ctor.id, isDestructive, args: this.args, given: this.given };
    if (resolvedConfig.context?.protected === true || virtualProcess() !== undefined) {
      const { confirmChange } = await import("./session/confirm-destructive-command.js");
      await confirmChange(line, resolvedConfig);
    }
    const { Session: SessionClass } = await import("./session/session.js");
    // The commands that show the clients must not add their own load to that of a script.
    const program = /^(?:console|top|clients)$/.test(this.ctor.id) ? `litectl ${this.ctor.id}` : undefined;
    const session = await SessionClass.open({ ...resolvedConfig, program });
    if (!areAnyProtected()) return session;
    const { confirmChangeByAddress } = await import("./session/confirm-destructive-command.js");
    return session.closeUnless(() => confirmChangeByAddress(line, session));
  }

  /** Whether the command line names a snapshot or a backup to read. */
  protected get readsCopy(): boolean {
    return this.given.has("from-snapshot") || this.given.has("from-backup");
  }

  /** Like `connect`, but opens the snapshot or the backup if the command line names one. `overrides` replace the values of flags. */
  protected async connectOrOpenCopy(kind?: ResultKind, overrides: Partial<CopySource> = {}): Promise<Session> {
    if (!this.readsCopy) return await this.connect(kind);
    const { openCopy } = await import("./backup/open-copy.js");
    const values = flagValues({ ...copyFlags, ...backupPointFlags }, this.given);
    return await openCopy(await this.sessionConfig(kind), { ...values, ...overrides });
  }

  /**
   * Returns a function that determines the revision to read, from `--at` or the command's revision flag. That function returns 0n if
   * neither flag is set. Throws Failure (exit code 128) if the flags are invalid.
   */
  protected async revisionResolver(given: RevisionFlags): Promise<(session: Session) => Promise<bigint>> {
    // An unset shell variable must not select the latest state.
    if (this.given.get("at") === "") throw badArguments("--at is empty: give a time, or omit the flag");
    if (given.at === "") return async () => given.revision;
    const { revisionResolver } = await import("./session/revision-at-time.js");
    const resolve = revisionResolver(given);
    // A backup is restored to the time, so its latest revision is the right one.
    return this.given.has("from-backup") ? async () => 0n : resolve;
  }

  /**
   * Combines the command line's flags with those from the environment and the context (a saved connection). Also checks that the output
   * format supports `kind`.
   */
  protected async sessionConfig(kind?: ResultKind): Promise<SessionConfig> {
    const { given, context } = await this.settings();
    const values = flagValues(globalFlags, given);
    if (values.debug) await showFlags({ ...this.ctor.flags, ...globalFlags }, given);
    const printer = await ResultPrinter.load(values["write-out"], kind, { hex: values.hex });
    return { values, given, context, printer };
  }

  /**
   * Returns a printer for commands that do not connect. Does not load the active context, because the command may be about to fix a broken
   * context. Throws Failure (exit code 4) if the output format is unknown or cannot print a result of kind "report".
   */
  protected async reportPrinter(): Promise<ResultPrinter> {
    const formatFlags = new Map([...this.given].filter(([name]) => name === "write-out")).set("context", "");
    const { given } = await resolveSettings(formatFlags, globalFlags);
    return ResultPrinter.load(flagValues(globalFlags, given)["write-out"], "report");
  }

  private async parseArgv(): Promise<CommandLine> {
    try {
      return await parseCommandLine(this.argv, { ...this.ctor.baseFlags, ...this.ctor.flags });
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw await this.usageError(error.message);
    }
  }

  /** Prints a parse error followed by the usage, and returns the failure to throw. */
  protected async usageError(message: string): Promise<Failure> {
    await writeError(`Error: ${message}`);
    await this.showHelp({ sendToStderr: true });
    return quietFailure(ExitCode.Error, message);
  }

  private async settings(): Promise<Settings> {
    const settings = await resolveSettings(this.given, { ...this.ctor.flags, ...globalFlags });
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

  private async showHelp(options: { sendToStderr: boolean }): Promise<void> {
    const Help = await loadHelpClass(this.config);
    await new Help(this.config, options).showCommandHelp(this.config.findCommand(this.ctor.id, { must: true }), []);
  }
}

/** Throws Failure (exit code 128) if a flag about a snapshot or a backup would have no effect. */
function checkCopyFlags(given: ReadonlyMap<string, FlagValue>): void {
  const [source, other] = ["from-snapshot", "from-backup"].filter((name) => given.has(name));
  if (other !== undefined)
    throw badArguments("`--from-snapshot` and `--from-backup` cannot be set at the same time, choose one");
  // An unset shell variable must not select the cluster.
  if (source !== undefined && given.get(source) === "")
    throw badArguments(`--${source} is empty: give a value, or omit the flag`);
  if (/^\w+:\/\//.test(String(given.get("from-snapshot")))) throw badArguments("a URL needs --from-backup");
  for (const name of ["identity", "timeline"])
    if (given.has(name) && source !== "from-backup") throw badArguments(`--${name} requires --from-backup`);
  if (given.has("accept-loss") && source !== "from-snapshot")
    throw badArguments("--accept-loss requires --from-snapshot");
  for (const name of ["temp-dir", "keep-copy", "no-keep"])
    if (given.has(name) && source === undefined)
      throw badArguments(`--${name} requires --from-backup or --from-snapshot`);
}

const shadowedText =
  "conflicting environment variable is shadowed by corresponding command-line flag " +
  "(either unset environment variable or disable flag))";

/** Prints every flag that has an environment variable, in the form of that variable, for `--debug`. */
async function showFlags(table: FlagTable, given: ReadonlyMap<string, FlagValue>): Promise<void> {
  for (const [name, flag] of Object.entries(table).toSorted(([left], [right]) => (left < right ? -1 : 1))) {
    if (flag.env === undefined) continue;
    const value = given.get(name) ?? defaultValue(flag);
    const text = valueType(flag) === "duration" ? formatDuration(value as bigint) : String(value);
    await writeError(`${flag.env}=${await withoutSecret(name, text)}`);
  }
}

/**
 * Masks passwords and tokens. etcdctl prints them, but litectl does not, because people without access to the cluster may read the logs.
 */
async function withoutSecret(flagName: string, line: string): Promise<string> {
  if (flagName === "endpoints") {
    // Imported lazily, so that the client is loaded only when needed.
    const { splitEndpoints } = await import("../client/transport/endpoint-urls.js");
    return `[${splitEndpoints([line]).join(",")}]`;
  }
  const secret = "********";
  if (flagName === "user") return line.replace(/:.*$/s, `:${secret}`);
  const isSecret = flagName === "password" || flagName === "auth-jwt-token";
  return isSecret && line !== "" ? secret : line;
}

/**
 * Changes a failure's exit code from 1 to 2. Used by commands that follow diff(1), where exit code 1 is a normal result and 2 or more is an
 * error.
 */
async function toErrorExitCode(error: unknown): Promise<unknown> {
  const failure = asFailure(error);
  if (failure !== undefined) {
    const { exitCode, message, cause, isReported } = failure;
    return exitCode === ExitCode.Error ? new Failure(ExitCode.BadConnection, message, { cause, isReported }) : error;
  }
  const { errorText } = await import("../admin/error-text.js");
  return new Failure(ExitCode.BadConnection, errorText(error), { cause: error });
}
