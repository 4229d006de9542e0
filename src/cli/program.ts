/** Runs a command line: resolves the command, lets oclif run it, reports errors and returns the exit code. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Config } from "@oclif/core/config";
import { loadHelpClass } from "@oclif/core/help";
import type { Logger, PJSON } from "@oclif/core/interfaces";
import { settings } from "@oclif/core/settings";
import { goQuote, InputError } from "../base/go/go-formats.js";
import { packageFolder } from "../base/package-folder.js";
import { exactArguments } from "../base/raw-arguments.js";
import { parseCommandLine, resolveCommand, topicFlags } from "./command-line/etcdctl-grammar.js";
import { versionFlags } from "./command-line/flags.js";
import { subcommands } from "./command-line/subcommands.js";
import { asFailure, ExitCode, quietFailure } from "./failure.js";
import { isStderrInteractive, writeError, writeOut } from "./terminal/streams.js";
import { buildText } from "./version.js";

function ignore(): void {}

/** oclif's own logger would print the arguments, including passwords, whenever the environment has DEBUG=*. */
const silent: Logger = {
  namespace: "litectl",
  child: () => silent,
  debug: ignore,
  error: ignore,
  info: ignore,
  trace: ignore,
  warn: ignore,
};

/** Loads oclif's configuration: the `oclif` section of package.json, and the manifest of commands that the build generates. */
export function loadConfig(): Promise<Config> {
  // Otherwise NODE_ENV=test in the user's environment would make oclif look for TypeScript sources.
  settings.enableAutoTranspile = false;
  const root = packageFolder();
  // With `pjson`, oclif skips its own, slower search for the file.
  const pjson = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as PJSON;
  return Config.load({ root, pjson, userPlugins: false, devPlugins: false, logger: silent });
}

/** Runs a command line, prints any error, and returns the exit code. `topic` precedes the words that were typed. */
export async function runCommandLine(
  config: Config,
  words: readonly string[],
  topic: readonly string[] = [],
): Promise<number> {
  const argv = [...topic, ...exactArguments(words)];
  try {
    const { path, words: rest, unknown } = resolveCommand(config, argv);
    const id = path.join(":");
    if (config.findCommand(id) !== undefined) await config.runCommand(id, [...rest]);
    else if (unknown !== undefined) await showHelp(config, path, unknown);
    else if (await wantsVersion(config, path, rest))
      await writeOut(buildText(path.length === 0 ? "etcdctl" : "etcdutl"));
    else await showHelp(config, path);
    return ExitCode.Success;
  } catch (error) {
    return printFailure(config, firstError(error), argv);
  }
}

/** If the cleanup after a failure also fails, `await using` throws a SuppressedError. Returns the error that came first. */
function firstError(error: unknown): unknown {
  return error instanceof Error && "suppressed" in error ? firstError(error.suppressed) : error;
}

/** Shows the help of the command or topic at `path`. Reports `unknown`, a word that names no subcommand of the topic, and fails instead. */
export async function showHelp(config: Config, path: readonly string[], unknown?: string): Promise<void> {
  if (unknown === undefined) {
    const Help = await loadHelpClass(config);
    return await new Help(config).showHelp(path.length === 0 ? [] : [path.join(":")]);
  }
  const { failures } = await config.runHook("command_not_found", { id: path.join(":"), argv: [unknown] });
  throw failures[0]?.error ?? quietFailure(ExitCode.Error);
}

/** Checks the flags after a topic. `--version` is among them if the topic has a `version` command. */
async function wantsVersion(config: Config, path: readonly string[], words: readonly string[]): Promise<boolean> {
  const hasVersion = config.findCommand([...path, "version"].join(":")) !== undefined;
  try {
    const { given, args } = await parseCommandLine(words, { ...topicFlags(path), ...(hasVersion ? versionFlags : {}) });
    if (given.has("version") && args.length > 0) throw new InputError("--version takes no command or argument");
    // An empty word, as from an unset variable, or a word after "--".
    if (args.length > 0) throw new InputError(`expected a command, but found ${goQuote(args[0] ?? "")}`);
    return given.get("version") === true;
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    const names = subcommands(config, path).map(({ name }) => name);
    const usage = `Usage:\n  ${["litectl", ...path, "[command]"].join(" ")}\n\nCommands: ${names.join(" ")}`;
    await writeError(`Error: ${error.message}\n${usage}`);
    throw quietFailure(ExitCode.Error, error.message);
  }
}

/** Prints the error as etcdctl does, followed by hints. Returns the exit code. */
async function printFailure(config: Config, error: unknown, argv: readonly string[]): Promise<number> {
  const failure = asFailure(error);
  const exitCode = failure?.exitCode ?? ExitCode.Error;
  if (failure !== undefined) {
    if (!failure.isReported) await writeError(`Error: ${failure.message}`);
    // Computing hints imports the client, which is slow. Skip the hints unless stderr is a terminal or the failure has a cause.
    if (failure.cause === undefined && !isStderrInteractive()) return exitCode;
  } else {
    const { errorText } = await import("../admin/error-text.js");
    await writeError(`Error: ${errorText(error)}`);
  }
  const { explain } = await import("./advice/explain-failure.js");
  await explain(error, config, argv);
  return exitCode;
}
