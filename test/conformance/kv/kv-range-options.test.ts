/** Conformance: limit, count_only, keys_only, revision and the revision filters of a range. */

import { expect } from "vitest";
import { status } from "../../../proto/status.js";
import type { Context } from "../context.js";
import { conformance } from "../harness.js";
import { getHeader } from "../message-builders.js";

/** Puts keys a to d at +1 to +4, then b again at +5. The create revisions are 1,2,3,4 and the mod revisions 1,5,3,4. */
async function putFiveRevisions(t: Context): Promise<void> {
  await t.putAll("a", "b", "c", "d", "b");
}

conformance("KV range: limit, count and keys", (test) => {
  test("limit truncates kvs and sets more, but does not affect count", async (t) => {
    await t.putAll("a", "b", "c");
    const { kvs, more, count } = await t.list({ limit: 2 });
    expect({ names: t.names(kvs), more, count }).toEqual({ names: ["a", "b"], more: true, count: 3n });
  });

  test("a limit of exactly the number of keys leaves more false", async (t) => {
    await t.putAll("a", "b");
    const { kvs, more } = await t.list({ limit: 2 });
    expect({ names: t.names(kvs), more }).toEqual({ names: ["a", "b"], more: false });
  });

  for (const limit of [0, -1, -5]) {
    test(`limit ${limit} means unlimited`, async (t) => {
      await t.putAll("a", "b", "c");
      const { kvs, more } = await t.list({ limit });
      expect({ names: t.names(kvs), more }).toEqual({ names: ["a", "b", "c"], more: false });
    });
  }

  test("a limit above the number of keys changes nothing", async (t) => {
    await t.putAll("a", "b");
    const { kvs, more, count } = await t.list({ limit: 1n << 40n });
    expect({ names: t.names(kvs), more, count }).toEqual({ names: ["a", "b"], more: false, count: 2n });
  });

  test("a read that begins after an acknowledged write sees it, even if the same read was made before", async (t) => {
    const stale: string[] = [];
    for (let n = 1; n <= 100; n += 1) {
      const { header } = n % 10 === 0 ? await t.del("a") : await t.put("a", `${n}`);
      const expected = n % 10 === 0 ? [] : [`${n}`];
      const reads = [
        t.get("a"),
        t.list(),
        t.list({ limit: 1 }),
        t.get("a", { serializable: true }),
        t.get("a"),
        t.list(),
      ];
      for (const { kvs, header: read } of await Promise.all(reads)) {
        const found = JSON.stringify([kvs.map(({ value }) => value.toString()), String(read?.revision)]);
        if (found !== JSON.stringify([expected, String(header?.revision)])) stale.push(`after ${n}: ${found}`);
      }
    }
    expect(stale).toEqual([]);
  });

  test("paging by limit and last key + zero byte visits each key once", async (t) => {
    await t.putAll("a", "b", "c", "d", "e");
    const seen: string[] = [];
    let from = t.everything.key;
    for (let more = true; more; ) {
      const page = await t.client.range({ key: from, rangeEnd: t.everything.rangeEnd, limit: 2 });
      seen.push(...t.names(page.kvs));
      from = Buffer.concat([page.kvs.at(-1)?.key ?? Buffer.from([]), Buffer.from([0])]);
      more = page.more;
    }
    expect(seen).toEqual(["a", "b", "c", "d", "e"]);
  });

  test("count_only gives the count and no kvs", async (t) => {
    await t.putAll("a", "b", "c");
    const { kvs, more, count } = await t.list({ countOnly: true });
    expect({ kvs, more, count }).toEqual({ kvs: [], more: false, count: 3n });
  });

  test("count_only ignores the limit", async (t) => {
    await t.putAll("a", "b", "c");
    const { kvs, more, count } = await t.list({ countOnly: true, limit: 1 });
    expect({ kvs, more, count }).toEqual({ kvs: [], more: false, count: 3n });
  });

  test("count_only ignores the revision filters", async (t) => {
    await putFiveRevisions(t);
    const { count } = await t.list({ countOnly: true, minModRevision: t.base + 5n });
    expect(count).toBe(4n);
  });

  test("count_only takes precedence over keys_only and sorting", async (t) => {
    await t.putAll("a", "b");
    const { kvs, count } = await t.list({ countOnly: true, keysOnly: true, sortOrder: 2, sortTarget: 3 });
    expect({ kvs, count }).toEqual({ kvs: [], count: 2n });
  });

  test("count_only counts at an older revision", async (t) => {
    await t.putAll("a", "b", "c");
    expect((await t.list({ countOnly: true, revision: t.base + 2n })).count).toBe(2n);
  });

  test("count_only of one key is 1 or 0", async (t) => {
    await t.put("a");
    expect((await t.get("a", { countOnly: true })).count).toBe(1n);
    expect((await t.get("b", { countOnly: true })).count).toBe(0n);
  });

  test("keys_only omits the values and keeps all other fields", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    const { kvs, count } = await t.list({ keysOnly: true });
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "", created: 1, modified: 2, version: 2, lease: 0n });
    expect(count).toBe(1n);
  });

  test("keys_only includes the lease, also at an older revision", async (t) => {
    const lease = await t.grant();
    await t.put("a", "v", { lease });
    const { kvs } = await t.list({ keysOnly: true });
    expect(kvs[0]?.lease).toBe(lease);
    expect((await t.get("a", { keysOnly: true })).kvs[0]?.lease).toBe(lease);
    await t.put("a", "without");
    expect((await t.list({ keysOnly: true })).kvs[0]?.lease).toBe(0n);
    expect((await t.list({ keysOnly: true, revision: t.base + 1n })).kvs[0]?.lease).toBe(lease);
  });

  test("keys_only respects the limit", async (t) => {
    await t.putAll("a", "b", "c");
    const { kvs, more, count } = await t.list({ keysOnly: true, limit: 1 });
    expect({ names: t.names(kvs), more, count }).toEqual({ names: ["a"], more: true, count: 3n });
    expect(kvs[0]?.value.length).toBe(0);
  });

  test("a serializable range returns the same response on a single member", async (t) => {
    await t.putAll("a", "b");
    const plain = await t.list();
    const serializable = await t.list({ serializable: true });
    expect(serializable).toEqual(plain);
  });

  test("a serializable range sees a write that was acknowledged on this member", async (t) => {
    for (let round = 0; round < 50; round += 1) {
      await t.put("a", String(round));
      const { kvs } = await t.get("a", { serializable: true });
      expect(t.summarize(kvs[0])?.value).toBe(String(round));
    }
  });
});

conformance("KV range: revision", (test) => {
  test("an older revision returns the historical state, with the current revision in the header", async (t) => {
    await putFiveRevisions(t);
    const response = await t.list({ revision: t.base + 2n });
    expect(t.names(response.kvs)).toEqual(["a", "b"]);
    expect(response.count).toBe(2n);
    expect(t.since(getHeader(response).revision)).toBe(5);
  });

  test("an older revision shows the older value", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    const { kvs } = await t.get("a", { revision: t.base + 1n });
    expect(t.summarize(kvs[0])).toEqual({ key: "a", value: "one", created: 1, modified: 1, version: 1, lease: 0n });
  });

  test("a deleted key is visible before the revision of the delete, but not at it", async (t) => {
    await t.put("a", "one");
    await t.del("a");
    expect((await t.get("a", { revision: t.base + 1n })).count).toBe(1n);
    expect((await t.get("a", { revision: t.base + 2n })).count).toBe(0n);
  });

  test("both generations of a key are readable", async (t) => {
    await t.put("a", "first");
    await t.del("a");
    await t.put("a", "second");
    expect(t.summarize((await t.get("a", { revision: t.base + 1n })).kvs[0])?.created).toBe(1);
    expect(t.summarize((await t.get("a")).kvs[0])?.created).toBe(3);
  });

  test("the current revision itself is readable", async (t) => {
    await t.put("a");
    expect((await t.get("a", { revision: t.base + 1n })).count).toBe(1n);
  });

  for (const revision of [-1n, -(2n ** 63n)]) {
    test(`revision ${revision} means the latest`, async (t) => {
      await t.put("a", "v");
      expect((await t.get("a", { revision })).count).toBe(1n);
    });
  }

  test("rejects a future revision", async (t) => {
    const revision = (await t.revision()) + 1n;
    await t.rejects(t.get("a", { revision }), status.FutureRev);
    await t.rejects(t.get("a", { revision, serializable: true }), status.FutureRev);
    await t.rejects(t.get("a", { revision, countOnly: true }), status.FutureRev);
  });

  test("the largest revision is a future revision", async (t) => {
    await t.rejects(t.get("a", { revision: 2n ** 63n - 1n }), status.FutureRev);
  });

  test(
    "revision 1 of a store that was never compacted returns an empty result",
    async (t) => {
      await t.put("a");
      const { kvs, count } = await t.list({ revision: 1n });
      expect({ kvs, count }).toEqual({ kvs: [], count: 0n });
    },
    { fresh: true },
  );

  test("limit, more and count work at an older revision", async (t) => {
    await putFiveRevisions(t);
    const { kvs, more, count } = await t.list({ revision: t.base + 3n, limit: 2 });
    expect({ names: t.names(kvs), more, count }).toEqual({ names: ["a", "b"], more: true, count: 3n });
  });
});

conformance("KV range: revision filters", (test) => {
  const filters: readonly [string, (base: bigint) => object, string[]][] = [
    ["min_mod_revision is inclusive", (base) => ({ minModRevision: base + 4n }), ["b", "d"]],
    ["max_mod_revision is inclusive", (base) => ({ maxModRevision: base + 3n }), ["a", "c"]],
    ["min_create_revision is inclusive", (base) => ({ minCreateRevision: base + 2n }), ["b", "c", "d"]],
    ["max_create_revision is inclusive", (base) => ({ maxCreateRevision: base + 2n }), ["a", "b"]],
    [
      "a mod revision window selects the keys inside it",
      (base) => ({ minModRevision: base + 3n, maxModRevision: base + 4n }),
      ["c", "d"],
    ],
    [
      "a create revision window selects the keys inside it",
      (base) => ({ minCreateRevision: base + 2n, maxCreateRevision: base + 3n }),
      ["b", "c"],
    ],
    ["mod and create filters combine", (base) => ({ minModRevision: base + 4n, maxCreateRevision: base + 2n }), ["b"]],
    ["a filter that matches no key returns nothing", (base) => ({ minModRevision: base + 6n }), []],
    ["an inverted window returns nothing", (base) => ({ minModRevision: base + 4n, maxModRevision: base + 3n }), []],
  ];
  for (const [name, filter, expected] of filters) {
    test(`${name}; count ignores the filter`, async (t) => {
      await putFiveRevisions(t);
      const { kvs, more, count } = await t.list(filter(t.base));
      expect({ names: t.names(kvs), more, count }).toEqual({ names: expected, more: false, count: 4n });
    });
  }

  test("filters apply before the limit, and more considers only matching keys", async (t) => {
    await putFiveRevisions(t);
    const first = await t.list({ minModRevision: t.base + 3n, limit: 1 });
    expect({ names: t.names(first.kvs), more: first.more }).toEqual({ names: ["b"], more: true });
    const all = await t.list({ minModRevision: t.base + 3n, limit: 3 });
    expect({ names: t.names(all.kvs), more: all.more }).toEqual({ names: ["b", "c", "d"], more: false });
  });

  test("more is false if only the unfiltered keys exceed the limit", async (t) => {
    await putFiveRevisions(t);
    const { kvs, more, count } = await t.list({ minModRevision: t.base + 5n, limit: 1 });
    expect({ names: t.names(kvs), more, count }).toEqual({ names: ["b"], more: false, count: 4n });
  });

  test("filters apply to the state at the requested revision", async (t) => {
    await putFiveRevisions(t);
    const { kvs } = await t.list({ revision: t.base + 4n, minModRevision: t.base + 2n, maxModRevision: t.base + 2n });
    expect(t.names(kvs)).toEqual(["b"]);
  });

  test("filters work on a single key", async (t) => {
    await putFiveRevisions(t);
    expect(t.names((await t.get("b", { minModRevision: t.base + 5n })).kvs)).toEqual(["b"]);
    const outside = await t.get("b", { maxModRevision: t.base + 4n });
    expect({ kvs: outside.kvs, count: outside.count }).toEqual({ kvs: [], count: 1n });
  });

  test("filters combine with keys_only", async (t) => {
    await putFiveRevisions(t);
    const { kvs } = await t.list({ keysOnly: true, minModRevision: t.base + 4n });
    expect(kvs.map((kv) => t.summarize(kv)?.value)).toEqual(["", ""]);
    expect(t.names(kvs)).toEqual(["b", "d"]);
  });

  test("filters combine with descending order", async (t) => {
    await putFiveRevisions(t);
    const { kvs, more } = await t.list({ minModRevision: t.base + 3n, sortOrder: 2, sortTarget: 3, limit: 2 });
    expect({ names: t.names(kvs), more }).toEqual({ names: ["b", "d"], more: true });
  });
});
