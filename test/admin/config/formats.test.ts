/** Tests the mapping from each text format to keys, and the input that each reader refuses. */
import { execFileSync } from "node:child_process";
import { Readable } from "node:stream";
import { describe, expect, it } from "vitest";
import { detectFormat, type TextFormat } from "../../../src/admin/config/detect-format.js";
import { EntryList, limits } from "../../../src/admin/config/entries.js";
import { formatConfig } from "../../../src/admin/config/export-config.js";
import { readConfig } from "../../../src/admin/config/read-config.js";
import { markedEncodings } from "../../support/files/text-encodings.js";
import { chunksOf, pairsIn, read } from "./read.js";

const pairs = async (...args: Parameters<typeof read>) => pairsIn(await read(...args));
const id = "12345678901234567890";

describe("the mapping", () => {
  const expected = {
    "db/host": "Zoë",
    "db/id": id,
    "db/motd": "one\ntwo\n",
    "db/pool/ratio": "1.10",
    "db/zip": "007",
    list: `["a",1.10,${id},true,{"é":"no"}]`,
  };
  const csvList = expected.list.replaceAll('"', '""');
  const samples: Record<Exclude<TextFormat, "env" | "properties">, string> = {
    yaml: `# comment\ndb:\n  host: Zoë # here\n  id: ${id}\n  zip: 007\n  motd: |\n    one\n    two\n  pool: {ratio: 1.10}\nlist: [a, 1.10, ${id}, true, {é: no}]\n`,
    json: `// comment\n{"db": {"host": "Zoë", "id": ${id}, "zip": "007",\n"motd": "one\\ntwo\\n", "pool": {"ratio": 1.10}},\n"list": ["a", 1.10, ${id}, true, {"é": "no"}],}\n`,
    toml: `# comment\nlist = ["a", 1.10, ${id}, true, {"é" = "no"}]\n[db]\nhost = "Zoë"\nid = ${id}\nzip = '007'\nmotd = """\none\ntwo\n"""\npool.ratio = 1.10\n`,
    csv: `# comment\nkey,value\ndb/host,Zoë\ndb/id,${id}\n\n# a b\ndb/zip,007\ndb/motd,"one\ntwo\n"\ndb/pool/ratio,1.10\nlist,"${csvList}"\n,\n`,
  };
  const env = `# comment\nexport HOST=Zoë # here\nZIP = 007\nMOTD="one\ntwo\\n"\n`;
  const cases: [TextFormat, string, object][] = [
    ...Object.entries(samples).map(([format, text]): [TextFormat, string, object] => [
      format as TextFormat,
      text,
      expected,
    ]),
    ["env", env, { HOST: "Zoë", ZIP: "007", MOTD: "one\ntwo\n" }],
  ];

  describe.each(cases)("of %s", (format, text, result) => {
    it("stores scalars as written", async () => {
      expect(await pairs(format, text)).toEqual(result);
    });

    it.each([
      ...markedEncodings,
      ["CRLF", (clean: string) => Buffer.from(clean.replaceAll("\n", "\r\n"))],
      ["CR", (clean: string) => Buffer.from(clean.replaceAll("\n", "\r"))],
      ["no final line feed", (clean: string) => Buffer.from(clean.trimEnd())],
    ] as const)("gives the same result with %s", async (_, encode) => {
      expect(await pairs(format, encode(text))).toEqual(result);
    });

    it("names the cause if the encoding cannot be known", async () => {
      await expect(read(format, Buffer.from(text, "latin1"))).rejects.toThrow(/^file: line [23]: .*not valid UTF-8/);
      await expect(read(format, Buffer.from(text, "utf16le"))).rejects.toThrow("UTF-16 without a byte order mark");
      await expect(read(format, " \n")).rejects.toThrow("file: the file is empty");
    });
  });

  it.each<[TextFormat, string, object]>([
    [
      "yaml",
      "a: no\nb: 0x1F\nc: 1e3\nd: 2026-01-02\ne: 1:30\nf: 'null'",
      { a: "no", b: "0x1F", c: "1e3", d: "2026-01-02", e: "1:30", f: "null" },
    ],
    ["yaml", "007: a\nnull: b\n__proto__/x: c", { "007": "a", null: "b", "__proto__/x": "c" }],
    ["yaml", "a: [007, no, ~, '1', !!str 2, [], {}]", { a: '["007","no",null,"1","2",[],{}]' }],
    [
      "yaml",
      "a: [\n  1,\n]\nb: |\n  [\n   ]\n  }\nc:\n  d: {\n    e: 'x\n    ]'\n  }\nf: >\n  x\n  ]",
      { a: "[1]", b: "[\n ]\n}\n", "c/d/e": "x ]", f: "x ]\n" },
    ],
    ["yaml", "l: [\n  x\n\t]\ns: |\n  }\n  a\n", { l: '["x"]', s: "}\na\n" }],
    ["yaml", "a: {}\nb: []\nc: ''", { b: "[]", c: "" }],
    ["yaml", "a: 1\na/b: 2\nc: {'': 3}", { a: "1", "a/b": "2", "c/": "3" }],
    ["yaml", "---\na: !!binary |\n  aG\n  k=\nb: {$base64: aGk=}\n---\n", { a: "hi", b: "hi" }],
    [
      "yaml",
      "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {x: 3, <<: [*a, *b]}",
      { "a/x": "1", "a/y": "1", "b/y": "2", "b/z": "2", "c/x": "3", "c/y": "1", "c/z": "2" },
    ],
    ["yaml", "# nothing yet\n", {}],
    ["yaml", "v: '@project.version@'\nm: a @b@", { v: "@project.version@", m: "a @b@" }],
    ["json", '{"a": -0.0, "b": 1E+2, "c": false}', { a: "-0.0", b: "1E+2", c: "false" }],
    [
      "toml",
      "a = 1_000\nb = 1979-05-27 07:32:00Z\nc = [0x1F, +1]",
      { a: "1_000", b: "1979-05-27 07:32:00Z", c: '["0x1F","+1"]' },
    ],
    [
      "toml",
      "[[s]]\nn = 1\n[s.t]\nm = 2\n[[s]]\nn = 3\n[a.b]\nc = 4\n[a]\nd = 5",
      { s: '[{"n":1,"t":{"m":2}},{"n":3}]', "a/b/c": "4", "a/d": "5" },
    ],
    [
      "env",
      `A=\nB='$x #"'\nC="\\$x \\"\\\\ \\p"\nD=C:\\new dir\nE= # none\nF={"a":1}`,
      { A: "", B: '$x #"', C: '$x "\\ \\p', D: "C:\\new dir", E: "", F: '{"a":1}' },
    ],
    ["csv", 'sep=;\nValue;Key;Comment\n1,5;a;x\n"x;y";"#b";', { a: "1,5", "#b": "x;y" }],
    ["csv", "key\tvalue\t\na\t b \t\nc\t", { a: " b ", c: "" }],
    ["csv", 'key, value\na , b\n" c", " d "', { a: "b", " c": " d " }],
    ["csv", 'key,value\na,"1\n# 2,3"\nb,#4', { a: "1\n# 2,3", b: "#4" }],
  ])("reads the %s %j", async (format, text, result) => {
    expect(await pairs(format, text)).toEqual(result);
  });

  it("reads JSON that resembles an export if the format is given", async () => {
    const source = {
      name: "file",
      format: "json",
      isFormatGiven: true,
      chunks: chunksOf('{"key":"a","value":"b"}'),
    } as const;
    expect(pairsIn(await readConfig([source], Buffer.alloc(0)))).toEqual({ key: "a", value: "b" });
  });

  it("places the keys below the prefix, and refuses names that seem to have it already", async () => {
    expect(await read("yaml", "a: 1", "/c/")).toMatchObject({ entries: [{ name: "/c/a" }], warnings: [] });
    for (const name of ["/c/a", "/a"]) {
      const text = `key,value\n${name},1`;
      await expect(read("csv", text, "/c/")).rejects.toThrow(`"${name}" would become "/c/${name}"`);
      expect((await read("csv", text, "/c/", { isRelative: true })).entries).toMatchObject([{ name: `/c/${name}` }]);
    }
    await expect(read("yaml", "/c/a: 1\nb: 2", "/c/")).rejects.toThrow('"/c/a" would become');
  });
});

describe("a reader", () => {
  it.each<[TextFormat, string, string]>([
    ["yaml", "a:\n  b: SECRET\na/b: SECRET", 'line 3: "a/b" is already set on line 2'],
    ["yaml", "a: {b: 1}\n\na: {c: 2}", 'line 3: "a" is already set on line 1'],
    ["yaml", "a: [{b: 1,\n  b: 2}]", 'line 2: "b" is already set on line 1'],
    ["yaml", "a:\n  colour: #fff", 'line 2: "a/colour" has no value'],
    ["yaml", "a: 1\nb: !vault SECRET", "line 2: the YAML tag is not supported"],
    ["yaml", "a: 1\nb: {{ SECRET }}", "line 2: a name must be text"],
    ["yaml", "a: 1\nb: *SECRET", "line 2: the alias has no earlier anchor"],
    ["yaml", "a: &x 1\nb: &x [*x]", "line 2: the alias has no earlier anchor, or is inside its own anchor"],
    ["yaml", "a: &x 1\nb: {<<: *x}", 'line 2: "<<" needs a map'],
    ["yaml", "a: 1\n\u00a0\u00a0b: 2", "line 2: the name"],
    ["yaml", "a: !!binary SECRET", "line 1: a binary value must be valid base64"],
    ["yaml", "a: [!!binary aGk=]", 'line 1: "a" is a list with binary data'],
    ["yaml", "a: [{!!binary /w==: 1}]", 'line 1: "a" is a list with binary data'],
    ["csv", "key, value\n  # c\n #b, SECRET", "line 3: this may be a comment or a key"],
    ["yaml", 'a: "SECRET\nb: 1', "line 2: invalid YAML: indent this line further, or close the quote"],
    ["yaml", "a:\n\tb: SECRET", "line 2: invalid YAML: tab characters"],
    ["yaml", "- a", "line 1: expected a map of names to values, but found a list"],
    ["yaml", "'': a", "line 1: a key cannot be empty"],
    ["json", '{"a": 1,\n"a": 1}', 'line 2: "a" is already set on line 1'],
    ["json", '{\n"a": SECRET}', "line 2: invalid JSON: unexpected text at column 6"],
    ["json", '{\n"a": "\\ud800"}', "line 2: a lone UTF-16 surrogate"],
    ["json", '{"a": 1}\n{"b": 2}', "line 2: invalid JSON"],
    ["json", '{"a":\n1', "line 2: invalid JSON: the file ends too early"],
    ["json", '```json\n{"a": 1}\n```', "(the line has a Markdown code fence)"],
    ["json", '{"kye":"a","value":"SECRET"}', "line 1: the file looks like a misspelled or indented line of an export"],
    ["json", '{"Key":"a","Value":"SECRET","version":1,}', "line 1: the file looks like a misspelled"],
    ["json", '{"error":"SECRET","code":3,"message":"x"}', "line 1: the file looks like an error response"],
    ["yaml", "a: 1\nv: @SECRET", "(the line has a value that begins with @"],
    ["toml", "a = 1\na = 2", "line 2: invalid TOML"],
    ["toml", '"a/b" = 1\n[a]\nb = 2', 'line 3: "a/b" is already set on line 1'],
    ["toml", "a = 1\nb = 007", "line 2: invalid TOML"],
    ["toml", "a\u00a0= 1", "(the line has a no-break space)"],
    ["env", 'A="1\n2"\nA=3', 'line 3: "A" is already set on line 1'],
    ["env", "A=1\nSECRET", "line 2: expected NAME=value"],
    ["env", 'A=1\nB="SECRET', "line 2: the value has no closing quote"],
    ["env", "A='SECRET'x", "line 1: the value continues after its closing quote"],
    ["env", "A=SECRET#x", 'line 1: the value has a "#"'],
    ["env", "A=$SECRET", 'line 1: the value has a "$"'],
    ["env", 'A="\\\\$(SECRET)"', 'line 1: the value has a "$"'],
    ["env", "A=`SECRET`", "line 1: the value has a backquote"],
    ["env", "A=SECRET\\\nB=1", "line 1: the value has a final backslash"],
    ["csv", '\nkey,value\na,"1\n2"\n# c\n\na,3', 'line 7: "a" is already set on line 3'],
    ["csv", 'key,value\na,1\n  \n\n""\n,\na,2', 'line 7: "a" is already set on line 2'],
    ["csv", 'key, value\na, 1\n  \n\n""\n,\na, 2', 'line 7: "a" is already set on line 2'],
    ["csv", "a,SECRET\nb,2", "line 1: the first row must be a header"],
    ["csv", "key,value,ttl\na,1,60", 'line 1: the column "ttl" cannot be stored'],
    ["csv", "key,value,value\na,1,2", 'line 1: the column "value" cannot be stored'],
    ["csv", "key,value\na,SECRET,x", "line 2: the row has more fields"],
    ["csv", "key;value\na,SECRET", "line 2: the row has fewer fields"],
    ["csv", "key,value\n,SECRET", "line 2: the row has no key"],
    ["csv", "key,value\n# of seats,SECRET", "line 2: this may be a comment or a key"],
    ["yaml", "v: @SECRET@", "needs quotes"],
    ["csv", "key,value\na,1\n#b,SECRET", "line 3: this may be a comment or a key"],
    ["csv", "key,value\na,1\nkey,value", "line 3: the header is repeated"],
    ["csv", "key,value\n a,1", 'line 2: the name " a"'],
    ["csv", '# c\nkey,value\na,SECRET"x"', "line 3: invalid CSV: a quote is misplaced"],
  ])("refuses the %s %j without showing a value", async (format, text, problem) => {
    const error = await read(format, text).catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ kind: "input", message: expect.stringContaining(problem) });
    expect((error as Error).message).toMatch(/^file: line (?!.*SECRET)/);
  });
});

const nested = (open: string, close: string, levels: number): string =>
  `${open.repeat(levels)}1${close.repeat(levels)}`;

describe("the limits", () => {
  it.each<[TextFormat, (levels: number) => string]>([
    ["yaml", (levels) => nested("{a: ", "}", levels)],
    ["yaml", (levels) => `a: ${nested("[", "]", levels - 1)}`],
    ["json", (levels) => nested('{"a":', "}", levels)],
    ["toml", (levels) => `a = ${nested("{a = ", "}", levels - 1)}`],
    ["toml", (levels) => `${"a.".repeat(levels - 1)}a = 1`],
  ])("allow 64 levels of %s and no more", async (format, text) => {
    expect((await read(format, text(64))).entries).toHaveLength(1);
    for (const levels of [65, 10_000])
      await expect(read(format, text(levels))).rejects.toThrow("line 1: the nesting is deeper than 64 levels");
  });

  it.each([
    ["lists", (at: number) => `[${`*a${at},`.repeat(9)}]`],
    ["maps", (at: number) => `{${Array.from("bcdefghij", (name) => `${name}: *a${at}`).join(", ")}}`],
  ])("stop aliases that multiply %s", async (_, level) => {
    const levels = Array.from({ length: 20 }, (__, at) => `a${at + 1}: &a${at + 1} ${level(at)}`);
    await expect(read("yaml", ["a0: &a0 x", ...levels].join("\n"))).rejects.toThrow(
      /line \d: the aliases expand to more than 16 MiB/,
    );
  });

  it("stop a long name that is repeated in many keys", async () => {
    const members = Array.from({ length: 300 }, (_, at) => `"${at}":1`);
    await expect(read("json", `{"${"n".repeat(2 ** 20)}":{${members.join()}}}`)).rejects.toThrow("more than 256 MiB");
  });

  it("stop an endless file", async () => {
    const chunk = Buffer.alloc(2 ** 24, "a");
    const chunks = async function* () {
      for (;;) yield chunk;
    };
    await expect(readConfig([{ name: "file", format: "yaml", chunks }], Buffer.alloc(0))).rejects.toThrow(
      "larger than 256 MiB",
    );
  });

  it.each<[TextFormat, (items: number) => string]>([
    ["yaml", (items) => `a:\n${"- - - 1\n".repeat(items / 4)}`],
    ["json", (items) => `{"a":[${"{},".repeat(items / 2)}1]}`],
    ["toml", (items) => "a.b.c.d = 1\n".repeat(items / 4 + 1)],
    ["csv", (items) => `key;value${";".repeat(items)}`],
  ])("count the items of %s before parsing", async (format, text) => {
    const items = limits.items[format];
    await expect(read(format, text(items))).rejects.toThrow(`more than ${items} lines, list items and fields`);
  });

  it("do not count commas in strings", async () => {
    expect((await read("json", `{"a": "\\"${",".repeat(limits.items.json + 1)}"}`)).entries).toHaveLength(1);
  });

  it("allow a million keys and no more", () => {
    const list = new EntryList();
    const entry = { name: "a", value: new Uint8Array(), origin: 7 };
    for (let count = 0; count < 1_000_000; count++) list.add(entry);
    expect(() => list.add(entry)).toThrow("line 7: there are more than 1000000 keys");
  });

  it.each<[TextFormat, number, (value: string) => string]>([
    ["yaml", 1_500_000, (value) => `a: ${value}`],
    ["json", 1_500_000, (value) => `{"a": "${value}"}`],
    ["env", 1_500_000, (value) => `a="${value}"`],
    ["csv", 1_500_000, (value) => `key,value\na,${value}`],
    ["toml", 100_000, (value) => `a = "${value}"`],
  ])("allow a %s value of %i characters", async (format, length, text) => {
    expect((await read(format, text("x".repeat(length)))).entries[0]?.value).toHaveLength(length);
  });

  it.each(['"', "'", '"""', "'''"])("name the line of a TOML string in %s that is too long", async (quote) => {
    const text = `# it's ${"[".repeat(70)}\na = ${quote}${"x".repeat(100_001)}${quote}`;
    await expect(read("toml", text)).rejects.toThrow("line 2: the string is longer than 100000 characters");
  });
});

const consul = (...keys: string[]): string => JSON.stringify(keys.map((key) => ({ key, flags: 0, value: "aGk=" })));

describe("an export as input", () => {
  it("has complete keys, which must be below the prefix", async () => {
    const lines = '{"key":"/c/a","value":"1"}\n{"key":"/d/b","value":"2"}';
    expect(await pairs("jsonl", lines, "/")).toEqual({ "/c/a": "1", "/d/b": "2" });
    await expect(read("jsonl", lines, "/c/")).rejects.toThrow('file: line 2: "/d/b" is outside the prefix "/c/"');
    await expect(read("jsonl", lines, "/e/")).rejects.toThrow('line 1: "/c/a" is outside');
    await expect(read("jsonl", `${lines}\n${lines}`)).rejects.toThrow('line 3: "/c/a" is already set on line 1');
  });

  it("is placed below the prefix if it comes from Consul and no key is there", async () => {
    expect(await pairs("jsonl", consul("a", "b"), "c/")).toEqual({ "c/a": "hi", "c/b": "hi" });
    expect(await pairs("jsonl", consul("c/a"), "c/")).toEqual({ "c/a": "hi" });
    await expect(read("jsonl", consul("c/a", "b"), "c/")).rejects.toThrow('"b" is outside the prefix');
  });

  it("loses its leased keys and users, with a warning", async () => {
    const config = await read("jsonl", '{"user":"ada","roles":[]}\n{"key":"a","value":"1","lease":"5"}');
    expect(config).toMatchObject({
      entries: [],
      warnings: [expect.stringContaining("skipped 1 key with a lease"), expect.stringContaining("users and roles")],
    });
  });
});

describe("format detection", () => {
  const record = '{"key":"a","value":"b"}';

  it.each([
    ["a.YML", "a: 1", "yaml"],
    ["a.toml", "[a]\nb = 1", "toml"],
    ["a.toml", "[[a]]\nb = 1", "toml"],
    ["conf/.env.production", "A=1", "env"],
    [".env.yaml", "a: 1", "yaml"],
    ["prod.env", "A=1", "env"],
    ["application.properties", "a=1", "properties"],
    ["a.tsv", "key\tvalue", "csv"],
    ["a.json", '{"user":"ada","count":1}', "json"],
    ["a.json", '{"a":{"key":"x","value":"y"}}', "json"],
    ["a.json", '{"source":"litectl-export"}', "json"],
    ["a.json", '{\n  "key": "a",\n  "value": "b"\n}', "json"],
    ["a.json", '{\n  "header": {"title": "a"}\n}', "json"],
    ["a.json", record, "jsonl"],
    ["a.json", '{"name":"a"}\n{"name":"b"}', "jsonl"],
    ["a.json", '[\n  {"key": "a"}]', "jsonl"],
    ["a.json", '{\n  "count": 1,\n  "kvs": [\n{}]}', "jsonl"],
    ["a.json", '{"header":{"cluster_id":1}}', "jsonl"],
    ["backup.yaml", '{"format":"litectl-export","format_ver', "jsonl"],
    ["backup.csv", record, "jsonl"],
    ["-", "# comment\n\ndb:\n  host: a", "yaml"],
    ["-", '{\n  "db": 1\n}', "json"],
    ["-", "{}\n", "json"],
    ["-", '{\n  "key": "a"\n}\n{\n  "key": "b"\n}', undefined],
    ["-", '{"name":"a","value":"b"}', undefined],
    ["-", "MESSAGE=hello: world", undefined],
    ["notes.txt", "key,value", undefined],
  ])("takes %s with %j for %s", async (name, content, format) => {
    expect(await detectFormat(name, chunksOf(content)())).toBe(format);
  });

  it("reads the whole first line of an export, in any encoding", async () => {
    const content = Buffer.from(`\ufeff{"value":"${"x".repeat(500_000)}","key":"a"}`, "utf16le");
    const chunks = Array.from({ length: 1_001 }, (_, at) => content.subarray(at * 1_001, (at + 1) * 1_001));
    expect(await detectFormat("a.json", Readable.from(chunks))).toBe("jsonl");
  });

  it("follows a given format, but still recognizes Consul's list as JSON", async () => {
    expect(await detectFormat("a.jsonl", chunksOf(record)(), "json")).toBe("json");
    expect(await detectFormat("a.json", chunksOf(`[${record}]`)(), "json")).toBe("jsonl");
  });
});

it.each(["", "a b", "$(echo x) `echo y` $HOME", "it's $HOME `echo y` \\ \"", "a\nb'\n", "#x", "~"])(
  "an exported .env file gives a shell the value %j",
  async (value) => {
    const text = await formatConfig("env", [{ name: "A", value: Buffer.from(value), origin: "A" }]);
    expect(execFileSync("sh", ["-c", `${text}printf %s "$A"`]).toString()).toBe(value);
  },
);
