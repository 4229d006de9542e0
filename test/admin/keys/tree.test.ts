/** Tests the counts and sizes that `tree` computes, and how few keys it reads for them. */
import { describe, expect, it } from "vitest";
import { type Branch, type OmittedBranches, Tree, type TreePlan } from "../../../src/admin/keys/tree.js";
import type { EtcdClient } from "../../../src/client/index.js";

interface Range {
  readonly all?: true;
  readonly prefix?: Buffer;
  readonly from?: Buffer;
  readonly to?: Buffer;
}

/** Returns a fake of the SDK methods that a tree uses, over ASCII keys in memory, with pages of 500 keys. */
function store(keys: readonly string[], values: (key: string) => string = () => ""): EtcdClient {
  const sorted = keys.toSorted();
  const within = ({ prefix, from, to }: Range): readonly string[] => {
    const [start, end] = [String(from ?? ""), String(to ?? "\uffff")];
    return sorted.filter((key) => key.startsWith(String(prefix ?? "")) && key >= start && key < end);
  };
  async function* pages(range: Range, { keysOnly }: { keysOnly: boolean }) {
    const found = within(range);
    for (let at = 0; at === 0 || at < found.length; at += 500) {
      const kvs = found.slice(at, at + 500).map((key) => {
        return { keyBytes: Buffer.from(key), value: Buffer.from(keysOnly ? "" : values(key)) };
      });
      yield { revision: 7n, kvs };
    }
  }
  const client = {
    list: async (range: Range) => ({ header: { revision: 7n }, count: within(range).length }),
    count: async (range: Range) => within(range).length,
    as: () => ({ scan: (range: Range, options: { keysOnly: boolean }) => ({ pages: () => pages(range, options) }) }),
  };
  return client as unknown as EtcdClient;
}

const plan: TreePlan = { prefix: "", separator: "/", depth: 1, order: "name", withSizes: false };

async function collectBranches(tree: Tree): Promise<(Branch | OmittedBranches)[]> {
  const branches: (Branch | OmittedBranches)[] = [];
  for await (const branch of tree.branches()) branches.push(branch);
  return branches;
}

function names(branches: readonly (Branch | OmittedBranches)[]): string[] {
  return branches.map(
    (branch) => `${branch.kind === "rest" ? `${branch.branches} others` : branch.name} ${branch.keys}`,
  );
}

async function branchNames(keys: readonly string[], changes: Partial<TreePlan> = {}): Promise<string[]> {
  return names(await collectBranches(new Tree(store(keys), { ...plan, ...changes }, {})));
}

function numbered(start: string, count: number, end = ""): string[] {
  return Array.from({ length: count }, (_, at) => `${start}${at}${end}`);
}

describe("a level", () => {
  const keys = ["a", "a/b", "a/b/c", "a-b", "b/", "b/x/y", "/r/p/1", "/r/p/2", "//z"];

  it("lists the keys that end at it and the prefixes that continue below it", async () => {
    expect(await branchNames(keys)).toEqual(["//z 1", "/r/ 2", "a 1", "a-b 1", "a/ 2", "b/ 2"]);
  });

  it.each([
    ["/", ["//z 1", "/r/ 2"]],
    ["/r", ["/r/ 2"]],
    ["/r/", ["/r/p/ 2"]],
    ["a", ["a 1", "a-b 1", "a/ 2"]],
    ["b/", ["b/ 1", "b/x/ 1"]],
    ["nosuch", []],
  ])("under %s lists the entries with that prefix", async (prefix, expected) => {
    expect(await branchNames(keys, { prefix })).toEqual(expected);
  });

  it("is followed by deeper levels up to the requested depth", async () => {
    const below = ["a 1", "a-b 1", "a/ 2", "a/b 1", "a/b/ 1", "a/b/c 1", "b/ 2", "b/ 1", "b/x/ 1", "b/x/y 1"];
    expect(await branchNames(keys.slice(0, 6), { depth: 3 })).toEqual(below);
  });

  it("may use a separator of any length", async () => {
    expect(await branchNames(["a::b::c", "a::d", "a:e"], { separator: "::", depth: 2 })).toEqual([
      "a:: 2",
      "a::b:: 1",
      "a::d 1",
      "a:e 1",
    ]);
  });

  it("is sorted by count at every depth on request", async () => {
    const some = ["a/1", "b/x", "b/y/1", "b/y/2", "c"];
    const order = ["b/ 3", "b/y/ 2", "b/x 1", "a/ 1", "a/1 1", "c 1"];
    expect(await branchNames(some, { order: "count", depth: 2 })).toEqual(order);
  });

  it("reports the size of keys and values, and the largest key", async () => {
    const client = store(["a/1", "a/2", "b"], (key) => (key === "a/2" ? "12345" : "1"));
    const branches = await collectBranches(new Tree(client, { ...plan, order: "size", withSizes: true }, {}));
    expect(branches).toMatchObject([
      { name: "a/", keys: 2, bytes: 12, largest: { key: "a/2", bytes: 8 } },
      { name: "b", keys: 1, bytes: 2, largest: { key: "b", bytes: 2 } },
    ]);
  });
});

describe("a large store", () => {
  it("is counted instead of read if one branch has most of the keys", async () => {
    const keys = [...numbered("a/", 10), ...numbered("big/x/", 60_000), ...numbered("c/", 10)];
    for (const depth of [1, 2]) {
      const tree = new Tree(store(keys), { ...plan, depth }, {});
      const branches = names(await collectBranches(tree));
      expect(branches.filter((name) => !/^[ac]\/\d/.test(name))).toEqual(
        depth === 1 ? ["a/ 10", "big/ 60000", "c/ 10"] : ["a/ 10", "big/ 60000", "big/x/ 60000", "c/ 10"],
      );
      expect(tree.state).toMatchObject({ done: 60_020, total: 60_020 });
      expect(tree.state.read).toBeLessThan(2_000);
    }
  });

  it("is read sequentially if little of a branch remains", async () => {
    const tree = new Tree(store([...numbered("a/", 1_100), ...numbered("b", 50_000)]), plan, {});
    expect((await collectBranches(tree)).length).toBe(50_001);
    expect(tree.state.read).toBe(51_100);
  });

  it("gives the same result if a level is too large to buffer and is read again", async () => {
    const keys = ["a/0", ...numbered("b/", 12_000, "/x"), "c/0"];
    const branches = await branchNames(keys, { depth: 3 });
    const below = numbered("b/", 12_000)
      .toSorted((one, other) => (`${one}/` < `${other}/` ? -1 : 1))
      .flatMap((name) => [`${name}/ 1`, `${name}/x 1`]);
    expect(branches).toEqual(["a/ 1", "a/0 1", "b/ 12000", ...below, "c/ 1", "c/0 1"]);
  });

  it("has the entries after the first 10,000 of a sorted level summed up", async () => {
    const branches = await branchNames([...numbered("k", 25_000), "z/1", "z/2"], { order: "count" });
    expect([branches.length, branches[0], branches.at(-1)]).toEqual([10_001, "z/ 2", "15001 others 15001"]);
  });
});
