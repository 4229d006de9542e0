/**
 * The grammar of pflag, the flag parser of etcdctl, etcdutl and etcd's proxies. It allows flags and arguments in any order, `-wjson`,
 * combined short flags, `--flag=false` and `--`. Errors have pflag's messages. No I/O.
 */
import { goQuote, InputError, parseBoolean } from "./go-formats.js";

/** The properties of a flag that determine how words are split. A boolean flag takes a value only after `=`. */
export interface FlagSyntax {
  readonly type: "boolean" | "option";
  readonly char?: string | undefined;
}

/** Converts one occurrence of a flag. `before` is the value of its earlier occurrences. Throws InputError. */
export type ValueParser<Value> = (name: string, text: string, before: Value | undefined) => Value;

export interface ParsedWords<Value> {
  /** Values of the flags that were given, by long name. */
  readonly given: ReadonlyMap<string, Value>;
  readonly args: readonly string[];
  /** Number of arguments before `--`; undefined if there is no `--`. */
  readonly argsBeforeDashes: number | undefined;
  /** Whether `--help` or `-h` was given. */
  readonly wantsHelp: boolean;
}

/** Splits the words into flags and arguments. Throws InputError. */
export function parsePflags<Value>(
  words: readonly string[],
  flags: Readonly<Record<string, FlagSyntax>>,
  parseValue: ValueParser<Value>,
): ParsedWords<Value> {
  return new LineParser(words, { ...flags, help: { type: "boolean", char: "h" } }, parseValue).parse();
}

class LineParser<Value> {
  private readonly words: string[];
  private readonly table: Readonly<Record<string, FlagSyntax>>;
  private readonly parseValue: ValueParser<Value>;
  private readonly given = new Map<string, Value>();
  private readonly args: string[] = [];
  private argsBeforeDashes: number | undefined;
  private wantsHelp = false;

  constructor(words: readonly string[], table: Readonly<Record<string, FlagSyntax>>, parseValue: ValueParser<Value>) {
    this.words = [...words];
    this.table = table;
    this.parseValue = parseValue;
  }

  parse(): ParsedWords<Value> {
    for (let word = this.words.shift(); word !== undefined; word = this.words.shift()) {
      if (word === "--") {
        this.argsBeforeDashes = this.args.length;
        this.args.push(...this.words.splice(0));
      } else if (word.startsWith("--")) this.parseLongFlag(word);
      else if (word.startsWith("-") && word !== "-") this.shortFlags(word.slice(1));
      else this.args.push(word);
    }
    return { given: this.given, args: this.args, argsBeforeDashes: this.argsBeforeDashes, wantsHelp: this.wantsHelp };
  }

  private parseLongFlag(word: string): void {
    const [, name = "", equals, value = ""] = /^--([^=]*)(=)?(.*)$/su.exec(word) ?? [];
    if (name === "" || name.startsWith("-")) throw new InputError(`bad flag syntax: ${word}`);
    const flag = Object.hasOwn(this.table, name) ? this.table[name] : undefined;
    if (flag === undefined) throw new InputError(`unknown flag: --${name}`);
    if (equals !== undefined) this.set(name, flag, value);
    else if (flag.type === "boolean") this.set(name, flag, "true");
    else this.set(name, flag, this.nextWord(`--${name}`));
  }

  /** Parses combined short flags. A flag that needs a value takes the rest of the word, or the next word if nothing is left. */
  private shortFlags(letters: string): void {
    let rest = letters;
    while (rest !== "") {
      const letter = String.fromCodePoint(rest.codePointAt(0) ?? 0);
      const [name, flag] = Object.entries(this.table).find(([, candidate]) => candidate.char === letter) ?? [];
      if (name === undefined || flag === undefined) {
        throw new InputError(`unknown shorthand flag: '${letter}' in -${rest}`);
      }
      const shortFlags = rest;
      rest = rest.slice(letter.length);
      if (rest.length > 1 && rest.startsWith("=")) return this.set(name, flag, rest.slice(1));
      if (flag.type === "boolean") this.set(name, flag, "true");
      else return this.set(name, flag, rest === "" ? this.nextWord(`'${letter}' in -${shortFlags}`) : rest);
    }
  }

  private nextWord(flagAsWritten: string): string {
    const word = this.words.shift();
    if (word === undefined) throw new InputError(`flag needs an argument: ${flagAsWritten}`);
    return word;
  }

  private set(name: string, flag: FlagSyntax, value: string): void {
    try {
      if (name === "help") this.wantsHelp = parseBoolean(value);
      else this.given.set(name, this.parseValue(name, value, this.given.get(name)));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw invalidFlagValue({ name, flag, text: value }, error);
    }
  }
}

/** Adds the flag and its text to the error of a value parser. */
export function invalidFlagValue(
  { name, flag, text }: { name: string; flag: FlagSyntax; text: string },
  error: InputError,
): InputError {
  const label = flag.char === undefined ? `--${name}` : `-${flag.char}, --${name}`;
  return new InputError(`invalid argument ${goQuote(text)} for "${label}" flag: ${error.message}`);
}

/** Parses a list flag as one record of Go's encoding/csv. An empty string gives an empty list. Throws InputError with Go's messages. */
export function parseList(line: string): readonly string[] {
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
