/** Splits an input line of `txn` or `watch -i` into words, with etcdctl's quoting rules instead of a shell's. No I/O. */

import { unquote } from "../../base/go/go-formats.js";
import { ExitCode, Failure } from "../failure.js";

/** Matches a "…" literal, a '…' string, or anything up to the next whitespace. An unclosed quote character is dropped. */
const wordPattern = /"(?:[^"\\]|\\.)*"|'[^']*'|[^'"\s]\S*/gsu;

/**
 * Splits a line of `txn` or `watch -i` into words. The words are byte text (see go-formats.ts). Throws Failure (exit code 3) for an invalid
 * escape in a "…" literal.
 */
export function splitWords(line: string): readonly string[] {
  return (line.match(wordPattern) ?? []).map((word) => {
    if (word.startsWith("'")) return word.slice(1, -1);
    if (!word.startsWith('"')) return word;
    const text = unquote(word);
    if (text === undefined) throw new Failure(ExitCode.InvalidInput, "invalid syntax");
    return text;
  });
}
