/** The generated reference pages are up to date and cover every flag, command and metric. */
import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { manPages, referencePages } from "../../scripts/man/pages.js";
import { table, text } from "../../scripts/reference/markdown.js";
import { flags } from "../../src/server/config/flags.js";
import { startTestServer } from "../../src/server/testing/index.js";

const pages = await referencePages();

it.each([...pages])("docs/reference/%s matches the output of npm run man", (file, generated) => {
  expect(readFileSync(new URL(`../../docs/reference/${file}`, import.meta.url), "utf8")).toBe(generated);
});

it("lists every server flag", () => {
  const listed = [...(pages.get("server-flags.md") ?? "").matchAll(/^\| `--([\w-]+)/gm)].map(([, name]) => name);
  expect(listed).toEqual(expect.arrayContaining(Object.keys(flags)));
});

it("has a section for every command that has a man page", async () => {
  const headings = (pages.get("cli.md") ?? "").match(/(?<=^#+ )litectl .*$/gm)?.slice(1) ?? [];
  const commands = [...(await manPages()).keys()].filter((file) => file.startsWith("litectl-"));
  expect(headings.map((heading) => `${heading.replaceAll(" ", "-")}.1`)).toEqual(commands);
});

it("lists every metric that a member serves, with its labels", async () => {
  await using server = await startTestServer();
  await server.client().put("key", "value");
  const scrape = await (await fetch(`${server.endpoints[0]}/metrics`)).text();
  const served = [...scrape.matchAll(/^# TYPE (?!process_|nodejs_)(\w+) (\w+)\n\w+(?:\{(.*)\})?/gm)];
  const listed = [...(pages.get("metrics.md") ?? "").matchAll(/^\| `(\w+)` \| (\w+) \| (.*?) \|/gm)];
  expect(served.length).toBeGreaterThan(50);
  expect(listed.map(([, name, type, labels]) => [name, type, (labels?.match(/\w+/g) ?? []).toSorted()])).toEqual(
    expect.arrayContaining(
      served.map(([, name, type, labels]) => [name, type, (labels?.match(/\b(?!le=)\w+(?==")/g) ?? []).toSorted()]),
    ),
  );
});

it("escapes help text that Markdown would interpret", () => {
  expect(text("<key> and *.db with --dry-run, `a<b` or ETCD_NAME")).toBe(
    "\\<key> and \\*.db with `--dry-run`, `a<b` or ETCD_NAME",
  );
  expect(table(["a"], [["x|y\nz"]])).toBe("| a |\n| --- |\n| x\\|y z |");
});
