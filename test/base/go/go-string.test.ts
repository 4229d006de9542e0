/** Go string literals, and strings that represent arbitrary bytes. */

import { describe, expect, it } from "vitest";
import { byteText, byteTextToBytes, goQuote, leadingLiteral, unquote } from "../../../src/base/go/go-formats.js";
import { fc } from "../../support/fast-check.js";

describe("bytes stored in a string", () => {
  it("round-trip for arbitrary input", () => {
    fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        expect([...byteTextToBytes(byteText(bytes))]).toEqual([...bytes]);
      }),
    );
  });

  it("equal the decoded string if they are valid UTF-8", () => {
    expect(byteText(Buffer.from("bé 日本 🎉"))).toBe("bé 日本 🎉");
  });
});

describe("a Go string literal", () => {
  it.each([
    ['"plain"', "plain"],
    ['"a\\tb\\n\\"\\\\"', 'a\tb\n"\\'],
    ['"\\a\\b\\f\\r\\v"', "\x07\b\f\r\v"],
    ['"\\x41\\101\\u00e9\\U0001f389"', "AAé🎉"],
    ["`raw \\n \r`", "raw \\n "],
  ])("%s is unquoted as in Go", (literal, text) => {
    expect(unquote(literal)).toBe(text);
  });

  it("may contain bytes that are not valid UTF-8", () => {
    expect([...byteTextToBytes(unquote('"\\xff\\x00\\377"') ?? "")]).toEqual([0xff, 0, 0xff]);
  });

  it.each([
    '"open',
    'open"',
    '"',
    "'single'",
    '"\\q"',
    '"\\x4"',
    '"\\400"',
    '"\\ud800"',
    '"a"b"',
    '"line\nbreak"',
    "`a`b`",
  ])("%j is rejected", (literal) => {
    expect(unquote(literal)).toBeUndefined();
  });

  it("is parsed from the start of a text, and the remainder is returned", () => {
    expect(leadingLiteral('"k\\"") = "1"')).toEqual({ value: 'k"', after: ') = "1"' });
    expect(leadingLiteral("k)")).toBeUndefined();
  });
});

describe("%q", () => {
  it.each([
    ["plain é 日本 🎉", '"plain é 日本 🎉"'],
    ['"\\', '"\\"\\\\"'],
    ["\x07\b\t\n\v\f\r", '"\\a\\b\\t\\n\\v\\f\\r"'],
    ["\x00\x1f\x7f", '"\\x00\\x1f\\x7f"'],
    ["\u00a0\u200b\u2028\ufeff\u00ad", '"\\u00a0\\u200b\\u2028\\ufeff\\u00ad"'],
    ["\u{e0001}", '"\\U000e0001"'],
  ])("quotes %j", (text, quoted) => {
    expect(goQuote(text)).toBe(quoted);
  });

  it("escapes invalid UTF-8 bytes as \\xNN", () => {
    expect(goQuote(Uint8Array.of(0, 0xff, 0xfe, 0x41, 0xc3))).toBe('"\\x00\\xff\\xfeA\\xc3"');
  });

  it("round-trips arbitrary bytes through unquote", () => {
    fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        expect([...byteTextToBytes(unquote(goQuote(bytes)) ?? "not a literal")]).toEqual([...bytes]);
      }),
    );
  });
});
