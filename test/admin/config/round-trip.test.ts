/** Property tests: reading an export gives the exported keys, or the export refuses a key by name. */
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { parse } from "yaml";
import { detectFormat } from "../../../src/admin/config/detect-format.js";
import { type ConfigEntry, quoteName } from "../../../src/admin/config/entries.js";
import { formatConfig } from "../../../src/admin/config/export-config.js";
import { writeFolder } from "../../../src/admin/config/formats/folder.js";
import { readConfig } from "../../../src/admin/config/read-config.js";
import { fc } from "../../support/fast-check.js";
import { anyName, anyValue, envName, stores, textName, textValue } from "./arbitrary-keys.js";
import { chunksOf, read } from "./read.js";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-round-trip-"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

const prefix = "p/";
/** By chance, all generated names may begin with the prefix or with a slash. */
const relative = { isRelative: true };
const toEntries = (store: readonly (readonly [string, Buffer])[]): ConfigEntry[] =>
  store.map(([name, value]) => ({ name, value, origin: prefix + name }));
const asStore = (entries: readonly ConfigEntry[]) =>
  entries.map(({ name, value }) => [name.slice(prefix.length), Buffer.from(value)]);

it.each([
  ["yaml", anyName, anyValue],
  ["json", textName, anyValue],
  ["env", envName, textValue],
] as const)("reads back what it wrote as %s", async (format, names, values) => {
  const property = fc.asyncProperty(stores(names, values), async (store) => {
    const text = await formatConfig(format, toEntries(store));
    expect(await detectFormat(`config.${format}`, chunksOf(text)())).toBe(format);
    expect(asStore((await read(format, text, prefix, relative)).entries)).toEqual(store);
    // Git may convert the line endings.
    expect(asStore((await read(format, text.replaceAll("\n", "\r\n"), prefix, relative)).entries)).toEqual(store);
  });
  await fc.assert(property, { numRuns: 2_000 });
});

it.each([[["key", "value"]], [["Value"]], [["code", "message"]], [["$config", "key", "value"]]])(
  "reads back the JSON of the keys %j from stdin",
  async (names) => {
    const store = names.map((name) => [name, Buffer.from("a")] as const);
    const text = await formatConfig("json", toEntries(store));
    expect(await detectFormat("-", chunksOf(text)())).toBe("json");
    expect(asStore((await read("json", text, prefix, relative)).entries)).toEqual(store);
  },
);

it("reads back what it wrote as a folder, and writes nothing outside the folder", async () => {
  const [parent, name] = [join(directory, "a"), join(directory, "a", "out")];
  await writeFolder(parent, [], new AbortController().signal);
  await writeFile(join(parent, "neighbour"), "");
  const property = fc.asyncProperty(stores(anyName, anyValue), async (store) => {
    await rm(name, { recursive: true, force: true });
    await writeFolder(name, toEntries(store), new AbortController().signal);
    const { entries } = await readConfig(
      [{ name, format: "dir", chunks: chunksOf("") }],
      Buffer.from(prefix),
      relative,
    );
    expect(asStore(entries)).toEqual(store);
    expect([await readdir(directory), await readdir(parent)]).toEqual([["a"], ["neighbour", "out"]]);
  });
  await fc.assert(property, { numRuns: 300 });
});

it.each(["json", "env"] as const)("either holds any key as %s, or refuses it by name", async (format) => {
  let refused = 0;
  const property = fc.asyncProperty(fc.oneof(anyName, envName), anyValue, async (name, value) => {
    const text = await formatConfig(format, toEntries([[name, value]])).catch((error: Error) => {
      expect(error.message).toContain(`cannot write the key ${quoteName(prefix + name)}: `);
      refused++;
    });
    if (text !== undefined)
      expect(asStore((await read(format, text, prefix, relative)).entries)).toEqual([[name, value]]);
  });
  await fc.assert(property, { numRuns: 1_000 });
  expect(refused).toBeGreaterThan(10);
});

it.each(["1.1", "1.2"] as const)(
  "writes YAML in which another parser of version %s finds the same text",
  async (version) => {
    const property = fc.asyncProperty(textValue, async (value) => {
      const { a } = parse(await formatConfig("yaml", toEntries([["a", value]])), { version }) as { a: string | number };
      expect(String(a)).toBe(value.toString());
    });
    await fc.assert(property, { numRuns: 1_000 });
  },
);

it("quotes all text that a YAML 1.1 parser takes for a number or a date, but no plain number", async () => {
  const parts = ["", "-", "0", "1", "_", ".", "e3", ":5", "0x", "0b"];
  const pairs = parts.flatMap((a) => parts.map((b) => a + b));
  const texts = [...new Set(pairs.flatMap((a) => pairs.map((b) => a + b))), "1_0001e3", "2027-1-2", "2027-1-2 3:4:5"];
  const found = [];
  for (const text of texts) {
    const written = await formatConfig("yaml", toEntries([["a", Buffer.from(text)]]));
    found.push(String((parse(written, { version: "1.1" }) as { a: string | number }).a));
  }
  expect(found).toEqual(texts);
  expect(await formatConfig("yaml", toEntries([["a", Buffer.from("12")]]))).toBe("a: 12\n");
});
