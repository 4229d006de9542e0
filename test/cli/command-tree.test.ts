/** Tests the command tree, its files, and which modules litectl loads at startup. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import type { Group, Leaf, Root } from "../../src/cli/command-line/command-nodes.js";
import { commandTree } from "../../src/cli/command-tree.js";

const cli = fileURLToPath(new URL("../../src/cli/", import.meta.url));

function leaves(group: Root | Group = commandTree, prefix = ""): (readonly [path: string, leaf: Leaf])[] {
  return Object.entries(group.children).flatMap(([name, node]) => {
    if (node.kind === "command") return [[`${prefix}${name}`, node] as const];
    return node.kind === "help" ? [] : leaves(node, `${prefix}${name}/`);
  });
}

describe("the command tree", () => {
  it("has one file per command, at the command's path", () => {
    const files = readdirSync(join(cli, "commands"), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(join(cli, "commands"), join(entry.parentPath, entry.name)).replace(/\.ts$/, ""));
    expect(files.toSorted()).toEqual(
      leaves()
        .map(([path]) => path)
        .toSorted(),
    );
  });

  it.each(leaves())("describes %s for help and the manifest", async (path, leaf) => {
    const { default: Command } = (await leaf.load()) as unknown as { default: typeof import("@oclif/core").Command };
    expect(Command.summary).toMatch(/\S/);
    expect(String(Command.usage).split(" ").slice(0, path.split("/").length).join("/")).toBe(path);
    expect(Command.strict).toBe(false);
    for (const flag of Object.values(Command.flags)) expect(flag.summary).toMatch(/\S/);
  });
});

/** Returns `file` and all its transitive static imports. Packages are listed by name. */
function staticImports(file: string, seen = new Set<string>()): Set<string> {
  if (seen.has(file)) return seen;
  seen.add(file);
  if (!existsSync(file)) return seen;
  const text = readFileSync(file, "utf8");
  for (const match of text.matchAll(/^(?:import|export) (?!type\b)(?:[^;]*? from )?"([^"]+)";/gms)) {
    const specifier = match[1] ?? "";
    if (specifier.startsWith(".")) staticImports(join(dirname(file), specifier.replace(/\.js$/, ".ts")), seen);
    else seen.add(specifier);
  }
  return seen;
}

function importedPackages(file: string): string[] {
  return [...staticImports(join(cli, file))].filter((name) => !name.startsWith("/") && !name.startsWith("node:"));
}

describe("startup", () => {
  it("loads no package for version", () => {
    expect(importedPackages("main.ts")).toEqual([]);
  });

  it.each(["program.ts", ...leaves().map(([path]) => `commands/${path}.ts`)])(
    "loads no package except oclif, and neither the client nor the server, for %s",
    (file) => {
      const outside = importedPackages(file).filter((name) => !name.startsWith("@oclif/core/"));
      expect(outside).toEqual([]);
      expect([...staticImports(join(cli, file))].filter((path) => path.includes("/src/client/"))).toEqual([]);
      // The server would load SQLite.
      expect([...staticImports(join(cli, file))].filter((path) => path.includes("/src/server/"))).toEqual([]);
    },
  );

  it("is checked by a scan that detects imports, such as the session's import of the client", () => {
    expect(
      [...staticImports(join(cli, "session/session.ts"))].some((path) => path.endsWith("/src/client/index.ts")),
    ).toBe(true);
    expect(importedPackages("output/table.ts")).toEqual(["cli-table3"]);
  });
});
