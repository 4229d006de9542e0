/** The command line of `litecd init` and `litecd join`: its help, and its split into addresses, own flags and the server's ordinary flags. */
import { closestMatch } from "../../base/text/did-you-mean.js";
import { type FlagTable, formatFlags, formatParagraph, helpEntry, withDefaults } from "../../serving/flags.js";
import { flags } from "../config/flags.js";
import { commonFlags, initFlags, joinFlags, type ManagedValues, managedFlags } from "../config/managed-flags.js";
import { type ConfigSources, isServiceLink, toVariableName } from "../config/parse.js";
import { ConfigError, findTarget, isSwitch, withErrorPrefix } from "../config/settings.js";
import { containsToken, tokenVariable } from "./join-token.js";

export type Command = "init" | "join";

export interface Arguments {
  readonly addresses: readonly string[];
  readonly values: ManagedValues;
  /** The remaining arguments and variables, for the server's own parser. */
  readonly rest: Pick<ConfigSources, "argv" | "env">;
}

const ownFlags: Readonly<Record<Command, FlagTable>> = {
  init: { ...commonFlags, ...initFlags },
  join: { ...commonFlags, ...joinFlags },
};

/** `argv` starts after the command's name. Throws ConfigError. */
export function splitArguments(command: Command, { argv, env }: Pick<ConfigSources, "argv" | "env">): Arguments {
  // Check first, because other errors quote the argument or variable.
  const variables = Object.entries(env).flatMap(([name, value = ""]) => (name.startsWith("ETCD_") ? [value] : []));
  if ([...argv, ...variables].some(containsToken))
    throw new ConfigError(`a join token must be in the file named by --token-file, or in ${tokenVariable}`, 2);
  const own = ownFlags[command];
  const given = new Map<string, unknown>();
  const addresses: string[] = [];
  const others: string[] = [];
  const words = [...argv];
  for (let word = words.shift(); word !== undefined; word = words.shift()) {
    const [, name, text] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    const flag = name !== undefined && Object.hasOwn(own, name) ? own[name] : undefined;
    if (name === undefined) addresses.push(...word.split(/[\s,]+/).filter((address) => address !== ""));
    else if (flag === undefined)
      others.push(word, ...(takesValue(command, name) && text === undefined ? words.splice(0, 1) : []));
    else {
      const value = text ?? (flag.argument === undefined ? "true" : words.shift());
      if (value === undefined) throw new ConfigError(`--${name} requires a value`, 2);
      given.set(
        name,
        withErrorPrefix(`--${name}=${value}:`, 2, () => flag.parse(value)),
      );
    }
  }
  readVariables(own, env, given);
  return {
    addresses,
    values: withDefaults(managedFlags, given),
    rest: { argv: others, env: withoutOwnVariables(command, env) },
  };
}

/** Whether one of the server's ordinary flags takes a value. Throws ConfigError if there is no such flag. */
function takesValue(command: Command, name: string): boolean {
  if (["help", "h", "version"].includes(name)) return false;
  const target = findTarget(name);
  if (target !== undefined) return !isSwitch(target);
  if (Object.hasOwn(managedFlags, name))
    throw new ConfigError(`--${name} is a flag of litecd ${command === "init" ? "join" : "init"}`, 2);
  const known = [...Object.keys(ownFlags[command]), ...Object.keys(flags)];
  const similar = name === "token" ? "token-file" : closestMatch(name.replaceAll("_", "-"), known);
  const suggestion = similar === undefined ? "" : `; did you mean --${similar}?`;
  throw new ConfigError(`unknown flag --${name}${suggestion} (see litecd --help)`, 2);
}

function readVariables(own: FlagTable, env: ConfigSources["env"], given: Map<string, unknown>): void {
  for (const [name, flag] of Object.entries(own)) {
    const variable = toVariableName(name);
    const text = env[variable] ?? "";
    if (text === "" || isServiceLink(variable, text)) continue;
    if (given.has(name))
      throw new ConfigError(`${variable} and --${name} are both set; the flag shadows the variable, so unset one`);
    given.set(
      name,
      withErrorPrefix(`${variable}=${text}:`, 1, () => flag.parse(text)),
    );
  }
}

/** Also drops the other command's variables, so that `init` can run in the environment of a service that runs `join`. */
function withoutOwnVariables(command: Command, env: ConfigSources["env"]): ConfigSources["env"] {
  // For `join`, --accept-loss is the ordinary flag.
  const own = Object.keys(managedFlags)
    .filter((name) => command === "init" || !Object.hasOwn(flags, name))
    .map(toVariableName);
  return Object.fromEntries(Object.entries(env).filter(([variable]) => !own.includes(variable)));
}

const introductions: Readonly<Record<Command, readonly [usage: string, description: string]>> = {
  init: [
    "litecd init --advertise HOST --data-dir DIR [flags]",
    "Creates a cluster with TLS and authentication, and runs its first member. Writes join-token and admin.json into the data " +
      "directory. Run this command once, never in a service: litecd join starts the member again.",
  ],
  join: [
    "litecd join MEMBER... --token-file FILE --advertise HOST --data-dir DIR [flags]",
    "Runs a member of a cluster that was created with litecd init. If the data directory is empty, first asks the members to add " +
      "this one, or to replace its former self. MEMBER is the HOST or HOST:PEER-PORT of a member; list all of them.",
  ],
};

/** Ordinary flags whose defaults differ for these commands. */
const changedFlags = {
  "data-dir": { ...flags["data-dir"], meaning: "Path of the data directory. Required.", defaultText: "" },
  name: { ...flags.name, meaning: "Name of this member.", defaultText: "HOST, or HOST:PEER-PORT with another port" },
  "auto-maintenance": { ...flags["auto-maintenance"], defaultText: "true" },
};

export function commandHelp(command: Command): string {
  const [usage, description] = introductions[command];
  const others = 'The flags in "litecd --help" apply too, except those for bootstrapping and certificates.';
  const entries = formatFlags({ ...ownFlags[command], ...changedFlags }) + helpEntry;
  return `Usage: ${usage}\n\n${formatParagraph(description, 0)}\nFlags:\n${entries}\n${formatParagraph(others, 0)}`;
}
