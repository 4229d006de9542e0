/** Tests exports and handwritten lines as editors save them: which changes are harmless, and how truncation and edits are detected. */
import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import type { ContentRecord } from "../../../src/admin/transfer/export-format.js";
import { type Findings, type ReadOptions, readExport } from "../../../src/admin/transfer/import-reader.js";

/** Written by the first release with this format. Never regenerate it, because such files must stay readable. */
const released = readFileSync(new URL("released-export.jsonl", import.meta.url), "utf8");
const releasedLines = released.trimEnd().split("\n");

async function read(bytes: string | Buffer, options: Partial<ReadOptions> = {}) {
  const records: ContentRecord[] = [];
  let findings: Findings | undefined;
  const onEnd = (found: Findings): void => {
    findings = found;
  };
  const chunks = async function* (): AsyncGenerator<Uint8Array> {
    yield Buffer.from(bytes);
  };
  for await (const some of readExport(chunks(), { hash: "check", onEnd, ...options })) {
    records.push(...some.map(({ record }) => record));
  }
  return { records, findings };
}

/** Returns the UTF-8 bytes of `text` as a Latin-1 string. */
const latin = (text: string): string => Buffer.from(text).toString("latin1");

const untouched = { keys: 8, isInOrder: true };

/** Returns the line with its fields in reverse order and extra spaces. */
function rearranged(line: string): string {
  const members = Object.entries(JSON.parse(line) as object).toReversed();
  return JSON.stringify(Object.fromEntries(members), undefined, 1).replaceAll("\n", " ");
}

describe("an export from the released version", () => {
  it("is read completely", async () => {
    const { records, findings } = await read(released);
    expect(findings).toEqual(untouched);
    expect(records.map(({ kind }) => kind).join(" ")).toBe("role user lease key key key key key key key key lease");
    const values = records.flatMap((record) =>
      record.kind === "key" ? [Buffer.from(record.value).toString("latin1")] : [],
    );
    expect(values).toEqual([
      "\xff\0\x01",
      latin('light "blue" \\ é € 😀'),
      "",
      "line 1\r\nline 2\tend\n",
      latin('\ufeff{"json": true}'),
      "a\u001b[2J",
      "1",
      "online",
    ]);
  });

  it.each<[string, string | Buffer]>([
    ["with a byte order mark", `\ufeff${released}`],
    ["with CRLF", released.replaceAll("\n", "\r\n")],
    ["without a final newline", released.trimEnd()],
    ["with blank lines", `\n${released.replaceAll("\n", "\n \n")}\n\n`],
    ["with its fields reordered", releasedLines.map(rearranged).join("\n")],
    ["in UTF-16LE", Buffer.from(`\ufeff${released}`, "utf16le")],
    ["in UTF-16BE with CRLF", Buffer.from(`\ufeff${released.replaceAll("\n", "\r\n")}`, "utf16le").swap16()],
    [
      "with its characters escaped",
      released.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`),
    ],
  ])("saved %s yields identical records", async (_, bytes) => {
    expect(await read(bytes)).toEqual(await read(released));
  });

  const changed = released.replace('"online"', '"offline"');
  const shorter = releasedLines.filter((line) => !line.includes("config/colour")).join("\n");
  it.each([
    ["a value was changed", changed, "its content does not match its hash", 12],
    ["a line was removed", shorter, "it has 7 keys instead of 8", 11],
    ["a lease was removed", releasedLines.toSpliced(-2, 1).join("\n"), "it has 1 lease instead of 2", 11],
    ["a line was appended", `${released}{"key":"z","value":"1"}`, "it has 9 keys instead of 8", 13],
    ["a line was prepended", `{"user":"bob","roles":[]}\n${released}`, "its content does not match its hash", 13],
    [
      "two lines were swapped",
      releasedLines.toSpliced(5, 2, releasedLines[6] ?? "", releasedLines[5] ?? "").join("\n"),
      "its content does not match its hash",
      12,
    ],
  ])("is read only without the hash check if %s", async (_, text, edit, records) => {
    await expect(read(text)).rejects.toThrow(edit);
    expect((await read(text, { hash: "skip" })).records).toHaveLength(records);
  });

  it("is rejected if truncated at any byte", async () => {
    const bytes = Buffer.from(released);
    // An export without its final newline is still complete.
    for (let length = 1; length < bytes.length - 1; length += 1) {
      await expect(read(bytes.subarray(0, length)), `${length} bytes`).rejects.toMatchObject({ kind: "input" });
    }
    await expect(read(releasedLines.slice(1).join("\n"))).rejects.toThrow("it is truncated: its first line is missing");
  });
});

describe("handwritten lines", () => {
  it("need only a key and a value, in any order", async () => {
    const { records, findings } = await read('\ufeff{"value":"2","key":"b"}\r\n\r\n{"key":"a","value":"1"}');
    expect(records).toMatchObject([
      { kind: "key", key: Buffer.from("b"), value: Buffer.from("2"), lease: 0n },
      { kind: "key", key: Buffer.from("a"), value: Buffer.from("1"), lease: 0n },
    ]);
    expect(findings).toEqual({ keys: 2, isInOrder: false });
  });

  it("may have null fields, as jq writes them", async () => {
    const lines = '{"key":"a","value":null,"value_base64":"MQ==","lease":null}\n{"lease_id":"7","granted_ttl":60}';
    expect((await read(lines)).records).toMatchObject([
      { key: Buffer.from("a"), value: Buffer.from("1"), lease: 0n },
      { kind: "lease", id: 7n, grantedTtl: 60, remainingTtl: 60 },
    ]);
  });

  it("may be concatenated from files that each have a byte order mark", async () => {
    const file = '\ufeff{"key":"a","value":"1"}\r\n';
    expect((await read(file + file)).records).toHaveLength(2);
  });
});
