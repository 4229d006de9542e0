/** Makes the site render the repository's Markdown as GitHub does, and resolves its links. */
import { posix, relative } from "node:path";
import { copies, pageUrl } from "./pages.mjs";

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
  if (url === undefined) throw new Error(`${page} links to ${source}, which is not a page: list it in docs/README.md`);
  return anchor === undefined ? url : `${url}#${anchor}`;
}

/** A Shiki transformer that makes the copy button of a `console` block copy only the commands, without their prompts and output. */
export const copyOnlyCommands = {
  code(block) {
    if (this.options.lang !== "console") return;
    const lines = this.source.split("\n");
    let isCommand = false;
    block.children = block.children
      .filter(({ type }) => type === "element")
      .map((line, at) => {
        isCommand = lines[at].startsWith("$ ") || (isCommand && /^>(?: |$)/.test(lines[at]));
        const end = { type: "text", value: at === lines.length - 1 ? "" : "\n" };
        if (!isCommand) return { ...line, children: [notCopied([...line.children, end])] };
        const command = { type: "text", value: lines[at].slice(2) };
        return { ...line, children: [notCopied([{ type: "text", value: lines[at].slice(0, 2) }]), command, end] };
      });
  },
};

function notCopied(children) {
  return { type: "element", tagName: "span", properties: { class: "vp-copy-ignore" }, children };
}
