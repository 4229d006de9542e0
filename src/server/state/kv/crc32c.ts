/** CRC-32C (Castagnoli), which etcd uses for HashKV. Node provides only the CRC with the IEEE polynomial. */

const polynomial = 0x82f63b78;

/**
 * Number of input bytes per loop iteration (the slicing-by-8 algorithm). Hashing a gigabyte takes half a second this way, compared with
 * four seconds for a byte-by-byte loop.
 */
const stepBytes = 8;
/** The eight lookup tables of slicing-by-8, concatenated. Entry `b` of table `n` is the CRC of the byte `b` followed by `n` zero bytes. */
const tables = new Int32Array(stepBytes * 256);
for (let at = 0; at < tables.length; at++) {
  let value = at < 256 ? at : (tables[at - 256] ?? 0);
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ polynomial : value >>> 1;
  tables[at] = value;
}

/** Returns the CRC-32C of `bytes` in [start, end). To hash data in parts, pass the CRC of the earlier parts as `previous`. */
export function crc32c(bytes: Uint8Array, previous = 0, start = 0, end: number = bytes.length): number {
  // The bundler turns the module's constants into variables, which V8 would load and check again for every byte.
  const table = tables;
  let crc = ~previous;
  let at = start;
  for (const last = end - stepBytes; at <= last; at += stepBytes) {
    crc =
      (table[0x700 + ((crc ^ (bytes[at] as number)) & 0xff)] as number) ^
      (table[0x600 + (((crc >>> 8) ^ (bytes[at + 1] as number)) & 0xff)] as number) ^
      (table[0x500 + (((crc >>> 16) ^ (bytes[at + 2] as number)) & 0xff)] as number) ^
      (table[0x400 + ((crc >>> 24) ^ (bytes[at + 3] as number))] as number) ^
      (table[0x300 + (bytes[at + 4] as number)] as number) ^
      (table[0x200 + (bytes[at + 5] as number)] as number) ^
      (table[0x100 + (bytes[at + 6] as number)] as number) ^
      (table[bytes[at + 7] as number] as number);
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ (table[(crc ^ (bytes[at] as number)) & 0xff] as number);
  return ~crc >>> 0;
}

/** Multiplies two polynomials modulo the CRC's polynomial. The highest bit is the coefficient of x^0. */
function multiply(a: number, b: number): number {
  let product = 0;
  for (let rest = a | 0, term = b | 0; rest !== 0; rest <<= 1) {
    product ^= term & (rest >> 31);
    term = (term >>> 1) ^ (polynomial & -(term & 1));
  }
  return product;
}

/** Entry `256 * place + digit` is x^(8 * n), where n is `digit * 256^place`. Multiplying a CRC by it has the effect of n more bytes. */
const shifts = new Int32Array(4 * 256).fill(1 << 31);
for (let at = 1, factor = 1 << 23; at < shifts.length; at++) {
  const next = multiply(shifts[at - 1] ?? 0, factor);
  if (at % 256 === 0) factor = next;
  else shifts[at] = next;
}

/** Returns the CRC-32C of two parts from the CRC of each. */
export function combineCrc32c(first: number, second: number, secondBytes: number): number {
  let crc = first;
  for (let at = 0, rest = secondBytes; rest !== 0; at += 256, rest >>>= 8)
    crc = multiply(crc, shifts[at + (rest & 0xff)] ?? 0);
  return (crc ^ second) >>> 0;
}
