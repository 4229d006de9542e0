/** Entry point of `litecd gateway` and `litecd grpc-proxy`: parses the command line, and prints help or runs until a shutdown signal. */
import { InputError } from "../base/go/go-formats.js";
import { type FlagSyntax, type ParsedWords, parsePflags } from "../base/go/pflag.js";
import { aborted } from "../base/signals.js";
import { litecdCommit, litecdVersion } from "../base/versions.js";
import { createLogger } from "../runtime/logger.js";
import { notifySystemd } from "../runtime/os-integration.js";
import {
  exitBrokenPipe,
  exitFailed,
  exitOnUncaughtErrors,
  shutdownSignal,
  type World,
  watchOutputs,
} from "../runtime/process.js";
import { boundNewSpace } from "../runtime/v8-new-space.js";
import { type FlagTable, withDefaults } from "../serving/flags.js";
import { ListenError } from "../serving/listen/multiplexed-port.js";
import { TlsRefused } from "../serving/tls/config.js";
import {
  gatewayFlags,
  grpcProxyFlags,
  type ProgramName,
  programHelp,
  programs,
  StartRefused,
  startUsage,
} from "./flags.js";
import type { ProxyEnvironment } from "./grpc-proxy.js";
import type { Running } from "./tcp-gateway.js";

type CommandLine = ParsedWords<unknown>;

/** Runs the TCP gateway or the gRPC proxy with the arguments after its name. */
export async function runProxy(name: ProgramName, words: readonly string[], world: World): Promise<void> {
  const unread = watchOutputs(world);
  const { stdout, stderr } = world;
  let line: CommandLine;
  try {
    line = parseCommandLine(words, programs[name].flags);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    stderr.write(`Error: ${usageError(error, name, words)}\n${startUsage(name)}`);
    world.exitCode = exitFailed;
    return;
  }
  if (line.args[0] === "start" && !line.wantsHelp) {
    const code = await serve(name, { ...line, words, unread }, world);
    return world.exit(unread.aborted ? exitBrokenPipe : code);
  }
  stdout.write(line.args[0] === "start" ? `${programs[name].summary}\n\n${startUsage(name)}` : programHelp(name));
}

/** Throws InputError. */
function parseCommandLine(words: readonly string[], flags: FlagTable): CommandLine {
  const syntax = Object.entries(flags).map(([name, { argument }]): [string, FlagSyntax] => [
    name,
    { type: argument === undefined ? "boolean" : "option" },
  ]);
  return parsePflags<unknown>(words, Object.fromEntries(syntax), (name, word, before) =>
    flags[name]?.parse(word, before),
  );
}

async function serve(
  name: ProgramName,
  { given, words, unread }: CommandLine & { readonly words: readonly string[]; readonly unread: AbortSignal },
  world: World,
): Promise<number> {
  const { stderr, env } = world;
  const level = given.get("debug") === true ? "debug" : "info";
  const format = stderr.isTTY === true ? "console" : "json";
  const logger = createLogger({ level, format, write: (text) => void stderr.write(text), now: () => new Date() }, name);
  logger.info("Running: ", {
    args: ["litecd", name, ...words.map(withoutCredentials)],
    version: litecdVersion,
    "git-sha": litecdCommit,
  });
  const onFatal = exitOnUncaughtErrors(world, logger);
  const shutdown = aborted(shutdownSignal(world, unread, logger));
  boundNewSpace();
  let running: Running;
  try {
    running = await start(name, given, { logger, onFatal });
  } catch (error) {
    if (!(error instanceof StartRefused || error instanceof TlsRefused || error instanceof ListenError)) throw error;
    stderr.write(`${error.message}\n`);
    return exitFailed;
  }
  await notifySystemd("ready", { env, logger });
  await shutdown;
  await Promise.all([notifySystemd("stopping", { env, logger }), running.close()]);
  logger.info(`the ${name.replace("grpc-", "")} has stopped`);
  return 0;
}

/**
 * Masks credentials in a command-line argument. A password may contain any character, so everything up to the last "@" is masked. URL
 * queries are also removed.
 */
function withoutCredentials(word: string): string {
  const masked = word.replace(/^(-+[\w-]*=?)?("?\w+:\/\/)?.*@/s, "$1$2***@");
  return /@|:\/\//.test(masked) ? masked.replace(/[?#].*$/s, "") : masked;
}

/**
 * Returns a usage error message without secrets. The parser's errors quote the command line, which may contain passwords. This function
 * masks the arguments, parses them again, and returns the resulting error message.
 */
function usageError(error: InputError, name: ProgramName, words: readonly string[]): string {
  try {
    parseCommandLine(words.map(withoutCredentials), programs[name].flags);
  } catch (maskedError) {
    if (!(maskedError instanceof InputError)) throw maskedError;
    return maskedError.message;
  }
  // The masked arguments parse successfully, so the invalid text was in a masked part, such as a quote in a password. Hide the whole value.
  return error.message.replace(/^invalid argument ".*" for "-/s, 'invalid argument "***" for "-');
}

async function start(name: ProgramName, given: CommandLine["given"], environment: ProxyEnvironment): Promise<Running> {
  if (name === "gateway") {
    const { startGateway } = await import("./tcp-gateway.js");
    return startGateway(withDefaults(gatewayFlags, given), environment.logger);
  }
  const { startGrpcProxy } = await import("./grpc-proxy.js");
  return startGrpcProxy(withDefaults(grpcProxyFlags, given), environment);
}
