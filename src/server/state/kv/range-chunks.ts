/** Reads large ranges in chunks. Decides where each chunk starts and how many keys it has, and encodes the chunk's key-value pairs. */

import { encoded } from "../../../../proto/encoded.js";
import { type RangeRequest, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../../proto/gen/etcd/rpc.js";
import { noBytes } from "../../../../proto/no-bytes.js";
import { keyAfter, keyBytes, keyText } from "../../../base/keys/keys.js";
import { varintBytes } from "../../../base/varint.js";
import type { ChunkPosition, EncodedRead, RangeChunk } from "../types.js";
import {
  decodeKey,
  encodeWithValue,
  keyFieldBytes,
  plainPairBytes,
  type StoredKeyValue,
  writePlainPair,
} from "./key-value-codec.js";

/**
 * Maximum number of keys per chunk. The limit applies even to small keys, because a client's decoded objects take many times more memory
 * than the encoded keys.
 */
const chunkKeysMax = 2048;

/** Returns the request for the first `keys` keys of a range. */
export function firstChunkRequest(request: RangeRequest, keys: number): RangeRequest {
  return chunkRequest(request, keys, 0);
}

/** The progress of a chunked read. Pass the result of each {@link nextRequest} to {@link advance}, until {@link isDone}. */
export class ChunkCursor {
  readonly #request: RangeRequest;
  position: ChunkPosition;
  /** Number of keys read so far. */
  taken = 0;
  /** Whether the range has more keys, even if they exceed the request's limit. */
  more = true;

  constructor(request: RangeRequest, position: ChunkPosition) {
    this.#request = request;
    this.position = position;
  }

  /** Returns a cursor that continues after `chunk`, at the same revision. */
  static after(request: RangeRequest, chunk: RangeChunk, size: Pick<ChunkPosition, "keys" | "bytes">): ChunkCursor {
    const cursor = new ChunkCursor(request, { ...size, lastKey: undefined, revision: chunk.revision });
    cursor.advance(chunk);
    return cursor;
  }

  get isDone(): boolean {
    const { limit } = this.#request;
    return !this.more || (limit > 0n && BigInt(this.taken) >= limit);
  }

  nextRequest(): RangeRequest {
    const request = this.#request;
    const { keys, lastKey, revision } = this.position;
    const key = lastKey === undefined ? request.key : keyBytes(keyAfter(keyText(lastKey)));
    const at = request.revision > 0n ? request.revision : BigInt(revision);
    return { ...chunkRequest(request, keys, this.taken), revision: at, key };
  }

  advance({ pairs, more }: RangeChunk): void {
    const { keys, bytes, revision } = this.position;
    const last = pairs.at(-1);
    const chunkBytes = pairs.reduce((sum, pair) => sum + plainPairBytes(pair), 0);
    this.position = { keys: nextChunkKeys(chunkBytes, keys, bytes), bytes, lastKey: last && decodeKey(last), revision };
    this.taken += pairs.length;
    this.more = more;
  }
}

/** Builds a chunk request that stays within the original request's limit. */
function chunkRequest(request: RangeRequest, keys: number, taken: number): RangeRequest {
  const left = request.limit > 0n ? request.limit - BigInt(taken) : BigInt(keys);
  const limit = left < BigInt(keys) ? left : BigInt(keys);
  return { ...request, limit, sortOrder: RangeRequest_SortOrder.NONE, sortTarget: RangeRequest_SortTarget.KEY };
}

/** Returns the key limit of the next chunk. The limit is doubled after a small chunk and halved after a large chunk. */
export function nextChunkKeys(bytes: number, keys: number, chunkBytes: number): number {
  if (bytes < chunkBytes / 2) return Math.min(keys * 2, chunkKeysMax);
  return bytes > chunkBytes * 2 ? Math.max(1, Math.floor(keys / 2)) : keys;
}

/** Protobuf tag of the `kvs` field of RangeResponse. */
const kvsTag = 0x12;

/**
 * Encodes key-value pairs as the `kvs` field of a response. `before` holds other fields that are already encoded, and is prepended to the
 * result.
 */
export function encodePairs(
  pairs: readonly Uint8Array[],
  before: Uint8Array = noBytes,
  bytes: Uint8Array = Buffer.allocUnsafe(before.length + encodedPairsBytes(pairs)),
): Uint8Array {
  bytes.set(before);
  let at = before.length;
  for (const pair of pairs) {
    bytes[at++] = kvsTag;
    const length = plainPairBytes(pair);
    let rest = length;
    for (; rest > 0x7f; rest >>>= 7) bytes[at++] = (rest & 0x7f) | 0x80;
    bytes[at++] = rest;
    writePlainPair(bytes, at, pair);
    at += length;
  }
  return bytes;
}

/** Returns the length of the field that {@link encodePairs} writes. */
export function encodedPairsBytes(pairs: readonly Uint8Array[]): number {
  let size = 0;
  for (const pair of pairs) {
    const length = plainPairBytes(pair);
    size += 1 + varintBytes(length) + length;
  }
  return size;
}

/** Maximum bytes of key-value pairs in one part of a response. With their length prefixes, they fit in the buffers of `produceInSpare`. */
export const partBytesMax: number = 250 * 1024;

/** Encodes a `kvs` field whose values stay compressed. A pair above {@link partBytesMax} gets its own part. */
export function encodeStoredPairs(kvs: readonly StoredKeyValue[]): Pick<EncodedRead, "list" | "parts"> {
  const parts: { storedBytes: number; plainBytes: number }[] = [];
  const list = encoded((writer) => {
    for (const kv of kvs) {
      const pair = encodeWithValue(kv, kv);
      const plainBytes = encodedPairsBytes([pair]);
      let part = parts.at(-1);
      if (part === undefined || part.plainBytes + plainBytes > partBytesMax)
        parts.push((part = { storedBytes: 0, plainBytes: 0 }));
      part.storedBytes += 1 + varintBytes(pair.length) + pair.length;
      part.plainBytes += plainBytes;
      writer.uint32(kvsTag).bytes(pair);
    }
    return writer;
  });
  return { list, parts };
}

/** Splits an encoded `kvs` field, and yields each key-value pair without decoding it. */
export function* splitPairs(field: Uint8Array): Generator<Uint8Array> {
  for (let start = 0; start < field.length; ) {
    // An element of `kvs` has the same layout as the key field of a KeyValue (tag, length, bytes), so the key decoder can split the
    // elements.
    const rest = field.subarray(start);
    yield decodeKey(rest);
    start += keyFieldBytes(rest);
  }
}
