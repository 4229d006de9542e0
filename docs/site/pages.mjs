/** The site's pages and navigation, which both come from the lists in docs/README.md. Paths are relative to the repository. */
import { readdirSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("../..", import.meta.url));

/** The build copies the pages here, because VitePress resolves its packages from their folder. */
export const copies = join(root, "docs/site/copies");

const read = (path) => readFileSync(join(root, path), "utf8");

/** The groups of docs/README.md, each with the title and the path of its pages. */
const groups = read("docs/README.md")
  .split(/^## /m)
  .slice(1)
  .map((section) => ({
    text: section.split("\n")[0],
    pages: [...section.matchAll(/^- \[(.+?)\]\((.+?)\)/gm)].map(([, text, link]) => ({
      text,
      source: posix.join("docs", link),
    })),
  }));

const apiIndex = "docs/api/README.md";
const apiPages = readdirSync(join(root, "docs/api"))
  .map((name) => `docs/api/${name}`)
  .filter((source) => source !== apiIndex)
  .map((source) => ({ text: /^# (.*)/m.exec(read(source))[1], source }));

/** Each example program is a page too. */
const programs = readdirSync(join(root, "examples"), { recursive: true, encoding: "utf8" })
  .map((path) => `examples/${path.replaceAll("\\", "/")}`)
  .filter((path) => /\.m?js$/.test(path) && !path.includes("/node_modules/"));

export const sources = [
  ...[...groups.flatMap(({ pages }) => pages), ...apiPages].map(({ source }) => source),
  ...programs,
];

/** Returns the path of a source's copy, which must be a Markdown file. */
export const copyPath = (source) => (source.endsWith(".md") ? source : `${source}.md`);

/** Returns the Markdown of a page. The site renders no HTML, so it would show a generator's comment as text. */
export function readMarkdown(source) {
  if (source.endsWith(".md")) return read(source).replace(/^<!--.*-->\s*/, "");
  return `---\nsearch: false\nprev: false\nnext: false\n---\n\n# ${source}\n\n\`\`\`\`js\n${read(source)}\`\`\`\`\n`;
}

/** Maps each copy to its path in the site. The first page is the home page. */
export const sitePaths = new Map(
  sources.map(copyPath).map((path, at) => [
    path,
    at === 0
      ? "index.md"
      : path
          .replace(/^docs\//, "")
          .replace("README", "index")
          .toLowerCase(),
  ]),
);

/** Returns the URL of a page below the site's base, or undefined if `source` is not a page. */
export function pageUrl(source) {
  const path = sitePaths.get(copyPath(source));
  return path === undefined ? undefined : `/${path.replace(/\.md$/, ".html").replace(/index\.html$/, "")}`;
}

function sidebarItem({ text, source }) {
  const item = { text, link: pageUrl(source) };
  return source === apiIndex ? { ...item, collapsed: true, items: apiPages.map(sidebarItem) } : item;
}

export const sidebar = groups.map(({ text, pages }, at) => ({
  text,
  collapsed: at > 0,
  items: pages.map(sidebarItem),
}));
