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

const sources = [...groups.flatMap(({ pages }) => pages), ...apiPages].map(({ source }) => source);

/** Maps each source to its path in the site. The first page is the home page. */
export const sitePaths = new Map(
  sources.map((source, at) => [
    source,
    at === 0
      ? "index.md"
      : source
          .replace(/^docs\//, "")
          .replace("README", "index")
          .toLowerCase(),
  ]),
);

/** Returns the URL of a page below the site's base, or undefined if `source` is not a page. */
export function pageUrl(source) {
  const path = sitePaths.get(source);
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
