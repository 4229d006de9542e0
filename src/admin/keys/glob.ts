/** Shell-style glob patterns for keys. `*` and `?` match within one path segment, and `**` matches across segments. */
import { InputError } from "../../base/go/go-formats.js";

export interface Glob {
  /** The literal prefix of all matching keys, as byte text (a string that can also hold invalid UTF-8; see `byteText`). */
  readonly start: string;
  /** Whether the pattern has no wildcards. */
  readonly isKey: boolean;
  /** Whether a key, given as byte text, matches. */
  readonly matches: (key: string) => boolean;
}

/** Compiles a pattern. Throws InputError if it is invalid. */
export function compileGlob(pattern: string, separator: string): Glob {
  const characters = Array.from(pattern);
  const separatorSource = Array.from(separator, literal).join("");
  let [source, start, isKey, at] = ["", "", true, 0];
  while (at < characters.length) {
    const character = characters[at] ?? "";
    const isEscaped = character === "\\" && at + 1 < characters.length;
    if (isEscaped || !/[*?[]/.test(character)) {
      const unescaped = isEscaped ? (characters[at + 1] ?? "") : character;
      source += literal(unescaped);
      if (isKey) start += unescaped;
      at += isEscaped ? 2 : 1;
      continue;
    }
    const fragment = wildcard(characters, at, separator);
    source += fragment.source.replaceAll(separatorMark, separatorSource);
    isKey = false;
    at = fragment.end;
  }
  const expression = new RegExp(`^${source}$`, "su");
  return { start, isKey, matches: (key) => expression.test(key) };
}

/** Placeholder for the path separator in a regex fragment. NUL does not appear anywhere else in the generated regex source. */
const separatorMark = "\0";
const nonSeparator = `(?:(?!${separatorMark}).)`;

interface RegexFragment {
  readonly source: string;
  /** Index of the next character in the pattern. */
  readonly end: number;
}

function wildcard(characters: readonly string[], at: number, separator: string): RegexFragment {
  if (characters[at] === "?") return { source: nonSeparator, end: at + 1 };
  if (characters[at] === "[") return characterClass(characters, at);
  let end = at;
  while (characters[end] === "*") end++;
  if (end - at === 1) return { source: `${nonSeparator}*`, end };
  // If `**` is a whole segment, it can also match zero segments. The separator that follows `**` is then omitted too.
  const isLevel = at === 0 || characters.slice(0, at).join("").endsWith(separator);
  const afterSeparator = end + Array.from(separator).length;
  if (!isLevel || characters.slice(end, afterSeparator).join("") !== separator) return { source: ".*", end };
  return { source: `(?:.*${separatorMark})?`, end: afterSeparator };
}

/** Compiles a character class such as `[abc]` or `[a-z]`. A leading `!` or `^` negates it, and a leading `]` is literal. */
function characterClass(characters: readonly string[], at: number): RegexFragment {
  const isNegated = /[!^]/.test(characters[at + 1] ?? "");
  const first = at + (isNegated ? 2 : 1);
  const end = characters.indexOf("]", first + 1);
  if (end === -1) throw new InputError("the pattern has a [ without a closing ]; use \\[ for a literal [");
  let source = "";
  for (let index = first; index < end; index++) {
    const [from = "", dash, to = ""] = characters.slice(index, index + 3);
    const isRange = dash === "-" && index + 2 < end;
    if (isRange && (from.codePointAt(0) ?? 0) > (to.codePointAt(0) ?? 0)) {
      throw new InputError(`the pattern has an invalid range ${from}-${to}: its end is before its start`);
    }
    source += isRange ? `${literal(from)}-${literal(to)}` : literal(from);
    if (isRange) index += 2;
  }
  return { source: `(?!${separatorMark})[${isNegated ? "^" : ""}${source}]`, end: end + 1 };
}

function literal(character: string): string {
  return `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`;
}
