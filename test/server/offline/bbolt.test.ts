/** Tests of the bbolt reader: valid files yield their content, and invalid files an error. */
import { describe, expect, it } from "vitest";
import { BboltDamaged, BboltDatabase, type Bucket } from "../../../src/server/offline/bbolt.js";
import { BboltPages, type BboltPair, bucketAt, bytesInMemory, inlineBucket } from "../../support/files/bbolt-file.js";

const pair = (key: string, value = `value of ${key}`): BboltPair => ({ key, value });
const bucket = (key: string, value: Buffer): BboltPair => ({ key, value, isBucket: true });

type Content = { readonly [key: string]: string | Content };

function readBucket(found: Bucket): Content {
  const entries = [...found.items()].map((item) => {
    return [item.key.toString(), item.kind === "pair" ? item.value.toString() : readBucket(item.bucket)] as const;
  });
  return Object.fromEntries(entries);
}

const open = (file: Buffer, limits = {}): BboltDatabase => new BboltDatabase(bytesInMemory(file), limits);
const read = (file: Buffer): Content => readBucket(open(file).walk());

/** Returns the message of the error that reading the file throws, or "none". */
function readError(file: Buffer): string {
  try {
    read(file);
  } catch (error) {
    if (error instanceof BboltDamaged) return error.message;
    throw error;
  }
  return "none";
}

describe("a bbolt file", () => {
  it("yields its pairs in order from leaves, branches, overflow pages and nested buckets", () => {
    const pages = new BboltPages();
    const long = "x".repeat(3000);
    const left = pages.leaf([pair("a"), pair("b", long)]);
    const right = pages.leaf([pair("c")]);
    const tree = pages.branch([
      { key: "a", page: left },
      { key: "c", page: right },
    ]);
    const inner = inlineBucket([pair("deep"), bucket("deeper", inlineBucket([pair("deepest")]))]);
    const root = pages.leaf([bucket("inline", inner), bucket("tree", bucketAt(tree)), pair("z", "")]);
    expect(read(pages.file(root))).toEqual({
      inline: { deep: "value of deep", deeper: { deepest: "value of deepest" } },
      tree: { a: "value of a", b: long, c: "value of c" },
      z: "",
    });
  });

  it("is read from its newest valid meta page", () => {
    const pages = new BboltPages();
    const [old, newer] = [pages.leaf([pair("old")]), pages.leaf([pair("young")])];
    const rest = pages.file(old).subarray(2 * pages.pageBytes);
    const [first, second] = [pages.meta({ root: newer, transaction: 10n }), pages.meta({ root: old, transaction: 9n })];
    expect(Object.keys(read(Buffer.concat([first, second, rest])))).toEqual(["young"]);
    expect(Object.keys(read(Buffer.concat([second, first, rest])))).toEqual(["young"]);
    const torn = Buffer.from(first).fill(0xff, 40, 44);
    expect(Object.keys(read(Buffer.concat([torn, second, rest])))).toEqual(["old"]);
    expect(Object.keys(read(Buffer.concat([second, torn, rest])))).toEqual(["old"]);
    expect(readError(Buffer.concat([torn, torn, rest]))).toBe("both meta pages are damaged");
  });

  it("is rejected if it is truncated at any offset", () => {
    const pages = new BboltPages();
    const file = pages.file(pages.leaf([pair("a", "x".repeat(2000))]));
    for (let length = 0; length < file.length; length += 100) {
      expect(readError(file.subarray(0, length))).toMatch(/truncated|damaged/);
    }
  });

  it("is rejected if a page exceeds the size limit", () => {
    const pages = new BboltPages();
    const file = pages.file(pages.leaf([pair("a", "x".repeat(2000))]));
    expect(Object.keys(readBucket(open(file, { runBytesMax: 2048 }).walk()))).toEqual(["a"]);
    expect(() => readBucket(open(file, { runBytesMax: 2047 }).walk())).toThrow(
      "page 2 is 2048 bytes long; the limit is 2047",
    );
  });
});

describe("a maliciously crafted bbolt file", () => {
  it("is rejected if pages form a cycle or a page is referenced twice", () => {
    const pages = new BboltPages();
    const cycle = pages.branch([{ key: "a", page: 2 }]);
    expect(readError(pages.file(cycle))).toBe("page 2 is referenced twice");
    const shared = new BboltPages();
    const leaf = shared.leaf([pair("a")]);
    const root = shared.leaf([bucket("one", bucketAt(leaf)), bucket("two", bucketAt(leaf))]);
    expect(readError(shared.file(root))).toBe("page 2 is referenced twice");
  });

  it("is rejected if a tree is too deep", () => {
    const pages = new BboltPages();
    let page = pages.leaf([pair("a")]);
    for (let height = 1; height < 64; height++) page = pages.branch([{ key: "a", page }]);
    expect(Object.keys(read(pages.file(page)))).toEqual(["a"]);
    expect(readError(pages.file(pages.branch([{ key: "a", page }])))).toBe("a tree has more than 64 levels");
  });

  it.each([
    [
      "a reference to a missing page",
      (file: Buffer) => file.writeUInt32LE(9, 1024 + 24),
      "page 9 is referenced but is not a data page",
    ],
    [
      "a reference to a meta page",
      (file: Buffer) => file.writeUInt32LE(1, 1024 + 24),
      "page 1 is referenced but is not a data page",
    ],
    [
      "a page with the wrong ID",
      (file: Buffer) => file.writeUInt32LE(7, 1536),
      "page 3 has the wrong page ID 7 in its header",
    ],
    [
      "a page of an unknown type",
      (file: Buffer) => file.writeUInt16LE(0x10, 1536 + 8),
      "neither a branch nor a leaf (flags 0x10)",
    ],
    ["too many elements", (file: Buffer) => file.writeUInt16LE(0xffff, 1536 + 10), "too short for its 65535 elements"],
    [
      "too many overflow pages",
      (file: Buffer) => file.writeUInt32LE(0xffffffff, 1536 + 12),
      "overflows past the end of the file",
    ],
    ["a key offset before the page's data", (file: Buffer) => file.writeUInt32LE(0, 1536 + 20), "is out of bounds"],
    [
      "a key beyond the end of the page",
      (file: Buffer) => file.writeUInt32LE(0xffffffff, 1536 + 20),
      "is out of bounds",
    ],
    [
      "a value beyond the end of the page",
      (file: Buffer) => file.writeUInt32LE(0xffffffff, 1536 + 28),
      "is out of bounds",
    ],
    ["keys out of order", (file: Buffer) => file.write("z", 1536 + 48), "keys are out of order"],
  ])("is rejected for %s", (_name, corrupt, message) => {
    const pages = new BboltPages();
    pages.branch([{ key: "a", page: 3 }]);
    pages.leaf([pair("a"), pair("b")]);
    const file = pages.file(2);
    expect(readError(file)).toBe("none");
    corrupt(file);
    expect(readError(file)).toContain(message);
  });

  it.each([
    ["no header", Buffer.alloc(15), "a bucket has no header"],
    ["no page", Buffer.alloc(31), "an inline bucket has no page"],
  ])("is rejected if a bucket has %s", (_name, value, message) => {
    const pages = new BboltPages();
    expect(readError(pages.file(pages.leaf([bucket("b", value)])))).toBe(message);
  });
});
