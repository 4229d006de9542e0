/** Makes the site render the repository's Markdown as GitHub does, and resolves its links. */
import { existsSync, statSync } from "node:fs";
import { join, posix, relative } from "node:path";
import { copies, pageUrl, root } from "./pages.mjs";

/** The files other than pages that the pages link to, such as example programs. The build copies them into the site. */
export const linkedFiles = new Set();

/** With this suffix, a browser shows a file instead of downloading it. */
export const fileUrl = (source) => `/files/${source}.txt`;

export function configureMarkdown(markdown) {
  markdown.core.ruler.push("repository-links", ({ tokens, env }) => {
    const page = relative(copies, env.realPath ?? env.path ?? copies).replaceAll("\\", "/");
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      if (token.type === "link_open") token.attrSet("href", resolveLink(token.attrGet("href"), page));
    }
  });
  // A `prints` block is the output of the program above it.
  const { fence } = markdown.renderer.rules;
  markdown.renderer.rules.fence = (tokens, at, ...rest) => {
    if (tokens[at].info !== "prints") return fence(tokens, at, ...rest);
    tokens[at].info = "text";
    return fence(tokens, at, ...rest).replace('<span class="lang">text<', '<span class="lang">output<');
  };
  // Vue would evaluate {{ … }} in the text.
  for (const name of ["text", "code_inline"]) {
    const render = markdown.renderer.rules[name];
    markdown.renderer.rules[name] = (...args) => render(...args).replaceAll("{{", "&#123;&#123;");
  }
}

function resolveLink(link, page) {
  if (/^(?:[a-z]+:|#)/.test(link)) return link;
  const [path, anchor] = link.split("#");
  const source = posix.join(posix.dirname(page), path);
  const url = pageUrl(source);
  if (url !== undefined) return anchor === undefined ? url : `${url}#${anchor}`;
  if (source.endsWith(".md"))
    throw new Error(`${page} links to ${source}, which is not a page: list it in docs/README.md`);
  if (!existsSync(join(root, source)) || !statSync(join(root, source)).isFile())
    throw new Error(`${page} links to ${source}, which is not a file`);
  linkedFiles.add(source);
  return fileUrl(source);
}
