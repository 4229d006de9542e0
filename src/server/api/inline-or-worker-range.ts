/**
 * Runs short range reads inline (on the main thread), and long ones on the worker thread. This applies to two kinds of read: whole ranges
 * that must be counted, sorted or filtered, and single chunks at a historical revision.
 */
import { type RangeRequest, RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { firstChunkRequest, splitPairs } from "../state/range-chunks.js";
import type { EncodedList, RangeChunk, RangeResult } from "../state/types.js";
import { readChunkInline, readRangeInline } from "./dependencies.js";
import { type LongReadDependencies, type ReadCall, readOnWorkerIfLong } from "./worker-reads.js";

export interface RangeCall<Dependencies extends LongReadDependencies = LongReadDependencies>
  extends ReadCall<Dependencies> {
  readonly request: RangeRequest;
}

/** A range that was read on the worker thread. */
export interface WholeRange extends Omit<RangeResult, "kvs"> {
  readonly pairs: EncodedList;
}

export async function readWholeRange(call: RangeCall): Promise<RangeResult | WholeRange> {
  const { deps, request, caller } = call;
  const workerResult = await readOnWorkerIfLong(call, { kind: "range", request });
  if (workerResult === undefined) return readRangeInline(deps, request, caller);
  const { count, more } = RangeResponse.decode(workerResult.head);
  return { pairs: workerResult.list, count: Number(count), more, revision: workerResult.revision };
}

/** Reads a chunk on the worker thread if the read is expected to be slow. Returns undefined if the caller must read the chunk inline. */
export async function readChunkOnWorkerIfLong(call: RangeCall, request: RangeRequest): Promise<RangeChunk | undefined> {
  const workerResult = await readOnWorkerIfLong(call, { kind: "chunk", request });
  return (
    workerResult && {
      pairs: [...splitPairs(workerResult.list)],
      more: RangeResponse.decode(workerResult.head).more,
      revision: workerResult.revision,
    }
  );
}

/** Reads the first chunk of a range. If the request has a limit and more keys follow, also counts all keys at the same revision. */
export async function readFirstChunk(
  call: RangeCall,
  keys: number,
): Promise<{ readonly first: RangeChunk; readonly count: number | undefined }> {
  const { deps, request, caller } = call;
  const chunkRequest = firstChunkRequest(request, keys);
  const first =
    (request.revision > 0n ? await readChunkOnWorkerIfLong(call, chunkRequest) : undefined) ??
    readChunkInline(deps, chunkRequest, caller);
  // Without a limit, all keys are read, so no separate count is needed.
  if (request.limit <= 0n || !first.more) return { first, count: undefined };
  const { count, revision } = await readWholeRange({ ...call, request: { ...request, limit: 0n, countOnly: true } });
  if (request.revision > 0n || revision === first.revision) return { first, count };
  const sameRevision = firstChunkRequest({ ...request, revision: BigInt(revision) }, keys);
  return { first: { ...readChunkInline(deps, sameRevision, caller), revision }, count };
}
