/**
 * Compression of single values. A compressed value consists of the dictionary's number and a flag (1 byte), the original length, a raw deflate
 * stream and, if the flag is set, the original's CRC-32C. The two numbers have 4 bytes, little-endian. A value has this form in the log and in
 * the state, and can be inflated without any other row.
 *
 * Runtimes compress differently, so compressed bytes may be compared or hashed only if they come from the same log entry.
 */

import { deflateRawSync, inflateRawSync, type ZlibOptions } from "node:zlib";
import { errorCode } from "../../../base/error-values.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import { combineCrc32c, crc32c } from "./crc32c.js";
import { dictionary } from "./dictionary.js";

export const dictionaryNumber = 1;
const crcFlag = 0x80;
const [headerBytes, crcBytes] = [5, 4];

/** Compressing a smaller value would cost about as much time as the rest of its put, and save little. Kubernetes' Leases are just above. */
export const compressedBytesMin = 256;
/** A value stays plain unless compression saves an eighth. */
const ratioMax = 7 / 8;

/** Random bytes have about 162 different values in such a sample, text has up to 90, and base64 has 64. */
const sample = { bytes: 256, distinctMax: 140 } as const;
const seen = new Uint8Array(256);

/** A quick test that rules out small values, and those that are already compressed or encrypted. */
export function mayCompress(value: Uint8Array): boolean {
  if (value.length < compressedBytesMin) return false;
  seen.fill(0);
  let distinct = 0;
  for (let at = 0, step = value.length / sample.bytes; at < sample.bytes; at++) {
    const byte = value[Math.floor(at * step)] ?? 0;
    distinct += 1 - (seen[byte] ?? 0);
    seen[byte] = 1;
  }
  return distinct <= sample.distinctMax;
}

/** Returns undefined if the value should stay plain. */
export function compress(value: Uint8Array): Uint8Array | undefined {
  return mayCompress(value) ? toCompressed(value, deflateRawSync(value, deflateOptions(value))) : undefined;
}

export function deflateOptions({ length }: Uint8Array): ZlibOptions {
  return { dictionary, level: 3, chunkSize: length >> 1 };
}

/** Completes the result of deflating `value`. Returns undefined if too little is saved. */
export function toCompressed(value: Uint8Array, deflated: Uint8Array): Uint8Array | undefined {
  const end = headerBytes + deflated.length;
  if (end + crcBytes > ratioMax * value.length) return undefined;
  const compressed = Buffer.allocUnsafe(end + crcBytes);
  compressed[0] = crcFlag | dictionaryNumber;
  compressed.writeUInt32LE(value.length, 1);
  compressed.set(deflated, headerBytes);
  compressed.writeUInt32LE(crc32c(value), end);
  return compressed;
}

/** Returns the original length of the compressed value that starts at `at`. */
export function originalBytes(bytes: Uint8Array, at = 0): number {
  return readUint32(bytes, at + 1);
}

function readUint32(bytes: Uint8Array, at: number): number {
  let number = 0;
  for (let place = at + 3; place >= at; place--) number = number * 256 + (bytes[place] ?? 0);
  return number;
}

/** Continues a CRC-32C with the value in [start, end). Every compaction computes a HashKV, which would otherwise inflate the whole store. */
export function originalCrc32c(bytes: Uint8Array, previous: number, start = 0, end: number = bytes.length): number {
  if (bytes[start] !== (crcFlag | dictionaryNumber)) return crc32c(inflate(bytes.subarray(start, end)), previous);
  return combineCrc32c(previous, readUint32(bytes, end - crcBytes), originalBytes(bytes, start));
}

/** Never produces more than the recorded length. Throws StorageFailure `corrupt`. */
export function inflate(compressed: Uint8Array): Uint8Array {
  const length = originalBytes(compressed);
  const form = compressed[0] ?? 0;
  let cause: unknown;
  try {
    // With a spare byte, zlib needs no second buffer to find the end.
    const options = { dictionary, chunkSize: length + 1, maxOutputLength: length };
    const value = inflateRawSync(compressed.subarray(headerBytes, form & crcFlag ? -crcBytes : undefined), options);
    if ((form & ~crcFlag) === dictionaryNumber && value.length === length) return value;
  } catch (error) {
    // Lack of memory says nothing about the data.
    if (!/^(Z_(?!MEM)|ERR_BUFFER_TOO_LARGE|ERR_OUT_OF_RANGE)/.test(errorCode(error))) throw error;
    cause = error;
  }
  throw new StorageFailure("corrupt", "a compressed value cannot be inflated; replace this member", { cause });
}
