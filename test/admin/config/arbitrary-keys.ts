/** Generators of keys and values that are hard to write to a file. Names are latin1 strings with one character per byte. */
import { fc } from "../../support/fast-check.js";

const oddWords = [
  [
    "",
    "a",
    "b",
    "A",
    ".",
    "..",
    ".git",
    "%",
    "%a",
    "%2F",
    "a%",
    "\\",
    "..\\..",
    " ",
    " a",
    "a ",
    "\u00a0a",
    "\u200ba",
    "\ufeff",
  ],
  [
    "007",
    "1.10",
    "-0",
    "1e3",
    "0x1F",
    "1_000",
    "1:30",
    "12345678901234567890",
    "2026-01-02",
    "5432",
    "no",
    "y",
    "true",
    "null",
    "~",
  ],
  [
    "<<",
    "=",
    "- a",
    "? a",
    "a: b",
    "a #b",
    "#",
    "*a",
    "&a",
    "!a",
    "|",
    ">",
    "[]",
    "{}",
    "---",
    "...",
    "%YAML",
    "@",
    "`",
    "'",
    '"',
  ],
  [
    "$base64",
    "__proto__",
    "key",
    "value",
    "header",
    "cluster_id",
    "kvs",
    "count",
    "format",
    "litectl-export",
    "export",
  ],
  [
    "$a",
    "$(a)",
    "\\n",
    "\n",
    "\r",
    "\r\n",
    "\t",
    "a\n",
    "\na",
    "a\n\n",
    " a\n b",
    "a \nb",
    "\u2028",
    "é",
    "😀",
    "\ufffd",
    "\uffff",
  ],
].flat();
const word = fc.oneof(
  { arbitrary: fc.constantFrom(...oddWords), weight: 5 },
  fc.string({ unit: "grapheme", maxLength: 5 }),
);
const phrase = fc.oneof(
  word,
  fc.array(word, { maxLength: 4 }).map((words) => words.join("")),
);
const controls = fc.constantFrom("\0", "a\u001b", "\u007f", "\u0085").map((text) => Buffer.from(text));
const binary = fc.uint8Array({ maxLength: 6 }).map((bytes) => Buffer.from(bytes));

export const textValue = phrase.map((text) => Buffer.from(text));
export const anyValue = fc.oneof({ arbitrary: textValue, weight: 4 }, controls, binary);

function path(segment: fc.Arbitrary<Buffer>): fc.Arbitrary<string> {
  // Few distinct segments make it likely that one key is a prefix of another.
  const common = fc.constantFrom("", "a", ".", "header", "cluster_id", "$base64");
  const part = fc.oneof(
    common,
    segment.map((bytes) => bytes.toString("latin1")),
  );
  const deep = fc.integer({ min: 30, max: 70 }).map((levels) => "d/".repeat(levels));
  const usual = fc.array(part, { minLength: 1, maxLength: 4 }).map((parts) => parts.join("/"));
  return fc.oneof({ arbitrary: usual, weight: 30 }, deep);
}

const textSegment = fc.oneof({ arbitrary: word.map((text) => Buffer.from(text)), weight: 8 }, controls);
export const textName = path(textSegment);
export const anyName = path(fc.oneof({ arbitrary: textSegment, weight: 5 }, binary));
export const envName = fc.oneof(fc.stringMatching(/^[\w.-]{1,6}$/), fc.constant("export"));

/** Generates distinct names with values, in key order. */
export function stores(names: fc.Arbitrary<string>, values: fc.Arbitrary<Buffer>): fc.Arbitrary<[string, Buffer][]> {
  return fc
    .uniqueArray(fc.tuple(names, values), { selector: ([name]) => name, maxLength: 12 })
    .map((pairs) => pairs.toSorted(([one], [other]) => (one < other ? -1 : 1)));
}
