/** Lists and reads the Markdown pages of the documentation. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../..", import.meta.url));

const generated = ["cli", "metrics", "server-flags"].map((name) => `docs/reference/${name}.md`);

/** The pages below docs/ that are not generated, as paths from the repository's root. */
export const writtenPages = ["docs", "docs/start", "docs/guides", "docs/reference"]
  .flatMap((folder) => readdirSync(join(root, folder)).map((name) => `${folder}/${name}`))
  .filter((page) => page.endsWith(".md") && !generated.includes(page));

export function readPage(page: string): string {
  return readFileSync(join(root, page), "utf8");
}

/** Returns the words of a page, without code blocks, link targets and the markup of lists, headings and tables. */
export function proseWords(text: string): string[] {
  const prose = text.replaceAll(/^ *```.*?^ *```$/gms, "").replaceAll(/\]\([^)]*\)/g, "");
  return prose.split(/\s+/).filter((word) => /[a-z]/i.test(word));
}
