/** Tests the glob patterns of `find`: which keys match, and the literal prefix that limits the scan. */
import { describe, expect, it } from "vitest";
import { compileGlob } from "../../../src/admin/keys/glob.js";

describe("a pattern", () => {
  it.each([
    ["a*c", ["ac", "abc", "a-b-c"], ["a/c", "abcd", "xabc"]],
    ["a/**", ["a/", "a/b", "a/b/c"], ["a", "b/a/c"]],
    ["a/**/d", ["a/d", "a/b/d", "a/b/c/d"], ["a/bd", "a/d/e", "ad"]],
    ["**/d", ["d", "a/d", "a/b/d"], ["bd", "a/bd"]],
    ["**d", ["d", "a/d", "a/bd"], ["da"]],
    ["?", ["a", "é", "😀", "\n"], ["", "ab", "/"]],
    ["[a-c]x", ["ax", "cx"], ["dx", "-x"]],
    ["[!a-c]x", ["dx"], ["ax", "/x"]],
    ["[]^-]", ["]", "^", "-"], ["a"]],
    ["\\*.\\[a]", ["*.[a]"], ["x.[a]", "*xa"]],
    ["a.b+(c)$", ["a.b+(c)$"], ["axb+(c)$", "a.bb(c)"]],
    ["tail\\", ["tail\\"], ["tail"]],
  ])("%s matches %j but not %j", (pattern, matching, others) => {
    const { matches } = compileGlob(pattern, "/");
    expect(matching.filter((key) => !matches(key))).toEqual([]);
    expect(others.filter(matches)).toEqual([]);
  });

  it("respects the levels of a custom separator", () => {
    const { matches } = compileGlob("a::*::c", "::");
    expect(["a::b::c", "a::b:b::c", "a::b::b::c", "a/b::c"].map(matches)).toEqual([true, true, false, false]);
  });

  it.each([
    ["config/app-*/x", "config/app-", false],
    ["a\\*b?", "a*b", false],
    ["greeting", "greeting", true],
    ["**", "", false],
  ])("%s has the literal prefix %s", (pattern, start, isKey) => {
    expect(compileGlob(pattern, "/")).toMatchObject({ start, isKey });
  });

  it.each([
    ["a[b", "the pattern has a [ without a closing ]; use \\[ for a literal ["],
    ["[z-a]", "the pattern has an invalid range z-a: its end is before its start"],
  ])("%s is rejected with a reason", (pattern, message) => {
    expect(() => compileGlob(pattern, "/")).toThrow(message);
  });
});
