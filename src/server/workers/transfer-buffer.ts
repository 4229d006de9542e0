/**
 * Writes and reads a buffer that is transferred between threads. The buffer has two parts: numbers in 8-byte slots, followed by byte
 * strings.
 */

const slotBytes = 8;
/**
 * Up to this buffer size, `SlotReader` returns byte strings as views into the buffer. Above this size it returns copies, because one event
 * queued for a slow watcher would otherwise keep the whole buffer in memory.
 */
const sharedBytesMax = 64 * 1024;

/** A size or an offset, given as a number of slots and a number of bytes. */
export interface SlotSize {
  readonly slots: number;
  readonly bytes: number;
}

interface Views {
  readonly numbers: Float64Array;
  readonly ids: BigInt64Array;
  readonly bytes: Uint8Array;
}

function createViews(buffer: ArrayBuffer, slots: number): Views {
  return {
    numbers: new Float64Array(buffer, 0, slots),
    ids: new BigInt64Array(buffer, 0, slots),
    bytes: new Uint8Array(buffer, slots * slotBytes),
  };
}

export class SlotWriter {
  readonly buffer: ArrayBuffer;
  readonly #views: Views;
  #slot = 0;
  #byte = 0;

  constructor(slots: number, bytes: number) {
    this.buffer = new ArrayBuffer(slots * slotBytes + bytes);
    this.#views = createViews(this.buffer, slots);
  }

  number(value: number): void {
    this.#views.numbers[this.#slot++] = value;
  }

  /** Writes a signed or unsigned 64-bit value. */
  id(value: bigint): void {
    this.#views.ids[this.#slot++] = value;
  }

  bytes(value: Uint8Array): void {
    this.#views.bytes.set(value, this.#byte);
    this.#byte += value.length;
  }
}

export class SlotReader {
  readonly #views: Views;
  readonly #shares: boolean;
  #slot = 0;
  #byte = 0;

  private constructor(views: Views, shares: boolean) {
    this.#views = views;
    this.#shares = shares;
  }

  static of(buffer: ArrayBuffer, slots: number): SlotReader {
    return new SlotReader(createViews(buffer, slots), buffer.byteLength <= sharedBytesMax);
  }

  /** Returns an independent reader at the same position. */
  clone(): SlotReader {
    const clone = new SlotReader(this.#views, this.#shares);
    clone.skip({ slots: this.#slot, bytes: this.#byte });
    return clone;
  }

  skip({ slots, bytes }: SlotSize): void {
    this.#slot += slots;
    this.#byte += bytes;
  }

  number(): number {
    return this.#views.numbers[this.#slot++] ?? 0;
  }

  /** Reads a 64-bit value as signed. */
  id(): bigint {
    return this.#views.ids[this.#slot++] ?? 0n;
  }

  bytes(length: number): Uint8Array {
    const { bytes } = this.#views;
    const start = this.#byte;
    this.#byte += length;
    return this.#shares ? bytes.subarray(start, this.#byte) : bytes.slice(start, this.#byte);
  }
}
