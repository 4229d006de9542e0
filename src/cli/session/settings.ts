/**
 * Resolves a command's settings, in order of precedence: its own flags, the flags of `litectl shell`, ETCDCTL_* variables, then the
 * context. If endpoints are set in any way that etcdctl supports, the default context is ignored, so litectl behaves exactly like etcdctl.
 */
import { existsSync } from "node:fs";
import { exactEnvironment } from "../../base/typed-bytes.js";
import type { NamedContext } from "../../explore/connection/contexts.js";
import { ownFile } from "../../explore/connection/private-files.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import { environmentName, type FlagTable, type FlagValue, placeFlags } from "../command-line/flags.js";
import { readEnvironment } from "../command-line/parse.js";
import { kept } from "./kept-connections.js";

type Given = ReadonlyMap<string, FlagValue>;

export interface Settings {
  /** Flags set by the command line, the shell, the environment or the context. */
  readonly given: Given;
  /** The active context, if any. */
  readonly context: NamedContext | undefined;
  /** See `readEnvironment`. If there are conflicts, no context is loaded. */
  readonly conflicts: readonly string[];
  readonly unknown: readonly string[];
}

/** Selects the context for commands that set neither `--context` nor endpoints. */
const contextVariable = "LITECTL_CONTEXT";

/**
 * Resolves the settings for the command-line flags `onLine`. `inherited` lists the flags that have environment variables. Throws Failure if
 * the context cannot be used.
 */
export async function settingsOf(onLine: Given, inherited: FlagTable): Promise<Settings> {
  const typed = withShellFlags(onLine);
  const { values, ...complaints } = readEnvironment(exactEnvironment(), inherited, onLine);
  const given = new Map([...values, ...typed]);
  const context = complaints.conflicts.length > 0 ? undefined : await contextOf(typed, given);
  if (context === undefined) return { given, context, ...complaints };
  const { settledBy } = await import("../../explore/connection/contexts.js");
  return { ...settledBy(context, given), ...complaints };
}

/** Adds the shell's flags. A line that selects its own cluster inherits none of the shell's connection flags. */
function withShellFlags(onLine: Given): Given {
  const flags = kept()?.flags ?? new Map<string, FlagValue>();
  if (flags.size === 0) return onLine;
  const isElsewhere = ["endpoints", "discovery-srv", "context"].some((name) => onLine.has(name));
  return new Map([...[...flags].filter(([name]) => !isElsewhere || !placeFlags.includes(name)), ...onLine]);
}

async function contextOf(typed: Given, given: Given): Promise<NamedContext | undefined> {
  const onLine = typed.get("context");
  // A variable with an invalid value counts too, because etcdctl then uses its default endpoint.
  const variables = ["endpoints", "discovery-srv"]
    .map(environmentName)
    .filter((name) => (process.env[name] ?? "") !== "");
  const isAimed = given.has("endpoints") || given.has("discovery-srv") || variables.length > 0;
  if (onLine === "" || (onLine === undefined && isAimed)) return undefined;
  if (onLine !== undefined && variables.length > 0) {
    throw new Failure(
      ExitCode.Error, // same code as for a flag that conflicts with its variable
      `--context conflicts with ${variables[0]}: unset the variable or remove the flag`,
    );
  }
  const wanted = String(onLine ?? process.env[contextVariable] ?? "");
  // Fast path: this runs for every command, and most users have no contexts.
  if (wanted === "" && !existsSync(ownFile("config", "contexts.json") ?? "")) return undefined;
  const { contextNamed, readContexts } = await import("../../explore/connection/contexts.js");
  const contexts = readContexts();
  const name = wanted === "" ? contexts.current : wanted;
  return name === undefined ? undefined : { name, ...contextNamed(name, contexts) };
}
