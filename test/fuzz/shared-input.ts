/** The current fuzz input, in memory shared with the watchdog thread, since a hung worker cannot report its input. */

const headerBytes = 8;
const lengthAt = 0;
const runsAt = 1;

export class SharedInput {
  readonly memory: SharedArrayBuffer;
  readonly #header: Int32Array;
  readonly #bytes: Uint8Array;

  constructor(memory: SharedArrayBuffer = new SharedArrayBuffer(headerBytes + 8192)) {
    this.memory = memory;
    this.#header = new Int32Array(memory, 0, 2);
    this.#bytes = new Uint8Array(memory, headerBytes);
  }

  begin(input: Uint8Array): void {
    this.#bytes.set(input);
    Atomics.store(this.#header, lengthAt, input.length);
    Atomics.add(this.#header, runsAt, 1);
  }

  /** Number of runs started so far. */
  get runs(): number {
    return Atomics.load(this.#header, runsAt);
  }

  get input(): Uint8Array {
    return Uint8Array.from(this.#bytes.subarray(0, Atomics.load(this.#header, lengthAt)));
  }
}
