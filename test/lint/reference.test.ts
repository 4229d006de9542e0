/** Checks the API reference: no page is too large to open in full, and no link is broken. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";

const folder = fileURLToPath(new URL("../../docs/api", import.meta.url));
const pageBytesMax = 60 * 1024;
const pages = new Map(readdirSync(folder).map((name) => [name, readFileSync(join(folder, name), "utf8")]));

/** Removes code, in which brackets are not links. */
function stripCode(text: string): string {
  return text.replace(/^```[^]*?^```$/gm, "").replace(/(`+)[^]*?\1/g, "");
}

/** Returns a page's heading anchors as GitHub generates them. A repeated heading gets a numeric suffix. */
function headingAnchors(text: string): ReadonlySet<string> {
  const anchors = new Set<string>();
  for (const [, heading = ""] of text.matchAll(/^#+ (.*)$/gm)) {
    const anchor = heading
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-");
    let unique = anchor;
    for (let count = 1; anchors.has(unique); count++) unique = `${anchor}-${count}`;
    anchors.add(unique);
  }
  return anchors;
}

/** Returns the broken links: a missing page, a missing heading, or an undefined reference label. */
function deadLinks(name: string, all: ReadonlyMap<string, string>): string[] {
  const prose = stripCode(all.get(name) ?? "");
  const addresses = new Map([...prose.matchAll(/^\[(.+)\]: (\S+)$/gm)].map(([, label = "", to = ""]) => [label, to]));
  const direct = [...prose.matchAll(/\]\(([^)]+)\)/g)].map(([, to = ""]) => to);
  const dead = [...addresses.values(), ...direct].filter((to) => {
    const [file = "", anchor] = to.split("#");
    const text = all.get(file === "" ? name : file);
    return text === undefined || (anchor !== undefined && !headingAnchors(text).has(anchor));
  });
  const named = [...prose.matchAll(/\[([^\]]+)\](?![(:])/g)].map(([, label = ""]) => label);
  return [...dead, ...named.filter((label) => !addresses.has(label))];
}

describe("the API reference", () => {
  it.each([...pages.keys()])("has a page %s that is within the size limit and has no broken links", (name) => {
    expect(Buffer.byteLength(pages.get(name) ?? "")).toBeLessThanOrEqual(pageBytesMax);
    expect(deadLinks(name, pages)).toEqual([]);
  });

  it("links to every page from its index", () => {
    const first = pages.get("README.md") ?? "";
    const others = [...pages.keys()].filter((name) => name !== "README.md");
    expect(others.length).toBeGreaterThan(10);
    expect(others.filter((name) => !first.includes(`](${name})`))).toEqual([]);
  });
});

describe("the link check", () => {
  it("finds broken links", () => {
    const text = "# A b()\n# A b()\n[x](#a-b) [x](#a-b-1) [x](#c) [x](b.md) [x](c.md) [d] [e] `[f]`\n\n[d]: b.md#g\n";
    const all = new Map([
      ["a.md", text],
      ["b.md", "# G"],
    ]);
    expect(deadLinks("a.md", all)).toEqual(["#c", "c.md", "e"]);
  });
});
