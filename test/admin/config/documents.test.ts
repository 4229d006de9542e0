/** Tests blank values, merged files, files with several documents, the variables of .env files, and errors with several problems. */
import { describe, expect, it } from "vitest";
import { formatByName } from "../../../src/admin/config/detect-format.js";
import { readConfig } from "../../../src/admin/config/read-config.js";
import { parseReadOptions, type TypedReadOptions } from "../../../src/admin/config/read-options.js";
import { chunksOf, pairsIn, read } from "./read.js";

/** Reads files, given by name and content, in order. */
async function readFiles(files: Record<string, string>, flags: TypedReadOptions = {}) {
  const sources = Object.entries(files).map(([name, text]) => ({
    name,
    format: formatByName(name) ?? "yaml",
    chunks: chunksOf(text),
  }));
  return await readConfig(sources, Buffer.alloc(0), parseReadOptions(flags));
}

const pairs = async (...args: Parameters<typeof readFiles>) => pairsIn(await readFiles(...args));
const problem = (...args: Parameters<typeof readFiles>): Promise<string> =>
  readFiles(...args).then(
    () => "no error",
    (error: Error) => error.message,
  );

describe("a value that is left out", () => {
  it("is the empty string if it is blank, and no key if it is null", async () => {
    const config = await read("yaml", "a:\nb: # none yet\nc: null\nd: ~\ne:\n  # f: 1\ng: {}\nh: [{i: }]", "/c/");
    expect(pairsIn(config)).toEqual({ "/c/a": "", "/c/b": "", "/c/e": "", "/c/h": '[{"i":null}]' });
    expect(config).toMatchObject({ blanks: 3, nulls: 2, emptyMaps: ["/c/g"] });
    expect(await read("json", '{"a": null}')).toMatchObject({ entries: [], blanks: 0, nulls: 1 });
  });

  it.each(["password: #x1", "'password':   ##x1", "password: &p #x1", "a: {b: 1}\npassword: #x1\nc: 1"])(
    "is refused in %j, where it may begin with #",
    async (text) => {
      for (const flags of [{}, { layout: "traefik" }])
        expect(await problem({ f: text }, flags)).toMatch(/"password" has no value, because "#" begins(?!.*x1)/);
    },
  );

  it("is refused inside a JSON value too, but a comment may follow the name of a map", async () => {
    expect(await problem({ f: "db:\n  password: #x1" }, { depth: "1" })).toContain('"password" has no value');
    expect(await pairs({ f: "db: #note\n  host: a" })).toEqual({ "db/host": "a" });
  });
});

describe("a merge", () => {
  const base = "db: {host: a, pool: {min: 1, max: 2}}\nlist: [1, 2]\nname: x";
  const keys = { "db/host": "a", "db/pool/min": "1", "db/pool/max": "2", list: "[1,2]", name: "x" };

  it.each<[string, string, Record<string, string | undefined>]>([
    ["merges maps", "db: {pool: {max: 9}, user: u}", { "db/pool/max": "9", "db/user": "u" }],
    ["replaces lists and scalars", "list: [3]\nname: y", { list: "[3]", name: "y" }],
    [
      "removes with null",
      "db: {pool: ~}\nname: null",
      { "db/pool/min": undefined, "db/pool/max": undefined, name: undefined },
    ],
    ["keeps a map under a blank value", "db:\n  # host: b", {}],
    ["keeps a map under an empty map", "db: {}", {}],
    ["replaces a scalar with a blank value", "name:", { name: "" }],
    [
      "replaces a map with a scalar",
      "db: {pool: off}",
      { "db/pool": "off", "db/pool/min": undefined, "db/pool/max": undefined },
    ],
    ["replaces a scalar with a map", "name: {first: x}", { name: undefined, "name/first": "x" }],
    [
      "matches a name with slashes to nested maps",
      "db/pool/max: 9\ndb/host: ~",
      { "db/pool/max": "9", "db/host": undefined },
    ],
  ])("%s", async (_, later, changes) => {
    expect(await pairs({ base, later })).toEqual({ ...keys, ...changes });
  });

  it.each(["later.env", "later.properties"])("keeps a map under a blank value in %s", async (name) => {
    expect(await pairs({ base, [name]: "db=\nname=" })).toEqual({ ...keys, name: "" });
  });

  it("keeps a JSON value and the keys below it side by side, in either order", async () => {
    const [upper, lower] = ["www: {host: a}", "www/x: {host: b}"];
    const both = { www: '{"host":"a"}', "www/x": '{"host":"b"}' };
    expect(await pairs({ upper, lower }, { depth: "1" })).toEqual(both);
    expect(await pairs({ lower, upper }, { depth: "1" })).toEqual(both);
  });

  it("lets a map replace a blank value, and follows the order of the files", async () => {
    expect(await pairs({ a: "db:", b: "db: {host: b}" })).toEqual({ "db/host": "b" });
    expect(await pairs({ a: "k: 1", b: "k: ~", c: "k: 3" })).toEqual({ k: "3" });
  });

  it("combines formats, and leaves a single file's keys as they are", async () => {
    const files = {
      "a.toml": "[db]\nhost = 'a'\nport = 1",
      "b.csv": "key,value\ndb/port,2",
      "c.json": '{"x": [1.10]}',
    };
    expect(await pairs(files)).toEqual({ "db/host": "a", "db/port": "2", x: "[1.10]" });
    const odd = "a: 1\na/b: 2\nc: {'': 3}\nd: !!binary aGk=\n__proto__: {e: 4}";
    expect(await pairs({ odd, none: "# nothing", more: "z: 1" })).toEqual({ ...(await pairs({ odd })), z: "1" });
  });

  it("merges inside JSON values, and replaces a numbered list as a whole", async () => {
    const later = "db: {pool: {max: 9}, host: ~}\nlist: [3]";
    expect(await pairs({ base, later }, { depth: "1" })).toEqual({
      db: '{"pool":{"min":1,"max":9}}',
      list: "[3]",
      name: "x",
    });
    const numbered = await pairs({ base, later }, { layout: "traefik-unchecked" });
    expect(Object.entries(numbered).filter(([name]) => name.startsWith("list"))).toEqual([["list/0", "3"]]);
  });
});

describe("a file with several documents", () => {
  const yaml =
    "port: 1\nname: SECRET\n---\nspring.profiles: dev\nport: 2\n---\nspring: {config: {activate: {on-profile: prod}}}\nport: 3\n";

  it("is refused with a list of its documents", async () => {
    expect((await problem({ "app.yaml": yaml })).split("\n")).toEqual([
      expect.stringMatching(/^app.yaml: the file has 3 documents: .*--document all$/),
      '  1: line 1, with "port", "name"',
      '  2: line 4, for the profile "dev", with "spring.profiles", "port"',
      '  3: line 7, for the profile "prod", with "spring", "port"',
    ]);
    expect(await problem({ yaml }, { document: "4" })).toContain("the file has 3 documents, and no document 4");
  });

  it.each([
    ["2", { port: "2", "spring.profiles": "dev" }],
    ["2,1", { port: "1", name: "SECRET", "spring.profiles": "dev" }],
    ["all", { port: "3", name: "SECRET", "spring.profiles": "dev", "spring/config/activate/on-profile": "prod" }],
  ])("is read with --document %s", async (document, result) => {
    expect(await pairs({ yaml }, { document })).toEqual(result);
  });

  it("can be merged with a file that has only one", async () => {
    expect(await pairs({ yaml, other: "extra: 1" }, { document: "2" })).toMatchObject({ port: "2", extra: "1" });
  });
});

const expand = (text: string) => pairs({ ".env": text }, { expand: true });

describe("--expand", () => {
  it.each([
    ['B="${A} $A"', "a a"],
    ["B=${A}-x", "a-x"],
    ["B='${A}'", "${A}"],
    ['B="\\${A}"', "${A}"],
    ["B=${NONE:-${A}x}", "ax"],
    ["B=${EMPTY:-d}${EMPTY-e}", "d"],
    ["B=${A:-${NONE}}", "a"],
    ["B=${RAW}", "$A\\n"],
    ['B={"a":${A}}', '{"a":a}'],
  ])("reads %s as %j", async (line, value) => {
    expect((await expand(`A=a\nEMPTY=\nRAW='$A\\n'\n${line}`))["B"]).toBe(value);
  });

  it("is named by the error, and uses the variables of earlier files", async () => {
    expect(await problem({ ".env": 'A=a\nB="${A}"' })).toMatch(/line 2: .*--expand/);
    expect(await pairs({ ".env": "A=a", "b.env": "A=${A}b" }, { expand: true })).toEqual({ A: "ab" });
  });

  it.each([
    ["B=${PATH}", "a variable that no earlier line sets"],
    ["B=${C}\nC=1", "a variable that no earlier line sets"],
    ["B=${B}", "a variable that no earlier line sets"],
    ["B=$(id)", 'a "$" that is not $NAME'],
    ["B=${A:?no}", 'a "$" that is not $NAME'],
    ["B=${A:-x", "not closed"],
  ])("refuses %j", async (text, reason) => {
    await expect(expand(text)).rejects.toThrow(reason);
  });

  it("stops variables that multiply", async () => {
    const lines = Array.from({ length: 40 }, (_, at) => `A${at + 1}=\${A${at}}\${A${at}}`);
    await expect(expand(["A0=x", ...lines].join("\n"))).rejects.toThrow("the variables expand to more than 16 MiB");
  });
});

describe("an error", () => {
  it("lists the problems of all files, in the order of their lines", async () => {
    const files = {
      "a.yaml": "a: #x\nb: !vault x\nc: 1\nc: 2",
      "b.env": "A=$B\nnothing\nC=x#y",
      "c.csv": "key,value\n,1\na,1,2",
    };
    const places = (await problem(files)).match(/^\S+ line \d+/gm);
    expect(places?.join(", ")).toBe(
      "a.yaml: line 1, a.yaml: line 2, a.yaml: line 4, b.env: line 1, b.env: line 2, b.env: line 3, c.csv: line 2, c.csv: line 3",
    );
  });

  it("lists at most 20 problems of a file", async () => {
    const lines = (await problem({ ".env": "nothing\n".repeat(1_000) })).split("\n");
    expect([lines.length, lines.at(-1)]).toEqual([22, ".env: there are more problems"]);
  });

  it.each<[string, TypedReadOptions, string]>([
    ["a.yaml", { layout: "consul" }, 'unknown --layout "consul"'],
    ["a.yaml", { depth: "0" }, 'invalid --depth "0"'],
    ["a.yaml", { depth: "1", layout: "traefik" }, "cannot be used together"],
    ["a.yaml", { document: "1-2" }, 'invalid --document "1-2"'],
    ["a.yaml", { document: "2" }, "no file has several documents"],
    ["a.yaml", { expand: true }, "--expand applies to env files, not to yaml"],
    ["a.env", { depth: "1" }, "--depth applies to yaml, json, toml files, not to env"],
  ])("refuses to read %s with %j", async (name, flags, reason) => {
    expect(await problem({ [name]: "a: 1" }, flags)).toContain(reason);
  });
});
