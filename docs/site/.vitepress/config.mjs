/** VitePress's configuration. */
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { slug } from "github-slugger";
import { accessibleTheme } from "../accessibility.mjs";
import { configureMarkdown, fileUrl, linkedFiles } from "../markdown.mjs";
import { copies, root, sidebar, sitePaths } from "../pages.mjs";

const { version, description } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/** VitePress sends these functions to the browser as text, so they cannot refer to anything outside themselves. */
const searchOptions = {
  combineWith: "AND",
  // Otherwise "no leader" would match "node" and "not".
  prefix: (term) => term.length > 2,
  fuzzy: (term) => (term.length > 5 ? 0.2 : false),
  // Prefer pages with steps to generated pages and to history.
  boostDocument: (id) =>
    /\/(?:api\/|changelog|contributing)/.test(id) ? 0.3 : /\/(?:guides|start)\//.test(id) ? 2 : 1,
};

export default {
  title: "litecd",
  description,
  lang: "en",
  srcDir: copies,
  rewrites: (source) => sitePaths.get(source) ?? source,
  head: [["link", { rel: "icon", href: "data:," }]],
  markdown: {
    html: false,
    linkify: false,
    attrs: { disable: true },
    anchor: { slugify: (heading) => slug(heading) },
    theme: { light: "github-light-high-contrast", dark: "github-dark-high-contrast" },
    config: configureMarkdown,
  },
  themeConfig: {
    siteTitle: `litecd ${version}`,
    sidebar,
    notFound: {
      quote: "The page may have moved. Try the search.",
      linkText: "Go to the start",
      linkLabel: "Go to the start",
    },
    outline: [2, 3],
    search: { provider: "local", options: { miniSearch: { searchOptions } } },
  },
  vite: {
    plugins: [accessibleTheme],
    // The search index is one large chunk, which loads with the first search.
    build: { chunkSizeWarningLimit: 2_000 },
  },
  buildEnd({ outDir }) {
    for (const source of linkedFiles) cpSync(join(root, source), join(outDir, fileUrl(source)));
  },
};
