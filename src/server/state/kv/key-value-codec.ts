/**
 * Hand-written protobuf encoding and decoding of KeyValue messages (key-value pairs). The generated code is several times slower, and this
 * codec runs for every change and for every key that a range returns.
 *
 * A stored pair may have a compressed value. That is field 7, which directly follows the key and replaces field 5.
 */
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { varintBytes, writeNumberField, writeVarint } from "../../../base/varint.js";
import { compress, inflate, originalBytes, originalCrc32c } from "./compression.js";
import { crc32c } from "./crc32c.js";

export const noBytes = new Uint8Array(0);

/** Upper bound on the encoded size of a pair, excluding its key and value: six tags, two lengths and four numbers. */
const overheadBytesMax = 64;

let scratch = Buffer.alloc(4096);

const compressedTag = 0x3a;

/** A value as it is logged and stored. If `compressed` is set, `value` is empty. */
export interface StoredValue {
  readonly value: Uint8Array;
  compressed?: Uint8Array | undefined;
}

export type StoredKeyValue = KeyValue & StoredValue;

/** Returns the original length of a value. */
export function valueBytes({ value, compressed }: StoredValue): number {
  return compressed === undefined ? value.length : originalBytes(compressed);
}

/** The server's internal form of a KeyValue, with revisions as numbers. */
export interface Pair extends StoredValue {
  readonly key: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

/** Converts a pair to a KeyValue message without copying the key or value. */
export function toKeyValue({
  key,
  createRevision,
  modRevision,
  version,
  value,
  compressed,
  lease,
}: Pair): StoredKeyValue {
  const kv: StoredKeyValue = {
    key,
    createRevision: BigInt(createRevision),
    modRevision: BigInt(modRevision),
    version: BigInt(version),
    value,
    lease,
  };
  if (compressed !== undefined) kv.compressed = compressed;
  return kv;
}

/** Encodes a decoded pair with another value. The result is valid as long as that of {@link encodePair}. */
export function encodeWithValue(kv: Omit<KeyValue, "value">, { value, compressed }: StoredValue): Uint8Array {
  const [createRevision, modRevision, version] = [
    Number(kv.createRevision),
    Number(kv.modRevision),
    Number(kv.version),
  ];
  return encodePair({ key: kv.key, createRevision, modRevision, version, value, compressed, lease: kv.lease });
}

/** Returns the pair that represents a deletion. It has only the key and the revision of the deletion. */
export function tombstonePair(key: Uint8Array, modRevision: number): Pair {
  return { key, createRevision: 0, modRevision, version: 0, value: noBytes, lease: 0n };
}

/**
 * Encodes a pair with its fields in order and zero values omitted. The result is a view of a shared buffer, and is valid only until the
 * next call.
 */
export function encodePair(pair: Pair): Uint8Array {
  const sizeMax = pair.key.length + (pair.compressed ?? pair.value).length + overheadBytesMax;
  if (scratch.length < sizeMax) scratch = Buffer.alloc(sizeMax * 2);
  let end = writeBytes(0x0a, pair.key, 0);
  if (pair.compressed !== undefined) end = writeBytes(compressedTag, pair.compressed, end);
  end = writeNumberField(scratch, end, 0x10, pair.createRevision);
  end = writeNumberField(scratch, end, 0x18, pair.modRevision);
  end = writeNumberField(scratch, end, 0x20, pair.version);
  end = writeBytes(0x2a, pair.value, end);
  end = writeSigned(0x30, pair.lease, end);
  return scratch.subarray(0, end);
}

/** Like {@link decodeStored}, but inflates the value. Also throws StorageFailure `corrupt`. */
export function decodePair(bytes: Uint8Array): KeyValue {
  return inflated(decodeStored(bytes));
}

export function inflated(kv: StoredKeyValue): KeyValue {
  if (kv.compressed === undefined) return kv;
  const { key, createRevision, modRevision, version, lease } = kv;
  return { key, createRevision, modRevision, version, value: inflate(kv.compressed), lease };
}

export function isCompressed(kv: Uint8Array): boolean {
  return kv[keyFieldBytes(kv)] === compressedTag;
}

/** Returns a stored pair as clients receive it. */
export function plainPair(kv: Uint8Array): Uint8Array {
  if (!isCompressed(kv)) return kv;
  const plain = Buffer.allocUnsafe(plainPairBytes(kv));
  writePlainPair(plain, 0, kv);
  return plain;
}

/** Copies {@link plainPair} into `target`. */
export function writePlainPair(target: Uint8Array, start: number, kv: Uint8Array): void {
  if (!isCompressed(kv)) return target.set(kv, start);
  const { keyEnd, valueAt, numbersAt, leaseAt } = locateFields(kv);
  const value = inflate(kv.subarray(valueAt, numbersAt));
  target.set(kv.subarray(0, keyEnd), start);
  let at = start + keyEnd;
  for (let from = numbersAt; from < leaseAt; from++) target[at++] = kv[from] ?? 0;
  at = writeNumberField(target, at, 0x2a, value.length);
  target.set(value, at);
  if (leaseAt < kv.length) target.set(kv.subarray(leaseAt), at + value.length);
}

const valueHead = new Uint8Array(16);

/** Continues a CRC-32C with {@link plainPair}. */
export function plainPairCrc32c(kv: Uint8Array, previous: number): number {
  if (!isCompressed(kv)) return crc32c(kv, previous);
  const { keyEnd, valueAt, numbersAt, leaseAt } = locateFields(kv);
  let crc = crc32c(kv, crc32c(kv, previous, 0, keyEnd), numbersAt, leaseAt);
  crc = crc32c(valueHead, crc, 0, writeNumberField(valueHead, 0, 0x2a, originalBytes(kv, valueAt)));
  return crc32c(kv, originalCrc32c(kv, crc, valueAt, numbersAt), leaseAt);
}

/** Returns offsets in a compressed pair. In the plain pair, the value stands between the numbers (revisions and version) and the lease. */
function locateFields(kv: Uint8Array): Record<"keyEnd" | "valueAt" | "numbersAt" | "leaseAt", number> {
  const keyEnd = keyFieldBytes(kv);
  const numbersAt = readVarint(kv, keyEnd + 1) + varintEnd;
  const valueAt = varintEnd;
  let leaseAt = numbersAt;
  for (; leaseAt < kv.length && kv[leaseAt] !== 0x30; leaseAt = varintEnd) readVarint(kv, leaseAt + 1);
  return { keyEnd, valueAt, numbersAt, leaseAt: Math.min(leaseAt, kv.length) };
}

/** Returns the length of {@link plainPair} without inflating. Limits on memory must count this size. */
export function plainPairBytes(kv: Uint8Array): number {
  const at = keyFieldBytes(kv);
  if (kv[at] !== compressedTag) return kv.length;
  const storedBytes = readVarint(kv, at + 1);
  const length = originalBytes(kv, varintEnd);
  return kv.length - (varintEnd - at + storedBytes) + 1 + varintBytes(length) + length;
}

/** Returns a stored pair with its value compressed, if that is worthwhile. */
export function compressedPair(kv: Uint8Array): Uint8Array {
  const pair = decodeStored(kv);
  const compressed = compress(pair.value);
  return compressed === undefined ? kv : Buffer.from(encodeWithValue(pair, { value: noBytes, compressed }));
}

/** Decodes a pair. The returned byte strings are views of `bytes`. Throws the same errors as the generated decoder. */
export function decodeStored(bytes: Uint8Array): StoredKeyValue {
  const pair: StoredKeyValue = {
    key: noBytes,
    createRevision: 0n,
    modRevision: 0n,
    version: 0n,
    value: noBytes,
    lease: 0n,
  };
  for (let at = 0; at < bytes.length; ) {
    const tag = bytes[at];
    const number = readVarint(bytes, at + 1);
    const start = varintEnd;
    const isBytes = tag === 0x0a || tag === 0x2a || tag === compressedTag;
    const next = isBytes ? start + number : start;
    if (next > bytes.length) return KeyValue.decode(bytes);
    if (tag === 0x0a) pair.key = bytes.subarray(start, next);
    else if (tag === 0x2a) pair.value = bytes.subarray(start, next);
    else if (tag === 0x10) pair.createRevision = toInt64(bytes, at + 1, number);
    else if (tag === 0x18) pair.modRevision = toInt64(bytes, at + 1, number);
    else if (tag === 0x20) pair.version = toInt64(bytes, at + 1, number);
    else if (tag === 0x30) pair.lease = toInt64(bytes, at + 1, number);
    else if (tag === compressedTag) pair.compressed = bytes.subarray(start, next);
    else return KeyValue.decode(bytes);
    at = next;
  }
  return pair;
}

/** End offset of the varint that `readVarint` last read, or Infinity if that varint was unterminated. */
let varintEnd = 0;

const varintBytesMax = 10;

/** Reads a varint and sets `varintEnd`. The result is inexact above the safe integer range; see {@link toInt64}. */
function readVarint(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  let byte = bytes[start] ?? 0;
  let value = byte & 0x7f;
  for (let scale = 128; byte >= 0x80 && at - start < varintBytesMax; scale *= 128) {
    byte = bytes[at++] ?? 0;
    value += (byte & 0x7f) * scale;
  }
  varintEnd = byte >= 0x80 || at > bytes.length ? Number.POSITIVE_INFINITY : at;
  return value;
}

/**
 * Returns the exact signed 64-bit value of the varint at `start`. `value` is the result that `readVarint` just returned for this varint.
 */
function toInt64(bytes: Uint8Array, start: number, value: number): bigint {
  if (value <= Number.MAX_SAFE_INTEGER) return BigInt(value);
  let exact = 0n;
  for (let at = varintEnd - 1; at >= start; at--) exact = (exact << 7n) | BigInt((bytes[at] ?? 0) & 0x7f);
  return BigInt.asIntN(64, exact);
}

/** Returns the size of the key field at the start of an encoded pair, including the field's tag and length prefix. */
export function keyFieldBytes(kv: Uint8Array): number {
  const length = readVarint(kv, 1);
  return varintEnd + length;
}

/** Returns the key of an encoded pair. The result is a view of `kv`. */
export function decodeKey(kv: Uint8Array): Uint8Array {
  const length = readVarint(kv, 1);
  return kv.subarray(varintEnd, varintEnd + length);
}

/** Like `Buffer.compare` for the keys of two encoded pairs, but without allocating views of them. */
export function comparePairKeys(a: Uint8Array, b: Uint8Array): number {
  const length = readVarint(b, 1);
  return compareKeyAt(a, b, varintEnd, length);
}

/** Like `Buffer.compare` for the key of an encoded pair and another key. */
export function comparePairKey(kv: Uint8Array, key: Uint8Array): number {
  return compareKeyAt(kv, key, 0, key.length);
}

function compareKeyAt(kv: Uint8Array, other: Uint8Array, otherStart: number, otherLength: number): number {
  const length = readVarint(kv, 1);
  const start = varintEnd;
  for (let at = 0, end = Math.min(length, otherLength, kv.length); at < end; at++) {
    const difference = (kv[start + at] ?? 0) - (other[otherStart + at] ?? 0);
    if (difference !== 0) return difference;
  }
  return length - otherLength;
}

function writeBytes(tag: number, bytes: Uint8Array, at: number): number {
  if (bytes.length === 0) return at;
  scratch[at] = tag;
  const start = writeVarint(scratch, at + 1, bytes.length);
  scratch.set(bytes, start);
  return start + bytes.length;
}

/** Writes an int64 in two's complement, as protobuf does. A negative number takes ten bytes. */
function writeSigned(tag: number, value: bigint, at: number): number {
  if (value === 0n) return at;
  scratch[at] = tag;
  let remaining = BigInt.asUintN(64, value);
  let end = at + 1;
  for (; remaining > 0x7fn; remaining >>= 7n) scratch[end++] = Number(remaining & 0x7fn) | 0x80;
  scratch[end++] = Number(remaining);
  return end;
}
