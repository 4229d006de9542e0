/**
 * Parses flags from the command line and the environment, with etcdctl's grammar instead of oclif's. The grammar allows flags and arguments
 * in any order, `-wjson`, combined short flags, `--flag=false` and `--`. No I/O.
 */
import { goQuote, InputError, parseBoolean, parseDuration, parseInteger } from "../../base/go-formats.js";
import { environmentName, type Flag, type FlagTable, type FlagValue, type FlagValues } from "./flags.js";

export interface CommandLine {
  /** Values of the flags that were given, by long name. */
  readonly given: ReadonlyMap<string, FlagValue>;
  readonly args: readonly string[];
  /** Number of arguments before `--`; undefined if there is no `--`. */
  readonly argsBeforeDashes: number | undefined;
  readonly wantsHelp: boolean;
}

/** Parses the words into flags and arguments. Throws InputError with the messages of pflag, etcdctl's flag parser. */
export function parseCommandLine(words: readonly string[], table: FlagTable): CommandLine {
  return new LineParser(words, { ...table, help: helpFlag }).parse();
}

/** Returns the value of every flag in the table, using the default for flags that were not given. */
export function flagValues<Table extends FlagTable>(table: Table, given: ReadonlyMap<string, FlagValue>) {
  const entries = Object.entries(table).map(([name, flag]) => [name, given.get(name) ?? flag.initial]);
  return Object.fromEntries(entries) as FlagValues<Table>;
}

const helpFlag: Flag = { kind: "boolean", initial: false, short: "h", summary: "help for the command" };

class LineParser {
  private readonly words: string[];
  private readonly table: FlagTable;
  private readonly given = new Map<string, FlagValue>();
  private readonly args: string[] = [];
  private argsBeforeDashes: number | undefined;

  constructor(words: readonly string[], table: FlagTable) {
    this.words = [...words];
    this.table = table;
  }

  parse(): CommandLine {
    for (let word = this.words.shift(); word !== undefined; word = this.words.shift()) {
      if (word === "--") {
        this.argsBeforeDashes = this.args.length;
        this.args.push(...this.words.splice(0));
      } else if (word.startsWith("--")) this.parseLongFlag(word);
      else if (word.startsWith("-") && word !== "-") this.shortFlags(word.slice(1));
      else this.args.push(word);
    }
    const wantsHelp = this.given.get("help") === true;
    this.given.delete("help");
    return { given: this.given, args: this.args, argsBeforeDashes: this.argsBeforeDashes, wantsHelp };
  }

  private parseLongFlag(word: string): void {
    const [, name = "", equals, value = ""] = /^--([^=]*)(=)?(.*)$/su.exec(word) ?? [];
    if (name === "" || name.startsWith("-")) throw new InputError(`bad flag syntax: ${word}`);
    const flag = Object.hasOwn(this.table, name) ? this.table[name] : undefined;
    if (flag === undefined) throw new InputError(`unknown flag: --${name}`);
    if (equals !== undefined) this.set(name, flag, value);
    else if (flag.kind === "boolean") this.set(name, flag, "true");
    else this.set(name, flag, this.nextWord(`--${name}`));
  }

  /** Parses combined short flags. A flag that needs a value takes the rest of the word, or the next word if nothing is left. */
  private shortFlags(letters: string): void {
    let rest = letters;
    while (rest !== "") {
      const letter = String.fromCodePoint(rest.codePointAt(0) ?? 0);
      const [name, flag] = Object.entries(this.table).find(([, candidate]) => candidate.short === letter) ?? [];
      if (name === undefined || flag === undefined) {
        throw new InputError(`unknown shorthand flag: '${letter}' in -${rest}`);
      }
      const shortFlags = rest;
      rest = rest.slice(letter.length);
      if (rest.length > 1 && rest.startsWith("=")) return this.set(name, flag, rest.slice(1));
      if (flag.kind === "boolean") this.set(name, flag, "true");
      else return this.set(name, flag, rest === "" ? this.nextWord(`'${letter}' in -${shortFlags}`) : rest);
    }
  }

  private nextWord(flagAsWritten: string): string {
    const word = this.words.shift();
    if (word === undefined) throw new InputError(`flag needs an argument: ${flagAsWritten}`);
    return word;
  }

  private set(name: string, flag: Flag, value: string): void {
    try {
      this.given.set(name, parseValue(flag, value, this.given.get(name)));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      const flagLabel = flag.short === undefined ? `--${name}` : `-${flag.short}, --${name}`;
      throw new InputError(`invalid argument ${goQuote(value)} for "${flagLabel}" flag: ${error.message}`);
    }
  }
}

/** Parses one occurrence of a flag. `before` is the value from earlier occurrences. Throws InputError. */
function parseValue(flag: Flag, value: string, before?: FlagValue): FlagValue {
  switch (flag.kind) {
    case "boolean":
      return parseBoolean(value);
    case "integer":
      return (
        (flag.counts === "seconds" ? wholeSeconds(value) : undefined) ??
        parseInteger(value, { base: 0, sign: flag.sign ?? "signed" })
      );
    case "string":
      return value;
    case "duration":
      return parseDuration(flag.counts === "seconds" && /^\d+$/.test(value) ? `${value}s` : value, flag);
    case "list":
      return [...(Array.isArray(before) ? (before as readonly string[]) : []), ...parseRecord(value)];
  }
}

/** Converts a duration with a unit to seconds. Returns undefined if the duration is invalid or is not a whole number of seconds. */
function wholeSeconds(value: string): bigint | undefined {
  const ns = /[a-z]$/.test(value) ? tryParse(() => parseDuration(value, { days: true })) : undefined;
  return ns === undefined || ns % second !== 0n ? undefined : ns / second;
}

const second = 1_000_000_000n;

/** Parses a list flag as one record of Go's encoding/csv. An empty string gives an empty list. Throws InputError with Go's messages. */
export function parseRecord(line: string): readonly string[] {
  if (line === "") return [];
  const fields: string[] = [];
  let at = 0;
  for (;;) {
    const field = line[at] === '"' ? quotedField(line, at) : plainField(line, at);
    fields.push(field.value);
    if (field.end >= line.length) return fields;
    at = field.end + 1; // past the comma
  }
}

interface Field {
  readonly value: string;
  /** Index of the comma after the field, or the end of the line. */
  readonly end: number;
}

function plainField(line: string, start: number): Field {
  const comma = line.indexOf(",", start);
  const end = comma === -1 ? line.length : comma;
  const quote = line.slice(start, end).indexOf('"');
  if (quote !== -1) throw csvError(line, start + quote, 'bare " in non-quoted-field');
  return { value: line.slice(start, end), end };
}

function quotedField(line: string, start: number): Field {
  let value = "";
  let at = start + 1;
  for (;;) {
    const quote = line.indexOf('"', at);
    if (quote === -1) throw csvError(line, line.length, 'extraneous or missing " in quoted-field');
    value += line.slice(at, quote);
    const next = line[quote + 1];
    if (next === undefined || next === ",") return { value, end: quote + 1 };
    if (next !== '"') throw csvError(line, quote, 'extraneous or missing " in quoted-field');
    value += '"';
    at = quote + 2;
  }
}

function csvError(line: string, index: number, problem: string): InputError {
  const column = Buffer.byteLength(line.slice(0, index)) + 1;
  return new InputError(`parse error on line 1, column ${column}: ${problem}`);
}

/** The result of reading the ETCDCTL_* variables. */
interface EnvironmentValues {
  /** Flag values from the environment. */
  readonly values: ReadonlyMap<string, FlagValue>;
  /** Variables whose flag is also on the command line. etcdctl treats such a conflict as a fatal error. */
  readonly conflicts: readonly string[];
  /** The names of unrecognized ETCDCTL_* variables. Values are omitted, because they may be passwords. */
  readonly unknown: readonly string[];
}

/** Variables that etcdctl recognizes although they have no flag. They cause no warning. */
const variablesWithoutFlag: readonly string[] = [
  "ETCDCTL_API",
  "ETCDCTL_COMPAT",
  "ETCDCTL_WATCH_KEY",
  "ETCDCTL_WATCH_RANGE_END",
];

/**
 * Reads the `inherited` flags from their ETCDCTL_* variables. As in etcdctl, an invalid value counts as unset. The exception is an invalid
 * boolean, such as ETCDCTL_INSECURE_TRANSPORT=no, which counts as false.
 */
export function readEnvironment(
  env: Readonly<Record<string, string | undefined>>,
  inherited: FlagTable,
  given: ReadonlyMap<string, FlagValue>,
): EnvironmentValues {
  const values = new Map<string, FlagValue>();
  const conflicts: string[] = [];
  const names = new Set(variablesWithoutFlag);
  for (const [name, flag] of Object.entries(inherited)) {
    const variable = environmentName(name);
    const value = env[variable] ?? "";
    names.add(variable);
    if (value === "") continue;
    if (given.has(name)) conflicts.push(variable);
    const parsed = flag.kind === "boolean" ? parseBooleanOrFalse(value) : tryParse(() => parseValue(flag, value));
    if (parsed !== undefined) values.set(name, parsed);
  }
  const unknown = Object.keys(env).filter((name) => name.startsWith("ETCDCTL_") && !names.has(name));
  return { values, conflicts, unknown };
}

function parseBooleanOrFalse(value: string): boolean {
  return tryParse(() => parseBoolean(value)) ?? false;
}

/** Returns the result of `parse`, or undefined if it throws InputError. */
export function tryParse<Value>(parse: () => Value): Value | undefined {
  try {
    return parse();
  } catch (error) {
    if (error instanceof InputError) return undefined;
    throw error;
  }
}
