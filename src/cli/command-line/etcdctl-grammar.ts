/**
 * Applies etcdctl's grammar to oclif's definitions, in place of oclif's parser. Scripts for etcdctl rely on forms that oclif rejects or
 * reads differently:
 *
 * - flags before and between the words of a command, and abbreviated commands: `--endpoints host mem l`;
 * - `--flag=false`, repeated flags, and values that look like flags;
 * - the position of `--`, which separates the keys of `watch` from the command to run;
 * - the messages of Go's parser, and each command's own message for a wrong number of arguments.
 *
 * No I/O.
 */
import type { Config } from "@oclif/core/interfaces";
import { InputError, parseBoolean } from "../../base/go/go-formats.js";
import { invalidFlagValue, type ParsedWords, parsePflags } from "../../base/go/pflag.js";
import { contextFlags, endpointFlags, type Flag, type FlagTable, type FlagValue, globalFlags } from "./flags.js";
import { subcommands } from "./subcommands.js";

export type CommandLine = ParsedWords<FlagValue>;

/** Parses the words into flags and arguments. Throws InputError for the first invalid word. */
export async function parseCommandLine(words: readonly string[], flags: FlagTable): Promise<CommandLine> {
  // oclif's value parsers are asynchronous, so they run after the words are split.
  const occurrences: (readonly [name: string, text: string])[] = [];
  const given = new Map<string, FlagValue>();
  try {
    return { ...parsePflags(words, flags, (name, text) => occurrences.push([name, text])), given };
  } finally {
    // An invalid value takes precedence over a syntax error, which can only come later on the line.
    for (const [name, text] of occurrences) {
      const flag = flags[name] as Flag;
      assertPrefixHasValue(name, text, { words, flags });
      const value = await parseValue(flag, text).catch((error: unknown) => {
        throw error instanceof InputError ? invalidFlagValue({ name, flag, text }, error) : error;
      });
      const before = given.get(name);
      given.set(name, typeof before === "object" ? before.concat(value as readonly string[]) : value);
    }
  }
}

/**
 * `--prefix` is a switch in other commands. Used like that, it would take the next flag as the prefix: `apply --prefix --prune` would write
 * keys below "--prune". Such a prefix must be joined with "=".
 */
function assertPrefixHasValue(name: string, text: string, line: { words: readonly string[]; flags: FlagTable }): void {
  const { words, flags } = line;
  if (name !== "prefix" || !words.some((word, at) => word === "--prefix" && words[at + 1] === text)) return;
  const [written] = text.split("=");
  const isFlag = Object.entries(flags).some(([long, { char }]) => written === `--${long}` || text === `-${char}`);
  if (isFlag || text === "--help" || text === "-h") throw new InputError("flag needs an argument: --prefix");
}

/** Parses one occurrence of a flag. Throws InputError. */
export async function parseValue(flag: Flag, text: string): Promise<FlagValue> {
  // No flag uses the second parameter, which is the running command.
  return flag.type === "boolean"
    ? parseBoolean(text)
    : ((await flag.parse(text, undefined as never, flag)) as FlagValue);
}

export interface Resolved {
  /** The unabbreviated words that name the command or topic; empty for litectl itself. */
  readonly path: readonly string[];
  /** The other words. */
  readonly words: readonly string[];
  /** The word after a topic that names none of its subcommands. */
  readonly unknown?: string;
}

/** Follows the command names in `argv`, and returns the deepest command or topic reached. */
export function resolveCommand(config: Config, argv: readonly string[]): Resolved {
  let path: readonly string[] = [];
  let words = argv;
  while (config.findCommand(path.join(":")) === undefined) {
    const at = indexOfName(words, topicFlags(path));
    if (at === undefined) break;
    const typed = words[at] ?? "";
    const name = expand(config, path, typed);
    if (name === undefined) return { path, words, unknown: typed };
    path = [...path, name];
    words = words.toSpliced(at, 1);
  }
  return { path, words };
}

/** Returns the name of the topic at `path` for error messages. Scripts know litectl and `utl` by the names of etcd's programs. */
export function programName(path: readonly string[]): string {
  if (path.length === 0) return "etcdctl";
  return path.join(":") === "utl" ? "etcdutl" : ["litectl", ...path].join(" ");
}

/** Returns the flags that the command or topic at `path` accepts. Loads the command. */
export async function acceptedFlags(config: Config, path: readonly string[]): Promise<FlagTable> {
  const command = await config.findCommand(path.join(":"))?.load();
  if (command !== undefined) return { ...command.baseFlags, ...command.flags };
  return path[0] === "utl" ? {} : topicFlags(path); // `utl` commands do not take litectl's global flags
}

/** Returns the flags that may follow a topic, before its subcommand. */
export function topicFlags(path: readonly string[]): FlagTable {
  return { ...globalFlags, ...contextFlags, ...(path[0] === "endpoint" ? endpointFlags : {}) };
}

/** Returns the index of the first word that is neither a flag nor a flag's value. An unknown flag is assumed to take a value. */
export function indexOfName(words: readonly string[], flags: FlagTable): number | undefined {
  for (let index = 0; index < words.length; index++) {
    const word = words[index] ?? "";
    if (word === "--") return undefined;
    if (word !== "" && !word.startsWith("-")) return index;
    if (takesNextWord(word, flags)) index++;
  }
  return undefined;
}

function takesNextWord(word: string, flags: FlagTable): boolean {
  if (word.includes("=") || word === "-h" || word === "--help") return false;
  if (word.startsWith("--")) return flags[word.slice(2)]?.type !== "boolean";
  if (word.length !== 2) return false;
  return Object.values(flags).find((flag) => flag.char === word[1])?.type !== "boolean";
}

/** Returns the full name for an exact name or an unambiguous prefix. */
function expand(config: Config, path: readonly string[], typed: string): string | undefined {
  if (!typed.includes(":") && config.findCommand([...path, typed].join(":")) !== undefined) return typed;
  const names = subcommands(config, path).map(({ name }) => name);
  if (names.includes(typed)) return typed;
  const matching = names.filter((name) => name.startsWith(typed) && name !== "utl");
  const primary = matching.filter((name) => isPrimary(path, name));
  const candidates = primary.length > 0 ? primary : matching;
  return candidates.length === 1 ? candidates[0] : undefined;
}

/** Whether a subcommand of the topic at `path` takes precedence in abbreviations, and is suggested for typos in scripts. */
export function isPrimary(path: readonly string[], name: string): boolean {
  return path.length > 0 || primaryCommands.has(name);
}

/**
 * etcdctl's commands, and `diff`, `export` and `import`. The list is closed, so that a new command cannot make their abbreviations ambiguous.
 */
const primaryCommands: ReadonlySet<string> = new Set(
  [
    "alarm auth check compaction completion defrag del diff downgrade elect endpoint export get help import lease lock make-mirror",
    "member move-leader options put role snapshot txn user version watch",
  ].flatMap((line) => line.split(" ")),
);
