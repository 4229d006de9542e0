/** Builds valid and corrupt bbolt files for tests of the bbolt reader. */

export interface BboltPair {
  readonly key: Uint8Array | string;
  readonly value: Uint8Array | string;
  readonly isBucket?: boolean;
}

/** Builds the pages of a file, starting at page 2. Content longer than a page uses overflow pages. */
export class BboltPages {
  readonly pageBytes: number;
  readonly #runs: Buffer[] = [];
  #count = 2;

  constructor(pageBytes = 512) {
    this.pageBytes = pageBytes;
  }

  /** Adds a leaf page and returns its number. */
  leaf(pairs: readonly BboltPair[]): number {
    return this.#add(leafPage(pairs));
  }

  /** Adds a branch page and returns its number. */
  branch(children: readonly { readonly key: string; readonly page: number }[]): number {
    const head = pageHead(0x01, children.length);
    const elements = Buffer.alloc(children.length * 16);
    let keyAt = elements.length;
    for (const [index, { key, page }] of children.entries()) {
      elements.writeUInt32LE(keyAt - index * 16, index * 16);
      elements.writeUInt32LE(key.length, index * 16 + 4);
      elements.writeBigUInt64LE(BigInt(page), index * 16 + 8);
      keyAt += key.length;
    }
    return this.#add(Buffer.concat([head, elements, Buffer.from(children.map(({ key }) => key).join(""))]));
  }

  /**
   * Returns the file: two meta pages, for transactions 7 and 8, and then all pages. The meta pages count `more` additional pages, which the
   * caller appends.
   */
  file(root: number, more = 0): Buffer {
    this.#count += more;
    const metas = [7n, 8n].map((transaction) => this.meta({ root, transaction }));
    return Buffer.concat([...metas, ...this.#runs]);
  }

  meta({ root, transaction }: { readonly root: number; readonly transaction: bigint }): Buffer {
    const page = Buffer.alloc(this.pageBytes);
    page.writeUInt16LE(0x04, 8);
    page.writeUInt32LE(0xed0cdaed, 16);
    page.writeUInt32LE(2, 20);
    page.writeUInt32LE(this.pageBytes, 24);
    page.writeBigUInt64LE(BigInt(root), 32);
    page.writeBigUInt64LE(BigInt(this.#count), 56);
    page.writeBigUInt64LE(transaction, 64);
    page.writeBigUInt64LE(fnv1a(page.subarray(16, 72)), 72);
    return page;
  }

  #add(content: Buffer): number {
    const number = this.#count;
    const pages = Math.ceil(content.length / this.pageBytes);
    const run = Buffer.alloc(pages * this.pageBytes);
    content.copy(run);
    run.writeBigUInt64LE(BigInt(number), 0);
    run.writeUInt32LE(pages - 1, 12);
    this.#runs.push(run);
    this.#count += pages;
    return number;
  }
}

/** Returns the value of a bucket with this root page. */
export function bucketAt(page: number): Buffer {
  const header = Buffer.alloc(16);
  header.writeBigUInt64LE(BigInt(page), 0);
  return header;
}

/** Returns the value of an inline bucket. */
export function inlineBucket(pairs: readonly BboltPair[]): Buffer {
  return Buffer.concat([Buffer.alloc(16), leafPage(pairs)]);
}

function leafPage(pairs: readonly BboltPair[]): Buffer {
  const contents = pairs.map(({ key, value }) => [Buffer.from(key), Buffer.from(value)] as const);
  const elements = Buffer.alloc(pairs.length * 16);
  let at = elements.length;
  for (const [index, [key, value]] of contents.entries()) {
    const numbers = [pairs[index]?.isBucket === true ? 1 : 0, at - index * 16, key.length, value.length];
    for (const [slot, number] of numbers.entries()) elements.writeUInt32LE(number, index * 16 + slot * 4);
    at += key.length + value.length;
  }
  return Buffer.concat([pageHead(0x02, pairs.length), elements, ...contents.flat()]);
}

function pageHead(flags: number, count: number): Buffer {
  const head = Buffer.alloc(16);
  head.writeUInt16LE(flags, 8);
  head.writeUInt16LE(count, 10);
  return head;
}

function fnv1a(bytes: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

/** Wraps a buffer as a readable file. */
export function bytesInMemory(file: Buffer): {
  readonly length: number;
  read(at: number, length: number): Buffer;
} {
  return { length: file.length, read: (at, length) => Buffer.from(file.subarray(at, at + length)) };
}
