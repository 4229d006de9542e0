/** Parses the command line, the environment and the config file into a server config, help or version text, or an error. */

import { errorMessage } from "../../base/error-values.js";
import { closestMatch } from "../../base/text/did-you-mean.js";
import { TlsRefused } from "../../serving/tls/config.js";
import { buildConfig, configWarnings } from "./build-config.js";
import type { ConfigWarning, DevConfig, ServerConfig } from "./config.js";
import { readConfigFile } from "./config-file.js";
import { devConfig } from "./dev.js";
import { gatesWithoutEffect } from "./feature-gates.js";
import type { ServerFlag } from "./flag-types.js";
import { flags, obsoleteFlags } from "./flags.js";
import { helpText, versionText } from "./help.js";
import { assertProtected, findIgnored, type WrittenSetting } from "./ignored-settings.js";
import { managedFlags } from "./managed-flags.js";
import { ConfigError, findTarget, isSwitch, Settings, type Target, withErrorPrefix } from "./settings.js";

/** Inputs of `parseConfig`. */
export interface ConfigSources {
  /** Command-line arguments, without the program name. */
  readonly argv: readonly string[];
  /** Environment variables by name. */
  readonly env: Environment;
  /** Returns the contents of a text file. Throws if the file cannot be read. */
  readonly readFile: (path: string) => string;
  /** Returns the address at which other machines can reach this machine, if known. */
  readonly defaultHost?: () => string | undefined;
  /** Whether the log goes to a terminal. If so, the default log format is "console". Default: false. */
  readonly isAtTerminal?: boolean;
  /** @internal The memory limit of the process, as `process.constrainedMemory()` reports it. 0 means none. */
  readonly memoryLimitBytes?: number;
}

/** Result of `parseConfig`: a server config, a development cluster, text to print, or an error. */
export type ParsedConfig =
  | {
      readonly kind: "config";
      /** The config to pass to `startServer`. */
      readonly config: ServerConfig;
      /** Warnings to log once the logger has been created. */
      readonly warnings: readonly ConfigWarning[];
    }
  | {
      readonly kind: "dev";
      /** Settings of the `--dev` cluster. */
      readonly dev: DevConfig;
    }
  | {
      /** Whether `--help` or `--version` was given. */
      readonly kind: "help" | "version";
      /** The text to print. */
      readonly text: string;
    }
  | {
      readonly kind: "error";
      /** The exit code for the process. */
      readonly exitCode: 1 | 2;
      /** A one-line error message. */
      readonly message: string;
    };

/**
 * Parses flags, environment variables and the config file. Setting both a flag and its variable is an error. With a config file, all other
 * flags and variables are ignored. Ignoring a setting is an error if that weakens backup, TLS or authentication. An error has exit code 2
 * in that case or if the command line is invalid, and 1 otherwise.
 */
export function parseConfig(sources: ConfigSources): ParsedConfig {
  const { defaultHost = () => undefined } = sources;
  return reportingErrors(() =>
    parseConfigWith(sources, (settings) => withAdvertisedUrls(buildConfig(settings), settings, defaultHost)),
  );
}

/** @internal Converts an exception about the configuration to a result. */
export function reportingErrors(parse: () => ParsedConfig): ParsedConfig {
  try {
    return parse();
  } catch (error) {
    if (error instanceof TlsRefused) return { kind: "error", exitCode: 1, message: error.message };
    if (!(error instanceof ConfigError)) throw error;
    const { exitCode, message } = error;
    return { kind: "error", exitCode, message };
  }
}

/** Returns the config of a server started without flags. */
export function defaultConfig(): ServerConfig {
  return buildConfig(new Settings());
}

/** @internal Like `parseConfig`, but builds the config with `buildServer`, and throws ConfigError or TlsRefused. */
export function parseConfigWith(
  { argv, env, readFile, isAtTerminal, memoryLimitBytes = 0 }: ConfigSources,
  buildServer: Build,
): ParsedConfig {
  const build: CheckedBuild = (from, inFile = []) => {
    const built = withinMemory(buildServer(from), from, memoryLimitBytes);
    const written = [...writtenArguments(settings, from !== settings), ...writtenVariables(env), ...inFile];
    assertProtected(written, { ...from.values(), "config-file": configFile(env, settings) ?? "" });
    const config = { ...built, ...findIgnored(written, built) };
    const useConsoleFormat = isAtTerminal === true && !from.isSet("log-format");
    return useConsoleFormat ? { ...config, log: { ...config.log, format: "console" } } : config;
  };
  const settings = new Settings();
  const request = readArguments(argv, settings);
  switch (request) {
    case "help":
      return { kind: "help", text: helpText() };
    case "version":
      return { kind: "version", text: versionText() };
    case "start": {
      const path = configFile(env, settings);
      return path === undefined
        ? fromFlags(env, settings, build)
        : fromFile(path, readConfigText(path, readFile), ignoredBecauseOfFile(env, settings), build);
    }
  }
}

/** Lowers the default response limit to an eighth of the memory, because a response needs about four times its size. */
function withinMemory(config: ServerConfig, settings: Settings, memoryLimitBytes: number): ServerConfig {
  if (memoryLimitBytes <= 0 || settings.isSet("max-txn-response-bytes")) return config;
  return { ...config, maxTxnResponseBytes: Math.min(config.maxTxnResponseBytes, Math.floor(memoryLimitBytes / 8)) };
}

/** @internal */
type Build = (settings: Settings) => ServerConfig;

type CheckedBuild = (settings: Settings, inFile?: readonly WrittenSetting[]) => ServerConfig;

/** A later flag may override an earlier one on purpose. The exception is the recipient, because `age` takes that flag repeatedly. */
function writtenArguments(settings: Settings, hasFile: boolean): readonly WrittenSetting[] {
  const doubtful = settings.commandArguments().filter(({ name }) => hasFile || name === "backup-recipient");
  return doubtful.map(({ name, value }) => ({ label: `--${name}`, name, text: value }));
}

/** Includes the variables with a mistaken prefix. */
function writtenVariables(env: Environment): readonly WrittenSetting[] {
  return Object.entries(env).flatMap(([label, text = ""]) => {
    const [, name] = /^(?:etcd_|litecd_|[a-z]*_?(?=backup_recipient))(.+)/.exec(label.toLowerCase()) ?? [];
    return name === undefined || isServiceLink(label, text) ? [] : [{ label, name: name.replaceAll("_", "-"), text }];
  });
}

/** Whether Kubernetes has injected the variable for a Service, such as one named etcd-backup. */
export function isServiceLink(variable: string, text: string): boolean {
  if (/_SERVICE_(HOST$|PORT)|_PORT_\d+_(TCP|UDP|SCTP)/.test(variable)) return true;
  return variable.endsWith("_PORT") && /^(tcp|udp|sctp):/.test(text);
}

function fromFlags(env: Environment, settings: Settings, build: CheckedBuild): ParsedConfig {
  const unknown = readEnvironment(env, settings);
  const config = build(settings);
  const dev = devConfig(settings);
  if (dev !== undefined) return { kind: "dev", dev };
  return { kind: "config", config, warnings: [...unknown, ...noEffectWarnings(settings), ...configWarnings(config)] };
}

/** `ignored` holds the flags and variables that are set but ignored because of the file. */
function fromFile(path: string, content: string, ignored: readonly string[], build: CheckedBuild): ParsedConfig {
  const settings = new Settings("file");
  const { warnings: found, written } = readConfigFile(content, settings);
  const config = build(settings, written);
  const ignoredWarning = {
    message: "using a config file: other flags and environment variables are ignored",
    fields: { path, ignored: ignored.join(", ") },
  };
  const warnings = [...found, ...noEffectWarnings(settings), ...configWarnings(config)];
  return { kind: "config", config, warnings: ignored.length === 0 ? warnings : [ignoredWarning, ...warnings] };
}

function readConfigText(path: string, readFile: (path: string) => string): string {
  try {
    return readFile(path);
  } catch (error) {
    throw new ConfigError(`failed to read the config file: ${errorMessage(error)}`);
  }
}

/** The action that the command line requests. */
type Request = "start" | "help" | "version";

/**
 * Parses a command line like Go's flag package. A flag has one or two dashes, and its value is given as `--x v` or `--x=v`. A boolean flag
 * takes a value only with `=`. Parsing stops at the first argument that is not a flag.
 *
 * Throws ConfigError with exit code 2 for an invalid flag or value, and with exit code 1 for extra arguments.
 */
function readArguments(argv: readonly string[], settings: Settings): Request {
  const rest = [...argv];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === "--") break;
    if (!/^-./.test(word)) {
      rest.unshift(word);
      break;
    }
    const [, name = "", text] = /^--?([^-=][^=]*)(?:=(.*))?$/s.exec(word) ?? [];
    if (name === "") throw new ConfigError(`invalid flag syntax: ${word}`, 2);
    if (text === undefined || text === "true") {
      if (name === "help" || name === "h") return "help";
      if (name === "version") return "version";
    }
    // Ignoring the file would start a member without its settings or its data.
    const namesFile = (name === "config" || name === "snapshot") && !/^(true|false|)$/.test(text ?? "");
    if (!obsoleteFlags.has(name) || namesFile) setArgument(name, text, rest, settings);
  }
  if (rest[0] === "init" || rest[0] === "join")
    throw new ConfigError(`${rest[0]} must come first: litecd ${rest[0]} [flags]`);
  if (rest[0] !== undefined)
    throw new ConfigError(
      `unexpected argument ${JSON.stringify(rest[0])}: ${argumentAdvice(argv.at(-rest.length - 1), rest[0])}`,
    );
  return "start";
}

/** `previous` is the word before the unexpected `word`, or undefined if that is the first. */
function argumentAdvice(previous: string | undefined, word: string): string {
  if (previous === "--dev") return "--dev takes the number of members, such as 3";
  if (previous !== undefined) return "litecd takes only flags";
  if (word === "version" || word === "help") return `use litecd --${word}`;
  return "the commands are init, join, gateway and grpc-proxy; to read and write keys, use litectl";
}

/** Sets one flag. If the flag was given without `=value` and takes a value, consumes that value from `rest` (the remaining arguments). */
function setArgument(name: string, text: string | undefined, rest: string[], settings: Settings): void {
  const target = findTarget(name);
  if (target === undefined) throw unknownFlag(name);
  const value = text ?? takeValue(target, rest);
  if (value === undefined) throw new ConfigError(`--${name} requires a value`, 2);
  const exitCode = target.kind === "flag" ? ((flags[target.flag] as ServerFlag).badValueExit ?? 2) : 2;
  withErrorPrefix(`--${name}=${value}:`, exitCode, () => settings.setText(target, value));
  settings.recordArgument({ name, value });
}

function unknownFlag(name: string): ConfigError {
  if (Object.hasOwn(managedFlags, name))
    return new ConfigError(`--${name} requires litecd init or litecd join (see litecd --help)`, 2);
  const similarFlag = nearestFlag(name);
  const suggestion = similarFlag === undefined ? "" : `; did you mean --${similarFlag}?`;
  return new ConfigError(`unknown flag --${name}${suggestion} (see litecd --help)`, 2);
}

function nearestFlag(name: string): string | undefined {
  return closestMatch(name.replaceAll("_", "-"), Object.keys(flags));
}

/** Returns the value of a flag that was given without `=`. */
function takeValue(target: Target, rest: string[]): string | undefined {
  if (isSwitch(target)) return "true";
  const bareText = target.kind === "flag" ? flags[target.flag].bareText : undefined;
  return bareText === undefined || /^\d+$/.test(rest[0] ?? "") ? rest.shift() : bareText;
}

/** Environment variables by name. */
type Environment = Readonly<Record<string, string | undefined>>;

const prefix = "ETCD_";

/** Converts a variable name such as `ETCD_MAX_TXN_OPS` to the flag name `max-txn-ops`. */
function toFlagName(variable: string): string {
  return variable.slice(prefix.length).toLowerCase().replaceAll("_", "-");
}

export function toVariableName(flag: string): string {
  return prefix + flag.toUpperCase().replaceAll("-", "_");
}

/** Applies the `ETCD_` variables. Throws ConfigError if a flag and its variable are both set, or if a value is invalid. */
function readEnvironment(env: Environment, settings: Settings): readonly ConfigWarning[] {
  const fromArguments = new Set(settings.spelled().keys());
  const warnings: ConfigWarning[] = [];
  const variables = Object.entries(env).filter(([variable]) => variable.startsWith(prefix));
  for (const [variable, text = ""] of variables) {
    const target = findTarget(toFlagName(variable));
    if (target === undefined) {
      const similarFlag = nearestFlag(toFlagName(variable));
      const hint = similarFlag === undefined ? {} : { "did-you-mean": toVariableName(similarFlag) };
      warnings.push({ message: "unrecognized environment variable", fields: { variable, ...hint } });
      continue;
    }
    if (target.kind === "flag" && fromArguments.has(target.flag)) {
      throw new ConfigError(
        `${variable} and --${target.flag} are both set; the flag shadows the variable, so unset one`,
      );
    }
    if (text !== "") withErrorPrefix(`${variable}=${text}:`, 1, () => settings.setText(target, text));
  }
  return warnings;
}

/** Returns the path of the config file, if one is set. */
function configFile(env: Environment, settings: Settings): string | undefined {
  return settings.values()["config-file"] || env["ETCD_CONFIG_FILE"] || undefined;
}

/** Returns the flags and variables that are ignored because of the config file, as the user spelled them. */
function ignoredBecauseOfFile(env: Environment, settings: Settings): readonly string[] {
  const given = [...settings.spelled()]
    .filter(([flag]) => flag !== "config-file")
    .map(([, spelling]) => `--${spelling}`);
  const path = configFile(env, settings);
  const variables = Object.entries(env).filter(([variable, text = ""]) => {
    if (!variable.startsWith(prefix) || text === "") return false;
    return variable === "ETCD_CONFIG_FILE" ? text !== path : findTarget(toFlagName(variable)) !== undefined;
  });
  return [...given, ...variables.map(([variable]) => variable)];
}

/** Returns warnings about flags and feature gates that are set but have no effect. */
function noEffectWarnings(settings: Settings): readonly ConfigWarning[] {
  const gates = gatesWithoutEffect(settings.values()["feature-gates"]).map((gate) => {
    return { message: "this feature gate has no effect in this version", fields: { gate } };
  });
  const ignored = [...settings.spelled()].filter(([flag]) => flags[flag].isIgnored);
  const message = "this flag does not apply to litecd and is ignored";
  return [...gates, ...ignored.map(([, spelling]) => ({ message, fields: { flag: `--${spelling}` } }))];
}

/** Matches a listen URL that binds to all interfaces. */
const wildcardUrl = /^(https?):\/\/0\.0\.0\.0:(\d+)$/;

/**
 * Derives unset advertised URLs from this machine's address, as etcd does. This applies only to a member that listens on all interfaces.
 * The default URLs would not work for such a member: other machines cannot reach `localhost`, and the default port may be wrong.
 */
function withAdvertisedUrls(
  config: ServerConfig,
  settings: Settings,
  defaultHost: () => string | undefined,
): ServerConfig {
  const deriveUrl = (
    flag: "initial-advertise-peer-urls" | "advertise-client-urls",
    listenUrl = "",
  ): string | undefined => {
    const [, scheme, port] = wildcardUrl.exec(listenUrl) ?? [];
    const host = settings.isSet(flag) || port === undefined ? undefined : defaultHost();
    return host === undefined ? undefined : `${scheme}://${host}:${port}`;
  };
  const peerUrl = deriveUrl("initial-advertise-peer-urls", config.listenPeerUrls[0]);
  const clientUrl = deriveUrl("advertise-client-urls", config.listenClientUrls[0]);
  const isAlone = !settings.isSet("initial-cluster") && config.discovery.kind === "none";
  return {
    ...config,
    ...(clientUrl === undefined ? {} : { advertiseClientUrls: [clientUrl] }),
    ...(peerUrl === undefined ? {} : { initialAdvertisePeerUrls: [peerUrl] }),
    ...(peerUrl !== undefined && isAlone ? { initialCluster: [{ name: config.name, peerUrls: [peerUrl] }] } : {}),
  };
}
