/** JSON that is stored in one line, and that people see and edit in many. Pure. */

/** The blanks of a JSON text that has no line ends. */
interface Style {
  readonly colon: string;
  readonly comma: string;
  readonly brace: string;
  readonly bracket: string;
}

/** As programs write it, the usual ones first. */
const styles: readonly Style[] = [":", ": ", " : "].flatMap((colon) =>
  ["", " "].flatMap((brace) =>
    [",", ", "].flatMap((comma) => ["", " "].map((bracket) => ({ colon, comma, brace, bracket }))),
  ),
);

/** A text as it is edited, and the way back to how it is stored. */
export interface EditedForm {
  readonly text: string;
  /** What was typed, in the old form. What is no JSON stays as it is. */
  readonly stored: (typed: string) => string;
}

/** JSON in one line is indented if it can go back to exactly what it was; all else is edited as it is stored. */
export function editedForm(stored: string): EditedForm {
  const asItIs: EditedForm = { text: stored, stored: (typed) => typed };
  const [, body = "", end = ""] = /^([^\n]*)(\n?)$/.exec(stored) ?? [];
  const text = body === "" ? undefined : indentedJson(body);
  const style = text && styles.find((one) => inOneLine(text, one) === body);
  if (text === undefined || !style || !text.includes("\n")) return asItIs;
  return {
    text: text + end,
    stored: (typed) => (indentedJson(typed) === undefined ? typed : inOneLine(typed, style) + end),
  };
}

/** A string, a mark, or a number or word. */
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

/** Deeper JSON, and such that would grow more than this, is left as it is: a few kilobytes of `[` would make gigabytes. */
const limits = { depth: 100, growth: 20 } as const;

/** The text of a JSON object or array with a line for each member; undefined if it is none. */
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
    return false; // another text, which is shown as it is
  }
}

/** Where the string that begins at a quote is over. */
function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}
