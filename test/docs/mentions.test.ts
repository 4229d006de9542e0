/** Checks that the litectl commands and flags mentioned in the docs exist. */
import { describe, expect, it } from "vitest";
import { acceptedFlags, resolveCommand } from "../../src/cli/command-line/etcdctl-grammar.js";
import { config } from "../cli/oclif-config.js";
import { readPage, writtenPages } from "./pages.js";

const pages = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md", ...writtenPages];

/** Returns the arguments of each litectl command line, up to the end of the line, code span or shell command. */
function findMentions(text: string): string[] {
  const found = [...text.matchAll(/(?:^|`|\$ |npx --no -- |\S \| |\()litectl ([a-z][^`\n|;#<>)]*)/gm)];
  return found.map(([, line = ""]) => line.trim());
}

/** Returns the problem with a command line, or undefined if its command and flags exist. */
async function checkMention(line: string): Promise<string | undefined> {
  const words = line.split(/ -- /)[0]?.split(/\s+/) ?? [];
  const { path, unknown: typo } = resolveCommand(config, words);
  if (typo !== undefined) return `unknown command "${typo}"`;
  if (path[0] !== words[0]) return `${words[0]} is abbreviated or is not a command`;
  const table = await acceptedFlags(config, path);
  const unknown = words.flatMap((word) => /^--([a-z-]+)/.exec(word)?.[1] ?? []).filter((name) => !(name in table));
  return unknown.length === 0 ? undefined : `${path.join(" ")} has no --${unknown.join(", --")}`;
}

describe.each(pages)("%s", (page) => {
  it("mentions commands and flags that exist", async () => {
    for (const line of findMentions(readPage(page))) {
      expect(await checkMention(line), line).toBeUndefined();
    }
  });
});

describe("the mention checker", () => {
  it("detects unknown commands and flags", async () => {
    const lines = findMentions("$ litectl get k --nosuch\nSee `litectl getx k`, `litectl lease list`.\n");
    expect(lines).toEqual(["get k --nosuch", "getx k", "lease list"]);
    await expect(checkMention(lines[0] ?? "")).resolves.toBe("get has no --nosuch");
    await expect(checkMention(lines[1] ?? "")).resolves.toBe('unknown command "getx"');
  });

  it("finds the command lines in the README", () => {
    expect(findMentions(readPage("README.md")).length).toBeGreaterThan(5);
  });
});
