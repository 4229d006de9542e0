/**
 * Reads and writes .env files. The format has no specification, so the reader refuses the forms on which shells, Docker Compose and dotenv
 * libraries disagree. Those libraries cannot be used here: they skip invalid lines, cut a value at "#" and report no line numbers.
 */
import { readableText } from "../../values/report-json.js";
import { type ConfigEntry, ConfigError, type EntryList } from "../entries.js";
import { cannotHold } from "../key-tree.js";

const namePattern = String.raw`[\w.-]+`;
const validName = new RegExp(`^${namePattern}$`);
const assignment = new RegExp(String.raw`[ \t]*(?:export[ \t]+)?(${namePattern})[ \t]*=`, "y");
const lineEnd = /[ \t]*(?:#[^\n]*)?(?:\n|$)/y;
const quoted = /[ \t]*(?:'([^']*)'|"([^"\\]*(?:\\[^][^"\\]*)*)")/y;
const restOfLine = /[^\n]*/y;
/** The start of a variable or a command, which some readers expand. */
const expansion = /\$[A-Za-z_{(]/;

export function read(text: string, entries: EntryList): void {
  let at = 0;
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at;
    const match = pattern.exec(text);
    at += match?.[0].length ?? 0;
    return match;
  };
  for (let line = 1; at < text.length; line++) {
    if (take(lineEnd) !== null) continue;
    const name = take(assignment)?.[1];
    if (name === undefined)
      throw new ConfigError(line, 'expected NAME=value, with only letters, digits, "_", "." and "-" in the name');
    const [written, single, double] = take(quoted) ?? [];
    const value =
      single ?? (double === undefined ? unquoted(take(restOfLine)?.[0] ?? "", line) : unescape(double, line));
    if (take(lineEnd) === null) throw new ConfigError(line, "the value continues after its closing quote");
    entries.add({ name, value: Buffer.from(value), origin: line });
    line += (written?.split("\n").length ?? 1) - 1;
  }
}

function unquoted(rest: string, line: number): string {
  const comment = rest.search(/[ \t]#/);
  const value = (comment === -1 ? rest : rest.slice(0, comment)).trim();
  if (/^["']/.test(value)) throw new ConfigError(line, "the value has no closing quote");
  if (value.includes("#")) throw ambiguous('a "#" that may begin a comment', line);
  if (value.startsWith("`")) throw ambiguous("a backquote that may begin a command or a quotation", line);
  if (value.endsWith("\\")) throw ambiguous("a final backslash that may continue the line", line);
  if (expansion.test(value)) throw variableError(line);
  return value;
}

const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t" };

function unescape(text: string, line: number): string {
  if (expansion.test(text.replace(/\\[^]/g, " "))) throw variableError(line);
  return text.replace(/\\([nrt"\\$`])/g, (_, character: string) => escapes[character] ?? character);
}

function variableError(line: number): ConfigError {
  return ambiguous('a "$" that may begin a variable, and variables are not expanded', line);
}

function ambiguous(found: string, line: number): ConfigError {
  return new ConfigError(line, `the value has ${found}: put the value in single quotes to store it as written`);
}

export function write(entries: readonly ConfigEntry[]): string {
  const lines = entries.map((entry) => {
    if (!validName.test(entry.name))
      throw cannotHold(entry, 'a name in a .env file can have only letters, digits, "_", "." and "-"');
    const text = readableText(entry.value);
    if (text === undefined) throw cannotHold(entry, "a .env file cannot hold a binary value");
    return `${entry.name}=${quote(text)}\n`;
  });
  return lines.length === 0 ? "# no keys\n" : lines.join("");
}

/** Quotes a value so that a shell that sources the file expands nothing. */
function quote(text: string): string {
  if (/^[\w@%+:,./-]*$/.test(text)) return text;
  if (!/['\r]/.test(text)) return `'${text}'`;
  return `"${text.replace(/["\\$`]/g, "\\$&").replaceAll("\r", "\\r")}"`;
}
