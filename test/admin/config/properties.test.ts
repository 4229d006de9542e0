/** Tests the reader of Java properties, also against `java.util.Properties` itself. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { readConfig } from "../../../src/admin/config/read-config.js";
import { fc } from "../../support/fast-check.js";
import { markedEncodings } from "../../support/files/text-encodings.js";
import { isInstalled } from "../../support/programs.js";
import { chunksOf, pairsIn, read } from "./read.js";

const sample = "! comment\ndb.url = jdbc:pg://h/a#b\nlist: a, \\\n    b\nname Zoë \nesc\\ aped=\\u00e9\\t\\q\nflag\n";
const pairs = { "db.url": "jdbc:pg://h/a#b", list: "a, b", name: "Zoë ", "esc aped": "é\tq", flag: "" };

it.each([
  ["UTF-8", (text: string) => Buffer.from(text)],
  ...markedEncodings,
  ["CRLF", (text: string) => Buffer.from(text.replaceAll("\n", "\r\n"))],
] as const)("reads separators, continued lines and escapes in %s", async (_, encode) => {
  const config = await read("properties", encode(sample));
  expect([pairsIn(config), config.warnings]).toEqual([pairs, []]);
});

it("follows Java for a repeated name, with a warning", async () => {
  const config = await read("properties", "a=1\na=é");
  expect([pairsIn(config), config.warnings]).toEqual([{ a: "é" }, ['file: line 2: "a" replaces the value on line 1']]);
});

it("refuses a file that is not UTF-8, whose encoding cannot be known", async () => {
  await expect(read("properties", Buffer.from("a=1\nb=é", "latin1"))).rejects.toThrow(
    "line 2: the text is not valid UTF-8",
  );
});

it("refuses a malformed escape, and Spring's documents without a selection", async () => {
  await expect(read("properties", "a=1\nb=C:\\users")).rejects.toThrow(
    "line 2: \\u must be followed by four hex digits",
  );
  await expect(read("properties", "a=1\n#---\na=2")).rejects.toThrow("the file has 2 documents");
  expect(pairsIn(await read("properties", "a=1\n#---\na=2", "", { documents: [1] }))).toEqual({ a: "1" });
});

it("reads a file as Java does, even if it is also valid YAML", async () => {
  const source = { name: "a.properties", format: "properties", chunks: chunksOf("a: 'x' #42") } as const;
  expect(pairsIn(await readConfig([source], Buffer.alloc(0)))).toEqual({ a: "'x' #42" });
});

/** Reads one file in hex from each line of stdin, and prints its names and values in hex. */
const javaReader = `
import java.io.*;
import java.util.*;
class Read {
  public static void main(String[] args) throws IOException {
    HexFormat hex = HexFormat.of();
    for (String line : new String(System.in.readAllBytes()).split("\\n")) {
      Properties read = new Properties();
      try {
        read.load(new StringReader(new String(hex.parseHex(line), "UTF-8")));
      } catch (IllegalArgumentException malformed) {
        System.out.println("refused");
        continue;
      }
      TreeSet<String> pairs = new TreeSet<>();
      for (String name : read.stringPropertyNames())
        pairs.add(hex.formatHex(name.getBytes("UTF-8")) + "=" + hex.formatHex(read.getProperty(name).getBytes("UTF-8")));
      System.out.println(String.join(" ", pairs));
    }
  }
}`;

const hex = (bytes: Uint8Array | string): string => Buffer.from(bytes).toString("hex");

it.runIf(isInstalled("javac"))("reads the same names and values as Java", async () => {
  const token = fc.constantFrom(..."ab=:#! \t\f\\\\\n\n\rénu".split(""), "\r\n", "\\u0041", "\\\n");
  // The last line has content, because Java makes an empty name of a lone backslash at the very end of a file.
  const texts = fc.sample(fc.array(token, { maxLength: 14 }), 3_000).map((tokens) => `${tokens.join("")}\nz=1`);
  const directory = await mkdtemp(join(tmpdir(), "litectl-properties-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, "Read.java"), javaReader);
  const input = texts.map(hex).join("\n");
  const printed = execFileSync("java", ["-XX:TieredStopAtLevel=1", join(directory, "Read.java")], {
    input,
    encoding: "utf8",
  });
  const lines = printed.split("\n");
  for (const [at, text] of texts.entries()) {
    const source = { name: "file", format: "properties", isFormatGiven: true, chunks: chunksOf(text) } as const;
    const ours = await readConfig([source], Buffer.from("/"), { isRelative: true }).then(
      ({ entries }) =>
        entries
          .map(({ name, value }) => `${hex(Buffer.from(name.slice(1), "latin1"))}=${hex(value)}`)
          .toSorted()
          .join(" "),
      () => "refused",
    );
    expect(ours, JSON.stringify(text)).toBe(lines[at]);
  }
  expect(new Set(lines).size).toBeGreaterThan(1_000);
});
