/**
 * Flag tables of the server, the gateway and the gRPC proxy, and their help text. The programs differ only in how they split a command
 * line: like etcd, the server follows Go's flag package, and the proxies follow pflag.
 */
import { wrapLine } from "../base/text/word-wrap.js";

export interface Flag<Value = unknown> {
  /** The value's type as shown in the help; undefined for boolean flags, which take no argument. */
  readonly argument: string | undefined;
  /**
   * The value to use if the flag is given without an argument. If `bareText` is set, the flag's argument is optional: the next command-line
   * word is taken as the argument only if it is a number.
   */
  readonly bareText?: string;
  /** The default value, in command-line syntax. */
  readonly defaultText: string;
  readonly meaning: string;
  /** Set if the flag is accepted for compatibility with etcd, but has no effect. */
  readonly isIgnored?: true;
  /** Parses one occurrence of the flag, or throws. `before` is the value of its earlier occurrences, for flags that accumulate. */
  parse(text: string, before?: Value): Value;
}

/** Flags by name. */
export type FlagTable = Readonly<Record<string, Flag>>;
export type ValuesOf<Table extends FlagTable> = { readonly [Name in keyof Table]: ReturnType<Table[Name]["parse"]> };

export function text(defaultText: string, meaning: string): Flag<string> {
  return { argument: "text", defaultText, meaning, parse: (word) => word };
}

export function ignored<Value>(flag: Flag<Value>): Flag<Value> {
  return { ...flag, isIgnored: true };
}

/** Returns the values of all flags: those in `given`, and the defaults of the others. */
export function withDefaults<Table extends FlagTable>(
  table: Table,
  given: ReadonlyMap<string, unknown>,
): ValuesOf<Table> {
  const defaults = Object.entries(table).map(([name, flag]) => [name, flag.parse(flag.defaultText)] as const);
  // The cast is safe: each value was produced by its own flag's parser.
  return Object.fromEntries([...defaults, ...given]) as ValuesOf<Table>;
}

/** Returns the text after a flag's name in the help. `placeholder` formats the name of the argument. */
export function describeArgument({ argument, bareText }: Flag, placeholder: (name: string) => string): string {
  if (argument === undefined) return "[=false]";
  return bareText === undefined ? ` ${placeholder(argument)}` : ` [${placeholder(argument)}]`;
}

export function describeFlag({ meaning, defaultText, isIgnored }: Flag): string {
  return `${meaning}${defaultText === "" ? "" : ` Default: ${defaultText}`}${isIgnored ? " (ignored)" : ""}`;
}

/** Returns the help entries of the flags, followed by a newline. */
export function formatFlags(table: FlagTable): string {
  return Object.entries(table)
    .map(([name, flag]) => formatTerm(`--${name}${describeArgument(flag, (word) => `<${word}>`)}`, describeFlag(flag)))
    .join("");
}

export function formatTerm(name: string, meaning: string): string {
  return `  ${name}\n${formatParagraph(meaning, 4)}`;
}

export function formatParagraph(words: string, margin: number): string {
  return `${wrapLine(" ".repeat(margin) + words, 100, margin)}\n`;
}

export const helpEntry: string = formatTerm("--help, -h", "Print this help and exit.");
