/**
 * Extracts the sample programs from Markdown files. Each `js` or `ts` block is a complete program that must run and type-check. A `prints`
 * block directly after it is its expected output. A `js fragment` block is incomplete and is not run.
 */
import { readFileSync } from "node:fs";

export interface Sample {
  /** The file and first line of the program, such as `docs/guides/watch.md:12`. */
  readonly name: string;
  readonly language: "js" | "ts";
  readonly code: string;
  /** The expected output. Undefined if there is no `prints` block. */
  readonly prints: string | undefined;
}

const block = /^```(\S+)([^\n]*)\n(.*?)^```$/gms;

/** Returns the programs in a file, in order. */
export function readSamples(root: string, file: string): Sample[] {
  const text = readFileSync(`${root}${file}`, "utf8");
  const blocks = [...text.matchAll(block)].map((match) => ({
    language: match[1],
    mark: match[2]?.trim(),
    code: match[3] ?? "",
    begin: match.index,
    end: match.index + match[0].length,
  }));
  return blocks.flatMap(({ language, mark, code, begin, end }, at) => {
    if ((language !== "ts" && language !== "js") || mark !== "") return [];
    const next = blocks[at + 1];
    const hasOutput = next?.language === "prints" && text.slice(end, next.begin).trim() === "";
    const line = text.slice(0, begin).split("\n").length + 1;
    return [{ name: `${file}:${line}`, language, code, prints: hasOutput ? next.code : undefined }];
  });
}
