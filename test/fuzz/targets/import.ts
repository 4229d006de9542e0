/** Fuzzes the input of `litectl import`, a file that may be handwritten, truncated or modified. */
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { OperationError } from "../../../src/admin/operation-error.js";
import {
  type ContentRecord,
  type ExportRecord,
  formatRecord,
  parseFields,
  recordFromFields,
} from "../../../src/admin/transfer/export-format.js";
import { type Numbered, type ReadOptions, readExport } from "../../../src/admin/transfer/import-reader.js";
import { InputError } from "../../../src/base/go/go-formats.js";
import { assertSameResult, expandRepeats, type ParseResult, splitIntoChunks } from "../chunks.js";
import { must, mustBePrintable, type Target, tryParsePrintable } from "../target.js";

/** Line length limits; the input selects one. Segments between zero bytes are repeated, so a line can exceed even the larger limit. */
const limits = [64 * 1024, 1024] as const;
/** Maximum number of lines that are parsed individually, since thousands of rejected lines would dominate the run time. */
const linesMax = 16;
const bytes = (text: string): Buffer => Buffer.from(text);

const header: ExportRecord = {
  kind: "header",
  clusterId: 2n ** 64n - 1n,
  revision: 9n,
  prefix: bytes("a/"),
  time: "2026-12-18T20:00:00.000Z",
  withTimes: true,
};
const content: readonly ContentRecord[] = [
  {
    kind: "role",
    name: "r",
    permissions: [
      { permission: "read", key: bytes("a"), rangeEnd: bytes("b") },
      { permission: "readwrite", key: Buffer.of(0xff), rangeEnd: Buffer.of(0) },
    ],
  },
  { kind: "user", name: "ann", roles: ["r", "root"] },
  { kind: "lease", id: -5n, grantedTtl: 9_000_000_000, remainingTtl: 60 },
  {
    kind: "key",
    key: bytes("a/é"),
    value: bytes('"x"\n'),
    lease: -5n,
    createRevision: 2n,
    modRevision: 5n,
    version: 3,
  },
  {
    kind: "key",
    key: bytes("a/😀"),
    value: Buffer.of(0xff),
    lease: 0n,
    createRevision: 0n,
    modRevision: 0n,
    version: 0,
  },
];

/** The first byte selects the chunk size and the line length limit. */
const seed = (text: string): Uint8Array => Buffer.concat([Buffer.of(6), bytes(text)]);

export const importLines: Target = {
  name: "import",
  seeds: [
    seed(formatExport(content)),
    ...content.map((record) => seed(formatRecord(record))),
    seed('{"key":"a","value":""}\n{"key":"b","value_base64":""}\n'),
    seed('{"user":"a","roles":[\0[\0\0]\0]}\n'),
    seed('{"key":"a","value":"\0x\0"}\n'),
    seed('{"header":{"revision":2},"kvs":[{"key":"YQ==","mod_revision":2,"value":"Yg=="}],"count":1}\n'),
    Buffer.concat([Buffer.of(7), bytes('[{"key":"a","value":"\0x\0"},{"key":"b","value":""}]')]),
  ],
  words: [
    ...Object.keys(Object.assign({}, ...[header, ...content].map((record) => JSON.parse(formatRecord(record))))).map(
      (name) => `"${name}":`,
    ),
    ..."{} [] , : null true -0 1e300 9007199254740993 \\ud800 \\u001b \\n \\u2028".split(" "),
    '"__proto__":',
    '"toString":',
    '"key_base64":',
    '"permission":"write"',
    "\n",
  ],
  run: async (input) => {
    const [chunkBytes = 0] = input;
    const options = { hash: "skip", lineBytesMax: limits[chunkBytes % 2] ?? 0 } as const;
    const text = expandRepeats(input.subarray(1));
    const end = bytes(formatRecord({ kind: "end", keys: 0, leases: 0, sha256: "" }));
    for (const lines of [text, Buffer.concat([bytes(formatRecord(header)), text, end])]) {
      const whole = await parseChunks([lines], options);
      assertSameResult(whole, await parseChunks(splitIntoChunks(lines, 1 + (chunkBytes >> 1)), options));
      if (whole.refusal === undefined) await checkExportRoundTrip(whole.items);
    }
    for (const line of text.toString().split("\n", linesMax)) checkLineRoundTrip(line);
    must(Reflect.ownKeys(Object.prototype).length === ownKeys, "no field name pollutes Object.prototype");
  },
};
const ownKeys = Reflect.ownKeys(Object.prototype).length;

/** Formats a complete export, as litectl writes it. */
function formatExport(records: readonly ContentRecord[]): string {
  const lines = [header, ...records].map(formatRecord).join("");
  const count = (kind: string): number => records.filter((record) => record.kind === kind).length;
  const sha256 = createHash("sha256").update(lines).digest("hex");
  return lines + formatRecord({ kind: "end", keys: count("key"), leases: count("lease"), sha256 });
}

async function parseChunks(
  chunks: readonly Buffer[],
  options: ReadOptions,
): Promise<ParseResult<Numbered<ContentRecord>>> {
  const items: Numbered<ContentRecord>[] = [];
  try {
    for await (const records of readExport(toStream(chunks), options)) items.push(...records);
    return { items, refusal: undefined };
  } catch (error) {
    if (!(error instanceof OperationError)) throw error;
    must(error.kind === "input", "a parse error is reported as invalid input");
    mustBePrintable(error);
    return { items, refusal: error.message };
  }
}

async function* toStream(chunks: readonly Buffer[]): AsyncGenerator<Buffer> {
  yield* chunks;
}

async function checkExportRoundTrip(items: readonly Numbered<ContentRecord>[]): Promise<void> {
  const records = items.map(({ record }) => record);
  const again = await parseChunks([bytes(formatExport(records))], { hash: "check" });
  must(again.refusal === undefined, `accepted records can be exported and read again (got ${again.refusal})`);
  const found = again.items.map(({ record }) => record);
  must(isSame(found, records), "an export survives a write/read round trip");
}

function checkLineRoundTrip(line: string): void {
  const record = tryParsePrintable([InputError], () => recordFromFields(parseFields(line)));
  if (record === undefined) return;
  const written = formatRecord(record);
  must(written.indexOf("\n") === written.length - 1, "a record is written as one line");
  must(isSame(recordFromFields(parseFields(written)), record), "a record survives a write/read round trip");
}

/** Deep equality that treats a Buffer and a Uint8Array with the same bytes as equal. Cloning turns both into a Uint8Array. */
function isSame(one: unknown, other: unknown): boolean {
  return isDeepStrictEqual(structuredClone(one), structuredClone(other));
}
