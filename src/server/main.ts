/** The server program: prints the help or version, or runs a member or a development cluster until shutdown. */
import { readFileSync } from "node:fs";
import { InvariantError } from "../base/invariant.js";
import { aborted } from "../base/signals.js";
import { decodeText } from "../base/text/text-encoding.js";
import { litecdCommit, litecdVersion } from "../base/versions.js";
import { createLogger, type Logger } from "../runtime/logger.js";
import { defaultHost, memoryLimitBytes, notifySystemd } from "../runtime/os-integration.js";
import {
  exitBrokenPipe,
  exitFailed,
  exitFatal,
  exitOnUncaughtErrors,
  formatError,
  shutdownSignal,
  type World,
  watchOutputs,
} from "../runtime/process.js";
import { boundNewSpace } from "../runtime/v8-new-space.js";
import { growOldSpaceWithBuffers } from "../runtime/v8-old-space.js";
import type { DevConfig, LogConfig, ServerConfig } from "./config/config.js";
import { memberEnvironment } from "./config/dev.js";
import { type ParsedConfig, parseConfig } from "./config/parse.js";
import { readyText, startupHint } from "./config/startup-hints.js";
import { type OpenLog, openLog } from "./log-output.js";
import type { ManagedConfig, ManagedParse } from "./managed/config.js";

/** The part of the server module that `main` uses. */
export interface Program {
  /** Resolves with undefined if the command does not start a server. */
  startServer(options: {
    readonly config: ServerConfig;
    readonly logger: Logger;
    readonly onFatal: (error: unknown) => void;
    readonly signal: AbortSignal;
  }): Promise<StartedServer | undefined>;
}

interface StartedServer {
  /** Resolves when the cluster has removed this member. */
  readonly removed: Promise<void>;
  close(): Promise<void>;
}

/** Loads the server lazily, so that help, version and config errors are printed without delay. */
const loadServer = (): Promise<Program> => import("./index.js");

/** Runs the program. Resolves after printing help, the version or an error, or when the member has stopped. */
export async function main(world: World, load: () => Promise<Program> = loadServer): Promise<void> {
  const unread = watchOutputs(world);
  const { argv, env, stderr } = world;
  const sources = {
    argv: argv.slice(2),
    env,
    readFile,
    defaultHost,
    isAtTerminal: stderr.isTTY === true,
    memoryLimitBytes: memoryLimitBytes(),
  };
  const [command, ...words] = sources.argv;
  const { parsed, managed }: ManagedParse =
    command === "init" || command === "join"
      ? (await import("./managed/config.js")).parseManaged(command, { ...sources, argv: words })
      : { parsed: parseConfig(sources) };
  switch (parsed.kind) {
    case "help":
    case "version":
      world.stdout.write(parsed.text);
      return;
    case "error":
      await reportConfigError(world, parsed);
      return;
    case "dev":
      await runDevCluster(world, parsed.dev, unread);
      return;
    case "config": {
      const log = tryOpenLog(world, parsed.config.log);
      if (log === undefined) return;
      const { logger } = log;
      world.on("SIGUSR2", () => logger.warn("changed the log level", { "log-level": log.toggleDebug() }));
      // Many logrotate configurations send this signal, which would end the member. The access log follows its path without it.
      if (parsed.config.accessLog !== undefined) world.on("SIGHUP", () => undefined);
      for (const { message, fields } of parsed.warnings) logger.warn(message, fields);
      boundNewSpace();
      growOldSpaceWithBuffers();
      const loadProgram = managed === undefined ? load : () => loadManaged(world, managed);
      await runMember(world, {
        config: parsed.config,
        logger,
        load: loadProgram,
        unread,
        isManaged: managed !== undefined,
      });
    }
  }
}

function readFile(path: string): string {
  return decodeText(readFileSync(path));
}

async function loadManaged(world: World, managed: ManagedConfig): Promise<Program> {
  const { runCommand } = await import("./managed/program.js");
  return { startServer: (options) => runCommand({ ...options, managed }, (text) => void world.stdout.write(text)) };
}

/**
 * Prints the config error. As in etcd, an invalid command line is reported in plain text, and any other config error
 * is logged.
 */
async function reportConfigError(
  world: World,
  { message, exitCode }: ParsedConfig & { readonly kind: "error" },
): Promise<void> {
  world.exitCode = exitCode;
  const logger = defaultLogger(world, formatWithoutConfig(world));
  if (exitCode === 2) world.stderr.write(`litecd: ${message}\n`);
  else logger.error("failed to verify flags", { error: message, ...(await hintField(message)) });
}

/** Returns the `hint` log field for an error message, if there is a hint. */
async function hintField(message: string): Promise<{ readonly hint?: string }> {
  const { findBootstrapHint } = await import("./config/bootstrap-checks.js");
  const hint = findBootstrapHint(message);
  return hint === undefined ? {} : { hint };
}

/** Returns a logger for errors that occur before the configured log is open. */
function defaultLogger(world: World, format: LogConfig["format"]): Logger {
  const write = (line: string): unknown => world.stderr.write(line);
  return createLogger({ level: "info", format, write, now: () => new Date() }, "main");
}

/**
 * Returns the log format to use when the configuration is invalid. Returns "console" if stderr is a terminal and JSON was not requested.
 * Otherwise returns "json".
 */
function formatWithoutConfig({ argv, env, stderr }: World): LogConfig["format"] {
  const requested = / --?log-format[= ](\w+)/.exec(argv.join(" "))?.[1] ?? env["ETCD_LOG_FORMAT"];
  return stderr.isTTY === true && requested !== "json" ? "console" : "json";
}

/**
 * Whether plain text may be written to stderr. Stderr must be a terminal. A JSON log must not be going to stdout or stderr, because another
 * program may be parsing that output.
 */
function allowsPlainText({ stderr }: World, { log }: ServerConfig): boolean {
  return stderr.isTTY === true && (log.format !== "json" || log.outputs.every(({ kind }) => kind === "file"));
}

function tryOpenLog(world: World, config: LogConfig): OpenLog | undefined {
  try {
    return openLog(config, world);
  } catch (error) {
    defaultLogger(world, config.format).error("failed to open a log output", { error });
    world.exitCode = exitFailed;
    return undefined;
  }
}

interface Start {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly load: () => Promise<Program>;
  /** Aborts when stdout or stderr is closed. */
  readonly unread: AbortSignal;
  /** Whether the command is `init` or `join`. */
  readonly isManaged: boolean;
}

async function runMember(world: World, start: Start): Promise<void> {
  const { config, logger, load, unread, isManaged } = start;
  const onFatal = exitOnUncaughtErrors(world, logger);
  const signal = shutdownSignal(world, unread, logger);
  logger.info("starting litecd", {
    version: litecdVersion,
    name: config.name,
    "data-dir": config.dataDir,
    "git-sha": litecdCommit,
  });
  try {
    const program = await load();
    const server = await program.startServer({ config, logger, onFatal, signal });
    if (server === undefined) return world.exit(0);
    world.send?.("ready");
    await notifySystemd("ready", { env: world.env, logger });
    if (!isManaged && allowsPlainText(world, config)) world.stderr.write(readyText(config));
    const why = await Promise.race([aborted(signal), server.removed.then(() => "removed" as const)]);
    if (why === "removed") await warnOfRemoval(start);
    await Promise.all([notifySystemd("stopping", { env: world.env, logger }), server.close()]);
  } catch (error) {
    // An aborted start is not a failure.
    if (!signal.aborted || error !== signal.reason) {
      if (isRemoval(error)) await warnOfRemoval(start);
      else await reportFailure(world, start, error);
      world.exit(exitCodeFor(error));
      return;
    }
  }
  logger.info("member stopped");
  world.exit(unread.aborted ? exitBrokenPipe : 0);
}

/**
 * Logs a startup or shutdown error, with a hint on how to fix it. If `allowsPlainText` is true, the hint is printed as plain text.
 * Otherwise the hint is a field of the log line.
 */
async function reportFailure(world: World, { config, logger, isManaged }: Start, error: unknown): Promise<void> {
  const text = formatError(error);
  const advice = startupHint(error, config, isManaged);
  const hint = advice === "" || allowsPlainText(world, config) ? await hintField(text) : { hint: advice.trim() };
  logger.error("member stopped with an error", { error: text, ...hint });
  if (allowsPlainText(world, config)) world.stderr.write(advice);
}

/** Runs the members of a development cluster (dev/dev-cluster.ts). */
async function runDevCluster(world: World, config: DevConfig, unread: AbortSignal): Promise<void> {
  const { runDev } = await import("./dev/dev-cluster.js");
  const [node = "", ...file] = world.argv.slice(0, 2);
  const { command, args } = world.program ?? { command: node, args: file };
  const signal = shutdownSignal(world, unread);
  try {
    await runDev({
      config,
      program: { command, args, env: memberEnvironment(world.env) },
      print: (text) => void world.stdout.write(text),
      report: (line) => void world.stderr.write(`${line}\n`),
      shutdown: aborted(signal).then(() => undefined),
    });
    if (unread.aborted) world.exit(exitBrokenPipe);
    else world.exit(signal.aborted ? 0 : exitFailed);
  } catch (error) {
    world.stderr.write(`litecd: ${formatError(error)}\n`);
    world.exit(exitFailed);
  }
}

/** Logs that this member was removed. Uses etcd's messages, because users search for them. */
async function warnOfRemoval({ logger, config: { dataDir }, isManaged }: Start): Promise<void> {
  const error = "the member has been permanently removed from the cluster";
  const hint = isManaged
    ? { hint: "to rejoin, empty the data directory and run litecd join again" }
    : await hintField(error);
  logger.warn("server error", { error, ...hint });
  logger.warn("data-dir used by this member must be removed", { "data-dir": dataDir });
}

function isRemoval(error: unknown): boolean {
  return (error as { reason?: unknown }).reason === "memberRemoved";
}

/**
 * Returns the error's `exitCode` property, if present. Otherwise returns `exitFatal` for an invariant violation and `exitFailed` for any
 * other error.
 */
function exitCodeFor(error: unknown): number {
  const { exitCode } = error as { exitCode?: unknown };
  if (typeof exitCode === "number") return exitCode;
  return error instanceof InvariantError ? exitFatal : exitFailed;
}
