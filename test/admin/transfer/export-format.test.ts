/** Tests the export file format: the form of its lines, lossless round trips, and the rejection of invalid input. */

import { describe, expect, it } from "vitest";
import {
  type ExportRecord,
  formatRecord,
  type KeyRecord,
  parseFields,
  recordFromFields,
} from "../../../src/admin/transfer/export-format.js";
import { type ReadOptions, readExport } from "../../../src/admin/transfer/import-reader.js";
import { fc } from "../../support/fast-check.js";

const bytes = (text: string): Buffer => Buffer.from(text);
const key: KeyRecord = {
  kind: "key",
  key: bytes("config/colour"),
  value: bytes('light "blue"\n'),
  lease: 0x1234n,
  createRevision: 2n,
  modRevision: 5n,
  version: 3,
};
const header = formatRecord({
  kind: "header",
  clusterId: 10n,
  revision: 7n,
  prefix: bytes(""),
  time: "",
  withTimes: false,
});

/** Returns a complete export with these lines and an empty hash. */
function makeExport(...lines: readonly string[]): string {
  return [header, ...lines, formatRecord({ kind: "end", keys: 0, leases: 0, sha256: "" })].join("");
}

async function read(text: string | readonly string[], options: ReadOptions = { hash: "skip" }) {
  const records = [];
  for await (const some of readExport(chunks([text].flat()), options)) records.push(...some);
  return records.map(({ record }) => record);
}

async function* chunks(texts: readonly string[]): AsyncGenerator<Uint8Array> {
  for (const text of texts) yield bytes(text);
}

describe("a line", () => {
  it("for a key is human-readable", () => {
    expect(formatRecord(key)).toBe(
      '{"key":"config/colour","value":"light \\"blue\\"\\n","lease":"0000000000001234","create_revision":2,"mod_revision":5,"version":3}\n',
    );
  });

  it.each([
    ["invalid UTF-8", Uint8Array.of(0xff, 0xfe)],
    ["a control character", bytes("a\u001b[2J")],
    ["a C1 control character", bytes("a\u0085")],
  ])("encodes %s in base64", (_, value) => {
    expect(formatRecord({ ...key, value })).toContain(`"value_base64":"${Buffer.from(value).toString("base64")}"`);
  });

  it("round-trips every byte", () => {
    const characters = fc.constantFrom("a", "é", "€", "😀", '"', "\\", "\n", "\0", "\u007f", "\u2028", "\ufeff");
    const anyBytes = fc.oneof(fc.uint8Array(), fc.string({ unit: characters }).map(bytes));
    const anyKey = fc.record({ key: anyBytes.filter(({ length }) => length > 0), value: anyBytes });
    fc.assert(
      fc.property(anyKey, (pair) => {
        const line = formatRecord({ ...key, ...pair });
        const back = recordFromFields(parseFields(line)) as KeyRecord;
        expect(line.indexOf("\n")).toBe(line.length - 1);
        expect([Buffer.compare(back.key, pair.key), Buffer.compare(back.value, pair.value)]).toEqual([0, 0]);
      }),
    );
  });

  const others: readonly ExportRecord[] = [
    {
      kind: "header",
      clusterId: 2n ** 64n - 1n,
      revision: 9n,
      prefix: bytes("a/"),
      time: "2026-12-18T20:00:00.000Z",
      withTimes: true,
    },
    { ...key, modTime: "2026-12-21T14:02:11Z", modUser: 'a"da' },
    { kind: "lease", id: -5n, grantedTtl: 9_000_000_000, remainingTtl: 0 },
    { kind: "user", name: 'a"b', roles: ["r1", "r2"] },
    {
      kind: "role",
      name: "r",
      permissions: [
        { permission: "read", key: bytes("a"), rangeEnd: new Uint8Array() },
        { permission: "readwrite", key: Buffer.of(0xff), rangeEnd: Buffer.of(0) },
      ],
    },
    { kind: "end", keys: 3, leases: 1, sha256: "ab" },
  ];
  it.each(others)("round-trips a $kind record", (record) => {
    expect(recordFromFields(parseFields(formatRecord(record)))).toEqual(record);
  });

  it.each([
    ["nonsense", "is not valid JSON"],
    ["[]", "is not a JSON object"],
    ['{"value":"x"}', 'is not an export record: expected a "key", "lease_id", "role", "user", "format" or "end" field'],
    ['{"key":"","value":"x"}', "has an empty key"],
    ['{"key":"a"}', "has a key but no value"],
    ['{"key":1,"value":"x"}', "has a key that is not a string"],
    ['{"key":"a","value":"x","value_base64":"eA=="}', "has both value and value_base64"],
    ['{"key":"a","value_base64":"eA="}', "has a value_base64 that is not valid base64"],
    ['{"key":"a","value":"\\ud800"}', "has a lone UTF-16 surrogate in the field value"],
    ['{"key":"a","value":"x","lease":"xyz"}', "needs a hexadecimal ID in the field lease"],
    ['{"lease_id":"1","granted_ttl":-1,"remaining_ttl":1}', "needs a non-negative integer in the field granted_ttl"],
    [
      '{"key":"a","value":"x","mod_revision":9007199254740993}',
      "needs a non-negative integer in the field mod_revision",
    ],
    ['{"user":"\\ud800","roles":[]}', "has a lone UTF-16 surrogate in the field user"],
    ['{"user":"u","roles":[{"toString":1}]}', "needs a string in the field roles"],
    [
      '{"format":"\\u001b[2J","format_version":1}',
      String.raw`declares the unsupported format "\x1b[2J 1": this litectl reads`,
    ],
    [
      '{"role":"r","permissions":[{"permission":"all"}]}',
      'has a permission type other than "read", "write" or "readwrite"',
    ],
    [
      '{"format":"litectl-export","format_version":3}',
      'declares the unsupported format "litectl-export 3": this litectl reads',
    ],
  ])("%s is rejected", (line, problem) => {
    expect(() => recordFromFields(parseFields(line))).toThrow(problem);
  });

  it("with 100,000 levels of nesting is rejected with an ordinary error", () => {
    const roles = `${"[".repeat(1e5)}${"]".repeat(1e5)}`;
    expect(() => recordFromFields(parseFields(`{"user":"u","roles":[${roles}]}`))).toThrow(
      "needs a string in the field roles",
    );
  });
});

/** Returns a key line of `length` bytes, including the newline. */
function lineOfLength(length: number): string {
  return `{"key":"a","value":"${"x".repeat(length - 23)}"}\n`;
}

describe("an export", () => {
  const [a, b] = ['{"key":"a","value":"1"}\n', '{"key":"b","value":"2"}\n'];

  it("is read the same regardless of chunk boundaries", async () => {
    const text = makeExport(a, b);
    const whole = await read(text);
    expect(whole).toHaveLength(2);
    await expect(read(text.split(""))).resolves.toEqual(whole);
  });

  it.each([
    ["no content", "", "it is empty"],
    ["no first line", makeExport(a).slice(header.length), "it is truncated: its first line is missing"],
    ["no last line", header + a, "it is truncated after line 2: its last line is missing"],
    ["a partial last line", `${header}${a.slice(0, 9)}`, "it is truncated in line 2"],
    [
      "a second export appended",
      makeExport(a) + makeExport(b),
      "line 4 starts a second export: were two files concatenated?",
    ],
    ["two headers", makeExport(header), "line 2 starts a second export: were two files concatenated?"],
  ])("with %s is rejected", async (_, text, problem) => {
    await expect(read(text)).rejects.toMatchObject({
      kind: "input",
      message: expect.stringContaining(`invalid export: ${problem}`),
    });
  });

  it("with invalid UTF-8 is rejected, since decoding would change its bytes", async () => {
    const text = [bytes(header), Buffer.of(0xff, 0x0a)];
    await expect(
      readExport(
        (async function* () {
          yield* text;
        })(),
        { hash: "skip" },
      ).next(),
    ).rejects.toThrow("line 2 is not valid UTF-8");
  });

  it("is rejected for its first error, regardless of chunk boundaries", async () => {
    const options = { hash: "skip", lineBytesMax: header.length + 100 } as const;
    const tooLong = lineOfLength(options.lineBytesMax + 2);
    for (const text of [makeExport(tooLong, "nonsense\n"), makeExport(tooLong)]) {
      await expect(read(text, options)).rejects.toThrow("a line is longer");
      await expect(read(text.split(""), options)).rejects.toThrow("a line is longer");
    }
    await expect(read(makeExport("nonsense\n", tooLong), options)).rejects.toThrow("line 2 is not valid JSON");
  });

  it("may have lines up to the length limit, but no longer", async () => {
    const lineBytesMax = header.length + 100;
    const text = (length: number): string[] => [
      header,
      ...makeExport(lineOfLength(length)).slice(header.length).split(""),
    ];
    await expect(read(text(lineBytesMax + 1), { hash: "skip", lineBytesMax })).resolves.toHaveLength(1);
    await expect(read(text(lineBytesMax + 2), { hash: "skip", lineBytesMax })).rejects.toThrow(
      `a line is longer than ${lineBytesMax} bytes`,
    );
  });
});
