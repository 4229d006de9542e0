/**
 * Splits a line into words like a POSIX shell. Supports whitespace, quotes, backslashes, comments, and ~ for the home directory. Other
 * shell syntax, such as pipes and variables, is rejected. Any line that is accepted therefore has the same meaning here as in a shell. No
 * I/O.
 */
import { InputError } from "../../base/go/go-formats.js";

/** The quote or escape that is still open at the end of the line. */
type OpenQuote = "'" | '"' | "\\" | undefined;

export interface SplitLine {
  readonly words: readonly string[];
  /** Start index of the last word, or the length of the line if it ends in whitespace. */
  readonly lastStart: number;
  readonly open: OpenQuote;
}

/** Splits a complete line. Throws InputError for unsupported shell syntax or an unclosed quote. */
export function splitShellWords(line: string, home = ""): readonly string[] {
  const { words, open } = splitLine(line, home);
  if (open === "\\") throw new InputError("the line ends with a backslash");
  if (open !== undefined) throw new InputError(`unclosed quote: ${open}`);
  return words;
}

/** Splits a line that may be incomplete. Throws InputError for unsupported shell syntax. */
export function splitLine(line: string, home = ""): SplitLine {
  return new Splitter(line, home).split();
}

/** Escapes a word with backslashes so that it parses as one word. */
export function escapeWord(word: string): string {
  if (word === "") return "''";
  return word.replace(/[^\w@%+=:,./*?[\]{}!^-]/gu, (character) =>
    character > "\u007f" ? character : `\\${character}`,
  );
}

const operatorCharacters = "|&;<>()`";
/** Matches a `$` that would start an expansion in a shell. */
const expansionPattern = /^\$[\w{(@*#?$!'"-]/;

class Splitter {
  private readonly line: string;
  private readonly home: string;
  private readonly words: string[] = [];
  private at = 0;
  /** The current word; undefined between words. */
  private word: string | undefined;
  private start = 0;
  private open: OpenQuote;

  constructor(line: string, home: string) {
    this.line = line;
    this.home = home;
  }

  split(): SplitLine {
    while (this.at < this.line.length) {
      const character = this.line[this.at] ?? "";
      if (this.word === undefined && character === "#") break;
      if (/\s/.test(character)) this.finishWord();
      else this.next(character);
      this.at++;
    }
    const lastStart = this.word === undefined ? this.line.length : this.start;
    this.finishWord();
    return { words: this.words, lastStart, open: this.open };
  }

  private finishWord(): void {
    if (this.word !== undefined) this.words.push(this.word);
    this.word = undefined;
  }

  private next(character: string): void {
    const isFirst = this.word === undefined;
    if (isFirst) this.start = this.at;
    this.word ??= "";
    const rest = this.line.slice(this.at);
    if (character === "'") this.readSingleQuoted();
    else if (character === '"') this.readDoubleQuoted();
    else if (character === "\\") this.readEscaped();
    else if (isFirst && /^~(?:[/\s]|$)/.test(rest)) this.word = this.home === "" ? "~" : this.home;
    else if (operatorCharacters.includes(character) || expansionPattern.test(rest)) throw unsupportedSyntax(character);
    else this.word += character;
  }

  private readSingleQuoted(): void {
    const end = this.line.indexOf("'", this.at + 1);
    if (end === -1) this.open = "'";
    const stop = end === -1 ? this.line.length : end;
    this.word += this.line.slice(this.at + 1, stop);
    this.at = stop;
  }

  private readDoubleQuoted(): void {
    for (this.at++; this.at < this.line.length; this.at++) {
      const character = this.line[this.at] ?? "";
      if (character === '"') return;
      if (character === "`" || expansionPattern.test(this.line.slice(this.at).replace(/^\$["']/, "$ ")))
        throw unsupportedSyntax(character);
      const following = this.line[this.at + 1] ?? "";
      const isEscape = character === "\\" && following !== "" && '"\\$`'.includes(following);
      if (isEscape) this.at++;
      this.word += isEscape ? following : character;
    }
    this.open = '"';
  }

  private readEscaped(): void {
    this.at++;
    const character = this.line[this.at];
    if (character === undefined) this.open = "\\";
    else this.word += character;
  }
}

function unsupportedSyntax(character: string): InputError {
  return new InputError(
    `the shell character "${character}" is not supported here: put it in single quotes to use it literally`,
  );
}
