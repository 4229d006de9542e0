/** VitePress's configuration. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { slug } from "github-slugger";
import { accessibleTheme } from "../accessibility.mjs";
import { configureMarkdown, copyOnlyCommands } from "../markdown.mjs";
import { copies, root, sidebar, sitePaths } from "../pages.mjs";

const { version, description } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

/** VitePress sends these functions to the browser as text, so they cannot refer to anything outside themselves. */
const miniSearch = {
  options: {
    // A name such as --listen-client-urls is found by its parts, and also as a whole.
    tokenize: (text) =>
      (text.match(/[a-z\d]+(?:[-_][a-z\d]+)*/gi) ?? []).flatMap((word) => [...new Set([word, ...word.split(/[-_]/)])]),
  },
  searchOptions: {
    combineWith: "AND",
    // Otherwise "no leader" would match "node" and "not".
    prefix: (term) => term.length > 2,
    fuzzy: (term) => (term.length > 5 && !/[-_]/.test(term) ? 0.2 : false),
    // An exact name leads to its definition. Other words lead to pages with steps rather than to generated pages and to history.
    boostDocument(id, term, { title }) {
      if (/[a-z][A-Z]/.test(title) && title.toLowerCase() === term) return 10;
      if (/[-_]/.test(term) && /\/(?:server-flags|metrics)\./.test(id)) return 20;
      if (/\/(?:api\/|changelog|contributing)/.test(id)) return 0.3;
      return /\/(?:guides|start)\//.test(id) ? 2 : 1;
    },
  },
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
    codeTransformers: [copyOnlyCommands],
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
    search: { provider: "local", options: { miniSearch } },
  },
  vite: {
    plugins: [accessibleTheme],
    // The search index is one large chunk, which loads with the first search.
    build: { chunkSizeWarningLimit: 2_000 },
  },
};
