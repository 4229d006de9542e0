/** Ranges that are read piece by piece: where each piece begins, how many keys it has, and how its pairs are encoded. */
import { type RangeRequest, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../proto/gen/etcd/rpc.js";
import { noBytes } from "../../../proto/no-bytes.js";
import { keyAfter, keyBytes, keyText } from "../../base/keys.js";
import { keyFieldBytes, keyOf } from "./key-value.js";
import type { RangePiece, StateReader } from "./types.js";

/** Also for small keys: a client makes objects of them, which take many times their size on the wire. */
const pieceKeysMax = 2048;

/** A range that is being read. */
export interface Progress {
  /** The revision that all pieces are read at. */
  readonly revision: number;
  /** The pieces after the first, encoded. */
  readonly rest: Uint8Array[];
  piece: RangePiece;
  /** How many keys the piece could have. */
  keys: number;
  /** Keys of all pieces so far. */
  taken: number;
}

export interface Turn {
  readonly reader: Pick<StateReader, "rangePiece">;
  /** A piece is about so large. */
  readonly pieceBytes: number;
  /** Whether another piece is to be read; asked after each. */
  readonly goesOn: () => boolean;
}

export function isDone({ limit }: RangeRequest, { piece, taken }: Progress): boolean {
  return !piece.more || (limit > 0n && BigInt(taken) >= limit);
}

/** Reads at least one piece more, and others while the turn goes on. */
export function readOn(request: RangeRequest, progress: Progress, { reader, pieceBytes, goesOn }: Turn): void {
  do {
    const next = followingPiece(request, progress, pieceBytes);
    addPiece(progress, next, reader.rangePiece(next));
  } while (!isDone(request, progress) && goesOn());
}

/** The request for the piece after the newest one. */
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

/** Where the next piece begins. */
interface Position extends Pick<Progress, "taken" | "revision"> {
  /** Undefined if there was no key. */
  readonly lastKey: Uint8Array | undefined;
}

/** The request for the next `keys` keys. */
export function nextPiece(request: RangeRequest, keys: number, { lastKey, taken, revision }: Position): RangeRequest {
  const key = lastKey === undefined ? request.key : keyBytes(keyAfter(keyText(lastKey)));
  const at = request.revision > 0n ? request.revision : BigInt(revision);
  return { ...pieceRequest(request, keys, taken), revision: at, key };
}

/** Asks for no more keys than the request's own limit leaves. */
function pieceRequest(request: RangeRequest, keys: number, taken: number): RangeRequest {
  const left = request.limit > 0n ? request.limit - BigInt(taken) : BigInt(keys);
  const limit = left < BigInt(keys) ? left : BigInt(keys);
  return { ...request, limit, sortOrder: RangeRequest_SortOrder.NONE, sortTarget: RangeRequest_SortTarget.KEY };
}

/** How many keys the next piece may have: twice as many while pieces are small, half as many after a large one. */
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

/** Number and kind of the field `kvs` of a RangeResponse. */
const kvsTag = 0x12;

/** Pairs as the repeated field of an answer; `before` has its other fields. */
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

/** The pairs of an encoded field `kvs`, in wire form. */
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
