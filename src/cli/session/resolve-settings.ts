/**
 * Resolves a command's settings. In order of precedence, they come from the command's own flags, the flags of `litectl shell`, ETCDCTL_*
 * variables, and the context (a saved connection).
 *
 * If endpoints are set in any way that etcdctl supports, the default context is ignored. litectl then behaves exactly like etcdctl.
 */
import { existsSync } from "node:fs";
import type { NamedContext } from "../../admin/connection/contexts.js";
import { privateFilePath } from "../../admin/connection/private-files.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import { readEnvironment } from "../command-line/environment.js";
import { connectionFlags, environmentName, type FlagTable, type FlagValue } from "../command-line/flags.js";
import { ExitCode, Failure } from "../failure.js";
import { currentShellState } from "./shell-state.js";

type Given = ReadonlyMap<string, FlagValue>;

export interface Settings {
  /** Flags set by the command line, the shell, the environment or the context. */
  readonly given: Given;
  /** The active context, if any. */
  readonly context: NamedContext | undefined;
  /**
   * `conflicts` lists the ETCDCTL_* variables whose flag is also on the command line. No context is loaded if there is a conflict.
   * `unknown` lists unrecognized ETCDCTL_* variables.
   */
  readonly conflicts: readonly string[];
  readonly unknown: readonly string[];
}

/** The environment variable that selects the context. It applies only if the command sets neither `--context` nor endpoints. */
const contextVariable = "LITECTL_CONTEXT";

/**
 * Resolves a command's settings. `onLine` holds the flags from the command line. `inherited` lists the flags that can be set by environment
 * variables. Throws Failure if the context cannot be used.
 */
export async function resolveSettings(onLine: Given, inherited: FlagTable): Promise<Settings> {
  const typed = withShellFlags(onLine);
  const { values, ...problems } = await readEnvironment(exactEnvironment(), inherited, onLine);
  const given = new Map([...values, ...typed]);
  const context = problems.conflicts.length > 0 ? undefined : await selectContext(typed, given);
  if (context === undefined) return { given, context, ...problems };
  const { mergeContext } = await import("../../admin/connection/contexts.js");
  return { ...mergeContext(context, given), ...problems };
}

/**
 * Adds the flags that `litectl shell` was started with. If the command selects its own cluster, the shell's connection flags are left out.
 */
function withShellFlags(onLine: Given): Given {
  const flags = currentShellState()?.flags ?? new Map<string, FlagValue>();
  if (flags.size === 0) return onLine;
  const selectsCluster = ["endpoints", "discovery-srv", "context"].some((name) => onLine.has(name));
  return new Map([...[...flags].filter(([name]) => !selectsCluster || !connectionFlags.includes(name)), ...onLine]);
}

async function selectContext(typed: Given, given: Given): Promise<NamedContext | undefined> {
  const onLine = typed.get("context");
  // An endpoint variable disables the default context even if its value is invalid. With an invalid value, etcdctl uses its default
  // endpoint, and litectl must do the same.
  const variables = ["endpoints", "discovery-srv"]
    .map(environmentName)
    .filter((name) => (process.env[name] ?? "") !== "");
  const hasEndpoints = given.has("endpoints") || given.has("discovery-srv") || variables.length > 0;
  if (onLine === "" || (onLine === undefined && hasEndpoints)) return undefined;
  if (onLine !== undefined && variables.length > 0) {
    throw new Failure(
      ExitCode.Error, // the same exit code as for a flag that conflicts with its ETCDCTL_* variable
      `--context conflicts with ${variables[0]}: unset the variable or remove the flag`,
    );
  }
  const wanted = String(onLine ?? process.env[contextVariable] ?? "");
  // Fast path: this runs for every command, and most users have no contexts.
  if (wanted === "" && !existsSync(privateFilePath("config", "contexts.json") ?? "")) return undefined;
  const { getContext, readContexts } = await import("../../admin/connection/contexts.js");
  const contexts = readContexts();
  const name = wanted === "" ? contexts.current : wanted;
  return name === undefined ? undefined : { name, ...getContext(name, contexts) };
}
