/** Reads a stream of chunks in blocks whose size the caller chooses. */

export class ByteReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #pending: Uint8Array = new Uint8Array(0);
  #isDone = false;

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#pending.length === 0 && !this.#isDone) {
      const next = await this.#chunks.next();
      if (next.done === true) this.#isDone = true;
      else this.#pending = next.value;
    }
    return this.#pending.length === 0;
  }

  /** Returns at most `length` bytes without copying them. The result is empty only at the end. */
  async readSome(length: number): Promise<Uint8Array> {
    await this.isAtEnd();
    const bytes = this.#pending.subarray(0, length);
    this.#pending = this.#pending.subarray(bytes.length);
    return bytes;
  }

  /** Returns `length` bytes, or fewer at the end. */
  read(length: number): Promise<Buffer> {
    return this.readInto(Buffer.allocUnsafe(length));
  }

  /** Fills `block` and returns the filled part, which is shorter only at the end. */
  async readInto(block: Buffer): Promise<Buffer> {
    let filled = 0;
    while (filled < block.length) {
      const bytes = await this.readSome(block.length - filled);
      if (bytes.length === 0) break;
      block.set(bytes, filled);
      filled += bytes.length;
    }
    return block.subarray(0, filled);
  }

  /** Returns the bytes up to and including the next line feed, but at most `length`. */
  async readLine(length: number): Promise<Buffer> {
    let line = Buffer.alloc(0);
    while (line.length < length && line.at(-1) !== 0x0a && !(await this.isAtEnd())) {
      const ahead = this.#pending.subarray(0, length - line.length);
      line = Buffer.concat([line, await this.readSome(ahead.indexOf(0x0a) + 1 || ahead.length)]);
    }
    return line;
  }

  /** Lets the source release its resources. */
  async close(): Promise<void> {
    if (!this.#isDone) await this.#chunks.return?.();
  }
}
