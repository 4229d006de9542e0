/** Tests the search behind `find` with expressions that backtrack catastrophically. */
import { once } from "node:events";
import { describe, expect, it } from "vitest";
import { compileGlob } from "../../../src/admin/keys/glob.js";
import { type FindPlan, type Found, Search } from "../../../src/admin/keys/search.js";
import type { EtcdClient } from "../../../src/client/index.js";

const endless = `${"a".repeat(60)}b`;

/** Searches a single page that contains `pairs`. */
async function search(pairs: Readonly<Record<string, string>>, plan: Partial<FindPlan>): Promise<readonly Found[]> {
  const kvs = Object.entries(pairs).map(([key, value]) => {
    return { keyBytes: Buffer.from(key), value: Buffer.from(value), modRevision: 1n };
  });
  const reader = { scan: () => ({ pages: () => [{ kvs }] }) };
  const client = { as: () => reader } as unknown as EtcdClient;
  const whole = { prefix: "", pattern: compileGlob("**", "/"), value: undefined, matchMsMax: 20, ...plan };
  const found: Found[] = [];
  for await (const page of new Search(client, whole).run({})) found.push(...page);
  return found;
}

describe("a search", () => {
  it("names the expression and the key if matching times out", async () => {
    await expect(search({ a: "a", b: endless, c: "a" }, { value: /^(a+)+$/ })).rejects.toThrow(
      'matching --value "^(a+)+$" against key "b" timed out after 0.02s: try a simpler expression',
    );
    await expect(search({ ["a".repeat(400)]: "" }, { pattern: compileGlob("*a*a*a*a*a*a*a*b", "/") })).rejects.toThrow(
      /^matching the pattern against key "a+" timed out after 0\.02s/,
    );
  });

  it("stops on Ctrl-C in the middle of a match, and still delivers the signal to listeners", async () => {
    const signalled = once(process, "SIGINT");
    let attempts = 0;
    const matches = (): boolean => {
      // The first attempt ends with its time slice. The second runs with the full timeout.
      if (++attempts === 2) process.kill(process.pid, "SIGINT");
      return true;
    };
    const pattern = { ...compileGlob("**", "/"), matches };
    await expect(search({ a: endless }, { pattern, value: /^(a+)+$/, matchMsMax: 10_000 })).rejects.toMatchObject({
      kind: "interrupted",
    });
    expect(await signalled).toContain("SIGINT");
  });

  it("finds each key once, even if a page takes longer than one time slice", async () => {
    // Each value takes a fraction of a second, and together they take several time slices.
    const value = `${"a".repeat(23)}b`;
    const pairs = Object.fromEntries(Array.from({ length: 8 }, (_, at) => [`${at + 10}`, `${value}\nx`]));
    const found = await search(pairs, { value: /^(a+)+$|x/m, matchMsMax: 60_000 });
    expect(found.map(({ key }) => Buffer.from(key).toString())).toEqual(Object.keys(pairs));
  });
});
