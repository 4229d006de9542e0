/** Decoding of text streams in the encodings that editors and shells produce, with arbitrary chunk boundaries. */
import { describe, expect, it } from "vitest";
import { utf8Chunks } from "../../../src/base/text/text-encoding.js";

const mark = "\ufeff";
const text = "get é\r\n€ 😀\n";
const utf16be = (content: string): Buffer => Buffer.from(content, "utf16le").swap16();

async function* cut(bytes: Uint8Array, chunkBytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
}

async function joined(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}

/** Yields one line and throws if the consumer reads further. */
async function* lineThenNothing(): AsyncGenerator<Uint8Array> {
  yield Buffer.from("\n");
  throw new Error("unexpected read");
}

describe("utf8Chunks", () => {
  it.each([
    ["UTF-8", Buffer.from(text), Buffer.from(text)],
    ["UTF-8 with a byte order mark", Buffer.from(mark + text), Buffer.from(text)],
    ["UTF-16LE", Buffer.from(mark + text, "utf16le"), Buffer.from(text)],
    ["UTF-16BE", utf16be(mark + text), Buffer.from(text)],
    ["a byte order mark alone", Buffer.from(mark, "utf16le"), Buffer.alloc(0)],
    ["binary data", Buffer.of(0xef, 0xbb, 0, 0xff), Buffer.of(0xef, 0xbb, 0, 0xff)],
    ["a partial byte order mark", Buffer.of(0xef, 0xbb), Buffer.of(0xef, 0xbb)],
    ["empty input", Buffer.alloc(0), Buffer.alloc(0)],
  ])("converts %s to UTF-8", async (_, bytes, expected) => {
    for (const chunkBytes of [1, 2, 3, 5, 100]) {
      expect(await joined(utf8Chunks(cut(bytes, chunkBytes)))).toEqual(expected);
    }
  });

  it.each([
    ["a lone surrogate", Buffer.from(`${mark}a\ud83db`, "utf16le")],
    ["a truncated character", utf16be(`${mark}a😀`).subarray(0, 7)],
  ])("refuses UTF-16 with %s", async (_, bytes) => {
    await expect(joined(utf8Chunks(cut(bytes, 3)))).rejects.toThrow("not valid UTF-16");
  });

  it("yields complete input immediately, since the sender may be waiting for a response", async () => {
    await expect(utf8Chunks(lineThenNothing()).next()).resolves.toEqual({ done: false, value: Buffer.from("\n") });
  });
});
