/** Tests the oclif definitions of the commands, and which modules litectl loads at startup. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { categories, subcommands } from "../../src/cli/command-line/subcommands.js";
import { usageLines } from "../../src/cli/output/help-text.js";
import { commands, config } from "./oclif-config.js";

const cli = fileURLToPath(new URL("../../src/cli/", import.meta.url));

/** The properties of oclif's flags that etcdctl-grammar.ts and the base command implement, and the options of the custom flags. */
const flagProperties =
  "allowNo char counts days default defaultHelp env helpGroup helpValue input multiple parse required sign summary type";

describe("the definitions", () => {
  it("come from a manifest that lists each file in commands/", () => {
    const files = readdirSync(join(cli, "commands"), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(join(cli, "commands"), join(entry.parentPath, entry.name)).replace(/\.ts$/, ""));
    expect(config.getPluginsList().map(({ hasManifest }) => hasManifest)).toEqual([true]);
    expect(config.commandIDs.map((id) => id.replaceAll(":", "/")).toSorted()).toEqual(files.toSorted());
  });

  it("put every command and topic under a heading of the root help", () => {
    expect(subcommands(config, []).filter(({ category }) => !(category in categories))).toEqual([]);
  });

  it("describe every topic in package.json", () => {
    const topics = config.topics.map(({ name }) => name).filter((name) => config.findCommand(name) === undefined);
    expect(topics.toSorted()).toEqual(Object.keys(config.pjson.oclif.topics ?? {}).toSorted());
  });

  it.each(commands)("describe $path, using only features that the parser implements", async ({ path, load }) => {
    const command = await load();
    expect(command.summary).toMatch(/\S/);
    expect(usageLines(command)[0]?.split(" ").slice(0, path.length)).toEqual(path);
    for (const flag of Object.values({ ...command.baseFlags, ...command.flags })) {
      expect(flag.summary).toMatch(/\S/);
      expect(flagProperties.split(" ")).toEqual(expect.arrayContaining(Object.keys(flag)));
      expect(flag).toMatchObject(flag.type === "boolean" ? { allowNo: false } : { multiple: false });
      expect(typeof flag.default).not.toBe("function");
    }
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

  it.each(["program.ts", ...commands.map(({ path }) => `commands/${path.join("/")}.ts`)])(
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
    expect(importedPackages("output/table.ts").toSorted()).toEqual(["cli-table3", "string-width"]);
  });
});
