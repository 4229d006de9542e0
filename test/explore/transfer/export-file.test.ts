/** The lines of an export: their form, that they keep every byte, and which lines are refused. */

import { describe, expect, it } from "vitest";
import { type ExportRecord, type KeyRecord, lineOf, recordOf } from "../../../src/explore/transfer/export-file.js";
import { contentOf, type ReadOptions } from "../../../src/explore/transfer/import-reader.js";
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
const header = lineOf({ kind: "header", clusterId: 10n, revision: 7n, prefix: bytes(""), time: "", withTimes: false });

/** A whole export of these lines, with a hash that is not checked. */
function exportOf(...lines: readonly string[]): string {
  return [header, ...lines, lineOf({ kind: "end", keys: 0, leases: 0, sha256: "" })].join("");
}

async function read(text: string | readonly string[], options: ReadOptions = { hash: "skip" }) {
  const records = [];
  for await (const some of contentOf(chunks([text].flat()), options)) records.push(...some);
  return records.map(({ record }) => record);
}

async function* chunks(texts: readonly string[]): AsyncGenerator<Uint8Array> {
  for (const text of texts) yield bytes(text);
}

describe("a line", () => {
  it("of a key can be read by people", () => {
    expect(lineOf(key)).toBe(
      '{"key":"config/colour","value":"light \\"blue\\"\\n","lease":"0000000000001234","create_revision":2,"mod_revision":5,"version":3}\n',
    );
  });

  it.each([
    ["no UTF-8", Uint8Array.of(0xff, 0xfe)],
    ["a control character", bytes("a\u001b[2J")],
    ["a control character of the second kind", bytes("a\u0085")],
  ])("has %s in base64", (_, value) => {
    expect(lineOf({ ...key, value })).toContain(`"value_base64":"${Buffer.from(value).toString("base64")}"`);
  });

  it("gives back every byte", () => {
    const characters = fc.constantFrom("a", "é", "€", "😀", '"', "\\", "\n", "\0", "\u007f", "\u2028", "\ufeff");
    const anyBytes = fc.oneof(fc.uint8Array(), fc.string({ unit: characters }).map(bytes));
    const anyKey = fc.record({ key: anyBytes.filter(({ length }) => length > 0), value: anyBytes });
    fc.assert(
      fc.property(anyKey, (pair) => {
        const line = lineOf({ ...key, ...pair });
        const back = recordOf(line) as KeyRecord;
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
  it.each(others)("gives back a $kind", (record) => {
    expect(recordOf(lineOf(record))).toEqual(record);
  });

  it.each([
    ["nonsense", "is no JSON"],
    ["[]", "is no JSON object"],
    [
      '{"value":"x"}',
      "is no line of an export: it has neither a key nor a lease_id, a role, a user, a format or an end",
    ],
    ['{"key":"","value":"x"}', "has an empty key"],
    ['{"key":"a"}', "has a key and no value"],
    ['{"key":1,"value":"x"}', "has a key that is no text"],
    ['{"key":"a","value":"x","value_base64":"eA=="}', "has both value and value_base64"],
    ['{"key":"a","value_base64":"eA="}', "has a value_base64 that is no base64"],
    ['{"key":"a","value":"\\ud800"}', "has half a character in its value"],
    ['{"key":"a","value":"x","lease":"xyz"}', "has no id in hex under lease"],
    ['{"lease_id":"1","granted_ttl":-1,"remaining_ttl":1}', "has no whole number under granted_ttl"],
    ['{"key":"a","value":"x","mod_revision":9007199254740993}', "has no whole number under mod_revision"],
    ['{"user":"\\ud800","roles":[]}', "has half a character in its user"],
    ['{"user":"u","roles":[{"toString":1}]}', "has no text under roles"],
    ['{"format":"\\u001b[2J","format_version":1}', String.raw`says that it is "\x1b[2J 1", and this litectl reads`],
    ['{"role":"r","permissions":[{"permission":"all"}]}', "has a permission that is not read, write or readwrite"],
    ['{"format":"litectl-export","format_version":3}', 'says that it is "litectl-export 3", and this litectl reads'],
  ])("%s is refused", (line, problem) => {
    expect(() => recordOf(line)).toThrow(problem);
  });

  it("that is nested a hundred thousand times is refused like any other", () => {
    const roles = `${"[".repeat(1e5)}${"]".repeat(1e5)}`;
    expect(() => recordOf(`{"user":"u","roles":[${roles}]}`)).toThrow("has no text under roles");
  });
});

/** The line of a key, of this length with its line feed. */
function lineOfLength(length: number): string {
  return `{"key":"a","value":"${"x".repeat(length - 23)}"}\n`;
}

describe("an export", () => {
  const [a, b] = ['{"key":"a","value":"1"}\n', '{"key":"b","value":"2"}\n'];

  it("is read however it is cut into pieces", async () => {
    const text = exportOf(a, b);
    const whole = await read(text);
    expect(whole).toHaveLength(2);
    await expect(read(text.split(""))).resolves.toEqual(whole);
  });

  it.each([
    ["nothing at all", "", "it is empty"],
    ["no first line", exportOf(a).slice(header.length), "it is cut off: its first line is missing"],
    ["no last line", header + a, "it is cut off after line 2: its last line is missing"],
    ["half a line at its end", `${header}${a.slice(0, 9)}`, "it is cut off in line 2"],
    ["another one after its end", exportOf(a) + exportOf(b), "line 4 begins another export: two files in one?"],
    ["two beginnings", exportOf(header), "line 2 begins another export: two files in one?"],
  ])("with %s is refused", async (_, text, problem) => {
    await expect(read(text)).rejects.toMatchObject({
      exitCode: 3,
      message: expect.stringContaining(`this export cannot be used: ${problem}`),
    });
  });

  it("with a line that is no UTF-8 is refused, for its bytes would become others", async () => {
    const text = [bytes(header), Buffer.of(0xff, 0x0a)];
    await expect(
      contentOf(
        (async function* () {
          yield* text;
        })(),
        { hash: "skip" },
      ).next(),
    ).rejects.toThrow("line 2 is no UTF-8");
  });

  it("is refused for what is wrong first, however it is cut into pieces", async () => {
    const options = { hash: "skip", lineBytesMax: header.length + 100 } as const;
    const tooLong = lineOfLength(options.lineBytesMax + 2);
    for (const text of [exportOf(tooLong, "nonsense\n"), exportOf(tooLong)]) {
      await expect(read(text, options)).rejects.toThrow("a line is longer");
      await expect(read(text.split(""), options)).rejects.toThrow("a line is longer");
    }
    await expect(read(exportOf("nonsense\n", tooLong), options)).rejects.toThrow("line 2 is no JSON");
  });

  it("may have lines as long as the limit, and no longer", async () => {
    const lineBytesMax = header.length + 100;
    const text = (length: number): string[] => [
      header,
      ...exportOf(lineOfLength(length)).slice(header.length).split(""),
    ];
    await expect(read(text(lineBytesMax + 1), { hash: "skip", lineBytesMax })).resolves.toHaveLength(1);
    await expect(read(text(lineBytesMax + 2), { hash: "skip", lineBytesMax })).rejects.toThrow(
      `a line is longer than ${lineBytesMax} bytes`,
    );
  });
});
