/** Reads large ranges in chunks: where each chunk starts, how many keys it has, and how its pairs are encoded. */
import { type RangeRequest, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../proto/gen/etcd/rpc.js";
import { noBytes } from "../../../proto/no-bytes.js";
import { keyAfter, keyBytes, keyText } from "../../base/keys.js";
import { keyFieldBytes, keyOf } from "./key-value.js";
import type { RangePiece, StateReader } from "./types.js";

/** Applies even if the keys are small, because the objects that a client decodes them into are many times their wire size. */
const pieceKeysMax = 2048;

/** The state of a chunked range read. */
export interface Progress {
  /** The revision at which all chunks are read. */
  readonly revision: number;
  /** The encoded chunks after the first. */
  readonly rest: Uint8Array[];
  piece: RangePiece;
  /** The key limit of the latest chunk. */
  keys: number;
  /** Total number of keys read so far. */
  taken: number;
}

export interface Turn {
  readonly reader: Pick<StateReader, "rangePiece">;
  /** Target size of a chunk. */
  readonly pieceBytes: number;
  /** Called after each chunk. Returns whether to read another. */
  readonly goesOn: () => boolean;
}

export function isDone({ limit }: RangeRequest, { piece, taken }: Progress): boolean {
  return !piece.more || (limit > 0n && BigInt(taken) >= limit);
}

/** Reads at least one more chunk, and continues while `goesOn` returns true. */
export function readOn(request: RangeRequest, progress: Progress, { reader, pieceBytes, goesOn }: Turn): void {
  do {
    const next = followingPiece(request, progress, pieceBytes);
    addPiece(progress, next, reader.rangePiece(next));
  } while (!isDone(request, progress) && goesOn());
}

/** Returns the request for the next chunk. */
export function followingPiece(request: RangeRequest, progress: Progress, pieceBytes: number): RangeRequest {
  const { piece, keys, taken, revision } = progress;
  return nextPiece(request, nextKeys(bytesOf(piece), keys, pieceBytes), { lastKey: lastKeyOf(piece), taken, revision });
}

/** Records the result of a {@link followingPiece}. */
export function addPiece(progress: Progress, { limit }: RangeRequest, piece: RangePiece): void {
  progress.keys = Number(limit);
  progress.piece = piece;
  progress.taken += piece.pairs.length;
  progress.rest.push(encodePairs(piece.pairs));
}

/** The request for the first `keys` keys of a range. */
export function firstPiece(request: RangeRequest, keys: number): RangeRequest {
  return pieceRequest(request, keys, 0);
}

/** Where the next chunk starts. */
interface Position extends Pick<Progress, "taken" | "revision"> {
  /** Undefined if no key has been read. */
  readonly lastKey: Uint8Array | undefined;
}

/** The request for the next `keys` keys. */
export function nextPiece(request: RangeRequest, keys: number, { lastKey, taken, revision }: Position): RangeRequest {
  const key = lastKey === undefined ? request.key : keyBytes(keyAfter(keyText(lastKey)));
  const at = request.revision > 0n ? request.revision : BigInt(revision);
  return { ...pieceRequest(request, keys, taken), revision: at, key };
}

/** Builds a chunk request that stays within the original request's limit. */
function pieceRequest(request: RangeRequest, keys: number, taken: number): RangeRequest {
  const left = request.limit > 0n ? request.limit - BigInt(taken) : BigInt(keys);
  const limit = left < BigInt(keys) ? left : BigInt(keys);
  return { ...request, limit, sortOrder: RangeRequest_SortOrder.NONE, sortTarget: RangeRequest_SortTarget.KEY };
}

/** Returns the key limit of the next chunk: doubled after a small chunk, halved after a large one. */
export function nextKeys(bytes: number, keys: number, pieceBytes: number): number {
  if (bytes < pieceBytes / 2) return Math.min(keys * 2, pieceKeysMax);
  return bytes > pieceBytes * 2 ? Math.max(1, Math.floor(keys / 2)) : keys;
}

export function bytesOf({ pairs }: RangePiece): number {
  return pairs.reduce((sum, { length }) => sum + length, 0);
}

export function lastKeyOf({ pairs }: RangePiece): Uint8Array | undefined {
  const last = pairs.at(-1);
  return last === undefined ? undefined : keyOf(last);
}

/** Protobuf tag of the `kvs` field of RangeResponse. */
const kvsTag = 0x12;

/** Encodes pairs as the `kvs` field of a response, after the already encoded fields in `before`. */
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

/** Yields the encoded pairs of an encoded `kvs` field. */
export function* splitPairs(field: Uint8Array): Generator<Uint8Array> {
  for (let start = 0; start < field.length; ) {
    // A pair in this field has the same layout as the key in a pair: a tag, a length and the bytes.
    const rest = field.subarray(start);
    yield keyOf(rest);
    start += keyFieldBytes(rest);
  }
}

function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value; rest > 0x7f; rest >>>= 7) bytes++;
  return bytes;
}
