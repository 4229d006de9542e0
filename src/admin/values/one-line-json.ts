/** Indents single-line JSON for display and editing, and restores its original style afterwards. No I/O. */

/** The whitespace style of single-line JSON. */
interface Style {
  readonly colon: string;
  readonly comma: string;
  readonly brace: string;
  readonly bracket: string;
}

/** The whitespace styles that JSON libraries produce, most common first. */
const styles: readonly Style[] = [":", ": ", " : "].flatMap((colon) =>
  ["", " "].flatMap((brace) =>
    [",", ", "].flatMap((comma) => ["", " "].map((bracket) => ({ colon, comma, brace, bracket }))),
  ),
);

/** The text to edit, and a function that converts the result back to the stored form. */
export interface EditedForm {
  readonly text: string;
  /** Converts edited text to the original style. Invalid JSON is returned unchanged. */
  readonly stored: (typed: string) => string;
}

/**
 * Returns the text to show in an editor. Single-line JSON is indented if the original can be restored exactly. Any other value is edited as
 * it is stored.
 */
export function editedForm(stored: string): EditedForm {
  const unchanged: EditedForm = { text: stored, stored: (typed) => typed };
  const [, body = "", end = ""] = /^([^\n]*)(\n?)$/.exec(stored) ?? [];
  const text = body === "" ? undefined : indentedJson(body);
  const style = text && styles.find((one) => inOneLine(text, one) === body);
  if (text === undefined || !style || !text.includes("\n")) return unchanged;
  return {
    text: text + end,
    stored: (typed) => (indentedJson(typed) === undefined ? typed : inOneLine(typed, style) + end),
  };
}

/** Matches a string, a punctuation character, or a number or keyword. */
const tokens = /"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

function inOneLine(json: string, { colon, comma, brace, bracket }: Style): string {
  const found = json.match(tokens) ?? [];
  return found
    .map((token, at) => {
      const isEmpty = /^[{[][}\]]$/.test(token + found[at + 1]) || /^[{[][}\]]$/.test(found[at - 1] + token);
      if (token === ":") return colon;
      if (token === ",") return comma;
      if (isEmpty) return token;
      if (token === "{") return token + brace;
      if (token === "}") return brace + token;
      if (token === "[") return token + bracket;
      return token === "]" ? bracket + token : token;
    })
    .join("");
}

/**
 * The maximum nesting depth, and the maximum ratio of indented size to original size. JSON that exceeds either limit is not indented, since
 * a few kilobytes of `[` would expand to gigabytes.
 */
const limits = { depth: 100, growth: 20 } as const;

/** Indents a JSON object or array, with one field or element per line. Returns undefined for any other text, or if `limits` is exceeded. */
export function indentedJson(text: string): string | undefined {
  if (!/^\s*[[{]/.test(text) || !isJson(text)) return undefined;
  const parts: string[] = [];
  let [depth, length] = [0, 0];
  const add = (part: string): void => {
    parts.push(part);
    length += part.length;
  };
  for (let at = 0; at < text.length; at++) {
    const character = text[at] ?? "";
    if (character === '"') {
      const end = endOfString(text, at);
      add(text.slice(at, end));
      at = end - 1;
    } else if (character === "{" || character === "[") {
      const end = text.slice(at + 1).search(/\S/) + at + 1;
      const isEmpty = text[end] === "}" || text[end] === "]";
      add(isEmpty ? character + text[end] : `${character}${lineAt(++depth)}`);
      if (isEmpty) at = end;
    } else if (character === "}" || character === "]") add(`${lineAt(--depth)}${character}`);
    else if (character === ",") add(`,${lineAt(depth)}`);
    else if (character === ":") add(": ");
    else if (!/\s/.test(character)) {
      scalar.lastIndex = at;
      const [word = ""] = scalar.exec(text) ?? [];
      add(word);
      at += word.length - 1;
    }
    if (depth > limits.depth || length > text.length * limits.growth + 1_000) return undefined;
  }
  return parts.join("");
}

/** A number, true, false or null. */
const scalar = /[\w.+-]+/y;

function lineAt(depth: number): string {
  return `\n${"  ".repeat(depth)}`;
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false; // not JSON, so the text is shown unchanged
  }
}

/** Returns the index after the closing quote of the string that starts at `start`. */
function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}
