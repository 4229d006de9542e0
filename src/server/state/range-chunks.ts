/** Reads large ranges in chunks. Decides where each chunk starts and how many keys it has, and encodes the chunk's key-value pairs. */
import { type RangeRequest, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../proto/gen/etcd/rpc.js";
import { noBytes } from "../../../proto/no-bytes.js";
import { keyAfter, keyBytes, keyText } from "../../base/keys.js";
import { decodeKey, keyFieldBytes } from "./key-value-codec.js";
import type { RangeChunk, StateReader } from "./types.js";

/**
 * Maximum number of keys per chunk. The limit applies even to small keys, because a client's decoded objects take many times more memory
 * than the encoded keys.
 */
const chunkKeysMax = 2048;

/** The state of a chunked range read. */
export interface RangeProgress {
  /** The revision at which all chunks are read. */
  readonly revision: number;
  /** The encoded key-value pairs of every chunk except the first. */
  readonly rest: Uint8Array[];
  chunk: RangeChunk;
  /** The key limit of the latest chunk. */
  keys: number;
  /** Total number of keys read so far. */
  taken: number;
}

export interface ChunkReadOptions {
  readonly reader: Pick<StateReader, "rangeChunk">;
  /** Target size of a chunk. */
  readonly chunkBytes: number;
  /** Called after each chunk. Returns whether to read another. */
  readonly shouldContinue: () => boolean;
}

export function isDone({ limit }: RangeRequest, { chunk, taken }: RangeProgress): boolean {
  return !chunk.more || (limit > 0n && BigInt(taken) >= limit);
}

/** Reads at least one more chunk, and continues until the range is complete or `shouldContinue` returns false. */
export function readMoreChunks(
  request: RangeRequest,
  progress: RangeProgress,
  { reader, chunkBytes, shouldContinue }: ChunkReadOptions,
): void {
  do {
    const next = followingChunkRequest(request, progress, chunkBytes);
    addChunk(progress, next, reader.rangeChunk(next));
  } while (!isDone(request, progress) && shouldContinue());
}

/** Returns the request for the next chunk. */
export function followingChunkRequest(
  request: RangeRequest,
  progress: RangeProgress,
  chunkBytes: number,
): RangeRequest {
  const { chunk, keys, taken, revision } = progress;
  return nextChunkRequest(request, nextChunkKeys(chunkSizeBytes(chunk), keys, chunkBytes), {
    lastKey: lastKeyInChunk(chunk),
    taken,
    revision,
  });
}

/** Records a chunk that was read with the request from {@link followingChunkRequest}. */
export function addChunk(progress: RangeProgress, { limit }: RangeRequest, chunk: RangeChunk): void {
  progress.keys = Number(limit);
  progress.chunk = chunk;
  progress.taken += chunk.pairs.length;
  progress.rest.push(encodePairs(chunk.pairs));
}

/** Returns the request for the first `keys` keys of a range. */
export function firstChunkRequest(request: RangeRequest, keys: number): RangeRequest {
  return chunkRequest(request, keys, 0);
}

/** Where the next chunk starts. */
interface Position extends Pick<RangeProgress, "taken" | "revision"> {
  /** Undefined if no key has been read. */
  readonly lastKey: Uint8Array | undefined;
}

/** Returns the request for the next `keys` keys of a range. */
export function nextChunkRequest(
  request: RangeRequest,
  keys: number,
  { lastKey, taken, revision }: Position,
): RangeRequest {
  const key = lastKey === undefined ? request.key : keyBytes(keyAfter(keyText(lastKey)));
  const at = request.revision > 0n ? request.revision : BigInt(revision);
  return { ...chunkRequest(request, keys, taken), revision: at, key };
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

export function chunkSizeBytes({ pairs }: RangeChunk): number {
  return pairs.reduce((sum, { length }) => sum + length, 0);
}

export function lastKeyInChunk({ pairs }: RangeChunk): Uint8Array | undefined {
  const last = pairs.at(-1);
  return last === undefined ? undefined : decodeKey(last);
}

/** Protobuf tag of the `kvs` field of RangeResponse. */
const kvsTag = 0x12;

/**
 * Encodes key-value pairs as the `kvs` field of a response. `before` holds other fields that are already encoded, and is prepended to the
 * result.
 */
export function encodePairs(pairs: readonly Uint8Array[], before: Uint8Array = noBytes): Uint8Array {
  let size = before.length;
  for (const { length } of pairs) size += 1 + varintBytes(length) + length;
  const bytes = Buffer.allocUnsafe(size);
  bytes.set(before);
  let at = before.length;
  for (const pair of pairs) {
    bytes[at++] = kvsTag;
    let rest = pair.length;
    for (; rest > 0x7f; rest >>>= 7) bytes[at++] = (rest & 0x7f) | 0x80;
    bytes[at++] = rest;
    bytes.set(pair, at);
    at += pair.length;
  }
  return bytes;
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

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest > 0x7f; rest >>>= 7) bytes++;
  return bytes;
}
