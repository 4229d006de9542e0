/**
 * Corrects a command line that uses `--prefix` in another command's way. It is a switch in `get` and `del`, takes a value in `export` and
 * `apply`, and is an argument in `tree` and `find`.
 */
import { InputError } from "../../base/go/go-formats.js";
import { type FlagSyntax, parsePflags } from "../../base/go/pflag.js";
import { shellQuote } from "../../base/text/shell-quote.js";

interface TypedCommand {
  readonly path: readonly string[];
  /** The words of the command line, without those of `path`. */
  readonly words: readonly string[];
  readonly table: Readonly<Record<string, FlagSyntax>>;
  /** The names of the command's arguments. */
  readonly argumentNames: readonly string[];
}

interface Parts {
  /** The flags other than the prefix flags, as shell words. */
  readonly flags: readonly string[];
  readonly args: readonly string[];
  /** The words after `--`. */
  readonly rest: readonly string[];
  readonly prefix: string | undefined;
  readonly destination: string | undefined;
}

const placeholder = "PREFIX";

/** Returns the hint for the parser's `error`, or undefined if the error is not about the way in which `--prefix` is used. */
export function prefixHint(error: string, command: TypedCommand): string | undefined {
  const name = `'${["litectl", ...command.path].join(" ")}'`;
  const type = command.table["prefix"]?.type;
  if (type === "boolean" && /^invalid argument .* for "--prefix" flag|^unknown flag: --dest-prefix$/s.test(error)) {
    const line = asSwitch(command);
    return line && `In ${name}, --prefix is a switch, and the prefix is an argument:\n  ${line}`;
  }
  if (type === "option" && error === "flag needs an argument: --prefix")
    return `In ${name}, --prefix takes the prefix as its value:\n  ${asValue(command)}`;
  if (command.argumentNames.includes("prefix") && error === "unknown flag: --prefix")
    return `${name} takes the prefix as an argument:\n  ${asArgument(command)}`;
  return undefined;
}

function asSwitch(command: TypedCommand): string | undefined {
  const { argumentNames: names } = command;
  const parts = split(command, "boolean");
  const at = names.findIndex((name) => name === "key" || name === "from");
  const usage = [...names.slice(0, at).map(toPlaceholder), placeholder];
  if (parts === undefined) return format(command, undefined, ["--prefix"], usage);
  const { args, prefix = "true", destination } = parts;
  // Such a value is a mistyped boolean.
  if (/^(?:y|yes|n|no|on|off|)$/i.test(prefix) || (destination !== undefined && !names.includes("to")))
    return undefined;
  const inserted = prefix === "true" || args.includes(prefix) ? args : args.toSpliced(at, 0, prefix);
  const all = destination === undefined ? inserted : [...inserted, destination];
  // With a key and another prefix, either could be meant. A guess could make `del` delete the wrong keys.
  const isClear = all.length <= at + (names.includes("to") ? 2 : 1);
  return format(command, parts, ["--prefix"], isClear ? all : usage);
}

function asValue(command: TypedCommand): string {
  const parts = split(command, "boolean");
  const [first = "", ...others] = parts?.args ?? [];
  // `make-mirror` needs its argument. Otherwise a single argument is the prefix only if it does not look like a file or an address.
  const isPrefix = others.length >= command.argumentNames.length || /^[^.:]*\/[^.:]*$/.test(first);
  const flags = [`--prefix=${isPrefix && first !== "" ? shellQuote(first) : placeholder}`];
  if (parts?.destination !== undefined) flags.push(`--dest-prefix=${shellQuote(parts.destination)}`);
  return format(command, parts, flags, isPrefix ? others : (parts?.args ?? []));
}

function asArgument(command: TypedCommand): string {
  const parts = split(command, "option");
  if (parts?.prefix === undefined || parts.prefix.startsWith("-")) {
    const asFlag = split(command, "boolean");
    return format(command, asFlag, [], asFlag?.args ?? command.argumentNames.map(toPlaceholder));
  }
  const before = command.argumentNames.slice(0, command.argumentNames.indexOf("prefix"));
  return format(command, parts, [], [...before.map((name, at) => parts.args[at] ?? toPlaceholder(name)), parts.prefix]);
}

/** Parses the words as if `--prefix` had this type. Returns undefined if the line has another syntax error. */
function split({ path, words, table }: TypedCommand, type: FlagSyntax["type"]): Parts | undefined {
  const lenient = { ...table, prefix: { type }, "dest-prefix": { type: "option" } } as const;
  const flags: string[] = [];
  try {
    const { given, args, argsBeforeDashes } = parsePflags<string>(words, lenient, (name, text) => {
      if (!/^(?:dest-)?prefix$/.test(name)) flags.push(formatFlag(name, text, table[name]));
      return text;
    });
    // Only `watch` gives the words after `--` another meaning.
    const end = path[0] === "watch" ? (argsBeforeDashes ?? args.length) : args.length;
    const [prefix, destination] = [given.get("prefix"), given.get("dest-prefix")];
    return { flags, args: args.slice(0, end), rest: args.slice(end), prefix, destination };
  } catch (error) {
    if (error instanceof InputError) return undefined;
    throw error;
  }
}

/** Does not repeat secrets. */
function formatFlag(name: string, text: string, flag: FlagSyntax | undefined): string {
  if (flag?.type === "boolean" && text === "true") return `--${name}`;
  if (/(?:password|token)$/.test(name)) return `--${name}=${toPlaceholder(name)}`;
  return `--${name}=${shellQuote(name.endsWith("user") ? text.replace(/:.*/s, "") : text)}`;
}

function format(
  { path }: TypedCommand,
  parts: Parts | undefined,
  flags: readonly string[],
  args: readonly string[],
): string {
  const { flags: others = [], rest = [] } = parts ?? {};
  const dashes = args.some((word) => word.startsWith("-") && word !== "-") ? ["--"] : [];
  const command = rest.length > 0 ? ["--", ...rest.map(shellQuote)] : [];
  return ["litectl", ...path, ...others, ...flags, ...dashes, ...args.map(shellQuote), ...command].join(" ");
}

function toPlaceholder(name: string): string {
  return name.toUpperCase().replaceAll(/\W/g, "_");
}
