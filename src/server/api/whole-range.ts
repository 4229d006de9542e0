/**
 * Range reads that run inline if short and on the worker thread if long: whole ranges that are counted, sorted or filtered, and chunks at
 * historical revisions.
 */
import { type RangeRequest, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { firstPiece, splitPairs } from "../state/range-pieces.js";
import type { EncodedList, RangePiece, RangeResult } from "../state/types.js";
import { readPiece, readRange } from "./dependencies.js";
import { type LongReadDependencies, type ReadCall, readIfLong } from "./long-reads.js";

export interface Reading<Dependencies extends LongReadDependencies = LongReadDependencies>
  extends ReadCall<Dependencies> {
  readonly request: RangeRequest;
}

/** A range that was read on the worker thread. */
export interface WholeRange extends Omit<RangeResult, "kvs"> {
  readonly pairs: EncodedList;
}

export async function readWhole(reading: Reading): Promise<RangeResult | WholeRange> {
  const { deps, request, caller } = reading;
  const long = await readIfLong(reading, { kind: "range", request });
  if (long === undefined) return readRange(deps, request, caller);
  const { count, more } = RangeResponse.decode(long.head);
  return { pairs: long.list, count: Number(count), more, revision: long.revision };
}

/** Reads a chunk on the worker thread if that is expected to be slow. Returns undefined if the caller must read the chunk inline. */
export async function readPieceIfLong(reading: Reading, request: RangeRequest): Promise<RangePiece | undefined> {
  const long = await readIfLong(reading, { kind: "piece", request });
  return (
    long && { pairs: [...splitPairs(long.list)], more: RangeResponse.decode(long.head).more, revision: long.revision }
  );
}

/** Reads the first chunk of a range. If the request has a limit and more keys follow, also counts all keys at the same revision. */
export async function readFirst(
  reading: Reading,
  keys: number,
): Promise<{ readonly first: RangePiece; readonly count: number | undefined }> {
  const { deps, request, caller } = reading;
  const piece = firstPiece(request, keys);
  const first =
    (request.revision > 0n ? await readPieceIfLong(reading, piece) : undefined) ?? readPiece(deps, piece, caller);
  // Without a limit, all keys are read, so no separate count is needed.
  if (request.limit <= 0n || !first.more) return { first, count: undefined };
  const { count, revision } = await readWhole({ ...reading, request: { ...request, limit: 0n, countOnly: true } });
  if (request.revision > 0n || revision === first.revision) return { first, count };
  const sameRevision = firstPiece({ ...request, revision: BigInt(revision) }, keys);
  return { first: { ...readPiece(deps, sameRevision, caller), revision }, count };
}
