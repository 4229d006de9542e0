/** Checks that the paths, links and npm scripts that the documentation mentions exist. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { proseWords, readPage, root, writtenPages } from "../docs/pages.js";

const documents = [
  "README.md",
  "ARCHITECTURE.md",
  "CONTRIBUTING.md",
  "CHANGELOG.md",
  "examples/README.md",
  ...writtenPages,
];
const scripts = Object.keys((JSON.parse(readPage("package.json")) as { scripts: Record<string, string> }).scripts);

/** Returns the paths in backticks that end in a slash or a source file extension, excluding patterns and placeholders. */
function pathsIn(text: string): string[] {
  const quoted = [...text.matchAll(/`([\w./-]+(?:\/|\.(?:ts|mjs|json|md)))`/g)].map(([, path]) => path ?? "");
  // These files are in a member's data directory.
  return quoted.filter(
    (path) =>
      !path.startsWith("/") && !/(?:origin|revision-history|peer-moves|accounts|admin|ca|member)\.json$/.test(path),
  );
}

/** The anchors that GitHub makes from the headings. */
function anchorsIn(text: string): string[] {
  const headings = text.match(/(?<=^#+ ).*/gm) ?? [];
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

function scriptsIn(text: string): string[] {
  const named = [...text.matchAll(/\bnpm (?:run ([\w:-]+)|(test)\b)/g)];
  return named.map(([, run, test]) => run ?? test ?? "");
}

describe.each(documents)("%s", (name) => {
  const text = readPage(name);

  it("mentions only files and folders that exist", () => {
    // Modules may be mentioned without their parent folders.
    const parents = ["", "proto", "src", "src/server", "src/cli", "src/client", "src/server/state", "test"];
    const missing = pathsIn(text).filter((path) => !parents.some((parent) => existsSync(join(root, parent, path))));
    expect(missing).toEqual([]);
  });

  it("links to files that exist", () => {
    const links = [...text.matchAll(/\]\((?!https?:)([^)#]+)/g)].map(([, link]) => link ?? "");
    expect(links.filter((link) => !existsSync(join(root, dirname(name), link)))).toEqual([]);
  });

  it("links to headings that exist", () => {
    const links = [...text.matchAll(/\]\((?!https?:)([^)#]*)#([^)]+)\)/g)];
    const broken = links.filter(
      ([, file = "", anchor = ""]) =>
        !anchorsIn(readPage(file === "" ? name : join(dirname(name), file))).includes(anchor),
    );
    expect(broken.map(([link]) => link)).toEqual([]);
  });

  it("mentions only scripts that are in package.json", () => {
    expect(scriptsIn(text).filter((script) => !scripts.includes(script))).toEqual([]);
  });
});

it("docs/README.md lists every page, so that the site has it", () => {
  const listed = [...readPage("docs/README.md").matchAll(/^- \[.+?\]\((.+?)\)/gm)].map(([, link]) => `docs/${link}`);
  expect(writtenPages.filter((page) => !listed.includes(page))).toEqual(["docs/README.md"]);
});

it("a guide has at most 900 words, except the troubleshooting page, which is for look-up", () => {
  const guides = writtenPages.filter((page) => /^docs\/(?:guides|start)\//.test(page));
  expect(guides.filter((page) => proseWords(readPage(page)).length > 900)).toEqual(["docs/guides/troubleshooting.md"]);
});

describe("document parsing", () => {
  it("finds paths and scripts, and nothing else", () => {
    const text = "`src/nowhere/x.ts` and `raft/`, `/v3/kv/`, `a b.ts`; `npm run nothing`, npm test";
    expect(pathsIn(text)).toEqual(["src/nowhere/x.ts", "raft/"]);
    expect(scriptsIn(text)).toEqual(["nothing", "test"]);
  });
});
